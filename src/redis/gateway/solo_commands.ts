// Data commands that may need several requests, and therefore run alone instead of together with their neighbours in a pipeline:
// scripts with calls that the gateway answers, such as KEYS and SELECT, and RESTORE of a large value.

import type { Args, Command } from "../evaluator/command.ts";
import { planRestore } from "../evaluator/dump/staged_restore.ts";
import type { Reply } from "../evaluator/reply.ts";
import type { Client } from "./client.ts";
import { mayList, runListing } from "./script_listings.ts";

/** A smaller payload fits into one write however well it is compressed, unless it is a degenerate one. */
const SMALL_PAYLOAD_BYTES = 16 * 1024;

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
