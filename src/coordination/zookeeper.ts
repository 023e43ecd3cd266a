// Meta's store and election in ZooKeeper, for several meta servers. A row of sessions (zookeeper_session.ts):
// when one ends, its reign is reported lost first, then a new session queues again; no session outlives its
// reign's end. Invariant: a write goes out only through the session that won the reign it names. Layout below
// the root: `lock` the queue, `epoch` whose version counts the reigns, `state` the tree. See docs/internals/meta.md,
// "ZooKeeper".

import { sleep } from "../base/async.ts";
import { backoffMs, type Clock, systemClock } from "../base/clock.ts";
import type { LogCallback } from "../observe/logger.ts";
import {
  type Coordinator,
  CoordinatorError,
  type LeadershipEvent,
  type StoredNode,
  type StoreOp,
} from "./coordinator.ts";
import type { Lives } from "./leader_watch.ts";
import { parseZooKeeperAddress } from "./zookeeper_address.ts";
import type { ZkSecurity } from "./zookeeper_connection.ts";
import type { ZkResolver } from "./zookeeper_members.ts";
import { type SessionSettings, ZooKeeperSession } from "./zookeeper_session.ts";

/** Options of {@link ZooKeeperCoordinator}. */
export interface ZooKeeperOptions {
  /** "zookeeper://host:port,host:port/root"; the root is made if it does not exist. */
  readonly address: string;
  /** Session timeout asked of the store, ms: how long a silent leader stays leader. @default 4_000 */
  readonly sessionMs?: number;
  /** The log warns of a longer session, which the store may give whatever was asked. @default Infinity */
  readonly sessionMsMax?: number;
  /**
   * Tells of the ends of candidates' processes: a leader that has ended is replaced without waiting for the end of its
   * session. @default the end of the session is waited for
   */
  readonly lives?: Lives;
  /** @default plaintext, and nodes that anybody may access */
  readonly security?: ZkSecurity;
  /** @default the system's resolver */
  readonly resolve?: ZkResolver;
  readonly clock?: Clock;
  readonly log?: LogCallback;
}

const DEFAULTS = { sessionMs: 4_000, sessionMsMax: Infinity, clock: systemClock, log: () => {} };
/** Pause before a new session; doubles while sessions end before they bring an election's result. */
const RESTART_MIN_MS = 50;
const RESTART_MAX_MS = 5000;

interface Campaign {
  readonly name: string;
  readonly onEvent: (event: LeadershipEvent) => void;
}

/** See the file comment. */
export class ZooKeeperCoordinator implements Coordinator {
  readonly description: string;
  readonly #options: SessionSettings;
  /** The newest session; replaced when it ends. */
  #session: ZooKeeperSession;
  #restartTimer: ReturnType<typeof setTimeout> | undefined;
  #restarts = 0;
  /** Sessions on their way out. */
  readonly #ending = new Set<Promise<void>>();
  #campaign: Campaign | undefined;
  /** The leader that the last event named, "" if none. */
  #leader = "";
  #isLeading = false;
  /** What the other candidates are told. */
  #told = 0;
  /** Reads wait for it; aborted when there is a session, or when there never will be. */
  #waiting = new AbortController();
  #closed = false;

  /**
   * Begins to connect, and tries for ever; until it succeeds, calls fail with `unknown` after a session's time.
   *
   * @throws {Error} If the address is none.
   */
  constructor(options: ZooKeeperOptions) {
    this.description = options.address;
    this.#options = { ...DEFAULTS, ...options, ...parseZooKeeperAddress(options.address) };
    this.#session = this.#openSession();
  }

  async get(path: string): Promise<StoredNode | undefined> {
    return (await this.getAll([path]))[0];
  }

  getAll(paths: readonly string[]): Promise<(StoredNode | undefined)[]> {
    return this.#read(async (session) => {
      const nodes = await session.getAll(paths.map((path) => this.#inside(path)));
      return nodes.map((node, i) => node && { ...node, path: paths[i]! });
    });
  }

  children(path: string): Promise<string[]> {
    return this.#read((session) => session.children(this.#inside(path)));
  }

