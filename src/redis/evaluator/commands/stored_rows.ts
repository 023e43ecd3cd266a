// Rows of one key as they are stored: what a client asks for that evaluates commands on keys in several partitions by itself
// (fetched_rows.ts). Clients of Redis cannot send it: fronts and scripts know the names in command_table.ts only.

import { slab } from "../../../base/byte_slab.ts";
import { decode, encode, encodeShared } from "../../../schema/codec/codec.ts";
import {
  bool,
  bytes,
  list,
  type Of,
  optional,
  str,
  struct,
  u32,
  u53,
  withDefault,
} from "../../../schema/codec/field.ts";
import { messageField } from "../../../schema/messages/rpc.ts";
import { BASE_LIMITS, BYTES_PER_STEP, STEPS_PER_ROW } from "../values/limits.ts";
import { BOUNDED, type Command, commandsOf } from "./command.ts";
import type { CommandCall } from "../values/arguments.ts";
import { Refusal } from "../values/reply.ts";
import type { CommandContext, StructureRules } from "../view/context.ts";
import { headExpiryMs, keyFrom } from "../formats/heads.ts";
import { keyFormats } from "../../../schema/redis_formats.ts";
import { refuseEdited } from "../formats/marks.ts";
import { OLDEST_VERSION, OWN_VERSION, tooOld } from "../../../schema/cluster_version.ts";
import { cursorRow, isCursorRow } from "../types/member_cursors.ts";

/** One more than the limit shows that a command exceeds it. */
const ROWS_READ_MAX = BASE_LIMITS.rows + 1;

/** Rows of a key in the order in which they are asked for. */
const wantedRows = messageField({
  single: list(bytes, ROWS_READ_MAX),
  /** `from` inclusive, `to` exclusive. */
  ranges: list(struct({ from: bytes, to: bytes, isReverse: bool, count: u32 }), ROWS_READ_MAX),
  /** The version of the client. */
  version: u32,
}, "generated");
export type WantedRows = Omit<Of<typeof wantedRows>, "version">;

const foundRows = messageField({
  /** Unix ms, as the server's clock has it. */
  nowMs: u53,
  rules: struct({
    hasCollections: bool,
    hasPlainExpiry: bool,
    isSlotted: bool,
    defaultTtlSeconds: u32,
    colocation: optional(str),
  }),
  single: list(optional(struct({ value: bytes, expireTs: u32 })), ROWS_READ_MAX),
  ranges: list(list(struct({ sortKey: bytes, value: bytes }), ROWS_READ_MAX), ROWS_READ_MAX),
  /** These belong to the rules, and were appended later. */
  keyspaceEvents: withDefault(str, ""),
  formats: optional(keyFormats),
}, "generated");
export type FoundRows = Omit<Of<typeof foundRows>, "rules" | "keyspaceEvents" | "formats"> & {
  readonly rules: StructureRules;
};

function readRows(context: CommandContext, [hashKey, wanted]: readonly Uint8Array[]) {
  const { single, ranges, version } = decode(wantedRows, wanted!, "wanted rows");
  if (version < OLDEST_VERSION) throw new Refusal(`ERR ${tooOld("The gateway or client library")}`);
  const view = context.view(hashKey!);
  const { hasCollections, hasPlainExpiry, isSlotted, defaultTtlSeconds, colocation } =
    context.rules;
  const shared = encodeShared(foundRows, {
    nowMs: context.nowMs,
    rules: { hasCollections, hasPlainExpiry, isSlotted, defaultTtlSeconds, colocation },
    keyspaceEvents: context.rules.keyspaceEvents ?? "",
    formats: context.rules.formats,
    single: single.map((sortKey) => {
      if (isCursorRow(sortKey)) {
        const value = cursorRow(context.memory.scanPositions, sortKey);
        return value && { value, expireTs: 0 };
      }
      const row = view.get(sortKey);
      if (row && sortKey.length === 0) refuseEdited(row.value, keyFrom(hashKey!));
      // The server decides whether a key has expired, so that the rows agree with the version that it reports.
      const expiresAtMs = row && sortKey.length === 0 ? headExpiryMs(row.value, row.expireTs) : 0;
      return expiresAtMs !== 0 && expiresAtMs <= context.nowMs ? undefined : row;
    }),
    ranges: ranges.map(({ from, to, isReverse, count }) => {
      const rows = view.range(from, to, isReverse, count);
      context.pay(rows.length * STEPS_PER_ROW);
      return [...rows];
    }),
  });
  const found = slab.copy(shared);
  context.pay(found.length / BYTES_PER_STEP);
  return { kind: "bytes", value: found } as const;
}

/** See the file comment. */
export const STORED_ROWS: Command = commandsOf("generic")(
  "stored rows",
  3,
  "read",
  readRows,
  BOUNDED,
);

/** Asks for rows of a hash key. */
export function storedRowsCall(hashKey: Uint8Array, { single, ranges }: WantedRows): CommandCall {
  return {
    name: STORED_ROWS.name,
    args: [hashKey, encode(wantedRows, { single, ranges, version: OWN_VERSION })],
  };
}

/** What the server answers. Its byte strings may be views. */
export function foundRowsIn(answer: Uint8Array): FoundRows {
  const found = decode(foundRows, answer, "stored rows");
  const { nowMs, single, ranges, keyspaceEvents, formats } = found;
  return { nowMs, single, ranges, rules: Object.assign(found.rules, { keyspaceEvents, formats }) };
}
