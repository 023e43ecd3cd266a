// Commands about all keys of a table. docs/develop/redis-compatibility.md, "Scans".

import { EMPTY, fromUtf8, utf8 } from "../../../base/bytes.ts";
import { NIL, OK, type Reply } from "../../evaluator/reply.ts";
import type { Client } from "../client.ts";
import { NO_INTEGER, refusal, SYNTAX_ERROR, unlessMissing } from "../errors.ts";
import { FIRST_KEY, TWO_KEYS } from "../../evaluator/command.ts";
import type { KeyTransfer } from "../../evaluator/keys.ts";
import { transactionFailure } from "../execution/transaction.ts";
import { databaseOf, NO_DATABASE } from "./connection.ts";
import { globOf } from "../../evaluator/glob.ts";
import type { ScanPlace } from "../cursors.ts";
import type { FoundKey, Keyspace } from "../host.ts";
import { databasesOf } from "../notifier.ts";
import { trackerOf } from "../tracking.ts";
import { integerOf, type OwnCommand, textReply, wordOf } from "./own_command.ts";

/** Names that one KEYS may answer with. */
const KEYS_MAX = 100_000;
const SCAN_COUNT = 10;
/** Keys that one SCAN looks at, whatever it asks for. */
const SCAN_COUNT_MAX = 10_000;
/** Keys read at a time where all are wanted. */
const PAGE = 1000;

/** What SCAN wants. */
interface Wanted {
  readonly count: number;
  readonly matches: (key: Uint8Array) => boolean;
  /** "" = any. */
  readonly type: string;
}

