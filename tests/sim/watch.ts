// The all-seeing judge of a run: it hears of every step, append, commit, read, answer and stored
// configuration as it happens and throws a Violation when a rule of docs/internals/replication.md is broken. S1-S13 are
// the rules' numbers in docs/internals/testing.md, "Invariants". It never influences the run.

import { adviceOf, Err } from "../../src/base/errors.ts";
import {
  formatPartition,
  indexOf,
  type NodeId,
  type PartitionId,
  partitionId,
  type TableId,
  tableOf,
} from "../../src/base/ids.ts";
import { keyBytes } from "./model_rows.ts";
import type { RecoveredState, ReplicaEffect, ReplicaEvent } from "../../src/replication/io.ts";
import type { Prng } from "../../src/base/prng.ts";
import type { WriteOp } from "../../storage/rows/write_op.ts";
import { decodeMutation } from "../../src/schema/mutation.ts";
import type { PartitionConfig } from "../../src/schema/types.ts";
import type { LogRecord } from "../../storage/wal/log.ts";
import type { AnsweredWrite } from "./cuts.ts";
import { Violation } from "./env.ts";
import { checkConfigStep, membersOf } from "./watch_config.ts";
import { HeldLog } from "./watch_log.ts";
import { type Committed, PartitionGhost, type TranslatedWrite } from "./watch_partition.ts";
import { SplitWatch } from "./watch_split.ts";
import type { WatchedReplica, WatchedServer } from "./watched.ts";
import type { Machine } from "./machine.ts";
import { ownsKey } from "../../src/schema/key_format.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";

/** What a server has just done. */
export type Moment = "ballot" | "checkpoint" | "image" | "logGivenBack" | "subscribed";

/** See the file comment. */
export class Watch {
  readonly #ghosts = new Map<PartitionId, PartitionGhost>();
  readonly #held = new Map<string, HeldLog>();
  /** Logs that faults of disks took, until the replica exists again. */
  readonly #lost = new Set<string>();
  /** Servers whose disks became older copies. */
  readonly #wentBack = new Set<NodeId>();
  /** Replicas that have said that they hold everything; and those that were lost after that, until others say so. */
  readonly #learned = new Map<string, { incarnation: number; signature: number }>();
  readonly #lostLearned = new Set<string>();
  /** What the writes that cores took ask for. */
  readonly #asked = new WeakMap<object, WriteOp>();
  /** Translations of the step that is running. */
  #translations: (TranslatedWrite & { timestampUs: number })[] = [];
  readonly #fsync: boolean;
  readonly #keepsTime: boolean;
  readonly #count: (name: string) => void;
  /** What clients were told is done. */
  readonly writes: AnsweredWrite[] = [];
  readonly splits: SplitWatch;
  /** The servers, to look at the lease of one that is declared dead. */
  machines: ReadonlyMap<NodeId, Machine> = new Map();
  /** Up to which decree an image brought a replica: its log begins there. */
  readonly images = new Map<string, number>();
  /** Tables that were dropped: they have no members any more. */
  readonly dropped = new Set<TableId>();
  /** Decrees of a partition began anew: they tell no order any more. */
  hasRenewed = false;
  /** Hears of moments after which a server has just relied on something: what it has not kept is missed if it ends now. */
  onMoment: ((node: NodeId, moment: Moment) => void) | undefined;
  /** Hears of every mutation that is committed, in order. */
  onCommitted: ((partition: PartitionId, committed: Committed) => void) | undefined;
  /** Hears that a partition has become two. */
  onDivided: ((parent: PartitionId, child: PartitionId) => void) | undefined;

  /** @param options `now`: virtual ms; `keepsTime`: see PartitionGhost */
  constructor(options: {
    fsync: boolean;
    count: (name: string) => void;
    now: () => number;
    keepsTime?: boolean;
  }) {
    this.#keepsTime = options.keepsTime === true;
    this.splits = new SplitWatch(options.now);
    this.#fsync = options.fsync;
    this.#count = options.count;
  }

  /** What a load brings to a partition. @default its number says that */
  rowsOfLoad: ((partition: PartitionId, load: number) => BodyOp[]) | undefined;

  /** What is known of a partition. */
  ghost(partition: PartitionId): PartitionGhost {
    let ghost = this.#ghosts.get(partition);
    if (ghost === undefined) {
      this.#add(partition, ghost = new PartitionGhost(this.#count, this.#keepsTime));
    }
    return ghost;
  }

