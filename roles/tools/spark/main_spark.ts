// `pegasus spark`: prints the PySpark adapter, and runs the tasks that the adapter starts.

import { EMPTY, fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { refuseWords, runCommand, UsageError } from "../../process/command_line.ts";
import { readFrame, readFrames, writeFrame } from "./frames.ts";
import { type Request, runTask } from "./task.ts";

const USAGE = [
  "Reads and writes tables, backups and bulk-load datasets from Apache Spark (docs/develop/spark.md).",
  "",
  "Usage: pegasus spark adapter > pegasus_spark.py    print the Python module for PySpark 4.1",
  "       pegasus spark task                          run one task; only that module uses this",
].join("\n");

const PARENT_CHECK_MS = 500;

/** Runs the command. @returns The exit code */
export function runSpark(args: readonly string[]): Promise<number> {
  return runCommand(USAGE, {}, args, async (_, [command, ...others]) => {
    refuseWords(others);
    if (command === "adapter") {
      console.log(Deno.readTextFileSync(new URL("./pegasus_spark.py", import.meta.url)).trimEnd());
    } else if (command === "task" && !Deno.stdin.isTerminal()) await serveTask();
    else throw new UsageError(USAGE);
  });
}

async function serveTask(): Promise<void> {
  const parent = Deno.ppid;
  const request: Request & { readonly workDir: string } = JSON.parse(
    fromUtf8(await readFrame(Deno.stdin)),
  );
  const removeWorkDir = (): void => Deno.removeSync(request.workDir, { recursive: true });
  // Spark kills the Python worker of a canceled task, which can then neither stop this process nor clean up after it.
  const watch = setInterval(() => {
    if (Deno.ppid === parent) return;
    try {
      removeWorkDir();
    } finally {
      Deno.exit(1);
    }
  }, PARENT_CHECK_MS);
  try {
    const task = runTask(request, readFrames(Deno.stdin), request.workDir);
    let next = await task.next();
    for (; !next.done; next = await task.next()) await writeFrame(Deno.stdout, next.value);
    await writeFrame(Deno.stdout, EMPTY);
    await writeFrame(Deno.stdout, utf8(JSON.stringify(next.value ?? null)));
  } finally {
    clearInterval(watch);
    removeWorkDir();
  }
}
