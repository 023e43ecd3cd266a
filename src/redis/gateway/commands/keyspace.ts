// Commands about all keys of a table. docs/develop/redis-compatibility.md, "Scans".

import { EMPTY, fromUtf8, utf8 } from "../../../base/bytes.ts";
import { scanOptionsOf } from "../../evaluator/types/members.ts";
import {
  array,
  bytes,
  integer,
  OK,
  orRefusal,
  refusal,
  type Reply,
  textReply,
} from "../../evaluator/values/reply.ts";
import type { Client } from "../client.ts";
import { NO_INTEGER, partlyApplied, SYNTAX_ERROR, unlessMissing } from "../errors.ts";
import type { Args, CommandCall } from "../../evaluator/values/arguments.ts";
import { BASE_LIMITS } from "../../evaluator/values/limits.ts";
import { TOO_LONG } from "../../evaluator/evaluation/evaluation_context.ts";
import type { KeyTransfer } from "../../evaluator/commands/keys.ts";
import { copyDatabaseAt } from "../../evaluator/commands/scripts/script_keyspace.ts";
import { transactionFailure } from "../execution/transaction.ts";
import { databaseOf, NO_DATABASE } from "./connection.ts";
import { globOf } from "../../evaluator/values/glob.ts";
import { type ScanPlace, ScanVisit } from "../cursors.ts";
import { issueCursor, resolveCursor } from "../shared_cursors.ts";
import type { FoundKey, Keyspace } from "../host.ts";
import { ListingMemory } from "../listing_memory.ts";
import { databasesOf, tablesOf } from "../notifier.ts";
import { trackerOf } from "../tracking.ts";
import {
  areFlushOptions,
  type AtOnce,
  DANGEROUS,
  type OwnCommand,
  ownCommandsOf,
  toAllShards,
  wordOf,
} from "./own_command.ts";
import { runTransfer } from "../execution/large.ts";
import { trySnapshot } from "../execution/snapshot.ts";
import { AwaitedPages, StreamedReply } from "../streamed_reply.ts";
import { DeferredReply, flatMapPages } from "../../evaluator/view/paging.ts";
import { keyIn } from "../kept/hidden_keys.ts";
import { firstKey, keySpecOf } from "../../evaluator/commands/key_specs.ts";
import { COMMANDS } from "../../evaluator/commands/command_table.ts";

/** The most names that KEYS returns in a script or transaction. */
const KEYS_MAX = 100_000;

/** Keys read at a time where all are wanted. */
const PAGE = 1000;

async function scan(client: Client, [cursor, ...args]: Args): Promise<Reply> {
  const text = fromUtf8(cursor!);
  const first = await resolveCursor(client, text);
  if (first === undefined) return refusal("ERR invalid cursor");
  const wanted = orRefusal(() => scanOptionsOf(args, true));
  if ("kind" in wanted) return wanted;
  const { fits, type, count } = wanted;
  const { keys, next } = await page(client.keyspace, first, count, type !== "");
  const found = keys.filter((one) => (type === "" || one.type === type) && fits(one.key));
  const items = found.map(({ key }) => bytes(key));
  const nextCursor = next === undefined ? "0" : await issueCursor(client, next, text);
  return array([textReply(nextCursor), array(items)]);
}

type Page = { readonly keys: FoundKey[]; readonly next: ScanPlace | undefined };

/** Keys from a place on, over the ends of partitions. `next` is absent at the end of the table. */
export async function page(
  keyspace: Keyspace,
  from: ScanPlace,
  count: number,
  withType: boolean,
): Promise<Page> {
  const all: FoundKey[] = [];
  const visit = from.visit ?? new ScanVisit();
  let place: ScanPlace = { partition: from.partition, after: from.after, visit };
  while (all.length < count) {
    const { keys, next } = await keyspace.scan(place, count - all.length, withType);
    if (keys === undefined) return { keys: all, next: undefined };
    all.push(...keys);
    visit.keys += keys.length;
    const { partition } = place;
    place = next === undefined
      ? { partition: partition + 1, after: undefined, visit }
      : { partition, after: next, visit };
  }
  return { keys: all, next: place };
}

