// What clients ask replica servers. Codes 100-149: every request names its partition first. Exact
// semantics, limits and errors: docs/reference/data-operations.md.

import {
  bool,
  bytes,
  choice,
  i53,
  i64,
  list,
  type Of,
  optional,
  str,
  struct,
  u16,
  u32,
  u53,
  u8,
  withDefault,
} from "../codec/field.ts";
import * as hand from "../codec/hand_codec.ts";
import { defineRpc, seenRevision } from "./rpc.ts";
import { rowBlock } from "../codec/row_block.ts";
import { filter } from "../types.ts";

/** Most elements of a list in one request. */
export const LIST_MAX = 100_000;

/**
 * Head of every write. A `session` of 0 switches exactly-once off for this request; otherwise
 * (session, sequence) names the operation for ever, and every sequence below `answeredBelow` has been
 * answered to the application, so that the partition may forget its result.
 */
export const writeHead = { partition: u53, session: u53, sequence: u53, answeredBelow: u53 };

/** Fields that were appended to every write after version 1. */
export const writeTail = {
  /** The sequence after which the write may take effect, of the same session; 0 = at once. */
  follows: withDefault(u53, 0),
  /** The table's revision when the client last resolved its name. A table that was recalled since refuses the write. */
  revision: seenRevision,
};

/** Answer to every write: its decree, and what the operation returned, if it returns anything. */
export const writeResponse = { decree: u53, result: optional(bytes) };

/** Opens an exactly-once session in one partition; the session's number is the decree of this write. */
export const OpenSession = defineRpc({
  code: 100,
  name: "open_session",
  access: "write",
  request: { partition: u53 },
  response: writeResponse,
});

/** Reports that a session will not be used again, so that its primary may end it early. */
export const CloseSession = defineRpc({
  code: 182,
  name: "close_session",
  access: "write",
  request: { partition: u53, session: u53 },
  response: {},
});

export const Put = defineRpc({
  code: 101,
  name: "put",
  access: "write",
  request: {
    ...writeHead,
    key: bytes,
    value: bytes,
    /** 0 = never, else seconds since 2016 */ expireTs: u32,
    ...writeTail,
  },
  response: writeResponse,
  direct: { request: hand.putRequest, response: hand.writeResponse },
});

export const Remove = defineRpc({
  code: 102,
  name: "remove",
  access: "write",
  request: { ...writeHead, key: bytes, ...writeTail },
  response: writeResponse,
});

export const sortKeyValue = struct({ sortKey: bytes, value: bytes });

export const MultiPut = defineRpc({
  code: 103,
  name: "multi_put",
  access: "write",
  request: {
    ...writeHead,
    hashKey: bytes,
    rows: list(sortKeyValue, LIST_MAX),
    expireTs: u32,
    ...writeTail,
  },
  response: writeResponse,
  direct: { request: "generated", response: hand.writeResponse },
});

/** Rows of any hash keys of one partition, each with a life of its own. Added after version 1. */
export const BatchPut = defineRpc({
  code: 108,
  name: "batch_put",
  access: "write",
  request: {
    ...writeHead,
    /** `key` is the raw key; without an expiry the table's default counts. */
    rows: rowBlock,
    ...writeTail,
  },
  response: writeResponse,
  direct: { response: hand.writeResponse },
});

export const MultiRemove = defineRpc({
  code: 104,
  name: "multi_remove",
  access: "write",
  request: { ...writeHead, hashKey: bytes, sortKeys: list(bytes, LIST_MAX), ...writeTail },
  response: writeResponse,
});
/** `result` of {@link MultiRemove}: how many sort keys were asked to be removed; of a sweep: how many rows were. */
export const multiRemoveResult = struct({ count: u32 });

export const Incr = defineRpc({
  code: 105,
  name: "incr",
  access: "read and write",
  request: {
    ...writeHead,
    key: bytes,
    increment: i64,
    /** 0 keep, > 0 absolute, -1 clear */ expireTs: i53,
    ...writeTail,
  },
  response: writeResponse,
});
/** `result` of {@link Incr}. */
export const incrResult = struct({ newValue: i64 });

/** Changes the expiry of a row and keeps its value. */
export const Expire = defineRpc({
  code: 119,
  name: "expire",
  access: "read and write",
  request: {
    ...writeHead,
    key: bytes,
    /** Seconds since 2016; 0 = never, whatever the table's default TTL is. */ expireTs: u32,
    ...writeTail,
  },
  response: writeResponse,
});
/** `result` of {@link Expire}. */
export const expireResult = struct({ exists: bool });

