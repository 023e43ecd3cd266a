// Publishes keyspace notifications to the subscribers of one user. It does nothing unless a client has a subscription that could match
// their channels. It then polls the tables' flags, and follows the events of those that have notifications enabled. Invariant: a
// subscriber receives every event after its SUBSCRIBE was confirmed, or is disconnected. docs/develop/redis.md.

import { sleep, withTimeout } from "../../base/async.ts";
import { concatBytes, latin, utf8 } from "../../base/bytes.ts";
import { Err, hasCode, StoreError } from "../../base/errors.ts";
import { databaseOfName, keyOfName } from "../evaluator/values/databases.ts";
import { isEnabled } from "../evaluator/formats/event_format.ts";
import { bytes, textReply } from "../evaluator/values/reply.ts";
import type { Client } from "./client.ts";
import { isFinal } from "./errors.ts";
import type { KeyEvent, Keyspace, Notifications } from "./host.ts";

/** How soon a change of the flags at another gateway is noticed. */
const POLL_MS = 1000;
/** How long a command waits for the flags and the feeds. Subscriptions to other channels must work while meta is down. */
const WAIT_MS = 5000;
/** Sockets get a turn of the event loop after this many events. */
const EVENTS_PER_TURN = 256;
const PREFIX = "__key";
const [MESSAGE, PMESSAGE] = ["message", "pmessage"].map(textReply);

