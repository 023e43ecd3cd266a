// The part of an import that concerns Redis keys. Invariant: a key is written only after all of its rows have been read and
// agree with each other, so a truncated or edited file cannot corrupt the table.

import { counted } from "../../../src/base/format.ts";
import { type Unit, UnsortedGrouper } from "../../../src/redis/evaluator/key_rows/grouping.ts";
import { repaired } from "../../../src/redis/evaluator/key_rows/repair.ts";
import { type FullRow, StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import type { FileRecord } from "../../rows/fields.ts";
import type { Context } from "../context.ts";
import { showKey, warnOfInternalKey } from "./key_report.ts";
import { KeyWriter } from "./key_writer.ts";
import { RowSpill } from "./row_spill.ts";
import { isInternal } from "../../../src/redis/evaluator/key_rows/names.ts";
import { rowFromFile } from "../../../src/redis/evaluator/key_rows/file_rows.ts";
import { expiryOf } from "../../rows/expiry.ts";
import { storedTable } from "./key_reader.ts";

/** The counters of an import. */
export interface ImportTally {
  /** Rows that had expired. */
  ended: number;
  /** The file that is being read, if there are several. */
  readonly file: string;
  succeed(line: number, rows: number): void;
  fail(line: number, problem: string, file?: string): void;
  failWrite(line: number, error: unknown, file?: string): void;
}

export interface KeyImportOptions {
  readonly layout: RedisLayout;
  readonly concurrency: number;
  /** Seconds, for keys without a TTL; 0 = none. */
  readonly defaultTtl: number;
  /** If present, the records are the names and values of strings in this database, and not stored rows. */
  readonly database: number | undefined;
  readonly repairs: boolean;
  /** Whether to store a row without a sort key although Redis clients would not find it. */
  readonly keepsHashKeys: boolean;
}

const UNREACHABLE = "Redis clients would not find this hash key: add --database 0 if it is the " +
  "name of a Redis string, or --stored if the row belongs to another client";

type PlacedRow = FullRow & { readonly file: string; readonly line: number };

/**
 * Groups imported rows into Redis keys, and writes each complete key. One instance handles all files of a directory, because the
 * rows of a key may be spread over them.
 */
export class KeyImport implements Disposable {
  /** The keys that were written. */
  keys = 0;
  readonly #context: Context;
  readonly #tally: ImportTally;
  readonly #options: KeyImportOptions;
  readonly #grouper: UnsortedGrouper;
  readonly #ready: Unit[] = [];
  readonly #spill = new RowSpill();

  constructor(context: Context, tally: ImportTally, options: KeyImportOptions) {
    this.#context = context;
    this.#tally = tally;
    this.#options = options;
    this.#grouper = new UnsortedGrouper(
      options.layout,
      (unit) => this.#ready.push(unit),
      (rows) => this.#spill.limit(rows),
    );
  }

  [Symbol.dispose](): void {
    this.#spill[Symbol.dispose]();
  }

  /** Writes the keys that these records complete. @returns The records that are not a part of a Redis key. */
  async take(records: readonly FileRecord[]): Promise<FileRecord[]> {
    const nowMs = this.#context.table.now();
    const defaultExpireTs = expiryOf({ ttl: this.#options.defaultTtl, expiresAt: 0 }, nowMs);
    const options = { ...this.#options, nowMs, defaultExpireTs };
    const others = records.filter(({ rows: [first], line }) => {
      if (first === undefined) return true;
      const stored = rowFromFile({ ...first, expireTs: expiryOf(first, nowMs) }, options);
      if (typeof stored === "string") {
        this.#tally.fail(line, stored);
        return false;
      }
      const row: PlacedRow = { ...stored, line, file: this.#tally.file };
      this.#grouper.add(row);
      if (this.#ready.at(-1) !== row) return false;
      if (row.sortKey.length > 0 || this.#options.keepsHashKeys) return true;
      this.#tally.fail(line, UNREACHABLE);
      return false;
    });
    await this.#flush(this.#options.repairs);
    return others;
  }

  /** @param isComplete All input was read. Otherwise the missing rows of a key may exist, so it is not repaired. */
  async finish(isComplete: boolean): Promise<void> {
    const orphans = this.#grouper.end();
    await this.#flush(this.#options.repairs && isComplete);
    if (orphans > 0) {
      this.#context.warn(
        `Ignored ${
          counted(orphans, "row")
        } of Redis collections without a first row, as deleted keys leave them`,
      );
    }
  }

  async #flush(repairs: boolean): Promise<void> {
    const [context, tally] = [this.#context, this.#tally];
    const [cluster, table] = [context.cluster, storedTable(context)];
    const whole: { readonly key: StoredKey; readonly place: PlacedRow }[] = [];
    const keys = this.#ready.splice(0).filter((unit) => unit instanceof StoredKey);
    for (const unit of keys) {
      const place = unit.row as PlacedRow;
      if (!unit.existsAt(table.now())) {
        tally.ended += unit.rows;
        continue;
      }
      const { problem } = unit;
      const key = problem !== undefined && repairs ? repaired(unit) : unit;
      if (key === undefined || key.problem !== undefined) {
        const hint = repairs ? "" : "; --repair imports the elements that the file has";
        tally.fail(
          place.line,
          `${showKey(context, unit)} was not imported: ${problem}${hint}`,
          place.file,
        );
        continue;
      }
      if (key !== unit) context.warn(`${showKey(context, unit)} was repaired: ${problem}`);
      whole.push({ key, place });
    }
    const { layout, concurrency } = this.#options;
    const writer = new KeyWriter(cluster, table, layout);
    const outcomes = await writer.write(whole.map(({ key }) => key), { concurrency });
    for (const { members } of keys) this.#spill.release(members);
    for (const [i, outcome] of outcomes.entries()) {
      const { key, place: { line, file } } = whole[i]!;
      if (outcome === "existed") warnOfInternalKey(context, key);
      else if (outcome !== "written") tally.failWrite(line, outcome.error, file);
      else {
        tally.succeed(file === tally.file ? line : 0, key.rows);
        if (!isInternal(key.name)) this.keys++;
      }
    }
  }
}
