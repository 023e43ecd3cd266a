// Performs one request of the Python adapter. Each step loads only its own modules, because Spark starts a process for every
// task. docs/internals/spark.md, "Task protocol".

import type { BackupSlice } from "./backup_source.ts";
import type { BuildJob, BuiltPart } from "./dataset_commit.ts";
import type { LiveSlice } from "./live_source.ts";
import type { WriteJob } from "./live_writer.ts";
import { type Mapping, mappingOf, ROW_SCHEMA, type Schema } from "./mapping.ts";
import { type GivenOptions, type MappingOptions, readOptions } from "./options.ts";

/**
 * The values of the adapter's `_PROTOCOL` that this version serves. Raise it when a request or the layout of a shuffled block
 * changes. An adapter of protocol 1 sends no schema for a read.
 */
const PROTOCOLS = [1, 2];

type Step =
  | { readonly step: "abort" }
  | { readonly step: "plan_read"; readonly schema?: Schema }
  | { readonly step: "read"; readonly schema?: Schema; readonly slice: BackupSlice | LiveSlice }
  | { readonly step: "plan_write"; readonly schema: Schema; readonly isStream?: boolean }
  | { readonly step: "begin"; readonly schema: Schema }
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
  if (!PROTOCOLS.includes(request.protocol)) {
    throw new Error(
      "pegasus_spark.py does not match this executable: install the same version on all hosts, " +
        'and run "pegasus spark adapter > pegasus_spark.py" again',
    );
  }
  const isBackup = ["stores", "store", "backup"].some((name) => name in request.options);
  switch (request.step) {
    case "plan_read":
    case "read": {
      const slice = request.step === "read" ? request.slice : undefined;
      if (isBackup) {
        const { planBackup, readBackup } = await import("./backup_source.ts");
        const options = readOptions("backup", request);
        const mapping = readMapping(options, request.schema);
        if (slice === undefined) return planBackup(options, mapping);
        return yield* readBackup(options, mapping, slice as BackupSlice, workDir);
      }
      const { planScan, readLive } = await import("./live_source.ts");
      const options = readOptions("scan", request);
      const mapping = readMapping(options, request.schema);
      if (slice === undefined) return planScan(options, mapping);
      return yield* readLive(options, mapping, slice as LiveSlice);
    }
    case "plan_write": {
      if (isBackup) throw new Error("To write to a repository, use pegasus_spark.build_dataset");
      const { planWrite } = await import("./live_writer.ts");
      return planWrite(readOptions("write", request), request.schema, request.isStream ?? false);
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

function readMapping(options: MappingOptions, schema: Schema | undefined): Mapping {
  if (schema !== undefined || options.key === "") {
    return mappingOf(schema ?? ROW_SCHEMA, options, "read");
  }
  throw new Error(
    'A read with the option "key" requires a schema, because a table stores no types: call ' +
      `schema("${
        options.key.split(",")[0]
      } string, ...") before load(), or set the option "schema"`,
  );
}
