// Real servers and clients on the simulator's network and clock, without faults: seconds of contention take milliseconds, and a
// test can delay or drop single messages.

import assert from "node:assert/strict";
import { setImmediate } from "node:timers";
import { loadCommands } from "../../../../roles/replica/services/redis/structure_handlers.ts";
import { fromUtf8 } from "../../../../src/base/bytes.ts";
import { StoreError } from "../../../../src/base/errors.ts";
import { tableOf } from "../../../../src/base/ids.ts";
import type { Cluster } from "../../../../src/client/cluster.ts";
import { withoutAmbient } from "../../../sim/ambient.ts";
import { Chance } from "../../../sim/chance.ts";
import { Coverage } from "../../../sim/coverage.ts";
import { Network } from "../../../sim/network.ts";
import { Scheduler } from "../../../sim/scheduler.ts";
import { SimCluster } from "../../../sim/together/cluster.ts";
import { simulateTime } from "../../../sim/together/time.ts";
import { openProgram } from "../../../sim/together/users.ts";
import { Trace } from "../../../sim/trace.ts";

const TABLES = ["a", "b"];
const VIRTUAL_MS_MAX = 300_000;
const RATES = {
  mode: "tcp",
  delayTypicalMs: 0.5,
  delayMaxMs: 2,
  drop: 0,
  duplicate: 0,
  reset: 0,
  throughBytes: true,
} as const;

export interface Simulated {
  readonly cluster: SimCluster;
  /** The client under test, at the address "client:1". */
  readonly client: Cluster;
  /** A second client. */
  readonly other: Cluster;
  /** Decides the fate of each request of the client under test: delivered (`undefined`), lost, refused with an error code, or delayed until a promise resolves. */
  intercept(decide: (request: Request) => number | "lost" | Promise<void> | undefined): void;
}

export interface Request {
  readonly name: string;
  /** "a" or "b"; `undefined` for requests to meta. */
  readonly table: string | undefined;
}

function interceptor(network: Network): Simulated["intercept"] {
  const send = network.send.bind(network);
  return (decide) => {
    network.send = (from, to, envelope) => {
      if (from !== "client:1") return send(from, to, envelope);
      const { partition } = envelope.body as { partition?: number };
      const table = partition === undefined ? undefined : TABLES[tableOf(partition) - 1];
      const error = decide({ name: envelope.rpc.name, table });
      if (error === undefined) send(from, to, envelope);
      else if (error instanceof Promise) void error.then(() => send(from, to, envelope));
      else if (error !== "lost") {
        send(to, from, { ...envelope, kind: "response", error, detail: "", body: undefined });
      }
    };
  };
}

/** Runs a test in a cluster with the tables "a" and "b", of two partitions each. */
export async function withSimulatedCluster(test: (world: Simulated) => Promise<void>) {
  const seed = "transactions";
  await loadCommands();
  await withoutAmbient(seed, async () => {
    const scheduler = new Scheduler(seed);
    const restore = simulateTime(scheduler);
    const network = new Network(scheduler, new Chance(seed), RATES, () => {});
    const around = { seed, scheduler, network, coverage: new Coverage(), trace: new Trace() };
    const cluster = new SimCluster(1, "west", around);
    const client = openProgram(cluster.env, "client:1", 5000);
    const other = openProgram(cluster.env, "other:1", 5000);
    let isOver = false;
    const running = (async () => {
      for (const table of TABLES) {
        await other.admin.createTable(table, {
          partitionCount: 2,
          replicaCount: 2,
          timeoutMs: 60_000,
        });
      }
      await test({ cluster, client, other, intercept: interceptor(network) });
    })();
    running.then(() => isOver = true, () => isOver = true);
    try {
      while (!isOver) {
        assert.ok(scheduler.now < VIRTUAL_MS_MAX, "the test hangs");
        scheduler.next();
        await new Promise<void>((resolve) => setImmediate(resolve));
        if (cluster.env.fatal !== undefined) throw cluster.env.fatal;
      }
      await running;
    } finally {
      for (const { process } of cluster.machines) process?.die();
      restore();
    }
  });
}

export const text = (value: Uint8Array | undefined) => value && fromUtf8(value);
export const sleep = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

/** Runs `work` while each of the writers repeats its write without a pause. */
export async function beside<T>(writers: (() => Promise<unknown>)[], work: () => Promise<T>) {
  let isOver = false;
  const writing = Promise.all(writers.map(async (write) => {
    while (!isOver) await write();
  }));
  try {
    await sleep(50);
    return await work();
  } finally {
    isOver = true;
    await writing;
  }
}

/** The error that an operation fails with. */
export async function failure(operation: Promise<unknown>): Promise<StoreError> {
  const error = await operation.then(() => "no error", (error) => error);
  assert.ok(error instanceof StoreError, String(error));
  return error;
}
