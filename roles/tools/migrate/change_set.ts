// Decides, without I/O, how each command of the replication stream reaches the target. docs/internals/redis-migration.md.
//
// Invariant: a command whose result depends on the old value is replayed only on a tracked key, whose state in the target is known
// to be that of the source just before the command. Any other key is copied again or overwritten, which can be repeated safely.
// No key is tracked when a migration resumes, so no command is ever applied twice.

import { hashBytes, latin } from "../../../src/base/bytes.ts";
import { RecentMap } from "../../../src/base/recent_map.ts";
import { wordOf } from "../../../src/redis/evaluator/values/arguments.ts";
import type { StreamCommand } from "./replication.ts";
import type { Request, Response } from "./resp.ts";
import { COMMANDS } from "../../../src/redis/evaluator/commands/command_table.ts";

export interface KeyName {
  readonly db: number;
  readonly key: Uint8Array;
}

export function idOf({ db, key }: KeyName): string {
  return `${db} ${latin(key)}`;
}

/** What is known about a large key that was copied. Times are Unix ms, or Infinity for never. */
export interface TrackedKey {
  /** The copy includes the commands up to this offset. */
  readonly offset: number;
  keyExpireMs: number;
  /** No hash field expires earlier. */
  fieldExpireMs: number;
}

/** What has to be done to one key. */
export interface Change extends KeyName {
  /** `undefined` = the key is copied from the source. */
  readonly commands: Request[] | undefined;
  /** The commands are wrong if they run after this time, because the target may have expired data that the source still had. */
  validUntilMs: number;
  /** For a tracked key, the expiry time that was set last; Infinity = none. */
  keyExpireMs?: number;
}

const TRACKED_BYTES_MAX = 64 * 1024 * 1024;

const words = (list: string): ReadonlySet<string> => new Set(list.toUpperCase().split(" "));

/** Whether a command changes no other key than its first argument, according to its declaration. */
function changesOnlyFirst(name: string): boolean {
  const command = COMMANDS.get(name.toLowerCase());
  if (command?.access !== "write" || command.keys.first !== 1) return false;
  const others = command.keys.last === 1 && !command.findKeys ? [] : [command.uses.at(-1)];
  return others.every((use) => use === "RO access");
}

/** Commands that change no key. XCFGSET and XIDMPRECORD concern idempotent producers, whose state is not moved. */
export const IGNORED = words(
  "ping replconf multi exec publish spublish script xcfgset xidmprecord",
);
/** The commands with which a source also removes expired data. */
const REMOVALS = words("del unlink hdel");

/** Commands on whole databases, and those whose keys only the source can name. */
export type Special = "flushdb" | "flushall" | "swapdb" | "function" | "unknown";

/** The number of arguments after the options of XADD and XTRIM. */
const OPTION_ARGUMENTS: Readonly<Record<string, number>> = {
  MAXLEN: 1,
  MINID: 1,
  "=": 1,
  "~": 1,
  LIMIT: 1,
  IDMP: 2,
  IDMPAUTO: 1,
  NOMKSTREAM: 0,
  KEEPREF: 0,
  DELREF: 0,
  ACKED: 0,
};

/**
 * Removes the options of XADD and XTRIM that a replica ignores and the gateway refuses.
 *
 * @returns `undefined` for a duplicate from an idempotent producer. The source replicates it only to update a counter, and has not
 * replaced its `*` with an ID, because it added no entry.
 */
export function withoutHints(command: readonly Uint8Array[]): readonly Uint8Array[] | undefined {
  const kept = command.slice(0, 2);
  let at = 2;
  for (let word; Object.hasOwn(OPTION_ARGUMENTS, word = wordOf(command[at]));) {
    const hasSign = word.startsWith("M") && /^[=~]$/.test(wordOf(command[at + 1]));
    const option = command.slice(at, at += 1 + (hasSign ? 0 : OPTION_ARGUMENTS[word]!));
    if (word !== "LIMIT" && !word.startsWith("IDMP")) kept.push(...option);
  }
  return wordOf(command[at]) === "*" ? undefined : kept.concat(command.slice(at));
}

/** Whether the reply to a replayed command shows that the target lacked a key or field that the source had. */
export function showsLoss([first]: Request, response: Response): boolean {
  const name = typeof first === "string" ? first : wordOf(first as Uint8Array);
  if (name === "HPEXPIREAT" || name === "HPERSIST") return (response as Response[]).includes(-2);
  return response === 0 && (name === "HSETEX" || name === "PEXPIREAT");
}

