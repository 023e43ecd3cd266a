// Reads of rows by their keys, and of ranges inside one hash key.

import { EMPTY } from "../base/bytes.ts";
import { Err } from "../base/errors.ts";
import { RowBlock } from "../schema/codec/row_block.ts";
import { encodeKey, HASH_KEY_BYTES_MAX } from "../schema/key_format.ts";
import { BatchGet, Get, MultiGet, SortKeyCount, Ttl } from "../schema/messages/client_rpc.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import { type ThriftReader, Type } from "./binary.ts";
import {
  blobOf,
  dataMessage,
  filterOf,
  groupKey,
  listOf,
  nextField,
  NO_FILTER,
  partitionOf,
  readHead,
  writePartition,
  writeServer,
} from "./data_message.ts";
import { Status } from "./errors.ts";
import { type Asked, type Message, Refused, type Step } from "./message.ts";
import { writeFullRows, writeRows } from "./rows.ts";

const { BOOL, I32, LIST, STRUCT } = Type;

const get = dataMessage({
  name: "GET",
  rpc: Get,
  // With a spread, 40 ns more.
  read: (from, asked) => ({
    partition: partitionOf(asked),
    stale: asked.isBackup,
    key: from.blob(),
    stalenessMaxMs: 0,
  }),
  write(to, { value }, asked, by) {
    to.i32Field(1, value === undefined ? Status.NOT_FOUND : Status.OK);
    to.blobField(2, value ?? EMPTY);
    writePartition(to, 3, asked);
    writeServer(to, 6, by);
  },
  nothing: () => ({ value: undefined }),
});

const ttl = dataMessage({
  name: "TTL",
  rpc: Ttl,
  read: (from, asked) => ({ ...readHead(asked), key: from.blob() }),
  write(to, { exists, seconds }, asked, by) {
    to.i32Field(1, exists ? Status.OK : Status.NOT_FOUND);
    to.i32Field(2, exists ? seconds : 0);
    writePartition(to, 3, asked);
    writeServer(to, 6, by);
  },
  nothing: () => ({ exists: false, seconds: 0 }),
});

/** A count on its way: what is asked for next, and the rows of the parts before. */
interface Counting {
  readonly request: RequestOf<typeof SortKeyCount>;
  before: number;
}

/** The rest of a count, as our own client asks for it. */
function restOfCount(
  { count, rest }: ResponseOf<typeof SortKeyCount>,
  asked: Asked,
): Step | undefined {
  if (rest === undefined) return undefined;
  const counting = asked.memo as Counting;
  counting.before += count;
  return { rpc: SortKeyCount, request: { ...counting.request, from: rest } };
}

const sortKeyCount = dataMessage({
  name: "SORTKEY_COUNT",
  rpc: SortKeyCount,
  read(from, asked) {
    const request = { ...readHead(asked), hashKey: groupKey(from.blob()), from: EMPTY };
    asked.memo = { request, before: 0 } satisfies Counting;
    return request;
  },
  next: restOfCount,
  write(to, { count }, asked, by) {
    to.i32Field(1, Status.OK);
    to.i64Field(2, count + ((asked.memo as Counting | undefined)?.before ?? 0));
    writePartition(to, 3, asked);
    writeServer(to, 6, by);
  },
  nothing: () => ({ count: 0, isPart: true, rest: undefined }),
});

// deno-fmt-ignore
const MULTI_GET_REQUEST = [
  0, STRUCT, LIST, I32, I32, BOOL, STRUCT, STRUCT, BOOL, BOOL, I32, STRUCT, BOOL,
];

