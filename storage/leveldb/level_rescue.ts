// All rows of a damaged LevelDB that can still be read, without LevelDB. It does not open a database with a damaged
// index, ends the process at some damages, and its own repair gives up a whole table for one bit of its index and lets
// wrong bytes pass. Here every block and every row is proven by its checksum, and nothing is written. Only the newest
// version of a row counts; where that was in a block that is gone, the one before it is seen again, or none.

import { readdirSync, readFileSync } from "node:fs";
import { compareBytes, equalBytes, toHex } from "../../src/base/bytes.ts";
import { EngineError, type Entry, FORMAT_KEY, META_KEY_PREFIX } from "../engine/engine.ts";
import { readPages } from "../fs/broken_pages.ts";
import { RestoredVersions } from "../engine/restore_time.ts";
import { corruptionIn } from "./level_tables.ts";
import { compactedLinks } from "./table_links.ts";
import { takeInventory } from "./level_inventory.ts";
import { type Report, type Version, versionsInLog, versionsInTable } from "./level_versions.ts";
import { RowCheck } from "./row_checksum.ts";

/** Versions in the order of their keys. */
interface Source {
  readonly first: Uint8Array;
  readonly open: () => Iterator<Version>;
}

/** A source that is being read. */
interface Reader {
  readonly rest: Iterator<Version>;
  next: Version;
}

/** See the file comment. */
export class LevelRescue {
  /** Every place that could not be read so far, in words. Keys stand there in hexadecimal, as stored. */
  readonly damage = new Set<string>();
  /** The replica's own rows, by key in hexadecimal. */
  readonly #own: ReadonlyMap<string, Uint8Array>;
  readonly #dir: string;
  readonly #tables: readonly string[];
  readonly #logs: readonly Version[][];
  readonly #check: RowCheck;

  /** @throws If the directory cannot be read. */
  constructor(dir: string) {
    this.#dir = dir;
    const names = readdirSync(dir);
    const { tables, problem } = takeInventory(dir);
    if (problem !== "") this.#report(`${problem}: all SST files are read, including obsolete ones`);
    this.#tables = tables;
    for (const link of compactedLinks(names, new Set(tables.map((name) => parseInt(name))))) {
      this.#verifyCompacted(link);
    }
    this.#logs = names.filter((name) => name.endsWith(".log"))
      .map((name) => versionsInLog(`${dir}/${name}`, this.#report));
    // Whether rows have checksums is told by one of them, as in level_engine.ts.
    const own = [...this.#versions(META_KEY_PREFIX)];
    const format = own.find(({ key }) => equalBytes(key, FORMAT_KEY))?.stored;
    this.#check = new RowCheck(format?.length !== 1);
    this.#own = new Map(this.#proven(own).map(([key, value]) => [toHex(key), value]));
    this.#check.restored = RestoredVersions.of(this);
  }

  #verifyCompacted(link: string): void {
    try {
      const reason = corruptionIn(readFileSync(`${this.#dir}/${link}`));
      if (reason !== undefined) this.#report(`Compacted SST file ${link}: ${reason}`);
    } catch (error) {
      // A running server removes the link when it has verified the file.
      if ((error as { code?: unknown }).code === "ENOENT") return;
      this.#report(`Compacted SST file ${link}: ${String(error)}`);
    }
  }

  /** A row of the replica itself. */
  get(key: Uint8Array): Uint8Array | undefined {
    return this.#own.get(toHex(key));
  }

  /** Rows from a key on, in order. */
  *rows(from: Uint8Array): Generator<Entry, void> {
    for (const version of this.#versions(from)) yield* this.#proven([version]);
  }

  #proven(versions: readonly Version[]): Entry[] {
    return versions.flatMap(({ key, stored }): Entry[] => {
      try {
        return stored === undefined ? [] : [[key, this.#check.open(key, stored)!]];
      } catch (error) {
        if (!(error instanceof EngineError)) throw error;
        this.#report(`Row ${toHex(key)}: wrong checksum`);
        return [];
      }
    });
  }

  readonly #report: Report = (place) => void this.damage.add(place);

  /** The newest version of each row. Tables are open only while their keys are at hand. */
  *#versions(from: Uint8Array): Generator<Version, void> {
    const waiting = this.#sources(from).sort((a, b) => compareBytes(b.first, a.first));
    let readers: Reader[] = [];
    for (;;) {
      let newest: Version | undefined;
      for (const { next } of readers) if (comesFirst(next, newest)) newest = next;
      const source = waiting.at(-1);
      if (source !== undefined && !(newest && compareBytes(newest.key, source.first) < 0)) {
        waiting.pop();
        const rest = source.open();
        readers.push({ rest, next: rest.next().value! });
        continue;
      }
      if (newest === undefined) return;
      yield newest;
      const { key } = newest;
      readers = readers.filter((reader) => goBehind(reader, key));
    }
  }

  #sources(from: Uint8Array): Source[] {
    const sources: Source[] = [];
    for (const versions of this.#logs) {
      const rest = versions.filter(({ key }) => compareBytes(key, from) >= 0);
      if (rest.length > 0) sources.push({ first: rest[0]!.key, open: () => rest.values() });
    }
    for (const name of this.#tables) {
      const open = () => versionsInTable(`${this.#dir}/${name}`, from, this.#report, readPages);
      const look = open();
      const { value } = look.next();
      look.return();
      if (value !== undefined) sources.push({ first: value.key, open });
    }
    return sources;
  }
}

function comesFirst(version: Version, other: Version | undefined): boolean {
  if (other === undefined) return true;
  const order = compareBytes(version.key, other.key);
  return order < 0 || (order === 0 && version.sequence > other.sequence);
}

/** @returns False at the end. */
function goBehind(reader: Reader, key: Uint8Array): boolean {
  while (equalBytes(reader.next.key, key)) {
    const { value, done } = reader.rest.next();
    if (done === true) return false;
    reader.next = value;
  }
  return true;
}
