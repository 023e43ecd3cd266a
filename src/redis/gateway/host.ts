// What the protocol needs of what it stands in front of: users, tables and facts. Everything here may take time and
// fail; nothing of it knows sockets or bytes of the protocol.

import type { RedisPolicy } from "../../schema/redis_policy.ts";
import type { CommandCall } from "../evaluator/values/arguments.ts";
import type { StructureRules } from "../evaluator/view/context.ts";
import type { KeyTransfer } from "../evaluator/commands/keys.ts";
import type { AgedReplies, Reply } from "../evaluator/values/reply.ts";
import type { Arrivals } from "./arrivals.ts";
import type { Counts } from "./counts.ts";
import type { Cursors, ScanPlace } from "./cursors.ts";
import type { SpoolSpace } from "./reply_spool.ts";
import type { Monitors } from "./monitors.ts";
import type { UserRules } from "./kept/rules.ts";
import type { Pause } from "./pause.ts";
import type { Refusals } from "./refusals.ts";
import type { SnapshotPager } from "../evaluator/evaluation/snapshot_pager.ts";

/** A key as a scan finds it. */
export interface FoundKey {
  readonly key: Uint8Array;
  /** As TYPE says it; "" = it was not asked for. */
  readonly type: string;
}

/** What a step of a scan gives. */
export interface ScannedKeys {
  readonly keys: readonly FoundKey[] | undefined;
  /** The last key that was looked at, if more may follow. */
  readonly next: Uint8Array | undefined;
}

/** Slots that follow each other, and the server that cluster clients ask for their keys. */
export interface ServedSlots {
  readonly first: number;
  readonly last: number;
  /** "host:port"; "" = this front finds them. */
  readonly address: string;
  /** False: no server answers for them at the moment. */
  readonly isServed: boolean;
}

/** What cluster clients need to know of a table. */
export interface Slots {
  /** All keys of a slot live together, not only those with one tag. `undefined`: {@link open} finds it out. */
  readonly isSlotted: boolean | undefined;
  /** The key prefixes that act as hash tags. */
  readonly colocation?: string | undefined;
  /** The table has one partition, so that all of its keys live together. @default false */
  readonly isWhole?: boolean;
  /** Never rejects: what is wrong shows with the commands. */
  open(): Promise<void>;
  /**
   * "host:port" of who has the keys of a slot, where clients are sent there; `undefined` = they are served here. A promise
   * while that is being found out; it never rejects.
   *
   * @default all keys are served
   */
  movedTo?(slot: number): string | undefined | Promise<string | undefined>;
  /** All slots in their order. */
  served(): Promise<readonly ServedSlots[]>;
  /** Keys of a slot, at most `count`. */
  keysIn(slot: number, count: number): Promise<readonly Uint8Array[]>;
}

/** A command whose keys are colocated. */
export interface KeyedCall extends CommandCall {
  /** Any of its keys. */
  readonly key: Uint8Array;
  /** Asks for {@link AgedReplies.agesUs}. */
  readonly wantsAge?: boolean | undefined;
}

/**
 * Runs work that may take minutes, such as the pauses of a request whose key is busy. Meanwhile the caller gives up what other
 * connections need. If it rejects instead, the request does not wait.
 *
 * @param waitedMs Given if the work is such a pause: how long the request has waited so far.
 */
export type Suspend = <T>(work: () => Promise<T>, waitedMs?: number) => Promise<T>;

/** The partitions of a table. A keyspace returns the same object until the table is split or replaced. */
export interface Parts {
  readonly policy: RedisPolicy;
  readonly count: number;
  /** The partition of a key. */
  of(key: Uint8Array): number;
  /** Identifies the set of servers that must respond for these keys to be read, or to be written. */
  serversOf(keys: readonly Uint8Array[], isWrite: boolean): string;
  /** Whether the name leads to other partitions now, or has to be confirmed again. */
  isOutdated(): boolean;
  /**
   * Executes commands for one partition in order, as one request.
   *
   * @param isPipeline The server may stop before any command, even the first, instead of waiting for a lock or making the
   * response large.
   * @returns The replies of the commands that were executed.
   * @throws {StoreError} PARENT_PARTITION_MISUSED: the keys are in several partitions now, and nothing was done.
   */
  run(calls: readonly KeyedCall[], isPipeline: boolean, suspend?: Suspend): Promise<AgedReplies>;
}

/** A keyspace notification. */
export interface KeyEvent {
  readonly key: Uint8Array;
  /** As Redis names it, such as "set" or "expired". */
  readonly event: string;
}