export async function keys(
  { keyspace }: Pick<Client, "keyspace">,
  [pattern]: Args,
): Promise<Reply> {
  const matches = globOf(pattern!);
  const items: Reply[] = [];
  let place: ScanPlace | undefined = { partition: 0, after: undefined };
  let replyBytes = 0;
  using memory = new ListingMemory("keys");
  while (place !== undefined) {
    if (memory.isLarge) await memory.takeSlot();
    const { keys, next }: Page = await page(keyspace, place, PAGE, false);
    for (const { key } of keys) {
      if (!matches(key)) continue;
      items.push({ kind: "bytes", value: key });
      replyBytes += key.length;
      memory.charge(1, key.length);
    }
    if (replyBytes > BASE_LIMITS.replyBytes) return TOO_LONG;
    if (items.length > KEYS_MAX) {
      return refusal(`ERR more than ${KEYS_MAX} keys match: read them with SCAN`);
    }
    place = next;
  }
  return { kind: "array", items };
}

/** KEYS without a limit. RESP sends the number of keys first, so many keys are listed twice, from snapshots. */
async function streamKeys(client: Client, args: Args): Promise<Reply> {
  const { keyspace } = client;
  const matches = globOf(args[0]!);
  const snapshot = await trySnapshot(keyspace, [], true);
  if (snapshot === undefined) return await keys(client, args);
  const matching = (hashKey: Uint8Array): Reply[] => {
    const key = keyIn(keyspace.number ?? 0, hashKey);
    return key !== undefined && matches(key) ? [bytes(key)] : [];
  };
  const source = new AwaitedPages(() => snapshot.close());
  const pages = () => flatMapPages(source.of(snapshot.heads()), matching);
  return new StreamedReply(new DeferredReply({ kind: "array", pages, length: undefined }), source);
}

async function randomKey({ keyspace }: Client): Promise<Reply> {
  return bytes(await keyspace.randomKey());
}

async function flushDatabase({ keyspace }: Client, args: Args): Promise<Reply> {
  if (!areFlushOptions(args)) return SYNTAX_ERROR;
  await keyspace.clear().finally(() => trackerOf(keyspace).changedAll());
  return OK;
}

async function flushAll(client: Client, args: Args): Promise<Reply> {
  if (!areFlushOptions(args)) return SYNTAX_ERROR;
  for (const [i, table] of (await allTables(client)).entries()) {
    await table.clear(true).catch((error) => {
      throw i === 0 ? error : partlyApplied(error);
    }).finally(() => {
      const cleared = databasesOf(client).filter((one) => (one.base ?? one) === table);
      for (const database of cleared) trackerOf(database).changedAll();
    });
  }
  return OK;
}

/** Runs a write that changes nothing. @throws {StoreError} If the user may not empty the database */
export function probeWrite(keyspace: Keyspace): Promise<unknown> {
  return keyspace.run(EMPTY, [{ name: "lpop", args: [EMPTY, utf8("0")] }]);
}

/** The tables of all databases that exist. @throws {StoreError} If the user may not empty one of them */
async function allTables(client: Client): Promise<readonly Keyspace[]> {
  const tables = tablesOf(client);
  if (tables.length === 1) return tables;
  const found: Keyspace[] = [];
  for (const table of tables) {
    if (await unlessMissing(probeWrite(table)) !== undefined) found.push(table);
  }
  return found;
}

/** The databases that FLUSHALL empties. @throws {StoreError} As {@link allTables} does */
export async function allDatabases(client: Client): Promise<readonly Keyspace[]> {
  const tables = await allTables(client);
  return databasesOf(client).filter((one) => tables.includes(one.base ?? one));
}

