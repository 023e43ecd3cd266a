// Computes the keys that an RDB base and the logged commands after it amount to. The keys that the commands use are divided into
// independent buckets on disk, which are replayed in memory one at a time. docs/internals/redis-migration.md, "Append-only files".

import { concatBytes, EMPTY, hashBytes, latin, utf8 } from "../../../src/base/bytes.ts";
import { type Args, wordOf } from "../../../src/redis/evaluator/values/arguments.ts";
import { COMMANDS } from "../../../src/redis/evaluator/commands/command_table.ts";
import { CommandReader } from "./aof_commands.ts";
import { IGNORED, withoutHints } from "./change_set.ts";
import { byName } from "./libraries.ts";
import { destinationOf, keysIn, MemoryKeyspace, UNMOVABLE } from "./memory_keyspace.ts";
import { type KeyValue, librariesIn, payloadParts, type RdbFile } from "./rdb_file.ts";
import type { Report } from "./report.ts";
import { encodeRequests, type Request } from "./resp.ts";
import type { Dataset } from "./snapshot.ts";
import { type ByteFile, Spool } from "../../process/spool.ts";
import { commandsFor, keyExpiry } from "./value_commands.ts";
import { SUBSTRING_BYTES } from "../../../src/redis/evaluator/commands/dump/dump_reader.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";

const BUCKET_BYTES = 2 * 1024 * 1024;
const BUCKETS_MAX = 512;
const BUFFER_BYTES = 16 * 1024;
const GROUPS_MAX = 2 ** 24;
const WHOLE_DATABASES = /^(FLUSHALL|FLUSHDB|SWAPDB)$/;

/** The complete commands and transactions of one file. */
export interface Log {
  readonly file: ByteFile;
  readonly name: string;
  readonly start: number;
  readonly end: number;
}

/** A union-find structure over the hashes of key names. A collision only makes a group larger. */
class KeyGroups {
  /** 0 = no command uses such a key. */
  readonly #parents: Int32Array;

  constructor(logBytes: number) {
    this.#parents = new Int32Array(Math.min(GROUPS_MAX, 1024 + Math.ceil(logBytes / 8)));
  }

  #root(key: Uint8Array): number {
    const parents = this.#parents;
    let at = 1 + (hashBytes(key, 0, key.length, 0x811c9dc5 | 0) >>> 0) % (parents.length - 1);
    while (parents[at] !== 0 && parents[at] !== at) at = parents[at] = parents[parents[at]!]!;
    return at;
  }

  join(keys: Args): void {
    const root = this.#root(keys[0]!);
    for (const key of keys) this.#parents[this.#root(key)] = root;
  }

  /** 0 if no command uses the key. */
  of(key: Uint8Array): number {
    return this.#parents[this.#root(key)]!;
  }
}

/** Commands in a temporary file, each preceded by its database. */
class Bucket extends Spool {
  #buffered: Uint8Array[] = [];
  #bufferedBytes = 0;

