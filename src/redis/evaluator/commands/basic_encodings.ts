// Converts a key to the basic encoding, for tables that no longer allow another. docs/internals/redis-format.md, "Format gate".

import { REDIS_VALUE_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import { BASIC_FORMATS } from "../../../schema/redis_formats.ts";
import type { Args } from "../values/arguments.ts";
import { type Command, commandsOf, NO_EVENTS } from "./command.ts";
import { type CommandContext, deriveContext } from "../view/context.ts";
import { OK, Refusal, type Reply } from "../values/reply.ts";
import { type Head, isPlainString, withoutRankIndex } from "../formats/heads.ts";
import { stringValue } from "../types/string_value.ts";
import { StructureKey } from "../types/structure_key.ts";
import { firstKey } from "./key_specs.ts";

/** A head without a rank index or chunks. @throws {Refusal} If a string is too long for that */
function plainHead(key: StructureKey, head: Head): Head {
  if (head.type !== "string") return withoutRankIndex(head);
  if (!isPlainString(head) && head.length > REDIS_VALUE_BYTES_MAX) {
    throw new Refusal(
      `ERR a string of more than ${REDIS_VALUE_BYTES_MAX} bytes has no basic encoding`,
    );
  }
  return { type: "string", expireMs: head.expireMs, value: stringValue(key, head)! };
}

function convert(context: CommandContext, [name]: Args): Reply {
  const rules = { ...context.rules, formats: BASIC_FORMATS };
  const key = new StructureKey(deriveContext(context, { rules }), name!);
  const head = key.head();
  if (head !== undefined && !isPlainString(head)) key.put(plainHead(key, head));
  return OK;
}

/** Stores a key in the basic encoding. Only tools send it. */
export const CONVERT_KEY: Command = commandsOf("generic")("convert key", 2, "write", convert, {
  keys: firstKey("RW update"),
  events: NO_EVENTS,
  space: "stores",
  reads: true,
  replays: false,
  large: "none",
});
