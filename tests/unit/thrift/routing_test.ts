// Routes as clients of Apache Pegasus get them, against bytes that the original sent and received.

import assert from "node:assert/strict";
import { toHex } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { partitionId } from "../../../src/base/ids.ts";
import { ThriftReader, Type } from "../../../src/thrift/binary.ts";
import {
  address,
  bool,
  errorName,
  gpid,
  hostPort,
  i32,
  i64,
  list,
  struct,
  text,
} from "../../../src/thrift/fields.ts";
import { ROUTING_MESSAGES } from "../../../src/thrift/routing.ts";
import type { PartitionConfig } from "../../../src/schema/types.ts";
import { World } from "../meta/world.ts";
import { type Ask, askWorld, exchange, packedOf, written } from "./exchange.ts";

const [QUERY] = ROUTING_MESSAGES;

const REQUEST = struct({ name: [1, text], indices: [2, list(i32)] });
const HEAD = {
  err: [1, errorName],
  tableId: [2, i32],
  count: [3, i32],
  isStateful: [4, bool],
} as const;
const PARTITION = {
  pid: [1, gpid],
  ballot: [2, i64],
  replicas: [3, i32],
  primary: [4, address],
  secondaries: [5, list(address)],
  lastDrops: [6, list(address)],
} as const;
const ANSWER = struct({ ...HEAD, partitions: [5, list(struct(PARTITION))] });
/** As C++ clients read it that know host_port. */
const NEWER_PARTITION = struct({
  ...PARTITION,
  hostPrimary: [9, hostPort],
  hostSecondaries: [10, list(hostPort)],
  hostLastDrops: [11, list(hostPort)],
});
const NEWER_ANSWER = struct({ ...HEAD, partitions: [5, list(NEWER_PARTITION)] });

function query(ask: Ask, name: string, indices: number[] = []) {
  const request = written((to) => REQUEST.write(to, { name, indices }));
  return ANSWER.read(new ThriftReader(exchange(ask, QUERY!, request)));
}

/** Answers with these configurations of table 2. */
function answering(...configs: Partial<PartitionConfig>[]): Ask {
  const partitions = configs.map((config, index) => ({
    partition: partitionId(2, index),
    ballot: 3,
    primary: "127.0.0.1:34671",
    secondaries: [],
    lastDrops: [],
    maxReplicaCount: 3,
    committedHint: 0,
    ...config,
  }));
  const nodes = ["n1:1", "n2:1"].map((node) => ({ node, shardPorts: [5, 6], redisPorts: [] }));
  const response = { tableId: 2, partitionCount: configs.length, partitions, nodes };
  return () => ({ error: Err.OK, response, detail: "" });
}

const ONE = "0a000200000000000000030800030000000" +
  "30c00047f000001876f00010f00050c000000000f00060c00000000" +
  "0a000700000000000000000800080000000000";

Deno.test("Routing: the answer to a Go client has the original's bytes", () => {
  const request = "0b00010000000474656d700f0002080000000000";
  const answer = exchange(answering({}, {}), QUERY!, request);
  const head = "0c0001000000064552525f4f4b0800020000000208000300000002020004010f00050c00000002";
  const rows = `0c00010000000000000002${ONE}0c00010000000100000002${ONE}`;
  assert.equal(toHex(answer), `${head}${rows}00`);
});

Deno.test("Routing: a standby names its leader, with the original's bytes", () => {
  const refusal = { error: Err.FORWARD_TO_OTHERS, response: undefined };
  const request = "0b00010000000474656d7000";
  const answer = exchange(() => ({ ...refusal, detail: "127.0.0.1:34661" }), QUERY!, request);
  assert.equal(
    toHex(answer),
    "0c0001000000154552525f464f52574152445f544f5f4f5448455253080002000000000800030000000002000400" +
      "0f00050c000000010c000100000000000000000a000200000000000000000800030000000" +
      "00c00047f000001876500010f00050c000000000f00060c000000000a000700000000000000000800080000000000" +
      "00",
  );
  const unknown = exchange(() => ({ ...refusal, detail: "" }), QUERY!, request);
  const { err, isStateful, partitions } = ANSWER.read(new ThriftReader(unknown));
  assert.deepEqual([err, isStateful, partitions], ["ERR_FORWARD_TO_OTHERS", false, []]);
});

