// A replica server that stores nothing: the product's own control part (beacons, lease, config sync) over replicas that are
// only configurations. What others do after copying or comparing rows it does at once; how long it waits for members that
// are away is as in docs/internals/replication.md, "Restart" and "Reconfiguration".

import { systemClock } from "../../src/base/clock.ts";
import { type NodeId, type PartitionId, tableOf } from "../../src/base/ids.ts";
import { isMember, nextConfig } from "../../src/meta/state/config_change.ts";
import { SILENT } from "../../src/observe/logger.ts";
import type { NodeSettings } from "../../src/replication/node/node_io.ts";
import type { RpcSettings } from "../../src/rpc/contract.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../src/rpc/rpc_server.ts";
import { ServerInfo } from "../../src/schema/messages/client_rpc.ts";
import { ReplicaLoad } from "../../src/schema/messages/load_rpc.ts";
import { ConfigProposal, type ConfigProposalMessage } from "../../src/schema/messages/meta_rpc.ts";
import type { ResponseOf } from "../../src/schema/messages/rpc.ts";
import {
  type ConfigChange,
  NO_MARK,
  type PartitionConfig,
  type ReplicaReport,
} from "../../src/schema/types.ts";
import { NodeDriver, type StoreIdentity } from "../../roles/replica/control/node_driver.ts";
import { LeaseGate, type ShardCommand } from "../../roles/replica/link/control_link.ts";

const OPERATIONS = ["get", "put", "multi_get", "multi_put", "remove", "scan", "incr", "ttl"];
/** Requests of each partition per ms, by operation. */
const REQUESTED = OPERATIONS.map((_, i) => i < 2 ? 1 : 0);
/** Of latencies, in seconds. */
const BOUNDS = Array.from({ length: 14 }, (_, i) => 2 ** i / 10_000);

/** A member that does not answer for so long is taken out, and is not waited for by one that could lead, ms. */
const PREPARE_TIMEOUT_MS = 3000;

/** What a server knows of the others. */
export interface Neighbours {
  readonly cluster: string;
  readonly metas: readonly string[];
  readonly settings: NodeSettings;
  readonly rpc: RpcSettings;
  isUp(node: NodeId): boolean;
  /** No server is down. */
  readonly areAllUp: boolean;
  /** Whether this server leads the partition, after having compared itself with the others. */
  isLed(config: PartitionConfig): boolean;
  /** Tells the members of a configuration that is stored. */
  tell(config: PartitionConfig): void;
}

interface Replica {
  config: PartitionConfig;
  /** Its process has started again, and no primary has confirmed since that it lacks nothing. */
  restarted: boolean;
  /** Since when it waits for members that are away, monotonic ms; Infinity = all are there. */
  waitsSince: number;
}