  async multi(ops: readonly StoreOp[], epoch: number): Promise<number[]> {
    this.#refuseIfClosed();
    for (const op of ops) checkPath(op);
    const session = this.#session;
    if (epoch === 0 || session.epoch !== epoch) {
      const now = session.epoch === 0
        ? "this process is not the leader"
        : `the current epoch is ${session.epoch}`;
      throw new CoordinatorError("notLeader", `The write belongs to epoch ${epoch}: ${now}`);
    }
    let versions: number[] | undefined;
    try {
      versions = await session.write(ops.map((op) => ({ ...op, path: this.#inside(op.path) })));
    } catch (error) {
      throw coordinatorError(error);
    }
    if (versions !== undefined) return versions;
    throw new CoordinatorError("notLeader", `Epoch ${epoch} is over: a newer one has begun`);
  }

  campaign(name: string, onEvent: (event: LeadershipEvent) => void): void {
    if (this.#closed) return;
    const previous = this.#campaign;
    this.#campaign = { name, onEvent };
    if (previous !== undefined) {
      // The place in the queue, or the reign, belongs to the old session.
      this.#isLeading = false;
      previous.onEvent({
        kind: "lost",
        reason: "A newer election campaign started on the same metadata store",
      });
      this.#retire(this.#session, "A newer election campaign started");
      this.#restart();
    } else if (this.#session.isReady) this.#session.campaign(name);
  }

  candidates(): Promise<string[]> {
    return this.#read((session) => session.candidates());
  }

  tellRivals(number: number): void {
    this.#told = number;
    if (this.#session.isReady) void this.#session.rivals.tell(number);
  }

  askRivals(): Promise<number> {
    return this.#read((session) => session.rivals.most());
  }

  giveWay(): void {
    if (!this.#closed) this.#onEnd(this.#session, "Leadership was yielded to another candidate");
  }

  leaderUntil(): number {
    return this.#session.leaderUntil();
  }

  async close(): Promise<void> {
    if (!this.#closed) {
      this.#closed = true;
      this.#campaign = undefined;
      clearTimeout(this.#restartTimer);
      this.#retire(this.#session, "The coordinator was closed");
      this.#waiting.abort();
    }
    await Promise.all(this.#ending);
  }

  #openSession(): ZooKeeperSession {
    const session: ZooKeeperSession = new ZooKeeperSession({
      ...this.#options,
      onReady: () => {
        this.#waiting.abort();
        this.#waiting = new AbortController();
        void session.rivals.tell(this.#told);
        if (this.#campaign !== undefined) session.campaign(this.#campaign.name);
      },
      onElected: (epoch) => {
        this.#restarts = 0;
        this.#isLeading = true;
        this.#leader = "";
        this.#campaign!.onEvent({ kind: "elected", epoch });
      },
      onFollowing: (leader) => {
        this.#restarts = 0;
        this.#follow(leader);
      },
      onEnd: (reason) => this.#onEnd(session, reason),
    });
    return session;
  }

  #onEnd(session: ZooKeeperSession, reason: string): void {
    this.#options.log("warn", "ZooKeeper session ended", { reason });
    this.#retire(session, reason);
    this.#restart();
    const campaign = this.#campaign;
    if (campaign === undefined) return;
    if (this.#isLeading) {
      this.#isLeading = false;
      campaign.onEvent({ kind: "lost", reason });
    } else this.#follow("");
  }

  #follow(leader: string): void {
    if (leader === this.#leader) return;
    this.#leader = leader;
    this.#campaign?.onEvent({ kind: "following", leader });
  }

  #retire(session: ZooKeeperSession, reason: string): void {
    const ending: Promise<void> = session.close(reason).finally(() => this.#ending.delete(ending));
    this.#ending.add(ending);
  }

  #restart(): void {
    clearTimeout(this.#restartTimer);
    const pauseMs = backoffMs(this.#restarts++, RESTART_MIN_MS, RESTART_MAX_MS);
    this.#restartTimer = setTimeout(() => this.#session = this.#openSession(), pauseMs);
  }

  async #read<T>(read: (session: ZooKeeperSession) => Promise<T>): Promise<T> {
    this.#refuseIfClosed();
    try {
      return await read(await this.#readySession());
    } catch (error) {
      this.#refuseIfClosed();
      throw coordinatorError(error);
    }
  }

  /** Waits for a session, no longer than one would live. */
  async #readySession(): Promise<ZooKeeperSession> {
    const { clock, sessionMs } = this.#options;
    const until = clock.now().mono + sessionMs;
    while (!this.#session.isReady) {
      const leftMs = until - clock.now().mono;
      if (leftMs <= 0) throw new CoordinatorError("unknown", "ZooKeeper cannot be reached");
      await sleep(Math.ceil(leftMs), this.#waiting.signal);
      this.#refuseIfClosed();
    }
    return this.#session;
  }

  #refuseIfClosed(): void {
    if (this.#closed) throw new CoordinatorError("closed", "The metadata store is closed");
  }

  #inside(path: string): string {
    return `${this.#options.root}/state${path === "/" ? "" : path}`;
  }
}

/** What the tree's own rules forbid and ZooKeeper would see differently: our "/" is no root of its tree. */
function checkPath({ op, path }: StoreOp): void {
  if (op === "delete" && path === "/") {
    throw new CoordinatorError("notEmpty", `Cannot change "/": it is the root`);
  }
  if (path !== "/" && !/^(\/[^/]+)+$/.test(path)) {
    throw new CoordinatorError("noNode", `Cannot change "${path}": it is not an absolute path`);
  }
}

function coordinatorError(error: unknown): CoordinatorError {
  if (error instanceof CoordinatorError) return error;
  return new CoordinatorError("unknown", "The metadata store failed", { cause: error });
}
