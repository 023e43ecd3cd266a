// How the meta role stands a large cluster: real meta servers over a real ZooKeeper, and replica servers that store nothing
// (fleet.ts). Tells for each event how long it took until every partition was served, and had all its members, the longest
// step of the leader's event loop in processor time, and the longest time in which it answered no request.

import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { META_DEFAULTS } from "../../src/meta/state/io.ts";
import { NODE_DEFAULTS } from "../../src/replication/node/node_io.ts";
import { RPC_DEFAULTS } from "../../src/rpc/contract.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { ServerInfo } from "../../src/schema/messages/client_rpc.ts";
import { ClusterInfo } from "../../src/schema/messages/meta_rpc.ts";
import { flagsOrExit, namesOf, type Usage } from "../support/flags.ts";
import { TestZooKeeper } from "../support/zookeeper.ts";
import { Fleet } from "./fleet.ts";
import { MetaProcess } from "./meta_process.ts";
import { spread, STORE, storeCluster } from "./stored_cluster.ts";

const CLUSTER = "scale";
const PROBE_MS = 5;
const LOOK_MS = 500;
const PATIENCE_MS = Number(Deno.env.get("PATIENCE_MS") ?? 600_000);
/** After a power failure all servers are back within this time. */
const POWER_BACK_MS = 60_000;
const ZOOKEEPER_SESSION_MS = 4000;

/** Asks a server every few milliseconds whether it is there. */
class SilenceProbe {
  #longestMs = 0;
  readonly #client = new TcpRpcClient({ identity: { cluster: CLUSTER, node: "", role: "bench" } });
  readonly #timer: ReturnType<typeof setInterval>;
  #askedAt = 0;

  constructor(address: () => string) {
    this.#timer = setInterval(() => {
      if (this.#askedAt !== 0) return;
      this.#askedAt = performance.now();
      const done = () => {
        this.#longestMs = Math.max(this.#longestMs, performance.now() - this.#askedAt);
        this.#askedAt = 0;
      };
      this.#client.start(address(), ServerInfo, {}, PATIENCE_MS, done);
    }, PROBE_MS);
  }

  /** The longest wait since the last call, ms. */
  take(): number {
    const longestMs = this.#longestMs;
    this.#longestMs = 0;
    return longestMs;
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    await this.#client.close();
  }
}

/** Two meta servers, their store and their fleet. */
class Stage {
  readonly zooKeeper: TestZooKeeper;
  readonly fleet: Fleet;
  readonly metas: readonly MetaProcess[];
  readonly client: Cluster;
  /** Which meta server answered last. */
  leader = 0;
  /** That there should be. */
  partitions = 0;
  readonly #probe = new SilenceProbe(() => this.metas[this.leader]!.address);
  readonly #asker = new TcpRpcClient({ identity: { cluster: CLUSTER, node: "", role: "bench" } });

  constructor(zooKeeper: TestZooKeeper, metas: readonly MetaProcess[], fleet: Fleet) {
    this.zooKeeper = zooKeeper;
    this.metas = metas;
    this.fleet = fleet;
    this.client = openCluster({ meta: metas.map(({ address }) => address), timeoutMs: 60_000 });
  }

  /** Asks again as long as it is not sure: on a busy machine an answer may be lost with its connection. */
  async createTable(name: string, partitionCount: number): Promise<void> {
    const create = () => this.client.admin.createTable(name, { partitionCount });
    while (await create().then(() => false, () => true)) await pause(LOOK_MS);
    this.partitions += partitionCount;
  }

