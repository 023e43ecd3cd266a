// Performs the effects of MetaCore on a real machine: the store, the network, one timer.
// Invariants: events enter the core one at a time and its effects are performed in order; the core
// hears of a changed leadership deadline before anything else; nothing here decides. See
// docs/internals/meta.md.

import { sleep } from "../../src/base/async.ts";
import { longTurns } from "../../src/observe/long_turns.ts";
import type { Clock } from "../../src/base/clock.ts";
import { CLOCK_EVENTS } from "../../src/base/cluster_time.ts";
import { Err, messageOf, StoreError } from "../../src/base/errors.ts";
import {
  type Coordinator,
  CoordinatorError,
  type LeadershipEvent,
  type StoredNode,
} from "../../src/coordination/coordinator.ts";
import type { Logger, LogLevel } from "../../src/observe/logger.ts";
import type {
  MetaEffect,
  MetaEvent,
  MetaNote,
  MetaRequest,
  StoreChange,
  StoreResult,
} from "../../src/meta/state/io.ts";
import type { MetaCore } from "../../src/meta/meta.ts";
import { CLUSTER_PATH, ownerMismatch, TABLES_PATH } from "../../src/meta/state/stored.ts";
import { encodeState } from "./state_file.ts";
import { readStableTree, readTree } from "./state_tree.ts";
import { everyBeat } from "../../src/runtime/beat.ts";
import type { IncomingCall, RpcClient } from "../../src/rpc/contract.ts";
import type { EndedProcess, Lives } from "../../src/rpc/life_watch.ts";
import { type Scheduler, schedulerOf } from "../../src/runtime/scheduler.ts";
import { afterSocketPoll } from "../../src/runtime/socket_poll.ts";
import { ConfigProposal } from "../../src/schema/messages/meta_rpc.ts";
import { reportFailure } from "../../src/observe/background.ts";
import { StoreWatch } from "./store_watch.ts";
import { tooOld } from "../../src/schema/cluster_version.ts";

/** The core's beat, ms. */
const TICK_MS = 100;
const STORE_CHECK_MS = 1000;
/** Servers whose processes are watched from one beat on: each takes a connection, and there may be a thousand. */
const WATCHES_PER_TICK = 25;
/** How often a tree without the cluster's own node is read again before it is refused. */
const HALF_MAX = 20;
/** Pause before the tree is read again after a failure, ms. */
const LOAD_RETRY_MS = 500;

/** Receives the notes of the core. */
export type OnNote = (event: MetaNote, details: Readonly<Record<string, unknown>>) => void;

/** What a driver works with. */
export interface MetaDriverOptions {
  readonly core: MetaCore;
  readonly coordinator: Coordinator;
  readonly client: RpcClient;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Tells of the ends of processes. @default a server that is silent for the grace is dead */
  readonly lives?: Lives | undefined;
  /** This process cannot go on: its store failed, or another process wrote into it. */
  readonly onFatal: (reason: string) => void;
  /** Something happened inside the core. */
  readonly onNote?: OnNote | undefined;
}

/** See the file comment. */
export class MetaDriver {
  readonly #options: MetaDriverOptions;
  readonly #inbox: MetaEvent[] = [];
  #head = 0;
  #draining = false;
  #leaderUntil = -Infinity;
  /** Ends the watch over each server's process. */
  readonly #watched = new Map<string, () => void>();
  /** The reign the tree is being read for; 0 = none. */
  #epoch = 0;
  readonly #scheduler: Scheduler;
  #stopTicking: () => void = () => {};
  readonly #storeWatch = new StoreWatch();
  #storeCheckedAt = -Infinity;
  #resigned = false;
  #isFollowing = false;
  #closed = false;

  constructor(options: MetaDriverOptions) {
    this.#options = options;
    this.#scheduler = schedulerOf(options.clock);
    // Failover waits for the leader's long work, so this thread does not rest between slices.
    this.#scheduler.nextIteration = afterSocketPoll;
  }

