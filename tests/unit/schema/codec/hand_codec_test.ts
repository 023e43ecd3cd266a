// Messages written by hand against the general way: the same bytes out, the same value in, and the same verdict on
// everything that is not quite such a message.

import assert from "node:assert/strict";
import fc from "fast-check";
import { toHex } from "../../../../src/base/bytes.ts";
import {
  BatchGet,
  Get,
  Gets,
  MultiGet,
  MultiPut,
  Put,
  Scan,
} from "../../../../src/schema/messages/client_rpc.ts";
import { decode, encode, encodeShared } from "../../../../src/schema/codec/codec.ts";
import { bytes, type Field, list, struct, u53 } from "../../../../src/schema/codec/field.ts";
import { ReplicaLoad } from "../../../../src/schema/messages/load_rpc.ts";
import { ConfigSync } from "../../../../src/schema/messages/meta_rpc.ts";
import { LearnFetch, Prepare, PrepareAck } from "../../../../src/schema/messages/replica_rpc.ts";
import { lockedRows } from "../../../../src/schema/messages/transaction_records.ts";
import {
  TransactionCommit,
  TransactionLock,
  TransactionPrepare,
  TransactionStage,
} from "../../../../src/schema/messages/transaction_rpc.ts";
import { tableInfo } from "../../../support/table_info.ts";
import { RowBlock } from "../../../../src/schema/codec/row_block.ts";

const anyNumber = fc.oneof(
  fc.maxSafeNat(),
  fc.integer({ min: 0, max: 300 }),
  fc.integer({ min: 0xfff0, max: 0x1000f }),
  fc.integer({ min: 0xffff_fff0, max: 0x1_0000_000f }),
);
const anyBytes = fc.oneof(
  fc.uint8Array({ maxLength: 40 }),
  fc.uint8Array({ minLength: 250, maxLength: 260 }),
);
const anyRows = fc.array(
  fc.record({ key: anyBytes, value: fc.option(anyBytes, { nil: undefined }) }),
  { maxLength: 20 },
).map((rows) => {
  const block = RowBlock.of(rows.map((row) => ({ ...row, expireTs: undefined })));
  // Both codecs and the test write it: one that was not read yet could be written once.
  block.toArray();
  return block;
});
const u32 = fc.integer({ min: 0, max: 0xffffffff });
const writeHead = {
  partition: anyNumber,
  session: anyNumber,
  sequence: anyNumber,
  answeredBelow: anyNumber,
  follows: anyNumber,
  revision: anyNumber,
};
const peerHead = {
  partition: anyNumber,
  from: fc.oneof(fc.string({ maxLength: 300 }), fc.constant("127.0.0.1:34801")),
  incarnation: anyNumber,
  ballot: anyNumber,
};

interface Message {
  readonly name: string;
  // deno-lint-ignore no-explicit-any
  readonly field: Field<any>;
  readonly any: fc.Arbitrary<object>;
}

