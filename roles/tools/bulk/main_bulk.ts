// The bulk role: makes sets of finished tables from files of rows, and proves them, without a cluster.

import { counted } from "../../../src/base/format.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { withoutEcho } from "../../process/signals.ts";
import { Progress, progressText } from "../../shell/render.ts";
import { checkSet } from "./check_set.ts";
import { bulkHelp, type MakeRequest, readMakeFlags } from "./flags.ts";
import { howToLoad } from "./load_hint.ts";
import { commonFolder } from "../../rows/folder_columns.ts";
import { inputFiles } from "../../rows/input_files.ts";
import { makeSet } from "./make_set.ts";
import { isLocal, type SourceFile, storeFiles } from "./places.ts";

/** Exit codes of a program that a signal ended: 128 + its number. */
const SIGNALS = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 } as const;

/** Runs the role. @returns 0 done, 1 failed, 2 wrong usage; as a shell has it after a signal */
export async function runBulk(args: readonly string[]): Promise<number> {
  const [act = "", ...others] = args;
  if (act === "" || act === "--help" || act === "-h") {
    console.log(bulkHelp());
    return act === "" ? 2 : 0;
  }
  try {
    if (act === "make") return await make(others);
    if (act === "check") return await check(others);
  } catch (error) {
    console.error(messageOf(error));
    return 1;
  }
  console.error(`Unknown command "${act}": expected make or check`);
  return 2;
}

/** Draws on a terminal only. @param total Of what its numbers count */
function progressOf(total: number): Progress {
  const draw = (line: string) =>
    void Deno.stderr.writeSync(new TextEncoder().encode(progressText(line)));
  return new Progress(Deno.stderr.isTerminal() ? draw : undefined, total, () => performance.now());
}

async function make(args: readonly string[]): Promise<number> {
  const request = readMakeFlags(args, navigator.hardwareConcurrency);
  if (request === undefined) {
    console.log(bulkHelp());
    return 0;
  }
  if (!("plan" in request)) {
    for (const problem of request) console.error(problem);
    return 2;
  }
  const abort = new AbortController();
  let code = 0;
  const names = Object.keys(SIGNALS) as (keyof typeof SIGNALS)[];
  const handlers = names.map((name) => {
    const handler = withoutEcho(() => {
      // A user who asks twice does not want to wait; the next run removes what is left.
      if (abort.signal.aborted) Deno.exit(SIGNALS[name]);
      code = SIGNALS[name];
      abort.abort(new Error(`Interrupted: "${request.plan.output}" was not created`));
    });
    return [name, handler] as const;
  });
  for (const [name, handler] of handlers) Deno.addSignalListener(name, handler);
  try {
    await makeFrom(request, abort.signal);
  } catch (error) {
    if (code === 0) throw error;
    console.error((error as Error).message);
  } finally {
    for (const [name, handler] of handlers) Deno.removeSignalListener(name, handler);
  }
  return code;
}

/** @throws {Error} That names the input which cannot be used */
async function filesOf({ inputs, stores, takesUnfinished }: MakeRequest): Promise<SourceFile[]> {
  const local = inputs.filter((input) => isLocal(input, stores));
  const files = new Map<string, SourceFile>();
  for (const file of inputFiles(local, takesUnfinished)) files.set(file.path, file);
  const stored = inputs.filter((input) => !local.includes(input))
    .map((input) => input.replace(/\/+$/, ""));
  const around = commonFolder(stored);
  for (const input of stored) {
    for (const file of await storeFiles(input, stores, takesUnfinished, around)) {
      files.set(file.path, file);
    }
  }
  return [...files.values()];
}

async function makeFrom(request: MakeRequest, signal: AbortSignal): Promise<void> {
  const files = await filesOf(request);
  const startedAt = performance.now();
  let shown: { phase: string; progress: Progress } | undefined;
  const set = await makeSet({ ...request.plan, files }, {
    signal,
    note: (text) => console.error(text),
    progress(phase, done, total, rows) {
      if (shown?.phase !== phase) {
        shown?.progress.clear();
        shown = { phase, progress: progressOf(total) };
      }
      shown.progress.update(done, rows, phase === "read" ? "rows read" : "rows sorted");
    },
  }).finally(() => shown?.progress.clear());
  const seconds = Math.max(0.001, (performance.now() - startedAt) / 1000);
  const { plan: { output, to, table }, stores } = request;
  const rate = Math.round(set.rows / seconds);
  console.log(
    `${output}: ${counted(set.rows, "row")} for ${counted(set.parts.length, "partition")}, ` +
      `${Math.round(set.bytes / 1e6)} MB, in ${seconds.toFixed(1)} s (${rate} rows/s)`,
  );
  console.log(howToLoad({ output, to, table, stores }));
}

async function check(args: readonly string[]): Promise<number> {
  const [dir, ...others] = args;
  if (dir === undefined || dir.startsWith("-") || others.length > 0) {
    console.error("Usage: pegasus bulk check DIR");
    return 2;
  }
  let progress: Progress | undefined;
  const set = await checkSet(dir, (rows, all) => {
    progress ??= progressOf(all);
    progress.update(rows, rows, "rows checked");
  }).finally(() => progress?.clear());
  const made = new Date(set.madeAt).toISOString();
  const ends = set.lastEnd === 0
    ? "none of them expires"
    : `${set.rows - set.endless} expire, the last at ${new Date(set.lastEnd * 1000).toISOString()}`;
  console.log(
    `${dir} is intact: ${counted(set.rows, "row")} for ` +
      `${counted(set.parts.length, "partition")}, built ${made}; ${ends}`,
  );
  return 0;
}
