// One client as its commands see it: who it is, which table it uses, how it wants its answers. docs/develop/redis.md.

import type { Command } from "../evaluator/commands/command.ts";
import type { Reply } from "../evaluator/values/reply.ts";
import type { Account, DatabaseCall, DatabaseWatch, Host, Keyspace, Suspend } from "./host.ts";
import type { Unseen } from "./monitors.ts";
import type { FrontReply, RespVersion } from "./reply_writer.ts";
import { Err, StoreError } from "../../base/errors.ts";

/** TCP does not tell a client that has disconnected from one that has only stopped sending, so short waits continue for both. */
const HALF_CLOSED_WAIT_MS = 1000;

/** A data command of a transaction. */
export interface DataCommand {
  /** The database that was selected when it was queued. */
  readonly keyspace: Keyspace;
  readonly command: Command;
  readonly args: readonly Uint8Array[];
  /** Of the answer to another command, which it stands for. */
  readonly shape?: ((reply: Reply) => Reply) | undefined;
  readonly transfer?: DatabaseCall["transfer"];
  readonly isFlush?: DatabaseCall["isFlush"];
  readonly databases?: DatabaseCall["databases"];
}

/** A command of a transaction that the gateway answers by itself, after the data commands. */
export interface GatewayCommand {
  readonly keyspace: Keyspace;
  readonly name: string;
  readonly args: readonly Uint8Array[];
  readonly answer: () => Promise<Reply>;
}

/** A command of a transaction until EXEC. */
export type QueuedCommand = DataCommand | GatewayCommand;

/** Between MULTI and EXEC. */
export interface Transaction {
  readonly commands: QueuedCommand[];
  /** Of their arguments. */
  bytes: number;
  /** A command was refused, so that EXEC will be, too. */
  isBroken: boolean;
  /** The reply to EXEC, if the gateway had to discard the commands. */
  eviction?: Reply;
  /** The database at MULTI. A queued SELECT takes effect at once for the commands after it, and is undone when the queue ends. */
  readonly database: number;
}

/** A channel, or a pattern of them, that a client listens to. */
export interface Subscription {
  /** As the client gave it. */
  readonly name: Uint8Array;
  /** The last message that came too early. */
  readonly after: bigint;
  readonly matches: (channel: Uint8Array) => boolean;
}

export type SubscriptionKind = "channels" | "patterns" | "shardChannels";

/** A subscription of a few bytes takes about so many. */
const SUBSCRIPTION_COST = 200;

/** What a client listens to, by the texts of the names. */
class Subscriptions {
  readonly channels: Map<string, Subscription> = new Map();
  readonly patterns: Map<string, Subscription> = new Map();
  /** Channels of SSUBSCRIBE, which are others. */
  readonly shardChannels: Map<string, Subscription> = new Map();
  #bytes = 0;

  /** The approximate memory of all subscriptions. */
  get bytes(): number {
    return this.#bytes;
  }

  get isListening(): boolean {
    return this.countOf("channels") + this.countOf("shardChannels") > 0;
  }

  /** As the client is told it: channels and patterns are counted together. */
  countOf(kind: SubscriptionKind): number {
    const { channels, patterns, shardChannels } = this;
    return kind === "shardChannels" ? shardChannels.size : channels.size + patterns.size;
  }

  /** Whether so many more take no more bytes than all may. */
  hasRoom(names: readonly Uint8Array[], bytesMax: number): boolean {
    const more = names.reduce((sum, { length }) => sum + length + SUBSCRIPTION_COST, 0);
    return this.#bytes + more <= bytesMax;
  }

  add(kind: SubscriptionKind, text: string, one: Subscription): void {
    if (this[kind].has(text)) return;
    this[kind].set(text, one);
    this.#bytes += text.length + SUBSCRIPTION_COST;
  }

  remove(kind: SubscriptionKind, text: string): void {
    if (this[kind].delete(text)) this.#bytes -= text.length + SUBSCRIPTION_COST;
  }
}

/** All clients of one front. */
export interface ClientList {
  /** Number of the next one. */
  nextId(): number;
  all(): Iterable<Client>;
  readonly size: number;
  /** More are refused. */
  readonly sizeMax: number;
}

