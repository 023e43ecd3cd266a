// Simulated meta servers: the production MetaCore on modelled clocks, network and store, driven with the
// promises of roles/meta/meta_driver.ts. A session that ended is replaced by a new one; a core that abdicates
// ends its process, which is started again after a while.

import { type Now, sleptMs } from "../../src/base/clock.ts";
import { Err } from "../../src/base/errors.ts";
import type { NodeId, PartitionId } from "../../src/base/ids.ts";
import {
  META_REQUESTS,
  type MetaEffect,
  type MetaEvent,
  type MetaRequest,
} from "../../src/meta/state/io.ts";
import { checkStopped } from "./watch_outage.ts";
import { MetaCore } from "../../src/meta/meta.ts";
import {
  ConfigProposal,
  type ConfigSync,
  CreateTable,
  Propose,
  type UpdateConfig,
} from "../../src/schema/messages/meta_rpc.ts";
import { SplitTable } from "../../src/schema/messages/operator_rpc.ts";
import type { RequestOf, ResponseOf, Rpc } from "../../src/schema/messages/rpc.ts";
import type { ConfigChange, PartitionConfig } from "../../src/schema/types.ts";
import type { Prng } from "../../src/base/prng.ts";
import { countMetaStep } from "./census.ts";
import { integerBetween, logUniform } from "./chance.ts";
import { NodeClock } from "./clocks.ts";
import { type Env, WALL_START } from "./env.ts";
import { type MetaSide, pileOrder } from "./faults.ts";
import { type Responder, SimRpc } from "./rpc.ts";
import type { PileOrder } from "./scheduler.ts";
import { EmbeddedStore } from "./embedded_store.ts";
import { type MetaStore, type StoreCopy, type StoreSession, StoreWitness } from "./meta_store.ts";
import { SESSION_MS, SimStore, STORE_ID } from "./sim_store.ts";

type SplitAction = RequestOf<typeof SplitTable>["action"];

/** Until when a leader may act after its newest answer of the store (docs/internals/meta.md, "Leadership"). */
const PROVEN_MS = SESSION_MS * 2 / 3;
const TICK_MS = 50;
const PING_MS = 150;

/** One life of a meta server. */
class MetaProcess {
  readonly rpc: SimRpc;
  readonly core: MetaCore;
  readonly #env: Env;
  readonly #clock: NodeClock;
  readonly #store: MetaStore;
  readonly #witness: StoreWitness;
  readonly #onEnd: () => void;
  readonly #inbox: MetaEvent[] = [];
  #session: StoreSession;
  #stepping = false;
  /** When the newest question that the store answered was asked. */
  #provenAt: Now | undefined;
  #epoch = 0;
  #following = "";
  /** When answers to splits are late, and which own counts were told. */
  readonly #lateness: Prng;
  readonly #countsTold = new Map<PartitionId, number>();
  /** With how many servers it is in touch, as it said last. */
  #told = 0;
  /** How often this process has yielded the leadership to one that reaches more servers. */
  resignations = 0;