  get core(): MetaCore {
    return this.#options.core;
  }

  /** Joins the election under `name` (host:port) and begins to tick. */
  start(name: string): void {
    this.#options.coordinator.campaign(name, (event) => this.#onLeadership(event));
    this.#stopTicking = everyBeat(TICK_MS, () => {
      this.deliver({ kind: "tick" });
      this.#watchLives();
      this.#checkStoreHealth();
    });
  }

  #checkStoreHealth(): void {
    const { clock, coordinator } = this.#options;
    const now = clock.now().mono;
    if (now - this.#storeCheckedAt < STORE_CHECK_MS) return;
    this.#storeCheckedAt = now;
    const problem = this.#storeWatch.problem(coordinator.checkSpace?.() ?? "enough", now);
    this.deliver({ kind: "storeProblem", problem });
  }

  /** Gives up the leadership and joins no election any more: requests are still answered, by "not I". */
  resign(): void {
    this.#stopTicking();
    this.#epoch = 0;
    this.deliver({ kind: "lost", reason: "The server is stopping" });
    this.#watchLives();
    this.#resigned = true;
  }

  /** Stops; what is still running is ignored. The coordinator stays open. */
  stop(): void {
    this.#closed = true;
    this.#stopTicking();
  }

  /** Hands a request to the core; the call is answered now, later or never. */
  request(request: MetaRequest, call: IncomingCall<never>): void {
    this.deliver({ kind: "request", token: call, request });
  }

  /** Pieces of the text of the state as it is stored at one moment. @throws {StoreError} If this process does not lead. */
  async exportState(): Promise<string[]> {
    const { core, coordinator, clock } = this.#options;
    if (core.role !== "leading") throw new StoreError(Err.FORWARD_TO_OTHERS, core.leader);
    const nodes = await readStableTree(coordinator);
    const exportedAt = new Date(core.clocks.time.read(clock.now()).wall).toISOString();
    return await encodeState({ cluster: core.cluster, exportedAt, nodes });
  }

  /** Gives the core an event, after those that are already waiting. */
  deliver(event: MetaEvent): void {
    if (this.#closed) return;
    this.#inbox.push(event);
    if (this.#draining) return;
    this.#draining = true;
    try {
      while (this.#head < this.#inbox.length) this.#step(this.#inbox[this.#head++]!);
    } catch (error) {
      // A broken invariant: nothing this core says can be trusted any more.
      this.#options.logger.error("Meta core failed", { error });
      this.stop();
      this.#options.onFatal("Internal error; see the server's log");
    } finally {
      this.#inbox.length = 0;
      this.#head = 0;
      this.#draining = false;
    }
  }

  #step(event: MetaEvent): void {
    const { core, clock, coordinator } = this.#options;
    const now = clock.now();
    const effects: MetaEffect[] = [];
    const until = coordinator.leaderUntil();
    if (until !== this.#leaderUntil) {
      this.#leaderUntil = until;
      core.step({ kind: "leaderUntil", mono: until }, now, effects);
    }
    core.step(event, now, effects);
    for (const effect of effects) this.#perform(effect);
    longTurns.took("decisions", now.mono, clock.now().mono);
  }

  /** Watches the processes of all servers that this leader takes for alive, and no others. */
  #watchLives(): void {
    const { core, lives } = this.#options;
    if (lives === undefined) return;
    for (const [node, stop] of this.#watched) {
      if (core.reign?.detector.isAlive(node) === true) continue;
      stop();
      this.#watched.delete(node);
    }
    let room = WATCHES_PER_TICK;
    for (const { node, alive } of core.reign?.detector.nodes ?? []) {
      if (!alive || this.#watched.has(node)) continue;
      if (room-- === 0) return;
      const onEnded = (ended: EndedProcess) => this.deliver({ kind: "ended", node, ...ended });
      this.#watched.set(node, lives.watch(node, onEnded));
    }
  }

  #perform(effect: MetaEffect): void {
    const { coordinator } = this.#options;
    switch (effect.kind) {
      case "load":
        this.#epoch = effect.epoch;
        return void this.#load(effect.epoch);
      case "store":
        return void this.#store(effect.write, effect.changes, effect.epoch);
      case "readBack":
        return void this.#readBack(effect.write, effect.paths);
      case "tellRivals":
        return coordinator.tellRivals?.(effect.servers);
      case "askRivals":
        // The next question comes soon.
        return void coordinator.askRivals?.().then(
          (servers) => this.deliver({ kind: "rivals", servers }),
          (error) => reportFailure("ask_rivals", error, [(one) => one instanceof CoordinatorError]),
        );
      case "giveWay":
        return coordinator.giveWay?.();
      case "goOn":
        return this.#scheduler.defer("maintenance", () => this.deliver({ kind: "goOn" }));
      case "send":
        return this.#options.client.send(effect.to, ConfigProposal, effect.message);
      case "reply":
        return (effect.token as IncomingCall<unknown>).reply(effect.response);
      case "fail":
        return (effect.token as IncomingCall<unknown>).fail(effect.error, effect.detail);
      case "abdicate":
        this.#options.logger.error("Meta server cannot continue", { reason: effect.reason });
        return this.#options.onFatal(effect.reason);
      case "note": {
        const [level, message] = NOTES[effect.event];
        this.#options.onNote?.(effect.event, effect.details);
        return this.#options.logger[level](message, effect.details);
      }
    }
  }

  #onLeadership(event: LeadershipEvent): void {
    if (this.#closed || this.#resigned) return;
    this.#options.logger.info("Leadership changed", { ...event });
    if (event.kind !== "elected") this.#epoch = 0;
    this.deliver(event);
    if (event.kind === "lost") void this.#checkStore(event.reason);
    this.#isFollowing = event.kind === "following";
    if (this.#isFollowing) void this.#checkOwner();
  }

  /** Two clusters on one store: the second one hears it now, and not when the leader of the first has died. */
  async #checkOwner(): Promise<void> {
    const { coordinator, core, logger, onFatal } = this.#options;
    while (this.#isFollowing && !this.#closed) {
      const node = await coordinator.get(CLUSTER_PATH).catch(() => undefined);
      if (node !== undefined) {
        const reason = ownerMismatch(node.value, core.cluster);
        if (reason === undefined || this.#closed) return;
        logger.error("Meta server cannot continue", { reason });
        return onFatal(reason);
      }
      // The leader has only begun, or the store does not answer.
      await sleep(LOAD_RETRY_MS);
    }
  }

  /** A store that refuses even reads will never elect anybody again. */
  async #checkStore(reason: string): Promise<void> {
    try {
      await this.#options.coordinator.get(TABLES_PATH);
    } catch (error) {
      const isOver = error instanceof CoordinatorError && error.kind === "closed";
      if (isOver && !this.#closed) this.#options.onFatal(reason);
    }
  }

  async #store(write: number, changes: readonly StoreChange[], epoch: number): Promise<void> {
    let result: StoreResult;
    this.#storeWatch.sent(this.#options.clock.now().mono);
    try {
      const versions = await this.#options.coordinator.multi(changes, epoch);
      result = { kind: "done", versions };
    } catch (error) {
      result = resultOf(error);
    }
    this.#storeWatch.finished(result, this.#options.clock.now().mono);
    const take = () => this.deliver({ kind: "stored", write, result });
    // ZooKeeper confirms a hundred writes at a time, and each causes up to 1 ms of work.
    if (this.#scheduler.tryStart("request")) take();
    else this.#scheduler.defer("request", take);
  }

  async #readBack(write: number, paths: readonly string[]): Promise<void> {
    let nodes: (StoredNode | undefined)[] | undefined;
    try {
      nodes = await Promise.all(paths.map((path) => this.#options.coordinator.get(path)));
    } catch (error) {
      this.#options.logger.warn("Cannot read the metadata store", { error });
    }
    this.deliver({ kind: "readBack", write, nodes });
  }

  async #load(epoch: number): Promise<void> {
    for (let half = 0; !this.#closed && this.#epoch === epoch;) {
      try {
        const nodes = await readTree(this.#options.coordinator);
        // The root is being deleted, or an import runs: soon it is one thing or the other.
        if (isHalf(nodes) && half++ < HALF_MAX) throw new Error("The metadata tree is incomplete");
        return this.deliver({ kind: "loaded", epoch, nodes, newName: crypto.randomUUID() });
      } catch (error) {
        this.#options.logger.warn("Cannot read the metadata store", { error });
        await sleep(LOAD_RETRY_MS);
      }
    }
  }
}

function isHalf(nodes: readonly StoredNode[]): boolean {
  return nodes.length > 0 && !nodes.some(({ path }) => path === CLUSTER_PATH);
}

/** What a failed write means. Whatever is not certainly refused may have happened. */
export function resultOf(error: unknown): StoreResult {
  const reason = messageOf(error);
  if (!(error instanceof CoordinatorError) || error.kind === "unknown") {
    return { kind: "unknown", reason };
  }
  return { kind: error.kind === "refused" ? "denied" : "refused", reason };
}

const NOTES: Readonly<Record<MetaNote, readonly [LogLevel, string]>> = {
  ...CLOCK_EVENTS,
  leading: ["info", "Leading"],
  stopped: ["warn", "Stopped leading"],
  nodeAlive: ["info", "Server is alive"],
  nodeDead: ["warn", "Server is dead"],
  nodeLeft: ["info", "Server shut down gracefully"],
  nodeRestarted: ["info", "Server restarted"],
  detectorPaused: [
    "warn",
    "This process was paused; missed heartbeats are not counted against servers",
  ],
  staleBeacon: ["warn", "Ignored a heartbeat from an older process"],
  config: ["info", "Configuration changed"],
  split: ["info", "Partition split"],
  refusedChange: ["warn", "Requested configuration rejected"],
  cutOff: ["warn", "A primary cannot reach any of its live members; choosing another primary"],
  unknownReplica: ["warn", "Server stores a partition that does not exist"],
  oldStore: [
    "error",
    "Server has seen newer metadata, so this metadata store is an outdated copy; restore the " +
    "newest one, or rebuild it",
  ],
  noCandidate: ["warn", "No server can become the partition's primary"],
  cureGivenUp: ["warn", "Proposal had no effect; trying another server"],
  storeUnknown: ["warn", "Outcome of a metadata write is unknown"],
  storeRefused: ["error", "The metadata store rejected a change"],
  table: ["info", "Table changed"],
  expiredEarly: [
    "warn",
    "A dropped table can no longer be recalled, because a disk is nearly full and retention-bytes is exceeded",
  ],
  level: ["info", "Function level changed"],
  balance: ["info", "Balancing"],
  drain: ["info", "Drained servers changed"],
  users: ["info", "Users changed"],
  foreignServer: [
    "error",
    "Server is not admitted because its data belongs to another metadata store; was the metadata " +
    "store lost?",
  ],
  oldServer: ["error", tooOld("A replica server")],
  notListed: ["warn", "Server is not in the allow list"],
  leaseTooLong: [
    "error",
    "Server is not admitted: its lease must be shorter than the meta server's grace period; " +
    "start both with the same settings",
  ],
  nodeUnstable: ["warn", "Server restarted too often and gets no new replicas for now"],
  nodeExcluded: ["warn", "Server is excluded; its primaries and replicas move to other servers"],
  nodeReadmitted: ["info", "Excluded server is readmitted"],
  nodeFenced: ["warn", "Excluded server did not hand over its primaries; its lease is not renewed"],
  blackList: ["info", "Blacklist changed"],
  clusters: ["info", "Known clusters changed"],
  newestStore: ["info", "No server has seen newer metadata; accepting changes"],
  recovery: ["warn", "Rebuilding tables from replica servers"],
  givesWay: ["warn", "Yielding leadership to a meta server that reaches more replica servers"],
};
