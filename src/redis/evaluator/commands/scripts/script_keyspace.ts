// The databases as one run of a script sees them, and its commands about all keys, other databases and the server. They start from
// the gateway's replies (listings.ts). Invariant: the changes of the script and of its transaction are applied to those replies.

import { latin, utf8 } from "../../../../base/bytes.ts";
import {
  type Args,
  type CommandCall,
  NOT_INTEGER,
  SYNTAX_ERROR,
  wordOf,
} from "../../values/arguments.ts";
import type { Command } from "../command.ts";
import {
  array,
  bytes,
  integer,
  NIL,
  OK,
  orRefusal,
  Refusal,
  refusal,
  type Reply,
} from "../../values/reply.ts";
import { type CommandContext, deriveContext } from "../../view/context.ts";
import { databaseOfName } from "../../values/databases.ts";
import { globOf } from "../../values/glob.ts";
import { keyFrom } from "../../formats/heads.ts";
import { type KeyTransfer, removeKeys, swapKey, transferKey } from "../keys.ts";
import { scanOptionsOf } from "../../types/members.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { keysListed, type Listings } from "./listings.ts";

/** The commands that {@link ScriptKeyspace.run} executes, by name. */
export const KEYSPACE_CALLS: ReadonlyMap<string, Pick<Command, "access" | "arity">> = new Map([
  ["keys", { arity: 2, access: "read" }],
  ["scan", { arity: -2, access: "read" }],
  ["dbsize", { arity: 1, access: "read" }],
  ["randomkey", { arity: 1, access: "read" }],
  ["flushdb", { arity: -1, access: "write" }],
  ["flushall", { arity: -1, access: "write" }],
  ["swapdb", { arity: 3, access: "write" }],
  ["select", { arity: 2, access: "read" }],
  ["move", { arity: 3, access: "write" }],
  ["object", { arity: -2, access: "read" }],
  ["memory", { arity: -2, access: "read" }],
  ["info", { arity: -1, access: "read" }],
  ["lastsave", { arity: 1, access: "read" }],
  ["pubsub", { arity: -2, access: "read" }],
  ["cluster", { arity: -2, access: "read" }],
  ["command", { arity: -1, access: "read" }],
]);

/** The gateway's reply to SELECT if it names the database of the connection. For any other valid one it is OK. */
export const OWN_DATABASE: Reply = integer(0);

const INTEGER = /^(0|-?[1-9]\d{0,9})$/;
const STEPS_PER_LOOKUP = 20;
const LISTED_KEYS_PER_STEP = 4;
const [SELECT, ALL, FIRST_CURSOR] = ["select", "*", "0"].map(utf8) as [
  Uint8Array,
  Uint8Array,
  Uint8Array,
];

interface Database {
  readonly context: CommandContext;
  /** What precedes its calls in a listing. */
  readonly prefix: Args;
  /** The keys that the script or its transaction may have created or deleted, and whether each existed before. */
  readonly written: Map<string, { readonly key: Uint8Array; readonly existed: boolean }>;
}

function exists({ context }: Database, key: Uint8Array): boolean {
  context.pay(STEPS_PER_LOOKUP);
  // A key that cannot be used is reported by the command that names it.
  return orRefusal(() => new StructureKey(context, key).head() !== undefined) === true;
}

/** @param existed Whether the keys that are not noted yet exist, if a listing has shown that */
function noteWrites(database: Database, keys: Args, existed?: boolean): void {
  for (const key of keys) {
    if (database.written.has(latin(key))) continue;
    database.written.set(latin(key), { key, existed: existed ?? exists(database, key) });
  }
}

/** Listed keys without those that the script has deleted, and with those that it has created. */
function corrected(database: Database, listed: Args, matches = (_: Uint8Array) => true): Args {
  const { written, context } = database;
  context.pay((listed.length + written.size) / LISTED_KEYS_PER_STEP);
  const own = [...written.values()].map(({ key }) => key)
    .filter((key) => matches(key) && exists(database, key));
  return [...listed.filter((key) => !written.has(latin(key))), ...own];
}

/** Tests a key against the MATCH and TYPE options of SCAN. */
function scanFilter({ context }: Database, options: Args): (key: Uint8Array) => boolean {
  const { fits, type } = scanOptionsOf(options, true);
  return (key) =>
    fits(key) &&
    (type === "" || orRefusal(() => new StructureKey(context, key).head()?.type) === type);
}