  constructor(
    env: Env,
    id: NodeId,
    clock: NodeClock,
    { store, witness }: { store: MetaStore; witness: StoreWitness },
    onEnd: () => void,
  ) {
    this.#env = env;
    this.#lateness = env.chance.stream(`late answers ${id}`);
    this.#clock = clock;
    this.#store = store;
    this.#witness = witness;
    this.#onEnd = onEnd;
    this.rpc = new SimRpc(this, id, env.network, env.scheduler);
    this.core = new MetaCore({
      self: id,
      cluster: "sim",
      metaServers: env.metas,
      coordinator: "sim",
      settings: env.swarm.meta,
    });
    for (const [name, rpc] of Object.entries(META_REQUESTS)) {
      this.rpc.handle(rpc, (_from, body, responder) => {
        const request = { name, body } as MetaRequest;
        this.deliver({ kind: "request", token: responder, request });
      });
    }
    const chance = env.chance.stream(`ends ${id}`);
    this.rpc.onEnded = (node, incarnation) => this.#askListener(node, incarnation, chance);
    this.#session = store.connect(this, id);
    env.extendMeta?.({
      core: this.core,
      rpc: this.rpc,
      clock: this.core.clocks.time.over(clock),
      leaderUntil: () => this.#leaderUntil(clock.now()),
      tree: {
        read: (paths) => new Promise((resolve) => store.read(this.#session, paths, resolve)),
        change: (changes, epoch) =>
          new Promise((resolve) => store.multi(this.#session, changes, epoch, resolve)),
      },
      request: (request, token) => this.deliver({ kind: "request", token, request }),
      after: (ms, run) => void env.scheduler.after(ms, "beside the core", this, run),
    });
    env.network.attach(id, this.rpc);
    this.#tick();
    this.#ping();
  }

  /** The process is gone. */
  die(): void {
    this.#store.died(this.#session);
    this.#env.onMetaChange?.();
    this.#env.scheduler.cancelOwner(this);
    this.#env.network.detach(this.rpc.address);
  }

  deliver(event: MetaEvent): void {
    this.#inbox.push(event);
    if (this.#stepping) return;
    this.#stepping = true;
    for (let next = this.#inbox.shift(); next !== undefined; next = this.#inbox.shift()) {
      const out: MetaEffect[] = [];
      const now = this.#clock.now();
      this.core.step({ kind: "leaderUntil", mono: this.#leaderUntil(now) }, now, out);
      this.core.step(next, now, out);
      this.#env.onMetaChange?.();
      if (next.kind === "tick" && now.mono < this.#leaderUntil(now)) {
        checkStopped(this.#env, this.core);
      }
      if (next.kind !== "tick" || out.length > 0) {
        const { rpc: { address }, core: { role } } = this;
        const details = { role, event: next, out };
        this.#env.trace.add(this.#env.scheduler.now, address, next.kind, details, out.length);
      }
      countMetaStep((name) => this.#env.coverage.hit(name), next, out);
      for (const effect of out) this.#perform(effect);
    }
    this.#stepping = false;
  }

  /** As src/rpc/life_watch.ts: the end of a connection is proof with a refusal; what it proves may be told late. */
  #askListener(node: NodeId, ended: number, chance: Prng): void {
    const { network, scheduler } = this.#env;
    const ranAt = this.#clock.now().mono;
    const incarnation = chance.chance(0.5) ? ended : 0;
    scheduler.after(logUniform(chance, 1, 1500), "probe", this, () => {
      if (!network.refuses(this.rpc.address, node)) return;
      scheduler.after(logUniform(chance, 1, 3000), "ended", this, () => {
        this.deliver({ kind: "ended", node, incarnation, ranAt });
      });
    });
  }

  /** As src/coordination/zookeeper_session.ts has it: a machine that slept has proven nothing meanwhile. */
  #leaderUntil(now: Now): number {
    const { mono } = this.#provenAt ?? { mono: -Infinity };
    return mono + PROVEN_MS - sleptMs(now, this.#provenAt ?? now);
  }

  #perform(effect: MetaEffect): void {
    switch (effect.kind) {
      case "load":
        return this.#load(effect.epoch);
      case "store": {
        const { write, changes, epoch } = effect;
        return this.#store.multi(this.#session, changes, epoch, (result) => {
          this.deliver({ kind: "stored", write, result });
        });
      }
      case "readBack": {
        const { write, paths } = effect;
        return this.#store.read(this.#session, paths, (nodes) => {
          this.deliver({ kind: "readBack", write, nodes });
        });
      }
      case "tellRivals":
        this.#told = effect.servers;
        return this.#store.tell(this.#session, effect.servers);
      case "askRivals":
        return this.#store.most(
          this.#session,
          (servers) => this.deliver({ kind: "rivals", servers }),
        );
      case "giveWay":
        this.resignations++;
        // As the coordinator: the reign is over before the store hears of it.
        this.#store.leave(this.#session);
        this.#reconnect();
        return this.#lost();
      case "goOn":
        return void this.#env.scheduler.after(0, "the rest of a step", this, () => {
          this.deliver({ kind: "goOn" });
        });
      case "send":
        return this.rpc.send(effect.to, ConfigProposal, effect.message);
      case "reply": {
        const { spareHalves = [] } = effect.response as Partial<ResponseOf<typeof ConfigSync>>;
        this.#env.watch.splits.halvesSpared(spareHalves, this.#env);
        const { config } = effect.response as Partial<ResponseOf<typeof UpdateConfig>>;
        const reply = () => (effect.token as Responder).reply(effect.response);
        // What follows from a split must wait for those who have not heard of it.
        if (!this.#tellsOfSplit(config) || !this.#lateness.chance(1 / 2)) return reply();
        const ms = logUniform(this.#lateness, 10, 1000);
        return void this.#env.scheduler.after(ms, "late answer", this, reply);
      }
      case "fail":
        return (effect.token as Responder).fail(effect.error, effect.detail);
      case "abdicate":
        this.#env.coverage.hit("meta.abdicate");
        return this.#onEnd();
      case "note":
        return this.#env.coverage.hit(`meta.${effect.event}`);
    }
  }

  /** Whether the answer is the first one with the doubled count of a partition. */
  #tellsOfSplit(config: PartitionConfig | undefined): boolean {
    if (config === undefined || config.count === 0) return false;
    const isFirst = this.#countsTold.get(config.partition) !== config.count;
    this.#countsTold.set(config.partition, config.count);
    return isFirst;
  }

  #load(epoch: number): void {
    this.#store.read(this.#session, undefined, (nodes) => {
      if (nodes === undefined) {
        this.#env.scheduler.after(100, "load again", this, () => {
          if (this.#epoch === epoch) this.#load(epoch);
        });
        return;
      }
      this.deliver({
        kind: "loaded",
        epoch,
        nodes: nodes.map((node) => node!),
        newName: this.#witness.nextName(),
      });
    });
  }

  #tick(): void {
    this.#env.scheduler.after(TICK_MS, "meta tick", this, () => {
      this.#tick();
      this.deliver({ kind: "tick" });
    });
  }

  #ping(): void {
    const askedAt = this.#clock.now();
    this.#store.ping(this.#session, (answer) => {
      if (answer === "lost") return;
      if (answer === "expired") return this.#lost();
      // When the answer was asked for decides, not when it came: a session is answered in order.
      if (askedAt.mono <= (this.#provenAt?.mono ?? -Infinity)) return;
      this.#provenAt = askedAt;
      if (answer.epoch !== 0 && answer.epoch !== this.#epoch) {
        this.#epoch = answer.epoch;
        this.#following = "";
        this.deliver({ kind: "elected", epoch: answer.epoch });
      } else if (answer.epoch === 0 && answer.leader !== this.#following) {
        this.#following = answer.leader;
        this.deliver({ kind: "following", leader: answer.leader });
      }
    });
    this.#env.scheduler.after(PING_MS, "ping", this, () => this.#ping());
  }

  /** As the coordinator, which tells every session what the others shall know. */
  #reconnect(): void {
    this.#session = this.#store.connect(this, this.rpc.address);
    if (this.#told > 0) this.#store.tell(this.#session, this.#told);
  }

  #lost(): void {
    if (this.#session.expired) this.#reconnect();
    this.#provenAt = undefined;
    this.#epoch = 0;
    this.#following = "";
    this.deliver({ kind: "lost", reason: "session expired" });
  }
}

