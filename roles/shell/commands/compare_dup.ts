// compare_dup: do two clusters hold the same rows of a table? Their servers compare, range by range.

import { counted } from "../../../src/base/format.ts";
import type { DupDifference } from "../../../src/client/mod.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option, type Positional } from "../declare.ts";
import { layoutOf } from "../redis/key_reader.ts";
import { jsonKeys } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { TABLE } from "./common.ts";

/** Which duplication of a table. */
export const DUP: Positional = argument(
  "<dup_id>",
  "text",
  "Duplication ID, as shown by query_dup, or the name of the remote cluster",
  { shownBy: "query_dup" },
);

/** The table and the number of the duplication that a command names. */
export async function namedDup(
  context: Context,
  args: Args,
): Promise<[table: string, dup: number]> {
  const [table, named] = [args.needText("table"), args.needText("dup_id")];
  if (/^\d+$/.test(named)) return [table, Number(named)];
  const dups = await context.admin.regions.status(table);
  const found = dups.filter(({ cluster }) => cluster === named);
  if (found.length === 1) return [table, found[0]!.dup];
  const there = dups.map(({ dup, cluster }) => `${dup} to ${cluster}`).join(", ");
  const all = there === "" ? "it is not duplicated" : `it has ${there}`;
  throw new UsageProblem(
    `Table "${table}" has no duplication that matches "${named}": ${all}`,
  );
}

/** See the file comment. */
export const COMPARE_DUP: Command = {
  name: "compare_dup",
  changes: true,
  isLong: true,
  group: "regions",
  brief: "Find rows of a duplicated table that are missing or different in a remote cluster",
  details: [
    "The servers of both clusters compare the table while it stays online, and transfer only the",
    "differences. --repair rewrites differing rows with their local values and deletes remote rows",
    "that do not exist locally, so that all clusters converge. Two kinds of rows are not repaired:",
    "- Rows that are newer in the remote cluster, if several clusters accept writes. Run the",
    "  command in each of them.",
    "- Rows last written by a third cluster that has not sent them here. It sends them when it",
    "  recovers. If it is permanently lost, these are the only copies: copy them here yourself,",
    "  or discard them with --drop_unseen.",
  ],
  examples: ["compare_dup orders 1", "compare_dup orders 1 --repair"],
  positionals: [
    TABLE,
    DUP,
  ],
  result: [{ hash_key: "bytes", sort_key: "bytes", there: "text", unseen: "bool", mended: "bool" }],
  flags: [
    option("--repair", "bool", "Repair the differences"),
    option(
      "--drop_unseen",
      "bool",
      "With --repair: also overwrite or delete remote rows that this cluster never received",
    ),
  ],
  run: async (context, args) => {
    const [repair, dropUnseen] = [args.has("repair"), args.has("drop_unseen")];
    if (dropUnseen && !repair) throw new UsageProblem("--drop_unseen requires --repair");
    const [table, dup] = await namedDup(context, args);
    await compare(context, table, dup, { repair, dropUnseen });
  },
};

const IN_WORDS: Readonly<Record<DupDifference["there"], string>> = {
  missing: "not there",
  other: "another value there",
  extra: "only there",
};

async function compare(
  context: Context,
  table: string,
  dup: number,
  how: { readonly repair: boolean; readonly dropUnseen: boolean },
): Promise<void> {
  const wholeHashKeys = how.repair &&
    (await layoutOf(context.cluster, table))?.hasCollections === true;
  const progress = context.progress(0);
  let seen = 0;
  const { signal } = context;
  const onRows = (count: number) => progress.update(seen += count, 0);
  const { rows, differing, mended, left, isCut } = await context.admin.regions
    .compare(table, dup, { ...how, wholeHashKeys, onRows, signal });
  const writer = context.openRows();
  for (const row of differing) {
    const { there, isUnseen, isMended } = row;
    const unseen = isUnseen ? ", newer, and never seen by this cluster" : "";
    const state = `${IN_WORDS[there]}${unseen}${isMended ? ", repaired" : ""}`;
    const value = { ...jsonKeys(row), there, unseen: isUnseen, mended: isMended };
    await writer.item(value, `${context.showKeys(row)}  ${state}`);
  }
  context.isNegative = left > 0;
  const found = `${isCut ? "at least " : ""}${left} differ${left === 1 ? "s" : ""}`;
  const unnamed = mended + left - differing.length;
  const result = [
    found,
    ...(how.repair ? [`${mended} repaired`] : []),
    ...(unnamed > 0 ? [`${unnamed} are not listed`] : []),
  ].join(", ");
  await writer.end(`${counted(rows, "row")} compared: ${result}`, !signal.aborted);
}
