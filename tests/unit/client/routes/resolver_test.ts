// Whose a name is: asked again while it is used, and before it is used after a pause.

import { redisPolicyOf } from "../../../../src/schema/redis_policy.ts";
import assert from "node:assert/strict";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import type { MetaClient } from "../../../../src/client/routes/meta_client.ts";
import { KnownServers } from "../../../../src/client/routes/known_servers.ts";
import type { RpcClient } from "../../../../src/rpc/contract.ts";
import { Resolver } from "../../../../src/client/routes/resolver.ts";
import type { RouteAnswer } from "../../../../src/client/routes/route_map.ts";
import { NAME_LEASE_MS, TIME_UNDECIDED } from "../../../../src/schema/messages/meta_rpc.ts";

/** A resolver of "t", whose owner and whose time the test decides. */
async function open() {
  const world = {
    owner: 1,
    store: "a",
    now: 1000,
    clusterVersion: 0,
    code: Err.OK as number,
    asked: [] as number[][],
    /** Questions for all routes wait for it. */
    gate: Promise.resolve(),
    /** What replica servers respond when they are asked for routes. */
    served: undefined as object | undefined,
  };
  const start = (...args: unknown[]) =>
    (args[4] as (...result: unknown[]) => void)(0, world.served);
  const servers = new KnownServers({ start } as unknown as RpcClient, []);
  const call = async (_rpc: unknown, { indices }: { indices: number[] }): Promise<RouteAnswer> => {
    world.asked.push(indices);
    if (indices.length === 0) await world.gate;
    if (world.code !== Err.OK) throw new StoreError(world.code);
    const config = { ballot: 1, primary: "n1:1", secondaries: [] };
    const partition = partitionId(world.owner, 0);
    const partitions = [{ ...config, partition }] as unknown as RouteAnswer["partitions"];
    const all = {
      partitions,
      nodes: [],
      asOf: undefined,
      store: world.store,
      clusterVersion: world.clusterVersion,
      isSlotted: false,
      redisPolicy: redisPolicyOf(new Map()),
      writesGoTo: [],
      otherNamedAt: undefined,
      term: 0,
      revision: 0,
    };
    return { tableId: world.owner, partitionCount: 1, ...all };
  };
  const clock = { now: () => ({ mono: world.now, wall: 0 }) };
  const resolver = new Resolver("t", { call, servers } as unknown as MetaClient, clock, () => {});
  await new Promise<void>((done) => resolver.refresh(() => done()));
  world.asked.length = 0;
  return { world, resolver };
}

const settled = () => new Promise((resolve) => setTimeout(resolve, 0));

Deno.test("A client that goes on using a name hears in time that another table has it", async () => {
  const { world, resolver } = await open();
  world.owner = 2;
  assert.equal(resolver.isCurrent(world.now += NAME_LEASE_MS / 2 - 1), true);
  await settled();
  assert.equal(world.asked.length, 0, "not yet");
  assert.equal(resolver.isCurrent(world.now += 1), true, "no operation has to wait");
  world.now += 100;
  await settled();
  assert.deepEqual(world.asked, [[0], []], "the name first, then all routes of its new owner");
  assert.equal(resolver.map?.tableId, 2);
});

Deno.test("After a pause a name is asked for before it is used", async () => {
  const { world, resolver } = await open();
  world.owner = 2;
  assert.equal(resolver.isCurrent(world.now += NAME_LEASE_MS), false);
  const code = await new Promise((done) => resolver.confirm(done));
  assert.deepEqual([code, resolver.map?.tableId], [Err.OK, 2]);
  assert.equal(resolver.isCurrent(world.now), true);
  world.code = Err.APP_NOT_EXIST;
  assert.equal(resolver.isCurrent(world.now += NAME_LEASE_MS), false);
  assert.equal(await new Promise((done) => resolver.confirm(done)), Err.APP_NOT_EXIST);
  assert.equal(resolver.isCurrent(world.now), false, "it is no table's until meta says otherwise");
});

