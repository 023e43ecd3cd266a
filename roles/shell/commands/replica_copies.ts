// Shows the progress of replica copies, for app -d, balance, drain and disk moves. docs/operate/scaling.md, "Replica copies".

import { counted } from "../../../src/base/format.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import type { ReplicaCopy } from "../../../src/schema/messages/meta_rpc.ts";
import type { CopyReport } from "../../../src/schema/types.ts";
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

function summaryOf(copies: readonly CopyReport[]): string {
  if (copies.length === 0) return "";
  const sum = (key: "bytesDone" | "bytesAll" | "bytesPerSecond"): number =>
    copies.reduce((total, copy) => total + copy[key], 0);
  const [done, all, rate] = [sum("bytesDone"), sum("bytesAll"), sum("bytesPerSecond")];
  const pace = rate === 0
    ? ""
    : `, ${formatBytes(rate)}/s, about ${formatSeconds((all - done) / rate)} left`;
  return `Copying ${counted(copies.length, "replica")}: ${formatBytes(done)} of ${
    formatBytes(all)
  }${pace}`;
}

/** Returns a function that shows the running copies as the progress line of a terminal or of a dashboard task. */
export function copyWatcher(context: Context): (copies?: readonly CopyReport[]) => void {
  const write = context.output.progress();
  let notedAt = performance.now();
  let shown = "";
  return (copies = []) => {
    const line = summaryOf(copies);
    if (line === "" && shown === "") return;
    shown = line;
    if (write !== undefined) return write(line);
    if (line === "" || performance.now() - notedAt < NOTE_MS) return;
    notedAt = performance.now();
    context.note(line);
  };
}
