// Stores the result of a command such as ZUNIONSTORE as a new set or sorted set.

import { EMPTY } from "../../base/bytes.ts";
import type { Scene } from "./command.ts";
import { type CollectionHead, scoreBytes, scoreIndex } from "./heads.ts";
import type { Scored } from "./sorted_ranges.ts";
import { StructureKey } from "./structure_key.ts";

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
  let count = 0;
  for (const { member, score } of members) {
    const { generation } = head ??= key.collectionToFill(type);
    count++;
    key.putMember(generation, "member", member, isSorted ? scoreBytes(score) : EMPTY);
    if (isSorted) key.putMember(generation, "score", scoreIndex(score, member), EMPTY);
  }
  if (head !== undefined) key.put({ ...head, members: count });
  return count;
}