/** Check types of the conditional writes, by their wire number (data API, check_and_set). */
export const CHECK_TYPES = [
  "no_check",
  "not_exist",
  "not_exist_or_empty",
  "exist",
  "not_empty",
  "match_anywhere",
  "match_prefix",
  "match_postfix",
  "bytes_less",
  "bytes_less_or_equal",
  "bytes_equal",
  "bytes_greater_or_equal",
  "bytes_greater",
  "int_less",
  "int_less_or_equal",
  "int_equal",
  "int_greater_or_equal",
  "int_greater",
] as const;
export type CheckType = (typeof CHECK_TYPES)[number];

const checkHead = {
  hashKey: bytes,
  checkSortKey: bytes,
  /** Index into CHECK_TYPES. */
  checkType: u8,
  checkOperand: bytes,
  returnCheckValue: bool,
};

export const CheckAndSet = defineRpc({
  code: 106,
  name: "check_and_set",
  access: "read and write",
  request: {
    ...writeHead,
    ...checkHead,
    /** The row to set; absent = the checked one. */
    setSortKey: optional(bytes),
    setValue: bytes,
    expireTs: u32,
    ...writeTail,
  },
  response: writeResponse,
});

export const mutateOp = struct({
  kind: choice("put", "remove"),
  sortKey: bytes,
  value: bytes,
  expireTs: u32,
});

export const CheckAndMutate = defineRpc({
  code: 107,
  name: "check_and_mutate",
  access: "read and write",
  request: { ...writeHead, ...checkHead, mutations: list(mutateOp, LIST_MAX), ...writeTail },
  response: writeResponse,
});

/** `result` of {@link CheckAndSet} and {@link CheckAndMutate}. */
export const checkResult = struct({
  passed: bool,
  /** Present if asked for: whether the checked row existed, and its value. */
  checkExists: optional(bool),
  checkValue: optional(bytes),
});

/** `stale` false: linearizable, the primary answers. True: any member may answer, with old rows. */
export const readHead = { partition: u53, stale: bool };

/**
 * How old the rows of a stale read may be, ms; 0 = any age. A member that cannot promise it answers
 * INVALID_STATE. Added after version 1, so it is the last field of every read.
 */
export const readTail = { stalenessMaxMs: withDefault(u53, 0) };

export const Get = defineRpc({
  code: 120,
  name: "get",
  access: "read",
  request: { ...readHead, key: bytes, ...readTail },
  response: { /** Absent: no such row, or expired. */ value: optional(bytes) },
  direct: { request: hand.getRequest, response: hand.getResponse },
});

export const Ttl = defineRpc({
  code: 121,
  name: "ttl",
  access: "read",
  request: { ...readHead, key: bytes, ...readTail },
  response: { exists: bool, /** Remaining seconds; -1 = no TTL. */ seconds: i53 },
});

export const MultiGet = defineRpc({
  code: 122,
  name: "multi_get",
  access: "read",
  request: {
    ...readHead,
    hashKey: bytes,
    /** Point lookups when not empty; the range fields are ignored then. */
    sortKeys: list(bytes, LIST_MAX),
    /** 0 = no limit of the client's. */
    countMax: u32,
    bytesMax: u32,
    noValue: bool,
    startSortKey: bytes,
    startInclusive: bool,
    /** Empty = to the end of the hash key. */
    stopSortKey: bytes,
    stopInclusive: bool,
    sortKeyFilter: filter,
    reverse: bool,
    ...readTail,
    /** A range has the rows of Redis keys as they are stored. */
    stored: optional(bool),
  },
  response: {
    /** `key` is the sort key. Ascending, also when reading in reverse. Rows with a TTL have `expireTs`. */
    rows: rowBlock,
    /** False if a limit stopped the read: more rows may follow. */
    complete: bool,
    /**
     * Only if a limit stopped a range before there was a row to go on after: the sort key that was looked at last.
     * Added after version 1.
     */
    stoppedAt: optional(bytes),
  },
  direct: { request: "generated", response: "generated" },
});

