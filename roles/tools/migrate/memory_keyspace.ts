// Executes the commands of an append-only file in memory, with the gateway's evaluator. As when Redis loads such a file, nothing
// expires, because a later command may extend the TTL: the clock stays at 0.

import { EMPTY, fromUtf8, latin } from "../../../src/base/bytes.ts";
import { type Args, wordOf } from "../../../src/redis/evaluator/values/arguments.ts";
import {
  type CommandContext,
  deriveContext,
  EMPTY_CONTEXT,
  type Pager,
} from "../../../src/redis/evaluator/view/context.ts";
import { orRefusal, type Reply } from "../../../src/redis/evaluator/values/reply.ts";
import type { Row } from "../../../src/redis/evaluator/formats/rows.ts";
import {
  COMMANDS,
  evaluate,
  keysOfCall,
} from "../../../src/redis/evaluator/commands/command_table.ts";
import {
  behind,
  generationOf,
  isPlainString,
  keyFrom,
  type MemberKind,
  restOf,
} from "../../../src/redis/evaluator/formats/heads.ts";
import { Collection } from "../../../src/redis/evaluator/types/members.ts";
import { ofMemberRow } from "../../../src/redis/evaluator/types/sorted_ranges.ts";
import { memoryOf } from "../../../src/redis/evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import {
  decodeFields,
  NAME_MAX,
  rowName,
} from "../../../src/redis/evaluator/types/stream_entries.ts";
import { Group } from "../../../src/redis/evaluator/types/stream_groups.ts";
import { StructureKey } from "../../../src/redis/evaluator/types/structure_key.ts";
import { fromLatin, MemoryRows } from "./memory_rows.ts";
import type { KeyValue, Part } from "./rdb_file.ts";
import { openString } from "../../../src/redis/evaluator/types/string_value.ts";
import { collect, DeferredReply, finish } from "../../../src/redis/evaluator/view/paging.ts";
import { SUBSTRING_BYTES } from "../../../src/redis/evaluator/commands/dump/dump_reader.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";
import { BASIC_FORMATS } from "../../../src/schema/redis_formats.ts";

/** Not a Redis command: it marks a key as one that cannot be moved, with the reason as its second argument. */
export const UNMOVABLE = "UNMOVABLE";
const PART_ROWS = 1000;

/** All rows are in memory, so a paged evaluation never has to wait. */
const PAGER: Pager = {
  sortBytes: Infinity,
  *load(read) {
    yield [];
    return read(PART_ROWS);
  },
};

/** The rows of each key, or the reason why its value is unknown. */
type Database = Map<string, MemoryRows | string>;

/** The keys of a command. An unknown one, such as a module's, is taken to have its first argument as its key. */
export function keysIn(name: string, args: Args): Args {
  const keys = keysOfCall({ name, args });
  return keys.length > 0 ? keys : args.slice(0, 1);
}

/** The database that MOVE or COPY writes to, if it names one. */
export function destinationOf(name: string, args: Args): number | undefined {
  if (name === "MOVE") return Number(wordOf(args[1]));
  const option = name === "COPY"
    ? args.findLastIndex((arg, i) => i > 1 && wordOf(arg) === "DB")
    : -1;
  return option < 0 ? undefined : Number(wordOf(args[option + 1]));
}

function writtenKeys(name: string, keys: Args): Args {
  if (/^(SORT|GEORADIUS)/.test(name)) return keys.slice(-1);
  return /STORE$|^BITOP$|^PFMERGE$/.test(name) ? keys.slice(0, 1) : keys;
}

export class MemoryKeyspace {
  readonly #databases = new Map<number, Database>();
  readonly #nowMs: number;
  #selected: Database = new Map();
  #generation = 0n;
  readonly #context: CommandContext = {
    ...EMPTY_CONTEXT,
    memory: memoryOf(threadMemory),
    // Chunks let a bitmap have any length, and make each SETBIT cheap.
    rules: { ...EMPTY_CONTEXT.rules, formats: { ...BASIC_FORMATS, mayReencode: true } },
    isWhole: true,
    nextGeneration: () => ++this.#generation,
    view: (hashKey) => {
      const name = latin(keyFrom(hashKey));
      if (!this.#selected.has(name)) this.#selected.set(name, new MemoryRows());
      return this.#selected.get(name) as MemoryRows;
    },
  };

