// The way back from the formats of cluster version 3: for the transactions of earlier gateways and client libraries, and for tables
// that no longer allow these formats. docs/internals/redis-format.md, "Format gate".

import { EMPTY } from "../../../base/bytes.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import { BASIC_FORMATS } from "../../../schema/redis_formats.ts";
import type { Args } from "../values/arguments.ts";
import { type Command, commandsOf, NO_EVENTS } from "./command.ts";
import { type CommandContext, deriveContext, type KeyView } from "../view/context.ts";
import { OK, Refusal, type Reply } from "../values/reply.ts";
import {
  decodeHead,
  encodeHead,
  type Head,
  isInline,
  isPlainString,
  keyFrom,
  withoutRankIndex,
} from "../formats/heads.ts";
import { InlineView } from "../view/inline_view.ts";
import { refuseEdited } from "../formats/marks.ts";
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

/** The rows that a key would have in the basic encoding. */
export function basicView(
  context: CommandContext,
  hashKey: Uint8Array,
): Pick<KeyView, "get" | "range"> {
  let view = context.view(hashKey);
  const row = view.get(EMPTY);
  if (row === undefined) return view;
  let head = decodeHead(row.value, row.expireTs);
  if (typeof head === "string" || isPlainString(head)) return view;
  refuseEdited(row.value, keyFrom(hashKey));
  if (isInline(head)) {
    view = new InlineView(view, head);
    const { inline: _, ...inRows } = head;
    head = inRows;
  }
  const value = (): Uint8Array =>
    encodeHead(plainHead(new StructureKey(context, keyFrom(hashKey)), head));
  return {
    get: (sortKey) =>
      sortKey.length > 0 ? view.get(sortKey) : { value: value(), expireTs: row.expireTs },
    range: (...range) => view.range(...range),
  };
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