export const SortKeyCount = defineRpc({
  code: 123,
  name: "sortkey_count",
  access: "read",
  request: {
    ...readHead,
    hashKey: bytes,
    ...readTail,
    /** The client takes parts: counts from this sort key on. Absent: the client takes all or nothing. */
    from: optional(bytes),
  },
  response: {
    /** -1: it took too long to count. */
    count: i53,
    /** It was counted from where the request says. */
    isPart: withDefault(bool, false),
    /** The sort key from which on rows are not counted yet. */
    rest: optional(bytes),
  },
  direct: { request: "generated", response: "generated" },
});

export const BatchGet = defineRpc({
  code: 124,
  name: "batch_get",
  access: "read",
  request: { ...readHead, keys: list(bytes, LIST_MAX), ...readTail },
  response: { /** Only rows that exist; `key` is the raw key. */ rows: rowBlock, complete: bool },
  direct: { response: "generated" },
});

/** As the count of a scan: its client does not tell, and goes on with the partitions it began with whatever it hears. */
export const COUNT_KEPT = 0xffff_ffff;

/** Opens a scan over raw keys [start, stop) and returns its first batch. */
export const GetScanner = defineRpc({
  code: 125,
  name: "get_scanner",
  access: "read",
  request: {
    ...readHead,
    startKey: bytes,
    startInclusive: bool,
    stopKey: bytes,
    stopInclusive: bool,
    /** Rows per batch; 0 = the server's maximum. */
    batchSize: u32,
    noValue: bool,
    hashKeyFilter: filter,
    sortKeyFilter: filter,
    countOnly: bool,
    returnExpireTs: bool,
    ...readTail,
    /**
     * How many partitions the client takes the table to have: who reads a range of many hash keys must not miss rows that
     * have become another partition's. 0 is accepted only for the range of one hash key.
     */
    count: withDefault(u32, 0),
    /** The rows carry when they were written in the place of their end, in the same unit. */
    returnWriteTs: withDefault(bool, false),
    /** Values come as they are stored (value_format.ts), without a time beside them. */
    returnVersion: withDefault(bool, false),
    /** When counting only: each batch has the last row that was looked at, without its value. */
    returnPlace: withDefault(bool, false),
    /** As in {@link MultiGet}. */
    stored: optional(bool),
  },
  response: {
    /** 0: the scan is finished. Otherwise the single-use name of the next batch. */
    context: u53,
    /** `key` is the raw key. */
    rows: rowBlock,
    /** Matching rows of this batch when counting only. */
    count: u32,
  },
  direct: { response: "generated" },
});

/** Next batch of a scan; SCAN_CONTEXT_LOST if the context is not held any more. */
export const Scan = defineRpc({
  code: 126,
  name: "scan",
  access: "read",
  request: { partition: u53, context: u53 },
  response: { context: u53, rows: rowBlock, count: u32 },
  direct: { response: "generated" },
});

/** Gives a scan up early. */
export const ClearScanner = defineRpc({
  code: 127,
  name: "clear_scanner",
  access: "read",
  request: { partition: u53, context: u53 },
  response: { released: bool },
});

/** Gets of any partitions of one server: all that a client issues in a turn. What they mean: {@link Get}. */
export const Gets = defineRpc({
  code: 160,
  name: "gets",
  access: "read",
  request: { /** See codec/point_gets.ts. */ gets: bytes },
  response: { answers: bytes },
  direct: { request: hand.getsRequest, response: hand.getsResponse },
});

export type GetRequest = Of<typeof Get.request>;
export type MultiGetRequest = Of<typeof MultiGet.request>;
export type GetScannerRequest = Of<typeof GetScanner.request>;

/** Version of a server, for people. Answered by every role. Code 1. */
export const ServerInfo = defineRpc({
  code: 1,
  name: "server_info",
  access: "user",
  request: {},
  response: {
    role: choice("meta", "replica"),
    version: str,
    startedAt: u53,
    shardCount: u16,
    /** 0 = no HTTP. */
    httpPort: withDefault(u16, 0),
    /** Which start of a replica server this is; 0 = a meta server. */
    incarnation: withDefault(u53, 0),
    /** "host:port" of the asker's socket as the server sees it. */
    caller: withDefault(str, ""),
    /** The commit that the program was built from; "" = unknown. */
    commit: withDefault(str, ""),
    /** The resident memory of a meta server; 0 for other roles. */
    residentBytes: withDefault(u53, 0),
  },
});