/** See the file comment. */
export class Client {
  /** Runs one of the gateway's own commands for a script. The conversation sets it. */
  runGatewayCommand:
    | ((word: Uint8Array, args: readonly Uint8Array[]) => FrontReply | Promise<FrontReply>)
    | undefined;
  readonly id: number;
  readonly host: Host;
  readonly others: ClientList;
  /** "host:port" of its socket. */
  readonly remote: string;
  /** Unix ms. */
  readonly since: number;
  name = "";
  library = "";
  libraryVersion = "";
  version: RespVersion = 2;
  account: Account | undefined;
  /** Number of the table in use. */
  database = 0;
  transaction: Transaction | undefined;
  watched: DatabaseWatch[] = [];
  /** Answers are not sent: none, or not the next one. */
  silence: "off" | "all" | "next" = "off";
  /** It said QUIT, or must go: nothing of what follows is done. */
  isLeaving = false;
  /** It sends nothing more: what it has said is answered, but it waits for no key. */
  hasSaidAll = false;
  /** Ends its waiting for a key; absent: it does not wait. */
  unblock: ((how: "timeout" | "error") => void) | undefined;
  /** It speaks HTTP: a strange page led a browser here. */
  isBrowser = false;
  lastCommand = "";
  /** The cursor that its last SCAN returned. */
  lastScanCursor = "";
  subscriptions: Subscriptions = new Subscriptions();
  /** While EXEC runs a command about subscriptions, this collects its confirmations. */
  confirmations: Reply[] | undefined;
  /** It has copies of what it reads, and hears when they are not true any more (tracking.ts). */
  isFollowing = false;
  /** It sees what others say. */
  isMonitor = false;
  /** What it has said, for those that see it. */
  unseen: Unseen[] = [];
  /** When it was answered last, monotonic ms. */
  activeAt: number = performance.now();
  /** Number of what was said together. */
  batch = 0;
  /** Sends what is no answer to a command. */
  send: (reply: FrontReply) => void = () => {};
  /** The same for what comes in parts. */
  readonly tell = (items: readonly Reply[]): void => this.send({ kind: "push", items });
  /** Runs a read of a blocked command when the memory budget has room for its reply. */
  gather: (read: (suspend?: Suspend) => Promise<Reply>) => Promise<Reply> = (read) =>
    read(this.whileConnected);
  /** A command has stopped waiting because the client has left. The later ones must not be executed either. */
  hasAbandoned = false;
  /** Lets a request wait for a busy key only as long as the client wants its reply. */
  readonly whileConnected: Suspend = async (work, waitedMs) => {
    const result = await work();
    if (waitedMs === undefined) return result;
    if (!this.isLeaving && !(this.hasSaidAll && waitedMs >= HALF_CLOSED_WAIT_MS)) return result;
    this.hasAbandoned = this.isLeaving = true;
    throw new StoreError(Err.KEY_BUSY);
  };
  /** The same, and it gives up the reply memory of the running commands meanwhile. */
  suspend: Suspend = this.whileConnected;
  /** Ends the connection at once, and logs the reason. */
  hangUp: (reason: string) => void = () => {};
  #keyspace: Keyspace | undefined;

  constructor(host: Host, others: ClientList, remote: string) {
    this.id = others.nextId();
    this.host = host;
    this.others = others;
    this.remote = remote;
    this.since = host.now();
    this.account = host.anyone;
  }

  /** The table in use. */
  get keyspace(): Keyspace {
    // Table 0 is there for everybody, and no other is chosen before it was found.
    return this.#keyspace ??= this.account!.database(this.database)!;
  }

  /** Settles when it is known where the keys of the table in use are; `undefined` = it is. */
  get opening(): Promise<void> | undefined {
    const slots = this.account && this.keyspace.slots;
    return slots === undefined || slots.isSlotted !== undefined ? undefined : slots.open();
  }

  /** Whether it is told that this is a cluster: some cluster clients ask before. */
  get isInCluster(): boolean {
    return this.host.isCluster || (this.account && this.keyspace.slots?.isSlotted) === true;
  }

  /** @returns Whether there is such a table. */
  select(database: number): boolean {
    const keyspace = this.account?.database(database);
    if (keyspace === undefined) return false;
    this.database = database;
    this.#keyspace = keyspace;
    return true;
  }

  logIn(account: Account | undefined): void {
    this.account = account;
    this.#keyspace = undefined;
  }

  /** As if it had just come. */
  reset(): void {
    this.endTransaction();
    this.logIn(this.host.anyone);
    this.database = 0;
    this.version = 2;
    this.name = "";
    this.silence = "off";
    this.isMonitor = false;
    this.isFollowing = false;
    this.subscriptions = new Subscriptions();
  }

  endTransaction(): void {
    if (this.transaction !== undefined) this.select(this.transaction.database);
    this.transaction = undefined;
    this.watched = [];
  }
}