Deno.test("Routes of a table that has lost the name are used by no operation, also while new ones are awaited", async () => {
  for (const idleMs of [NAME_LEASE_MS / 2, NAME_LEASE_MS]) {
    const { world, resolver } = await open();
    world.owner = 2;
    let release = () => {};
    world.gate = new Promise((resolve) => release = resolve);
    world.now += idleMs;
    if (!resolver.isCurrent(world.now)) resolver.confirm(() => {});
    await settled();
    assert.deepEqual(world.asked, [[0], []], "the new owner's routes are on their way");
    assert.equal(resolver.isCurrent(world.now), false, "an operation waits for them");
    world.code = Err.TIMEOUT;
    const heard = new Promise((done) => resolver.confirm(done));
    release();
    assert.equal(await heard, Err.TIMEOUT);
    assert.equal(resolver.map?.tableId, 2, "and without them it does not go to the former table");
  }
});

Deno.test("The same numbers in another cluster are another table", async () => {
  const { world, resolver } = await open();
  world.store = "b";
  assert.equal(resolver.isCurrent(world.now += NAME_LEASE_MS / 2), true);
  await settled();
  world.now += 100;
  await settled();
  assert.deepEqual(world.asked, [[0], []]);
  assert.deepEqual([resolver.map?.store, resolver.map?.moves], ["b", 1]);
  assert.equal(resolver.mapFor(0)?.store, "a", "reads that began there go on there");
});

Deno.test("Without meta the known routes stay in use", async () => {
  const { world, resolver } = await open();
  world.code = Err.TIMEOUT;
  assert.equal(resolver.isCurrent(world.now += NAME_LEASE_MS), false);
  await new Promise((done) => resolver.confirm(done));
  assert.deepEqual([resolver.map?.tableId, resolver.isCurrent(world.now)], [1, true]);
});

Deno.test("Without meta, outdated routes are renewed by the table's servers, but never for another table", async () => {
  const { world, resolver } = await open();
  world.code = Err.TIMEOUT;
  const refresh = (tableId: number, primary: string) => {
    const partitions = [{
      partition: partitionId(tableId, 0),
      ballot: 2,
      primary,
      secondaries: [],
    }];
    world.served = {
      tableId,
      partitionCount: 1,
      partitions,
      nodes: [],
      writesGoTo: [],
      revision: 1,
      redisPolicy: redisPolicyOf(new Map()),
      time: 9_000_000,
    };
    world.now += 100;
    return new Promise((done) => resolver.refresh(done));
  };
  const routes = () => [resolver.map?.store, resolver.map?.routes[0]?.primary];
  assert.deepEqual([await refresh(2, "other:1"), ...routes()], [Err.TIMEOUT, "a", "n1:1"]);
  assert.deepEqual([await refresh(1, "n2:1"), ...routes()], [Err.OK, "a", "n2:1"]);
  assert.equal(resolver.now().wall, 9_000_000, "the servers tell the time if no leader has");
});

Deno.test("After a question that was lost the next use of a name asks again", async () => {
  const { world, resolver } = await open();
  world.now += NAME_LEASE_MS;
  world.code = Err.TIMEOUT;
  await new Promise<void>((done) => resolver.confirm(() => done()));
  world.code = Err.OK;
  world.owner = 2;
  assert.equal(resolver.isCurrent(world.now += 1), true, "no operation has to wait");
  world.now += 100;
  await settled();
  assert.equal(resolver.map?.tableId, 2);
});

Deno.test("A table that has lost its name stays out of use when meta falls silent", async () => {
  const { world, resolver } = await open();
  world.code = Err.APP_NOT_EXIST;
  assert.equal(resolver.isCurrent(world.now += NAME_LEASE_MS), false);
  await new Promise((done) => resolver.confirm(done));
  world.code = Err.TIMEOUT;
  world.now += 100;
  await new Promise<void>((done) => resolver.refresh(() => done()));
  const tableNow = () => resolver.map?.tableId;
  assert.equal(tableNow(), undefined);
  world.code = Err.OK;
  world.now += 100;
  await new Promise<void>((done) => resolver.refresh(() => done()));
  assert.equal(tableNow(), 1, "until meta says whose the name is");
});

