// The control part of a replica server towards meta: what its beacons tell, and what it says when they are refused.

import assert from "node:assert/strict";
import { ClusterTime } from "../../../../../src/base/cluster_time.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { loggerOf } from "../../../../../src/observe/logger.ts";
import { NODE_DEFAULTS } from "../../../../../src/replication/node/node_io.ts";
import type { CallDone, RpcClient } from "../../../../../src/rpc/contract.ts";
import { SyncUsers } from "../../../../../src/schema/messages/access_rpc.ts";
import { Beacon, ConfigSync } from "../../../../../src/schema/messages/meta_rpc.ts";
import { OutageVote } from "../../../../../src/schema/messages/outage_rpc.ts";
import type { Rpc } from "../../../../../src/schema/messages/rpc.ts";
import { type DiskInfo, NO_MARK, type PartitionConfig } from "../../../../../src/schema/types.ts";
import { LeaseGate, type ShardCommand } from "../../../../../roles/replica/link/control_link.ts";
import { NodeDriver } from "../../../../../roles/replica/control/node_driver.ts";

type Done = CallDone<unknown>;

/** Returns a logger that records each line and, at the same index, its fields. */
function recordingLogger() {
  const lines = [];
  const logFields = [];
  const logger = loggerOf((level, message, fields) => {
    lines.push(`${level} ${message}`);
    logFields.push(fields);
  });
  return { logger, lines, logFields };
}

/** What a control part works with: clocks that move by hand, a meta whose answers the test gives, one shard. */
function fixture(leaseMs = NODE_DEFAULTS.leaseMs, clusterTime?: ClusterTime, asksForUsers = false) {
  const time = { mono: 0, wall: 1_000_000 };
  const clock = { now: () => ({ ...time }) };
  const calls = [];
  const start = (
    _to: string,
    rpc: Rpc<unknown, unknown>,
    request: unknown,
    timeoutMs: number,
    done: Done,
  ) => void calls.push({ rpc, request, done, timeoutMs });
  const { logger, lines, logFields } = recordingLogger();
  const commands: ShardCommand[] = [];
  /** What a command takes. */
  const commandMs = { each: 0 };
  const lease = new LeaseGate(clock);
  const disks: Partial<DiskInfo>[] = [{ tag: "data1", state: "good" }];
  const driver = new NodeDriver({
    ...{ node: "r1:1", incarnation: 7, metas: ["m1:1"], shardPorts: [1], httpPort: 0 },
    ...{ clock, lease, time: clusterTime, asksForUsers, labels: new Map() },
    client: { start, send: start } as unknown as RpcClient,
    settings: { ...NODE_DEFAULTS, leaseMs, beaconIntervalMs: Math.min(1000, leaseMs / 5) },
    logger,
    disks: () => disks as DiskInfo[],
    onOutlived: () => {},
    command: (_shard, command) => {
      commands.push(command);
      time.mono += commandMs.each;
    },
  });
  /** The newest request of this kind, to be answered. */
  const call = <Q, A>(rpc: Rpc<Q, A>) => {
    const found = calls.findLast((one) => one.rpc.code === rpc.code);
    assert.ok(found, `${rpc.name} was sent`);
    return { ...found, request: found.request as Q, done: found.done as CallDone<A> };
  };
  /** What a shard makes of its messages, whenever it comes to them. */
  const shard = { contact: false, usable: true };
  const shardTurns = () => {
    for (const command of commands.splice(0)) {
      if (command.kind === "contact") shard.contact = command.connected;
      if (command.kind !== "collect") continue;
      const { usable } = shard;
      const { request } = command;
      driver.onReport({ kind: "reports", request, replicas: [], tables: [], usable });
    }
  };
  const sync = (configs: PartitionConfig[] = []) => {
    const answer = {
      configs,
      tables: [],
      garbage: [],
      nodes: [],
      handOver: 0,
      spareHalves: [],
      clusters: [],
    };
    call(ConfigSync).done(Err.OK, answer, "");
  };
  /** Until it is in contact with meta. */
  const connect = () => {
    driver.tick();
    call(Beacon).done(Err.OK, ACK, "");
    shardTurns();
    sync();
    shardTurns();
  };
  const all = { time, driver, lease, disks, shard, shardTurns, sync, connect, lines, call };
  return { ...all, commands, commandMs, logFields };
}

