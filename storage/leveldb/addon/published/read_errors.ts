// Gives the read errors of the published addon the fields that those of the built one have.

import { statSync } from "node:fs";
import { messageOf } from "../../../../src/base/errors.ts";
import { readVersion, tableFileName, tablesOf } from "../../level_manifest.ts";

function isTruncated(dir: string): boolean {
  try {
    return tablesOf(readVersion(dir)).some(({ number, bytes }) =>
      statSync(`${dir}/${tableFileName(number)}`).size < bytes
    );
  } catch {
    // The disk still fails, or a compaction has removed a file.
    return false;
  }
}

/** @param suspectAll Called if a read has failed in an unknown file. */
export function readError(dir: string, error: unknown, suspectAll: () => void): unknown {
  const message = messageOf(error);
  const [, file] = /^IO error: .*\/(\d+)\.ldb: /s.exec(message) ?? [];
  if (file !== undefined) return Object.assign(error as Error, { unreadableFile: Number(file) });
  // The addon does not continue a read that a failing page has cut short.
  if (message !== "Corruption: truncated block read" || isTruncated(dir)) return error;
  suspectAll();
  return Object.assign(new Error("IO error: a block was read only in part"), { code: "EIO" });
}
