// The chaos suites. Each is a kind of cluster and the faults that can be injected into it. See tests/chaos/README.md.

import type { Prng } from "../../src/base/prng.ts";
import type { Cluster, PartitionConfig } from "../../src/client/mod.ts";
import type { Requirement } from "../support/requirements.ts";
import { ChaosCluster } from "./cluster.ts";
import { CutCluster } from "./cuts/cluster.ts";
import { FAULTS as HOST_FAULTS } from "./cuts/faults.ts";
import { hostsForbidden } from "../support/faults/sandbox.ts";
import { TIMINGS as HOST_TIMINGS } from "./cuts/timing.ts";
import { FAULTS as SERVER_FAULTS } from "./faults.ts";
import { FAULTS as LEADER_FAULTS } from "./leader_faults.ts";
import { ProductionCluster } from "./production/cluster.ts";
import { FAULTS as PRODUCTION_FAULTS } from "./production/faults.ts";
import { LASTING_FAULTS } from "./production/lasting.ts";
import { ProductionRecovery } from "./production/recovery.ts";
import { TIMINGS } from "./timing.ts";
import type { Verdict } from "./verify.ts";
import type { Watch, Watched } from "./watch.ts";
import type { Workload } from "./workload.ts";

export interface StageOptions {
  readonly dir: string;
  readonly metas: number;
  readonly replicas: number;
  /** "fast" or "default" failure detection. */
  readonly timing: string;
  /** The ZooKeeper session timeout of meta servers. The suite "hosts" takes it from the timing. */
  readonly sessionMs: number;
  readonly faults: readonly string[];
  /** The partition count of the wide table of the suite "production". */
  readonly partitions: number;
  /** The duration of each lasting fault of the suite "production". @default it runs its other faults */
  readonly awayMinutes?: number;
  readonly seed: string;
  readonly minutes: number;
  readonly patience: number;
  readonly pauseMs: number;
  readonly print?: (line: string) => void;
}

/** Checks that a cluster returns to normal. The methods throw if they cannot continue, and report other violations. */
export interface Recovery {
  start(workload: Workload): Promise<void>;
  beforeFault(): Promise<void>;
  /** Called when the servers are healthy again. */
  afterFault(fault: string): Promise<void>;
  afterRound(): Promise<void>;
  /** Prints a violation, and keeps it for the verdict. */
  report(violation: string): void;
  finish(): Verdict;
  stop(): Promise<void>;
}

/** What the runner needs of a running cluster. */
export interface RunningCluster extends Watched {
  openClient(timeoutMs: number): Cluster;
  configs(): Promise<readonly PartitionConfig[]>;
  /** The address at which a server serves a partition. @default the server's own */
  shardAddressOf?(node: string, partition: number): Promise<string>;
  waitForHealth(): Promise<void>;
  /** The number of replicas that servers have quarantined as corrupt. */
  givenUp(): number;
  /** Shuts down gracefully, and throws if a server has exited by itself. */
  end(): Promise<void>;
  destroy(): Promise<void>;
}

/** A fault that is ready to be injected, with the bounds on what it may cost. */
export interface StagedFault {
  /** Injects the fault, undoes it, and returns a description. */
  inject(run: { workload: Workload; watch: Watch; chance: Prng }): Promise<string>;
  readonly writeMsMax?: number | undefined;
  readonly p99MsMax?: number | undefined;
}

export interface Stage {
  readonly cluster: RunningCluster;
  /** The timeout of client operations. */
  readonly clientMs: number;
  /** Returns `undefined` if this cluster lacks what the fault needs. */
  fault(name: string): StagedFault | undefined;
  readonly recovery?: Recovery;
}

export interface Suite {
  readonly faults: readonly string[];
  readonly defaults: Partial<StageOptions>;
  readonly requirements: readonly Requirement[];
  /** Whether every server is polled for stale reads and old leaders, in place of the transaction and Redis workloads. */
  readonly isWatched: boolean;
  start(options: StageOptions): Promise<Stage>;
}

