// The command that prints what changes in a table, as it comes.

import { counted } from "../../../src/base/format.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Change } from "../../../src/client/mod.ts";
import type { Context } from "../context.ts";
import { type Command, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { changeJson } from "../../rows/change_json.ts";
import { boundedInt } from "./scan_flags.ts";

/** Ctrl-C is noticed with the next word of the feed. */
const PROGRESS_MS = 200;

/** A change in both forms. */
function shown(context: Context, change: Exclude<Change, { kind: "progress" | "ready" }>) {
  const { kind, old } = change;
  const value = "value" in change ? change.value : undefined;
  const expiresAt = "expiresAt" in change ? change.expiresAt : undefined;
  const text = [
    `${kind} ${context.showKeys(change)}`,
    ...(value === undefined ? [] : [`=> ${context.show(value)}`]),
    ...(expiresAt === undefined ? [] : [`until ${new Date(expiresAt).toISOString()}`]),
    ...(old === undefined ? [] : [`was ${context.show(old)}`]),
  ];
  return [{ ...changeJson(change), ...context.jsonKeys(change) }, text.join(" ")] as const;
}

export const CHANGES_COMMAND: Command = {
  name: "changes",
  hasValues: true,
  hasSortKeys: true,
  isLong: true,
  group: "data",
  brief: "Stream the table's change feed (change data capture) until Ctrl-C",
  details: [
    "On exit, the command prints the position after the last change. --from resumes at that",
    "position, even days later, as long as the servers retain the log.",
    "See docs/develop/change-data-capture.md.",
  ],
  examples: [
    "changes -x user:",
    "changes --from rows -n 100  # all rows first",
  ],
  flags: [
    option(
      "--from",
      "text",
      "Starting point: now, rows (existing rows, then changes), or a position",
      { default: "now" },
    ),
    option("--resumable", "bool", "No effect: every position is resumable"),
    option("-x, --prefix", "bytes", "Only hash keys with this prefix"),
    option("-k, --hash_key", "bytes", "Only this hash key"),
    option(
      "--name",
      "text",
      "Subscription name: the servers store its position and retain the log from there on",
    ),
    option("--forget", "bool", "Delete the named subscription"),
    option(
      "--old",
      "bool",
      "Also print the previous value; needs the table setting changes.old_value",
    ),
    option("-n, --max_count", "int", "Stop after this many changes", { default: "no limit" }),
  ],
  needsTable: true,
  async run(context, args) {
    const [from, prefix, hashKey] = [
      args.text("from"),
      args.bytes("prefix"),
      args.bytes("hash_key"),
    ];
    if (prefix !== undefined && hashKey !== undefined) {
      throw new UsageProblem("--prefix and --hash_key are mutually exclusive");
    }
    const name = args.text("name");
    if (args.has("forget")) {
      if (name === undefined) {
        throw new UsageProblem("--forget requires the --name of a subscription");
      }
      await context.table.changes({ name }).forget();
      return context.answer(null, `OK, the log is no longer retained for "${name}"`);
    }
    const max = boundedInt(args, "max_count", 0, 1e15) ?? Infinity;
    const feed = context.table.changes({
      progressMs: PROGRESS_MS,
      old: args.has("old"),
      ...(from === undefined ? {} : { from }),
      ...(name === undefined ? {} : { name }),
      ...(prefix === undefined ? {} : { prefix }),
      ...(hashKey === undefined ? {} : { hashKey }),
    });
    const writer = context.openRows();
    let position = from ?? "now";
    try {
      for await (const change of feed) {
        position = change.position;
        if (context.signal.aborted || writer.count >= max) break;
        if (change.kind === "progress") continue;
        if (change.kind === "ready") context.note("The initial scan is complete; changes follow");
        else await writer.item(...shown(context, change));
        if (writer.count >= max) break;
      }
    } finally {
      const again = againText(context, { name, prefix, hashKey }, position);
      await writer.end(`${counted(writer.count, "change")}; to resume: ${again}`);
    }
  },
};

interface Follower {
  readonly name: string | undefined;
  readonly prefix: Uint8Array | undefined;
  readonly hashKey: Uint8Array | undefined;
}

/** The command that hears what comes next. Servers know where a subscription is, once it has all rows. */
function againText(
  context: Context,
  { name, prefix, hashKey }: Follower,
  position: string,
): string {
  const words = ["changes"];
  if (name !== undefined) words.push("--name", context.show(utf8(name)));
  if (name === undefined || position.startsWith("rows")) words.push("--from", position);
  if (prefix !== undefined) words.push("-x", context.show(prefix));
  if (hashKey !== undefined) words.push("-k", context.show(hashKey));
  return words.join(" ");
}
