// Stores the result of a command such as ZUNIONSTORE as a new set, sorted set or list.

import { EMPTY } from "../../base/bytes.ts";
import type { Scene } from "./command.ts";
import { type CollectionHead, scoreBytes, scoreIndex } from "./heads.ts";
import type { Scored } from "./sorted_ranges.ts";
import { StructureKey } from "./structure_key.ts";
import { collect, type Pages } from "./paging.ts";
import { integer, type Reply } from "./reply.ts";
import { makeList } from "./lists.ts";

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

/** As {@link storeResult}, for pages. A list ignores the scores, and may repeat members. */
export function storePages(
  scene: Scene,
  name: Uint8Array,
  type: "set" | "zset" | "list",
  pages: Pages<Scored>,
): Reply {
  const members = collect(pages);
  if (type !== "list") return integer(storeResult(scene, name, type, members));
  const key = new StructureKey(scene, name);
  key.remove();
  if (members.length > 0) makeList(key, members.map(({ member }) => member));
  return integer(members.length);
}
