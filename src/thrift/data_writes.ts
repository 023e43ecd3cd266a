// Writes. Clients of Apache Pegasus name none of them, so that a repeat cannot be recognised: exactly-once is off. How
// large a write may be is checked where it is served, as for our own clients.

import { EMPTY } from "../base/bytes.ts";
import { Err } from "../base/errors.ts";
import { decode } from "../schema/codec/codec.ts";
import type { OctalOption } from "../schema/int64_text.ts";
import {
  CheckAndMutate,
  CheckAndSet,
  checkResult,
  Incr,
  incrResult,
  MultiPut,
  MultiRemove,
  multiRemoveResult,
  Put,
  Remove,
} from "../schema/messages/client_rpc.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import { type ThriftReader, type ThriftWriter, Type } from "./binary.ts";
import {
  blobOf,
  dataMessage,
  groupKey,
  listOf,
  nextField,
  partitionOf,
  writePartition,
  writeServer,
} from "./data_message.ts";
import { Status } from "./errors.ts";
import { type Answerer, type Asked, type Message, Refused } from "./message.ts";

const { BOOL, I32, I64, LIST, STRUCT } = Type;

type Answer = ResponseOf<typeof Put>;

function writeHead(asked: Asked) {
  const partition = partitionOf(asked);
  return { partition, session: 0, sequence: 0, answeredBelow: 0, follows: 0, revision: 0 };
}

const OCTAL: OctalOption = { readsOctal: true };

const nothing = (): Answer => ({ decree: 0, result: undefined });

/** The response of a write that returns nothing. */
function writeUpdate(to: ThriftWriter, { decree }: Answer, asked: Asked, by: Answerer): void {
  to.i32Field(1, Status.OK);
  writePartition(to, 2, asked);
  to.i64Field(4, decree);
  writeServer(to, 5, by);
}

const UPDATE_REQUEST = [0, STRUCT, STRUCT, I32];

const put = dataMessage({
  name: "PUT",
  rpc: Put,
  isWrite: true,
  read(from, asked) {
    const request = { ...writeHead(asked), key: EMPTY, value: EMPTY, expireTs: 0 };
    for (let id = nextField(from, UPDATE_REQUEST); id >= 0; id = nextField(from, UPDATE_REQUEST)) {
      if (id === 1) request.key = from.blob();
      else if (id === 2) request.value = from.blob();
      else request.expireTs = from.i32() >>> 0;
    }
    return request;
  },
  write: writeUpdate,
  nothing,
});

const KEY_VALUE = [0, STRUCT, STRUCT];

/** Reads one row of a multi_put. */
export function readRow(from: ThriftReader) {
  const row = { sortKey: EMPTY, value: EMPTY };
  for (let id = nextField(from, KEY_VALUE); id >= 0; id = nextField(from, KEY_VALUE)) {
    if (id === 1) row.sortKey = from.blob();
    else row.value = from.blob();
  }
  return row;
}

const MULTI_PUT_REQUEST = [0, STRUCT, LIST, I32];

function readMultiPut(from: ThriftReader, asked: Asked): RequestOf<typeof MultiPut> {
  const request = {
    ...writeHead(asked),
    hashKey: EMPTY,
    rows: [] as { sortKey: Uint8Array; value: Uint8Array }[],
    expireTs: 0,
  };
  let id = nextField(from, MULTI_PUT_REQUEST);
  for (; id >= 0; id = nextField(from, MULTI_PUT_REQUEST)) {
    if (id === 1) request.hashKey = from.blob();
    else if (id === 2) request.rows = listOf(from, readRow);
    else request.expireTs = from.i32() >>> 0;
  }
  groupKey(request.hashKey);
  return request;
}

const multiPut = dataMessage({
  name: "MULTI_PUT",
  rpc: MultiPut,
  isWrite: true,
  read: readMultiPut,
  write: writeUpdate,
  nothing,
});

const remove = dataMessage({
  name: "REMOVE",
  rpc: Remove,
  isWrite: true,
  read: (from, asked) => ({ ...writeHead(asked), key: from.blob() }),
  write: writeUpdate,
  nothing,
});

/** The end of the answers of writes that return a number. */
function writeNumber(
  to: ThriftWriter,
  value: number | bigint,
  { decree }: Answer,
  asked: Asked,
  by: Answerer,
): void {
  to.i32Field(1, Status.OK);
  to.i64Field(2, value);
  writePartition(to, 3, asked);
  to.i64Field(5, decree);
  writeServer(to, 6, by);
}

const MULTI_REMOVE_REQUEST = [0, STRUCT, LIST];

const multiRemove = dataMessage({
  name: "MULTI_REMOVE",
  rpc: MultiRemove,
  isWrite: true,
  read(from, asked) {
    const request = { ...writeHead(asked), hashKey: EMPTY, sortKeys: [] as Uint8Array[] };
    let id = nextField(from, MULTI_REMOVE_REQUEST);
    for (; id >= 0; id = nextField(from, MULTI_REMOVE_REQUEST)) {
      if (id === 1) request.hashKey = from.blob();
      else request.sortKeys = listOf(from, blobOf);
    }
    groupKey(request.hashKey);
    return request;
  },
  write(to, answer, asked, by) {
    const { result } = answer;
    const count = result === undefined ? 0 : decode(multiRemoveResult, result, "result").count;
    writeNumber(to, count, answer, asked, by);
  },
  nothing,
});

const INCR_REQUEST = [0, STRUCT, I64, I32];