const ACK = {
  ...{ sentAt: 0, isLeader: true, leader: "m1:1", allowed: true, syncHint: 0 },
  ...{ store: "s", wantsStored: false, mark: NO_MARK, newest: 0 },
};

Deno.test("NodeDriver tells how long its lease is, and where to look when it is not admitted", () => {
  const { driver, lines, call } = fixture(20_000);
  driver.tick();
  const { request, done } = call(Beacon);
  assert.equal(request.leaseMs, 20_000);
  done(Err.OK, { ...ACK, allowed: false }, "");
  assert.equal(driver.state, "disconnected");
  assert.match(
    lines.join("\n"),
    /warn The meta server does not admit this server; see the meta leader's log/,
  );
});

Deno.test("NodeDriver keeps its lease while responses take longer than the heartbeat timeout", () => {
  const { time, driver, lease, connect, call } = fixture(2500);
  const latencyMs = 800;
  const advance = () => {
    time.mono += latencyMs;
    time.wall += latencyMs;
  };
  connect();
  advance();
  for (let i = 0; i < 5; i++) {
    driver.tick();
    const { done, timeoutMs } = call(Beacon);
    advance();
    if (timeoutMs < latencyMs) done(Err.TIMEOUT, undefined, "");
    else done(Err.OK, ACK, "");
    assert.deepEqual([driver.state, lease.held], ["connected", true]);
  }
});

Deno.test("NodeDriver prolongs no lease before every shard has heard that it was lost", () => {
  const { time, driver, lease, shard, shardTurns, sync, connect, call } = fixture();
  connect();
  assert.deepEqual([driver.state, shard.contact, lease.held], ["connected", true, true]);
  // The machine stood still; meanwhile others lead. The control part wakes up first.
  time.mono += 20_000;
  time.wall += 20_000;
  driver.tick();
  call(Beacon).done(Err.OK, ACK, "");
  assert.deepEqual([shard.contact, lease.held], [true, false]);
  shardTurns();
  assert.deepEqual([shard.contact, lease.held], [false, false]);
  sync();
  assert.equal(lease.held, true);
});

Deno.test("NodeDriver does not serve without meta, with a failed log, or without a directory", () => {
  const { time, driver, disks, shard, shardTurns, connect } = fixture();
  assert.equal(driver.trouble, "Meta server connection: disconnected");
  connect();
  assert.equal(driver.trouble, "");
  disks[0] = { tag: "data1", state: "bad", reason: "unmounted" };
  assert.match(driver.trouble, /data1: unmounted/);
  disks.push({ tag: "data2", state: "low" });
  assert.equal(driver.trouble, "");
  shard.usable = false;
  driver.onReport({ kind: "requestConfigSync" });
  time.mono += 1000;
  driver.tick();
  shardTurns();
  assert.match(driver.trouble, /log failed/);
});

Deno.test("NodeDriver tells shards of a thousand replicas in many turns, but at once after a lost contact", async () => {
  const { time, driver, shardTurns, sync, connect, call, commands, commandMs } = fixture();
  const configs = Array.from({ length: 1000 }, (_, i) => {
    return { partition: 65536 + i, primary: "r1:1", secondaries: [] } as unknown as PartitionConfig;
  });
  const told = () => commands.filter(({ kind }) => kind === "missing").length;
  connect();
  driver.onReport({ kind: "requestConfigSync" });
  time.mono += 1000;
  driver.tick();
  shardTurns();
  commandMs.each = 0.1;
  sync(configs);
  const first = told();
  assert.ok(first > 0 && first < 50, `${first} in a turn`);
  // What happens meanwhile waits.
  driver.tick();
  for (let turns = 0; told() < configs.length; turns++) {
    assert.ok(turns < 1000);
    await new Promise((resolve) => setTimeout(resolve, 0));
  }
  const order = commands.flatMap((one) => one.kind === "missing" ? [one.config.partition] : []);
  assert.deepEqual(order, configs.map(({ partition }) => partition));
  commands.length = commandMs.each = 0;
  time.mono += 20_000;
  time.wall += 20_000;
  driver.tick();
  call(Beacon).done(Err.OK, ACK, "");
  shardTurns();
  commandMs.each = 0.1;
  sync(configs);
  assert.equal(told(), configs.length);
});