/** See the file comment. */
export class EmptyServer {
  node: NodeId = "";
  readonly #others: Neighbours;
  readonly #host: string;
  readonly #labels: ReadonlyMap<string, string>;
  #incarnation = Date.now();
  #driver: NodeDriver | undefined;
  #client: TcpRpcClient | undefined;
  #listener: TcpRpcServer | undefined;
  /** Replicas that may have something to do by themselves: all of a process that has just started. */
  #restarted = 0;
  /** What it would have on its disk. */
  readonly #replicas = new Map<PartitionId, Replica>();
  readonly #identity: StoreIdentity = {
    store: "",
    mark: NO_MARK,
    adoptStore(store) {
      Object.assign(this, { store });
    },
    keepMark() {},
  };

  constructor(others: Neighbours, host: string, labels: ReadonlyMap<string, string>) {
    this.#others = others;
    this.#host = host;
    this.#labels = labels;
  }

  /** Takes an address; {@link run} begins to send beacons. */
  async listen(): Promise<void> {
    const listener = new TcpRpcServer({
      identity: this.#identityOf(""),
      settings: this.#others.rpc,
    });
    this.#listener = listener;
    listener.handle(ConfigProposal, (proposal) => {
      this.#driver?.onReport({ kind: "proposal", proposal });
    });
    listener.handle(ServerInfo, (_request, call) => {
      const about = {
        version: "",
        commit: "",
        residentBytes: 0,
        startedAt: 0,
        httpPort: 0,
        shardCount: 1,
      };
      const { remote: caller = "" } = call;
      call.reply({ role: "replica", ...about, incarnation: this.#incarnation, caller });
    });
    listener.handle(ReplicaLoad, (_request, call) => call.reply(this.#load()));
    this.node = await listener.listen(`${this.#host}:0`);
  }

  /** Begins with replicas of a cluster that has run before. */
  own(config: PartitionConfig, store: string): void {
    this.#identity.adoptStore(store);
    this.#replicas.set(config.partition, { config, restarted: false, waitsSince: Infinity });
  }

  get isUp(): boolean {
    return this.#driver !== undefined;
  }

  /** Its machine loses its power: no word more, and its address gives no answer. */
  kill(): void {
    this.#driver?.stop();
    this.#driver = undefined;
    void this.#client?.close();
  }

  /** A new process with what the old one had. */
  restart(): void {
    this.kill();
    this.#incarnation++;
    this.#restarted = this.#replicas.size;
    for (const replica of this.#replicas.values()) {
      replica.restarted = true;
      replica.waitsSince = Infinity;
    }
    this.run();
  }

  async close(): Promise<void> {
    this.kill();
    await this.#listener?.close(0);
  }

  #identityOf(node: NodeId) {
    return { cluster: this.#others.cluster, node, role: "replica" };
  }

  run(): void {
    this.#client = new TcpRpcClient({
      identity: this.#identityOf(this.node),
      settings: this.#others.rpc,
    });
    this.#driver = new NodeDriver({
      node: this.node,
      incarnation: this.#incarnation,
      metas: this.#others.metas,
      settings: this.#others.settings,
      client: this.#client,
      clock: systemClock,
      logger: SILENT,
      lease: new LeaseGate(systemClock),
      shardPorts: [Number(this.node.split(":")[1])],
      httpPort: 0,
      labels: this.#labels,
      identity: this.#identity,
      onOutlived: () => this.kill(),
      command: (_shard, command) => this.#take(command),
    });
  }

  /** Time passes for what it sends to meta. */
  tick(): void {
    this.#driver?.tick();
  }

  #take(command: ShardCommand): void {
    switch (command.kind) {
      case "collect": {
        const replicas = [...this.#replicas.values()].map((replica) => this.#report(replica));
        const { request } = command;
        return this.#driver?.onReport({
          kind: "reports",
          request,
          replicas,
          tables: [],
          usable: true,
        });
      }
      case "config":
      case "missing":
        return this.#learn(command.config);
      case "proposal":
        return this.#obey(command.proposal);
      case "closeReplica":
      case "garbage":
        return void this.#replicas.delete(command.partition);
      case "configReply":
        if (command.config !== undefined) this.#others.tell(command.config);
        return;
      default:
        return;
    }
  }

  #report({ config, restarted }: Replica): ReplicaReport {
    const { partition, ballot, primary } = config;
    const isIdle = restarted || !isMember(config, this.node);
    const status = isIdle ? "inactive" : primary === this.node ? "primary" : "secondary";
    return {
      ...{ partition, ballot, status, restarted, mutationBallot: ballot, disk: "", bytes: 0 },
      ...{ committed: 0, lastPrepared: 0, maxPrepared: 0, durable: 0, applied: 0 },
      ...{ foreignRows: false, count: 0, splitProblem: "" },
    };
  }

  /** As if every partition were read and written all the time. */
  #load(): ResponseOf<typeof ReplicaLoad> {
    const at = Math.floor(systemClock.now().mono);
    const state = {
      ballot: 1,
      committed: at,
      applied: at,
      durable: at,
      lastPrepared: at,
      bytes: at,
    };
    const amounts = { writeBytes: at, readBytes: at, writeUnits: at, readUnits: at, errors: 0 };
    const tables = new Set<number>();
    const partitions = [...this.#replicas.values()].map(({ config: { partition, primary } }) => {
      tables.add(tableOf(partition));
      const status = primary === this.node ? "primary" as const : "secondary" as const;
      return { partition, status, ...state, ...amounts, requests: REQUESTED.map((n) => n * at) };
    });
    const counts = BOUNDS.map(() => at);
    return {
      ...{ at, incarnation: this.#incarnation, shard: 0, cpuMs: at, operations: OPERATIONS },
      ...{ residentBytes: 1, heapBytes: 1, logBytes: 1, logFailed: false, diskFull: false },
      partitions,
      bounds: BOUNDS,
      latencies: [...tables].flatMap((tableId) =>
        ["get", "put"].map((operation) => ({ tableId, operation, counts: [...counts, 0] }))
      ),
    };
  }

  /** Does at once what a replica would do after some copying. */
  #obey({ change, config, node }: ConfigProposalMessage): void {
    this.#learn(config);
    const isAdd = change === "ADD_SECONDARY" || change === "ADD_SECONDARY_FOR_LB";
    if (isAdd && !this.#others.isUp(node)) return;
    if (isAdd) return this.#ask(config, "UPGRADE_TO_SECONDARY", node);
    const replica = this.#replicas.get(config.partition);
    const leads = change === "ASSIGN_PRIMARY" || change === "UPGRADE_TO_PRIMARY";
    if (leads && replica !== undefined && !this.#mayLead(replica)) return;
    const isChosen = change === "ASSIGN_PRIMARY" && config.secondaries.includes(node);
    this.#ask(config, isChosen ? "UPGRADE_TO_PRIMARY" : change, node);
  }

  #ask(config: PartitionConfig, change: ConfigChange, node: NodeId): void {
    const next = nextConfig(config, change, node);
    if (next === undefined) return;
    const { partition } = config;
    const silent = config.secondaries.filter((member) => !this.#others.isUp(member));
    const request = { partition, attempt: 0, change, node, config: next, silent };
    this.#driver?.onReport({ kind: "updateConfig", ...request });
  }

  /** Meta tells what is stored; an answer with it may have been lost. */
  #learn(config: PartitionConfig): void {
    this.#others.tell(config);
    this.hear(config);
  }

  /** A configuration that is stored. */
  hear(config: PartitionConfig): void {
    const known = this.#replicas.get(config.partition);
    if (!this.isUp || (known?.config.ballot ?? -1) >= config.ballot) return;
    if (known === undefined && !isMember(config, this.node)) return;
    // No server leads but by its own request, and one that asks has compared itself.
    const leads = config.primary === this.node;
    const restarted = !leads && known?.restarted === true;
    this.#replicas.set(config.partition, { config, restarted, waitsSince: Infinity });
  }

  /** Whether it holds a partition, and lacks nothing as far as anybody knows. */
  isWhole(partition: PartitionId): boolean {
    return this.isUp && this.#replicas.get(partition)?.restarted === false;
  }

  /** What primaries and restarted members do by themselves. */
  look(): void {
    const isCalm = this.#others.areAllUp && this.#restarted === 0;
    if (isCalm || this.#driver?.state !== "connected") return;
    this.#restarted = 0;
    for (const replica of this.#replicas.values()) {
      const { config, restarted } = replica;
      if (restarted) this.#restarted++;
      if (config.primary !== this.node) {
        if (restarted && this.#others.isLed(config)) replica.restarted = false;
      } else if (!restarted) this.#removeSilent(replica);
      else if (this.#mayLead(replica)) {
        this.#ask(config, "PRIMARY_FORCE_UPDATE_BALLOT", this.node);
      } else if (this.#waitedMs(replica) > 2 * PREPARE_TIMEOUT_MS) {
        this.#ask(config, "DOWNGRADE_TO_SECONDARY", this.node);
      }
    }
  }

  #removeSilent(replica: Replica): void {
    const { config } = replica;
    const silent = config.secondaries.find((node) => !this.#others.isUp(node));
    if (silent === undefined) replica.waitsSince = Infinity;
    else if (this.#waitedMs(replica) > PREPARE_TIMEOUT_MS) {
      this.#ask(config, "DOWNGRADE_TO_INACTIVE", silent);
    }
  }

  /** After a restart it compares itself with all others, or after a while with most of them. */
  #mayLead(replica: Replica): boolean {
    const { config, restarted } = replica;
    if (!restarted) return true;
    const others = config.secondaries.filter((node) => node !== this.node);
    const there = others.filter((node) => this.#others.isUp(node)).length;
    if (there === others.length) return true;
    const isMost = 2 * (there + 1) > others.length + 1;
    return this.#waitedMs(replica) > PREPARE_TIMEOUT_MS && isMost;
  }

  #waitedMs(replica: Replica): number {
    const { mono } = systemClock.now();
    replica.waitsSince = Math.min(replica.waitsSince, mono);
    return mono - replica.waitsSince;
  }
}