/** A set of keys in constant memory. It may also contain keys that were never added. */
export class KeyFilter {
  readonly #slots = new Uint8Array(2 ** 24);

  add(name: KeyName): void {
    this.#slots[this.#slotOf(name)] = 1;
  }

  has(name: KeyName): boolean {
    return this.#slots[this.#slotOf(name)] === 1;
  }

  #slotOf({ db, key }: KeyName): number {
    return hashBytes(key, 0, key.length, db + 1) & (this.#slots.length - 1);
  }
}

/** The changes that have not been sent to the target yet. */
export class ChangeSet {
  /** The database that the stream has selected. */
  db = 0;
  /** The number of commands that an application has certainly caused, which excludes removals. */
  writes = 0;
  /** The number of times that databases were emptied. */
  flushes = 0;
  /** While it is set, it collects the IDs of the keys that change. */
  touched: Set<string> | undefined;
  /** While it is set, it collects the keys that are sent to the target. */
  sent: KeyFilter | undefined;
  /** Streams whose groups may have outdated read counters in the target, because Redis 7.0 does not replicate them. */
  readonly readStreams = new Map<string, KeyName>();
  #changes = new Map<string, Change>();
  readonly #tracked = new RecentMap<string, TrackedKey>(TRACKED_BYTES_MAX);

  get size(): number {
    return this.#changes.size;
  }

  /** Removes and returns all changes. */
  take(): Change[] {
    const changes = [...this.#changes.values()];
    this.#changes = new Map();
    for (const change of changes) this.sent?.add(change);
    return changes;
  }

  track(name: KeyName, state: TrackedKey): void {
    this.#tracked.set(idOf(name), state, name.key.length);
  }

  noteRead({ db, key }: KeyName): void {
    this.readStreams.set(idOf({ db, key }), { db, key: key.slice() });
  }

  untrack(name: KeyName): void {
    this.#tracked.delete(idOf(name));
  }

  /** Forgets what is known about databases that are emptied. @param db `undefined` = all */
  flush(db: number | undefined): void {
    this.flushes++;
    this.#tracked.clear();
    for (const [id, change] of this.#changes) {
      if (db === undefined || change.db === db) this.#changes.delete(id);
    }
  }

  /** Has a key copied again. @param offset Of the command that has changed it, if one has */
  copy(name: KeyName, offset = Infinity): void {
    this.#replace(name, offset, undefined);
  }

  /** @param offset After the command. @returns What the caller has to handle. */
  add(command: StreamCommand, offset: number): Special | undefined {
    const name = wordOf(command[0]!);
    if (name === "SELECT") return void (this.db = Number(wordOf(command[1]!)));
    if (IGNORED.has(name)) return undefined;
    if (!REMOVALS.has(name)) this.writes++;
    if (/^(FLUSHDB|FLUSHALL|SWAPDB|FUNCTION)$/.test(name)) return name.toLowerCase() as Special;
    const isComplete = !command.includes(null);
    const args = command as readonly Uint8Array[];
    const at = (i: number, db = this.db): KeyName => ({ db, key: args[i] ?? new Uint8Array() });
    if (name === "DEL" || name === "UNLINK") {
      for (let i = 1; i < args.length; i++) this.#replace(at(i), offset, [["DEL", at(i).key]]);
    } else if (name === "MSET" || name === "MSETNX") {
      for (let i = 1; i < args.length; i += 2) {
        this.#replace(at(i), offset, args[i + 1] ? [["SET", at(i).key, args[i + 1]!]] : undefined);
      }
    } else if (isComplete && (name === "SET" || name === "SETNX")) {
      this.#replace(at(1), offset, overwriteOf(args));
    } else if (isComplete && (COMMANDS.get(name.toLowerCase())?.replays || name === "XGROUP")) {
      const request = name === "XADD" || name === "XTRIM" ? withoutHints(args) : args;
      if (request !== undefined) this.#replay(at(name === "XGROUP" ? 2 : 1), offset, name, request);
    } else if (changesOnlyFirst(name)) this.copy(at(1), offset);
    else if (isComplete) return this.#addOnTwoKeys(name, args, offset, at);
    else return "unknown";
    return undefined;
  }

  /** The two keys may have been copied at different offsets, so such a command is never replayed as it is. */
  #addOnTwoKeys(
    name: string,
    args: readonly Uint8Array[],
    offset: number,
    at: (i: number, db?: number) => KeyName,
  ): Special | undefined {
    if (name === "SMOVE") {
      this.#replay(at(1), offset, "SREM", ["SREM", args[1]!, args[3]!]);
      this.#replay(at(2), offset, "SADD", ["SADD", args[2]!, args[3]!]);
    } else if (name === "LMOVE" || name === "RPOPLPUSH") {
      const pop = wordOf(args[3]) === "LEFT" ? "LPOP" : "RPOP";
      if (idOf(at(1)) === idOf(at(2))) this.#replay(at(1), offset, name, args);
      else {
        this.#replay(at(1), offset, pop, [pop, args[1]!]);
        this.copy(at(2), offset);
      }
    } else if (name === "MOVE") {
      this.copy(at(1), offset);
      this.copy(at(1, Number(wordOf(args[2]))), offset);
    } else if (name === "COPY") {
      const option = args.findLastIndex((arg, i) => i > 2 && wordOf(arg) === "DB");
      this.copy(option < 0 ? at(2) : at(2, Number(wordOf(args[option + 1]))), offset);
    } else if (name === "BITOP") this.copy(at(2), offset);
    else return "unknown";
    return undefined;
  }