/** The data command that takes a key to another database. */
function transferCall(
  { account, keyspace }: Client,
  database: Uint8Array | undefined,
  how: KeyTransfer,
): AtOnce | Reply {
  const number = databaseOf(database);
  if (number === undefined) return NO_INTEGER;
  const other = account!.database(number);
  if (other === undefined) return NO_DATABASE;
  if (other === keyspace) return refusal("ERR source and destination objects are the same");
  return { name: "copy", args: [how.from, how.from], transfer: { ...how, keyspace: other } };
}

/** MOVE or COPY. In a transaction, an error about the arguments is the command's reply, and does not abort the others. */
function transferring(
  callOf: (client: Client, args: Args) => AtOnce | Reply,
): Pick<OwnCommand, "run" | "atOnce"> {
  return {
    async run(client, args) {
      const call = callOf(client, args);
      if ("kind" in call) return call;
      const { keyspace } = client;
      try {
        return await runTransfer({ ...call, keyspace }, client.host.rowsMax, client.whileConnected);
      } catch (error) {
        return transactionFailure(error, true);
      }
    },
    atOnce(args, client) {
      const call = callOf(client, args);
      return "kind" in call ? undefined : call;
    },
  };
}

const MOVE = transferring((client, [key, database]) =>
  transferCall(client, database, { from: key!, to: key!, replaces: false, removes: true })
);

/** The database that COPY names, and its other arguments. */
function copyTarget(args: Args) {
  const at = copyDatabaseAt(args);
  return at >= 0
    ? { database: args[at + 1], others: args.toSpliced(at, 2) }
    : { database: undefined, others: args };
}

const COPY = transferring((client, args) => {
  const { database, others: [from, to, ...options] } = copyTarget(args);
  if (options.some((option) => wordOf(option) !== "replace")) return SYNTAX_ERROR;
  const replaces = options.length > 0;
  return transferCall(client, database, { from: from!, to: to!, replaces, removes: false });
});

/** Within one table COPY is a command like others. */
function localCopy(args: Args, client: Client): CommandCall | undefined {
  const { database, others } = copyTarget(args);
  const isHere = database === undefined || databaseOf(database) === client.database;
  return isHere ? { name: "copy", args: others } : undefined;
}

const SWAP_SCRIPT = ["return redis.pcall('swapdb', ARGV[1], ARGV[2])", "0"].map(utf8);

/** SWAPDB always runs as a script, so that it has one definition alone, inside MULTI and in other scripts. */
function swapCall(args: Args): CommandCall {
  return { name: "eval", args: [...SWAP_SCRIPT, ...args] };
}

const [generic, server] = [ownCommandsOf("generic"), ownCommandsOf("server")];

const countKeys: OwnCommand["run"] = async ({ keyspace }) => integer(await keyspace.count());
const FLUSHES = { ...DANGEROUS, ...toAllShards("all_succeeded") };

export const KEYSPACE_COMMANDS: readonly OwnCommand[] = [
  generic("move", 3, "write fast", MOVE.run, { keySpec: firstKey("RW update"), ...MOVE }),
  generic("copy", -3, "write denyoom", COPY.run, {
    keySpec: keySpecOf(COMMANDS.get("copy")!),
    ...COPY,
    asData: localCopy,
  }),
  generic("scan", -2, "readonly", scan, { tips: ["request_policy:special"] }),
  generic("keys", 2, "readonly", keys, { ...DANGEROUS, ...toAllShards(), runAlone: streamKeys }),
  generic("randomkey", 1, "readonly", randomKey, toAllShards()),
  server("dbsize", 1, "readonly fast", countKeys, toAllShards("agg_sum")),
  server("flushdb", -1, "write", flushDatabase, FLUSHES),
  server("flushall", -1, "write", flushAll, FLUSHES),
  server("swapdb", 3, "write fast", () => SYNTAX_ERROR, { ...DANGEROUS, asData: swapCall }),
];
