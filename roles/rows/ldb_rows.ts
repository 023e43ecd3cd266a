// Rows of a replica of Apache Pegasus as `ldb --hex scan` prints them, the program that comes with RocksDB: it opens
// checkpoints and backups, whatever version and compression wrote their files. A line is "0xKEY : 0xVALUE", both as they are
// stored. docs/migrate/from-apache-pegasus.md, "By files".

import { fromHex } from "../../src/base/bytes.ts";
import { decodeKey } from "../../src/schema/key_format.ts";
import { decodeValue, EPOCH_2016_SECONDS, expireTsOf } from "../../src/schema/value_format.ts";
import type { FileRecord } from "./fields.ts";
import { linesOf, type TextSource } from "./text_source.ts";

const LINE = /^0x([0-9A-Fa-f]*) (?::|==>) 0x([0-9A-Fa-f]*)$/;

/** Whether a file begins so. */
export function looksLikeLdb(begin: string): boolean {
  return /^0x(?:[0-9A-Fa-f]{2})* (?::|==>) 0x/.test(begin);
}

/** Every line as a record. */
export async function* ldbRecords(
  source: TextSource,
): AsyncGenerator<readonly FileRecord[], void> {
  let line = 0;
  let version: 0 | 1 | 2 | undefined;
  for await (const lines of linesOf(source)) {
    const cells = lines.map(({ text, problem }) => problem !== "" ? problem : cellsOf(text));
    version ??= versionOf(cells);
    const known = version ?? 1;
    yield cells.flatMap((one) => {
      line++;
      return typeof one === "string"
        ? [{ line, rows: [], problem: one }]
        : one === undefined
        ? []
        : recordOf(line, one, known);
    });
  }
}

interface Cells {
  readonly key: Uint8Array;
  readonly stored: Uint8Array;
}

/** @returns What is wrong with the line; or `undefined`: it has no row. */
function cellsOf(text: string): Cells | string | undefined {
  const [, keyText = "", valueText = ""] = LINE.exec(text) ?? [];
  const [key, stored] = [fromHex(keyText), fromHex(valueText)];
  if (!LINE.test(text) || key === undefined || stored === undefined) {
    // How many keys there were, and an empty last line.
    if (text === "" || /^Keys in range: /.test(text)) return undefined;
    return "Expected 0xKEY : 0xVALUE, as ldb --hex scan prints rows";
  }
  // A server there writes an empty row when it has nothing to write.
  return key.length === 0 ? undefined : { key, stored };
}

/** Bounds of the moment in a value, Unix microseconds: expiry times begin in 2016. */
const WRITTEN_MIN_US = EPOCH_2016_SECONDS * 1_000_000;
const DAY_MS = 86_400_000;

/** What stands where version 1 has the moment of the write; a bulk load there leaves it 0. */
function momentOf(stored: Uint8Array, version: 1 | 2): "none" | "zero" | "some" {
  const value = decodeValue(stored, version);
  if (value === undefined) return "none";
  const { timestampUs, clusterId } = value;
  if (timestampUs === 0 && clusterId === 0) return "zero";
  const isMoment = timestampUs >= WRITTEN_MIN_US && timestampUs <= (Date.now() + DAY_MS) * 1000;
  return isMoment ? "some" : "none";
}

/**
 * Values of a replica have one version, which its first rows show: tables that were made before Apache Pegasus 2.0 keep 0,
 * without the moment of the write. The wrong one would cut every value, or add to it.
 */
function versionOf(cells: readonly (Cells | string | undefined)[]): 0 | 1 | 2 | undefined {
  const rows = cells.filter((one) => typeof one === "object")
    .filter(({ key, stored }) => decodeKey(key) !== undefined && stored.length >= 4);
  if (rows.length === 0) return undefined;
  const isTagged = ({ stored }: Cells) => stored[0] === 0x82 && momentOf(stored, 2) !== "none";
  if (rows.every(isTagged)) return 2;
  const moments = rows.map(({ stored }) => momentOf(stored, 1));
  const without = moments.filter((one) => one === "none").length;
  return without > moments.length / 2 ? 0 : 1;
}

function recordOf(line: number, { key, stored }: Cells, version: 0 | 1 | 2): FileRecord {
  const row = decodeKey(key);
  // Any bytes can follow the expiry in version 0, also those that look like a later version.
  const value = version === 0 && stored.length >= 4
    ? { expireTs: expireTsOf(stored), userData: stored.subarray(4) }
    : decodeValue(stored, version);
  if (row === undefined || value === undefined) {
    const problem = "Not an Apache Pegasus row: the key or value has an invalid format";
    return { line, rows: [], problem };
  }
  if (version !== 0 && momentOf(stored, version) === "none") {
    const problem = "The value has no write timestamp, unlike those of the preceding rows";
    return { line, rows: [], problem };
  }
  const { expireTs, userData } = value;
  const expiresAt = expireTs === 0 ? 0 : expireTs + EPOCH_2016_SECONDS;
  return { line, rows: [{ ...row, value: userData, ttl: 0, expiresAt }], problem: "" };
}
