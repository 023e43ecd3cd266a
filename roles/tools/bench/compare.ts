// Two result files side by side.

import { messageOf } from "../../../src/base/errors.ts";
import { fileProblem } from "../../process/file_problem.ts";
import { ratiosOf, renderComparison, type Report } from "./report.ts";
import { readText } from "../../process/saved_text.ts";

/** The files of `--compare`, or nothing if they are not two. */
export function comparedFiles(flag: string): readonly [string, string] | undefined {
  const [before, after, ...more] = flag.split(",").map((file) => file.trim());
  return before && after && more.length === 0 ? [before, after] : undefined;
}

/**
 * The second result beside the first, for people or as JSON.
 *
 * @throws {Error} If one of the files is no result; it is named.
 */
export function compare(files: readonly [string, string], asJson: boolean): string {
  const [before, after] = [readResult(files[0]), readResult(files[1])];
  if (!asJson) return renderComparison(before, after);
  return JSON.stringify({ before, after, ratio: ratiosOf(after, before) });
}

/** What a comparison needs of a result. */
const TEXTS = ["target", "workload"];
const LATENCIES = ["p50", "p90", "p99", "p999", "max"].map((key) => `latency.${key}`);
const NUMBERS = ["throughput", "errors", ...LATENCIES];

function readResult(file: string): Report {
  let text: string;
  try {
    text = readText(file);
  } catch (error) {
    throw fileProblem("read", `the result "${file}"`, error);
  }
  const unusable = (reason: string) =>
    new Error(`"${file}" is not a benchmark result written by --out: ${reason}`);
  let result: unknown;
  try {
    result = JSON.parse(text);
  } catch (error) {
    throw unusable(messageOf(error));
  }
  const noText = TEXTS.find((path) => typeof valueAt(result, path) !== "string");
  if (noText !== undefined) throw unusable(`expected a string as "${noText}"`);
  const noNumber = NUMBERS.find((path) => typeof valueAt(result, path) !== "number");
  if (noNumber !== undefined) throw unusable(`expected a number as "${noNumber}"`);
  return result as Report;
}

function valueAt(value: unknown, path: string): unknown {
  return path.split(".").reduce<unknown>(
    (inner, key) => (inner as Record<string, unknown> | null | undefined)?.[key],
    value,
  );
}
