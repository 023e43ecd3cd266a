// A database without a table of its own. It translates keys and commands, and the keyspace of the first table does the work.
// docs/internals/redis-format.md, "Databases".

import { memoize } from "../../src/base/memoize.ts";
import type { CommandCall } from "../../src/redis/evaluator/values/arguments.ts";
import { callIn, keyOfName, storedName } from "../../src/redis/evaluator/values/databases.ts";
import type { Reply } from "../../src/redis/evaluator/values/reply.ts";
import type { ScanPlace } from "../../src/redis/gateway/cursors.ts";
import type {
  DatabaseCall,
  DatabaseWatch,
  Keyspace,
  Notifications,
  Parts,
  ScannedKeys,
  Slots,
  SnapshotRows,
  Suspend,
  TableSize,
  WatchedKey,
} from "../../src/redis/gateway/host.ts";
import type { ClusterKeyspace } from "./cluster_keyspace.ts";

type Replies = Promise<readonly Reply[] | undefined>;

/** See the file comment. */
export class SharedDatabase implements Keyspace {
  readonly table: string;
  readonly slots: Slots;
  readonly notifications: Notifications;

  constructor(readonly base: ClusterKeyspace, readonly number: number) {
    this.table = `${base.table} ${number}`;
    this.notifications = base.notifications;
    this.slots = {
      // Only the keys with one tag are known to share a partition, even in a table that places keys by slot.
      get isSlotted() {
        return base.isSlotted === undefined ? undefined : false;
      },
      get colocation() {
        return base.colocation;
      },
      get isWhole() {
        return base.isWhole;
      },
      open: () => base.open(),
      served: () => base.served(),
      keysIn: () => Promise.resolve([]),
    };
  }

  #name(key: Uint8Array): Uint8Array {
    return storedName(this.number, key);
  }

  /** MSET keeps its name, so that it runs across partitions as a transaction that reads nothing. */
  #call(call: CommandCall): CommandCall {
    if (call.name !== "mset") return callIn(this.number, call);
    return {
      name: call.name,
      args: call.args.map((arg, i) => i % 2 === 0 ? this.#name(arg) : arg),
    };
  }

  #calls(calls: readonly CommandCall[]): CommandCall[] {
    return calls.map((call) => this.#call(call));
  }

  #watched(watched: readonly WatchedKey[] = []): WatchedKey[] {
    return watched.map(({ key, seen }) => ({ key: this.#name(key), seen }));
  }

  readonly #partsOf = memoize((parts: Parts): Parts => ({
    serversOf: (keys, isWrite) => parts.serversOf(keys.map((key) => this.#name(key)), isWrite),
    policy: parts.policy,
    count: parts.count,
    of: (key) => parts.of(this.#name(key)),
    isOutdated: () => parts.isOutdated(),
    run: (calls, isPipeline, suspend) =>
      parts.run(
        calls.map((call) => ({
          ...this.#call(call),
          key: this.#name(call.key),
          wantsAge: call.wantsAge,
        })),
        isPipeline,
        suspend,
      ),
  }));

  parts(): Parts | Promise<Parts> {
    const parts = this.base.parts();
    return parts instanceof Promise ? parts.then(this.#partsOf) : this.#partsOf(parts);
  }

  run(
    key: Uint8Array,
    calls: readonly CommandCall[],
    watched?: readonly WatchedKey[],
    suspend?: Suspend,
  ): Replies {
    return this.base.run(this.#name(key), this.#calls(calls), this.#watched(watched), suspend);
  }

  transact(
    calls: readonly CommandCall[],
    watched?: readonly WatchedKey[],
    suspend?: Suspend,
  ): Replies {
    return this.base.transact(this.#calls(calls), this.#watched(watched), suspend);
  }

  snapshot(keys: readonly Uint8Array[], withOthers: boolean): Promise<SnapshotRows> {
    return this.base.snapshot(keys.map((key) => this.#name(key)), withOthers);
  }

  tryTransact(calls: readonly CommandCall[]): Replies {
    return this.base.tryTransact(this.#calls(calls));
  }

  transactAcross(
    calls: readonly DatabaseCall[],
    watched?: readonly DatabaseWatch[],
    suspend?: Suspend,
  ): Replies {
    return this.base.transactAcross(calls, watched, suspend);
  }

  waitFor(
    keys: readonly Uint8Array[],
    ms: number,
    seen?: readonly (Uint8Array | undefined)[],
    reads: readonly CommandCall[] = [],
  ): Promise<readonly Reply[] | void> {
    return this.base.waitFor(keys.map((key) => this.#name(key)), ms, seen, this.#calls(reads));
  }

  changes(): AsyncIterable<Uint8Array | "live" | "late"> {
    return this.base.changes(this.number);
  }

  async watch(key: Uint8Array, tracksAbsence?: boolean): Promise<WatchedKey> {
    return { key, seen: (await this.base.watch(this.#name(key), tracksAbsence)).seen };
  }

  checkWritePermission(key: Uint8Array): Promise<void> {
    return this.base.checkWritePermission(this.#name(key));
  }

  async scan(
    { partition, after, visit }: ScanPlace,
    count: number,
    withType: boolean,
  ): Promise<ScannedKeys> {
    const place = { partition, after: after && this.#name(after), visit };
    const { keys, next } = await this.base.scan(place, count, withType, this.number);
    return {
      keys: keys?.map(({ key, type }) => ({ key: keyOfName(key), type })),
      next: next && keyOfName(next),
    };
  }

  async randomKey(): Promise<Uint8Array | undefined> {
    const name = await this.base.randomKey(this.number);
    return name && keyOfName(name);
  }

  count(): Promise<number> {
    return this.base.count(this.number);
  }

  size(waitMs: number): Promise<TableSize | undefined> {
    return this.base.size(waitMs, this.number);
  }

  bytesOf(key: Uint8Array): Promise<number | undefined> {
    return this.base.bytesOf(this.#name(key));
  }

  clear(isWholeTable = false): Promise<void> {
    return this.base.clear(isWholeTable, this.number);
  }

  replicas(enough: number): Promise<number> {
    return this.base.replicas(enough);
  }
}
