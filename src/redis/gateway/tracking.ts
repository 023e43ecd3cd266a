// CLIENT TRACKING: clients keep copies of what they have read, and hear when it changes. The changes come from the feed of the
// table, which has all writes, whichever server or protocol they came by; the end of a key that was read is known from its expiry.
// Invariant: a copy that is not true any more is followed by a message to its client, or by the end of its connection. So a
// key is registered before it is read, its message comes behind the answer, and while changes may be missing no copy lasts.
// docs/develop/redis-compatibility.md, "Client-side caching".

import type { CacheEntry } from "../../base/cache_shares.ts";
import { sleep, withTimeout } from "../../base/async.ts";
import { latin, startsWithBytes } from "../../base/bytes.ts";
import { Err, hasCode, StoreError } from "../../base/errors.ts";
import { memoize } from "../../base/memoize.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";
import {
  array,
  bytes,
  integer,
  isNothing,
  NIL,
  type Reply,
  textReply,
} from "../evaluator/values/reply.ts";
import type { Client } from "./client.ts";
import { isFinal } from "./errors.ts";
import type { Keyspace } from "./host.ts";

/** Keys that are followed for all clients of a user; for one more the oldest is told as if it had changed. */
const KEYS_MAX = 1_000_000;
/** The memory of a tracked key, besides two copies of its name. */
const KEY_BYTES = 700;
/** Ends of keys are noticed so exactly, ms. */
const TICK_MS = 50;
const PAUSE_MS = 100;
/** A client waits so long to hear that its keys are followed. */
const START_MS = 5000;
const CHANNEL = "__redis__:invalidate";

/** What a client wants to hear. */
export interface TrackingMode {
  /** All keys that begin so; `undefined`: keys that it has read. */
  readonly prefixes: readonly Uint8Array[] | undefined;
  /** Whether CLIENT CACHING chooses among the reads. */
  readonly choice: "optin" | "optout" | undefined;
  /** It knows what it writes by itself. */
  readonly ignoresOwn: boolean;
  /** Id of the client that hears it; 0 = itself. */
  readonly redirect: number;
}

/** All keys that the client reads. */
export const READS: TrackingMode = {
  prefixes: undefined,
  choice: undefined,
  ignoresOwn: false,
  redirect: 0,
};

function tickNow(): number {
  return Math.floor(performance.now() / TICK_MS);
}

/** Whether the answer to a write says that it has changed its keys. That of a script does not. */
function showsChange(name: string, reply: Reply): boolean {
  if (/^(eval|fcall|getex)/.test(name)) return false;
  if (reply.kind === "integer") return reply.value > 0;
  return reply.kind !== "error" && !isNothing(reply);
}

/** A client with copies. */
export class Follower {
  mode: TrackingMode = READS;
  /** What CLIENT CACHING said of the next command. */
  caching: "yes" | "no" | undefined;
  /** The client that should hear it is gone. */
  isBroken = false;
  readonly #client: Client;
  /** Keys whose answers are not written yet. */
  readonly #unanswered = new Set<string>();
  /** Of these, what has changed already. */
  readonly #late = new Map<string, Uint8Array>();
  /** All of these may have. */
  #areAllLate = false;

  constructor(client: Client) {
    this.#client = client;
  }

  /** The cluster time, in Unix ms. */
  get now(): number {
    return this.#client.host.now();
  }

  /** Its client has gone, or wants to hear something else, or nothing more. */
  get isOver(): boolean {
    return this.#client.isLeaving || followerOf(this.#client) !== this;
  }

  /** Whether it wants to hear of a key that it reads now. */
  wants(key: Uint8Array): boolean {
    const { choice, prefixes } = this.mode;
    if (choice === "optin" && this.caching !== "yes") return false;
    if (choice === "optout" && this.caching === "no") return false;
    return prefixes === undefined || this.hearsAll(key);
  }

  /** Whether it wants to hear of a key that it has not read. */
  hearsAll(key: Uint8Array): boolean {
    return this.mode.prefixes?.some((prefix) => startsWithBytes(key, prefix)) === true;
  }

  reads(name: string): void {
    this.#unanswered.add(name);
  }

