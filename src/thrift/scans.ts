// Scans over the rows of a partition. Their contexts travel as ours do, but for three things: -1 is a scan that is
// finished, because clients go on with 0; one bit marks scans that count rows, so that the answer to the next batch,
// which does not say so by itself, has the count; and what cannot be one of ours is a lost one.

import { EMPTY } from "../base/bytes.ts";
import { Err } from "../base/errors.ts";
import { RowBlock } from "../schema/codec/row_block.ts";
import { ClearScanner, COUNT_KEPT, GetScanner, Scan } from "../schema/messages/client_rpc.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import { type ThriftReader, type ThriftWriter, Type } from "./binary.ts";
import {
  dataMessage,
  filterOf,
  nextField,
  NO_FILTER,
  partitionOf,
  readHead,
  writePartition,
  writeServer,
} from "./data_message.ts";
import { Status } from "./errors.ts";
import { type Answerer, type Asked, type Message, Refused } from "./message.ts";
import { writeRows } from "./rows.ts";

const { BOOL, I32, I64, STRUCT } = Type;

/** In the upper half of a context: the scan only counts. Ours have 53 bits. */
const COUNTS = 0x4000_0000;
const UPPER_MAX = 0x1f_ffff;

// deno-fmt-ignore
const GET_SCANNER_REQUEST = [
  0, STRUCT, STRUCT, BOOL, BOOL, I32, BOOL, I32, STRUCT, I32, STRUCT, BOOL, BOOL, BOOL, BOOL,
];

function readGetScanner(from: ThriftReader, asked: Asked): RequestOf<typeof GetScanner> {
  const request = {
    ...readHead(asked),
    startKey: EMPTY,
    startInclusive: false,
    stopKey: EMPTY,
    stopInclusive: false,
    batchSize: 0,
    noValue: false,
    hashKeyFilter: NO_FILTER,
    sortKeyFilter: NO_FILTER,
    countOnly: false,
    returnExpireTs: false,
    returnWriteTs: false,
    returnVersion: false,
    returnPlace: false,
    stored: false,
    count: COUNT_KEPT,
  };
  let [hashKeyType, sortKeyType] = [0, 0];
  let [hashKeyPattern, sortKeyPattern] = [EMPTY, EMPTY];
  let id = nextField(from, GET_SCANNER_REQUEST);
  for (; id >= 0; id = nextField(from, GET_SCANNER_REQUEST)) {
    if (id === 1) request.startKey = from.blob();
    else if (id === 2) request.stopKey = from.blob();
    else if (id === 3) request.startInclusive = from.bool();
    else if (id === 4) request.stopInclusive = from.bool();
    else if (id === 5) request.batchSize = Math.max(0, from.i32());
    else if (id === 6) request.noValue = from.bool();
    else if (id === 7) hashKeyType = from.i32();
    else if (id === 8) hashKeyPattern = from.blob();
    else if (id === 9) sortKeyType = from.i32();
    else if (id === 10) sortKeyPattern = from.blob();
    else if (id === 12) request.returnExpireTs = from.bool();
    else if (id === 14) request.countOnly = from.bool();
    // Two hints without a use here: no replica holds rows of another partition, and how a prefix is sought.
    else from.bool();
  }
  request.hashKeyFilter = filterOf(hashKeyType, hashKeyPattern);
  request.sortKeyFilter = filterOf(sortKeyType, sortKeyPattern);
  asked.memo = request.countOnly;
  return request;
}

/** The context of a scan; {@link Asked.memo} says whether it counts. @throws {Refused} If it cannot be one of ours */
function readContext(from: ThriftReader, asked: Asked): number {
  const upper = from.i32();
  const lower = from.i32() >>> 0;
  const counts = upper >= COUNTS;
  const ours = counts ? upper - COUNTS : upper;
  if (ours < 0 || ours > UPPER_MAX) {
    throw new Refused(Err.SCAN_CONTEXT_LOST, "This server does not have the scan context");
  }
  asked.memo = counts;
  return ours * 2 ** 32 + lower;
}

function writeBatch(
  to: ThriftWriter,
  { context, rows, count }: ResponseOf<typeof Scan>,
  asked: Asked,
  by: Answerer,
): void {
  const counts = asked.memo === true;
  to.i32Field(1, Status.OK);
  writeRows(to, 2, rows);
  if (context === 0) to.i64Field(3, -1);
  else {
    to.field(I64, 3);
    to.i32(Math.floor(context / 2 ** 32) + (counts ? COUNTS : 0));
    to.i32(context | 0);
  }
  writePartition(to, 4, asked);
  writeServer(to, 6, by);
  if (counts) to.i32Field(7, count);
}

const noBatch = () => ({ context: 0, rows: new RowBlock(), count: 0 });

const getScanner = dataMessage({
  name: "GET_SCANNER",
  rpc: GetScanner,
  read: readGetScanner,
  write: writeBatch,
  nothing: noBatch,
});

const SCAN_REQUEST = [0, I64];

const scan = dataMessage({
  name: "SCAN",
  rpc: Scan,
  read(from, asked) {
    let context = 0;
    while (nextField(from, SCAN_REQUEST) >= 0) context = readContext(from, asked);
    return { partition: partitionOf(asked), context };
  },
  write: writeBatch,
  nothing: noBatch,
});

/** Its caller takes any answer for one to another request, or closes the connection. */
const clearScanner: Message<RequestOf<typeof ClearScanner>, ResponseOf<typeof ClearScanner>> = {
  name: "RPC_RRDB_RRDB_CLEAR_SCANNER",
  rpc: ClearScanner,
  isSilent: true,
  read: (from, asked) => ({ partition: partitionOf(asked), context: readContext(from, asked) }),
  write() {},
  writeError: () => true,
};

/** See the file comment. */
export const SCANS: readonly Message[] = [getScanner, scan, clearScanner];