  add(db: number, request: Request): void {
    const bytes = encodeRequests([[db, ...request]]);
    this.#buffered.push(bytes);
    if ((this.#bufferedBytes += bytes.buffer.byteLength) >= BUFFER_BYTES) this.flush();
  }

  flush(): void {
    this.append(concatBytes(this.#buffered));
    [this.#buffered, this.#bufferedBytes] = [[], 0];
  }
}

type Call = readonly [name: string, args: Args];

/** Adds the current time to a relative TTL, because the replay's clock is at 0. Redis logs absolute times, but other tools do not. */
function withAbsoluteTtl(name: string, args: Args, nowMs: number): Args {
  const option = /^(SET|GETEX)$/.test(name)
    ? args.findLastIndex((arg, i) => i > (name === "SET" ? 1 : 0) && /^[EP]X$/.test(wordOf(arg)))
    : -1;
  const [at, unit] = option < 0 ? [1, name] : [option + 1, wordOf(args[option])];
  if (!/^([EP]X|H?P?EXPIRE|P?SETEX)$/.test(unit) || !/^-?\d+$/.test(wordOf(args[at]))) return args;
  const now = /^H?P/.test(unit) ? nowMs : Math.ceil(nowMs / 1000);
  return args.with(at, utf8(`${BigInt(wordOf(args[at])) + BigInt(now)}`));
}

/** A logged command as commands that the replay supports, with as few keys as possible in each. */
function simplified(name: string, command: Args, nowMs: number): Call[] {
  const args = command.slice(1);
  if (IGNORED.has(name) || COMMANDS.get(name.toLowerCase())?.access === "read") return [];
  if (name === "DEL" || name === "UNLINK") return args.map((key) => ["DEL", [key]]);
  if (name === "MSET") {
    return args.flatMap((_, i): Call[] => i % 2 ? [] : inPieces(["SET", args.slice(i, i + 2)]));
  }
  if (name === "XADD" || name === "XTRIM") {
    const plain = withoutHints(command);
    if (plain !== undefined) return [[name, plain.slice(1)]];
    if (args.some((arg, i) => i > 0 && /^IDMP(AUTO)?$/.test(wordOf(arg)))) return [];
  }
  // The command was logged, so its comparison has succeeded.
  const condition = name === "SET"
    ? args.findIndex((arg, i) => i > 1 && /^IFD?(EQ|NE)$/.test(wordOf(arg)))
    : -1;
  const plain = condition < 0 ? args : args.toSpliced(condition, 2);
  return inPieces([name, withAbsoluteTtl(name, plain, nowMs)]);
}

/** Divides a SET whose value is too long for one row. A base without an RDB preamble stores a bitmap in this way. */
function inPieces([name, args]: Call): Call[] {
  const [key, value = EMPTY] = args;
  if (name !== "SET" || value.length <= REDIS_VALUE_BYTES_MAX) return [[name, args]];
  const calls: Call[] = [[name, args.with(1, EMPTY)]];
  for (let at = 0; at < value.length; at += SUBSTRING_BYTES) {
    calls.push(["APPEND", [key!, value.subarray(at, at + SUBSTRING_BYTES)]]);
  }
  return calls;
}

export class AofReplay implements Dataset, Disposable {
  /** Those that may have keys. */
  readonly databases: Set<number>;
  libraries: Uint8Array[];
  readonly #base: RdbFile | undefined;
  readonly #logs: readonly Log[];
  readonly #report: Report;
  readonly #groups: KeyGroups;
  readonly #buckets: Bucket[];
  /** The final number of each database of the base that has not been flushed. */
  readonly #baseNumbers: Map<number, number>;
  readonly #nowMs = Date.now();

  /** @param base It must have been read once. */
  constructor(
    base: RdbFile | undefined,
    logs: readonly Log[],
    report: Report,
    bucketBytes = BUCKET_BYTES,
  ) {
    [this.#base, this.#logs, this.#report] = [base, logs, report];
    this.databases = new Set(base?.databases);
    this.libraries = base?.libraries ?? [];
    this.#baseNumbers = new Map([...this.databases].map((db) => [db, db]));
    const logBytes = logs.reduce((sum, { start, end }) => sum + end - start, 0);
    this.#groups = new KeyGroups(logBytes);
    const length = Math.min(BUCKETS_MAX, Math.ceil((logBytes + (base?.size ?? 0)) / bucketBytes));
    this.#buckets = Array.from({ length }, () => new Bucket());
  }

  get size(): number {
    return this.#buckets.reduce((sum, { size }) => sum + size, this.#base?.size ?? 0);
  }

  /** Fills the buckets. @throws {Error} If the effects of a command cannot be known */
  async prepare(): Promise<void> {
    await this.#eachCall((db, name, args) => this.#survey(db, name, args));
    for (const entry of this.#base?.entries((bytes) => this.#report.done = bytes) ?? []) {
      if (this.#groups.of(entry.key) !== 0) await this.#store(entry);
      else for (const _ of entry.parts) await this.#report.pause();
    }
    await this.#eachCall((db, name, args) => {
      if (name === "FUNCTION") return;
      this.#report.counts.commands++;
      if (/^RESTORE(-ASKING)?$/.test(name) && args.length >= 3) return this.#restore(db, args);
      const buckets = WHOLE_DATABASES.test(name)
        ? this.#buckets
        : [this.#bucketOf(keysIn(name, args)[0]!)];
      return buckets.forEach((bucket) => bucket.add(db, [name, ...args]));
    });
    for (const bucket of this.#buckets) bucket.flush();
  }

  async #eachCall(visit: (db: number, ...call: Call) => Promise<void> | void): Promise<void> {
    for (const { file, name: fileName, start, end } of this.#logs) {
      const reader = new CommandReader(file, fileName, start);
      for (
        let db = 0, command;
        (command = reader.next()) !== undefined && reader.position <= end;
      ) {
        const name = latin(command[0]!).toUpperCase();
        if (name === "SELECT") db = Number(wordOf(command[1]));
        else for (const call of simplified(name, command, this.#nowMs)) await visit(db, ...call);
        this.#report.done = reader.position;
        await this.#report.pause();
      }
    }
  }

  #survey(db: number, name: string, args: Args): void {
    if (name === "FUNCTION") return this.#onFunction(wordOf(args[0]), args);
    if (WHOLE_DATABASES.test(name)) return this.#onDatabases(db, name, args);
    if (/^(EVAL|FCALL|TRIMSLOTS|SFLUSH|CLUSTER)/.test(name) || args.length === 0) {
      throw new Error(
        `The append-only file has the command ${name}, whose effects are unknown. Load it into Redis, and import the file that SAVE writes`,
      );
    }
    this.#groups.join(keysIn(name, args));
    this.databases.add(destinationOf(name, args) ?? db);
  }

  #onDatabases(db: number, name: string, args: Args): void {
    const [a, b] = args.map((arg) => Number(wordOf(arg)));
    const after = (one: number): number | undefined => {
      if (name === "SWAPDB") return one === a ? b : one === b ? a : one;
      return name === "FLUSHDB" && one !== db ? one : undefined;
    };
    for (const [original, current] of this.#baseNumbers) {
      const next = after(current);
      if (next === undefined) this.#baseNumbers.delete(original);
      else this.#baseNumbers.set(original, next);
    }
    const used = [...this.databases].flatMap((one) => after(one) ?? []);
    this.databases.clear();
    for (const one of used) this.databases.add(one);
  }

  #onFunction(action: string, args: Args): void {
    const kept = action === "FLUSH" || wordOf(args[2]) === "FLUSH" ? [] : this.libraries;
    const added = action === "LOAD"
      ? args.slice(-1)
      : action === "RESTORE"
      ? librariesIn(args[1]!)
      : [];
    const libraries = new Map(byName([...kept, ...added]));
    if (action === "DELETE") libraries.delete(latin(args[1]!));
    this.libraries = [...libraries.values()];
  }

  #bucketOf(key: Uint8Array): Bucket {
    return this.#buckets[this.#groups.of(key) % this.#buckets.length]!;
  }

  #restore(db: number, [key, ttl, payload, ...options]: Args): Promise<void> {
    const ms = Number(latin(ttl!));
    const isAbsolute = ms === 0 || options.some((option) => wordOf(option) === "ABSTTL");
    return this.#store({
      db,
      key: key!,
      expireMs: isAbsolute ? ms : this.#nowMs + ms,
      parts: payloadParts(payload!),
    });
  }

  /** Adds the commands that create a key. */
  async #store({ db, key, expireMs, parts }: KeyValue): Promise<void> {
    const bucket = this.#bucketOf(key);
    bucket.add(db, ["DEL", key]);
    for (const part of parts) {
      if (part.type === "unmovable") bucket.add(db, [UNMOVABLE, key, part.reason]);
      else if (part.type === "string") bucket.add(db, ["SET", key, part.value]);
      else for (const request of commandsFor(key, part)) bucket.add(db, request);
      await this.#report.pause();
    }
    if (expireMs !== 0) bucket.add(db, ["PEXPIREAT", key, keyExpiry(expireMs)]);
  }

  async *entries(onProgress: (bytes: number) => void): AsyncGenerator<KeyValue> {
    for (const entry of this.#base?.entries(onProgress) ?? []) {
      const db = this.#baseNumbers.get(entry.db);
      if (db !== undefined && this.#groups.of(entry.key) === 0) yield { ...entry, db };
      else for (const _ of entry.parts) await this.#report.pause();
    }
    let done = this.#base?.size ?? 0;
    for (const bucket of this.#buckets) {
      const [keyspace, reader] = [
        new MemoryKeyspace(this.#nowMs),
        new CommandReader(bucket, "a temporary file"),
      ];
      for (let command; (command = reader.next()) !== undefined;) {
        keyspace.apply(Number(latin(command[0]!)), latin(command[1]!), command.slice(2));
        onProgress(done + reader.position);
        await this.#report.pause();
      }
      done += bucket.size;
      yield* keyspace.entries();
    }
  }

  [Symbol.dispose](): void {
    for (const bucket of this.#buckets) bucket[Symbol.dispose]();
  }
}
