// Messages on their way to those who listen. They are entries of a stream in the first table, which a front reads while one of
// its clients listens, for each user with their own rights. Invariant: a client that was told that it listens gets every later message,
// in the order of all others, or loses his connection. docs/develop/redis-compatibility.md, "Pub/Sub".

import { sleep, withTimeout } from "../../base/async.ts";
import { fromUtf8, latin, utf8 } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { memoize } from "../../base/memoize.ts";
import type { CommandCall } from "../evaluator/values/arguments.ts";
import { refusal, type Reply, textReply } from "../evaluator/values/reply.ts";
import { nameArg, nameText } from "../evaluator/types/stream_entries.ts";
import type { Client, Subscription, SubscriptionKind } from "./client.ts";
import { failureReply, isFinal, suggestSharing } from "./errors.ts";
import { ENTRY_BYTES, MESSAGES, PAGE, publishCall, SHARD_MESSAGES } from "./kept/hidden_keys.ts";
import type { Keyspace } from "./host.ts";
import { replyMemory } from "./reply_memory.ts";

/** A page has fewer entries if, at their recent size, they would exceed this. */
const PAGE_BYTES = 4 * 1024 * 1024;
/** Who has left is noticed after so long, ms. */
const LOOK_MS = 1500;
/** So often it is made certain that the stream does not end, ms: it may have been removed, and be new. */
const LASTING_MS = 60_000;
/** After a failure, and where servers answer at once although nothing has come. */
const PAUSE_MS = 100;
const AT_ONCE_MS = 5;
/** The output for all subscribers that is written in one iteration of the event loop. */
const TURN_BYTES = 512 * 1024;

type BytesReply = Extract<Reply, { readonly kind: "bytes" }>;

/** The value of a field among the items of a map. */
export function fieldOf(items: readonly Reply[], name: string): Reply | undefined {
  return items[items.findIndex((one) => one.kind === "bytes" && fromUtf8(one.value) === name) + 1];
}

/** What XINFO says of the stream. */
interface Stream {
  readonly last: bigint;
  /** The oldest entry that is still there. */
  readonly first: bigint;
  /** Every entry that there ever was is there. */
  readonly isWhole: boolean;
}

const NO_STREAM: Stream = { last: 0n, first: 0n, isWhole: true };

function streamOf(info: Reply): Stream {
  if (info.kind === "error" && info.text.startsWith("ERR no such key")) return NO_STREAM;
  if (info.kind !== "map") throw new StoreError(Err.INVALID_DATA, "The messages cannot be read");
  const entry = (name: string) => {
    const found = fieldOf(info.items, name)!;
    return found.kind === "bytes" ? nameArg(found.value) : 0n;
  };
  const count = (name: string) => {
    const found = fieldOf(info.items, name)!;
    return found.kind === "integer" ? Number(found.value) : -1;
  };
  return {
    last: entry("last-generated-id"),
    first: entry("recorded-first-entry-id"),
    isWhole: count("length") === count("entries-added"),
  };
}

/** Each user has tables of their own. */
const all = {
  channels: memoize((table: Keyspace) => new Messages(table, "channels")),
  shardChannels: memoize((table: Keyspace) => new Messages(table, "shardChannels")),
};

/** @param table The first one of the user: its channels are those of all databases. */
export function messagesIn(
  table: Keyspace,
  kind: "channels" | "shardChannels" = "channels",
): Messages {
  return all[kind](table);
}

/**
 * Sends what scripts have published, now that they are done.
 *
 * @param replies What a keyspace gave.
 * @returns What clients get; of kind "sending" if a script tells what it has called (monitors.ts).
 */
export function sendPublished(
  replies: readonly Reply[],
  table: Keyspace,
): readonly Reply[] | Promise<readonly Reply[]> {
  if (!replies.some(({ kind }) => kind === "sending")) return replies;
  return sendAll(replies, table);
}

async function sendAll(replies: readonly Reply[], table: Keyspace): Promise<readonly Reply[]> {
  const answers: Reply[] = [];
  for (const reply of replies) {
    if (reply.kind !== "sending") answers.push(reply);
    else {
      const [answer, ...more] = reply.items;
      const sharded = more.flatMap((one) => one.kind === "pairs" ? one.items : []);
      const own = await publishAll(messagesIn(table), more) ??
        await publishAll(messagesIn(table, "shardChannels"), sharded) ?? answer!;
      const calls = more.filter(({ kind }) => kind === "array");
      answers.push(calls.length === 0 ? own : { kind: "sending", items: [own, ...calls] });
    }
  }
  return answers;
}