  /**
   * Does something, and tells how long it takes until a leader answers, and every partition is served and whole.
   *
   * @param meanwhile What goes on while that is looked at.
   */
  async measure(
    what: string,
    begin: () => unknown,
    meanwhile?: () => Promise<unknown>,
  ): Promise<void> {
    this.#probe.take();
    const startedAt = performance.now();
    const since = Date.now();
    const times: string[] = [];
    const passed = () => `${((performance.now() - startedAt) / 1000).toFixed(1).padStart(7)} s`;
    await begin();
    const done = meanwhile?.();
    while (times.length < 3) {
      const isLed = await this.#isLed();
      const { served, whole } = this.fleet.count();
      const reached = [isLed, served === this.partitions, whole === this.partitions];
      while (reached[times.length] === true) times.push(passed());
      if (performance.now() - startedAt > PATIENCE_MS) {
        throw new Error(`${what}: ${served} of ${this.partitions} served, ${whole} whole`);
      }
      if (times.length < 3) await pause(LOOK_MS);
    }
    await done;
    const longest = (["step", "turn"] as const).map((kind) =>
      Math.max(0, ...this.metas.flatMap((meta) => meta.steps(kind, since)).map(({ ms }) => ms))
    );
    const numbers = [
      ...times,
      ...[...longest, this.#probe.take()].map((ms) => `${ms.toFixed(0)} ms`.padStart(9)),
    ];
    console.log(`${what.padEnd(40)} ${numbers.join(" ")}`);
    for (const { ms, about } of this.metas.flatMap((meta) => meta.steps("reign", since))) {
      const seconds = (Number(about) / 1000).toFixed(1);
      console.log(
        `  A new leader answered ${seconds} s after its election, ${
          ms.toFixed(0)
        } ms of them at work`,
      );
    }
    for (const line of this.metas.flatMap((meta) => meta.lines("Stopped leading", since))) {
      console.log(`  ${line}`);
    }
  }

  async #isLed(): Promise<boolean> {
    const { address } = this.metas[this.leader]!;
    const info = await this.#asker.call(address, ClusterInfo, {}, 30_000).catch(() => undefined);
    if (info === undefined) this.leader = 1 - this.leader;
    return info !== undefined;
  }

  async close(): Promise<void> {
    await Promise.all(this.metas.map((meta) => meta.stop()));
    await this.#probe.close();
    await this.#asker.close();
    await this.client.close();
    await this.fleet.close();
  }
}

interface Sizes {
  readonly tables: number;
  readonly partitions: number;
}

type Scene = (stage: Stage, sizes: Sizes) => Promise<void>;

/** What happens, in this order. */
const SCENES: Readonly<Record<string, Scene>> = {
  stored: async (stage, { tables, partitions }) => {
    await stage.measure(`${tables} tables of ${partitions} are found stored`, () => {});
    await stage.metas[1]!.start();
  },
  more: (stage) => stage.measure("One more table of 1000", () => stage.createTable("more", 1000)),
  quiet: (stage) => stage.measure("A minute of beacons and reports", () => pause(60_000)),
  export: (stage) => stage.measure("Export of the state", () => stage.client.admin.exportState()),
  plan: (stage) => stage.measure("Plan of a balance", () => stage.client.admin.balance("plan")),
  leader: async (stage) => {
    await stage.measure("The leader of meta is killed", async () => {
      await stage.metas[stage.leader]!.kill();
      stage.leader = 1 - stage.leader;
    });
    await stage.metas[1 - stage.leader]!.start();
  },
  rack: async (stage) => {
    const { fleet } = stage;
    const rack = fleet.rack(0);
    await stage.measure(`A rack of ${rack.length} servers is lost`, async () => {
      for (const server of rack) server.kill();
      await pause(8000);
    });
    await stage.measure("It is back, and balanced for a minute", async () => {
      for (const server of rack) server.restart();
      await pause(10_000);
      await stage.client.admin.balance("start");
      await pause(50_000);
      await stage.client.admin.balance("stop");
    });
  },
  power: async (stage) => {
    const { metas, fleet, zooKeeper } = stage;
    const since = Date.now();
    const seconds = () => `${((Date.now() - since) / 1000).toFixed(1)} s`;
    const back: string[] = [];
    await stage.measure("Everything loses its power", async () => {
      for (const server of fleet.servers) server.kill();
      await Promise.all([...metas.map((meta) => meta.kill()), zooKeeper.kill()]);
    }, async () => {
      await Promise.all([
        zooKeeper.start().then(() => back.push(`ZooKeeper after ${seconds()}`)),
        ...metas.map((meta) =>
          comesBack(async () => {
            await meta.start();
            back.push(`a meta server after ${seconds()}`);
          })
        ),
        ...fleet.servers.map((server) => comesBack(() => server.restart())),
      ]);
      back.push(`the last replica server after ${seconds()}`);
    });
    console.log(`  Back were ${back.join(", ")}`);
    const dead = metas.flatMap((meta) => meta.lines("Server is dead", since)).length;
    console.log(`  ${dead} times a server was declared dead`);
  },
};

