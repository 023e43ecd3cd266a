// Data messages of Apache Pegasus against bytes that its clients sent and accepted, and against requests that a small
// client of the tests writes in any order, with fields missing and unknown ones between.

import assert from "node:assert/strict";
import fc from "fast-check";
import { EMPTY, fromHex, toHex, utf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { partitionId } from "../../../src/base/ids.ts";
import { ThriftError, ThriftReader } from "../../../src/thrift/binary.ts";
import { bool, i32, type Kind, list, struct, text } from "../../../src/thrift/fields.ts";
import { type Asked, type Message, Refused } from "../../../src/thrift/message.ts";
import { encode } from "../../../src/schema/codec/codec.ts";
import { type Row, RowBlock } from "../../../src/schema/codec/row_block.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import {
  checkResult,
  COUNT_KEPT,
  incrResult,
  LIST_MAX,
  multiRemoveResult,
} from "../../../src/schema/messages/client_rpc.ts";
import { DATA_MESSAGES } from "../../../src/thrift/served_messages.ts";
import {
  type MessageName,
  requestBytes,
  requestKind,
  REQUESTS,
  responseKind,
  written,
} from "../../support/original_client.ts";
import { BATCH, FOUND, key, MISSING, type Vector, VECTORS } from "./vectors.ts";

function by(server: string) {
  return { server, packed: () => 0n };
}

const BY = by("127.0.0.1:34601");
/** Fields of every response. */
const WHERE = { app_id: 2, partition_index: 3, server: BY.server };

function messageOf(name: string): Message {
  const message = DATA_MESSAGES.find((one) => one.name === `RPC_RRDB_RRDB_${name}`);
  assert.ok(message !== undefined, name);
  return message;
}

function askedOf(tableId = 2, partitionIndex = 3): Asked {
  return { tableId, partitionIndex, isBackup: false, memo: undefined };
}

/** The request that the bytes of an argument are for us. */
function readRequest(name: string, bytes: Uint8Array, asked = askedOf()): unknown {
  const from = new ThriftReader(bytes);
  const request = messageOf(name).read(from, asked);
  assert.equal(from.at, bytes.length, "Not all of the request was read");
  return request;
}

function argument(name: MessageName, request: unknown): Uint8Array {
  return written((to) => requestKind(name).write(to, request));
}

/** The bytes of the response to an answer of ours. */
function respond(name: string, answer: unknown, asked = askedOf(), server = BY): string {
  return toHex(written((to) => {
    messageOf(name).write(to, answer, asked, server);
    to.stop();
  }));
}

/** The bytes of a response with these fields. */
function response(name: string, fields: object): string {
  return toHex(written((to) => responseKind(name).write(to, { ...WHERE, ...fields })));
}

/** The bytes of the response to an error. */
function respondError(name: string, code: number): string {
  return toHex(written((to) => {
    assert.ok(messageOf(name).writeError(to, code, "", askedOf(), BY));
    to.stop();
  }));
}

function isRefused(code: number): (error: unknown) => boolean {
  return (error) => error instanceof Refused && error.code === code;
}

/** The argument's value in a recorded frame. */
function argumentOf({ version, bytes }: Vector): Uint8Array {
  const all = fromHex(bytes)!;
  const from = new ThriftReader(all, version === 0 ? 48 : 16 + 37);
  from.i32();
  from.text();
  from.i32();
  assert.equal(from.field(), 1);
  return all.subarray(from.at, all.length - 1);
}

Deno.test("Thrift data: recorded requests are requests of ours", () => {
  for (const vector of VECTORS) {
    const { tableId, partitionIndex } = vector.head;
    const asked = askedOf(tableId, partitionIndex);
    const partition = partitionId(tableId, partitionIndex);
    const request = readRequest(vector.name, argumentOf(vector), asked);
    const octal = /^(INCR|CHECK_)/.test(vector.name) && { readsOctal: true };
    assert.deepEqual(request, { partition, ...vector.ours, ...octal }, vector.name);
  }
});

