// Tables of keys in a map, evaluated as servers do it: what a front needs to be talked to without a cluster.

import assert from "node:assert/strict";
import { compareBytes, fromHex, toHex } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { Arrivals } from "../../../../src/redis/gateway/arrivals.ts";
import { Counts } from "../../../../src/redis/gateway/counts.ts";
import { Monitors } from "../../../../src/redis/gateway/monitors.ts";
import { Pause } from "../../../../src/redis/gateway/pause.ts";
import { Refusals } from "../../../../src/redis/gateway/refusals.ts";
import { SpoolSpace } from "../../../../src/redis/gateway/reply_spool.ts";
import { Cursors, type ScanPlace } from "../../../../src/redis/gateway/cursors.ts";
import type {
  Account,
  FoundKey,
  Host,
  KeyedCall,
  Keyspace,
  ListedUser,
  LoginResult,
  Parts,
  ScannedKeys,
  TableSize,
  WatchedKey,
} from "../../../../src/redis/gateway/host.ts";
import type { CommandCall } from "../../../../src/redis/evaluator/values/arguments.ts";
import { hashKeyFor, keyFrom } from "../../../../src/redis/evaluator/formats/heads.ts";
import { isHidden } from "../../../../src/redis/gateway/kept/hidden_keys.ts";
import { RESTORE_ROWS } from "../../../../src/redis/evaluator/commands/dump/staged_restore.ts";
import { COMMANDS, keysOf } from "../../../../src/redis/evaluator/commands/command_table.ts";
import { transferKey } from "../../../../src/redis/evaluator/commands/keys.ts";
import type { Reply } from "../../../../src/redis/evaluator/values/reply.ts";
import { placingPart } from "../../../../src/schema/key_format.ts";
import { MapContext } from "../evaluator/map_context.ts";

const PARTITIONS = 4;

/** See the file comment. */
class MapKeyspace implements Keyspace {
  readonly table: string;
  /** Requests that came, each with the names of its commands. */
  readonly requests: string[][] = [];
  /** The same on keys that do not live together. */
  readonly transactions: string[][] = [];
  /** What the next requests fail with. */
  failure: Error | undefined;
  /** What the next transactions fail with. */
  transactionFailure: Error | undefined;
  /** More commands than so many take too long for one request. */
  togetherMax = Infinity;
  partitions = PARTITIONS;
  /** Commands that the user may not send. */
  forbidden: readonly string[] = [];
  /** A pipeline stops after so many commands. */
  pipelinedMax = Infinity;
  readonly policy = { pipelines: "concurrent", hasTransactions: true, limitsRequests: false };
  /** Keys that are reported as just changed. */
  hotKeys: readonly string[] = [];
  #parts: (Parts & { count: number }) | undefined;
  readonly #now: () => number;
  readonly #context = new MapContext();
  /** By key, as of its last write. */
  readonly #heads = new Map<string, unknown>();
  /** By key: another one after each write. */
  readonly #versions = new Map<string, Uint8Array>();
  #writes = 0;
  /** What followers of changes have not heard yet. */
  readonly #feeds = new Set<(Uint8Array | "live" | "late" | Error)[]>();
  #idle = 0;

  constructor(table: string, now: () => number) {
    this.table = table;
    this.#now = now;
  }

