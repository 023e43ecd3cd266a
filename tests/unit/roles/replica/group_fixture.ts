// Real replica servers in one process, on loopback and real directories, under a scripted meta that stores
// one partition's configuration. Waits are for conditions, never for fixed times.

import { tableInfo } from "../../../support/table_info.ts";
import { Err, type StoreError } from "../../../../src/base/errors.ts";
import type { Files } from "../../../../src/base/files.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import type { Settings } from "../../../../src/config/settings.ts";
import { SILENT } from "../../../../src/observe/logger.ts";
import type { ReplicaSettings } from "../../../../src/replication/io.ts";
import { TcpRpcClient } from "../../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../../src/rpc/rpc_server.ts";
import type { ClusterRecord } from "../../../../src/schema/dup_records.ts";
import { Get, Put } from "../../../../src/schema/messages/client_rpc.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import {
  Beacon,
  ConfigProposal,
  ConfigSync,
  UpdateConfig,
} from "../../../../src/schema/messages/meta_rpc.ts";
import {
  type ConfigChange,
  NO_MARK,
  type PartitionConfig,
  type TableInfo,
} from "../../../../src/schema/types.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import {
  type ReplicaOptions,
  type RunningReplica,
  startReplica,
} from "../../../../roles/replica/main_replica.ts";
import { quietSettings } from "./quiet_settings.ts";
import { waitFor } from "../../../support/wait.ts";

/** The partition. */
export const P = partitionId(1, 0);
const TABLE = tableInfo();
/** Settings of quick tests. */
export const REPLICATION: ReplicaSettings = {
  inflightMutationsMax: 64,
  inflightBytesMax: 2 << 20,
  mutationBytesMax: 1024 * 1024,
  queuedWritesMax: 10_000,
  cacheMutationsMax: 16,
  cacheBytesMax: 8 * 1024 * 1024,
  prepareTimeoutMs: 30_000,
  learnerPrepareTimeoutMs: 30_000,
  prepareResendMs: 100,
  groupCheckIntervalMs: 200,
  idleCommitMs: 100,
  reconfigureResendMs: 200,
  learnRetryMs: 100,
  checkpointIntervalMs: 60_000,
  checkpointDecrees: 1000,
  splitPauseMs: 500,
  minReplicaCount: 1,
  sessionsMax: 1000,
  sessionResultsMax: 1000,
};
const IDENTITY = { cluster: "test", node: "", role: "meta" };

/** Stores one configuration, changes it on request by compare-and-set of the ballot. */
class ScriptedMeta {
  readonly server = new TcpRpcServer({ identity: IDENTITY });
  readonly client = new TcpRpcClient({ identity: IDENTITY });
  address = "";
  silent = false;
  /** As the last config sync said. */
  draining = false;
  hint = 0;
  readonly #seen = new Set<string>();
  /** As the next config sync tells it. */
  table: TableInfo = TABLE;
  clusters: ClusterRecord[] = [];
  config: PartitionConfig = {
    partition: P,
    ballot: 0,
    primary: "",
    secondaries: [],
    lastDrops: [],
    maxReplicaCount: 3,
    committedHint: 0,
    count: 0,
  };

  async start(): Promise<void> {
    this.server.handle(Beacon, ({ node, sentAt }, call) => {
      if (this.silent) return;
      this.#seen.add(node);
      const ack = { sentAt, isLeader: true, leader: this.address, allowed: true };
      call.reply({
        ...ack,
        syncHint: this.hint,
        clock: { time: Date.now() },
        store: "",
        wantsStored: false,
        mark: NO_MARK,
        newest: 0,
      });
    });
    this.server.handle(ConfigSync, ({ node, stats }, call) => {
      this.draining = stats.draining;
      const mine = this.config.primary === node || this.config.secondaries.includes(node);
      const configs = mine ? [this.config] : [];
      call.reply({
        configs,
        tables: [this.table],
        garbage: [],
        nodes: [],
        handOver: 0,
        spareHalves: [],
        clusters: this.clusters,
        repositories: { own: ["here"], foreign: [] },
      });
    });
    this.server.handle(UpdateConfig, ({ config }, call) => {
      const same = JSON.stringify(config) === JSON.stringify(this.config);
      const next = config.ballot === this.config.ballot + 1;
      if (next) this.config = config;
      const error = next || same ? Err.OK : Err.INVALID_VERSION;
      call.reply({ error, config: this.config });
    });
    this.address = await this.server.listen("127.0.0.1:0");
  }
  propose(to: string, change: ConfigChange, node: string): void {
    const { config } = this;
    this.client.send(to, ConfigProposal, {
      change,
      node,
      config,
      table: TABLE,
      nodes: [],
      empty: false,
      incarnation: 0,
    });
  }
  /** Takes a dead node out, as the failure detector would. */
  drop(node: string): void {
    const { config } = this;
    this.config = {
      ...config,
      ballot: config.ballot + 1,
      primary: config.primary === node ? "" : config.primary,
      secondaries: config.secondaries.filter((other) => other !== node),
      lastDrops: [...config.lastDrops, node],
    };
    this.hint++;
  }
  async close(): Promise<void> {
    await this.server.close(0);
    await this.client.close();
  }
}

