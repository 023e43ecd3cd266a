// A stand-in for the meta server in worlds that are about replicas: it keeps the rules of configurations
// (ballot + 1, stored before visible, one change in flight, lease before verdict) and otherwise behaves
// badly: it proposes at random, repeats itself, moves primaries for no reason. The real one is MetaCore.

import { redisPolicyOf } from "../../src/schema/redis_policy.ts";
import { Err } from "../../src/base/errors.ts";
import { type NodeId, type PartitionId, partitionId } from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import {
  Beacon,
  ConfigProposal,
  ConfigSync,
  QueryConfig,
  UpdateConfig,
} from "../../src/schema/messages/meta_rpc.ts";
import type { RequestOf, Rpc } from "../../src/schema/messages/rpc.ts";
import {
  type ConfigChange,
  NO_MARK,
  type PartitionConfig,
  type ReplicaReport,
  type TableInfo,
} from "../../src/schema/types.ts";
import { between, heavyTail } from "./chance.ts";
import { NodeClock } from "./clocks.ts";
import { type Env, WALL_START } from "./env.ts";
import type { MetaSide } from "./faults.ts";
import { type Responder, SimRpc } from "./rpc.ts";
import { membersOf } from "./watch_config.ts";

/** The table of scripted worlds. */
export const TABLE_ID = 1;

/** See the file comment. */
export class ScriptedMeta implements MetaSide {
  readonly clocks = [];
  readonly id: NodeId;
  readonly #env: Env;
  readonly #rpc: SimRpc;
  readonly #clock: NodeClock;
  readonly #chance: Prng;
  readonly #configs = new Map<PartitionId, PartitionConfig>();
  readonly #inflight = new Map<PartitionId, NodeId>();
  /** When each server was heard last, monotonic ms of this machine. */
  readonly #heard = new Map<NodeId, number>();
  /** Newest incarnation of each server. */
  readonly #lives = new Map<NodeId, number>();
  /** Of their newest lives. */
  readonly #reports = new Map<NodeId, readonly ReplicaReport[]>();
  /** Dead primaries that were taken out, until a server leads again. */
  readonly #lastLeaders = new Map<PartitionId, NodeId>();
  readonly #dead = new Set<NodeId>();
  readonly #table: TableInfo;
  readonly partitions: number;

  constructor(env: Env, id: NodeId) {
    this.id = id;
    this.#env = env;
    this.#chance = env.chance.stream("meta");
    this.#clock = new NodeClock(() => env.scheduler.now, 1000, WALL_START);
    this.#rpc = new SimRpc(this, id, env.network, env.scheduler);
    const { partitions, replicaCount } = env.swarm;
    this.partitions = partitions;
    this.#table = {
      tableId: TABLE_ID,
      name: "t",
      status: "available",
      partitionCount: partitions,
      maxReplicaCount: replicaCount,
      envs: new Map(env.tableEnvs),
      createdAt: 0,
      droppedAt: 0,
      expiresAt: 0,
      revision: 0,
      splitTo: 0,
      splitPaused: false,
      splitHeld: [],
    };
    for (let index = 0; index < partitions; index++) {
      const config: PartitionConfig = {
        partition: partitionId(TABLE_ID, index),
        ballot: 0,
        primary: "",
        secondaries: [],
        lastDrops: [],
        maxReplicaCount: replicaCount,
        committedHint: 0,
        count: 0,
      };
      this.#configs.set(config.partition, config);
      env.watch.configStored(config);
    }
    this.#handle();
    env.network.attach(id, this.#rpc);
    this.#tick();
  }

  /** It has no faults of its own. */
  crashOne(): void {}

  disturbStore(): void {}
  slowStore(): void {}
  suspendLeader(): undefined {}
  readonly isStoreOld = false;
  rotStore(): void {}
  copyStore(): undefined {}
  ageStore(): void {}

  readonly areWell = false;
  readonly resignationsOf = (): number => 0;

  leading(): undefined {}

  heal(): void {}

