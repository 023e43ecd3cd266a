// A file of rows on its way into a set: each row as the engine will store it, given to its partition. docs/develop/bulk-load.md

import { HASH_KEY_BYTES_MAX, partitionIndexOf } from "../../../src/schema/key_format.ts";
import { sizeProblem, TRANSACTION_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";
import type { FileRecord, FileRow, PlacedFile } from "../../rows/fields.ts";
import { placedFile } from "../../rows/input_files.ts";
import { openRows, type ReadOptions } from "../../rows/read_rows.ts";
import { openSource } from "./places.ts";
import { linesIn, type Share } from "./shares.ts";
import type { RowSink, SpillWriter } from "./spill.ts";
import {
  type FileRowOptions,
  rowFromFile,
} from "../../../src/redis/evaluator/key_rows/file_rows.ts";
import { expiryOf } from "../../rows/expiry.ts";

/** A share with its number in the set's making. */
export interface InputShare extends Share {
  readonly number: number;
}

/** What is the same for all rows. */
export interface RowPlan {
  readonly partitions: number;
  /** Life of rows that say nothing of it, in seconds; 0 = for ever. */
  readonly ttl: number;
  /** Unix microseconds; lives count from here. */
  readonly madeAtUs: number;
  readonly read: ReadOptions;
  /** Present if the dataset is for a Redis table. */
  readonly redis?: Pick<FileRowOptions, "layout" | "database"> | undefined;
}

/** What was found in a file. */
export interface TakenFile {
  readonly rows: number;
  readonly unit: "line" | "row";
  readonly notes: readonly string[];
  /** The first bad records; then the rest of the file was not read. */
  readonly problems: readonly { readonly line: number; readonly problem: string }[];
}

/** So many bad records tell enough about a file. */
const PROBLEMS_MAX = 10;
/** Rows between two words about progress. */
const REPORT_ROWS = 8192;

/** Takes rows of files, with their ends. */
export class Intake {
  readonly #plan: RowPlan;
  readonly #spill: SpillWriter;

  constructor(plan: RowPlan, spill: SpillWriter) {
    this.#plan = plan;
    this.#spill = spill;
  }

  /** @throws {Error} If the file cannot be read to its end */
  async take(
    input: InputShare,
    onProgress: (bytes: number, rows: number) => void,
  ): Promise<TakenFile> {
    let position = 0;
    const count = (bytes: Uint8Array) => {
      position = Math.min(input.size, position + bytes.length);
      return bytes;
    };
    const stored = input.from === undefined
      ? placedFile(input.path, input.size)
      : openSource(input);
    const file: PlacedFile = {
      size: input.size,
      read: async (offset, length) => count(await stored.read(offset, length)),
    };
    // Nothing else waits for this thread: reading in turns of the event loop took as long again as the rows.
    const chunks = async function* () {
      for await (const chunk of linesIn(input)) yield count(chunk);
    };
    const { batches, notes, unit } = await openRows(
      chunks(),
      { ...this.#plan.read, share: input, folderColumns: input.columns },
      file,
    );
    // Verifying the checksum of a Parquet file is no progress.
    if (unit === "row") position = 0;
    const problems: { line: number; problem: string }[] = [];
    let rows = 0;
    const take = (record: FileRecord) => {
      let { problem } = record;
      for (const row of record.rows) {
        problem ||= addRow(this.#spill, this.#plan, row, input.number, record.line);
        if (++rows % REPORT_ROWS === 0) onProgress(position, REPORT_ROWS);
      }
      if (problem !== "") problems.push({ line: record.line, problem });
    };
    for await (const records of batches) {
      records.forEach(take);
      if (problems.length >= PROBLEMS_MAX) break;
    }
    problems.splice(PROBLEMS_MAX);
    onProgress(input.size, rows % REPORT_ROWS);
    // As an export that failed leaves it. Jobs write such files, too, and then it is no matter.
    const isEmpty = rows === 0 && problems.length === 0 && input.count === 1;
    const told = isEmpty ? [...notes, "The file has no rows"] : notes;
    return { rows, unit, notes: told, problems };
  }
}

/** Checks a row, determines its expiry time and passes it to its partition. @returns What is wrong with it, or "" */
export function addRow(
  sink: RowSink,
  plan: Omit<RowPlan, "read">,
  given: FileRow,
  file: number,
  row: number,
): string {
  const nowMs = plan.madeAtUs / 1000;
  const defaultExpireTs = expiryOf({ ttl: plan.ttl, expiresAt: 0 }, nowMs);
  const own = expiryOf(given, nowMs);
  const converted = plan.redis &&
    rowFromFile({ ...given, expireTs: own }, { ...plan.redis, nowMs, defaultExpireTs });
  if (typeof converted === "string") return converted;
  const { hashKey, sortKey, value } = converted ?? given;
  const expireTs = converted?.expireTs ?? (own || defaultExpireTs);
  const { version = 0 } = given;
  if (hashKey.length > HASH_KEY_BYTES_MAX) {
    return `The hash key has ${hashKey.length} bytes, at most ${HASH_KEY_BYTES_MAX} are allowed`;
  }
  const problem = sizeProblem(
    hashKey.length + sortKey.length + value.length,
    plan.redis && TRANSACTION_BYTES_MAX,
  );
  if (problem !== undefined) {
    return plan.redis ? problem : `${problem}. If the dataset is for a Redis table, add --redis`;
  }
  const partition = partitionIndexOf(hashKey, sortKey, plan.partitions);
  const timestampUs = plan.madeAtUs;
  const stored = { hashKey, sortKey, value, expireTs, timestampUs, file, row, version };
  sink.add(partition, stored);
  return "";
}