const incr = dataMessage({
  name: "INCR",
  rpc: Incr,
  isWrite: true,
  read(from, asked) {
    const request = { ...writeHead(asked), ...OCTAL, key: EMPTY, increment: 0n, expireTs: 0 };
    for (let id = nextField(from, INCR_REQUEST); id >= 0; id = nextField(from, INCR_REQUEST)) {
      if (id === 1) request.key = from.blob();
      else if (id === 2) request.increment = from.i64();
      else request.expireTs = Math.max(-1, from.i32());
    }
    return request;
  },
  write(to, answer, asked, by) {
    const { result } = answer;
    const value = result === undefined ? 0 : decode(incrResult, result, "result").newValue;
    writeNumber(to, value, answer, asked, by);
  },
  nothing,
});

// deno-fmt-ignore
const CHECK_AND_SET_REQUEST = [
  0, STRUCT, STRUCT, I32, STRUCT, BOOL, STRUCT, STRUCT, I32, BOOL,
];

/** The fields that the conditional writes share, by the same ids. */
function checkHead() {
  return {
    ...OCTAL,
    hashKey: EMPTY,
    checkSortKey: EMPTY,
    checkType: 0,
    checkOperand: EMPTY,
    returnCheckValue: false,
  };
}

type CheckHead = ReturnType<typeof checkHead>;

function readCheckField(from: ThriftReader, id: number, head: CheckHead): void {
  if (id === 1) head.hashKey = from.blob();
  else if (id === 2) head.checkSortKey = from.blob();
  // No type of theirs has more than 8 bits, as ours have; what is none stays none.
  else if (id === 3) head.checkType = Math.min(from.i32() >>> 0, 0xff);
  else head.checkOperand = from.blob();
}

function readCheckAndSet(from: ThriftReader, asked: Asked): RequestOf<typeof CheckAndSet> {
  const head = checkHead();
  let hasSortKey = false;
  let sortKey = EMPTY;
  let setValue = EMPTY;
  let expireTs = 0;
  let id = nextField(from, CHECK_AND_SET_REQUEST);
  for (; id >= 0; id = nextField(from, CHECK_AND_SET_REQUEST)) {
    if (id <= 4) readCheckField(from, id, head);
    else if (id === 5) hasSortKey = from.bool();
    else if (id === 6) sortKey = from.blob();
    else if (id === 7) setValue = from.blob();
    else if (id === 8) expireTs = from.i32() >>> 0;
    else head.returnCheckValue = from.bool();
  }
  groupKey(head.hashKey);
  const setSortKey = hasSortKey ? sortKey : undefined;
  return { ...writeHead(asked), ...head, setSortKey, setValue, expireTs };
}

const checkAndSet = dataMessage({
  name: "CHECK_AND_SET",
  rpc: CheckAndSet,
  isWrite: true,
  read: readCheckAndSet,
  write: writeChecked,
  nothing,
});

const MUTATE = [0, I32, STRUCT, STRUCT, I32];

/** One change of a check_and_mutate: 0 is a put, 1 a removal, which has neither value nor expiry. */
function readMutate(from: ThriftReader) {
  let kind = 0;
  let [sortKey, value] = [EMPTY, EMPTY];
  let expireTs = 0;
  for (let id = nextField(from, MUTATE); id >= 0; id = nextField(from, MUTATE)) {
    if (id === 1) kind = from.i32();
    else if (id === 2) sortKey = from.blob();
    else if (id === 3) value = from.blob();
    else expireTs = from.i32() >>> 0;
  }
  if (kind === 0) return { kind: "put" as const, sortKey, value, expireTs };
  if (kind === 1) return { kind: "remove" as const, sortKey, value: EMPTY, expireTs: 0 };
  throw new Refused(Err.INVALID_ARGUMENT, `Operation ${kind}: expected 0 (put) or 1 (delete)`);
}

const CHECK_AND_MUTATE_REQUEST = [0, STRUCT, STRUCT, I32, STRUCT, LIST, BOOL];

function readCheckAndMutate(from: ThriftReader, asked: Asked): RequestOf<typeof CheckAndMutate> {
  const head = checkHead();
  let mutations: ReturnType<typeof readMutate>[] = [];
  let id = nextField(from, CHECK_AND_MUTATE_REQUEST);
  for (; id >= 0; id = nextField(from, CHECK_AND_MUTATE_REQUEST)) {
    if (id <= 4) readCheckField(from, id, head);
    else if (id === 5) mutations = listOf(from, readMutate);
    else head.returnCheckValue = from.bool();
  }
  groupKey(head.hashKey);
  return { ...writeHead(asked), ...head, mutations };
}

const checkAndMutate = dataMessage({
  name: "CHECK_AND_MUTATE",
  rpc: CheckAndMutate,
  isWrite: true,
  read: readCheckAndMutate,
  write: writeChecked,
  nothing,
});

/** The response of a conditional write; without a result nothing was checked. */
function writeChecked(
  to: ThriftWriter,
  { decree, result }: Answer,
  asked: Asked,
  by: Answerer,
): void {
  const checked = result === undefined ? undefined : decode(checkResult, result, "result");
  to.i32Field(1, checked?.passed === false ? Status.TRY_AGAIN : Status.OK);
  to.boolField(2, checked?.checkExists !== undefined);
  to.boolField(3, checked?.checkExists === true);
  to.blobField(4, checked?.checkValue ?? EMPTY);
  writePartition(to, 5, asked);
  to.i64Field(7, decree);
  writeServer(to, 8, by);
}

/** See the file comment. */
export const DATA_WRITES: readonly Message[] = [
  put,
  multiPut,
  remove,
  multiRemove,
  incr,
  checkAndSet,
  checkAndMutate,
];
