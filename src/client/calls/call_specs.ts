// Every data operation that is one request, declared once: which RPC carries it and what the application gets
// from the answer. Invariant: bytes in a result are copies, because those in an answer are views into a
// received frame that the RPC layer may reuse.

import { EMPTY } from "../../base/bytes.ts";
import * as rpc from "../../schema/messages/client_rpc.ts";
import { decode } from "../../schema/codec/codec.ts";
import type { Field } from "../../schema/codec/field.ts";
import type { ResponseOf } from "../../schema/messages/rpc.ts";
import type { Row } from "../../schema/codec/row_block.ts";
import {
  checkAndMutateBytes,
  checkAndSetBytes,
  multiPutBytes,
  multiRemoveBytes,
  rawKeyBytes,
} from "../../schema/messages/write_size.ts";
import { TakeWrites } from "../../schema/messages/dup_rpc.ts";
import type { CallSpec } from "./call.ts";
import { type CheckOutcome, type SortKeyRow, toUnixMs } from "../options.ts";
import type { RangePart } from "../range_parts.ts";

type WriteAnswer = ResponseOf<typeof rpc.Put>;

/** A copy of a view. */
export function copyOf(view: Uint8Array | undefined): Uint8Array | undefined {
  return view === undefined ? undefined : new Uint8Array(view);
}

function nothing(_answer: WriteAnswer): void {}

function resultOf<T>(field: Field<T>, answer: WriteAnswer, name: string): T {
  return decode(field, answer.result ?? EMPTY, name);
}

function checkOutcome(answer: WriteAnswer): CheckOutcome {
  const { passed, checkExists, checkValue } = resultOf(rpc.checkResult, answer, "checkResult");
  return { passed, value: checkExists === true ? copyOf(checkValue ?? EMPTY) : undefined };
}

/** Rows by sort key. Those of one answer share memory that is theirs alone (row_block.ts). */
function sortKeyRows(rows: readonly Row[]): SortKeyRow[] {
  return rows.map(({ key, value }) => ({ sortKey: key, value: value ?? EMPTY }));
}

function rowsWithExpiry(rows: readonly Row[]): SortKeyRow[] {
  return rows.map(({ key: sortKey, value = EMPTY, expireTs = 0 }) =>
    expireTs === 0 ? { sortKey, value } : { sortKey, value, expiresAt: toUnixMs(expireTs) }
  );
}

export function spec<Q, A, T>(of: CallSpec<Q, A, T>): CallSpec<Q, A, T> {
  return of;
}

export const GET = spec({ rpc: rpc.Get, result: (answer) => copyOf(answer.value) });

export const TTL = spec({
  rpc: rpc.Ttl,
  result: ({ exists, seconds }) => {
    if (!exists) return undefined;
    // Servers count the second that has begun. A TTL of 0 that is written back means no expiry.
    return seconds < 0 ? seconds : Math.max(1, seconds - 1);
  },
});

function multiGet(rowsOf: (rows: readonly Row[]) => SortKeyRow[]) {
  return spec({
    rpc: rpc.MultiGet,
    result: (answer): RangePart => ({
      rows: rowsOf(answer.rows.toArray()),
      complete: answer.complete,
      stoppedAt: copyOf(answer.stoppedAt),
    }),
  });
}

export const MULTI_GET = multiGet(sortKeyRows);
export const MULTI_GET_WITH_EXPIRY = multiGet(rowsWithExpiry);

export const SORT_KEY_COUNT = spec({
  rpc: rpc.SortKeyCount,
  result: ({ count, rest }) => ({ count, rest: copyOf(rest) }),
});

export const BATCH_GET = spec({
  rpc: rpc.BatchGet,
  result: ({ rows, complete }) => ({ rows: rows.toArray(), complete }),
});

export const PUT = spec({
  rpc: rpc.Put,
  result: nothing,
  bytes: ({ key, value }) => rawKeyBytes(key) + value.length,
});
export const REMOVE = spec({
  rpc: rpc.Remove,
  result: nothing,
  bytes: ({ key }) => rawKeyBytes(key),
});
export const MULTI_PUT = spec({ rpc: rpc.MultiPut, result: nothing, bytes: multiPutBytes });

export const BATCH_PUT = spec({
  rpc: rpc.BatchPut,
  result: nothing,
  bytes: ({ rows }) => rows.dataBytes,
});

/** May be repeated: a version that is there is not written again. */
export const TAKE_WRITES = spec({
  rpc: TakeWrites,
  result: ({ won, lost }) => ({ won, lost }),
});

export const MULTI_REMOVE = spec({
  rpc: rpc.MultiRemove,
  result: (answer) => resultOf(rpc.multiRemoveResult, answer, "multiRemoveResult").count,
  bytes: multiRemoveBytes,
});

export const INCR = spec({
  rpc: rpc.Incr,
  result: (answer) => resultOf(rpc.incrResult, answer, "incrResult").newValue,
  invalid:
    "The row is not a whole number without leading zeros, or the sum does not fit into 64 bits",
  bytes: ({ key }) => rawKeyBytes(key),
});

export const EXPIRE = spec({
  rpc: rpc.Expire,
  result: (answer) => resultOf(rpc.expireResult, answer, "expireResult").exists,
  invalid:
    "The row is a Redis key that stores its own expiry; use the Redis commands EXPIRE and PERSIST",
  bytes: ({ key }) => rawKeyBytes(key),
});

const NO_NUMBER = "The operand or the checked row is not a whole number without leading zeros";

export const CHECK_AND_SET = spec({
  rpc: rpc.CheckAndSet,
  result: checkOutcome,
  invalid: NO_NUMBER,
  bytes: checkAndSetBytes,
});
export const CHECK_AND_MUTATE = spec({
  rpc: rpc.CheckAndMutate,
  result: checkOutcome,
  invalid: NO_NUMBER,
  bytes: checkAndMutateBytes,
});

/** Scan answers are handed to the scanner as they are. */
export const GET_SCANNER = spec({
  rpc: rpc.GetScanner,
  result: (answer) => answer,
  namesCount: true,
});
