// Data commands that may need several requests, and therefore run alone instead of together with their neighbours in a pipeline:
// scripts with calls that the gateway answers, such as KEYS and SELECT, and RESTORE of a large value.

import { EMPTY, latin, utf8 } from "../../base/bytes.ts";
import { memoize } from "../../base/memoize.ts";
import {
  type Args,
  type Command,
  type CommandCall,
  fitsArity,
  Refusal,
  wordOf,
} from "../evaluator/command.ts";
import { keysNamedBy } from "../evaluator/command_table.ts";
import { planRestore } from "../evaluator/dump/staged_restore.ts";
import { array, OK, refusal, type Reply, textReply } from "../evaluator/reply.ts";
import {
  keysListed,
  type Listing,
  listingsArg,
  wantedListing,
} from "../evaluator/scripts/listings.ts";
import { KEYSPACE_CALLS, OWN_DATABASE } from "../evaluator/scripts/script_keyspace.ts";
import type { Client } from "./client.ts";
import { findWord } from "./commands/catalogue.ts";
import { databaseOf, NO_DATABASE } from "./commands/connection.ts";
import { allDatabases } from "./commands/keyspace.ts";
import type { Keyspace } from "./host.ts";
import { databasesOf } from "./notifier.ts";
import { sendPublished } from "./messages.ts";
import { areColocated, placementOf } from "./execution/plan.ts";
import { transactionFailure } from "./execution/transaction.ts";

/** A script is run once more for each different call that the gateway answers. */
const LISTINGS_MAX = 100;
/** SCAN in a script examines at least this many keys, whatever COUNT says, so that a loop needs few runs. */
const SCAN_COUNT_MIN = 1000;
/** A smaller payload fits into one write however well it is compressed, unless it is a degenerate one. */
const SMALL_PAYLOAD_BYTES = 16 * 1024;

const NAMES = [...KEYSPACE_CALLS.keys(), "copy"];
const QUOTED_NAME = new RegExp(`["'[](${NAMES.join("|")})["'\\]]`, "i");
/** Tells most arguments from those names without decoding them. */
const signatureOf = (word: Uint8Array): number => 256 * word.length + ((word[0] ?? 0) | 0x20);
const SIGNATURES: ReadonlySet<number> = new Set(NAMES.map(utf8).map(signatureOf));

const listsKeys = memoize((text: Uint8Array) => QUOTED_NAME.test(latin(text)));

/** Whether the name of a command that the gateway answers occurs as a string in a script, or among its arguments. */
function mayList(args: Args): boolean {
  return listsKeys(args[0]!) ||
    args.some((arg) =>
      SIGNATURES.has(signatureOf(arg)) && NAMES.includes(latin(arg).toLowerCase())
    );
}

/** How to run a command alone; `undefined` if it can be sent with others. The function throws what a keyspace throws. */
export function soloRunOf(
  command: Command,
  args: Args,
): ((client: Client) => Promise<Reply>) | undefined {
  if (command.group === "scripting" && mayList(args)) {
    return (client) => runListing(client, command, args);
  }
  if (command.name === "restore" && args[2]!.length > SMALL_PAYLOAD_BYTES) {
    return (client) => restore(client, args);
  }
  return undefined;
}

async function runListing(client: Client, command: Command, args: Args): Promise<Reply> {
  const { keyspace, account } = client;
  const listings: Listing[] = [];
  const databases = new Map<number, Keyspace>();
  let touched = keysNamedBy(command, args);
  while (listings.length <= LISTINGS_MAX) {
    const given = listings.length === 0 ? args : [...args, listingsArg(listings)];
    const call: CommandCall = { name: command.name, args: given };
    const [key = EMPTY] = touched;
    const replies = databases.size === 0 && areColocated(touched, placementOf(keyspace))
      ? await keyspace.run(key, [call])
      : await keyspace.transactAcross([{ ...call, keyspace, databases }])
        .catch((error) => [transactionFailure(error, command.access === "write")]);
    const reply = replies![0]!;
    const words = wantedListing(reply);
    if (words === undefined) return (await sendPublished([reply], account!.database(0)!))[0]!;
    const listed = await answer(client, words, databases);
    listings.push({ words, reply: listed });
    if (/^(KEYS|SCAN)$/.test(wordOf(words[0]))) touched = touched.concat(keysListed(listed));
  }
  return refusal(
    `ERR a script may make at most ${LISTINGS_MAX} different calls of commands such as KEYS and SCAN; nothing was written`,
  );
}

/** The reply to a call of a script. @param databases Gets the other databases that the script selects */
async function answer(
  client: Client,
  words: Args,
  databases: Map<number, Keyspace>,
): Promise<Reply> {
  if (wordOf(words[0]) !== "SELECT") return await answerHere(client, words);
  const own = client.database;
  const number = databaseOf(words[1]) ?? -1;
  if (!client.select(number)) return NO_DATABASE;
  try {
    if (words.length > 2) return await answerHere(client, words.slice(2));
    if (number === own) return OWN_DATABASE;
    databases.set(number, client.keyspace);
    return OK;
  } finally {
    client.select(own);
  }
}

/** The same in the selected database. It changes no key. */
async function answerHere(client: Client, [word, ...args]: Args): Promise<Reply> {
  const { name, own } = findWord(word!);
  if (name === "flushall") {
    const numbers = (await allDatabases(client)).map((one) => databasesOf(client).indexOf(one));
    return array(numbers.map((number) => textReply(String(number))));
  }
  // A script can return an error that looks like a request, so its words are checked again.
  const facts = KEYSPACE_CALLS.get(name);
  if (facts?.access !== "read" || name === "select" || !fitsArity(facts.arity, args.length)) {
    return refusal("ERR This Redis command is not allowed from script");
  }
  const given = name === "scan" ? withLargeCount(args) : args;
  const reply = await Promise.try(() => own!.run(client, given)).catch((error) => {
    if (error instanceof Refusal) return refusal(error.message);
    throw error;
  });
  if (reply.kind === "push" || reply.kind === "nothing") return OK;
  return reply.kind === "verbatim" ? textReply(reply.text) : reply;
}

function withLargeCount([cursor, ...options]: Args): Args {
  const at = options.findLastIndex((word, i) => i % 2 === 0 && wordOf(word) === "COUNT");
  const isSmall = at < 0 || Number(latin(options[at + 1] ?? EMPTY)) < SCAN_COUNT_MIN;
  return [cursor!, ...options, ...isSmall ? ["count", String(SCAN_COUNT_MIN)].map(utf8) : []];
}

async function restore({ keyspace }: Client, args: Args): Promise<Reply> {
  // As for transactions: the first bit keeps it apart from the generations that servers choose.
  const generation = () => 2n ** 63n | crypto.getRandomValues(new BigUint64Array(1))[0]! >> 2n;
  let reply: Reply | undefined;
  for (const call of planRestore(args, generation)) {
    reply = (await keyspace.run(args[0]!, [call]))![0]!;
    if (reply.kind === "error") break;
  }
  return reply!;
}