/** The keyspace notifications of a table. What its methods reject with is a StoreError. */
export interface Notifications {
  /** The table's `notify-keyspace-events`. */
  flags(): Promise<string>;
  /** Changes the flags, and settles when all partitions use the new ones. */
  configure(flags: string): Promise<void>;
  /** The events of all classes. "live" comes first, and then about once a second. Ends when the signal is aborted. */
  events(signal: AbortSignal): AsyncIterable<KeyEvent | "live">;
}

/** The rows of some partitions at one time. It must be closed. What its methods reject with is a StoreError. */
export interface SnapshotRows {
  readonly rules: StructureRules;
  readonly nowMs: number;
  /** Loads the rows that an evaluation is waiting for. */
  load(pager: SnapshotPager): Promise<void>;
  /** The hash keys of the keys of all databases. */
  heads(): AsyncIterator<readonly Uint8Array[]>;
  close(): void;
}

/** A table of keys as one user may use it. What it rejects with is a StoreError. */
export interface Keyspace {
  /** Name of the table, followed by the database's number if it has no table of its own. */
  readonly table: string;
  /** The keyspace whose table stores this database. @default it has a table of its own */
  readonly base?: Keyspace;
  /** The number of such a database. */
  readonly number?: number;
  /** @default keys with one tag live together, and this front finds all of them */
  readonly slots?: Slots;
  /** @default they are always off */
  readonly notifications?: Notifications;
  /** The current partitions; a promise only if the meta server has to be asked. */
  parts(): Parts | Promise<Parts>;
  /**
   * Takes an atomic snapshot of some keys.
   *
   * @param withOthers It includes all other keys, each as of the time of its partition's snapshot.
   * @default large commands are refused
   */
  snapshot?(keys: readonly Uint8Array[], withOthers: boolean): Promise<SnapshotRows>;
  /**
   * Commands in order and all at one moment. One reply each; what scripts publish is for the caller to send (messages.ts).
   *
   * @param key One of theirs; all others live where it does.
   * @param watched What WATCH has seen of keys: if one is another now, nothing is done.
   * @returns `undefined`: one of those watched has changed.
   */
  run(
    key: Uint8Array,
    calls: readonly CommandCall[],
    watched?: readonly WatchedKey[],
    suspend?: Suspend,
  ): Promise<readonly Reply[] | undefined>;
  /**
   * The same for keys that need not live together. It takes longer, and there are fewer keys and bytes.
   *
   * @throws {StoreError} INVALID_DATA: they are too much; OPERATION_DISABLED: the table cannot do it now
   */
  transact(
    calls: readonly CommandCall[],
    watched?: readonly WatchedKey[],
    suspend?: Suspend,
  ): Promise<readonly Reply[] | undefined>;
  /**
   * One attempt of {@link transact}, for commands that can also run without a transaction.
   *
   * @returns `undefined` if the table is not suited to that at present.
   * @throws {StoreError} Also CONFLICT
   */
  tryTransact(calls: readonly CommandCall[]): Promise<readonly Reply[] | undefined>;
  /** The same for commands in any databases of this user. @throws {StoreError} As {@link transact} does */
  transactAcross(
    calls: readonly DatabaseCall[],
    watched?: readonly DatabaseWatch[],
    suspend?: Suspend,
  ): Promise<readonly Reply[] | undefined>;
  /**
   * Settles when one of these keys, which live together, may be there, or after so long, ms; never with an error.
   *
   * @param seen What {@link watch} has seen of each: as long as a key is that, it does not count. Absent: a write that makes one
   *   may be on its way, so that a pop finds it and a read does not.
   * @param reads Of these keys, for the moment in which one changes.
   * @returns Their replies, if they were read.
   */
  waitFor(
    keys: readonly Uint8Array[],
    ms: number,
    seen?: readonly (Uint8Array | undefined)[],
    reads?: readonly CommandCall[],
  ): Promise<readonly Reply[] | void>;
  /**
   * Keys that change, whichever way, and "live" at least every second: what is read behind the first one, and changes then, is
   * told. After "late" changes may be missing until the next one.
   *
   * @throws {StoreError} If changes were missed, or may not be told
   */
  changes(): AsyncIterable<Uint8Array | "live" | "late">;
  /**
   * What a key is now, to be compared later.
   *
   * @param tracksAbsence An absent key counts as changed once it has been created, even if it is deleted again.
   */
  watch(key: Uint8Array, tracksAbsence?: boolean): Promise<WatchedKey>;
  /** Checks the permission `write` with a read, which does not wait for the log. @default only a write can tell */
  checkWritePermission?(key: Uint8Array): Promise<void>;
  /**
   * The next keys of a partition, at most `count`.
   *
   * @returns `next` is absent at the end of the partition, `keys` if there is no such partition.
   */
  scan(place: ScanPlace, count: number, withType: boolean): Promise<ScannedKeys>;
  /** Some key; `undefined`: there is none. */
  randomKey(): Promise<Uint8Array | undefined>;
  /** Keys of the whole table; of those that lived all the time none is missed. */
  count(): Promise<number>;
  /** What was counted last, if anything; what is old is counted anew, and waited for so long, ms. Never rejects. */
  size(waitMs: number): Promise<TableSize | undefined>;
  /** About how many bytes the rows of a key have; `undefined` = there is none. */
  bytesOf(key: Uint8Array): Promise<number | undefined>;
  /** Removes all keys. @param isWholeTable Also those of the other databases in its table. */
  clear(isWholeTable?: boolean): Promise<void>;
  /**
   * Copies that every row has besides the one that answers, at least.
   *
   * @param enough No server has to be asked whether there are more.
   */
  replicas(enough: number): Promise<number>;
}

