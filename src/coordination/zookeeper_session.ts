// One candidate's one ZooKeeper session: keeps it proven alive, queues for the lock, reigns, ends. Invariants:
// the lock and every write of a reign belong to this one session, which is never replaced behind the caller's
// back; no other candidate can be elected before `leaderUntil`; a reign that cannot be proven is over. docs/internals/meta.md,
// "ZooKeeper", tells why each of these holds.

import { assert } from "../base/assert.ts";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { type Clock, type Now, sleptMs } from "../base/clock.ts";
import { messageOf } from "../base/errors.ts";
import type { LogCallback } from "../observe/logger.ts";
import { CoordinatorError, failedWith, type StoredNode, type StoreOp } from "./coordinator.ts";
import { LeaderWatch, type LeaderWatchOptions, promiseOf } from "./leader_watch.ts";
import { Rivals } from "./rivals.ts";
import { SharedWrites } from "./shared_writes.ts";
import type { ZooKeeperAddress } from "./zookeeper_address.ts";
import { ZkClient } from "./zookeeper_client.ts";
import type { ZkSecurity } from "./zookeeper_connection.ts";
import { resultIf } from "./zookeeper_errors.ts";
import type { ZkResolver } from "./zookeeper_members.ts";

/** A reign ends when the store was not heard for this part of the session's length. (docs/internals/meta.md, "Leadership") */
const PROOF_PART = 2 / 3;
/** The store is asked this often, as a part of the session's length. */
const BEAT_PART = 1 / 6;
/** A server that does not answer for so long is left for another one, while there is time. */
const SILENCE_PART = 1 / 3;
/** A timer that runs late finds an answer still in the socket: the event loop reads that first, ms. */
const LAST_LOOK_MS = 50;
const TOO_LONG = "Replica servers may stop serving before a hung meta leader is replaced: lower " +
  "zookeeper-session, and ZooKeeper's tickTime to half of it, or raise lease and grace";
const NO_BYTES = new Uint8Array(0);

/** What all sessions of a candidate share. */
export interface SessionSettings extends ZooKeeperAddress {
  readonly sessionMs: number;
  readonly sessionMsMax: number;
  readonly security?: ZkSecurity | undefined;
  readonly resolve?: ZkResolver | undefined;
  readonly clock: Clock;
  readonly log: LogCallback;
  readonly lives?: LeaderWatchOptions["lives"];
}

/** What a session is opened with. */
export interface SessionOptions extends SessionSettings {
  /** The nodes below the root exist; reads and `campaign` work. */
  readonly onReady: () => void;
  readonly onElected: (epoch: number) => void;
  /** Who leads; "" if not yet known. */
  readonly onFollowing: (leader: string) => void;
  /** The session is over, and with it the reign. Called once; not after `close`. */
  readonly onEnd: (reason: string) => void;
}

/** See the file comment. */
export class ZooKeeperSession {
  readonly rivals: Rivals;
  readonly #options: SessionOptions;
  readonly #client: ZkClient;
  readonly #lockPath: string;
  readonly #epochPath: string;
  /** Own node in the queue, "" before, and its value. */
  #candidate = "";
  #name: Uint8Array = NO_BYTES;
  #epoch = 0;
  /** When the newest question that was answered was sent; undefined before a connection. */
  #provenAt: Now | undefined;
  #beatTimer: ReturnType<typeof setTimeout> | undefined;
  /** Questions that are not answered yet. */
  #asked = 0;
  /** When the server said something, or was asked after a pause, monotonic ms. */
  #heardAt = 0;
  #silenceTimer: ReturnType<typeof setTimeout> | undefined;
  #deadlineTimer: ReturnType<typeof setTimeout> | undefined;
  /** How long a reign lasts after a proof; never longer than what was promised to others. */
  #reignMs = Infinity;
  readonly #leaderWatch: LeaderWatch;
  readonly #writes = new SharedWrites((ops) => this.#writeGroup(ops));
  readonly #dialErrors = new Map<string, string>();
  #isReady = false;
  #isOver = false;
  /** A write may still be on its way to the server that answers reads. */
  #isUncertain = false;

