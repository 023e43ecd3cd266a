// Converts between the rows of a stream and its content as DUMP and RESTORE see it.

import { checkRows, type Scene } from "../command.ts";
import { entryNameBytes, type StreamHead } from "../heads.ts";
import { decodeFields, encodeFields, NAME_MAX, rowName } from "../streams/entries.ts";
import { Group } from "../streams/groups.ts";
import type { StructureKey } from "../structure_key.ts";
import type { StreamContent } from "./stream_payload.ts";

export function streamContentOf(scene: Scene, key: StructureKey, head: StreamHead): StreamContent {
  checkRows(head.length);
  const entries = key.members(head.generation, "entry")
    .map((row) => ({ name: rowName(row), fields: decodeFields(row.value) }));
  const groups = Group.all(scene, key, head).map((group) => ({
    name: group.name,
    last: group.state.last,
    read: group.state.read,
    consumers: group.consumers(),
    pending: group.pending(0n, NAME_MAX, Infinity),
  }));
  const { last, deleted, added } = head;
  return { type: "stream", entries, last, deleted, added, groups };
}

/** Makes a key that does not exist a stream. */
export function fillStream(
  scene: Scene,
  key: StructureKey,
  { entries, last, deleted, added, groups }: StreamContent,
  expireMs: number,
): void {
  let head = { ...key.streamToFill(), length: entries.length, last, deleted, added, expireMs };
  for (const { name, fields } of entries) {
    key.putMember(head.generation, "entry", entryNameBytes(name), encodeFields(fields));
  }
  for (const { name, last, read } of groups) {
    head = Group.make(scene, key, head, name, { last, read });
  }
  // The head lists the groups in the order of their names, and so does the content.
  for (const [i, group] of Group.all(scene, key, head).entries()) {
    for (const consumer of groups[i]!.consumers) group.add(consumer);
    for (const [id, delivery] of groups[i]!.pending) group.deliver(id, delivery);
    group.save();
  }
  key.put(head);
}