Deno.test("After a pause a table is not used whose name is taken from another one, or given to one", async () => {
  for (const code of [Err.BUSY_DROPPING, Err.BUSY_CREATING]) {
    const { world, resolver } = await open();
    world.code = code;
    assert.equal(resolver.isCurrent(world.now += NAME_LEASE_MS), false);
    assert.equal(await new Promise((done) => resolver.confirm(done)), code);
    const tableNow = () => resolver.map?.tableId;
    assert.equal(tableNow(), undefined);
    world.code = Err.OK;
    world.owner = 2;
    await new Promise<void>((done) => resolver.refresh(() => done()));
    assert.equal(tableNow(), 2);
  }
});

Deno.test("Of routes that are known only what has changed comes again", async () => {
  const asked: unknown[] = [];
  const config = (index: number, ballot: number) => ({
    ...{ partition: partitionId(1, index), ballot, primary: `n${ballot}:1`, secondaries: [] },
  });
  const answers = [
    { partitions: [config(0, 1), config(1, 1)], asOf: { reign: "a", change: 20 } },
    { partitions: [config(1, 2)], asOf: { reign: "a", change: 21 } },
    // The next leader is of an older version.
    { partitions: [config(0, 3), config(1, 3)], asOf: undefined },
    { partitions: [config(0, 4), config(1, 4)], asOf: undefined },
  ];
  const call = (_rpc: unknown, { known }: { known: unknown }) => {
    asked.push(known);
    return Promise.resolve({
      tableId: 1,
      partitionCount: 2,
      nodes: [],
      redisPolicy: redisPolicyOf(new Map()),
      ...answers.shift(),
    });
  };
  const clock = { now: () => ({ mono: performance.now(), wall: 0 }) };
  const resolver = new Resolver(
    "t",
    { call, servers: new KnownServers({} as RpcClient, []) } as unknown as MetaClient,
    clock,
    () => {},
  );
  const primaries: string[][] = [];
  for (let i = 0; i < 4; i++) {
    await new Promise<void>((done) => resolver.refresh(() => done()));
    primaries.push(resolver.map!.routes.map(({ primary }) => primary));
  }
  const table = { tableId: 1, partitionCount: 2, reign: "a" };
  assert.deepEqual(asked, [
    undefined,
    { ...table, change: 20 },
    { ...table, change: 21 },
    undefined,
  ]);
  assert.deepEqual(primaries, [["n1:1", "n1:1"], ["n1:1", "n2:1"], ["n3:1", "n3:1"], [
    "n4:1",
    "n4:1",
  ]]);
});

Deno.test("After a step, the time is current only when the leader has decided", async () => {
  const machine = { mono: 0, wall: 1_000_000 };
  const times = [1_000_000, TIME_UNDECIDED, TIME_UNDECIDED, 9_000_000];
  const routes = {
    tableId: 1,
    partitionCount: 1,
    nodes: [],
    store: "a",
    writesGoTo: [],
    redisPolicy: redisPolicyOf(new Map()),
  };
  const partitions = [{ partition: partitionId(1, 0), ballot: 1, primary: "n:1", secondaries: [] }];
  const call = () => Promise.resolve({ ...routes, partitions, time: times.shift() });
  const resolver = new Resolver("t", { call, servers: new KnownServers({}, []) }, {
    now: () => ({ ...machine }),
  }, () => {});
  await resolver.load(5000);
  assert.equal(resolver.knowsTime(), true);
  machine.wall = 9_000_000;
  assert.deepEqual([resolver.knowsTime(), resolver.now().wall], [false, 1_000_000]);
  await resolver.load(5000);
  assert.deepEqual([resolver.knowsTime(), resolver.now().wall], [true, 9_000_000]);
});

Deno.test("A cluster with a server that is too old is refused, and one whose leader does not know yet is not", async () => {
  const { world, resolver } = await open();
  for (const [version, code] of [[5, Err.PROTOCOL_VERSION], [0, Err.OK], [6, Err.OK]]) {
    Object.assign(world, { clusterVersion: version, now: world.now + 10_000 });
    assert.equal(await new Promise((done) => resolver.refresh(done)), code);
  }
});