const MESSAGES: Message[] = [
  {
    name: "put request",
    field: Put.request,
    any: fc.record({ ...writeHead, key: anyBytes, value: anyBytes, expireTs: u32 }),
  },
  {
    name: "put response",
    field: Put.response,
    any: fc.record({ decree: anyNumber, result: fc.option(anyBytes, { nil: undefined }) }),
  },
  {
    name: "multi_put request",
    field: MultiPut.request,
    any: fc.record({
      ...writeHead,
      hashKey: anyBytes,
      rows: fc.array(fc.record({ sortKey: anyBytes, value: anyBytes }), { maxLength: 20 }),
      expireTs: u32,
    }),
  },
  {
    name: "get request",
    field: Get.request,
    any: fc.record({
      partition: anyNumber,
      stale: fc.boolean(),
      key: anyBytes,
      stalenessMaxMs: anyNumber,
    }),
  },
  {
    name: "get response",
    field: Get.response,
    any: fc.record({ value: fc.option(anyBytes, { nil: undefined }) }),
  },
  { name: "gets request", field: Gets.request, any: fc.record({ gets: anyBytes }) },
  { name: "gets response", field: Gets.response, any: fc.record({ answers: anyBytes }) },
  {
    name: "multi_get response",
    field: MultiGet.response,
    any: fc.record({
      rows: anyRows,
      complete: fc.boolean(),
      stoppedAt: fc.option(anyBytes, { nil: undefined }),
    }),
  },
  {
    name: "batch_get response",
    field: BatchGet.response,
    any: fc.record({ rows: anyRows, complete: fc.boolean() }),
  },
  {
    name: "scan response",
    field: Scan.response,
    any: fc.record({ context: anyNumber, rows: anyRows, count: u32 }),
  },
  {
    name: "prepare",
    field: Prepare.request,
    any: fc.record({
      ...peerHead,
      role: fc.constantFrom("secondary" as const, "learner" as const),
      signature: anyNumber,
      reconcileEnd: anyNumber,
      mutation: anyBytes,
      committed: anyNumber,
    }),
  },
  {
    name: "learn_fetch response",
    field: LearnFetch.response,
    any: fc.record({
      rows: fc.array(anyBytes, { maxLength: 20 }),
      mutations: fc.array(anyBytes, { maxLength: 20 }),
      image: anyNumber,
      decree: anyNumber,
      done: fc.boolean(),
      checksum: u32,
      timestampUs: anyNumber,
    }),
  },
  {
    name: "prepare_ack",
    field: PrepareAck.request,
    any: fc.record({
      ...peerHead,
      signature: anyNumber,
      decree: anyNumber,
      error: fc.integer({ min: 0, max: 0xffff }),
      lastPrepared: anyNumber,
      committed: anyNumber,
      loggedUs: anyNumber,
      diskUs: anyNumber,
    }),
  },
];

const status = fc.constantFrom("inactive", "error", "primary", "secondary", "learner");
const port = fc.integer({ min: 0, max: 0xffff });
const address = fc.oneof(
  fc.tuple(fc.nat(255), port).map(([host, port]) => `127.0.0.${host}:${port}`),
  fc.string({ maxLength: 300 }),
  fc.string({ unit: "grapheme", maxLength: 40 }),
);

