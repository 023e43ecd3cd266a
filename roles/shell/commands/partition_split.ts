// partition_split: more partitions for a table while it is used. docs/operate/scaling.md, "Splitting partitions".

import { counted } from "../../../src/base/format.ts";
import { SPLIT_PROCEEDS } from "../../../src/base/frozen_texts.ts";
import type { SplitState } from "../../../src/client/mod.ts";
import { type Args, type Command, eitherText, type Flag, option } from "../declare.ts";
import type { Context } from "../context.ts";
import { formatSeconds } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { actionOf, alternative, OPTIONAL_TABLE } from "./common.ts";

const ACTIONS = ["start", "query", "pause", "restart", "cancel"] as const;
type Action = typeof ACTIONS[number];

const TABLE_NAME = alternative("-a, --table_name", "table", "table");
const COUNT = option(
  "-p, --partition_count",
  "int",
  "With start: twice the current count; with cancel: the count before the split",
);
const PARENT = option(
  "-i, --parent",
  "int",
  "With pause and restart: only the partition with this index; the split stops before it",
  { default: "all" },
);
const WAIT = option("-w, --wait", "bool", "With start: wait for completion");

const partitionSplit: Command = {
  name: "partition_split",
  changes: true,
  isLong: true,
  group: "tables",
  brief: "Double the partition count of a table, which stays online",
  details: [
    "Partitions are split one at a time, without copying rows, while clients keep working. A split",
    "cannot be cancelled once the first partition has been split. query shows the progress and",
    "what the next partition is waiting for.",
    'See docs/operate/scaling.md, "Splitting partitions".',
  ],
  examples: [
    "partition_split start users",
    "partition_split query users",
    "partition_split pause users -i 3",
  ],
  positionals: [
    actionOf(ACTIONS),
    OPTIONAL_TABLE,
  ],
  flags: [TABLE_NAME, COUNT, PARENT, WAIT],
  run: (context, args) => split(context, args, args.needText("action") as Action),
};

const BRIEFS: Readonly<Record<Action, string>> = {
  start: "Double the partition count of a table; same as partition_split start",
  query: "Show the progress of a split; same as partition_split query",
  pause: "Pause a split before the next partition; same as partition_split pause",
  restart: "Resume a paused split; same as partition_split restart",
  cancel: "Cancel a split that has not split any partition yet; same as partition_split cancel",
};
const FLAGS: Readonly<Record<Action, readonly Flag[]>> = {
  start: [COUNT, WAIT],
  query: [],
  pause: [PARENT],
  restart: [PARENT],
  cancel: [COUNT],
};

/** The same in one word, as it was once called in the original. */
function inOneWord(action: Action): Command {
  return {
    name: `${action}_partition_split`,
    changes: action !== "query",
    isLong: true,
    standsFor: partitionSplit.name,
    group: "tables",
    brief: BRIEFS[action],
    positionals: [OPTIONAL_TABLE],
    flags: [TABLE_NAME, ...FLAGS[action]],
    run: (context, args) => split(context, args, action),
  };
}

async function split(context: Context, args: Args, action: Action): Promise<void> {
  const count = args.int("partition_count") ?? 0;
  const parent = args.int("parent");
  if (action !== "start" && args.has("wait")) {
    throw new UsageProblem("--wait applies only to start");
  }
  const { admin } = context;
  const table = eitherText(args, "table", "table_name");
  // -1 means all there.
  const one = parent === undefined || parent < 0 ? undefined : parent;
  let state = await admin.splitTable(table, action, count, one);
  if (args.has("wait")) {
    const { splitTo, partitionCount } = state;
    const progress = context.progress(partitionCount);
    state = await context.poll(() => admin.splitTable(table, "query"), (now) => {
      const done = now.splitTo === 0 ? partitionCount : now.done;
      progress.update(done, done, "partitions");
      progress.waitsFor(hindranceOf(now));
      return now.splitTo === 0;
    });
    if (state.partitionCount !== splitTo) context.isNegative = true;
  }
  context.answer({ ...state }, textOf(table, state));
}

/** Why no partition is split now; "" = one is, which takes seconds. */
function hindranceOf({ next, waitsFor, waitsMs }: SplitState): string {
  const isUsual = SPLIT_PROCEEDS.pattern.test(waitsFor) && waitsMs < 30_000;
  return next === "" || isUsual ? "" : `${next} for ${waitsFor}`;
}

function textOf(table: string, state: SplitState): string {
  const { partitionCount, splitTo, done, paused, next, waitsFor, waitsMs, uncleaned } = state;
  const { held } = state;
  if (splitTo === 0) {
    const rest = uncleaned === 0
      ? ""
      : `; ${counted(uncleaned, "replica")} still ${uncleaned === 1 ? "has" : "have"} rows of ` +
        "the other half, which are deleted in the background";
    return `"${table}" has ${partitionCount} partitions; no split is in progress${rest}`;
  }
  const head = `"${table}" from ${partitionCount} to ${splitTo} partitions: ${done} of ` +
    `${partitionCount} are split${paused ? ", paused" : ""}`;
  if (next === "") return head;
  const lines = [
    head,
    `${next} is waiting for ${waitsFor} (${formatSeconds(Math.floor(waitsMs / 1000))} so far)`,
  ];
  const behind = partitionCount - done - 1;
  if (behind > 0) {
    const later = held.filter((index) => index > done);
    const stops = later.length === 0 ? "" : `; paused: ${later.join(", ")}`;
    lines.push(
      `${counted(behind, "partition")} after it wait${behind === 1 ? "s" : ""} for ${next}${stops}`,
    );
  }
  return lines.join("\n");
}

/** See the file comment. */
export const PARTITION_SPLIT_COMMANDS: readonly Command[] = [
  partitionSplit,
  ...ACTIONS.map(inOneWord),
];