Deno.test("Thrift data: the client of the tests writes what the original clients wrote", () => {
  for (const { version, name, head, id, theirs, bytes } of VECTORS) {
    const kind = requestKind(name);
    const frame = requestBytes(version, head, `RPC_RRDB_RRDB_${name}`, id, kind, theirs);
    assert.equal(toHex(frame), bytes, name);
  }
});

Deno.test("Thrift data: answers are the bytes that the original clients accepted", () => {
  assert.equal(respond("GET", { value: utf8("value") }), FOUND);
  assert.equal(respond("GET", { value: undefined }), MISSING);
  const rows = ["z0", "z1"].map((name) => ({
    key: key("z", name.slice(1)),
    value: utf8("v"),
    expireTs: undefined,
  }));
  const answer = { context: 1, rows: RowBlock.of(rows), count: 0 };
  assert.equal(respond("GET_SCANNER", answer, askedOf(), by("127.0.0.1:34621")), BATCH);
});

const READ = { partition: partitionId(2, 3), stale: false, stalenessMaxMs: 0 };
const WRITE = {
  partition: partitionId(2, 3),
  session: 0,
  sequence: 0,
  answeredBelow: 0,
  follows: 0,
  revision: 0,
};
const CHECK = { hash_key: utf8("h"), check_sort_key: utf8("c"), check_type: 17 };
const CHECKED = {
  readsOctal: true,
  hashKey: utf8("h"),
  checkSortKey: utf8("c"),
  checkType: 17,
  checkOperand: utf8("12"),
  returnCheckValue: true,
};
const LAST_TS = 0xffff_ffff;