  #replace(name: KeyName, offset: number, commands: Request[] | undefined): void {
    const id = idOf(name);
    this.touched?.add(id);
    if (offset <= (this.#tracked.get(id)?.offset ?? -1)) return;
    this.#tracked.delete(id);
    this.readStreams.delete(id);
    this.#changes.set(id, { ...name, commands, validUntilMs: Infinity });
  }

  #replay(key: KeyName, offset: number, name: string, request: Request): void {
    const id = idOf(key);
    const tracked = this.#tracked.get(id);
    if (tracked === undefined) return this.copy(key);
    this.touched?.add(id);
    if (offset <= tracked.offset) return;
    let change = this.#changes.get(id);
    if (change === undefined) {
      this.#changes.set(id, change = { ...key, commands: [], validUntilMs: Infinity });
    }
    change.commands!.push(request);
    if (name === "XCLAIM") this.noteRead(key);
    change.validUntilMs = Math.min(change.validUntilMs, noteExpiry(tracked, name, request));
    change.keyExpireMs = tracked.keyExpireMs;
  }
}

/** SET as an unconditional command, since the source sends only those that have succeeded. `undefined` if it keeps a TTL. */
function overwriteOf([, key, value, ...options]: readonly Uint8Array[]): Request[] | undefined {
  const rest = options.filter((option) => !/^(NX|XX|GET)$/.test(wordOf(option)));
  const isAbsolute = rest.length === 0 || (rest.length === 2 && wordOf(rest[0]) === "PXAT");
  return isAbsolute ? [["SET", key!, value!, ...rest]] : undefined;
}

/** Records the expiry times that a command sets. @returns The time until which the command may be replayed */
function noteExpiry(tracked: TrackedKey, name: string, request: Request): number {
  const { keyExpireMs, fieldExpireMs } = tracked;
  const word = (i: number) => wordOf(request[i] as Uint8Array);
  const option = (wanted: string) => request.findIndex((_, i) => i > 1 && word(i) === wanted);
  // A time that cannot be read counts as past.
  const time = (i: number) => Number(word(i)) || 0;
  if (name === "PEXPIREAT") tracked.keyExpireMs = time(2);
  else if (name === "PERSIST") tracked.keyExpireMs = Infinity;
  else if (name === "HPEXPIREAT") tracked.fieldExpireMs = Math.min(fieldExpireMs, time(2));
  else if (name === "HSETEX" && option("PXAT") > 0) {
    tracked.fieldExpireMs = Math.min(fieldExpireMs, time(option("PXAT") + 1));
  }
  // If all fields expire early, the key loses its own TTL with them.
  const needsFields = keyExpireMs < Infinity || name === "HINCRBY" ||
    (name === "HSETEX" && option("KEEPTTL") > 0);
  return needsFields ? Math.min(keyExpireMs, fieldExpireMs) : keyExpireMs;
}