/** All meta servers and their store. */
export class SimMetas implements MetaSide {
  readonly #env: Env;
  readonly #witness: StoreWitness;
  readonly #store: MetaStore;
  /** What an old copy has taken the place of. */
  #newest: StoreCopy | undefined;
  readonly #clocks = new Map<NodeId, NodeClock>();
  readonly #processes = new Map<NodeId, MetaProcess>();
  readonly #held = new Map<NodeId, MetaProcess>();
  readonly #admin: SimRpc;
  readonly #chance: Prng;
  /** Machines of one cluster have names that begin alike. */
  readonly #prefix: string;
  #created = false;
  partitions: number;

  constructor(env: Env) {
    this.#env = env;
    this.partitions = env.swarm.partitions;
    this.#chance = env.chance.stream("admin");
    this.#witness = new StoreWitness(env);
    this.#store = env.swarm.embedded
      ? new EmbeddedStore(env, this.#witness)
      : new SimStore(env, this.#witness);
    for (const id of env.metas) {
      const draw = env.chance.stream(`machine ${id}`);
      const clock = new NodeClock(
        () => env.scheduler.now,
        integerBetween(draw, 0, 1_000_000),
        WALL_START,
      );
      clock.setRate(1 + (draw.float() - 0.5) * 0.002);
      this.#clocks.set(id, clock);
      this.#start(id);
    }
    this.#prefix = env.metas[0]!.slice(0, -"m1:1".length);
    const admin = `${this.#prefix}a1:1`;
    this.#admin = new SimRpc(this, admin, env.network, env.scheduler);
    env.network.attach(admin, this.#admin);
    if (env.isCopy !== true) this.#createTable();
  }

  get clocks(): NodeClock[] {
    return [...this.#clocks.values()];
  }

  #start(id: NodeId): void {
    if (this.#processes.has(id)) return;
    const end = () => this.#stop(id, 300);
    const place = { store: this.#store, witness: this.#witness };
    this.#processes.set(id, new MetaProcess(this.#env, id, this.#clocks.get(id)!, place, end));
  }

  #stop(id: NodeId, restartMs: number): void {
    const process = this.#processes.get(id);
    if (process === undefined) return;
    this.#resume(id);
    this.#processes.delete(id);
    process.die();
    this.#env.scheduler.after(restartMs, "meta start", undefined, () => this.#start(id));
  }

  /** Asks until the table exists: clients cannot do without. */
  #createTable(): void {
    const { partitions, replicaCount } = this.#env.swarm;
    const request = {
      name: "t",
      partitionCount: partitions,
      maxReplicaCount: replicaCount,
      envs: new Map(this.#env.tableEnvs),
      successIfExists: true,
    };
    const to = this.#chance.pick(this.#env.metas);
    this.#admin.start(to, CreateTable, request, 500, (error) => {
      if (error === Err.OK) {
        this.#created = true;
        // Where the table lives in several clusters that has to be first.
        if (this.#env.extendMeta === undefined) this.split();
      } else this.#env.scheduler.after(50, "create again", this, () => this.#createTable());
    });
  }

  /** Begins to split the table, as often as the seed says. */
  split(): void {
    this.#split(this.partitions);
  }

  /** An operator doubles the partitions, and sometimes changes his mind for a while. */
  #split(before: number): void {
    const { swarm, scheduler, chance } = this.#env;
    if (before >= swarm.partitions * 2 ** swarm.splits) return;
    const draw = chance.stream(`split of ${before}`);
    const request = { table: "t", partitionCount: 2 * before };
    const ask = (action: SplitAction) => {
      const to = draw.pick(this.#env.metas);
      this.#admin.start(
        to,
        SplitTable,
        { ...request, action, parent: undefined },
        500,
        (_error, answer) => {
          const { partitionCount = 0, splitTo = 0 } = answer ?? {};
          if (partitionCount >= request.partitionCount) {
            this.#env.coverage.hit("split.over");
            this.partitions = Math.max(this.partitions, partitionCount);
            this.#split(partitionCount);
          } else if (splitTo === 0) {
            // Without an answer it may have begun.
            const isUnknown = this.#env.healed && answer === undefined;
            again(action === "start" || isUnknown ? "query" : "start");
          } else {
            this.partitions = splitTo;
            again(draw.pick(["query", "query", "pause", "restart"]));
          }
        },
      );
    };
    const again = (action: SplitAction) => {
      const isBegun = this.partitions > before;
      if (this.#env.healed && !isBegun && action === "start") return;
      const ms = this.#env.healed ? 100 : logUniform(draw, 20, 3000);
      scheduler.after(ms, "operator", undefined, () => {
        ask(this.#env.healed && isBegun ? "restart" : action);
      });
    };
    again("start");
  }

  /** Sends an operator's request to the leader. `done` receives `undefined` if it fails. */
  ask<Q, A>(rpc: Rpc<Q, A>, request: Q, done: (response?: A) => void): void {
    const to = this.leading() ?? this.#env.metas[0]!;
    this.#admin.start(to, rpc, request, 500, (_error, response) => done(response));
  }

  get created(): boolean {
    return this.#created;
  }

  crashOne(chance: Prng): void {
    const id = chance.pick(this.#env.metas);
    const process = this.#processes.get(id);
    if (process === undefined) return;
    const ms = logUniform(chance, 20, 5000);
    if (chance.chance(0.5)) return this.#stop(id, ms);
    // A paused leader may wake long after another one was elected.
    this.#env.coverage.hit("fault.metaPause");
    this.#pause(id, process, ms, { suspended: chance.chance(0.5), order: pileOrder(chance) });
  }

  /** Ends the leader's process, if there is one, and starts it again after `downMs`. */
  crashLeader(downMs: number): void {
    this.#stop(this.leading() ?? "", downMs);
  }

  suspendLeader(forMs: number): NodeId | undefined {
    const id = this.leading();
    if (id === undefined || this.#held.has(id)) return undefined;
    this.#pause(id, this.#processes.get(id)!, forMs, { suspended: true, order: "planned" });
    return id;
  }

  get areWell(): boolean {
    const { metas, network } = this.#env;
    return this.#processes.size === metas.length && this.#held.size === 0 &&
      this.#store.lossy === 0 && this.#store.slowMs === 0 &&
      metas.every((id) => !network.isCut(id, STORE_ID) && !network.isCut(STORE_ID, id));
  }

  resignationsOf(id: NodeId): number {
    return this.#processes.get(id)?.resignations ?? 0;
  }

  leading(): NodeId | undefined {
    return this.#env.metas.find((id) => this.#processes.get(id)?.core.role === "leading");
  }

  /** @param how `suspended`: as part of a virtual machine that sleeps, whose monotonic clock stands still. */
  #pause(
    id: NodeId,
    process: MetaProcess,
    ms: number,
    how: { readonly suspended: boolean; readonly order: PileOrder },
  ): void {
    this.#held.set(id, process);
    this.#env.scheduler.hold(process);
    if (how.suspended) this.#clocks.get(id)!.suspend();
    this.#env.scheduler.after(ms, "fault ends", undefined, () => {
      if (this.#held.get(id) === process) this.#resume(id, how.order);
    });
  }

  #resume(id: NodeId, order: PileOrder = "planned"): void {
    const process = this.#held.get(id);
    if (process === undefined) return;
    this.#held.delete(id);
    this.#clocks.get(id)!.wake();
    this.#env.scheduler.release(process, order);
  }

  /** Cuts a meta server from the store while servers still reach it, or makes the store forgetful. */
  disturbStore(chance: Prng): void {
    const ms = logUniform(chance, 200, 8000);
    if (chance.chance(0.3)) {
      return this.slowStore(logUniform(chance, 200, 4000), ms);
    }
    if (chance.chance(0.4)) {
      this.#store.lossy = logUniform(chance, 0.01, 0.5);
      this.#env.scheduler.after(ms, "fault ends", undefined, () => this.#store.lossy = 0);
      return;
    }
    const leading = this.leading();
    const id = leading !== undefined && chance.chance(0.6) ? leading : chance.pick(this.#env.metas);
    const pairs: [NodeId, NodeId][] = chance.chance(0.5)
      ? [[id, STORE_ID]]
      : [[id, STORE_ID], [STORE_ID, id]];
    for (const [from, to] of pairs) this.#env.network.setCut(from, to, true);
    this.#env.scheduler.after(ms, "fault ends", undefined, () => {
      for (const [from, to] of pairs) this.#env.network.setCut(from, to, false);
    });
  }

  rotStore(chance: Prng): void {
    const [id] = this.#env.metas;
    if (!this.#env.swarm.embedded || !this.#processes.has(id!)) return;
    this.#stop(id!, logUniform(chance, 20, 5000));
    if (this.#store.rot()) this.#env.coverage.hit("fault.storeRot");
  }

  get isStoreOld(): boolean {
    return this.#witness.isOld;
  }

  copyStore(): StoreCopy | undefined {
    const content = this.#created && !this.isStoreOld ? this.#store.copy() : undefined;
    return content === undefined ? undefined : this.#witness.copyOf(content);
  }

  ageStore(copy: StoreCopy, forMs: number): void {
    if (this.isStoreOld) return;
    this.#replaceStore(copy, true);
    this.#env.scheduler.after(forMs, "fault ends", undefined, () => this.#findNewest());
  }

  #findNewest(): void {
    if (this.#newest !== undefined) this.#replaceStore(this.#newest, false);
  }

  /** An operator who replaces a store stops all its users. */
  #replaceStore(copy: StoreCopy, isOld: boolean): void {
    for (const id of this.#env.metas) this.#stop(id, 50);
    this.#newest = isOld ? this.#witness.copyOf(this.#store.copy()) : undefined;
    this.#store.restore(copy.content);
    this.#witness.revision = copy.revision;
    this.#witness.isOld = isOld;
  }

  slowStore(delayMs: number, forMs: number): void {
    this.#store.slowMs = delayMs;
    this.#env.scheduler.after(forMs, "fault ends", undefined, () => this.#store.slowMs = 0);
  }

  /** An operator's proposal without need. */
  disturb(): void {
    const partitions = [...this.#env.watch.ghosts.keys()];
    if (partitions.length === 0) return;
    const partition = this.#chance.pick(partitions);
    const servers = this.#env.swarm.servers;
    const node = `${this.#prefix}r${1 + this.#chance.below(servers)}:1`;
    const primary = this.#env.watch.ghost(partition).newestConfig?.primary ?? "";
    const changes: ConfigChange[] = [
      "ADD_SECONDARY_FOR_LB",
      "DOWNGRADE_TO_SECONDARY",
      "REMOVE",
      "DOWNGRADE_TO_INACTIVE",
      "UPGRADE_TO_PRIMARY",
    ];
    const request = {
      partition,
      change: this.#chance.pick(changes),
      target: "",
      node: this.#chance.chance(0.4) ? primary : node,
      force: this.#chance.chance(0.5),
      empty: false,
    };
    const to = this.#chance.pick(this.#env.metas);
    this.#admin.start(to, Propose, request, 500, () => {});
  }

  heal(): void {
    this.#store.lossy = 0;
    this.#store.slowMs = 0;
    this.#findNewest();
    for (const id of this.#env.metas) {
      this.#resume(id);
      this.#start(id);
    }
  }
}
