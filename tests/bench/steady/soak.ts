// Runs a mixed load with TTLs and restarts on one replica server, and prints its memory, open files and disk space, which must
// level off. The restarts end after a third of the time, because they would hide a leak.

import { EndSignals } from "../../../roles/tools/bench/end_signals.ts";
import { buildAddonIfPossible } from "../../../roles/tools/engine/build.ts";
import { flagsOrExit, type Usage } from "../../support/flags.ts";
import { printHeader, printRow } from "../headline/rounds.ts";
import { PHASES, runWorkload } from "./phases.ts";
import { fill, withPegasus } from "./stores.ts";

const USAGE: Usage = {
  summary: "Runs a mixed load with TTLs and restarts, and prints the server's resources.",
  flags: {
    "--minutes": { value: "M", help: "duration (60)" },
    "--memory": { value: "N", help: "MiB for the server, which needs root (no limit)" },
    "--records": { value: "N", help: "rows of 1,000 bytes without a TTL (700000)" },
    "--rate": { value: "N", help: "operations per second (1000)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 an operation failed; 2 wrong flags.",
};

const STEPS = 30;
const RESTARTS: Readonly<Record<number, "stop" | "kill">> = {
  2: "kill",
  5: "stop",
  8: "kill",
  10: "stop",
};
const WORKLOAD = { ...PHASES.ttl!, mix: { get: 0.4, set: 0.4, incr: 0.2 } };

const given = flagsOrExit(USAGE);
const number = (flag: string, fallback: number) => Number(given.flags.get(flag) ?? fallback);
const { signal } = new EndSignals();
const records = number("--records", 700_000);
const extent = { records, seconds: 60 * number("--minutes", 60) / STEPS, signal };
const megabytes = (bytes: number) => String(Math.round(bytes / 1e6));

/** The memory of a process, without the page cache. */
function memoryOf(pid: number): number {
  return 1024 * Number(/^RssAnon:\s+(\d+)/m.exec(Deno.readTextFileSync(`/proc/${pid}/status`))![1]);
}

function bytesBelow(dir: string): number {
  // It reports files that a compaction has just removed as errors, and still prints the total.
  const { stdout } = new Deno.Command("du", { args: ["-sb", dir] }).outputSync();
  return Number.parseInt(new TextDecoder().decode(stdout));
}

await buildAddonIfPossible();
await withPegasus(1, number("--memory", 0), async (store) => {
  await fill(store, records, signal);
  printHeader(["Minute", "Restart"], ["op/s", "Memory, MB", "Open files", "Disk, MB"]);
  for (let step = 1; step <= STEPS; step++) {
    const load = runWorkload(store, WORKLOAD, number("--rate", 1000), extent, `step ${step}`);
    const how = RESTARTS[step];
    const [{ throughput }] = await Promise.all([load, how && store.restart(how)]);
    const pid = store.pids()[0]!;
    printRow(
      ...[(step * extent.seconds / 60).toFixed(0), how ?? "", throughput.toFixed(0)],
      ...[megabytes(memoryOf(pid)), String([...Deno.readDirSync(`/proc/${pid}/fd`)].length)],
      megabytes(bytesBelow(`${store.cluster.dir}/r1`)),
    );
  }
});