/** @param items Channels and messages in turn; replies of other kinds are skipped. @returns The error, if there is one */
async function publishAll(messages: Messages, items: readonly Reply[]): Promise<Reply | undefined> {
  const words = items.flatMap((word) => word.kind === "bytes" ? [word.value] : []);
  if (words.length === 0) return undefined;
  const sent = await messages.publish(words).catch((error) => failureReply(error, true));
  if (sent.kind !== "error") return undefined;
  return refusal(
    `UNKNOWN the script ran, but some of its messages were not published: ${sent.text}`,
  );
}

/** The messages of one table for the clients of one user. */
export class Messages {
  readonly #keyspace: Keyspace;
  readonly #kind: SubscriptionKind;
  readonly #stream: Uint8Array;
  readonly #clients = new Set<Client>();
  /** Everything up to this entry was handed on; absent: it is not read. */
  #position: bigint | undefined;
  #count = PAGE;
  /** The output that was written since the last pause. */
  #sentBytes = 0;
  #lastingUntil = -Infinity;
  /** A client begins to listen. */
  #starting: Promise<Stream> | undefined;
  /** Clients that leave a channel when everything up to an entry was handed on. */
  #leaving: { readonly behind: bigint; readonly go: () => void }[] = [];

  /** @param kind Those of PUBLISH, or of SPUBLISH. */
  constructor(keyspace: Keyspace, kind: "channels" | "shardChannels") {
    this.#keyspace = keyspace;
    this.#kind = kind;
    this.#stream = kind === "channels" ? MESSAGES : SHARD_MESSAGES;
  }

  /** Who listens. */
  get listeners(): readonly Client[] {
    return [...this.#clients].filter((one) => this.#isListening(one));
  }

  #isListening({ isLeaving, subscriptions, account }: Client): boolean {
    return !isLeaving && subscriptions.countOf(this.#kind) > 0 &&
      account?.database(0) === this.#keyspace;
  }

  async #run(...calls: CommandCall[]): Promise<readonly Reply[]> {
    return (await this.#keyspace.run(this.#stream, calls).catch(suggestSharing))!;
  }

  async #look(): Promise<Stream> {
    const [info] = await this.#run({ name: "xinfo", args: [utf8("stream"), this.#stream] });
    return streamOf(info!);
  }

  /** Whether a message can be written as it is: the stream does not end with its time, and no client begins to listen. */
  get isReady(): boolean {
    return this.#starting === undefined && performance.now() < this.#lastingUntil;
  }