/** Requests with a value for every field, and what they are in our words. */
const WHOLE: readonly (readonly [name: keyof typeof REQUESTS, theirs: object, ours: object])[] = [
  ["PUT", { key: key("h", "s"), value: utf8("v"), expire_ts_seconds: -1 }, {
    ...WRITE,
    key: key("h", "s"),
    value: utf8("v"),
    expireTs: LAST_TS,
  }],
  ["MULTI_PUT", {
    hash_key: utf8("h"),
    kvs: [{ key: utf8("s"), value: utf8("v"), expire_ts_seconds: 3 }],
    expire_ts_seconds: 7,
  }, {
    ...WRITE,
    hashKey: utf8("h"),
    rows: [{ sortKey: utf8("s"), value: utf8("v") }],
    expireTs: 7,
  }],
  ["MULTI_REMOVE", { hash_key: utf8("h"), sort_keys: [EMPTY, utf8("s")], max_count: 100n }, {
    ...WRITE,
    hashKey: utf8("h"),
    sortKeys: [EMPTY, utf8("s")],
  }],
  ["INCR", { key: key("h", "s"), increment: -(2n ** 63n), expire_ts_seconds: -7 }, {
    ...WRITE,
    key: key("h", "s"),
    increment: -(2n ** 63n),
    readsOctal: true,
    expireTs: -1,
  }],
  ["CHECK_AND_SET", {
    ...CHECK,
    check_operand: utf8("12"),
    set_diff_sort_key: true,
    set_sort_key: utf8("d"),
    set_value: utf8("v"),
    set_expire_ts_seconds: 9,
    return_check_value: true,
  }, { ...WRITE, ...CHECKED, setSortKey: utf8("d"), setValue: utf8("v"), expireTs: 9 }],
  ["CHECK_AND_MUTATE", {
    ...CHECK,
    check_operand: utf8("12"),
    mutate_list: [
      { operation: 1, sort_key: utf8("r"), value: utf8("not used"), set_expire_ts_seconds: 5 },
      { operation: 0, sort_key: utf8("p"), value: utf8("v"), set_expire_ts_seconds: 9 },
    ],
    return_check_value: true,
  }, {
    ...WRITE,
    ...CHECKED,
    mutations: [
      { kind: "remove", sortKey: utf8("r"), value: EMPTY, expireTs: 0 },
      { kind: "put", sortKey: utf8("p"), value: utf8("v"), expireTs: 9 },
    ],
  }],
  ["MULTI_GET", {
    hash_key: utf8("h"),
    sort_keys: [utf8("s")],
    max_kv_count: 5,
    max_kv_size: -1,
    no_value: true,
    start_sortkey: utf8("a"),
    stop_sortkey: utf8("z"),
    start_inclusive: true,
    stop_inclusive: true,
    sort_key_filter_type: 2,
    sort_key_filter_pattern: utf8("p"),
    reverse: true,
  }, {
    ...READ,
    hashKey: utf8("h"),
    sortKeys: [utf8("s")],
    countMax: 5,
    bytesMax: 0,
    noValue: true,
    startSortKey: utf8("a"),
    startInclusive: true,
    stopSortKey: utf8("z"),
    stopInclusive: true,
    sortKeyFilter: { type: "prefix", pattern: utf8("p") },
    reverse: true,
    stored: false,
  }],
  ["BATCH_GET", { keys: [{ hash_key: utf8("h"), sort_key: utf8("s") }, { hash_key: utf8("g") }] }, {
    ...READ,
    keys: [key("h", "s"), key("g", "")],
  }],
  ["GET_SCANNER", {
    start_key: key("a", ""),
    stop_key: utf8("no row's key"),
    start_inclusive: true,
    stop_inclusive: true,
    batch_size: 11,
    no_value: true,
    hash_key_filter_type: 1,
    hash_key_filter_pattern: utf8("h"),
    sort_key_filter_type: 3,
    sort_key_filter_pattern: utf8("s"),
    validate_partition_hash: true,
    return_expire_ts: true,
    full_scan: true,
    only_return_count: true,
  }, {
    ...READ,
    startKey: key("a", ""),
    startInclusive: true,
    stopKey: utf8("no row's key"),
    stopInclusive: true,
    batchSize: 11,
    noValue: true,
    hashKeyFilter: { type: "anywhere", pattern: utf8("h") },
    sortKeyFilter: { type: "postfix", pattern: utf8("s") },
    countOnly: true,
    count: COUNT_KEPT,
    returnExpireTs: true,
    returnWriteTs: false,
    returnVersion: false,
    returnPlace: false,
    stored: false,
  }],
  ["SCAN", { context_id: 2n ** 53n - 1n }, {
    partition: partitionId(2, 3),
    context: 2 ** 53 - 1,
  }],
];

type Shape = Readonly<Record<string, readonly [id: number, kind: Kind<unknown>]>>;

/** Fields that no message has, and that every reader of Thrift can skip. */
const UNKNOWN = {
  later: [100, text],
  far: [-3, i32],
  nested: [0, struct({ flags: [7, list(bool)] })],
} as const;
const UNKNOWN_VALUES = { later: "text", far: 5, nested: { flags: [true, false] } };

Deno.test("Thrift data: the order of fields, and fields that are not known, change nothing", () => {
  const shuffled = fc.constantFrom(...WHOLE).chain(([name, theirs, ours]) => {
    const names = [...Object.keys(theirs), ...Object.keys(UNKNOWN)];
    const order = fc.shuffledSubarray(names, { minLength: names.length });
    return fc.record({
      name: fc.constant(name),
      theirs: fc.constant(theirs),
      ours: fc.constant(ours),
      order,
    });
  });
  fc.assert(fc.property(shuffled, ({ name, theirs, ours, order }) => {
    const fields: Shape = { ...REQUESTS[name], ...UNKNOWN } as Shape;
    const shape = struct(Object.fromEntries(order.map((field) => [field, fields[field]!])));
    const bytes = written((to) => shape.write(to, { ...theirs, ...UNKNOWN_VALUES } as never));
    assert.deepEqual(readRequest(name, bytes), ours);
  }));
});

