// top_rows: the rows at an end of a table, by size, age or life left. Invariant: only keys are kept, and never more
// than are printed.

import { counted } from "../../../src/base/format.ts";
import type { TableRow } from "../../../src/client/mod.ts";
import { EPOCH_2016_SECONDS, secondsSince2016 } from "../../../src/schema/value_format.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option } from "../declare.ts";
import { formatSeconds, formatTime, type Json } from "../render.ts";
import {
  boundedInt,
  filtersValues,
  rowFilter,
  tableScan,
  valueFilter,
  WALK_FLAGS,
} from "./scan_flags.ts";
import { EMPTY } from "../../../src/base/bytes.ts";
import { headName, isInternal, isMemberRow } from "../../../src/redis/evaluator/key_rows/names.ts";
import { StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { layoutOf } from "../redis/key_reader.ts";
import { jsonName, showName } from "../redis/key_report.ts";
import { namedUnits } from "./key_selection.ts";

/** The most rows that are ranked. */
export const TOP_MAX = 1000;
const USUAL = 10;

/** A row that stands out, and by how much. */
interface RankedRow {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
  readonly score: number;
}

/** The rows with the highest scores, highest first. */
export class Ranking {
  readonly rows: RankedRow[] = [];
  readonly #most: number;

  constructor(most: number) {
    this.#most = most;
  }

  add({ hashKey, sortKey }: Pick<TableRow, "hashKey" | "sortKey">, score: number): void {
    const { rows } = this;
    if (this.#most === 0 || (rows.length >= this.#most && score <= rows.at(-1)!.score)) return;
    const place = rows.findIndex((other) => other.score < score);
    // Copies: a view would keep the whole answer that the row came with.
    const kept = { hashKey: hashKey.slice(), sortKey: sortKey.slice(), score };
    rows.splice(place < 0 ? rows.length : place, 0, kept);
    rows.length = Math.min(rows.length, this.#most);
  }
}

/** The age of rows is not known. */
export const NO_AGE = "The servers' version does not report when rows were written";

/** An order: what is asked of the servers, the score of a row, and what is said of it. */
interface Order {
  readonly asks: { readonly returnWriteTs?: boolean; readonly returnExpireTs?: boolean };
  /** `undefined`: the row has no place in this order. */
  score(row: TableRow): number | undefined;
  tell(score: number, now: number): [text: string, name: string, value: Json];
}

const ORDERS: Readonly<Record<string, Order>> = {
  largest: {
    asks: {},
    score: ({ hashKey, sortKey, value }) => hashKey.length + sortKey.length + value.length,
    tell: (bytes) => [`${bytes} bytes`, "bytes", bytes],
  },
  oldest: {
    asks: { returnWriteTs: true },
    score({ writeTs }) {
      if (writeTs === undefined) throw new Error(NO_AGE);
      return -writeTs;
    },
    tell(score, now) {
      const at = EPOCH_2016_SECONDS - score;
      return [
        `written ${formatTime(at)}, ${formatSeconds(now + score)} ago`,
        "written_at",
        at,
      ];
    },
  },
  ending: {
    asks: { returnExpireTs: true },
    score: ({ expireTs = 0 }) => expireTs === 0 ? undefined : -expireTs,
    tell: (score, now) => [`expires in ${formatSeconds(-score - now)}`, "ttl", -score - now],
  },
};

export const TOP_ROWS_COMMAND: Command = {
  name: "top_rows",
  isLong: true,
  group: "bulk",
  brief: "Print the largest rows of the table, the oldest, or those that expire soonest",
  details: [
    "Scans the whole table, or the rows that match the filters. A row's age is measured from its",
    "last write. Ctrl-C prints the results so far.",
    "In a Redis table, it ranks whole keys, unless a sort key or value filter selects rows.",
  ],
  examples: [
    "top_rows largest",
    "top_rows oldest -n 100 -h prefix -x user:",
    "top_rows ending",
  ],
  positionals: [argument("<order>", "text", "Ranking criterion", { choices: Object.keys(ORDERS) })],
  flags: [
    ...WALK_FLAGS,
    option("-n, --max_count", "int", `Number of rows to print, 1 to ${TOP_MAX}`, {
      default: String(USUAL),
    }),
  ],
  needsTable: true,
  async run(context, args) {
    const name = args.needText("order");
    const order = ORDERS[name]!;
    const ranking = new Ranking(boundedInt(args, "max_count", 1, TOP_MAX) ?? USUAL);
    const layout = rowFilter(args) ? undefined : await layoutOf(context.cluster, context.tableName);
    const seen = layout !== undefined && name === "largest"
      ? await rankKeySizes(context, args, layout, ranking)
      : await rankRows(context, args, layout, ranking);
    answer(context, order, ranking, layout !== undefined);
    const isWhole = !context.signal.aborted;
    context.isNegative = !isWhole;
    const text = `of ${counted(seen, "row")}${isWhole ? "" : "; stopped before the end"}`;
    if (isWhole) context.note(text);
    else context.warn(text);
  },
};

/** With a layout, a head row stands for its key, because it has the key's age and expiry. @returns The rows read */
async function rankRows(
  context: Context,
  args: Args,
  layout: RedisLayout | undefined,
  ranking: Ranking,
): Promise<number> {
  const name = args.needText("order");
  const order = ORDERS[name]!;
  const noValue = name !== "largest" && !filtersValues(args);
  const passes = layout === undefined ? valueFilter(args) : (row: TableRow): boolean => {
    const key = headName(row);
    return key === undefined ? !isMemberRow(layout, row) : !isInternal(key);
  };
  const progress = context.progress(0);
  let seen = 0;
  const scan = await tableScan(context, args, {
    ...order.asks,
    noValue,
    stored: layout !== undefined,
  });
  for await (const rows of scan.batches()) {
    for (const row of rows) {
      const score = passes(row) ? order.score(row) : undefined;
      if (score !== undefined) ranking.add(row, score);
    }
    seen += rows.length;
    progress.update(seen, seen);
    if (context.signal.aborted) break;
  }
  return seen;
}

/** @returns The rows read */
async function rankKeySizes(
  context: Context,
  args: Args,
  layout: RedisLayout,
  ranking: Ranking,
): Promise<number> {
  let seen = 0;
  for await (const units of namedUnits(context, args, layout, false)) {
    for (const unit of units) {
      seen += unit instanceof StoredKey ? unit.rows : 1;
      if (!(unit instanceof StoredKey)) ranking.add(unit, ORDERS["largest"]!.score(unit)!);
      else if (unit.existsAt(context.table.now()) && !isInternal(unit.name)) {
        const { hashKey, rows, bytes } = unit;
        ranking.add({ hashKey, sortKey: EMPTY }, rows * hashKey.length + bytes);
      }
    }
  }
  return seen;
}

function answer(context: Context, order: Order, { rows }: Ranking, isRedis: boolean): void {
  const now = secondsSince2016(Date.now());
  const told = rows.map((row) => {
    const [text, name, value] = order.tell(row.score, now);
    const key = isRedis ? headName(row) : undefined;
    return {
      text: `${key ? showName(context, key) : context.showKeys(row)}, ${text}`,
      json: { ...context.jsonKeys(row), ...key && jsonName(key), [name]: value },
    };
  });
  context.answer(told.map(({ json }) => json), told.map(({ text }) => text).join("\n"));
}
