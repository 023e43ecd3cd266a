// Servers, levels and moves as tools of Apache Pegasus ask for them, with a core of meta in memory.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { CLUSTER_MESSAGES } from "../../../../src/thrift/admin/cluster.ts";
import { Recover } from "../../../../src/schema/messages/operator_rpc.ts";
import { ThriftReader, Type } from "../../../../src/thrift/binary.ts";
import { address, errorName, hostPort, list, struct } from "../../../../src/thrift/fields.ts";
import { CONFIG_FIELDS } from "../../../../src/thrift/routing.ts";
import { SHAPES } from "../admin_shapes.ts";
import { World } from "../../meta/world.ts";
import { type Ask, askWorld, call, exchange, packedOf } from "../exchange.ts";

const PORT = 7;

/** Numbers of changes that tools send. */
const Change = { UPGRADE: 2, DOWNGRADE: 5, INACTIVE: 6, REMOVE: 7, ADD: 8 };

function propose(
  ask: Ask,
  index: number,
  ...steps: [target: bigint, node: bigint, type: number][]
) {
  return call(ask, CLUSTER_MESSAGES, "RPC_CM_PROPOSE_BALANCER", {
    gpid: { tableId: 1, index },
    action_list: steps.map(([target, node, type]) => ({ target, node, type })),
  }).err;
}

/** Where a partition of table 1 is, by the numbers of its servers. */
function placeOf(w: World, index = 0): { primary: number; secondaries: number[] } {
  const number = (name: string) => Number(/\d+/.exec(name)![0]);
  const { primary, secondaries } = w.stored(1, index);
  return { primary: number(primary), secondaries: secondaries.map(number).toSorted() };
}

Deno.test("Administration: every shard of a server is a node", () => {
  const w = new World(2);
  w.node("n2:1").up = false;
  w.run(10_000);
  const ask = askWorld(w);
  const nodes = (status: number) =>
    call(ask, CLUSTER_MESSAGES, "RPC_CM_LIST_NODES", { status }).infos;
  const [one, two] = [1, 2].map((server) => ({ status: server, node: packedOf(server, PORT) }));
  assert.deepEqual(nodes(0), [one, two]);
  assert.deepEqual(nodes(1), [one]);
  assert.deepEqual(nodes(2), [two]);
  const list = CLUSTER_MESSAGES.find(({ name }) => name === "RPC_CM_LIST_NODES")!;
  // As a Go client asks.
  assert.ok(exchange(ask, list, "0800010000000100").length > 40);
});

Deno.test("Administration: the cluster tells the keys that tools look for", () => {
  const w = new World(3);
  w.table("t", 3);
  const { err, keys, values } = call(askWorld(w), CLUSTER_MESSAGES, "RPC_CM_CLUSTER_INFO", {});
  const info = Object.fromEntries(keys.map((key, i) => [key, values[i]]));
  assert.equal(err, "ERR_OK");
  assert.deepEqual(
    [info.meta_servers, info.primary_meta_server, info.meta_function_level, info.cluster_name],
    ["meta:1,meta:2", "meta:1", "steady", "test"],
  );
  assert.equal(info.balance_operation_count, "move_pri=0,copy_pri=0,copy_sec=0,total=0");
  assert.equal(info.primary_replica_count_stddev, "0");
  assert.ok("zookeeper_hosts" in info && "zookeeper_root" in info);
});

Deno.test("Administration: the level is told, and set", () => {
  const ask = askWorld(new World(3));
  const control = (level: number) => call(ask, CLUSTER_MESSAGES, "RPC_CM_CONTROL_META", { level });
  assert.deepEqual(control(10_000), { err: "ERR_OK", old_level: 400 });
  assert.deepEqual(control(500), { err: "ERR_OK", old_level: 400 });
  assert.deepEqual(control(10_000), { err: "ERR_OK", old_level: 500 });
  assert.equal(control(450).err, "ERR_INVALID_PARAMETERS");
});

Deno.test("Administration: the steps of a move are one move", () => {
  const w = new World(4);
  w.table("t");
  const ask = askWorld(w);
  const { primary, secondaries: [second, third] } = placeOf(w);
  const free = [1, 2, 3, 4].find((one) => ![primary, second, third].includes(one))!;
  const at = (server: number) => packedOf(server, PORT);
  const settled = () => w.run(20_000);
  const lead = [[at(primary), at(primary), Change.DOWNGRADE], [
    at(second!),
    at(second!),
    Change.UPGRADE,
  ]];
  assert.equal(propose(ask, 0, ...lead as [bigint, bigint, number][]), "ERR_OK");
  settled();
  assert.deepEqual(placeOf(w), { primary: second, secondaries: [primary, third].toSorted() });
  const copy = [[0n, at(free), Change.ADD], [0n, at(third!), Change.INACTIVE]];
  assert.equal(propose(ask, 0, ...copy as [bigint, bigint, number][]), "ERR_OK");
  settled();
  assert.deepEqual(placeOf(w), { primary: second, secondaries: [primary, free].toSorted() });
  const both: [bigint, bigint, number][] = [
    [at(second!), at(third!), Change.ADD],
    [at(second!), at(second!), Change.DOWNGRADE],
    [at(third!), at(third!), Change.UPGRADE],
    [at(third!), at(second!), Change.REMOVE],
  ];
  assert.equal(propose(ask, 0, ...both), "ERR_OK");
  settled();
  assert.deepEqual(placeOf(w), { primary: third, secondaries: [primary, free].toSorted() });
});

