// Redis clients: every command that is served, with arguments that a Redis has taken (the recorded answers of other tests), and
// what it takes by its declaration.

import assert from "node:assert/strict";
import { findWord } from "../../../../src/redis/gateway/commands/catalogue.ts";
import type { AnyRpc } from "../../../../src/schema/messages/rpc.ts";
import { Structure, StructureRead } from "../../../../src/schema/messages/structure_rpc.ts";
import { COMMANDS } from "../../../../src/redis/evaluator/commands/command_table.ts";
import { RawClient } from "../../redis/gateway/raw_client.ts";
import type { GoldenLine } from "../../redis/evaluator/commands/record_golden.ts";
import { wordsOf } from "../../redis/evaluator/resp.ts";
import { PARTITIONS } from "../secured_cluster.ts";
import type { Table } from "./rule.ts";
import { waitFor } from "../../../support/wait.ts";

/** Databases of the tables. */
export const REDIS_TABLES: readonly Table[] = ["closed", "shared"];

const GOLDEN = new URL("../../redis/evaluator/commands/golden/", import.meta.url);

/** Those of the front itself, and those whose recorded lines name no key. */
const LINES: readonly string[] = [
  ...["scan 0", "keys *", "randomkey", "dbsize", "flushdb", "flushall", "swapdb 0 1"],
  ...["object encoding k", "memory usage k", "xread count 2 streams k 0"],
  ...["blpop k 0.3", "brpop k 0.3", "bzpopmin k 0.3", "bzpopmax k 0.3"],
  ...["blmove k k left left 0.3", "brpoplpush k k 0.3"],
  ...["blmpop 0.3 1 k left", "bzmpop 0.3 1 k min"],
  ...["subscribe news", "psubscribe news", "publish news text"],
  "nextexpiretime k",
  ...["pexpire k 1000", "delex k", "delifeq k v", "cas k v w", "cad k v"],
  ...["georadiusbymember_ro k Palermo 200 km", "georadiusbymember k Palermo 200 km store k"],
  // Without an end they only read.
  ...["georadius k 15 37 200 km store k", "sort k store k"],
  ...['eval "return 1" 1 k', 'eval_ro "return 1" 1 k'],
];

/** One line for each command. */
export function redisLines(): ReadonlyMap<string, string> {
  const lines = new Map(LINES.map((line) => [line.split(" ")[0]!, line]));
  for (const { name } of Deno.readDirSync(GOLDEN)) {
    if (!name.endsWith(".json") || name === "commands.json") continue;
    const recorded = JSON.parse(Deno.readTextFileSync(new URL(name, GOLDEN))) as GoldenLine[];
    for (const [line, reply] of recorded) {
      const plain = line.replace(/^~/, "");
      const command = plain.split(" ")[0]!.toLowerCase();
      if (!reply.startsWith("-") && !lines.has(command)) lines.set(command, plain);
    }
  }
  return lines;
}

/** A command as one of our requests, which says what it takes; `undefined` = it touches no table. */
export function asRequest(
  line: string,
  table: Table,
): { readonly rpc: AnyRpc; readonly request: unknown } | undefined {
  const [word, ...args] = wordsOf(line);
  const { name, own } = findWord(word!);
  // It takes the rights of two tables.
  if (name === "move") return undefined;
  const { flags = [] } = own ?? {};
  const access = own === undefined
    ? COMMANDS.get(name)!.access
    : flags.includes("readonly") || /^p?subscribe$/.test(name)
    ? "read"
    : flags.includes("write") || name === "publish"
    ? "write"
    : undefined;
  if (access === undefined) return undefined;
  // A message is an entry of a stream, and all channels are the first table's.
  const isMessage = name === "publish" || name.endsWith("subscribe");
  const commands = [{ name: name === "publish" ? "xadd" : name, args }];
  // FLUSHALL and SWAPDB need the permission on every table, and the first one grants the fewest.
  const usesAll = name === "flushall" || name === "swapdb";
  const partition = PARTITIONS[isMessage || usesAll ? REDIS_TABLES[0]! : table];
  const request = { partition, keys: [], commands, watched: [] };
  return { rpc: access === "read" ? StructureRead : Structure, request };
}

/** Connects, logs in and chooses a table. */
async function open(address: string, user: string, table: Table): Promise<RawClient> {
  const client = await RawClient.connect(address);
  // The front asks the cluster, which may take longer than it waits.
  const hello = `HELLO 3 AUTH ${user} "${user} password"`;
  const isKnown = async () => (await client.say(hello)).startsWith("%");
  await waitFor(() => `${user} logs in`, isKnown);
  assert.equal(await client.say(`SELECT ${REDIS_TABLES.indexOf(table)}`), "+OK");
  return client;
}

/** Sends all lines that touch a table. @returns Each with its reply */
export async function sayAll(
  address: string,
  user: string,
  table: Table,
  lines: ReadonlyMap<string, string>,
): Promise<[line: string, reply: string][]> {
  using client = await open(address, user, table);
  const names = (await client.say("COMMAND LIST")).split(" ")
    .filter((word) => /^[a-z_]+$/.test(word) && asRequest(word, table) !== undefined);
  assert.deepEqual(names.filter((name) => !lines.has(name)), [], "Commands without a line");
  // Who listens hears more than answers.
  const [listening, others] = [true, false].map((listens) =>
    names.filter((name) => name.endsWith("subscribe") === listens).map((name) => lines.get(name)!)
  );
  const replies: [string, string][] = [];
  for (const line of listening!) {
    using listener = await open(address, user, table);
    replies.push([line, await listener.say(line)]);
  }
  for (const line of others!) await client.send(line);
  for (const line of others!) replies.push([line, await client.hear()]);
  return replies;
}