  #add(partition: PartitionId, ghost: PartitionGhost): void {
    this.#ghosts.set(partition, ghost);
    ghost.onCommitted = (committed) => this.onCommitted?.(partition, committed);
    const { rowsOfLoad } = this;
    if (rowsOfLoad !== undefined) ghost.rowsOfLoad = (load) => rowsOfLoad(partition, load);
  }

  get ghosts(): ReadonlyMap<PartitionId, PartitionGhost> {
    return this.#ghosts;
  }

  /** The newest configuration of some partition. */
  anyConfig(chance: Prng): PartitionConfig | undefined {
    const ghosts = [...this.#ghosts.values()];
    return ghosts.length === 0 ? undefined : chance.pick(ghosts).newestConfig;
  }

  #log(node: NodeId, partition: PartitionId): HeldLog {
    const key = `${node} ${partition}`;
    let log = this.#held.get(key);
    if (log === undefined) this.#held.set(key, log = new HeldLog());
    return log;
  }

  /** A primary translated a write; its mutation is among the effects of the running step. */
  translated(
    timestampUs: number,
    write: TranslatedWrite,
  ): void {
    this.#translations.push({ timestampUs, ...write });
  }

  /** A core took one event; `out` is what it wants done. */
  stepped(replica: WatchedReplica, event: ReplicaEvent, out: readonly ReplicaEffect[]): void {
    const ghost = this.ghost(replica.partition);
    const { core } = replica;
    if (event.kind === "write") {
      this.#asked.set(event.request.token as object, event.request.op);
    }
    for (const effect of out) {
      if (effect.kind === "append") this.#appended(ghost, replica, effect);
      else if (effect.kind === "send") this.#sent(ghost, replica, effect);
      else if (effect.kind === "apply") ghost.applying(replica, effect.mutations);
    }
    this.#translations = [];
    const status = core.transient ? "between" : core.status;
    if (status !== replica.statusSeen) this.#count(`edge.${replica.statusSeen}>${status}`);
    replica.statusSeen = status;
    ghost.statusSeen(replica);
    if (core.applied < replica.engineAhead) {
      ghost.engineAhead = Math.max(ghost.engineAhead, replica.engineAhead);
    }
    this.#commitsSeen(ghost, replica);
    if (event.kind === "applied") ghost.appliedSeen(replica);
    for (const effect of out) {
      if (effect.kind === "reply") this.#answered(ghost, replica, effect);
      else if (effect.kind === "close") this.#closed(replica, effect);
    }
  }

  #appended(
    ghost: PartitionGhost,
    replica: WatchedReplica,
    effect: Extract<ReplicaEffect, { kind: "append" }>,
  ): void {
    if (effect.record.kind !== "mutation") return this.onMoment?.(replica.server.id, "ballot");
    const mutation = decodeMutation(effect.record.payload)!;
    const fresh = this.#translations.filter((t) => t.timestampUs === mutation.timestampUs);
    ghost.proposed(replica, mutation, fresh);
  }

  #sent(
    ghost: PartitionGhost,
    replica: WatchedReplica,
    effect: Extract<ReplicaEffect, { kind: "send" }>,
  ): void {
    const { message } = effect;
    if (message.kind === "prepare") {
      const mutation = decodeMutation(message.body.mutation)!;
      if (mutation.ballot !== message.body.ballot) {
        throw new Violation("S6", "A prepare names another ballot than its mutation", {
          message: message.body.ballot,
          mutation: mutation.ballot,
        });
      }
      ghost.payloadSeen(mutation);
    }
    if (message.kind === "learnCompletion") {
      const key = `${replica.server.id} ${replica.partition}`;
      this.#learned.set(key, message.body);
      this.#lostLearned.delete(key);
      this.#log(replica.server.id, replica.partition).forgetRotten();
    }
    if (message.kind === "learn") {
      // §11.8: a restarted learner may repeat a round that it had completed, and then refuses its promotion.
      const key = `${replica.server.id} ${replica.partition}`;
      const { incarnation, signature } = message.body;
      const completed = this.#learned.get(key);
      if (completed?.signature === signature && completed.incarnation < incarnation) {
        this.#lostLearned.add(key);
      }
    }
    if (message.kind === "rejoinReply" && message.body.accepted) {
      // From now on only what the member says again counts.
      this.#log(effect.to, replica.partition).forgetRotten();
    }
    if (message.kind !== "prepareAck" || message.body.error !== Err.OK) return;
    // S5: an ack is a promise that survives: ballot and mutations are durable, without a hole.
    const { ballot, decree } = message.body;
    // No safety rests on an ack of what this replica knows to be committed.
    if (decree <= replica.core.committed) return;
    const log = this.#log(replica.server.id, replica.partition);
    const details = () => ({ node: replica.server.id, ballot, decree, log: log.describe() });
    if (log.ballot < ballot) {
      throw new Violation("S5", "Acknowledged under a ballot that is not durable", details());
    }
    for (let d = replica.core.committed + 1; d <= decree; d++) {
      if (log.get(d)?.ballot !== ballot) {
        throw new Violation(
          "S5",
          `Acknowledged decree ${d}, which the log does not hold`,
          details(),
        );
      }
    }
  }

  #commitsSeen(ghost: PartitionGhost, replica: WatchedReplica): void {
    const { core } = replica;
    const from = Math.max(replica.commitsChecked, ghost.first);
    const to = core.committed;
    // A learner counts only what is applied: what it knew committed comes again from its primary.
    if (to < replica.commitsChecked && core.status !== "learner") {
      throw new Violation("S4", "The commit point went back", {
        node: replica.server.id,
        from,
        to,
      });
    }
    for (let decree = from + 1; decree <= to; decree++) {
      const own = this.#log(replica.server.id, replica.partition).get(decree);
      const isFirst = ghost.committing(replica, decree, own?.payload);
      if (isFirst) this.#checkMembersHold(ghost, replica, decree);
    }
    replica.commitsChecked = to;
  }

  /** S3: at its first commit, every member of the ballot's configuration holds the mutation durably. */
  #checkMembersHold(ghost: PartitionGhost, replica: WatchedReplica, decree: number): void {
    const { ballot } = replica.core;
    const config = ghost.configs.get(ballot);
    const payload = ghost.commits.get(decree)!.payload;
    if (config === undefined) {
      throw new Violation("S1", "A commit at a ballot that was never stored", { ballot, decree });
    }
    for (const node of [config.primary, ...config.secondaries]) {
      const log = this.#log(node, replica.partition);
      if (log.holds(decree, payload) || log.hasRotted(decree, payload)) continue;
      if (this.#lost.has(`${node} ${replica.partition}`)) continue;
      throw new Violation("S3", "Committed before every member holds it", {
        partition: formatPartition(replica.partition),
        decree,
        ballot,
        node,
        log: log.describe(),
      });
    }
  }

  /** Records became durable on a server. */
  logDurable(node: NodeId, records: readonly LogRecord[]): void {
    for (const record of records) this.#log(node, record.partition).add(record);
  }

  /** A checkpoint is durable. */
  checkpointed(replica: WatchedReplica, decree: number): void {
    this.onMoment?.(replica.server.id, "checkpoint");
    if (decree > replica.core.applied) {
      throw new Violation("S12", "Durable is ahead of applied", { decree });
    }
  }

  /** An image replaced a replica's state. */
  installed(
    replica: WatchedReplica,
    decree: number,
    manifest: { readonly ballot: number; readonly generation: number },
  ): void {
    const { ballot, generation } = manifest;
    this.onMoment?.(replica.server.id, "image");
    this.#log(replica.server.id, replica.partition).reset(decree, ballot, generation);
    this.images.set(`${replica.server.id} ${replica.partition}`, decree);
    replica.commitsChecked = decree;
    const ghost = this.ghost(replica.partition);
    replica.engineAhead = Math.max(decree, ghost.engineAhead);
    ghost.reached.set(replica.server.id, decree);
  }

  /** S10: what a server opens from its disk, against what it had made durable. */
  opened(
    server: WatchedServer,
    partition: PartitionId,
    state: RecoveredState,
    condemned: string | undefined,
    generation: number,
  ): void {
    const { id: node, isDamaged } = server;
    const isJudged = this.#fsync && !isDamaged;
    const log = this.#log(node, partition);
    this.#lost.delete(`${node} ${partition}`);
    if (condemned !== undefined) {
      // A learner may have cut its log below what its engine holds already; no server counts on it yet.
      const config = this.ghost(partition).newestConfig;
      if (!isJudged || config === undefined || !membersOf(config).includes(node)) return;
      throw new Violation("S12", `Durable state was lost: ${condemned}`, { node, partition });
    }
    // Flipped bits cost the replica, or show. Only what nothing proves was ever there may be gone, and it knows.
    const isOlder = server.rotten === "older";
    // What it said of its rows may reach meta after they went.
    const key = `${node} ${partition}`;
    if (isOlder && this.#learned.delete(key)) this.#lostLearned.add(key);
    const mayLack = isOlder || (server.rotten === "tail" && state.tornTail === true);
    if (this.#fsync && (!isDamaged || (server.rotten !== undefined && !mayLack))) {
      log.checkRecovered(node, state);
    }
    // Without fsync a power failure may take acknowledged writes, but the replica must know that (§12.5).
    log.wasDoubted ||= isDamaged || state.mayLack === true || state.tornTail === true;
    if (!this.#fsync && !log.wasDoubted) log.checkRecovered(node, state);
    // An image may have been installed durably in the moment the process ended, unheard.
    log.generation = generation;
    if (isOlder) log.goBack(state.applied);
    log.restore(state, this.#fsync, mayLack);
  }

  /** No copy is left of a partition, and an operator lets it begin with nothing. */
  renew(partition: PartitionId): void {
    const { configs } = this.ghost(partition);
    this.#ghosts.delete(partition);
    const ghost = this.ghost(partition);
    for (const config of configs.values()) ghost.stored(config);
    for (const node of this.machines.keys()) this.images.delete(`${node} ${partition}`);
    this.hasRenewed = true;
  }

  /** A process ended. */
  crashed(_node: NodeId): void {
    this.#count("crash");
  }

  /** A replica's files are gone; `damaged`: by a fault of the disk, which the budget of faults allows. */
  forgotten(node: NodeId, partition: PartitionId, damaged: boolean): void {
    const key = `${node} ${partition}`;
    this.#held.delete(key);
    if (!damaged) return;
    this.#lost.add(key);
    if (this.#learned.delete(key)) this.#lostLearned.add(key);
  }

  /** The disk of a server became an older copy: of a child that was cut since it knows nothing. */
  wentBack(node: NodeId): void {
    this.#wentBack.add(node);
  }

  /** Whether a fault of the disk ever took this replica. */
  hasLost(node: NodeId, partition: PartitionId): boolean {
    return this.#lost.has(`${node} ${partition}`);
  }

  /** Whether a damaged copy has left others behind. */
  #gaveWay({ server, partition, core }: WatchedReplica): boolean {
    if (core.damage === undefined) return false;
    return [...this.ghost(partition).configs.values()].some((config) => {
      const members = membersOf(config);
      return config.ballot >= core.ballot && members.length > 0 && !members.includes(server.id);
    });
  }

  /** S14: only an injected fault may damage a replica. */
  #closed(
    replica: WatchedReplica,
    { ahead, reason }: Extract<ReplicaEffect, { kind: "close" }>,
  ): void {
    this.#count(ahead ? "close.ahead" : "close.damaged");
    if (replica.server.isDamaged) return;
    // Without fsync its partition may go on with what the power has left to others.
    if (ahead && !this.#fsync) return;
    if (this.#gaveWay(replica)) return this.#count("close.harmed");
    throw new Violation("S14", "A replica condemned itself without a fault of its disk", {
      node: replica.server.id,
      partition: formatPartition(replica.partition),
      reason,
    });
  }

  /** Meta's store holds a new configuration. */
  configStored(config: PartitionConfig): void {
    this.#divided(config);
    this.splits.configStored(config);
    const ghost = this.ghost(config.partition);
    const before = ghost.newestConfig;
    // An operator who gives rows up takes out all members that are gone.
    const isGivenUp = this.hasRenewed && config.primary === "" && config.secondaries.length === 0;
    const change = checkConfigStep(isGivenUp ? undefined : before, config);
    ghost.stored(config);
    if (change.promoted !== undefined && before !== undefined && before.primary !== "") {
      // S11: who becomes a member holds everything the primary has committed.
      const log = this.#log(change.promoted, config.partition);
      for (let d = ghost.first + 1; d <= ghost.committedMax; d++) {
        // Its word may still be on its way when its disk takes it, and a new replica is made.
        const key = `${change.promoted} ${config.partition}`;
        const isLost = this.#lost.has(key) || this.#lostLearned.has(key);
        // §11.8: a learner whose log lost its end after it reported being complete must rejoin, as a member would.
        const { payload } = ghost.commits.get(d)!;
        if (!isLost && !log.holds(d, payload) && !log.hasRotted(d, payload)) {
          throw new Violation("S11", "A learner was promoted with a hole", {
            node: change.promoted,
            decree: d,
            log: log.describe(),
          });
        }
      }
    }
    if (change.deposed !== undefined) this.#checkDead(change.deposed, config);
    for (const [node, { process }] of config.primary === "" ? [] : this.machines) {
      if (node === config.primary || process?.servesInOutage?.(config.partition) !== true) continue;
      throw new Violation("S13", "A primary was replaced while its group lease holds", { node });
    }
  }

  /** A partition has become two: its own configuration and that of the child come in one group, in any order. */
  #divided(config: PartitionConfig): void {
    const { partition, count } = config;
    const index = indexOf(partition);
    if (count === 0 || this.#ghosts.get(partition)?.count === count) return;
    const parent = partitionId(tableOf(partition), index % (count / 2));
    const ghost = this.ghost(parent);
    if (ghost.newestConfig === undefined || ghost.count === count) return;
    this.#add(parent + count / 2, ghost.divide(indexOf(parent), count));
    this.onDivided?.(parent, parent + count / 2);
    this.#count("split.stored");
    for (const node of this.#fsync ? membersOf(config) : []) {
      const machine = this.machines.get(node);
      const isHarmed = machine === undefined || machine.disk.poisoned || this.#lost.size > 0 ||
        machine.disk.rotten !== undefined || this.#wentBack.has(node);
      if (!isHarmed) this.splits.childStored(parent + count / 2, machine);
    }
  }

  /** S13: who is declared dead cannot serve any more. */
  #checkDead(node: NodeId, config: PartitionConfig): void {
    const process = this.machines.get(node)?.process;
    const replica = process?.replica(config.partition);
    // Who asked for it stopped serving before; who lost contact serves again only after a config sync.
    if (process === undefined || replica?.core.status !== "primary" || !process.holdsLease) return;
    throw new Violation("S13", "A primary was deposed while its lease holds", {
      node,
      ballot: config.ballot,
    });
  }

  /** S1: a configuration reached a server. */
  configSeen(config: PartitionConfig | undefined): void {
    // The primary of its parent serves a child before its birth.
    if (config === undefined || config.ballot === 0) return;
    const ghost = this.ghost(config.partition);
    ghost.configSeen(config);
    const child = this.#ghosts.get(config.partition + ghost.count / 2);
    if (ghost.count === config.count && indexOf(config.partition) < ghost.count / 2) {
      if (child?.newestConfig !== undefined) return;
      throw new Violation("S17", "Half of a split is stored", { config });
    }
  }

  /** A server answered a read. */
  readServed(replica: WatchedReplica, key: string, value: Uint8Array | undefined): void {
    const ghost = this.ghost(replica.partition);
    if (ghost.count === 0) return ghost.readServed(replica, key, value);
    const index = indexOf(replica.partition);
    if (ownsKey(keyBytes(key), index, ghost.count)) return ghost.readServed(replica, key, value);
    // S17: the parent may not have heard yet that it is two, as long as the child has done nothing.
    const child = this.ghost(replica.partition + ghost.count / 2);
    if (!ghost.isOf(replica) && child.committedMax === child.first) {
      return this.#count("split.readBefore");
    }
    throw new Violation("S17", "Two partitions answer for one key", {
      node: replica.server.id,
      partition: formatPartition(replica.partition),
      key,
    });
  }

  #answered(
    ghost: PartitionGhost,
    replica: WatchedReplica,
    effect: Extract<ReplicaEffect, { kind: "reply" }>,
  ): void {
    const op = this.#asked.get(effect.token as object)!;
    if (effect.error === Err.OK) ghost.answeredOk(replica, effect.decree);
    else if (adviceOf(effect.error) !== "unknownOutcome") ghost.answeredNotDone(op, effect.error);
  }
}