/** Whether a subscription could match a channel of keyspace notifications. */
function couldMatch(name: string, isPattern: boolean): boolean {
  const wildcard = isPattern ? name.search(/[*?[\\]/) : -1;
  return name.startsWith(PREFIX) || (wildcard >= 0 && PREFIX.startsWith(name.slice(0, wildcard)));
}

function isInterested({ subscriptions: { channels, patterns } }: Client): boolean {
  return channels.keys().some((name) => couldMatch(name, false)) ||
    patterns.keys().some((name) => couldMatch(name, true));
}

/** The flags of a table; `undefined` if they cannot be read now. */
export function flagsOf({ notifications }: Keyspace): Promise<string | undefined> {
  if (notifications === undefined) return Promise.resolve("");
  return withTimeout(notifications.flags(), WAIT_MS).catch((error) => {
    if (error instanceof StoreError) return undefined;
    throw error;
  });
}

/** The events of one database. */
interface Feed {
  flags: string;
  readonly stop: AbortController;
  /** Resolves when all later events will come, or the feed has ended. */
  readonly started: PromiseWithResolvers<void>;
}

/** The notifiers of this thread that have subscribers. */
const active = new Set<Notifier>();

class Notifier {
  readonly #keyspaces: readonly Keyspace[];
  /** With the time of each one's last response when it joined. Until there is a later one, its SUBSCRIBE is still running. */
  readonly #clients = new Map<Client, number>();
  readonly #feeds = new Map<number, Feed>();
  /** Refreshes run one after the other, and callers share the one that has not started yet. */
  #last: Promise<void> = Promise.resolve();
  #next: Promise<void> | undefined;

  constructor(keyspaces: readonly Keyspace[]) {
    this.#keyspaces = keyspaces;
  }

  /** Adds a client that is about to subscribe, and settles when the feeds have started. */
  async join(client: Client): Promise<void> {
    this.#clients.set(client, client.activeAt);
    if (!active.has(this)) {
      active.add(this);
      void this.#poll();
    }
    await this.refresh();
  }

  /** Reads the flags, and settles when the feeds that they call for have started. */
  async refresh(): Promise<void> {
    await (this.#next ??= this.#last = this.#last.then(() => {
      this.#next = undefined;
      return this.#readFlags();
    }));
    const starts = [...this.#feeds.values()].map(({ started }) => started.promise);
    await withTimeout(Promise.all(starts), WAIT_MS);
  }

  async #readFlags(): Promise<void> {
    for (const [database, flags] of (await Promise.all(this.#keyspaces.map(flagsOf))).entries()) {
      const feed = this.#feeds.get(database);
      if (flags === undefined) continue;
      if (!/[KE]/.test(flags)) {
        feed?.stop.abort();
        this.#feeds.delete(database);
      } else if (feed === undefined) {
        void this.#follow(database, flags, this.#keyspaces[database]!.notifications!);
      } else feed.flags = flags;
    }
  }

  #isOwn({ isLeaving, account }: Client): boolean {
    return !isLeaving && account?.database(0) === this.#keyspaces[0];
  }

  async #poll(): Promise<void> {
    while (this.#clients.size > 0) {
      await sleep(POLL_MS);
      if (this.#clients.keys().some((client) => this.#isOwn(client))) await this.refresh();
      for (const [client, activeAt] of this.#clients) {
        const isWanted = client.activeAt === activeAt || isInterested(client);
        if (!this.#isOwn(client) || !isWanted) this.#clients.delete(client);
      }
    }
    active.delete(this);
    for (const { stop } of this.#feeds.values()) stop.abort();
    this.#feeds.clear();
  }

  async #follow(database: number, flags: string, notifications: Notifications): Promise<void> {
    const feed: Feed = { flags, stop: new AbortController(), started: Promise.withResolvers() };
    this.#feeds.set(database, feed);
    let [count, isLive] = [0, false];
    try {
      for await (const event of notifications.events(feed.stop.signal)) {
        if (event === "live") {
          isLive = true;
          feed.started.resolve();
        } else if (isEnabled(feed.flags, event.event)) this.#publish(database, feed.flags, event);
        if (++count % EVENTS_PER_TURN === 0) await sleep(0);
      }
    } catch (error) {
      // A user gets no events of a table that they may not read. The next poll tries again.
      const isDenied = hasCode(error, Err.ACL_DENY);
      if (isLive || (!isDenied && isFinal(error))) {
        for (const client of this.#clients.keys()) {
          if (this.#isOwn(client)) client.hangUp("its keyspace events cannot be read");
        }
      }
    } finally {
      if (this.#feeds.get(database) === feed) this.#feeds.delete(database);
      feed.started.resolve();
    }
  }

  /** @param table The number of the database whose table has the key. */
  #publish(table: number, flags: string, { key: name, event }: KeyEvent): void {
    const shared = table === 0 ? databaseOfName(name) : 0;
    const [database, key] = shared === 0 ? [table, name] : [shared, keyOfName(name)];
    if (flags.includes("K")) {
      this.#send(concatBytes([utf8(`__keyspace@${database}__:`), key]), utf8(event));
    }
    if (flags.includes("E")) this.#send(utf8(`__keyevent@${database}__:${event}`), key);
  }

  #send(channel: Uint8Array, message: Uint8Array): void {
    const name = latin(channel);
    const words = [bytes(channel), bytes(message)];
    for (const client of this.#clients.keys()) {
      if (!this.#isOwn(client)) continue;
      const { subscriptions: { channels, patterns }, tell } = client;
      if (channels.has(name)) tell([MESSAGE!, ...words]);
      for (const one of patterns.values()) {
        if (one.matches(channel)) tell([PMESSAGE!, bytes(one.name), ...words]);
      }
    }
  }
}

/** By the first table of each user. */
const notifiers = new WeakMap<Keyspace, Notifier>();

/** The databases of a client that have a table of their own, by their numbers. */
export function tablesOf(client: Client): readonly Keyspace[] {
  return databasesOf(client).filter(({ base }) => base === undefined);
}

/** A client's databases, by their numbers. */
export function databasesOf({ account, host }: Client): readonly Keyspace[] {
  return Array.from({ length: host.databases }, (_, index) => account!.database(index)!);
}

/**
 * Starts the notifications that a client will receive through some channels or patterns. Call it before they are confirmed.
 *
 * @returns `undefined` if none of them can receive notifications.
 */
export function prepareNotifications(
  client: Client,
  names: readonly Uint8Array[],
  arePatterns: boolean,
): Promise<void> | undefined {
  const first = client.account!.database(0)!;
  if (first.notifications === undefined) return undefined;
  if (!names.some((name) => couldMatch(latin(name), arePatterns))) return undefined;
  const notifier = notifiers.get(first) ?? new Notifier(tablesOf(client));
  notifiers.set(first, notifier);
  return notifier.join(client);
}

/** Applies changed flags to the subscribers of this thread at once, instead of with the next poll. */
export async function refreshNotifiers(): Promise<void> {
  await Promise.all([...active].map((notifier) => notifier.refresh()));
}