Deno.test("Thrift data: a field that did not come is 0, false or empty", () => {
  const outcome = (name: string, bytes: Uint8Array) => {
    try {
      return readRequest(name, bytes);
    } catch (error) {
      assert.ok(error instanceof Refused, String(error));
      return error.code;
    }
  };
  const partial = fc.constantFrom(...WHOLE).chain(([name, theirs]) =>
    fc.tuple(fc.constant(name), fc.constant(theirs), fc.subarray(Object.keys(theirs)))
  );
  fc.assert(fc.property(partial, ([name, theirs, names]) => {
    const some = Object.fromEntries(
      Object.entries(theirs).filter(([field]) => names.includes(field)),
    );
    const shape = REQUESTS[name] as Shape;
    const rest = Object.entries(shape).map(([field, [, kind]]) => [field, kind.absent()]);
    const all = { ...Object.fromEntries(rest), ...some };
    assert.deepEqual(outcome(name, argument(name, some)), outcome(name, argument(name, all)));
  }));
});

Deno.test("Thrift data: what cannot be served is refused with the code that says why", () => {
  const refusals: readonly (readonly [name: MessageName, request: unknown, code: number])[] = [
    ["MULTI_PUT", { kvs: [{ key: utf8("s"), value: utf8("v") }] }, Err.INVALID_ARGUMENT],
    ["MULTI_GET", { hash_key: EMPTY }, Err.INVALID_ARGUMENT],
    ["SORTKEY_COUNT", EMPTY, Err.INVALID_ARGUMENT],
    ["CHECK_AND_SET", { check_sort_key: utf8("s") }, Err.INVALID_ARGUMENT],
    [
      "CHECK_AND_MUTATE",
      { hash_key: utf8("h"), mutate_list: [{ operation: 2 }] },
      Err.INVALID_ARGUMENT,
    ],
    ["MULTI_GET", { hash_key: utf8("h"), sort_key_filter_type: 4 }, Err.INVALID_ARGUMENT],
    ["GET_SCANNER", { hash_key_filter_type: -1 }, Err.INVALID_ARGUMENT],
    ["BATCH_GET", { keys: [{ hash_key: new Uint8Array(65535) }] }, Err.INVALID_ARGUMENT],
    [
      "MULTI_REMOVE",
      { hash_key: utf8("h"), sort_keys: Array(LIST_MAX + 1).fill(EMPTY) },
      Err.INVALID_DATA,
    ],
    ["SCAN", { context_id: -1n }, Err.SCAN_CONTEXT_LOST],
    ["SCAN", { context_id: 2n ** 53n }, Err.SCAN_CONTEXT_LOST],
    ["CLEAR_SCANNER", -2n, Err.SCAN_CONTEXT_LOST],
  ];
  for (const [name, request, code] of refusals) {
    assert.throws(() => readRequest(name, argument(name, request)), isRefused(code), name);
  }
  for (const [tableId, index] of [[0, 0], [-1, -2], [2, -1], [2, 65536]] as const) {
    const asked = askedOf(tableId, index);
    assert.throws(
      () => readRequest("GET", argument("GET", key("h", "s")), asked),
      isRefused(Err.OBJECT_NOT_FOUND),
    );
  }
  assert.throws(() => readRequest("GET", Uint8Array.of(0, 0, 0, 9, 1)), ThriftError);
});