function wantedBy(args: readonly Uint8Array[]): Wanted | Reply {
  let count = SCAN_COUNT;
  let type = "";
  let matches: Wanted["matches"] = () => true;
  for (let i = 0; i < args.length; i += 2) {
    const value = args[i + 1];
    const word = wordOf(args[i]);
    if (value === undefined) return SYNTAX_ERROR;
    if (word === "match") matches = globOf(value);
    else if (word === "type") type = wordOf(value);
    else if (word === "count") {
      const given = integerOf(value, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
      if (given === undefined) return NO_INTEGER;
      if (given < 1) return SYNTAX_ERROR;
      count = Math.min(given, SCAN_COUNT_MAX);
    } else return SYNTAX_ERROR;
  }
  return { count, matches, type };
}

export async function scan(
  client: Client,
  [cursor, ...args]: readonly Uint8Array[],
): Promise<Reply> {
  const { keyspace, host: { cursors } } = client;
  const text = fromUtf8(cursor!);
  const first = text === "0" ? { partition: 0, after: undefined } : cursors.placeOf(text);
  if (first === undefined) return refusal("ERR invalid cursor");
  const wanted = wantedBy(args);
  if ("kind" in wanted) return wanted;
  const { matches, type, count } = wanted;
  const { keys, next } = await page(keyspace, first, count, type !== "");
  const items = keys.filter((one) => (type === "" || one.type === type) && matches(one.key));
  return {
    kind: "array",
    items: [
      textReply(next === undefined ? "0" : cursors.of(next)),
      { kind: "array", items: items.map(({ key }) => ({ kind: "bytes", value: key })) },
    ],
  };
}

/** Keys from a place on, over the ends of partitions. `next` is absent at the end of the table. */
async function page(
  keyspace: Keyspace,
  from: ScanPlace,
  count: number,
  withType: boolean,
): Promise<{ keys: FoundKey[]; next: ScanPlace | undefined }> {
  const all: FoundKey[] = [];
  let place = from;
  while (all.length < count) {
    const { keys, next } = await keyspace.scan(place, count - all.length, withType);
    if (keys === undefined) return { keys: all, next: undefined };
    all.push(...keys);
    const { partition } = place;
    place = next === undefined
      ? { partition: partition + 1, after: undefined }
      : { partition, after: next };
  }
  return { keys: all, next: place };
}

export async function keys({ keyspace }: Client, [pattern]: readonly Uint8Array[]): Promise<Reply> {
  const matches = globOf(pattern!);
  const items: Reply[] = [];
  let place: ScanPlace | undefined = { partition: 0, after: undefined };
  while (place !== undefined) {
    const { keys, next }: Awaited<ReturnType<typeof page>> = await page(
      keyspace,
      place,
      PAGE,
      false,
    );
    for (const { key } of keys) if (matches(key)) items.push({ kind: "bytes", value: key });
    if (items.length > KEYS_MAX) {
      return refusal(`ERR more than ${KEYS_MAX} keys match: read them with SCAN`);
    }
    place = next;
  }
  return { kind: "array", items };
}

async function randomKey({ keyspace }: Client): Promise<Reply> {
  const key = await keyspace.randomKey();
  return key === undefined ? NIL : { kind: "bytes", value: key };
}

/** FLUSHDB and FLUSHALL. @param tablesOf The tables to empty */
function flush(
  tablesOf: (client: Client) => readonly Keyspace[] | Promise<readonly Keyspace[]>,
): OwnCommand["run"] {
  return async (client, args) => {
    if (args.length > 1 || (args.length === 1 && !/^(a?sync)$/.test(wordOf(args[0])))) {
      return SYNTAX_ERROR;
    }
    for (const keyspace of await tablesOf(client)) {
      try {
        await keyspace.clear();
      } finally {
        trackerOf(keyspace).changedAll();
      }
    }
    return OK;
  };
}

/** The tables of all databases that exist. @throws {StoreError} If the user may not empty one of them */
async function allTables(client: Client): Promise<readonly Keyspace[]> {
  const tables = databasesOf(client);
  if (tables.length === 1) return tables;
  const found: Keyspace[] = [];
  for (const table of tables) {
    // It removes nothing, and needs the same permissions as emptying the table.
    const probe = table.run(EMPTY, [{ name: "lpop", args: [EMPTY, utf8("0")] }]);
    if (await unlessMissing(probe) !== undefined) found.push(table);
  }
  return found;
}

/** A key goes to the table of another database. */
async function transfer(
  { account, keyspace }: Client,
  database: number,
  how: KeyTransfer,
): Promise<Reply> {
  const other = account!.database(database);
  if (other === undefined) return NO_DATABASE;
  if (other === keyspace) return refusal("ERR source and destination objects are the same");
  try {
    return await keyspace.transfer(other, how);
  } catch (error) {
    return transactionFailure(error, true);
  }
}

function move(client: Client, [key, database]: readonly Uint8Array[]): Reply | Promise<Reply> {
  const number = databaseOf(database);
  if (number === undefined) return NO_INTEGER;
  return transfer(client, number, { from: key!, to: key!, replaces: false, removes: true });
}

/** The database that COPY names, and its other arguments. */
function copyTarget(args: readonly Uint8Array[]) {
  const at = args.findIndex((arg, i) => i > 1 && wordOf(arg) === "db");
  const isNamed = at > 0 && at + 1 < args.length;
  return isNamed
    ? { database: args[at + 1], others: args.toSpliced(at, 2) }
    : { database: undefined, others: args };
}

function copy(client: Client, args: readonly Uint8Array[]): Reply | Promise<Reply> {
  const { database, others: [from, to, ...options] } = copyTarget(args);
  const number = databaseOf(database);
  if (number === undefined) return NO_INTEGER;
  if (options.some((option) => wordOf(option) !== "replace")) return SYNTAX_ERROR;
  const replaces = options.length > 0;
  return transfer(client, number, { from: from!, to: to!, replaces, removes: false });
}

export const KEYSPACE_COMMANDS: readonly OwnCommand[] = [
  {
    name: "move",
    arity: 3,
    flags: ["write", "fast"],
    keys: FIRST_KEY,
    group: "generic",
    run: move,
  },
  {
    name: "copy",
    arity: -3,
    flags: ["write", "denyoom"],
    ...TWO_KEYS,
    group: "generic",
    // Within one table it is a command like others.
    asData: (args, client) => {
      const { database, others } = copyTarget(args);
      const isHere = database === undefined || databaseOf(database) === client.database;
      return isHere ? { name: "copy", args: others } : undefined;
    },
    run: copy,
  },
  // What it promises is true also if it is done after all others of a transaction.
  {
    name: "scan",
    arity: -2,
    flags: ["readonly"],
    group: "generic",
    inMulti: "queued",
    run: scan,
  },
  { name: "keys", arity: 2, flags: ["readonly"], group: "generic", run: keys },
  { name: "randomkey", arity: 1, flags: ["readonly"], group: "generic", run: randomKey },
  {
    name: "dbsize",
    arity: 1,
    flags: ["readonly", "fast"],
    group: "server",
    run: async ({ keyspace }) => ({ kind: "integer", value: await keyspace.count() }),
  },
  {
    name: "flushdb",
    arity: -1,
    flags: ["write"],
    group: "server",
    run: flush(({ keyspace }) => [keyspace]),
  },
  { name: "flushall", arity: -1, flags: ["write"], group: "server", run: flush(allTables) },
];