  /** What writes a message. */
  publishing(channel: Uint8Array, message: Uint8Array): CommandCall {
    return publishCall(this.#stream, channel, message);
  }

  /** Writes messages, each behind its channel. @returns An error, or the name of the first. @throws {StoreError} */
  async publish(words: readonly Uint8Array[]): Promise<Reply> {
    // Programs send a message as soon as they have said SUBSCRIBE, and hear it from a Redis.
    await this.#starting?.catch(() => {});
    // The table may end what is new after a time.
    const persist = { name: "persist", args: [this.#stream] };
    const calls: CommandCall[] = [];
    for (let i = 0; i < words.length; i += 2) calls.push(this.publishing(words[i]!, words[i + 1]!));
    const replies = await this.#run(...calls, persist);
    this.#lastingUntil = performance.now() + LASTING_MS;
    return replies.find(({ kind }) => kind === "error") ?? replies[0]!;
  }

  /**
   * Behind which message a client hears everything that begins to listen now; while others do, as soon as it is asked.
   *
   * @throws {StoreError} If the user may not read them, too
   */
  start(): bigint | Promise<bigint> {
    if (this.#position !== undefined) return this.#position;
    this.#starting ??= this.#look().finally(() => this.#starting = undefined);
    return this.#starting.then(({ last }) => this.#position ?? last);
  }

  /** From now on the client hears what it has subscribed to. @param after What {@link start} gave before. */
  add(client: Client, after: bigint): void {
    this.#clients.add(client);
    if (this.#position !== undefined) return;
    this.#position = after;
    void this.#read();
  }

  /** Settles when everything was handed on that has been published by now, or cannot be soon. */
  async catchUp(): Promise<void> {
    if (this.#position === undefined) return;
    const isThrough = ({ last }: Stream) =>
      new Promise<void>((go) => {
        this.#leaving.push({ behind: last, go });
        this.#letLeave();
      });
    await withTimeout(this.#look().then(isThrough, () => {}), LOOK_MS);
  }

  #letLeave(): void {
    const isThrough = ({ behind }: { behind: bigint }) => (this.#position ?? behind) >= behind;
    for (const one of this.#leaving) if (isThrough(one)) one.go();
    this.#leaving = this.#leaving.filter((one) => !isThrough(one));
  }

  async #read(): Promise<void> {
    for (let isAgain = false; this.#isWanted();) {
      const startedAt = performance.now();
      try {
        const { seen } = await this.#keyspace.watch(this.#stream);
        if (await this.#take()) continue;
        await this.#keyspace.waitFor([this.#stream], LOOK_MS, [seen]);
      } catch (error) {
        // Messages wait while a server is away.
        if (isFinal(error)) this.#hangUp("its messages cannot be read");
        else await sleep(PAUSE_MS);
      }
      const isAtOnce = performance.now() - startedAt < AT_ONCE_MS;
      if (isAtOnce && isAgain) await sleep(PAUSE_MS);
      isAgain = isAtOnce;
    }
    this.#position = undefined;
    this.#letLeave();
  }

  #isWanted(): boolean {
    for (const one of this.#clients) {
      if (!this.#isListening(one)) this.#clients.delete(one);
    }
    return this.#clients.size > 0;
  }

  #hangUp(reason: string): void {
    for (const client of this.listeners) client.hangUp(reason);
    this.#clients.clear();
  }

  /** Hands on what has come. @returns Whether there may be more. */
  async #take(): Promise<boolean> {
    const position = this.#position!;
    const place = [utf8("streams"), this.#stream, nameText(position)];
    const args = [utf8("count"), utf8(String(this.#count)), ...place];
    const [reply] = await this.#run({ name: "xread", args });
    if (reply?.kind === "nilArray") return false;
    if (reply?.kind === "error" && this.#count > 1) {
      // They are more than an answer may have.
      this.#count = Math.ceil(this.#count / 10);
      return true;
    }
    const entries = reply?.kind === "entries" ? reply.items[1] : undefined;
    if (entries?.kind !== "array") throw new StoreError(Err.INVALID_DATA, "No messages");
    // Only who is behind by a page can have missed what is gone: more entries than that stay.
    if (entries.items.length === this.#count) {
      const { first, isWhole } = await this.#look();
      if (!isWhole && first > position) {
        this.#hangUp("messages were trimmed before it had received them");
        return false;
      }
    }
    const bytes = await this.#spread(entries.items);
    this.#letLeave();
    const fitting = Math.floor(PAGE_BYTES * entries.items.length / Math.max(1, bytes));
    this.#count = Math.max(1, Math.min(PAGE, fitting));
    return true;
  }

  /** @returns How many bytes the messages have. */
  async #spread(entries: readonly Reply[]): Promise<number> {
    let all = 0;
    for (const entry of entries) {
      const [name, fields] = entry.kind === "array" ? entry.items : [];
      if (name?.kind !== "bytes" || fields?.kind !== "array") continue;
      const at = nameArg(name.value);
      const [channel, message] = fields.items;
      if (channel?.kind === "bytes" && message?.kind === "bytes") {
        const known = latin(channel.value);
        const bytes = channel.value.length + message.value.length + ENTRY_BYTES;
        for (const client of this.#clients) {
          this.#sentBytes += bytes * this.#deliver(client, at, known, channel, message);
          if (this.#sentBytes < TURN_BYTES) continue;
          this.#sentBytes = 0;
          await sleep(0);
          await replyMemory.awaitRoom(Math.max(bytes, TURN_BYTES));
        }
        all += message.value.length;
      }
      this.#position = at;
    }
    return all;
  }

  /** Sends a message once for each of the client's subscriptions that match. @returns How many did. */
  #deliver(
    client: Client,
    at: bigint,
    known: string,
    channel: BytesReply,
    message: BytesReply,
  ): number {
    if (!this.#isListening(client)) return 0;
    const { subscriptions, tell } = client;
    const isNew = (one: Subscription | undefined) => one !== undefined && at > one.after;
    const isSharded = this.#kind === "shardChannels";
    let count = 0;
    if (isNew(subscriptions[this.#kind].get(known))) {
      tell([textReply(isSharded ? "smessage" : "message"), channel, message]);
      count++;
    }
    for (const one of isSharded ? [] : subscriptions.patterns.values()) {
      if (!isNew(one) || !one.matches(channel.value)) continue;
      tell([textReply("pmessage"), { kind: "bytes", value: one.name }, channel, message]);
      count++;
    }
    return count;
  }
}