/** At some moment after the power is back. */
async function comesBack(start: () => unknown): Promise<void> {
  await pause(Math.random() * POWER_BACK_MS);
  await start();
}

const USAGE: Usage = {
  summary: "Measures meta servers with many replica servers that store nothing.",
  flags: {
    "--servers": { value: "N", help: "replica servers (1000)" },
    "--tables": { value: "N", help: "tables there are (100)" },
    "--partitions": { value: "N", help: "partitions of each (1000)" },
    "--only": { value: "A,B", help: `only these of ${Object.keys(SCENES).join(", ")}` },
    "--patience": {
      value: "M",
      help:
        "beacons, leases, sessions and handshakes so many times as long, for a busy machine (1)",
    },
    "--profile": { value: "DIR", help: "write profiles of the meta servers there" },
  },
  exitCodes: "Exit codes: 0 measured; 1 something failed; 2 wrong flags.",
};

async function main(): Promise<void> {
  const given = flagsOrExit(USAGE);
  const { flags: written } = given;
  const patience = Number(written.get("--patience") ?? 1);
  const profile = written.get("--profile");
  const only = namesOf(USAGE, given, "--only", Object.keys(SCENES));
  const servers = Number(written.get("--servers") ?? 1000);
  const sizes: Sizes = {
    tables: Number(written.get("--tables") ?? 100),
    partitions: Number(written.get("--partitions") ?? 1000),
  };
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_meta_scale_" });
  const zooKeeper = await TestZooKeeper.start({ tickMs: 2000, memoryMb: 1024 });
  const coordinator = `zookeeper://${zooKeeper.address}/scale`;
  const { beaconIntervalMs, beaconTimeoutMs, leaseMs, configSyncIntervalMs } = NODE_DEFAULTS;
  const settings = {
    ...NODE_DEFAULTS,
    beaconIntervalMs: beaconIntervalMs * patience,
    beaconTimeoutMs: beaconTimeoutMs * patience,
    leaseMs: leaseMs * patience,
    configSyncIntervalMs: configSyncIntervalMs * patience,
  };
  const rpc = {
    ...RPC_DEFAULTS,
    keepAliveMs: RPC_DEFAULTS.keepAliveMs * patience,
    answerProbeMs: RPC_DEFAULTS.answerProbeMs * patience,
    connectTimeoutMs: RPC_DEFAULTS.connectTimeoutMs * patience,
  };
  const flags = [
    ...["--beacon-interval", `${settings.beaconIntervalMs}ms`, "--lease", `${settings.leaseMs}ms`],
    ...["--grace", `${META_DEFAULTS.graceMs * patience}ms`],
    ...["--rpc-keep-alive", `${rpc.keepAliveMs}ms`],
    ...["--rpc-answer-probe", `${rpc.answerProbeMs}ms`],
    ...["--rpc-connect-timeout", `${rpc.connectTimeoutMs}ms`],
    ...["--zookeeper-session", `${ZOOKEEPER_SESSION_MS * patience}ms`],
  ];
  const metas = ["m1", "m2"].map((name) =>
    new MetaProcess({ cluster: CLUSTER, coordinator, dir, name, flags, profile })
  );
  const fleet = await Fleet.listen({ cluster: CLUSTER, settings, rpc, count: servers });
  const { tables, partitions } = sizes;
  const configs = spread(fleet.servers.map(({ node }) => node), tables, partitions);
  await storeCluster(coordinator, CLUSTER, configs, partitions);
  fleet.own(configs, STORE);
  // The addresses first; the second one waits until the first has the lead and its servers.
  for (const meta of metas) await meta.start();
  await metas[1]!.kill();
  fleet.run(metas.map(({ address }) => address));
  const stage = new Stage(zooKeeper, metas, fleet);
  stage.partitions = configs.length;
  const titles = ["led after", "served", "whole", "step", "turn", "silence"];
  console.log(`${"".padEnd(40)} ${titles.map((title) => title.padStart(9)).join(" ")}`);
  try {
    if (!only.includes("stored")) await metas[1]!.start();
    for (const [name, scene] of Object.entries(SCENES)) {
      if (only.includes(name)) await scene(stage, sizes);
    }
  } finally {
    await stage.close();
    await zooKeeper.destroy();
    if (!Deno.env.has("KEEP")) Deno.removeSync(dir, { recursive: true });
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

await main();
Deno.exit(0);