  /** @param nowMs The real time, which stream commands need. */
  constructor(nowMs: number) {
    this.#nowMs = nowMs;
  }

  #database(db: number): Database {
    if (!this.#databases.has(db)) this.#databases.set(db, new Map());
    return this.#databases.get(db)!;
  }

  /** @param name In upper case. DEL has one key. */
  apply(db: number, name: string, args: Args): void {
    const keys = this.#selected = this.#database(db);
    if (name === "FLUSHALL") this.#databases.clear();
    else if (name === "FLUSHDB") keys.clear();
    else if (name === "SWAPDB") {
      const [a, b] = [Number(wordOf(args[0])), Number(wordOf(args[1]))];
      const first = this.#database(a);
      this.#databases.set(a, this.#database(b)).set(b, first);
    } else if (name === "DEL") keys.delete(latin(args[0]!));
    else if (name === UNMOVABLE) keys.set(latin(args[0]!), fromUtf8(args[1]!));
    else if (/^(RENAME|RENAMENX|MOVE|COPY)$/.test(name)) this.#transfer(db, name, args);
    else this.#execute(name, args);
  }

  /** Unlike the evaluator's commands, it handles other databases, keys of any size, and unknown values. */
  #transfer(db: number, name: string, args: Args): void {
    const [from, to] = [latin(args[0]!), latin(args[name === "MOVE" ? 0 : 1] ?? EMPTY)];
    const [value, destination] = [
      this.#selected.get(from),
      this.#database(destinationOf(name, args) ?? db),
    ];
    const replaces = name === "RENAME" || args.slice(2).some((arg) => wordOf(arg) === "REPLACE");
    if (value === undefined || (!replaces && destination.get(to) instanceof MemoryRows)) return;
    if (name !== "COPY") this.#selected.delete(from);
    destination.set(to, name === "COPY" && value instanceof MemoryRows ? value.copy() : value);
  }

  #execute(name: string, args: Args): void {
    const [database, keys, generation] = [this.#selected, keysIn(name, args), this.#generation];
    if (name === "SET" && !args.slice(2).some((arg) => /^(KEEPTTL|NX|XX)$/.test(wordOf(arg)))) {
      database.delete(latin(args[0]!));
    }
    const before = keys.map((key) => database.get(latin(key)));
    const failure = before.find((value) => typeof value === "string") ??
      this.#failureOf(name, args);
    for (const [i, key] of keys.entries()) {
      const rows = database.get(latin(key));
      if (!(rows instanceof MemoryRows)) continue;
      if (rows.get(EMPTY) === undefined) database.delete(latin(key));
      else if (before[i] !== undefined && this.#generation > generation) {
        this.#sweep(key, rows, generation);
      }
    }
    if (failure === undefined) return;
    for (const key of writtenKeys(name, keys)) database.set(latin(key), failure);
  }

  /** Frees the members of a collection if a command has replaced it. */
  #sweep(key: Uint8Array, rows: MemoryRows, previous: bigint): void {
    const head = new StructureKey(this.#context, key).head();
    if (head === undefined || isPlainString(head) || head.generation <= previous) return;
    this.#selected.set(latin(key), rows.copy((sortKey) => generationOf(sortKey)! > previous));
  }

  /** Runs a command. Redis logs only those that have succeeded, so an error means that the result is unknown. */
  #failureOf(name: string, args: Args): string | undefined {
    if (!COMMANDS.has(name.toLowerCase())) return `the command ${name} is not supported`;
    if (
      name === "SORT" &&
      args.some((arg, i) => i > 1 && /^(BY|GET)$/.test(wordOf(args[i - 1])) && arg.includes(0x2a))
    ) {
      return "SORT with a pattern is not supported in an append-only file";
    }
    const needsClock = name === "XCLAIM" ||
      (name === "XADD" && args.some((arg) => wordOf(arg) === "*"));
    const reply = needsClock ? this.#withClock(name, args) : this.#evaluate(name, args);
    return reply.kind === "error" ? `${name} failed: ${reply.text}` : undefined;
  }

  /** BITOP is paged, because only then can it invert a string of any length. */
  #evaluate(name: string, args: Args): Reply {
    const context = name === "BITOP"
      ? deriveContext(this.#context, { mode: { kind: "paged", pager: PAGER } })
      : this.#context;
    const reply = evaluate(context, { name, args });
    const content = reply instanceof DeferredReply ? reply.content : undefined;
    return content?.kind === "computed" ? orRefusal(() => finish(content.work)) : reply;
  }

  /** Runs a command at the real time, while its key has no TTL. */
  #withClock(name: string, args: Args): Reply {
    const key = () => new StructureKey(this.#context, args[0]!);
    const head = key().head();
    if (head?.expireMs) key().put({ ...head, expireMs: 0 });
    const reply = evaluate({ ...this.#context, nowMs: this.#nowMs }, { name, args });
    if (head?.expireMs) key().put({ ...key().head()!, expireMs: head.expireMs });
    return reply;
  }

  /** The parts of a key must be consumed before the next key. */
  *entries(): Generator<KeyValue> {
    for (const [db, database] of this.#databases) {
      this.#selected = database;
      for (const [name, value] of database) {
        const key = fromLatin(name);
        if (typeof value === "string") {
          yield { db, key, expireMs: 0, parts: [{ type: "unmovable", reason: value }] };
          continue;
        }
        const head = new StructureKey(this.#context, key).head();
        if (head !== undefined) {
          yield { db, key, expireMs: head.expireMs, parts: partsOf(this.#context, key) };
        }
      }
    }
  }
}

function* pagesOf(
  key: StructureKey,
  generation: bigint,
  kind: MemberKind,
): Generator<readonly Row[]> {
  for (let from = EMPTY;;) {
    const rows = key.members(generation, kind, { from, count: PART_ROWS });
    if (rows.length === 0) return;
    yield rows;
    from = behind(restOf(rows.at(-1)!.sortKey));
  }
}

const MEMBER_KINDS = {
  hash: "field",
  set: "member",
  zset: "member",
  list: "element",
  stream: "entry",
} as const;

function* stringParts(context: CommandContext, name: Uint8Array): Generator<Part> {
  const string = openString(context, name);
  const { length } = string;
  if (length <= REDIS_VALUE_BYTES_MAX) {
    return yield { type: "string", value: string.read(0, length) };
  }
  for (let at = 0; at < length; at += SUBSTRING_BYTES) {
    const bytes = string.read(at, Math.min(length, at + SUBSTRING_BYTES));
    yield { type: "substring", at, bytes, length };
  }
}

function* partsOf(context: CommandContext, name: Uint8Array): Generator<Part> {
  const key = new StructureKey(context, name);
  const head = key.head()!;
  if (head.type === "string") return yield* stringParts(context, name);
  const { type } = head;
  for (const rows of pagesOf(key, head.generation, MEMBER_KINDS[type])) {
    if (type === "set") yield { type, items: rows.map(({ sortKey }) => restOf(sortKey)) };
    else if (type === "list") yield { type, items: rows.map(({ value }) => value) };
    else if (type === "zset") yield { type, items: rows.map(ofMemberRow) };
    else if (type === "hash") {
      const items = rows.flatMap((row) => [restOf(row.sortKey), row.value]);
      yield { type, items, expiries: new Collection(context, name, type).expiries(rows) };
    } else {yield {
        type: "entries",
        entries: rows.map((row) => ({ name: rowName(row), fields: decodeFields(row.value) })),
      };}
  }
  if (head.type !== "stream") return;
  const groups = Group.all(context, key, head).map((group) => ({
    ...group.state,
    name: group.name,
    consumers: collect(group.consumerPages()),
    pending: group.pending(0n, NAME_MAX, Infinity),
  }));
  yield { ...head, groups, hadProducers: false };
}