Deno.test("Thrift data: a response says everything, also beside an error", () => {
  const unchecked = { check_value_returned: false, check_value_exist: false, check_value: EMPTY };
  const empty = {
    PUT: { decree: 0n },
    MULTI_PUT: { decree: 0n },
    REMOVE: { decree: 0n },
    MULTI_REMOVE: { count: 0n, decree: 0n },
    INCR: { new_value: 0n, decree: 0n },
    CHECK_AND_SET: { ...unchecked, decree: 0n },
    CHECK_AND_MUTATE: { ...unchecked, decree: 0n },
    GET: { value: EMPTY },
    TTL: { ttl_seconds: 0 },
    SORTKEY_COUNT: { count: 0n },
    MULTI_GET: { kvs: [] },
    BATCH_GET: { data: [] },
    GET_SCANNER: { kvs: [], context_id: -1n },
    SCAN: { kvs: [], context_id: -1n },
  };
  assert.equal(Object.keys(empty).length + 1, DATA_MESSAGES.length);
  for (const [name, fields] of Object.entries(empty)) {
    const expected = response(name, { error: 4, ...fields });
    assert.equal(respondError(name, Err.INVALID_ARGUMENT), expected, name);
  }
  assert.equal(
    respondError("SCAN", Err.SCAN_CONTEXT_LOST),
    response("SCAN", { error: 1, ...empty.SCAN }),
  );
  assert.equal(
    respondError("SCAN", Err.DISK_IO_ERROR),
    response("SCAN", { error: 5, ...empty.SCAN }),
  );
});

Deno.test("Thrift data: an error that the frame tells leaves no trace of a response", () => {
  for (const message of DATA_MESSAGES) {
    if (message.isSilent === true) continue;
    const bytes = written((to) => {
      assert.equal(message.writeError(to, Err.INVALID_STATE, "", askedOf(), BY), false);
    });
    assert.equal(bytes.length, 0, message.name);
  }
});

Deno.test("Thrift data: what writes return is in their responses", () => {
  const decree = 2 ** 40 + 5;
  const theirs = { error: 0, decree: BigInt(decree) };
  const done = { decree, result: undefined };
  for (const name of ["PUT", "MULTI_PUT", "REMOVE"]) {
    assert.equal(respond(name, done), response(name, theirs));
  }
  const removed = { decree, result: encode(multiRemoveResult, { count: 3 }) };
  assert.equal(
    respond("MULTI_REMOVE", removed),
    response("MULTI_REMOVE", { ...theirs, count: 3n }),
  );
  for (const newValue of [0n, -1n, 2n ** 63n - 1n, -(2n ** 63n)]) {
    const answer = { decree, result: encode(incrResult, { newValue }) };
    assert.equal(respond("INCR", answer), response("INCR", { ...theirs, new_value: newValue }));
  }
});

Deno.test("Thrift data: a check that did not pass is status 13, with the value if it was wanted", () => {
  const cases = [
    [{ passed: true, checkExists: undefined, checkValue: undefined }, 0, false, false, EMPTY],
    [{ passed: false, checkExists: undefined, checkValue: undefined }, 13, false, false, EMPTY],
    [{ passed: false, checkExists: false, checkValue: undefined }, 13, true, false, EMPTY],
    [{ passed: true, checkExists: true, checkValue: utf8("v") }, 0, true, true, utf8("v")],
  ] as const;
  for (const name of ["CHECK_AND_SET", "CHECK_AND_MUTATE"]) {
    for (const [result, error, returned, exist, value] of cases) {
      const fields = {
        error,
        check_value_returned: returned,
        check_value_exist: exist,
        check_value: value,
        decree: 7n,
      };
      const answer = { decree: 7, result: encode(checkResult, result) };
      assert.equal(respond(name, answer), response(name, fields));
    }
  }
});

const anyRow: fc.Arbitrary<Row> = fc.record({
  key: fc.uint8Array({ maxLength: 100 }),
  value: fc.option(fc.uint8Array({ maxLength: 100 }), { nil: undefined }),
  expireTs: fc.option(fc.integer({ min: 0, max: 0x7fffffff }), { nil: undefined }),
}, { noNullPrototype: true });

