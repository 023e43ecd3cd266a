// Data commands that may need several requests, and therefore run alone instead of together with their neighbours in a pipeline:
// scripts that call KEYS or SCAN, and RESTORE of a large value.

import { EMPTY, latin, utf8 } from "../../base/bytes.ts";
import { memoize } from "../../base/memoize.ts";
import { type Args, type Command, type CommandCall, wordOf } from "../evaluator/command.ts";
import { keysNamedBy } from "../evaluator/command_table.ts";
import { planRestore } from "../evaluator/dump/staged_restore.ts";
import { refusal, type Reply } from "../evaluator/reply.ts";
import {
  keysListed,
  type Listing,
  listingsArg,
  wantedListing,
} from "../evaluator/scripts/listings.ts";
import type { Client } from "./client.ts";
import { keys, scan } from "./commands/keyspace.ts";
import { sendPublished } from "./messages.ts";
import { areColocated, placementOf } from "./execution/plan.ts";
import { transactionFailure } from "./execution/transaction.ts";

/** A script is run once more for each different call of KEYS or SCAN. */
const LISTINGS_MAX = 100;
/** SCAN in a script examines at least this many keys, whatever COUNT says, so that a loop needs few runs. */
const SCAN_COUNT_MIN = 1000;
/** A smaller payload fits into one write however well it is compressed, unless it is a degenerate one. */
const SMALL_PAYLOAD_BYTES = 16 * 1024;

const listsKeys = memoize((text: Uint8Array) => /["'[](keys|scan)["'\]]/i.test(latin(text)));

/** Whether the name of KEYS or SCAN occurs as a string in a script, or among its arguments. */
function mayList(args: Args): boolean {
  return listsKeys(args[0]!) ||
    args.some((arg) => arg.length === 4 && /^(KEYS|SCAN)$/.test(wordOf(arg)));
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
  let touched = keysNamedBy(command, args);
  while (listings.length <= LISTINGS_MAX) {
    const given = listings.length === 0 ? args : [...args, listingsArg(listings)];
    const call: CommandCall = { name: command.name, args: given };
    const [key = EMPTY] = touched;
    // A transaction starts from a key that a command names, and the script may name none.
    const replies = areColocated(touched, placementOf(keyspace))
      ? await keyspace.run(key, [call])
      : await keyspace.transact([{ name: "exists", args: [key] }, call])
        .catch((error) => [transactionFailure(error, command.access === "write")]);
    const reply = replies!.at(-1)!;
    const words = wantedListing(reply);
    if (words === undefined) return (await sendPublished([reply], account!.database(0)!))[0]!;
    const listed = await list(client, words);
    listings.push({ words, reply: listed });
    touched = touched.concat(keysListed(listed));
  }
  return refusal(
    `ERR a script may call KEYS and SCAN ${LISTINGS_MAX} times at most; nothing was written`,
  );
}

function list(client: Client, [name, first = EMPTY, ...options]: Args): Promise<Reply> {
  if (wordOf(name) === "KEYS") return keys(client, [first]);
  const at = options.findLastIndex((word, i) => i % 2 === 0 && wordOf(word) === "COUNT");
  const isSmall = at < 0 || Number(latin(options[at + 1] ?? EMPTY)) < SCAN_COUNT_MIN;
  const count = isSmall ? ["count", String(SCAN_COUNT_MIN)].map(utf8) : [];
  return scan(client, [first, ...options, ...count]);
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
