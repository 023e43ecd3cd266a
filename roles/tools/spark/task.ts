// Performs one request of the Python adapter. Each step loads only its own modules, because Spark starts a process for every
// task. docs/internals/spark.md, "Task protocol".

import type { BackupSlice } from "./backup_source.ts";
import type { BuildJob, BuiltPart } from "./dataset_commit.ts";
import type { Schema } from "./input_rows.ts";
import type { LiveSlice } from "./live_source.ts";
import type { WriteJob } from "./live_writer.ts";
import { type GivenOptions, readOptions } from "./options.ts";
import { rowBatches } from "./output_rows.ts";

/** Must equal `_PROTOCOL` of the adapter. Raise both when a request or the layout of a shuffled block changes. */
const PROTOCOL = 1;

type Step =
  | { readonly step: "plan_read" | "abort" }
  | { readonly step: "read"; readonly slice: BackupSlice | LiveSlice }
  | { readonly step: "plan_write" | "begin"; readonly schema: Schema }
  | { readonly step: "write"; readonly job: WriteJob }
  | { readonly step: "route"; readonly job: BuildJob; readonly source: number }
  | { readonly step: "build"; readonly job: BuildJob }
  | { readonly step: "commit"; readonly job: BuildJob; readonly parts: readonly BuiltPart[] };

/** The first frame that the adapter sends. */
export type Request = Step & GivenOptions & { readonly protocol: number };

/**
 * Yields the output batches, and returns the result.
 *
 * @param workDir An empty directory, which the caller removes.
 */
export async function* runTask(
  request: Request,
  batches: AsyncIterable<Uint8Array>,
  workDir: string,
): AsyncGenerator<Uint8Array, unknown> {
  if (request.protocol !== PROTOCOL) {
    throw new Error(
      "pegasus_spark.py does not match this executable: install the same version on all hosts, " +
        'and run "pegasus spark adapter > pegasus_spark.py" again',
    );
  }
  const isBackup = ["stores", "store", "backup"].some((name) => name in request.options);
  switch (request.step) {
    case "plan_read":
      return isBackup
        ? (await import("./backup_source.ts")).planBackup(readOptions("backup", request))
        : (await import("./live_source.ts")).planScan(readOptions("scan", request));
    case "read": {
      const { slice } = request;
      if ("object" in slice) {
        const { readBackup } = await import("./backup_source.ts");
        return yield* rowBatches(readBackup(readOptions("backup", request), slice, workDir));
      }
      const { readLive } = await import("./live_source.ts");
      return yield* rowBatches(readLive(readOptions("scan", request), slice));
    }
    case "plan_write": {
      if (isBackup) throw new Error("To write to a repository, use pegasus_spark.build_dataset");
      const { planWrite } = await import("./live_writer.ts");
      return planWrite(readOptions("write", request), request.schema);
    }
    case "write": {
      const { writeLive } = await import("./live_writer.ts");
      return writeLive(readOptions("write", request), request.job, batches);
    }
  }
  const options = readOptions("build", request);
  const { abortBuild, beginBuild, commitBuild } = await import("./dataset_commit.ts");
  const { buildParts, routeRows } = await import("./dataset_tasks.ts");
  switch (request.step) {
    case "begin":
      return beginBuild(options, request.schema);
    case "route":
      return yield* routeRows(options, request.job, request.source, batches);
    case "build":
      return buildParts(options, request.job, batches, workDir);
    case "commit":
      return commitBuild(options, request.job, request.parts);
    case "abort":
      return abortBuild(options);
  }
}