Deno.test("NodeDriver does not serve before the leader has told it the cluster time", () => {
  const clusterTime = new ClusterTime();
  const { time, driver, shardTurns, sync, call } = fixture(undefined, clusterTime);
  driver.tick();
  call(Beacon).done(Err.OK, { ...ACK, clock: {} }, "");
  shardTurns();
  assert.throws(() => call(ConfigSync), /config_sync was sent/);
  time.mono += 1000;
  time.wall += 1000;
  driver.tick();
  call(Beacon).done(Err.OK, { ...ACK, clock: { time: 9_000_000 } }, "");
  shardTurns();
  sync();
  assert.deepEqual([driver.state, clusterTime.read(time).wall], ["connected", 9_000_000]);
});

Deno.test("NodeDriver sends the time with outage votes, and takes it from them after a suspend", () => {
  const clusterTime = new ClusterTime();
  const { time, driver, shardTurns, sync, call } = fixture(undefined, clusterTime);
  driver.tick();
  call(Beacon).done(Err.OK, { ...ACK, clock: { time: 9_000_000 } }, "");
  shardTurns();
  sync();
  time.mono += 4000;
  time.wall += 4000;
  const poll = { from: "r2:1", incarnation: 3, round: 1, leaseMs: 5000 };
  driver.onReport({ kind: "outagePoll", poll });
  const vote = call(OutageVote).request;
  assert.equal(vote.time, 9_004_000);
  time.wall += 60_000;
  driver.onReport({ kind: "outageVote", vote: { ...vote, from: "r2:1", time: 9_064_000 } });
  assert.equal(clusterTime.read(time).wall, 9_064_000);
});

Deno.test("NodeDriver does not serve before it has loaded the users", () => {
  const { driver, lease, connect, call, commands } = fixture(undefined, undefined, true);
  connect();
  assert.deepEqual([driver.state, lease.held], ["connecting", false]);
  call(SyncUsers).done(Err.OK, { access: { version: 1, digest: "a", users: [] } }, "");
  assert.deepEqual([driver.state, commands[0].kind], ["connected", "access"]);
});

Deno.test("NodeDriver logs the error name when a request for the users times out", () => {
  const { connect, call, lines, logFields } = fixture(undefined, undefined, true);
  connect();
  call(SyncUsers).done(Err.TIMEOUT, undefined, "");
  assert.deepEqual(logFields[lines.indexOf("warn Cannot load the users")], { reason: "TIMEOUT" });
});

Deno.test("NodeDriver stops serving while its tentative time is disputed", () => {
  const { time, driver, lease, shardTurns, sync, call } = fixture(undefined, new ClusterTime());
  const beat = (clock) => {
    time.mono += 1000;
    time.wall += 1000;
    driver.tick();
    call(Beacon).done(Err.OK, { ...ACK, clock }, "");
    shardTurns();
  };
  beat({ time: 9_000_000, delay: { time: 0, ageMs: 0 } });
  sync();
  assert.equal(lease.held, true);
  beat({ isDisputed: true });
  assert.equal(lease.held, false);
  assert.match(driver.trouble, /clocks of the servers disagree/);
  beat({ time: 5_000_000 });
  assert.deepEqual([lease.held, driver.trouble], [true, ""]);
});