  /** Connects; tries for ever until the session exists. */
  constructor(options: SessionOptions) {
    this.#options = options;
    this.#lockPath = `${options.root}/lock`;
    this.#epochPath = `${options.root}/epoch`;
    this.#client = new ZkClient({
      ...options,
      onConnected: (server) => this.#onConnected(server),
      onDisconnected: (server, reason) =>
        options.log("warn", "Connection to ZooKeeper lost", { server, reason }),
      onDialFailed: (server, reason) => {
        // Dialing is repeated every second, so each cause is logged once.
        if (this.#dialErrors.get(server) === reason) return;
        this.#dialErrors.set(server, reason);
        options.log("warn", "Cannot connect to ZooKeeper", { server, reason });
      },
      onHeard: () => this.#heardAt = this.#now().mono,
      onEnd: (reason) => this.#end(reason),
    });
    const { clock, log, lives } = options;
    const [client, signPath] = [this.#client, this.#lockPath];
    this.rivals = new Rivals(client, options.root, () => this.#isOver);
    this.#leaderWatch = new LeaderWatch({ client, signPath, clock, log, lives });
  }

  /** Whether reads and `campaign` work: from `onReady` to the end. */
  get isReady(): boolean {
    return this.#isReady && !this.#isOver;
  }

  /** The reign won in this session; 0 if none, or over. */
  get epoch(): number {
    return this.#epoch;
  }

  /** Monotonic ms before which the store cannot elect anybody else; -Infinity when not leading. */
  leaderUntil(): number {
    return this.#epoch === 0 ? -Infinity : this.#deadline();
  }

  /** Queues for the lock under `name`. Call once, when ready. */
  campaign(name: string): void {
    this.#queue(name).catch((error) => this.#end(`The election failed: ${messageOf(error)}`));
  }

  /** The nodes that exist, in the order of the paths. @throws {CoordinatorError} */
  async getAll(paths: readonly string[]): Promise<(StoredNode | undefined)[]> {
    await this.#settle();
    return await this.#client.getAll(paths);
  }

  /** Names of the children, sorted. @throws {CoordinatorError} */
  async children(path: string): Promise<string[]> {
    await this.#settle();
    return await this.#client.children(path);
  }

  /**
   * Applies all or nothing, in the name of the current reign.
   *
   * @returns The versions afterwards, or `undefined` if a newer reign has begun; then this one has ended.
   * @throws {CoordinatorError}
   */
  write(ops: readonly StoreOp[]): Promise<number[] | undefined> {
    return this.#writes.write(ops);
  }

  async #writeGroup(ops: readonly StoreOp[]): Promise<number[] | undefined> {
    if (this.#epoch === 0) return undefined;
    const fence = this.#fence();
    try {
      return (await this.#client.multi([...fence, ...ops])).slice(fence.length);
    } catch (error) {
      if (!(error instanceof CoordinatorError)) throw error;
      if (error.kind === "unknown") this.#isUncertain = true;
      if (error.opIndex < 0 || error.opIndex >= fence.length) throw error;
      this.#end("A newer epoch has begun, or the root was deleted");
      return undefined;
    }
  }

  /**
   * What must hold for everything this reign does: no newer one has begun, in this very tree. The number alone
   * would hold in a tree that was deleted and made anew as well.
   */
  #fence(): StoreOp[] {
    return [
      { op: "check", path: this.#candidate, version: -1 },
      { op: "check", path: this.#epochPath, version: this.#epoch },
      // Half a root that is being deleted is no store: the next session makes what is missing.
      { op: "check", path: `${this.#options.root}/state`, version: -1 },
    ];
  }

  /** Names of everybody in the queue. @throws {CoordinatorError} */
  async candidates(): Promise<string[]> {
    const nodes = await Promise.all((await this.#candidates()).map((at) => this.#client.get(at)));
    return nodes.filter((node) => node !== undefined).map(({ value }) => fromUtf8(value));
  }

  /** Ends the session, so that the next candidate leads at once. No event follows. */
  close(reason: string): Promise<void> {
    this.#isOver = true;
    this.#epoch = 0;
    clearTimeout(this.#beatTimer);
    clearTimeout(this.#silenceTimer);
    clearTimeout(this.#deadlineTimer);
    this.#leaderWatch.stop();
    return this.#client.end(reason);
  }

  #end(reason: string): void {
    if (this.#isOver) return;
    void this.close(reason);
    this.#options.onEnd(reason);
  }

  #now(): Now {
    return this.#options.clock.now();
  }

  // The store's clock goes on while this machine sleeps, and the monotonic one does not.
  #deadline(): number {
    const provenAt = this.#provenAt!;
    return provenAt.mono + this.#reignMs - sleptMs(this.#now(), provenAt);
  }

  #onConnected(server: string): void {
    const { sessionMs } = this.#client;
    const { log, sessionMsMax } = this.#options;
    this.#dialErrors.clear();
    log("info", "Connected to ZooKeeper", { server, sessionMs });
    this.#reignMs = Math.min(this.#reignMs, sessionMs * PROOF_PART);
    // The new member is not to blame for the silence of the previous one.
    this.#heardAt = this.#now().mono;
    // The heartbeats on the old connection are lost, and the next regular one may come after the deadline.
    if (this.#provenAt !== undefined) return void this.#beat();
    if (sessionMs > sessionMsMax) log("warn", TOO_LONG, { sessionMs, sessionMsMax });
    // Not a proof yet, but nothing relies on one before the election, which brings its own.
    this.#provenAt = this.#now();
    this.#watchDeadline();
    this.#beatLater();
    this.#prepare().catch((error) =>
      this.#end(`Cannot prepare "${this.#options.root}": ${messageOf(error)}`)
    );
  }

  async #prepare(): Promise<void> {
    const { root } = this.#options;
    const paths = [...root.matchAll(/\/[^/]+/g)].map(({ 0: part, index }) =>
      root.slice(0, index + part.length)
    );
    for (const path of [...paths, this.#lockPath, this.#epochPath, `${root}/state`]) {
      // Asked first: making what exists may not be permitted above the root.
      if (await this.#client.exists(path)) continue;
      // Other clusters, with other credentials, may keep their roots below the same parents.
      const isShared = path.length < root.length;
      await this.#client.create(path, NO_BYTES, false, isShared).catch(resultIf("nodeExists", ""));
    }
    if (this.#options.security?.credentials && await this.#client.isPublic(`${root}/state`)) {
      const text =
        "The nodes in ZooKeeper were created without credentials, so anyone can access them: set " +
        "their ACLs";
      this.#options.log("warn", text, { root });
    }
    if (this.#isOver) return;
    this.#isReady = true;
    this.#options.onReady();
  }

  async #queue(name: string): Promise<void> {
    // Never the same name twice: a tree that was deleted and made anew counts from 0 again, and this place must
    // not be taken for one in it.
    const path = `${this.#lockPath}/${crypto.randomUUID().slice(-12)}-`;
    this.#name = utf8(name);
    this.#candidate = await this.#client.create(path, this.#name, true);
    await this.#removeForerunners(name);
    let leaderKnown: string | undefined;
    while (!this.#isOver) {
      const queue = await this.#candidates();
      const place = queue.indexOf(this.#candidate);
      if (place < 0) throw new Error("This server's election node was deleted");
      if (place === 0) {
        this.#leaderWatch.stop();
        return await this.#reign(name);
      }
      const first = await this.#client.get(queue[0]!);
      const leader = first === undefined ? "" : fromUtf8(first.value);
      if (leader !== leaderKnown && !this.#isOver) this.#options.onFollowing(leader);
      leaderKnown = leader;
      if (!this.#isOver) this.#leaderWatch.watch(queue[0]!, leader);
      // The candidate ahead tells when it is our turn; the first one, when another candidate leads.
      await this.#oneGone(new Set([queue[0]!, queue[place - 1]!]));
    }
  }

  /** A node with our name in front is of an earlier session of ours, or of this server's last process. */
  async #removeForerunners(name: string): Promise<void> {
    for (const path of await this.#candidates()) {
      if (path === this.#candidate) return;
      const node = await this.#client.get(path);
      if (node === undefined || fromUtf8(node.value) !== name) continue;
      this.#options.log("info", "Removing an earlier candidate of this name", { path, name });
      await this.#client.remove(path).catch(resultIf("noNode", undefined));
    }
  }

  /** Everybody in the queue, first come first. */
  async #candidates(): Promise<string[]> {
    const names = await this.#client.children(this.#lockPath);
    const number = (name: string) => Number(name.slice(name.lastIndexOf("-") + 1));
    return names.toSorted((a, b) => number(a) - number(b))
      .map((name) => `${this.#lockPath}/${name}`);
  }

  async #oneGone(paths: ReadonlySet<string>): Promise<void> {
    let isOver = false;
    await new Promise<void>((resolve, reject) => {
      for (const path of paths) {
        // A leader's node changes with each of its signs of life.
        const look = () => {
          if (isOver) return;
          this.#client.exists(path, look).then((isThere) => isThere || resolve(), reject);
        };
        look();
      }
    });
    isOver = true;
  }

  async #reign(name: string): Promise<void> {
    const stored = await this.#client.get(this.#epochPath);
    const sentAt = this.#now();
    const [, epoch] = await this.#client.multi([
      { op: "check", path: this.#candidate, version: -1 },
      { op: "set", path: this.#epochPath, value: utf8(name), version: stored?.version ?? -1 },
      promiseOf(this.#lockPath, this.#candidate, this.#reignMs),
    ]);
    if (this.#isOver) return;
    assert(epoch! > 0, "A reign without a number", { epoch });
    this.#provenAt = sentAt;
    this.#epoch = epoch!;
    this.#options.onElected(epoch!);
  }

  /** Questions do not wait for each other: behind the tree that a new leader reads, an answer takes its time. */
  #beatLater(): void {
    this.#beatTimer = setTimeout(() => {
      this.#beatLater();
      void this.#beat();
    }, this.#client.sessionMs * BEAT_PART);
  }

  async #beat(): Promise<void> {
    const [sentAt, epoch] = [this.#now(), this.#epoch];
    if (this.#asked++ === 0) {
      this.#heardAt = sentAt.mono;
      this.#watchSilence();
    }
    try {
      await this.#prove();
      // What was asked before the election was a read, no proof for a leader.
      if (epoch === this.#epoch && sentAt.mono > this.#provenAt!.mono) this.#provenAt = sentAt;
    } catch (error) {
      // A lost answer proves nothing, and the deadline knows. Anything else: not our reign, not our place.
      if (!failedWith("unknown", error)) {
        this.#end(`The election node was lost: ${messageOf(error)}`);
      }
    } finally {
      if (--this.#asked === 0) clearTimeout(this.#silenceTimer);
    }
  }

  /**
   * Leaves a server that says nothing while it is asked. One that answers what was asked before is only slow: another
   * connection would begin all of that anew.
   */
  #watchSilence(isSure = false): void {
    const leftMs = this.#heardAt + this.#client.sessionMs * SILENCE_PART - this.#now().mono;
    if (leftMs <= 0 && isSure) {
      this.#heardAt = this.#now().mono;
      this.#client.redial("The server stopped responding");
      return this.#watchSilence();
    }
    const pauseMs = leftMs <= 0 ? LAST_LOOK_MS : Math.ceil(leftMs);
    this.#silenceTimer = setTimeout(() => this.#watchSilence(leftMs <= 0), pauseMs);
  }

  /**
   * Asks the store. A leader writes, its sign of life: a read would be answered for seconds by a server
   * that is cut off from the others, while they let the session expire. No other candidate has reigned as long as its place
   * is there; whether half the root is gone, a read tells.
   */
  async #prove(): Promise<void> {
    if (this.#epoch !== 0) {
      const [, isThere] = await Promise.all([
        this.#client.set(this.#candidate, this.#name),
        this.#client.exists(`${this.#options.root}/state`),
      ]);
      if (!isThere) throw new Error("The root was deleted");
    } else if (!(await this.#client.exists(this.#candidate || "/")) && this.#epoch === 0) {
      throw new Error("This server's election node was deleted");
    }
  }

  /** Reads come from one server, which may lag behind a write that was cut off; a proof waits for it. */
  async #settle(): Promise<void> {
    if (!this.#isUncertain || this.#epoch === 0) return;
    await this.#prove();
    this.#isUncertain = false;
  }

  #watchDeadline(isSure = false): void {
    const leftMs = this.#deadline() - this.#now().mono;
    if (leftMs > 0 || !isSure) {
      const pauseMs = leftMs > 0 ? Math.ceil(leftMs) : LAST_LOOK_MS;
      this.#deadlineTimer = setTimeout(() => this.#watchDeadline(leftMs <= 0), pauseMs);
      return;
    }
    const silentMs = Math.round(this.#now().wall - this.#provenAt!.wall);
    this.#end(
      `No response from ZooKeeper for ${silentMs} ms; the session timeout is ` +
        `${this.#client.sessionMs} ms`,
    );
  }
}