const WATCHED_CLIENT_MS = 10_000;

async function startServers(options: StageOptions): Promise<Stage> {
  const timing = TIMINGS[options.timing]!;
  const clocks = options.faults.some((name) => SERVER_FAULTS[name]!.needs === "clocks");
  const cluster = await ChaosCluster.start(options.dir, { ...options, timing, clocks });
  const has = {
    disks: cluster.disks.size > 0,
    clocks: cluster.clocks.size > 0,
    store: cluster.store !== undefined,
  };
  const fault = (name: string): StagedFault | undefined => {
    const { run, needs, writeMsMax, p99MsMax } = SERVER_FAULTS[name]!;
    if (needs !== undefined && !has[needs]) return undefined;
    return {
      inject: (context) => run({ ...context, cluster, timing }),
      writeMsMax: typeof writeMsMax === "function" ? writeMsMax(timing) : writeMsMax,
      p99MsMax,
    };
  };
  return { cluster, fault, clientMs: timing.clientMs };
}

async function startMetas(options: StageOptions): Promise<Stage> {
  const { dir, sessionMs } = options;
  const cluster = await ChaosCluster.start(dir, { ...options, timing: TIMINGS[options.timing]! });
  const fault = (name: string): StagedFault => ({
    inject: ({ watch }) => LEADER_FAULTS[name]!({ cluster, watch, sessionMs }),
  });
  return { cluster, fault, clientMs: WATCHED_CLIENT_MS };
}

async function startHosts(options: StageOptions): Promise<Stage> {
  const timing = HOST_TIMINGS[options.timing]!;
  const cluster = await CutCluster.start({ ...options, timing });
  const fault = (name: string): StagedFault => {
    const { run, silenceMsMax } = HOST_FAULTS[name]!;
    return {
      inject: ({ watch, chance }) => run({ cluster, chance, timing, leader: watch.leader }),
      writeMsMax: silenceMsMax(timing),
    };
  };
  return { cluster, fault, clientMs: WATCHED_CLIENT_MS };
}

async function startProduction(options: StageOptions): Promise<Stage> {
  const cluster = await ProductionCluster.start(options);
  const recovery = new ProductionRecovery(cluster, options);
  const { print = () => {} } = options;
  const report = (violation: string) => recovery.report(violation);
  const fault = (name: string): StagedFault => ({
    inject: ({ workload, chance }) =>
      (PRODUCTION_FAULTS[name] ?? LASTING_FAULTS[name])!
        .run({ cluster, workload, chance, print, report }),
  });
  return { cluster, fault, recovery, clientMs: TIMINGS.default!.clientMs };
}

export type SuiteName = "servers" | "metas" | "hosts" | "production";

export const SUITES: Readonly<Record<SuiteName, Suite>> = {
  servers: {
    faults: Object.keys(SERVER_FAULTS),
    defaults: { metas: 1, replicas: 5, timing: "fast", sessionMs: 3000 },
    requirements: [],
    isWatched: false,
    start: startServers,
  },
  metas: {
    faults: Object.keys(LEADER_FAULTS),
    defaults: { metas: 3, replicas: 5, timing: "default", sessionMs: 4000 },
    requirements: ["zookeeper"],
    isWatched: true,
    start: startMetas,
  },
  hosts: {
    faults: Object.keys(HOST_FAULTS),
    defaults: { metas: 3, replicas: 3, timing: "default", sessionMs: 4000 },
    requirements: ["namespaces", "zookeeper", hostsForbidden],
    isWatched: true,
    start: startHosts,
  },
  production: {
    faults: Object.keys(PRODUCTION_FAULTS),
    defaults: {
      ...{ metas: 3, replicas: 4, timing: "default", sessionMs: 4000 },
      ...{ partitions: 64, pauseMs: 1000 },
    },
    requirements: ["zookeeper", "cc"],
    isWatched: false,
    start: startProduction,
  },
};
