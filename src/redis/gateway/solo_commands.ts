// Data commands that may need several requests, and therefore run alone instead of together with their neighbours in a pipeline:
// scripts with calls that the gateway answers, such as KEYS and SELECT, and RESTORE of a large value.

import { Err, hasCode } from "../../base/errors.ts";
import { type Args, type CommandCall, wordOf } from "../evaluator/values/arguments.ts";
import type { Command } from "../evaluator/commands/command.ts";
import { Refusal, type Reply } from "../evaluator/values/reply.ts";
import { planRestore } from "../evaluator/commands/dump/staged_restore.ts";
import type { Client } from "./client.ts";
import { partlyApplied } from "./errors.ts";
import { mayList, runListing } from "./script_listings.ts";
import { payloadPieces } from "../evaluator/commands/dump/payload.ts";
import { newWriteId } from "./execution/draft_sender.ts";
import { runDrafted } from "./execution/drafted.ts";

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
  if (command.large.route === "restore" && args[2]!.length > SMALL_PAYLOAD_BYTES) {
    return (client) => restore(client, args);
  }
  return undefined;
}

async function restore(client: Client, args: Args): Promise<Reply> {
  const { keyspace, host: { rowsMax }, whileConnected } = client;
  const call = { name: "restore", args };
  const reply = isLarge(args[2]!, rowsMax)
    ? await runDrafted(keyspace, call, rowsMax, whileConnected)
    : undefined;
  return reply ?? await restoreInBatches(client, args);
}

function isLarge(payload: Uint8Array, rowsMax: number): boolean {
  let rows = 0;
  for (const piece of payloadPieces(payload)) {
    if (piece.type === "string" || piece.type === "substring") return piece.type === "substring";
    if ((rows += (piece.type === "stream" ? piece.entries : piece.items).length) > rowsMax) {
      return true;
    }
  }
  return false;
}

/** For a value with few elements, or a table that cannot have drafts. */
async function restoreInBatches(client: Client, args: Args): Promise<Reply> {
  const { keyspace, host: { rowsMax }, whileConnected } = client;
  const run = async (call: CommandCall) =>
    (await keyspace.run(args[0]!, [call], [], whileConnected))![0]!;
  const [first, ...rest] = planRestore(args, newWriteId);
  if (rest.length === 0) return await run(first!);
  // The first batch would remove an old value, so it is sent without REPLACE.
  const creating = first!.args.filter((arg, i) => i < 3 || wordOf(arg) !== "REPLACE");
  let reply = await run({ ...first!, args: creating });
  const replaces = reply.kind === "error" && creating.length < args.length;
  if (replaces) {
    const drafted = await runDrafted(keyspace, { name: "restore", args }, rowsMax, whileConnected);
    if (drafted !== undefined) return drafted;
    const whole = await run({ name: "restore", args }).catch((error) => {
      if (!hasCode(error, Err.INVALID_DATA)) throw error;
    });
    if (whole !== undefined && whole.kind !== "error") return whole;
    reply = await run(first!);
  }
  if (reply.kind === "error") return reply;
  try {
    for (const call of rest) {
      reply = await run(call);
      if (reply.kind === "error") throw new Refusal(reply.text);
    }
  } catch (error) {
    throw replaces ? partlyApplied(error) : error;
  }
  return reply;
}