const REPORTS: Message[] = [
  {
    name: "config_sync request",
    field: ConfigSync.request,
    any: fc.record({
      reign: fc.option(fc.string(), { nil: undefined }),
      node: address,
      incarnation: anyNumber,
      replicas: fc.array(
        fc.record({
          partition: anyNumber,
          ballot: anyNumber,
          status,
          committed: anyNumber,
          lastPrepared: anyNumber,
          maxPrepared: anyNumber,
          durable: anyNumber,
          applied: anyNumber,
          bytes: anyNumber,
          disk: address,
          mutationBallot: anyNumber,
          restarted: fc.boolean(),
          foreignRows: fc.boolean(),
          count: u32,
          splitProblem: fc.option(address, { nil: undefined }),
        }),
        { maxLength: 20 },
      ),
      stats: fc.record({
        replicas: u32,
        primaries: u32,
        diskTotalBytes: anyNumber,
        diskFreeBytes: fc.oneof(fc.integer({ min: -40_000, max: 10 }), fc.maxSafeInteger()),
        draining: fc.boolean(),
        disks: fc.constant([]),
      }),
    }),
  },
  {
    name: "config_sync response",
    field: ConfigSync.response,
    any: fc.record({
      configs: fc.array(
        fc.record({
          partition: anyNumber,
          ballot: anyNumber,
          primary: address,
          secondaries: fc.array(address, { maxLength: 3 }),
          lastDrops: fc.array(address, { maxLength: 3 }),
          maxReplicaCount: port,
          committedHint: anyNumber,
          count: u32,
        }),
        { maxLength: 20 },
      ),
      tables: fc.constantFrom([], [
        tableInfo({ tableId: 1, name: "users", partitionCount: 4, envs: new Map([["a", "b"]]) }),
      ]),
      garbage: fc.array(anyNumber),
      nodes: fc.array(
        fc.record({
          node: address,
          shardPorts: fc.array(port, { maxLength: 3 }),
          redisPorts: fc.array(port, { maxLength: 3 }),
        }),
        { maxLength: 20 },
      ),
      handOver: u32,
      spareHalves: fc.array(anyNumber),
      voters: fc.option(fc.array(fc.string()), { nil: undefined }),
      repositories: fc.option(
        fc.record({ own: fc.array(fc.string()), foreign: fc.array(fc.string()) }),
        { nil: undefined },
      ),
      clusterVersion: fc.option(fc.nat(), { nil: undefined }),
      clusters: fc.constant([]),
    }),
  },
  {
    name: "replica_load response",
    field: ReplicaLoad.response,
    any: fc.record({
      at: anyNumber,
      incarnation: anyNumber,
      shard: port,
      operations: fc.array(fc.string({ maxLength: 40 }), { maxLength: 12 }),
      partitions: fc.array(
        fc.record({
          partition: anyNumber,
          status,
          ballot: anyNumber,
          committed: anyNumber,
          applied: anyNumber,
          durable: anyNumber,
          lastPrepared: anyNumber,
          bytes: anyNumber,
          requests: fc.array(anyNumber, { maxLength: 12 }),
          writeBytes: anyNumber,
          readBytes: anyNumber,
          writeUnits: anyNumber,
          readUnits: anyNumber,
          errors: anyNumber,
        }),
        { maxLength: 20 },
      ),
      bounds: fc.array(fc.double({ min: 0, noNaN: true, noDefaultInfinity: true }), {
        maxLength: 20,
      }),
      latencies: fc.array(
        fc.record({
          tableId: u32,
          operation: fc.constantFrom("get", "put", "multi_get"),
          counts: fc.array(anyNumber, { maxLength: 20 }),
        }),
        { maxLength: 20 },
      ),
      residentBytes: anyNumber,
      heapBytes: anyNumber,
      cpuMs: anyNumber,
      logBytes: anyNumber,
      logFailed: fc.boolean(),
      diskFull: fc.boolean(),
      work: fc.option(
        fc.record({
          reads: fc.array(anyNumber, { maxLength: 20 }),
          writes: fc.array(anyNumber, { maxLength: 20 }),
          syncs: fc.array(anyNumber, { maxLength: 20 }),
          backlogBytes: anyNumber,
          inputBytes: anyNumber,
          tableBytes: anyNumber,
          cacheHits: anyNumber,
          cacheMisses: anyNumber,
          stalledMs: anyNumber,
        }),
        { nil: undefined },
      ),
      gateway: fc.option(
        fc.record({
          address: fc.string(),
          connections: u32,
          commands: anyNumber,
          errors: anyNumber,
        }),
        { nil: undefined },
      ),
    }),
  },
];

const few = (arbitrary) => fc.array(arbitrary, { maxLength: 4 });
const maybe = (arbitrary) => fc.option(arbitrary, { nil: undefined });
const part = fc.record({
  hashKey: anyBytes,
  checks: few(fc.record({ sortKey: anyBytes, type: fc.nat(255), operand: anyBytes })),
  changes: few(fc.record({
    kind: fc.constantFrom("put", "remove", "incr"),
    sortKey: anyBytes,
    value: anyBytes,
    expireTs: fc.oneof(u32, fc.constant(-1)),
    increment: fc.oneof(fc.constant(0n), fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n })),
  })),
  reads: few(anyBytes),
});
const party = { table: u32, hashKey: anyBytes };
const place = { session: anyNumber, sequence: anyNumber };
const step = { ...writeHead, name: fc.record({ ...party, ...place, mark: u32 }) };
const voters = few(fc.record({ ...party, ...place }));
const wait = maybe(fc.record({ since: anyNumber, waitMs: u32 }));
const rows = few(
  fc.record({ isRemoved: fc.nat(1), sortKey: anyBytes, value: anyBytes, expireTs: u32 }),
);