function readMultiGet(from: ThriftReader, asked: Asked): RequestOf<typeof MultiGet> {
  const request = {
    ...readHead(asked),
    hashKey: EMPTY,
    sortKeys: [] as Uint8Array[],
    countMax: 0,
    bytesMax: 0,
    noValue: false,
    startSortKey: EMPTY,
    startInclusive: false,
    stopSortKey: EMPTY,
    stopInclusive: false,
    sortKeyFilter: NO_FILTER,
    reverse: false,
    stored: false,
  };
  let filterType = 0;
  let pattern = EMPTY;
  let id = nextField(from, MULTI_GET_REQUEST);
  for (; id >= 0; id = nextField(from, MULTI_GET_REQUEST)) {
    if (id === 1) request.hashKey = from.blob();
    else if (id === 2) request.sortKeys = listOf(from, blobOf);
    else if (id === 3) request.countMax = Math.max(0, from.i32());
    else if (id === 4) request.bytesMax = Math.max(0, from.i32());
    else if (id === 5) request.noValue = from.bool();
    else if (id === 6) request.startSortKey = from.blob();
    else if (id === 7) request.stopSortKey = from.blob();
    else if (id === 8) request.startInclusive = from.bool();
    else if (id === 9) request.stopInclusive = from.bool();
    else if (id === 10) filterType = from.i32();
    else if (id === 11) pattern = from.blob();
    else request.reverse = from.bool();
  }
  groupKey(request.hashKey);
  request.sortKeyFilter = filterOf(filterType, pattern);
  asked.memo = request;
  return request;
}

/**
 * The rest of a range in which no row was found so far, as our own client asks for it: clients of the original go on
 * behind the last row, and would have none.
 */
function restOfRange({ stoppedAt }: ResponseOf<typeof MultiGet>, asked: Asked): Step | undefined {
  if (stoppedAt === undefined) return undefined;
  const request = asked.memo as RequestOf<typeof MultiGet>;
  const rest = request.reverse
    ? { ...request, stopSortKey: stoppedAt, stopInclusive: false }
    : { ...request, startSortKey: stoppedAt, startInclusive: false };
  return { rpc: MultiGet, request: rest };
}

const multiGet = dataMessage({
  name: "MULTI_GET",
  rpc: MultiGet,
  read: readMultiGet,
  next: restOfRange,
  write(to, { rows, complete }, asked, by) {
    to.i32Field(1, complete ? Status.OK : Status.INCOMPLETE);
    writeRows(to, 2, rows);
    writePartition(to, 3, asked);
    writeServer(to, 6, by);
  },
  nothing: () => ({ rows: new RowBlock(), complete: true, stoppedAt: undefined }),
});

const FULL_KEY = [0, STRUCT, STRUCT];

/** A raw key from its parts. */
function readFullKey(from: ThriftReader): Uint8Array {
  let hashKey = EMPTY;
  let sortKey = EMPTY;
  for (let id = nextField(from, FULL_KEY); id >= 0; id = nextField(from, FULL_KEY)) {
    if (id === 1) hashKey = from.blob();
    else sortKey = from.blob();
  }
  if (hashKey.length > HASH_KEY_BYTES_MAX) {
    throw new Refused(Err.INVALID_ARGUMENT, `Hash key is longer than ${HASH_KEY_BYTES_MAX} bytes`);
  }
  return encodeKey(hashKey, sortKey);
}

const BATCH_GET_REQUEST = [0, LIST];

const batchGet = dataMessage({
  name: "BATCH_GET",
  rpc: BatchGet,
  read(from, asked) {
    let keys: Uint8Array[] = [];
    while (nextField(from, BATCH_GET_REQUEST) >= 0) keys = listOf(from, readFullKey);
    return { ...readHead(asked), keys };
  },
  write(to, { rows, complete }, asked, by) {
    to.i32Field(1, complete ? Status.OK : Status.INCOMPLETE);
    writeFullRows(to, 2, rows);
    writePartition(to, 3, asked);
    writeServer(to, 6, by);
  },
  nothing: () => ({ rows: new RowBlock(), complete: true }),
});

/** See the file comment. */
export const DATA_READS: readonly Message[] = [get, ttl, multiGet, batchGet, sortKeyCount];
