// Commands about all keys of a table. docs/develop/redis-compatibility.md, "Scans".

import { EMPTY, fromUtf8, utf8 } from "../../../base/bytes.ts";
import { scanOptionsOf } from "../../evaluator/members.ts";
import {
  array,
  bytes,
  integer,
  OK,
  refusal,
  type Reply,
  textReply,
} from "../../evaluator/reply.ts";
import type { Client } from "../client.ts";
import { NO_INTEGER, SYNTAX_ERROR, unlessMissing } from "../errors.ts";
import {
  type Args,
  type CommandCall,
  FIRST_KEY,
  orRefusal,
  TWO_KEYS,
} from "../../evaluator/command.ts";
import type { KeyTransfer } from "../../evaluator/keys.ts";
import { transactionFailure } from "../execution/transaction.ts";
import { databaseOf, NO_DATABASE } from "./connection.ts";
import { globOf } from "../../evaluator/glob.ts";
import type { ScanPlace } from "../cursors.ts";
import type { FoundKey, Keyspace } from "../host.ts";
import { databasesOf } from "../notifier.ts";
import { trackerOf } from "../tracking.ts";
import {
  areFlushOptions,
  type OwnCommand,
  ownCommandsOf,
  QUEUED_IN_MULTI,
  wordOf,
} from "./own_command.ts";

/** Names that one KEYS may answer with. */
const KEYS_MAX = 100_000;

/** Keys read at a time where all are wanted. */
const PAGE = 1000;

export async function scan(client: Client, [cursor, ...args]: Args): Promise<Reply> {
  const { keyspace, host: { cursors } } = client;
  const text = fromUtf8(cursor!);
  const first = text === "0" ? { partition: 0, after: undefined } : cursors.placeOf(text);
  if (first === undefined) return refusal("ERR invalid cursor");
  const wanted = orRefusal(() => scanOptionsOf(args, true));
  if ("kind" in wanted) return wanted;
  const { fits, type, count } = wanted;
  const { keys, next } = await page(keyspace, first, count, type !== "");
  const found = keys.filter((one) => (type === "" || one.type === type) && fits(one.key));
  const items = found.map(({ key }) => bytes(key));
  return array([textReply(next === undefined ? "0" : cursors.of(next)), array(items)]);
}

type Page = { readonly keys: FoundKey[]; readonly next: ScanPlace | undefined };

/** Keys from a place on, over the ends of partitions. `next` is absent at the end of the table. */
async function page(
  keyspace: Keyspace,
  from: ScanPlace,
  count: number,
  withType: boolean,
): Promise<Page> {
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

export async function keys({ keyspace }: Client, [pattern]: Args): Promise<Reply> {
  const matches = globOf(pattern!);
  const items: Reply[] = [];
  let place: ScanPlace | undefined = { partition: 0, after: undefined };
  while (place !== undefined) {
    const { keys, next }: Page = await page(keyspace, place, PAGE, false);
    for (const { key } of keys) if (matches(key)) items.push({ kind: "bytes", value: key });
    if (items.length > KEYS_MAX) {
      return refusal(`ERR more than ${KEYS_MAX} keys match: read them with SCAN`);
    }
    place = next;
  }
  return { kind: "array", items };
}

async function randomKey({ keyspace }: Client): Promise<Reply> {
  return bytes(await keyspace.randomKey());
}

/** FLUSHDB and FLUSHALL. @param tablesOf The tables to empty */
function flush(
  tablesOf: (client: Client) => readonly Keyspace[] | Promise<readonly Keyspace[]>,
): OwnCommand["run"] {
  return async (client, args) => {
    if (!areFlushOptions(args)) return SYNTAX_ERROR;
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

function move(client: Client, [key, database]: Args): Reply | Promise<Reply> {
  const number = databaseOf(database);
  if (number === undefined) return NO_INTEGER;
  return transfer(client, number, { from: key!, to: key!, replaces: false, removes: true });
}

/** The database that COPY names, and its other arguments. */
function copyTarget(args: Args) {
  const at = args.findIndex((arg, i) => i > 1 && wordOf(arg) === "db");
  const isNamed = at > 0 && at + 1 < args.length;
  return isNamed
    ? { database: args[at + 1], others: args.toSpliced(at, 2) }
    : { database: undefined, others: args };
}

function copy(client: Client, args: Args): Reply | Promise<Reply> {
  const { database, others: [from, to, ...options] } = copyTarget(args);
  const number = databaseOf(database);
  if (number === undefined) return NO_INTEGER;
  if (options.some((option) => wordOf(option) !== "replace")) return SYNTAX_ERROR;
  const replaces = options.length > 0;
  return transfer(client, number, { from: from!, to: to!, replaces, removes: false });
}

/** Within one table COPY is a command like others. */
function localCopy(args: Args, client: Client): CommandCall | undefined {
  const { database, others } = copyTarget(args);
  const isHere = database === undefined || databaseOf(database) === client.database;
  return isHere ? { name: "copy", args: others } : undefined;
}

const [generic, server] = [ownCommandsOf("generic"), ownCommandsOf("server")];

export const KEYSPACE_COMMANDS: readonly OwnCommand[] = [
  generic("move", 3, "write fast", move, { keys: FIRST_KEY }),
  generic("copy", -3, "write denyoom", copy, { ...TWO_KEYS, asData: localCopy }),
  // What it promises is true also if it is done after all others of a transaction.
  generic("scan", -2, "readonly", scan, QUEUED_IN_MULTI),
  generic("keys", 2, "readonly", keys),
  generic("randomkey", 1, "readonly", randomKey),
  server("dbsize", 1, "readonly fast", async ({ keyspace }) => integer(await keyspace.count())),
  server("flushdb", -1, "write", flush(({ keyspace }) => [keyspace])),
  server("flushall", -1, "write", flush(allTables)),
];