/** The index of the DB option among the arguments of COPY; -1 if it has none. */
export function copyDatabaseAt(args: Args): number {
  return args.findIndex((arg, i) => i > 1 && i + 1 < args.length && wordOf(arg) === "DB");
}

/** See the file comment. */
export class ScriptKeyspace {
  readonly #listings: Listings;
  readonly #own: Database;
  #others: Map<number, Database> | undefined;
  #selected: Database;
  #hasDrawn = false;

  constructor(context: CommandContext, listings: Listings) {
    this.#listings = listings;
    this.#own = this.#selected = this.#open(context, []);
  }

  #open(context: CommandContext, prefix: Args): Database {
    const database: Database = { context, prefix, written: new Map() };
    if (this.#listings.isEmpty) return database;
    for (const { hashKey, existed } of context.writtenKeys()) {
      const key = keyFrom(hashKey);
      if (databaseOfName(key) === 0) database.written.set(latin(key), { key, existed });
    }
    return database;
  }

  /** The context of the selected database. */
  get context(): CommandContext {
    return this.#selected.context;
  }

  /** Call it before each data command that writes. */
  willWrite(keysOf: (call: CommandCall) => Args, call: CommandCall): void {
    if (!this.#listings.isEmpty) noteWrites(this.#selected, keysOf(call));
  }

  /** Runs one of {@link KEYSPACE_CALLS}, or COPY with the DB option. @throws {Refusal} If the gateway has to answer first */
  run(name: string, args: Args): Reply {
    const here = this.#selected;
    switch (name) {
      case "keys": {
        const reply = this.#ask(here, name, args);
        if (reply.kind !== "array") return reply;
        return array(corrected(here, keysListed(reply), globOf(args[0]!)).map(bytes));
      }
      case "scan": {
        const reply = this.#ask(here, name, args);
        if (reply.kind !== "array") return reply;
        // The first page has all keys that were written, and later pages omit those that were deleted.
        const found = latin(args[0]!) === "0"
          ? corrected(here, keysListed(reply), scanFilter(here, args.slice(1)))
          : keysListed(reply).filter((key) => !here.written.has(latin(key)) || exists(here, key));
        return array([reply.items[0]!, array(found.map(bytes))]);
      }
      case "dbsize":
        return this.#size(here);
      case "randomkey":
        return this.#randomKey(here);
      case "flushdb":
      case "flushall":
        return this.#flush(name, args);
      case "swapdb":
        return this.#swap(args);
      case "select": {
        const database = this.#database(args[0]!, name);
        if ("kind" in database) return database;
        this.#selected = database;
        return OK;
      }
      case "move": {
        const [from, to] = [args[0]!, args[0]!];
        return this.#transfer(args[1]!, { from, to, replaces: false, removes: true });
      }
      case "copy": {
        const at = copyDatabaseAt(args);
        const [from, to, ...options] = args.toSpliced(at, 2);
        if (options.some((option) => wordOf(option) !== "REPLACE")) return refusal(SYNTAX_ERROR);
        const replaces = options.length > 0;
        return this.#transfer(args[at + 1]!, { from: from!, to: to!, replaces, removes: false });
      }
      default:
        return this.#ask(here, name, args);
    }
  }

  #ask({ prefix }: Database, name: string, args: Args, asker: string = name): Reply {
    return this.#listings.replyTo([...prefix, utf8(name), ...args], asker);
  }

  /** The database with a number, or an error reply. */
  #database(index: Uint8Array, asker: string): Database | Reply {
    if (!INTEGER.test(latin(index))) return refusal(NOT_INTEGER);
    const prefix = [SELECT, index];
    const reply = this.#listings.replyTo(prefix, asker);
    if (reply.kind === "error") return reply;
    if (reply.kind === OWN_DATABASE.kind) return this.#own;
    const number = Number(latin(index));
    let database = this.#others?.get(number);
    if (database !== undefined) return database;
    const { context: own } = this.#own;
    const context = own.database(number);
    if (context === undefined) {
      throw new Refusal("ERR this gateway does not support SELECT in scripts");
    }
    database = this.#open(deriveContext(context, { pay: own.pay }), prefix);
    (this.#others ??= new Map()).set(number, database);
    return database;
  }