/** See the file comment. */
export class Cluster {
  readonly meta = new ScriptedMeta();
  readonly dir = Deno.makeTempDirSync({ prefix: "pegasus_replica_" });
  readonly nodes: (RunningReplica | undefined)[] = [];
  readonly addresses: string[] = [];
  readonly client = new TcpRpcClient({ identity: { cluster: "test", node: "", role: "client" } });
  /** Other than usual. */
  settings: Partial<Settings> = {};
  options: Partial<ReplicaOptions> = {};

  async start(i: number, files: Files = diskFiles): Promise<RunningReplica> {
    const quiet = quietSettings(`${this.dir}/r${i}`);
    const { replicaServer, detector, contact, logs } = quiet;
    const listen = this.addresses[i] ?? replicaServer.listen;
    const node = await startReplica({
      files,
      settings: {
        ...quiet,
        replicaServer: { ...replicaServer, listen, meta: [this.meta.address] },
        replication: REPLICATION,
        detector: { ...detector, beaconIntervalMs: 100, leaseMs: 30_000 },
        contact: { ...contact, configSyncIntervalMs: 500 },
        logs: { ...logs, privateLogSyncIntervalMs: 100 },
        ...this.settings,
      },
      logger: SILENT,
      ...this.options,
    });
    this.nodes[i] = node;
    this.addresses[i] = node.address;
    await waitFor("connected", () => node.control.state === "connected");
    return node;
  }
  async stop(i: number): Promise<void> {
    await this.nodes[i]?.close();
    this.nodes[i] = undefined;
  }
  core(i: number) {
    return this.nodes[i]?.inbox.drivers.get(P)?.core;
  }
  put(i: number, key: string, value: string): Promise<{ decree: number }> {
    const body = {
      partition: P,
      session: 0,
      sequence: 0,
      answeredBelow: 0,
      follows: 0,
      key: keyOf(key),
      value: new TextEncoder().encode(value),
      expireTs: 0,
    };
    return this.client.call(this.addresses[i]!, Put, body, 60_000);
  }
  async get(i: number, key: string): Promise<string | undefined> {
    const request = { partition: P, stale: false, key: keyOf(key), stalenessMaxMs: 0 };
    const { value } = await this.client.call(this.addresses[i]!, Get, request, 60_000);
    return value === undefined ? undefined : new TextDecoder().decode(value);
  }
  /** Waits out the pause between attempts to connect, in which calls are refused. */
  async reconnect(i: number): Promise<void> {
    const isRefused = (error: StoreError) => error.code === Err.CONNECT_FAILED;
    const pause = () => new Promise((resolve) => setTimeout(resolve, 20));
    while (await this.get(i, "k").then(() => false, isRefused)) await pause();
  }
  /** Primary on node 0. */
  async assign(): Promise<void> {
    const node = this.addresses[0]!;
    await waitFor("primary", () => {
      if (this.meta.config.primary === "") this.meta.propose(node, "ASSIGN_PRIMARY", node);
      return this.core(0)?.readable === true;
    });
  }
  /** Adds node `i` as secondary of the current primary. */
  async add(i: number): Promise<void> {
    const node = this.addresses[i]!;
    await waitFor(`secondary ${i}`, () => {
      const { primary, secondaries } = this.meta.config;
      if (!secondaries.includes(node)) this.meta.propose(primary, "ADD_SECONDARY", node);
      return secondaries.includes(node) && this.core(i)?.status === "secondary";
    });
  }
  async close(): Promise<void> {
    for (let i = 0; i < this.nodes.length; i++) await this.stop(i);
    await this.client.close();
    await this.meta.close();
    Deno.removeSync(this.dir, { recursive: true });
  }
}

export function keyOf(text: string): Uint8Array {
  return encodeKey(new TextEncoder().encode(text), new Uint8Array(0));
}

/** Runs a story with so many servers, and cleans up. */
export async function withCluster(
  count: number,
  story: (cluster: Cluster) => Promise<void>,
  settings: Partial<Settings> = {},
) {
  const cluster = new Cluster();
  cluster.settings = settings;
  await cluster.meta.start();
  try {
    for (let i = 0; i < count; i++) await cluster.start(i);
    await story(cluster);
  } finally {
    await cluster.close();
  }
}