Deno.test("Thrift data: rows of any size are lists of key_value", () => {
  fc.assert(fc.property(fc.array(anyRow, { maxLength: 40 }), fc.boolean(), (rows, complete) => {
    const kvs = rows.map(({ key, value, expireTs }) => {
      return { key, value: value ?? EMPTY, expire_ts_seconds: expireTs };
    });
    const answer = { rows: RowBlock.of(rows), complete, stoppedAt: undefined };
    const expected = response("MULTI_GET", { error: complete ? 0 : 7, kvs });
    assert.equal(respond("MULTI_GET", answer), expected);
  }));
});

Deno.test("Thrift data: a range goes on until there is a row, from the side it is read", () => {
  const stoppedAt = utf8("m");
  const none = { rows: new RowBlock(), complete: false, stoppedAt };
  for (const reverse of [false, true]) {
    const theirs = {
      hash_key: utf8("h"),
      start_sortkey: utf8("a"),
      stop_sortkey: utf8("z"),
      reverse,
    };
    const asked = askedOf();
    const request = readRequest("MULTI_GET", argument("MULTI_GET", theirs), asked) as object;
    const rest = reverse ? { stopSortKey: stoppedAt } : { startSortKey: stoppedAt };
    const step = messageOf("MULTI_GET").next!(none, asked, BY);
    assert.deepEqual(step?.request, { ...request, ...rest });
    const found = { rows: new RowBlock(), complete: true, stoppedAt: undefined };
    assert.equal(messageOf("MULTI_GET").next!(found, asked, BY), undefined);
  }
});

Deno.test("Thrift data: rows of several hash keys come in their parts", () => {
  const parts = fc.tuple(fc.uint8Array({ maxLength: 60 }), fc.uint8Array({ maxLength: 60 }));
  const anyData = fc.array(fc.tuple(parts, fc.uint8Array({ maxLength: 60 })), { maxLength: 20 });
  fc.assert(fc.property(anyData, (list) => {
    const rows = list.map(([[hashKey, sortKey], value]) => {
      return { key: encodeKey(hashKey, sortKey), value, expireTs: undefined };
    });
    const data = list.map(([[hash_key, sort_key], value]) => ({ hash_key, sort_key, value }));
    const answer = { rows: RowBlock.of(rows), complete: true };
    assert.equal(respond("BATCH_GET", answer), response("BATCH_GET", { error: 0, data }));
  }));
});

Deno.test("Thrift data: other answers of reads", () => {
  const found = { exists: true, seconds: 77 };
  assert.equal(respond("TTL", found), response("TTL", { error: 0, ttl_seconds: 77 }));
  const endless = { exists: true, seconds: -1 };
  assert.equal(respond("TTL", endless), response("TTL", { error: 0, ttl_seconds: -1 }));
  const missing = { exists: false, seconds: -1 };
  assert.equal(respond("TTL", missing), response("TTL", { error: 1, ttl_seconds: 0 }));
  const count = response("SORTKEY_COUNT", { error: 0, count: -1n });
  assert.equal(respond("SORTKEY_COUNT", { count: -1 }), count);
});

Deno.test("Thrift data: a scan that counts goes on counting, by its context alone", () => {
  const first = askedOf();
  readRequest("GET_SCANNER", argument("GET_SCANNER", { only_return_count: true }), first);
  const context = 2 ** 53 - 1;
  const answer = () => ({ context, rows: new RowBlock(), count: 0 });
  const bytes = fromHex(respond("GET_SCANNER", answer(), first))!;
  const opened = responseKind("GET_SCANNER").read(new ThriftReader(bytes)) as {
    readonly context_id: bigint;
    readonly kv_count: number | undefined;
  };
  assert.equal(opened.kv_count, 0);
  assert.ok(opened.context_id > 0n);

  const next = askedOf();
  const request = readRequest("SCAN", argument("SCAN", { context_id: opened.context_id }), next);
  assert.deepEqual(request, { partition: partitionId(2, 3), context });
  const last = { context: 0, rows: new RowBlock(), count: 7 };
  const expected = { error: 0, kvs: [], context_id: -1n, kv_count: 7 };
  assert.equal(respond("SCAN", last, next), response("SCAN", expected));
});
