// Shows the progress of replica copies, for app -d, balance, drain and disk moves. docs/reference/rebalancing.md, "Replica copies".

import { counted } from "../../../src/base/format.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import type { PartitionWait, ReplicaCopy } from "../../../src/schema/messages/meta_rpc.ts";
import type { Context } from "../context.ts";
import { formatBytes, formatSeconds, type Json } from "../render.ts";

/** Without a terminal, the progress is printed as a line at this interval. */
const NOTE_MS = 10_000;

/** The columns of {@link copyRow}. */
export const COPY_HEAD = ["gpid", "learner", "phase", "copied", "total", "per_second", "time_left"];

/** One copy, with bytes and seconds as numbers for programs. */
export function copyRow(context: Context, copy: ReplicaCopy, learner: string): Json[] {
  const { partition, phase, bytesDone, bytesAll, bytesPerSecond } = copy;
  const sizes = [bytesDone, bytesAll, bytesPerSecond].map((bytes) => context.size(bytes));
  const seconds = bytesPerSecond === 0 ? null : Math.ceil((bytesAll - bytesDone) / bytesPerSecond);
  const left = context.json ? seconds : seconds === null ? "-" : formatSeconds(seconds);
  return [formatPartition(partition), learner, phase, ...sizes, left];
}

/** The columns of {@link waitRow}. */
export const WAIT_HEAD = ["gpid", "waited", "time_left", "waits_for"];

/** What one partition is waiting for, with seconds as numbers for programs. */
export function waitRow(
  { json }: Context,
  { partition, reason, waitedMs, leftMs }: PartitionWait,
): Json[] {
  const times = [waitedMs, leftMs].map((ms) => {
    if (ms === undefined) return json ? null : "-";
    return json ? Math.ceil(ms / 1000) : formatSeconds(Math.ceil(ms / 1000));
  });
  return [formatPartition(partition), ...times, reason];
}

type Progress = Pick<ReplicaCopy, "bytesDone" | "bytesAll" | "bytesPerSecond">;

/** What a task will copy after the running copies. With `isMore`, that is a lower bound. */
interface Backlog {
  readonly pendingBytes?: number | undefined;
  readonly isMore?: boolean;
}

function summaryOf(copies: readonly Progress[], { pendingBytes = 0, isMore }: Backlog): string {
  if (copies.length === 0) return "";
  const sum = (key: keyof Progress): number => copies.reduce((total, copy) => total + copy[key], 0);
  const [done, all, rate] = [sum("bytesDone"), sum("bytesAll"), sum("bytesPerSecond")];
  const parts = [`${formatBytes(done)} of ${formatBytes(all)}`];
  if (pendingBytes > 0) parts.push(`then ${formatBytes(pendingBytes)} more`);
  if (rate > 0) {
    const time = formatSeconds((all - done + pendingBytes) / rate);
    parts.push(`${formatBytes(rate)}/s`, `${isMore ? "at least" : "about"} ${time} left`);
  }
  return `Copying ${counted(copies.length, "replica")}: ${parts.join(", ")}`;
}

/** Returns a function that shows the running copies as the progress line of a terminal or of a dashboard task. */
export function copyWatcher(
  context: Context,
): (copies?: readonly Progress[], backlog?: Backlog) => void {
  const write = context.output.progress();
  let notedAt = performance.now();
  let shown = "";
  return (copies = [], backlog = {}) => {
    const line = summaryOf(copies, backlog);
    if (line === "" && shown === "") return;
    shown = line;
    if (write !== undefined) return write(line);
    if (line === "" || performance.now() - notedAt < NOTE_MS) return;
    notedAt = performance.now();
    context.note(line);
  };
}
