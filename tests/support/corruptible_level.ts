// A real LevelDB database with one SST file, in which tests flip bits.

import { utf8 } from "../../src/base/bytes.ts";
import { encodeKey } from "../../src/schema/key_format.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { appliedOp, formatOp } from "../../storage/rows/apply.ts";
import { randomBytes, seeded } from "./seed.ts";

export const keyOf = (row: number) => encodeKey(utf8("h"), utf8(`${1000 + row} is row ${row}.`));

/** Changes a file in place, as a disk would. */
export function flip(path: string, at: number, bit = 0): void {
  const byte = Deno.readFileSync(path)[at] ^ (1 << bit);
  using file = Deno.openSync(path, { write: true });
  file.seekSync(at, Deno.SeekMode.Start);
  file.writeSync(Uint8Array.of(byte));
}

/** Flips the lowest bit of the byte after a text, if the file has it. After a key, that turns the row into a tombstone. */
export function flipAfter(path: string, text: string, offset = 0): boolean {
  const at = new TextDecoder("latin1").decode(Deno.readFileSync(path)).indexOf(text);
  if (at >= 0) flip(path, at + text.length + offset);
  return at >= 0;
}

export class CorruptibleLevel {
  dir;
  engine;
  /** The SST file that has the rows at first. */
  path;
  #compression;

  static async create({ dir = Deno.makeTempDirSync(), valueBytes = 20, compression = false } = {}) {
    const level = new CorruptibleLevel();
    level.dir = dir;
    level.#compression = compression;
    await level.reopen();
    const value = randomBytes(seeded("value"), valueBytes);
    const rows = Array.from({ length: 200 }, (_, i) => ({ key: keyOf(i), value }));
    await level.engine.write(WriteBatch.from([formatOp(), appliedOp(7), ...rows]));
    await level.engine.flush();
    [level.path] = level.engine.tableFiles();
    return level;
  }

  async reopen() {
    await this.engine?.close();
    this.engine = await openLevelEngine(this.dir, {
      compression: this.#compression,
      cacheBytes: 0,
    });
  }

  /** Corrupts a row so that no row checksum shows it. @param offset From the end of its key. */
  hide(row: number, offset = 0) {
    if (!flipAfter(this.path, `is row ${row}.`, offset)) throw new Error(`No row ${row}`);
  }

  compact() {
    return this.engine.compact(Uint8Array.of(0, 0), Uint8Array.of(0xff));
  }

  get links() {
    return [...Deno.readDirSync(this.dir)].map(({ name }) => `${this.dir}/${name}`)
      .filter((path) => path.endsWith(".link")).sort();
  }

  async [Symbol.asyncDispose]() {
    await this.engine.close();
    Deno.removeSync(this.dir, { recursive: true });
  }
}
