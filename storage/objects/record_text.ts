// Records of a store of backups as text: one line of JSON, then one line with its SHA-256. People can read it, `sha256sum`
// can check it, and a bit that flipped is noticed. docs/internals/backup-format.md, "Objects".

import { createHash } from "node:crypto";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { BACKUP_VERSION, TAIL_PIECES, type Versioned } from "../../src/schema/backup_records.ts";
import { checkName, StoreProblem } from "./object_store.ts";

/** Things that records may require and this program knows. */
const KNOWN: ReadonlySet<string> = new Set([TAIL_PIECES]);

/** SHA-256 in hex, as objects are declared and named. */
export function sha256Hex(body: Uint8Array): string {
  return createHash("sha256").update(body).digest("hex");
}

/** Checks the arguments of a put, because not every store does. @throws {StoreProblem} `wrong` */
export function checkPut(name: string, body: Uint8Array, sha256: string): void {
  checkName(name);
  if (sha256Hex(body) === sha256) return;
  throw new StoreProblem("wrong", `The content of "${name}" does not match what was declared`);
}

/** A record as it is stored. */
export function recordText(record: Versioned): Uint8Array {
  const line = JSON.stringify(record);
  return utf8(`${line}\n${sha256Hex(utf8(line))}\n`);
}

/**
 * A record as it was stored.
 *
 * @param object Its name, for errors.
 * @throws {StoreProblem} `wrong`: it is damaged, or needs a newer program.
 */
export function readRecord<T extends Versioned>(text: Uint8Array, object: string): T {
  const [line = "", sum = ""] = fromUtf8(text).split("\n");
  if (sha256Hex(utf8(line)) !== sum) {
    throw new StoreProblem("wrong", `"${object}" is corrupt: checksum mismatch`);
  }
  const record = JSON.parse(line) as T;
  const unknown = record.requires.filter((name) => !KNOWN.has(name));
  if (record.version > BACKUP_VERSION || unknown.length > 0) {
    const what = [`version ${record.version}`, ...unknown].join(", ");
    throw new StoreProblem(
      "wrong",
      `"${object}" requires a newer version of this program (${what})`,
    );
  }
  return record;
}
