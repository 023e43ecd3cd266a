// Stores the result of a command such as ZUNIONSTORE as a new set or sorted set.

import { EMPTY } from "../../base/bytes.ts";
import type { Appender, Scene } from "./command.ts";
import { type CollectionHead, scoreBytes, scoreIndex, sortableScore } from "./heads.ts";
import type { Scored } from "./sorted_ranges.ts";
import { StructureKey } from "./structure_key.ts";

/** Members after this many go through appenders, which halve the time but discard the cached ranges of the request. */
const APPENDED_FROM = 500;
const APPENDED_BYTES_MAX = 1024;

const scratch = new Uint8Array(8);

/** Replaces a key with distinct members, or deletes it if there are none. @returns The number of members. */
export function storeResult(
  scene: Scene,
  name: Uint8Array,
  type: "set" | "zset",
  members: Iterable<Scored>,
): number {
  const key = new StructureKey(scene, name);
  key.remove();
  const isSorted = type === "zset";
  let head: CollectionHead | undefined;
  let byName: Appender | undefined;
  let byScore: Appender | undefined;
  let count = 0;
  for (const { member, score } of members) {
    const { generation } = head ??= key.collectionToFill(type);
    if (count++ === APPENDED_FROM) {
      byName = key.appender(generation, "member");
      byScore = key.appender(generation, "score");
    }
    if (byName !== undefined && byScore !== undefined && member.length <= APPENDED_BYTES_MAX) {
      byName(EMPTY, member, isSorted ? scoreBytes(score, scratch) : EMPTY);
      if (isSorted) byScore(sortableScore(score, scratch), member, EMPTY);
    } else {
      key.putMember(generation, "member", member, isSorted ? scoreBytes(score) : EMPTY);
      if (isSorted) key.putMember(generation, "score", scoreIndex(score, member), EMPTY);
    }
  }
  if (head !== undefined) key.put({ ...head, members: count });
  return count;
}
