// Data messages as clients of Apache Pegasus 2.6 sent them, with what each asks for: whole frames of the Python client
// (header version 0) and the Java client (version 1), in hexadecimal. And answers that these clients accepted.

import { COUNT_KEPT } from "../../../src/schema/messages/client_rpc.ts";
import { EMPTY, utf8 } from "../../../src/base/bytes.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import type { Head, MessageName } from "../../support/original_client.ts";

/** One recorded request. */
export interface Vector {
  readonly name: MessageName;
  readonly version: 0 | 1;
  readonly head: Head;
  /** Its sequence. */
  readonly id: number;
  /** In the words of the original. */
  readonly theirs: unknown;
  /** In ours, without the partition. */
  readonly ours: object;
  readonly bytes: string;
}

export function key(hashKey: string, sortKey: string): Uint8Array {
  return encodeKey(utf8(hashKey), utf8(sortKey));
}

const PYTHON = { tableId: 2, timeoutMs: 2000 };
const HKEY1 = { ...PYTHON, partitionIndex: 3, partitionHash: 0x03f86f9abab28f63n };
const HKEY3 = { ...PYTHON, partitionIndex: 1, partitionHash: 0xfd258e0adad99d91n };
const SKEYS = [utf8("skey2"), utf8("skey1"), utf8("skey3")];
const JAVA = { tableId: 2, timeoutMs: 3000 };
const H = { ...JAVA, partitionIndex: 0, partitionHash: 0x555d9839ecea8b30n };
const SCANNED = {
  tableId: 2,
  partitionIndex: 3,
  timeoutMs: 5000,
  partitionHash: 0xd3608692043ff643n,
};

const READ = { stale: false, stalenessMaxMs: 0 };
const WRITE = { session: 0, sequence: 0, answeredBelow: 0, follows: 0, revision: 0 };
const NO_FILTER = { type: "none", pattern: EMPTY };
const RANGE = {
  noValue: false,
  startSortKey: EMPTY,
  startInclusive: false,
  stopSortKey: EMPTY,
  stopInclusive: false,
  sortKeyFilter: NO_FILTER,
  reverse: false,
  stored: false,
};
const CHECK = {
  hashKey: utf8("h"),
  checkSortKey: utf8("s"),
  checkType: 0,
  checkOperand: EMPTY,
  returnCheckValue: false,
};

