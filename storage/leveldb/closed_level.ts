// Point reads from the SST files of a LevelDB that is not open and has nothing in its log. They are far slower than LevelDB's
// own, and bridge the time until an idle database is open again. docs/internals/storage.md, "Idle databases".

import { compareBytes, equalBytes } from "../../src/base/bytes.ts";
import { type ClosedDatabase, EngineError } from "../engine/engine.ts";
import {
  type LevelTable,
  readVersion,
  tableFileName,
  tablesOf,
  userKey,
} from "./level_manifest.ts";
import { type Version, versionsInTable } from "./level_versions.ts";
import type { RowCheck } from "./row_checksum.ts";

/** While a database opens or closes, it replaces its manifest and may compact, so a file can vanish under a reader. */
const ATTEMPTS_MAX = 5;

/** See the file comment. */
export class ClosedLevel implements ClosedDatabase {
  readonly #dir: string;
  readonly #check: RowCheck;
  readonly #guard: Pick<ClosedDatabase, "damage">;
  /** A compaction does not change the rows, so an outdated list gives the right result for as long as its files exist. */
  #tables: readonly LevelTable[] | undefined;

  constructor(dir: string, check: RowCheck, guard: Pick<ClosedDatabase, "damage">) {
    this.#dir = dir;
    this.#check = check;
    this.#guard = guard;
  }

  get damage(): string | undefined {
    return this.#check.damage ?? this.#guard.damage;
  }

  get isUnsealed(): boolean {
    return !this.#check.hasChecksums;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    const stored = this.#retrying(() => {
      this.#tables ??= tablesOf(readVersion(this.#dir));
      return newestStored(this.#dir, this.#tables, key, "Cannot read a row");
    });
    return this.#check.open(key, stored);
  }

  tableFiles(): string[] {
    const { tables } = this.#retrying(() => readVersion(this.#dir));
    return [...tables.keys()].map((number) => `${this.#dir}/${tableFileName(number)}`);
  }

  #retrying<T>(read: () => T): T {
    for (let attempt = 1;; attempt++) {
      try {
        return read();
      } catch (error) {
        this.#tables = undefined;
        if (attempt === ATTEMPTS_MAX) throw this.#check.failed("Cannot read a database", error);
      }
    }
  }
}

/**
 * The newest value of a key in these SST files, as LevelDB stores it; `undefined` if it is absent or deleted.
 *
 * @param what Begins the message of an error.
 * @throws {EngineError} `corruption` if a file that may have the key is missing or corrupt.
 */
export function newestStored(
  dir: string,
  tables: readonly LevelTable[],
  key: Uint8Array,
  what: string,
): Uint8Array | undefined {
  const corrupt = (place: string): never => {
    throw new EngineError("corruption", `${what} in "${dir}": ${place}`);
  };
  const compare = (bound: Uint8Array): number => compareBytes(userKey(bound), key);
  let newest: Version | undefined;
  for (const { number, smallest, largest } of tables) {
    if (compare(smallest) > 0 || compare(largest) < 0) continue;
    const [found] = versionsInTable(`${dir}/${tableFileName(number)}`, key, corrupt);
    if (found === undefined || !equalBytes(found.key, key)) continue;
    if (found.sequence > (newest?.sequence ?? -1)) newest = found;
  }
  return newest?.stored;
}
