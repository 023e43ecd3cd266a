// Detects that a command is too large for an ordinary evaluation, so that the gateway runs it page by page (paging.ts).

import { type CommandContext, deriveContext, type KeyView } from "./context.ts";
import type { Row } from "../formats/rows.ts";
import { TooManyRows } from "../values/limits.ts";
import { refusal, type Reply } from "../values/reply.ts";

/** Rows that are only counted or compared cost this many times less than rows that are decoded. */
export const SKIPPED_PER_ROW = 10;

/** The budget for the member rows that a command writes. */
const WRITTEN_BYTES_MAX = 4 * 1024 * 1024;

const CODE = "NEEDSPAGING";

/** The reply to a call that exceeds its `rowsMax`. The call had no effect. */
export const NEEDS_PAGING: Reply = refusal(CODE);

export function needsPaging(reply: Reply | undefined): boolean {
  return reply?.kind === "error" && reply.text === CODE;
}

/** A context whose ranges throw {@link TooManyRows} when they exceed `rowsMax` rows together. */
export function withRowBudget(context: CommandContext, rowsMax: number): CommandContext {
  let left = rowsMax;
  const spend = (rows: readonly Row[]): readonly Row[] => {
    if ((left -= rows.length) < 0) throw new TooManyRows();
    return rows;
  };
  let written = 0;
  const write = (bytes: number): void => {
    // One large element is no reason, because smaller steps would not help.
    if (written > WRITTEN_BYTES_MAX) throw new TooManyRows();
    written += bytes;
  };
  const skippedMax = SKIPPED_PER_ROW * rowsMax;
  const limited = (view: KeyView, keyBytes: number): KeyView => ({
    get: (sortKey) => view.get(sortKey),
    put: (sortKey, value, expireTs) => {
      if (sortKey.length > 0) write(keyBytes + sortKey.length + value.length);
      view.put(sortKey, value, expireTs);
    },
    remove: (sortKey) => {
      if (sortKey.length > 0) write(keyBytes + sortKey.length);
      view.remove(sortKey);
    },
    range: (from, to, reverse, count, having) =>
      spend(view.range(from, to, reverse, having ? count : Math.min(count, left + 1), having)),
    ranked: (from, to, reverse, count) => {
      const rows = view.ranked?.(from, to, reverse, Math.min(count, skippedMax + 1));
      if (rows === undefined) return undefined;
      if (rows.length > skippedMax) throw new TooManyRows();
      return { length: rows.length, slice: (start, end) => spend(rows.slice(start, end)) };
    },
  });
  return deriveContext(context, {
    mode: { kind: "budgeted", rowsMax },
    view: (hashKey) => limited(context.view(hashKey), hashKey.length),
  });
}