Deno.test("Routing: C++ clients find servers by address, newer ones by host_port, in one answer", () => {
  const config = { primary: "n1:1", secondaries: ["n2:1"], lastDrops: ["n3:1"] };
  const alone = { primary: "", secondaries: [], lastDrops: [], ballot: 0 };
  const request = written((to) => REQUEST.write(to, { name: "temp", indices: [] }));
  const answer = exchange(answering(config, alone, config), QUERY!, request, true);

  const released = new ThriftReader(answer);
  const known = ANSWER.read(released);
  assert.deepEqual(known.partitions, query(answering(config, alone, config), "temp").partitions);
  assert.equal(released.u8(), Type.STOP, "The message ends here, too");
  assert.ok(released.at < released.end);

  const newer = new ThriftReader(answer);
  const { partitions } = NEWER_ANSWER.read(newer);
  assert.deepEqual(
    partitions.map((one) => [one.hostPrimary, one.hostSecondaries, one.hostLastDrops]),
    [
      ["10.0.0.1:5", ["10.0.0.2:5"], ["10.0.0.3:1"]],
      ["", [], []],
      ["10.0.0.1:5", ["10.0.0.2:5"], ["10.0.0.3:1"]],
    ],
  );
  assert.equal(newer.at, newer.end);
});

Deno.test("Routing: the C++ shell sees that a partition has no primary", () => {
  const lost = { primary: "", secondaries: ["n2:1"], lastDrops: ["n1:1"] };
  const response = exchange(answering(lost), QUERY!, "0b000100000001740f0002080000000000", true);
  const [partition] = NEWER_ANSWER.read(new ThriftReader(response)).partitions;
  assert.deepEqual([partition!.primary, partition!.hostPrimary], [0n, ""]);
  assert.deepEqual(partition!.hostSecondaries, ["10.0.0.2:5"]);
});

Deno.test("Routing: addresses name the port of the shard that serves a partition", () => {
  const config = { primary: "n1:1", secondaries: ["n2:1"], lastDrops: ["n3:1"] };
  const { partitions } = query(answering(config, config), "temp");
  assert.deepEqual(
    partitions.map((one) => [one.primary, one.secondaries, one.lastDrops]),
    [
      [packedOf(1, 5), [packedOf(2, 5)], [packedOf(3, 1)]],
      [packedOf(1, 6), [packedOf(2, 6)], [packedOf(3, 1)]],
    ],
  );
});

Deno.test("Routing: without a primary it names who will lead, but for a partition that is new", () => {
  const { partitions } = query(
    answering(
      { primary: "", secondaries: ["n2:1", "n1:1"], lastDrops: ["n3:1"] },
      { primary: "", lastDrops: ["n2:1", "n1:1"] },
      { primary: "", ballot: 0 },
      { primary: "", secondaries: ["no.address:1", "n1:1"] },
      { primary: "no.address:1", secondaries: ["n1:1"] },
    ),
    "temp",
  );
  assert.deepEqual(
    partitions.map(({ primary, secondaries }) => [primary, secondaries]),
    [
      [packedOf(2, 5), [packedOf(1, 5)]],
      [packedOf(1, 6), []],
      [0n, []],
      [packedOf(1, 6), []],
      [packedOf(1, 5), []],
    ],
  );
  assert.deepEqual(partitions.map(({ ballot }) => ballot), [3, 3, 1, 3, 3]);
});

Deno.test("Routing: half a split that is not born sends clients to its parent", () => {
  const parent = { primary: "n1:1", secondaries: ["n2:1"] };
  const { partitions } = query(
    answering(parent, { ...parent, ballot: 0 }, { ...parent, primary: "", ballot: 0 }),
    "temp",
  );
  assert.deepEqual(partitions.map(({ ballot }) => ballot), [3, -1, -1]);
});

Deno.test("Routing: one asks for some partitions, or for all if none of them exists", () => {
  const ask = answering({}, {}, {}, {});
  const indices = (wanted: number[]) =>
    query(ask, "temp", wanted).partitions.map(({ pid }) => pid.index);
  assert.deepEqual(indices([2, 0, 9, -1]), [0, 2]);
  assert.deepEqual(indices([7, -2]), [0, 1, 2, 3]);
});

Deno.test("Routing: a core of meta answers for a table's whole life", () => {
  const w = new World(3);
  const ask = askWorld(w);
  assert.equal(query(ask, "temp").err, "ERR_SERVICE_NOT_ACTIVE");
  w.run(7000);
  assert.equal(query(ask, "temp").err, "ERR_OBJECT_NOT_FOUND");
  w.table("temp", 2);
  const { err, isStateful, partitions, count } = query(ask, "temp");
  assert.deepEqual([err, isStateful, count], ["ERR_OK", true, 2]);
  for (const { primary, secondaries, ballot } of partitions) {
    const members = [primary, ...secondaries].toSorted();
    assert.deepEqual(members, [1, 2, 3].map((server) => packedOf(server, 7)));
    assert.ok(ballot >= 1);
  }
  w.event({ kind: "following", leader: "n9:34601" });
  const standby = query(ask, "temp");
  assert.deepEqual([standby.err, standby.isStateful], ["ERR_FORWARD_TO_OTHERS", false]);
  assert.equal(standby.partitions[0]!.primary, packedOf(9, 34601));
});