  async run(
    _key: Uint8Array,
    calls: readonly CommandCall[],
    watched: readonly WatchedKey[] = [],
  ): Promise<readonly Reply[] | undefined> {
    this.requests.push(calls.map(({ name }) => name));
    await Promise.resolve();
    if (this.failure !== undefined) throw this.failure;
    if (calls.some(({ name }) => this.forbidden.includes(name))) {
      throw new StoreError(Err.ACL_DENY, "ada may not write");
    }
    if (calls.length > this.togetherMax) throw new StoreError(Err.INVALID_DATA, "too long");
    const now = await Promise.all(watched.map((one) => this.watch(one.key)));
    const isSame = ({ seen }: WatchedKey, i: number) =>
      (seen && toHex(seen)) === (now[i]!.seen && toHex(now[i]!.seen!));
    return watched.every(isSame) ? calls.map((call) => this.#evaluate(call)) : undefined;
  }

  async transact(
    calls: readonly CommandCall[],
    watched: readonly WatchedKey[] = [],
  ): Promise<readonly Reply[] | undefined> {
    this.transactions.push(calls.map(({ name }) => name));
    if (this.transactionFailure !== undefined) throw this.transactionFailure;
    const before = this.requests.length;
    const replies = await this.run(calls[0]!.args[0]!, calls, watched);
    this.requests.length = before;
    return replies;
  }

  tryTransact(calls) {
    return this.transact(calls);
  }

  async transactAcross(calls, watched = []): Promise<readonly Reply[] | undefined> {
    for (const one of watched) if (await one.keyspace.run(one.key, [], [one]) === undefined) return;
    return calls.map(({ keyspace, transfer, ...call }) => {
      if (transfer === undefined) return keyspace.#evaluate(call);
      const reply = transferKey(keyspace.#context, transfer.keyspace.#context, transfer);
      keyspace.touch(transfer.from);
      transfer.keyspace.touch(transfer.to);
      return reply;
    });
  }

  parts(): Parts {
    const count = this.partitions;
    if (this.#parts?.count === count) return this.#parts;
    const of = (key: Uint8Array) => (placingPart(hashKeyFor(key)).at(-1) ?? 0) % count;
    const isOutdated = () => count !== this.partitions;
    const run = async (calls: readonly KeyedCall[], isPipeline: boolean) => {
      if (isOutdated()) throw new StoreError(Err.PARENT_PARTITION_MISUSED, "split");
      assert.equal(new Set(calls.map(({ key }) => of(key))).size, 1);
      const replies = (await this.run(
        calls[0]!.key,
        isPipeline ? calls.slice(0, this.pipelinedMax) : calls,
      ))!;
      const isHot = (key) => this.hotKeys.includes(String.fromCharCode(...key));
      return Object.assign(replies, { agesUs: calls.map(({ key }) => isHot(key) ? 0 : Infinity) });
    };
    return this.#parts = {
      count,
      policy: this.policy,
      serversOf: () => "one server",
      of,
      isOutdated,
      run,
    };
  }

  #evaluate(call: CommandCall): Reply {
    this.#context.nowMs = this.#now();
    const reply = this.#context.run(call);
    const command = call.name === RESTORE_ROWS.name ? RESTORE_ROWS : COMMANDS.get(call.name);
    if (command?.access === "write" && reply.kind !== "error") {
      for (const key of keysOf(command, call.args)) {
        const head = this.#context.rows.get(toHex(hashKeyFor(key)))?.get("");
        if (this.#heads.get(toHex(key)) === head) continue;
        this.#heads.set(toHex(key), head);
        this.touch(key);
      }
    }
    return reply;
  }

  /** A key is written, by whatever client. */
  touch(key: Uint8Array): void {
    this.#versions.set(toHex(key), new Uint8Array(new Float64Array([++this.#writes]).buffer));
    this.#tell(new Uint8Array(key));
  }

  /** What followers of changes hear next. */
  #tell(event: Uint8Array | "live" | "late" | Error): void {
    for (const events of this.#feeds) events.push(event);
  }

  /** Followers hear that changes may be missing, until it is over. */
  set isLate(isLate: boolean) {
    this.#tell(isLate ? "late" : "live");
  }

  /** Followers miss changes. */
  breakFeeds(error: Error): void {
    this.#tell(error);
  }

  async *changes(): AsyncGenerator<Uint8Array | "live" | "late"> {
    const events: (Uint8Array | "live" | "late" | Error)[] = ["live"];
    this.#feeds.add(events);
    try {
      for (;;) {
        const event = events.shift();
        if (event instanceof Error) throw event;
        if (event !== undefined) yield event;
        else await new Promise((resolve) => setTimeout(resolve, 1));
        if (events.length === 0 && event === undefined && ++this.#idle % 20 === 0) yield "live";
      }
    } finally {
      this.#feeds.delete(events);
    }
  }

  #headOf(key: Uint8Array): Uint8Array | undefined {
    const head = this.#context.rows.get(toHex(hashKeyFor(key)))?.get("");
    return head && this.#versions.get(toHex(key));
  }

  async waitFor(
    keys: readonly Uint8Array[],
    ms: number,
    seen: readonly (Uint8Array | undefined)[] = [],
  ): Promise<void> {
    const isThere = () =>
      keys.some((key, i) => {
        const head = this.#headOf(key);
        return head !== undefined && head !== seen[i];
      });
    for (let waited = 0; waited < ms && !isThere(); waited += 5) {
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  }

  watch(key: Uint8Array): Promise<WatchedKey> {
    return Promise.resolve({ key, seen: this.#headOf(key) });
  }

  async scan(
    { partition, after }: ScanPlace,
    count: number,
    withType: boolean,
  ): Promise<ScannedKeys> {
    if (partition >= PARTITIONS) return { keys: undefined, next: undefined };
    const isHere = ([name, rows]: readonly [string, ReadonlyMap<string, unknown>]) =>
      rows.has("") && Number(`0x0${name.slice(-2)}`) % PARTITIONS === partition;
    const names = [...this.#context.rows].filter(isHere).map(([name]) => keyFrom(fromHex(name)!));
    const behind = names.filter((key) => !isHidden(key)).sort(compareBytes)
      .filter((key) => after === undefined || compareBytes(key, after) > 0);
    const keys: FoundKey[] = [];
    for (const key of behind) {
      if (keys.length === count) return { keys, next: keys.at(-1)!.key };
      const reply = this.#evaluate({ name: "type", args: [key] });
      const type = reply.kind === "simple" ? reply.text : "";
      if (type !== "none") keys.push({ key, type: withType ? type : "" });
    }
    return await Promise.resolve({ keys, next: undefined });
  }

  async #all(): Promise<FoundKey[]> {
    const places = Array.from({ length: PARTITIONS }, (_, partition) => partition);
    const parts = places.map((partition) =>
      this.scan({ partition, after: undefined }, Infinity, false)
    );
    return (await Promise.all(parts)).flatMap(({ keys }) => [...keys!]);
  }

  async randomKey(): Promise<Uint8Array | undefined> {
    const all = await this.#all();
    return all[Math.floor(Math.random() * all.length)]?.key;
  }

  async count(): Promise<number> {
    return (await this.#all()).length;
  }

  async size(): Promise<TableSize> {
    return { keys: (await this.#all()).length, expires: 0, ttlMs: 0, at: this.#now() };
  }

  bytesOf(key: Uint8Array): Promise<number | undefined> {
    const rows = this.#context.rows.get(toHex(hashKeyFor(key)));
    if (rows?.has("") !== true) return Promise.resolve(undefined);
    return Promise.resolve([...rows.values()].reduce((sum, { value }) => sum + value.length, 0));
  }

  replicas(): Promise<number> {
    return Promise.resolve(2);
  }

  clear(): Promise<void> {
    const keys = [...this.#context.rows.keys()].map((name) => keyFrom(fromHex(name)!));
    for (const key of keys) {
      if (isHidden(key)) continue;
      this.#context.rows.delete(toHex(hashKeyFor(key)));
      this.#tell(key);
    }
    return Promise.resolve();
  }
}

/** A host with tables in maps. */
export class MapHost implements Host {
  readonly tables: readonly MapKeyspace[];
  anyone: Account | undefined;
  readonly address: string = "127.0.0.1:6379";
  multi: "strict" | "ordered" = "strict";
  isTestMode = false;
  readonly isCluster = false;
  spool: SpoolSpace = new SpoolSpace("", 2 ** 30);
  readonly cursors: Cursors = new Cursors(() => Math.random());
  readonly arrivals: Arrivals = new Arrivals();
  readonly counts: Counts;
  readonly monitors: Monitors = new Monitors();
  readonly pause: Pause = new Pause();
  readonly refusals: Refusals = new Refusals();
  /** What administrators are told. */
  users: readonly ListedUser[] = [];
  /** The user is an administrator. */
  isAdministrator = true;
  /** Unix ms. */
  readonly now: () => number;
  readonly #account: Account;
  readonly #password: string;

  /** @param password "" = no password is asked for. */
  constructor({ password = "", databases = 2, now = () => Date.now() } = {}) {
    this.now = now;
    this.#password = password;
    this.tables = Array.from({ length: databases }, (_, i) => new MapKeyspace(`t${i}`, now));
    this.counts = new Counts(now);
    this.#account = {
      name: "ada",
      identity: () => "ada",
      keyspaces: this.tables,
      database: (index) => this.tables[index],
      users: () => this.#users(),
    };
    this.anyone = password === ""
      ? { ...this.#account, name: "default", identity: () => "default" }
      : undefined;
  }

  #users(): Promise<readonly ListedUser[]> {
    if (!this.isAdministrator) {
      return Promise.reject(new StoreError(Err.ACL_DENY, "ada is no administrator"));
    }
    return Promise.resolve(this.users);
  }

  get databases(): number {
    return this.tables.length;
  }

  login(_user: string, password: string): Promise<LoginResult> {
    return Promise.resolve(
      password === this.#password
        ? { account: this.#account }
        : { refusal: "WRONGPASS invalid username-password pair or user is disabled." },
    );
  }

  facts(): Readonly<Record<string, Readonly<Record<string, string | number>>>> {
    return {};
  }
}