/** Keys of a table when they were counted. */
export interface TableSize {
  readonly keys: number;
  /** Keys that end by themselves. */
  readonly expires: number;
  /** Of these, on average, ms. */
  readonly ttlMs: number;
  /** Unix ms. */
  readonly at: number;
}

/** A key as WATCH saw it. */
export interface WatchedKey {
  readonly key: Uint8Array;
  /** Its head with its time, whatever that is for who compares; `undefined` = there was none. */
  readonly seen: Uint8Array | undefined;
}

/** A command of a transaction over several databases. */
export interface DatabaseCall extends CommandCall {
  readonly keyspace: Keyspace;
  /** MOVE, or COPY to another database, which is done instead of the command. */
  readonly transfer?: KeyTransfer & { readonly keyspace: Keyspace } | undefined;
  /** A DEL that also deletes every other key of its database that the transaction uses, such as the undeclared keys of scripts. */
  readonly isFlush?: boolean | undefined;
  /** The other databases that a script may select, by their numbers. */
  readonly databases?: ReadonlyMap<number, Keyspace> | undefined;
}

/** A watched key with its database. */
export interface DatabaseWatch extends WatchedKey {
  readonly keyspace: Keyspace;
}

/** A user of tables. */
export interface Account {
  readonly name: string;
  /** Unlike the name, it differs from that of an earlier user who was dropped. */
  readonly identity: () => string;
  /** The databases that have a table of their own, including those that a port for cluster clients does not offer. */
  readonly keyspaces: readonly Keyspace[];
  /** The table of a database number; `undefined` = there is none. */
  database(index: number): Keyspace | undefined;
  /**
   * All users of the cluster, and what the table of a database allows them.
   *
   * @throws {StoreError} ACL_DENY: this one is no administrator.
   */
  users(database: number): Promise<readonly ListedUser[]>;
  /**
   * What ACL SETUSER lets this user do; `undefined`: there is no such user any more.
   *
   * @default all that the cluster allows
   */
  readonly limits?: () => UserRules | undefined;
  /** Whether the password has been changed or the user dropped. Connections ask at every tick, which keeps it up to date. */
  readonly hasEnded?: () => boolean;
}

/** A user as administrators see them. */
export interface ListedUser {
  readonly name: string;
  readonly hasPassword: boolean;
  readonly mayRead: boolean;
  readonly mayWrite: boolean;
}

/** How a log-in ended. */
export type LoginResult =
  | { readonly account: Account }
  /** What the client is told. */
  | { readonly refusal: string };

/** See the file comment. */
export interface Host {
  /** The user of clients that have not logged in; `undefined` = they have to. */
  readonly anyone: Account | undefined;
  /** @param user "" = the password of the user that old clients mean. */
  login(user: string, password: string, remote: string): Promise<LoginResult>;
  /** What stands in INFO beside what the protocol knows itself, by section. */
  facts(): Readonly<Record<string, Readonly<Record<string, string | number>>>>;
  /** "host:port" under which clients reach this front. */
  readonly address: string;
  readonly databases: number;
  /** How EXEC treats keys that no single request can change. */
  readonly multi: "strict" | "ordered";
  /** INFO says that this is a cluster. */
  readonly isCluster: boolean;
  /** Accepts what public test suites need and no client does: CONFIG SET of anything. */
  readonly isTestMode: boolean;
  /** A command that needs more rows runs page by page. */
  readonly rowsMax: number;
  readonly cursors: Cursors;
  readonly spool: SpoolSpace;
  readonly arrivals: Arrivals;
  readonly counts: Counts;
  readonly monitors: Monitors;
  readonly pause: Pause;
  readonly refusals: Refusals;
  /** Unix ms. */
  now(): number;
}
