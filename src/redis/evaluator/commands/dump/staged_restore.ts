// RESTORE of a collection that is too large for one write. The gateway turns the payload into rows and sends them in batches.
// Until the last batch the key has a staging head: it has expired for commands, so no client sees a partial value, but its row
// has not, so the sweeper keeps the members. If the gateway dies, the row expires and the sweeper removes them.

import { EMPTY, equalBytes, latin } from "../../../../base/bytes.ts";
import { decode, encode } from "../../../../schema/codec/codec.ts";
import { bool, bytes, list, struct } from "../../../../schema/codec/field.ts";
import type { Args, CommandCall } from "../../values/arguments.ts";
import { type Command, commandsOf } from "../command.ts";
import { type CommandContext, EMPTY_CONTEXT, type KeyView } from "../../view/context.ts";
import { OK, Refusal, type Reply } from "../../values/reply.ts";
import type { Row, StoredRow } from "../../formats/rows.ts";
import {
  decodeHead,
  encodeHead,
  hashKeyFor,
  type Head,
  rowExpiryOf,
  STAGING_EXPIRE_MS,
} from "../../formats/heads.ts";
import { NOT_ENABLED, StructureKey } from "../../types/structure_key.ts";
import { beginRestore, fill } from "./dump.ts";
import { decodePayload } from "./payload.ts";
import { firstKey } from "../key_specs.ts";

/** The bytes of the rows of one batch, and the largest value that is restored in one write. */
const BATCH_BYTES = 512 * 1024;
const ATOMIC_BYTES_MAX = 3 * 1024 * 1024;
/** The next batch must arrive within this time. */
const STAGING_MS = 60_000;

const command = commandsOf("generic");

const batch = struct({
  isFirst: bool,
  isLast: bool,
  /** The head of the complete value, without an expiry time. */
  head: bytes,
  rows: list(struct({ sortKey: bytes, value: bytes }), BATCH_BYTES),
});

/** The arguments are those of RESTORE, with a batch in place of the payload. */
function restoreRows(context: CommandContext, [name, time, encoded, ...options]: Args): Reply {
  const { isFirst, isLast, head: stored, rows } = decode(batch, encoded!, "rows to restore");
  const head = decodeHead(stored, 0);
  if (typeof head === "string" || head.type === "string") throw new Refusal("ERR Bad data format");
  if (!context.rules.hasCollections) throw new Refusal(NOT_ENABLED);
  const view = context.view(hashKeyFor(name!, context.rules));
  const staging = encodeHead({ ...head, expireMs: STAGING_EXPIRE_MS });
  if (!isFirst && !equalBytes(view.get(EMPTY)?.value ?? EMPTY, staging)) {
    throw new Refusal("TRYAGAIN the key was written by another client while it was being restored");
  }
  const key = new StructureKey(context, name!);
  const expireMs = beginRestore(context, key, time!, options);
  for (const { sortKey, value } of rows) view.put(sortKey, value, 0);
  if (isLast) key.put({ ...head, expireMs });
  else view.put(EMPTY, staging, rowExpiryOf(context.nowMs + STAGING_MS));
  return OK;
}

export const RESTORE_ROWS: Command = command("restore rows", -4, "write", restoreRows, {
  keys: firstKey("RW update"),
  events: "restore",
  space: "stores",
  reads: true,
  replays: false,
  large: "none",
});

/** The rows that a collection has under a key. @returns Its head, and its members */
function rowsOf(
  name: Uint8Array,
  content: Parameters<typeof fill>[2],
  nextGeneration: () => bigint,
): { readonly head: Head; readonly rows: readonly Row[] } {
  const rows = new Map<string, Row & StoredRow>();
  const view: KeyView = {
    get: (sortKey) => rows.get(latin(sortKey)),
    range: () => [],
    put: (sortKey, value) => void rows.set(latin(sortKey), { sortKey, value, expireTs: 0 }),
    remove: (sortKey) => void rows.delete(latin(sortKey)),
  };
  const context = { ...EMPTY_CONTEXT, view: () => view, nextGeneration };
  const key = new StructureKey(context, name);
  fill(context, key, content, 0);
  const head = key.head()!;
  rows.delete("");
  return { head, rows: [...rows.values()] };
}

/**
 * The commands that carry out a RESTORE, to be sent one by one until one fails: the command itself, or batches of rows.
 *
 * @throws {Refusal} If the payload is invalid
 */
export function planRestore(args: Args, nextGeneration: () => bigint): readonly CommandCall[] {
  const name = args[0]!;
  const content = decodePayload(args[2]!);
  if (content.type === "string") return [{ name: "restore", args }];
  const { head, rows } = rowsOf(name, content, nextGeneration);
  const batches: Row[][] = [];
  let [total, inBatch] = [0, Infinity];
  for (const row of rows) {
    const size = name.length + row.sortKey.length + row.value.length + 8;
    if (inBatch + size > BATCH_BYTES) {
      batches.push([]);
      inBatch = 0;
    }
    batches.at(-1)!.push(row);
    inBatch += size;
    total += size;
  }
  if (total <= ATOMIC_BYTES_MAX) return [{ name: "restore", args }];
  return batches.map((rows, i) => {
    const place = { isFirst: i === 0, isLast: i === batches.length - 1 };
    const encoded = encode(batch, { ...place, head: encodeHead(head), rows });
    return { name: RESTORE_ROWS.name, args: args.with(2, encoded) };
  });
}