  /** All answers so far are written. */
  answered(): void {
    if (this.#unanswered.size === 0) return;
    this.#unanswered.clear();
    if (this.#areAllLate) this.#send(NIL);
    else for (const key of this.#late.values()) this.#send(array([bytes(key)]));
    this.#late.clear();
    this.#areAllLate = false;
  }

  /** The client hears behind its next answers that these copies may not be true any more. */
  outdated(keys: readonly Uint8Array[]): void {
    for (const key of keys) {
      this.reads(latin(key));
      this.changed(latin(key), key);
    }
  }

  /** A key is another one than what was read. */
  changed(name: string, key: Uint8Array): void {
    if (this.#unanswered.has(name)) this.#late.set(name, key);
    else this.#send(array([bytes(key)]));
  }

  /** None of the copies may be true any more. */
  changedAll(): void {
    this.#areAllLate = this.#unanswered.size > 0;
    this.#send(NIL);
  }

  /** Its copies cannot be kept true any more. */
  hangUp(): void {
    this.#client.hangUp("changes of its tracked keys cannot be read");
  }

  #send(keys: Reply): void {
    const client = this.#client;
    const { redirect } = this.mode;
    if (this.isOver) return;
    const target = redirect === 0 ? client : clientOf(client, redirect);
    if (target === undefined) {
      this.isBroken = true;
      if (client.version === 3) {
        client.tell([textReply("tracking-redir-broken"), integer(redirect)]);
      }
    } else if (target.version === 3) target.tell([textReply("invalidate"), keys]);
    else if (target !== client && target.subscriptions.channels.has(CHANNEL)) {
      target.tell([textReply("message"), textReply(CHANNEL), keys]);
    }
  }
}

const followers = new WeakMap<Client, Follower>();

/** `undefined`: the client keeps no copies. */
export function followerOf(client: Client): Follower | undefined {
  return client.isFollowing ? followers.get(client) : undefined;
}

/** From now on the client keeps copies. */
export function follow(client: Client, follower: Follower): void {
  followers.set(client, follower);
  client.isFollowing = true;
}

/** Continues tracking as the client's new user, with an empty cache. It ends if that user may not read the table. */
export async function retrack(client: Client): Promise<void> {
  const before = followerOf(client);
  if (before === undefined) return;
  const follower = new Follower(client);
  follower.mode = before.mode;
  follow(client, follower);
  follower.changedAll();
  await trackerOf(client.keyspace).add(follower).catch((error) => {
    // After any other failure the tracker keeps trying, and invalidates every read until then.
    if (isFinal(error)) client.isFollowing = false;
  });
}

/** The connection with a number. */
export function clientOf({ others }: Client, id: number): Client | undefined {
  for (const one of others.all()) if (one.id === id && !one.isLeaving) return one;
  return undefined;
}

/** A key that clients have read. */
interface Followed extends CacheEntry {
  /** The tick in which its expiry is due to be announced, if it has one. */
  tick?: number;
  readonly key: Uint8Array;
  readonly followers: Set<Follower>;
  /** When the key expires, in monotonic ms; Infinity if it has no TTL. */
  endsAt: number;
}

/** What the clients of one user keep of one table. */
class Tracker {
  readonly #keyspace: Keyspace;
  readonly #followers = new Set<Follower>();
  /** Those that want to hear of keys that they have not read. */
  readonly #broadcasts = new Set<Follower>();
  /** The one that was read first is the first. */
  readonly #keys = new Map<string, Followed>();
  /** Names of keys by the tick in which they end. */
  readonly #ends = new Map<number, Set<string>>();
  /** Every change comes that is made from now on. */
  #isLive = false;
  #starting: Promise<void> | undefined;
  #timer: ReturnType<typeof setInterval> | undefined;

  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace;
  }

  /** Tells a client from now on. @throws {StoreError} If the change feed is unavailable */
  async add(follower: Follower): Promise<void> {
    const starting = this.#add(follower);
    if (this.#isLive || await withTimeout(starting.then(() => true), START_MS)) return;
    throw new StoreError(Err.NOT_ENOUGH_MEMBER, "the change feed is unavailable");
  }

  #add(follower: Follower): Promise<void> {
    this.#followers.add(follower);
    if (follower.mode.prefixes !== undefined) this.#broadcasts.add(follower);
    return this.#starting ??= new Promise((live, failed) => void this.#follow(live, failed));
  }

  /**
   * A client reads keys now.
   *
   * @returns Those whose expiry is to be asked for before they are read, for {@link ends}.
   */
  reads(follower: Follower, keys: readonly Uint8Array[]): readonly Uint8Array[] {
    const fresh: Uint8Array[] = [];
    if (!this.#followers.has(follower)) {
      // It uses another table than before.
      this.#add(follower).catch(() => {});
    }
    for (const view of keys) {
      if (!follower.wants(view)) continue;
      const name = latin(view);
      follower.reads(name);
      let followed = this.#keys.get(name);
      if (followed === undefined) {
        const key = new Uint8Array(view);
        const bytes = KEY_BYTES + 2 * key.length;
        const evict = () => this.#changed(key);
        followed = { key, followers: new Set([follower]), endsAt: Infinity, bytes, evict };
        this.#keys.set(name, followed);
        fresh.push(followed.key);
        threadMemory.caches.trackedKeys.add(followed);
      }
      followed.followers.add(follower);
      if (!this.#isLive) this.#changed(followed.key);
    }
    for (const { key } of this.#keys.values()) {
      if (this.#keys.size <= KEYS_MAX) break;
      this.#changed(key);
    }
    return fresh;
  }

  /** @param reply What NEXTEXPIRETIME says of a key. */
  ends(key: Uint8Array, reply: Reply): void {
    const name = latin(key);
    const followed = this.#keys.get(name);
    if (followed === undefined) return;
    // Its end is not known.
    if (reply.kind !== "integer") return this.#changed(key);
    const [follower] = followed.followers;
    if (reply.value < 0 || follower === undefined) return;
    const expiresAt = performance.now() + Number(reply.value) - follower.now;
    // Answers may overtake each other: a message too early does no harm.
    followed.endsAt = Math.min(followed.endsAt, expiresAt);
    const tick = Math.max(Math.ceil(followed.endsAt / TICK_MS), tickNow() + 1);
    this.#unschedule(name, followed);
    followed.tick = tick;
    this.#ends.set(tick, (this.#ends.get(tick) ?? new Set<string>()).add(name));
  }

  /**
   * A client begins a write. With NOLOOP it hears of it only if a key may be as before, or unknown to it.
   *
   * @returns Takes the answer; `undefined`: there is none.
   */
  writes(
    follower: Follower,
    name: string,
    keys: readonly Uint8Array[],
  ): (reply: Reply | undefined) => void {
    if (!follower.mode.ignoresOwn) return () => this.wrote(follower, keys);
    const own = this.#release(follower, keys);
    return (reply) => {
      if (reply === undefined || !showsChange(name, reply)) follower.outdated(own);
    };
  }

  /** Those of some keys that a client has cached. */
  cached(follower: Follower, keys: readonly Uint8Array[]): readonly Uint8Array[] {
    return keys.filter((key) => this.#keys.get(latin(key))?.followers.has(follower) === true);
  }

  /** The feed tells a client nothing more of these keys. @returns Those of which it has copies */
  #release(follower: Follower, keys: readonly Uint8Array[]): readonly Uint8Array[] {
    return keys.filter((key) => this.#keys.get(latin(key))?.followers.delete(follower) === true)
      .map((view) => new Uint8Array(view));
  }

  /** A client hears of its own write with the answer: it would read its old copy until the feed tells. */
  wrote(follower: Follower, keys: readonly Uint8Array[]): void {
    follower.outdated(this.#release(follower, keys));
  }

  /** All clients forget all copies. */
  changedAll(): void {
    for (const name of this.#keys.keys()) this.#forget(name);
    for (const follower of this.#followers) follower.changedAll();
  }

  #forget(name: string): void {
    const followed = this.#keys.get(name);
    if (followed === undefined) return;
    this.#keys.delete(name);
    this.#unschedule(name, followed);
    threadMemory.caches.trackedKeys.remove(followed);
  }

  #unschedule(name: string, { tick = -1 }: Followed): void {
    const names = this.#ends.get(tick);
    if (names?.delete(name) === true && names.size === 0) this.#ends.delete(tick);
  }

  #changed(key: Uint8Array): void {
    const name = latin(key);
    const followers = this.#keys.get(name)?.followers;
    this.#forget(name);
    for (const follower of followers ?? []) follower.changed(name, key);
    for (const follower of this.#broadcasts) {
      if (follower.hearsAll(key) && followers?.has(follower) !== true) follower.changed(name, key);
    }
  }

  /** Changes may be missing. */
  #lose(): void {
    this.#isLive = false;
    this.changedAll();
  }

  #isWanted(): boolean {
    for (const follower of this.#followers) {
      if (!follower.isOver) continue;
      this.#followers.delete(follower);
      this.#broadcasts.delete(follower);
    }
    return this.#followers.size > 0;
  }

  /** No client has copies: the next one begins anew. */
  #stop(): void {
    clearInterval(this.#timer);
    this.#isLive = false;
    this.#starting = undefined;
    for (const all of [this.#followers, this.#broadcasts]) all.clear();
    for (const name of this.#keys.keys()) this.#forget(name);
  }

  async #follow(live: () => void, failed: (error: unknown) => void): Promise<void> {
    let tick = tickNow();
    this.#timer = setInterval(() => {
      for (const now = tickNow(); tick <= now; tick++) this.#end(tick);
    }, TICK_MS);
    for (let hasBegun = false;;) {
      try {
        for await (const event of this.#keyspace.changes()) {
          if (event instanceof Uint8Array) this.#changed(event);
          else if (event === "late" && this.#isLive) this.#lose();
          else if (event === "live") {
            hasBegun = this.#isLive = true;
            live();
          }
          if (typeof event === "string" && !this.#isWanted()) return this.#stop();
        }
      } catch (error) {
        if (this.#isLive) this.#lose();
        // A table that was restored is followed anew.
        const isOther = hasCode(error, Err.POSITION_LOST);
        if (!isOther && isFinal(error)) {
          failed(error);
          if (hasBegun) { for (const follower of this.#followers) follower.hangUp(); }
          return this.#stop();
        }
      }
      if (!this.#isWanted()) return this.#stop();
      await sleep(PAUSE_MS);
    }
  }

  /** Keys whose time has come. */
  #end(tick: number): void {
    const names = this.#ends.get(tick) ?? [];
    this.#ends.delete(tick);
    for (const name of names) {
      const followed = this.#keys.get(name);
      if (followed !== undefined && followed.endsAt <= tick * TICK_MS) this.#changed(followed.key);
    }
  }
}

/**
 * Registers the keys that a script names as read, as Redis 7.0 does. Call it when the client's earlier commands are done.
 *
 * @returns To be called after the script: invalidates the keys that the client had cached and that the script has changed, so
 *   that the client does not read its old copy until the change feed reports it. Neither function rejects.
 */
export async function trackScript(
  follower: Follower,
  keyspace: Keyspace,
  keys: readonly Uint8Array[],
): Promise<() => Promise<void>> {
  const tracker = trackerOf(keyspace);
  const cached = tracker.cached(follower, keys);
  // A version that cannot be read equals no other, so the key is invalidated.
  const versions = () =>
    Promise.all(
      cached.map((key) =>
        keyspace.watch(key).then(({ seen }) => seen && latin(seen), () => Symbol("unknown"))
      ),
    );
  const expiries = tracker.reads(follower, keys).map(async (key) => {
    const replies = await keyspace.run(key, [{ name: "nextexpiretime", args: [key] }])
      .catch(() => undefined);
    tracker.ends(key, replies?.[0] ?? NIL);
  });
  const [before] = await Promise.all([versions(), ...expiries]);
  return async () => {
    const after = await versions();
    tracker.wrote(follower, cached.filter((_, i) => before[i] !== after[i]));
  };
}

/** Each user has tables of his own. */
export const trackerOf = memoize((keyspace: Keyspace) => new Tracker(keyspace));