  #handle(): void {
    const rpc = this.#rpc;
    rpc.handle(Beacon, (_from, body, responder) => {
      const { node, sentAt, incarnation } = body as RequestOf<typeof Beacon>;
      const life = this.#lives.get(node) ?? 0;
      const time = Math.floor(this.#clock.now().wall);
      const clock = { time, delay: undefined, isDisputed: undefined };
      const ack = {
        ...{ sentAt, isLeader: true, leader: this.id, syncHint: 0, store: "" },
        ...{ wantsStored: false, mark: NO_MARK, clock, probes: undefined },
      };
      // §12.2: a server whose disk and clock went back must restart with a larger incarnation.
      if (incarnation < life) {
        return reply(responder, Beacon, { ...ack, allowed: false, newest: life });
      }
      if (incarnation > life) this.#reports.delete(node);
      this.#lives.set(node, incarnation);
      this.#heard.set(node, this.#clock.now().mono);
      // A verdict is final until the server comes back by itself: this beacon is that.
      this.#dead.delete(node);
      reply(responder, Beacon, { ...ack, allowed: true, newest: 0 });
    });
    rpc.handle(ConfigSync, (_from, body, responder) => {
      this.#configSync(body as RequestOf<typeof ConfigSync>, responder);
    });
    rpc.handle(UpdateConfig, (_from, body, responder) => {
      this.#updateConfig(body as RequestOf<typeof UpdateConfig>, responder);
    });
    rpc.handle(QueryConfig, (_from, _body, responder) => {
      reply(responder, QueryConfig, {
        tableId: TABLE_ID,
        partitionCount: this.#table.partitionCount,
        partitions: [...this.#configs.values()],
        nodes: [],
        isSlotted: false,
        redisPolicy: redisPolicyOf(new Map()),
        writesGoTo: [],
        otherNamedAt: undefined,
        term: 0,
        revision: 0,
        asOf: undefined,
        store: "",
      });
    });
  }

  #configSync(
    { node, incarnation, replicas }: RequestOf<typeof ConfigSync>,
    responder: Responder,
  ): void {
    // A late report of an earlier process says nothing of what its server holds now.
    if (incarnation !== this.#lives.get(node)) return responder.fail(Err.BUSY);
    this.#reports.set(node, replicas);
    if ([...this.#inflight.values()].includes(node)) return responder.fail(Err.BUSY);
    const configs = [...this.#configs.values()].filter((c) => membersOf(c).includes(node));
    const useless = replicas.filter((report) => {
      const config = this.#configs.get(report.partition);
      return config !== undefined && config.primary !== "" && report.ballot < config.ballot &&
        membersOf(config).length >= config.maxReplicaCount && !membersOf(config).includes(node);
    });
    const garbage = useless.map((report) => report.partition);
    const tables = [this.#table];
    reply(responder, ConfigSync, {
      configs,
      tables,
      garbage,
      nodes: [],
      handOver: 0,
      clusters: [],
      spareHalves: [],
    });
  }

  #updateConfig(request: RequestOf<typeof UpdateConfig>, responder: Responder): void {
    const { config, node } = request;
    const current = this.#configs.get(config.partition);
    const answer = (error: number, config: PartitionConfig | undefined) =>
      reply(responder, UpdateConfig, { error, config });
    if (current === undefined) return answer(Err.OK, undefined);
    if (sameConfig(current, config)) return answer(Err.OK, current);
    if (config.ballot !== current.ballot + 1) return answer(Err.INVALID_VERSION, current);
    if (this.#inflight.has(config.partition)) return;
    if (this.#keepsClosed(current, request)) return answer(Err.STATE_FREEZED, current);
    this.#store(config, node, () => answer(Err.OK, config));
  }

  /** A closed replica does not leave a single unverified member behind (meta.md, "After an outage"). */
  #keepsClosed(
    current: PartitionConfig,
    { config, node, closed }: RequestOf<typeof UpdateConfig>,
  ): boolean {
    const [other = this.#lastLeaders.get(config.partition), third] = membersOf(config);
    if (closed === undefined || other === undefined || third !== undefined) return false;
    if (config.primary !== "") {
      this.#propose("DOWNGRADE_TO_INACTIVE", node, current);
      return true;
    }
    const held = this.#report(other, config.partition);
    if (held === undefined) return true;
    if (config.secondaries.length === 0 && !held.restarted) return true;
    if (held.restarted) {
      return (held.mutationBallot - closed.mutationBallot ||
        held.maxPrepared - closed.maxPrepared) < 0;
    }
    if (!this.#lastLeaders.has(config.partition)) this.#lastLeaders.set(config.partition, node);
    return false;
  }

  /** Persists, then makes visible. */
  #store(config: PartitionConfig, node: NodeId, then: () => void): void {
    this.#inflight.set(config.partition, node);
    const delay = heavyTail(this.#chance, 2, this.#env.healed ? 20 : 800);
    this.#env.scheduler.after(delay, "store", this, () => {
      this.#inflight.delete(config.partition);
      this.#env.watch.configStored(config);
      this.#env.coverage.hit("meta.stored");
      this.#configs.set(config.partition, config);
      if (config.primary !== "") this.#lastLeaders.delete(config.partition);
      then();
      this.#cure(config.partition);
    });
  }

  #tick(): void {
    this.#env.scheduler.after(50, "meta tick", this, () => {
      this.#tick();
      this.#detect();
      for (const partition of this.#configs.keys()) {
        if (this.#chance.chance(0.3)) this.#cure(partition);
      }
    });
  }

  #detect(): void {
    const now = this.#clock.now().mono;
    for (const [node, heard] of this.#heard) {
      if (now - heard <= this.#env.swarm.graceMs) continue;
      this.#dead.add(node);
      this.#reports.delete(node);
    }
    for (const config of this.#configs.values()) {
      if (!this.#dead.has(config.primary) || this.#inflight.has(config.partition)) continue;
      if (!this.#canPassOn(config)) continue;
      this.#env.coverage.hit("meta.primaryDead");
      this.#lastLeaders.set(config.partition, config.primary);
      const lastDrops = [...config.lastDrops.filter((n) => n !== config.primary), config.primary];
      this.#store(
        {
          ...config,
          ballot: config.ballot + 1,
          primary: "",
          lastDrops: lastDrops.slice(-3),
        },
        config.primary,
        () => {},
      );
    }
  }

  /** Whether a member that never ended is there, or most members to compare themselves (meta.md, "Cure"). */
  #canPassOn({ partition, primary, secondaries }: PartitionConfig): boolean {
    const dead = primary !== "" || this.#lastLeaders.has(partition) ? 1 : 0;
    const alive = secondaries.filter((node) => this.#alive().includes(node));
    return secondaries.length === 0 ||
      alive.some((node) => this.#report(node, partition)?.restarted === false) ||
      2 * alive.length > secondaries.length + dead;
  }

  #report(node: NodeId, partition: PartitionId): ReplicaReport | undefined {
    return this.#reports.get(node)?.find((one) => one.partition === partition);
  }

  #alive(): NodeId[] {
    return [...this.#heard.keys()].filter((node) => !this.#dead.has(node));
  }

  /** One step towards a healthy partition (docs/internals/meta.md, "Cure"). */
  #cure(partition: PartitionId): void {
    const config = this.#configs.get(partition)!;
    if (this.#inflight.has(partition)) return;
    const alive = this.#alive();
    const members = membersOf(config);
    if (config.primary === "") {
      const candidates = config.secondaries.filter((node) => alive.includes(node));
      if (candidates.length > 0) {
        if (!this.#canPassOn(config)) return this.#takeBack(config);
        return this.#propose("UPGRADE_TO_PRIMARY", this.#chance.pick(candidates), config);
      }
      if (config.secondaries.length > 0 || alive.length === 0) return;
      const chosen = config.lastDrops.length === 0
        ? this.#chance.pick(alive)
        : this.#lastHolder(config, alive);
      if (chosen === undefined) return;
      return this.#propose("ASSIGN_PRIMARY", chosen, config);
    }
    const dead = config.secondaries.find((node) => this.#dead.has(node));
    if (dead !== undefined) return this.#propose("DOWNGRADE_TO_INACTIVE", dead, config);
    if (members.length > config.maxReplicaCount) {
      return this.#propose("REMOVE", this.#chance.pick(config.secondaries), config);
    }
    const others = alive.filter((node) => !members.includes(node));
    if (members.length < config.maxReplicaCount && others.length > 0) {
      this.#propose("ADD_SECONDARY", this.#chance.pick(others), config);
    }
  }

  /** All that could lead have started again since the dead primary was taken out: that one may hold more. */
  #takeBack(config: PartitionConfig): void {
    const { partition, ballot, secondaries, lastDrops } = config;
    const node = this.#lastLeaders.get(partition);
    const haveReported = secondaries.every((one) => this.#dead.has(one) || this.#reports.has(one));
    if (node === undefined || !haveReported || !this.#alive().includes(node)) return;
    this.#lastLeaders.delete(partition);
    this.#env.coverage.hit("meta.takenBack");
    const next = {
      secondaries: [...secondaries, node],
      lastDrops: lastDrops.filter((one) => one !== node),
    };
    this.#store({ ...config, ballot: ballot + 1, ...next }, node, () => {});
  }

  /**
   * All members were lost: only the last one may lead, because it may have committed writes alone. A report without its replica
   * does not prove that the replica is gone, since it may be a delayed one (meta.md, "DDD").
   */
  #lastHolder(config: PartitionConfig, alive: readonly NodeId[]): NodeId | undefined {
    const { partition, lastDrops, committedHint } = config;
    const last = this.#lastLeaders.get(partition) ?? lastDrops.at(-1)!;
    const awaited = [...lastDrops.slice(-2), last];
    if (!awaited.every((node) => alive.includes(node) && this.#reports.has(node))) return undefined;
    const report = this.#report(last, partition);
    return report !== undefined && report.maxPrepared >= committedHint ? last : undefined;
  }

  /** Something without need. */
  disturb(): void {
    const partition = this.#chance.pick([...this.#configs.keys()]);
    const config = this.#configs.get(partition)!;
    const nodes = [...this.#heard.keys()];
    if (config.primary === "" || nodes.length === 0) return;
    const node = this.#chance.pick(nodes);
    const changes: ConfigChange[] = [
      "ADD_SECONDARY_FOR_LB",
      "DOWNGRADE_TO_SECONDARY",
      "REMOVE",
      "DOWNGRADE_TO_INACTIVE",
      "UPGRADE_TO_PRIMARY",
      "ASSIGN_PRIMARY",
    ];
    this.#propose(
      this.#chance.pick(changes),
      this.#chance.chance(0.3) ? config.primary : node,
      config,
    );
  }

  #propose(change: ConfigChange, node: NodeId, config: PartitionConfig): void {
    const to = config.primary === "" ? node : config.primary;
    const incarnation = this.#lives.get(to) ?? 0;
    const rest = { nodes: [], empty: false, incarnation };
    this.#rpc.send(to, ConfigProposal, { change, node, config, table: this.#table, ...rest });
    // Proposals are one-way: some come twice, much later.
    if (this.#env.healed || !this.#chance.chance(0.05)) return;
    this.#env.scheduler.after(between(this.#chance, 10, 3000), "late proposal", this, () => {
      this.#rpc.send(to, ConfigProposal, { change, node, config, table: this.#table, ...rest });
    });
  }
}

/** Answers with all that the declaration demands. */
function reply<Q, A>(responder: Responder, _rpc: Rpc<Q, A>, body: A): void {
  responder.reply(body);
}

function sameConfig(a: PartitionConfig, b: PartitionConfig): boolean {
  return a.ballot === b.ballot && a.primary === b.primary &&
    a.secondaries.length === b.secondaries.length &&
    a.secondaries.every((node) => b.secondaries.includes(node));
}
