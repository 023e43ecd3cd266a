// One step of the background work that commands request for a key: it splits a leaf of a rank index, or stores a string in
// chunks. No step changes what commands return. docs/internals/redis-format.md, "Background reorganization".

import type { CommandCall } from "../values/arguments.ts";
import { bytes, NIL, OK, orRefusal, type Reply } from "../values/reply.ts";
import type { CommandContext } from "../view/context.ts";
import { keyFrom } from "../formats/heads.ts";
import { mayIndex, RankIndex } from "./rank_index.ts";
import { StringValue } from "./string_value.ts";
import { StructureKey } from "./structure_key.ts";

/**
 * Its arguments are the hash key and the position of a request.
 *
 * @returns The position for the next step, OK if the work is complete, or nil if nothing could be done.
 */
export function reorganize(
  context: CommandContext,
  { args: [hashKey, position] }: CommandCall,
): Reply {
  return orRefusal(() => {
    const key = new StructureKey(context, keyFrom(hashKey!));
    const head = key.head();
    if (head !== undefined && "members" in head && mayIndex(context)) {
      const next = new RankIndex(key, head).split(position!);
      return next === true ? OK : next === false ? NIL : bytes(next);
    }
    const string = head?.type === "string" ? new StringValue(key, head) : undefined;
    if (string?.needsChunks !== true) return NIL;
    string.save();
    return OK;
  });
}