/** See the file comment. */
export const VECTORS: readonly Vector[] = [
  {
    name: "GET",
    version: 0,
    head: HKEY1,
    id: 4,
    theirs: key("hkey1", "skey1"),
    ours: { ...READ, key: key("hkey1", "skey1") },
    bytes: "5448465400000000000000300000000000000031000000000000000200000003000007d000003de103f8" +
      "6f9abab28f6380010001000000115250435f525244425f525244425f474554000000040c00010000000c" +
      "0005686b657931736b65793100",
  },
  {
    name: "TTL",
    version: 0,
    head: HKEY1,
    id: 2,
    theirs: key("hkey1", "skey1"),
    ours: { ...READ, key: key("hkey1", "skey1") },
    bytes: "5448465400000000000000300000000000000031000000000000000200000003000007d000003de103f8" +
      "6f9abab28f6380010001000000115250435f525244425f525244425f54544c000000020c00010000000c" +
      "0005686b657931736b65793100",
  },
  {
    name: "REMOVE",
    version: 0,
    head: { ...PYTHON, partitionIndex: 0, partitionHash: 0x824b7ec2eaec14e8n },
    id: 8,
    theirs: key("hkey2", "skey1"),
    ours: { ...WRITE, key: key("hkey2", "skey1") },
    bytes: "5448465400000000000000300000000000000034000000000000000200000000000007d000003dde824b" +
      "7ec2eaec14e880010001000000145250435f525244425f525244425f52454d4f5645000000080c000100" +
      "00000c0005686b657932736b65793100",
  },
  {
    name: "SORTKEY_COUNT",
    version: 0,
    head: HKEY3,
    id: 13,
    theirs: utf8("hkey3"),
    ours: { ...READ, hashKey: utf8("hkey3"), from: utf8("") },
    bytes: "5448465400000000000000300000000000000034000000000000000200000001000007d000003ddffd25" +
      "8e0adad99d91800100010000001b5250435f525244425f525244425f534f52544b45595f434f554e5400" +
      "00000d0c000100000005686b65793300",
  },
  {
    name: "MULTI_GET",
    version: 0,
    head: HKEY3,
    id: 10,
    theirs: {
      hash_key: utf8("hkey3"),
      sort_keys: SKEYS,
      max_kv_count: 100,
      max_kv_size: 1_000_000,
      no_value: false,
    },
    ours: {
      ...READ,
      ...RANGE,
      hashKey: utf8("hkey3"),
      sortKeys: SKEYS,
      countMax: 100,
      bytesMax: 1_000_000,
    },
    bytes: "5448465400000000000000300000000000000069000000000000000200000001000007d000003ddffd25" +
      "8e0adad99d9180010001000000175250435f525244425f525244425f4d554c54495f4745540000000a0c" +
      "00010c000100000005686b6579330f00020c0000000300000005736b65793200000005736b6579310000" +
      "0005736b65793308000300000064080004000f4240020005000000",
  },
  {
    name: "MULTI_REMOVE",
    version: 0,
    head: HKEY3,
    id: 15,
    theirs: { hash_key: utf8("hkey3"), sort_keys: SKEYS },
    ours: { ...WRITE, hashKey: utf8("hkey3"), sortKeys: SKEYS },
    bytes: "544846540000000000000030000000000000005a000000000000000200000001000007d000003ddffd25" +
      "8e0adad99d91800100010000001a5250435f525244425f525244425f4d554c54495f52454d4f56450000" +
      "000f0c00010c000100000005686b6579330f00020c0000000300000005736b65793200000005736b6579" +
      "3100000005736b6579330000",
  },
  {
    name: "PUT",
    version: 1,
    head: H,
    id: 1,
    theirs: { key: key("h", "s"), value: utf8("v"), expire_ts_seconds: 0 },
    ours: { ...WRITE, key: key("h", "s"), value: utf8("v"), expireTs: 0 },
    bytes: "5448465400000001000000250000003c080001000000020800020000000008000300000bb80a0004555d" +
      "9839ecea8b30020005000080010001000000115250435f525244425f525244425f505554000000010c00" +
      "010c000100000004000168730c00020000000176080003000000000000",
  },
  {
    name: "MULTI_PUT",
    version: 1,
    head: { ...JAVA, partitionIndex: 2, partitionHash: 0xe3518d82449eb4c6n },
    id: 8,
    theirs: {
      hash_key: utf8("m"),
      kvs: [{ key: utf8("1"), value: utf8("x") }, { key: utf8("2"), value: utf8("y") }],
      expire_ts_seconds: 0,
    },
    ours: {
      ...WRITE,
      hashKey: utf8("m"),
      rows: [{ sortKey: utf8("1"), value: utf8("x") }, { sortKey: utf8("2"), value: utf8("y") }],
      expireTs: 0,
    },
    bytes: "54484654000000010000002500000061080001000000020800020000000208000300000bb80a0004e351" +
      "8d82449eb4c6020005000080010001000000175250435f525244425f525244425f4d554c54495f505554" +
      "000000080c00010c0001000000016d0f00020c000000020c000100000001310c00020000000178000c00" +
      "0100000001320c0002000000017900080003000000000000",
  },
  {
    name: "INCR",
    version: 1,
    head: { ...JAVA, partitionIndex: 1, partitionHash: 0x62e29cda14c02f4dn },
    id: 7,
    theirs: { key: key("n", "s"), increment: 5n, expire_ts_seconds: 0 },
    ours: { ...WRITE, key: key("n", "s"), increment: 5n, expireTs: 0 },
    bytes: "54484654000000010000002500000040080001000000020800020000000108000300000bb80a000462e2" +
      "9cda14c02f4d020005000080010001000000125250435f525244425f525244425f494e4352000000070c" +
      "00010c00010000000400016e730a00020000000000000005080003000000000000",
  },
  {
    name: "CHECK_AND_SET",
    version: 1,
    head: H,
    id: 14,
    theirs: {
      hash_key: utf8("h"),
      check_sort_key: utf8("s"),
      check_type: 3,
      set_diff_sort_key: false,
      set_value: utf8("w"),
      set_expire_ts_seconds: 0,
      return_check_value: false,
    },
    ours: {
      ...WRITE,
      ...CHECK,
      checkType: 3,
      setSortKey: undefined,
      setValue: utf8("w"),
      expireTs: 0,
    },
    bytes: "5448465400000001000000250000005a080001000000020800020000000008000300000bb80a0004555d" +
      "9839ecea8b300200050000800100010000001b5250435f525244425f525244425f434845434b5f414e44" +
      "5f5345540000000e0c00010c000100000001680c0002000000017308000300000003020005000c000700" +
      "0000017708000800000000020009000000",
  },
  {
    name: "CHECK_AND_MUTATE",
    version: 1,
    head: H,
    id: 15,
    theirs: {
      hash_key: utf8("h"),
      check_sort_key: utf8("s"),
      check_type: 0,
      mutate_list: [
        { operation: 0, sort_key: utf8("q"), value: utf8("w"), set_expire_ts_seconds: 0 },
        { operation: 1, sort_key: utf8("s"), set_expire_ts_seconds: 0 },
      ],
      return_check_value: false,
    },
    ours: {
      ...WRITE,
      ...CHECK,
      mutations: [
        { kind: "put", sortKey: utf8("q"), value: utf8("w"), expireTs: 0 },
        { kind: "remove", sortKey: utf8("s"), value: EMPTY, expireTs: 0 },
      ],
    },
    bytes: "54484654000000010000002500000088080001000000020800020000000008000300000bb80a0004555d" +
      "9839ecea8b300200050000800100010000001e5250435f525244425f525244425f434845434b5f414e44" +
      "5f4d55544154450000000f0c00010c000100000001680c00020000000173080003000000000f00050c00" +
      "000002080001000000000c000200000001710c000300000001770800040000000000080001000000010c" +
      "000200000001730800040000000000020006000000",
  },
  {
    name: "GET_SCANNER",
    version: 1,
    head: SCANNED,
    id: 21,
    theirs: {
      start_key: key("z", ""),
      stop_key: key("{", ""),
      start_inclusive: true,
      stop_inclusive: false,
      batch_size: 2,
      no_value: false,
      hash_key_filter_type: 0,
      sort_key_filter_type: 0,
    },
    ours: {
      ...READ,
      startKey: key("z", ""),
      startInclusive: true,
      stopKey: key("{", ""),
      stopInclusive: false,
      batchSize: 2,
      noValue: false,
      hashKeyFilter: NO_FILTER,
      sortKeyFilter: NO_FILTER,
      countOnly: false,
      count: COUNT_KEPT,
      returnExpireTs: false,
      returnWriteTs: false,
      returnVersion: false,
      returnPlace: false,
      stored: false,
    },
    bytes: "5448465400000001000000250000005f0800010000000208000200000003080003000013880a0004d360" +
      "8692043ff643020005000080010001000000195250435f525244425f525244425f4745545f5343414e4e" +
      "4552000000150c00010c00010000000300017a0c00020000000300017b02000301020004000800050000" +
      "00020200060008000700000000080009000000000000",
  },
  {
    name: "SCAN",
    version: 1,
    head: SCANNED,
    id: 22,
    theirs: { context_id: 1n },
    ours: { context: 1 },
    bytes: "5448465400000001000000250000002e0800010000000208000200000003080003000013880a0004d360" +
      "8692043ff643020005000080010001000000125250435f525244425f525244425f5343414e000000160c" +
      "00010a000100000000000000010000",
  },
  {
    name: "CLEAR_SCANNER",
    version: 1,
    head: { ...JAVA, partitionIndex: 2, partitionHash: 2n },
    id: 25,
    theirs: 3n,
    ours: { context: 3 },
    bytes: "54484654000000010000002500000033080001000000020800020000000208000300000bb80a00040000" +
      "0000000000020200050000800100010000001b5250435f525244425f525244425f434c4541525f534341" +
      "4e4e4552000000190a0001000000000000000300",
  },
];

/** The response to the recorded GET, with its stop byte. */
export const FOUND =
  "080001000000000c00020000000576616c756508000300000002080004000000030b00060000000f3132" +
  "372e302e302e313a333436303100";

/** The response to a GET of a row that is not there. */
export const MISSING =
  "080001000000010c00020000000008000300000002080004000000030b00060000000f3132372e302e30" +
  "2e313a333436303100";

/** The response to the recorded GET_SCANNER: two rows, and more to come. */
export const BATCH =
  "080001000000000f00020c000000020c00010000000400017a300c00020000000176000c000100000004" +
  "00017a310c00020000000176000a0003000000000000000108000400000002080005000000030b000600" +
  "00000f3132372e302e302e313a333436323100";