const TRANSACTIONS: Message[] = [
  {
    name: "transaction_prepare request",
    field: TransactionPrepare.request,
    any: fc.record({ ...step, part }),
  },
  {
    name: "transaction_stage request",
    field: TransactionStage.request,
    any: fc.record({ ...step, part, place: fc.record(place), voters }),
  },
  {
    name: "transaction_commit request",
    field: TransactionCommit.request,
    any: fc.record({ ...step, parts: few(part), parties: few(fc.record(party)), wait }),
  },
  {
    name: "transaction_lock request",
    field: TransactionLock.request,
    any: fc.record({
      ...step,
      parts: few(part),
      place: maybe(fc.record(place)),
      voters,
      wait,
      extraMs: u32,
    }),
  },
  {
    name: "lock row",
    field: lockedRows,
    any: fc.record({ rows, others: few(fc.record({ hashKey: anyBytes, rows })) }),
  },
];

/** The same field without its codec by hand. */
function general<T>({ write, read }: Field<T>): Field<T> {
  return { write, read };
}

/** A value as text; the order of its fields does not matter. */
function shown(value: object): string {
  const show = (_: string, part: unknown) => {
    if (part instanceof RowBlock) return part.toArray();
    if (typeof part === "bigint") return `${part}n`;
    if (part instanceof Map) return [...part];
    return part instanceof Uint8Array ? toHex(part) : part;
  };
  return JSON.stringify(Object.entries(value).sort(([a], [b]) => a < b ? -1 : 1), show);
}

/** What a decoder makes of bytes: a value, or a complaint. */
function verdict<T>(field: Field<T>, input: Uint8Array): string {
  try {
    return shown(decode(field, new Uint8Array(input), "message") as object);
  } catch (error) {
    return `refused: ${(error as Error).message}`;
  }
}

for (const { name, field, any } of [...MESSAGES, ...REPORTS, ...TRANSACTIONS]) {
  Deno.test(`hot codec: a ${name} has the bytes and values of the general way`, () => {
    assert.ok(field.direct !== undefined);
    fc.assert(fc.property(any, (value) => {
      const written = encode(field, value);
      assert.equal(toHex(written), toHex(encode(general(field), value)));
      assert.equal(toHex(encodeShared(field, value)), toHex(written));
      assert.equal(verdict(field, written), shown(value));
      assert.equal(verdict(general(field), written), shown(value));
    }));
  });

  Deno.test(`hot codec: a damaged ${name} gets the verdict of the general way`, () => {
    const damage = fc.array(fc.tuple(fc.nat(1000), fc.nat(255)), { maxLength: 3 });
    fc.assert(
      fc.property(
        any,
        damage,
        fc.nat(30),
        fc.uint8Array({ maxLength: 3 }),
        (value, at, cut, more) => {
          const whole = encode(field, value);
          const input = new Uint8Array([...whole.subarray(0, whole.length - cut), ...more]);
          for (const [place, byte] of at) if (input.length > 0) input[place % input.length] = byte;
          assert.equal(verdict(field, input), verdict(general(field), input));
        },
      ),
    );
  });
}

Deno.test("hot codec: a message of a newer and of an older peer is read", () => {
  const newer = struct({ decree: u53, result: bytes, more: list(u53) });
  const sent = encode(newer, { decree: 7, result: new Uint8Array([1]), more: [1, 2] });
  assert.equal(verdict(Put.response, sent), shown({ decree: 7, result: new Uint8Array([1]) }));
  const older = encode(struct({ decree: u53 }), { decree: 8 });
  assert.deepEqual(decode(Put.response, older, "x"), { decree: 8, result: undefined });
});

Deno.test("hot codec: bytes of one message do not change with the next", () => {
  const first = encode(Get.response, { value: new Uint8Array([1, 2]) });
  encode(Get.response, { value: new Uint8Array([3, 4]) });
  assert.deepEqual(decode(Get.response, first, "x"), { value: new Uint8Array([1, 2]) });
});

Deno.test("hot codec: a write without a revision has the bytes of the general way", () => {
  const head = { partition: 1, session: 2, sequence: 3, answeredBelow: 3, follows: 0 };
  const request = { ...head, hashKey: new Uint8Array(1), rows: [], expireTs: 0 };
  const [direct, plain] = [MultiPut.request, general(MultiPut.request)];
  assert.equal(toHex(encode(direct, request)), toHex(encode(plain, request)));
});