  #size(database: Database): Reply {
    const reply = this.#ask(database, "dbsize", []);
    if (reply.kind !== "integer") return reply;
    let size = Number(reply.value);
    for (const { key, existed } of database.written.values()) {
      size += Number(exists(database, key)) - Number(existed);
    }
    return integer(Math.max(0, size));
  }

  /** The gateway draws one key for a script. Later calls, and those after writes, choose from the first page of SCAN with a key. */
  #randomKey(database: Database): Reply {
    if (!this.#hasDrawn && database.written.size === 0) {
      this.#hasDrawn = true;
      return this.#ask(database, "randomkey", []);
    }
    for (let cursor = FIRST_CURSOR;;) {
      const reply = this.#ask(database, "scan", [cursor], "randomkey");
      if (reply.kind !== "array") return reply;
      const keys = corrected(database, keysListed(reply));
      if (keys.length > 0) return bytes(keys[Math.floor(database.context.chance() * keys.length)]);
      const [next] = reply.items;
      if (next?.kind !== "bytes" || latin(next.value) === "0") return NIL;
      database.context.pay(STEPS_PER_LOOKUP);
      cursor = next.value;
    }
  }

  #flush(name: string, args: Args): Reply {
    if (args.length > 1 || (args.length === 1 && !/^A?SYNC$/.test(wordOf(args[0])))) {
      return refusal(SYNTAX_ERROR);
    }
    // For FLUSHALL, the gateway names the databases.
    const numbers = name === "flushall" ? this.#ask(this.#own, name, []) : undefined;
    if (numbers?.kind === "error") return numbers;
    const databases = numbers === undefined
      ? [this.#selected]
      : keysListed(numbers).map((index) => this.#database(index, name));
    return this.context.attempt(() => {
      for (const database of databases) {
        if ("kind" in database) return database;
        const keys = this.#keysToRewrite(database, name);
        if ("kind" in keys) return keys;
        removeKeys(database.context, keys);
      }
      return OK;
    });
  }

  /** All keys of a database, which count as written from now on, or an error reply. */
  #keysToRewrite(database: Database, asker: string): Args | Reply {
    const listed = this.#ask(database, "keys", [ALL], asker);
    if (listed.kind === "error") {
      return refusal(`ERR the database has too many keys for an atomic ${asker.toUpperCase()}`);
    }
    const keys = corrected(database, keysListed(listed));
    // Without a key to write, no server would check the permission. The gateway has checked it for FLUSHALL.
    if (keys.length === 0 && asker !== "flushall") this.#ask(database, "flushdb", [], asker);
    noteWrites(database, keys, true);
    return keys;
  }

  #swap(indexes: Args): Reply {
    const invalid = indexes.findIndex((index) => !INTEGER.test(latin(index)));
    if (invalid >= 0) return refusal(`ERR invalid ${invalid === 0 ? "first" : "second"} DB index`);
    const first = this.#database(indexes[0]!, "swapdb");
    if ("kind" in first) return first;
    const second = this.#database(indexes[1]!, "swapdb");
    if ("kind" in second) return second;
    if (first === second) return OK;
    const all = new Map<string, Uint8Array>();
    for (const database of [first, second]) {
      const keys = this.#keysToRewrite(database, "swapdb");
      if ("kind" in keys) return keys;
      for (const key of keys) all.set(latin(key), key);
    }
    for (const database of [first, second]) noteWrites(database, [...all.values()], false);
    return this.context.attempt(() =>
      orRefusal(() => {
        for (const key of all.values()) swapKey(first.context, second.context, key);
        return OK;
      })
    );
  }

  #transfer(index: Uint8Array, transfer: KeyTransfer): Reply {
    const here = this.#selected;
    const there = this.#database(index, transfer.removes ? "move" : "copy");
    if ("kind" in there) return there;
    if (there === here && latin(transfer.from) === latin(transfer.to)) {
      return refusal("ERR source and destination objects are the same");
    }
    noteWrites(here, [transfer.from]);
    noteWrites(there, [transfer.to]);
    return here.context.attempt(() =>
      orRefusal(() => transferKey(here.context, there.context, transfer))
    );
  }
}