Deno.test("Administration: one step is a proposal, and nonsense is refused", () => {
  const w = new World(3);
  w.table("t");
  const ask = askWorld(w);
  const { primary, secondaries: [second] } = placeOf(w);
  const step = [packedOf(primary, PORT), packedOf(second!, PORT), Change.INACTIVE] as const;
  assert.equal(propose(ask, 0, [...step]), "ERR_OK");
  assert.ok(w.proposals.some(({ message }) => message.change === "DOWNGRADE_TO_INACTIVE"));
  assert.equal(propose(ask, 0), "ERR_INVALID_PARAMETERS");
  assert.equal(propose(ask, 7, [...step]), "ERR_OBJECT_NOT_FOUND");
  assert.equal(propose(ask, -1, [...step]), "ERR_INVALID_PARAMETERS");
  assert.equal(propose(ask, 0, [packedOf(9, PORT), step[1], 3]), "ERR_INVALID_PARAMETERS");
  assert.equal(propose(ask, 0, [step[0], step[1], 99]), "ERR_INVALID_PARAMETERS");
  assert.equal(propose(ask, 0, [...step], [...step]), "ERR_INVALID_PARAMETERS");
});

Deno.test("Administration: a partition that no server can lead is told, with the servers that had it", () => {
  const w = new World(2);
  w.table("t", 2, 2);
  for (const node of w.nodes.values()) node.up = false;
  w.run(20_000);
  const diagnose = (index: number) => {
    const pid = { tableId: -1, index };
    return call(askWorld(w), CLUSTER_MESSAGES, "RPC_CM_DDD_DIAGNOSE", { pid });
  };
  const { err, partitions } = diagnose(-1);
  assert.equal(err, "ERR_OK");
  assert.deepEqual(partitions.map(({ config }) => config.pid.index), [0, 1]);
  const [{ config, dropped, reason }] = partitions as [typeof partitions[0]];
  const others = dropped.map(({ node }) => node);
  assert.deepEqual([config.primary, ...others].toSorted(), [packedOf(1, PORT), packedOf(2, PORT)]);
  assert.deepEqual(dropped.map((one) => one.is_alive), [false]);
  assert.notEqual(reason, "");
  assert.deepEqual(diagnose(1).partitions.map((one) => one.config.pid.index), [1]);
});

/** The response to a request that the C++ shell of Apache Pegasus 2.6 sent. */
function askAsShell(w: World, name: keyof typeof SHAPES, request: string) {
  const message = CLUSTER_MESSAGES.find((one) => one.name === name)!;
  const response = exchange(askWorld(w), message, request, true);
  // A shell up to 2.5.0 stops at the first host_port, and must have read everything by then.
  const old = new ThriftReader(response);
  const plain = new ThriftReader(exchange(askWorld(w), message, request));
  assert.deepEqual(SHAPES[name][1].read(old), SHAPES[name][1].read(plain));
  assert.equal(old.u8(), Type.STOP);
  return new ThriftReader(response);
}

Deno.test("Administration: the C++ shell gets nodes under the same host_port as in routes", () => {
  const response = askAsShell(new World(2), "RPC_CM_LIST_NODES", "0800010000000000");
  const node = struct({ address: [2, address], host: [3, hostPort] });
  const { nodes } = struct({ err: [1, errorName], nodes: [2, list(node)] }).read(response);
  assert.deepEqual(nodes.map(({ host }) => host), [`10.0.0.1:${PORT}`, `10.0.0.2:${PORT}`]);
  assert.equal(response.at, response.end);
});

Deno.test("Administration: the C++ shell gets the host_port of each member of a lost partition", () => {
  const w = new World(1);
  w.table("t", 2, 1);
  w.node("n1:1").up = false;
  w.run(20_000);
  const response = askAsShell(w, "RPC_CM_DDD_DIAGNOSE", "0c0001ffffffffffffffff00");
  const config = struct({
    ...CONFIG_FIELDS,
    hostPrimary: [9, hostPort],
    hostSecondaries: [10, list(hostPort)],
    hostLastDrops: [11, list(hostPort)],
  });
  const dropped = list(struct({ node: [1, address], host: [8, hostPort] }));
  const lost = struct({ config: [1, config], dropped: [2, dropped] });
  const { partitions } = struct({ err: [1, errorName], partitions: [2, list(lost)] }).read(
    response,
  );
  const host = `10.0.0.1:${PORT}`;
  assert.deepEqual(
    partitions.map((
      one,
    ) => [one.config.hostPrimary, one.config.hostLastDrops, one.dropped[0]!.host]),
    [["", [host], host], ["", [host], host]],
  );
  assert.equal(response.at, response.end);
});

Deno.test("Administration: a recovery asks the servers that were named", () => {
  const core = askWorld(new World(1));
  let asked: unknown;
  const ask: Ask = (step) => {
    if (step.rpc !== Recover) return core(step);
    asked = step.request;
    return { error: Err.OK, response: { state: "waiting", detail: "for servers" }, detail: "" };
  };
  const { err, hint } = call(ask, CLUSTER_MESSAGES, "RPC_CM_START_RECOVERY", {
    recovery_set: [packedOf(1, PORT), packedOf(77, 34801)],
    skip_bad_nodes: true,
  });
  assert.equal(err, "ERR_OK");
  assert.match(hint, /^waiting: for servers/);
  const nodes = ["n1:1", "10.0.0.77:34801"];
  assert.deepEqual(asked, {
    action: "start",
    nodes,
    skipBadNodes: true,
    skipLostPartitions: false,
  });
});
