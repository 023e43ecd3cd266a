// Reads an RDB file, or a DUMP payload, key by key and part by part. The values are decoded by the code of RESTORE.

import { concatBytes, EMPTY, latin } from "../../../src/base/bytes.ts";
import { redisCrc64 } from "../../../src/base/crc.ts";
import { Refusal } from "../../../src/redis/evaluator/values/reply.ts";
import { DumpReader } from "../../../src/redis/evaluator/commands/dump/dump_reader.ts";
import {
  decodeLibraries,
  FOOTER_BYTES,
} from "../../../src/redis/evaluator/commands/dump/payload.ts";
import {
  MODULE_TYPE,
  readValue,
  VALKEY_VERSION_MIN,
  type ValuePart,
} from "../../../src/redis/evaluator/commands/dump/value_parts.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";
import type { ByteFile } from "../../process/spool.ts";

/** The last part of a value that cannot be moved. */
export interface Unmovable {
  readonly type: "unmovable";
  readonly reason: string;
}

export type Part = ValuePart | Unmovable;

export interface KeyValue {
  readonly db: number;
  readonly key: Uint8Array;
  /** Unix ms; 0 = never. */
  readonly expireMs: number;
  /** Empty if the key does not exist. The parts of a file must be consumed before its next key. */
  readonly parts: Iterable<Part>;
}

/** A packed node is a little larger than its one large element. */
const STRING_BYTES_MAX = REDIS_VALUE_BYTES_MAX + 4096;
const WINDOW_BYTES = 256 * 1024;
const HEADER_BYTES = 9;
const CHECKSUM_BYTES = 8;
const CHECKSUM_VERSION_MIN = 5;
const ARRAY_TYPE = 28;

/** Lower bytes are the types of values, except for two records of Redis Enterprise. */
const OPCODE_MIN = 128;
const OPCODE = {
  enterpriseLru: 107,
  enterpriseSlot: 121,
  slotInfo: 244,
  library: 245,
  moduleData: 247,
  idle: 248,
  frequency: 249,
  property: 250,
  sizes: 251,
  expireMs: 252,
  expireSeconds: 253,
  select: 254,
  end: 255,
} as const;

/** A reader over a window of a file. It has no limit on the size of a value, and skips elements that no gateway accepts. */
class FileReader extends DumpReader {
  /** The length of the last string that was skipped; 0 = none. */
  skippedBytes = 0;
  readonly #file: ByteFile;
  /** Where the window ends in the file. */
  #end = 0;

  constructor(file: ByteFile) {
    super(EMPTY);
    this.#file = file;
  }

  get position(): number {
    return this.#end - this.left;
  }

  override skip(count: number): number {
    if (count > this.left) this.#move(this.position, count);
    return super.skip(count);
  }

  #move(position: number, count: number): void {
    if (position + count > this.#file.size) this.fail();
    const length = Math.min(Math.max(count, WINDOW_BYTES), this.#file.size - position);
    this.refill(this.#file.read(position, length));
    this.#end = position + this.left;
  }

  override few(count: number): number {
    return count;
  }

  override packed(decode: (packed: Uint8Array) => Uint8Array[]): Uint8Array[] {
    const packed = this.string();
    return this.skippedBytes > 0 ? [] : decode(packed);
  }

  protected override plain(length: number): Uint8Array {
    return length > STRING_BYTES_MAX ? this.#skipString(length, length) : this.bytes(length);
  }

  protected override compressed(packed: number, length: number): Uint8Array {
    if (Math.max(packed, length) > STRING_BYTES_MAX) return this.#skipString(packed, length);
    return this.expand(packed, length);
  }

  #skipString(stored: number, length: number): Uint8Array {
    this.#move(this.position + stored, 0);
    this.skippedBytes = length;
    return EMPTY;
  }
}

/** Skips the tagged values in which modules store their data. @returns Whether any of them is not the integer 0 */
function skipModuleValues(reader: FileReader): boolean {
  let hasData = false;
  for (let tag = reader.count(); tag !== 0; tag = reader.count()) {
    if (tag <= 2) {
      if (reader.bigCount() === 0n) continue;
    } else if (tag <= 4) reader.skip(tag === 3 ? 4 : 8);
    else if (tag === 5) reader.string();
    else reader.fail();
    hasData = true;
  }
  return hasData;
}

/** Reads the ID of a module's data type. @returns Its name, which is in the upper 54 bits */
function readModuleName(reader: FileReader): string {
  const id = reader.bigCount();
  const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
  return Array.from({ length: 9 }, (_, i) => letters[Number(id >> BigInt(58 - 6 * i) & 63n)]).join(
    "",
  );
}

/** Skips an array of Redis 8.8. */
function skipArray(reader: FileReader): void {
  const count = reader.count();
  if (reader.count() !== 0) reader.bigCount();
  for (let left = count; left > 0; left--) {
    reader.bigCount();
    const tag = reader.count();
    if (tag === 1 || tag === 2) reader.skip(8);
    else reader.string();
  }
}

function* partsOf(reader: FileReader, type: number, version: number): Generator<Part> {
  let reason = "";
  if (type === MODULE_TYPE) {
    reason = `the module type ${readModuleName(reader)} is not supported`;
    skipModuleValues(reader);
  } else if (type === ARRAY_TYPE && version < VALKEY_VERSION_MIN) {
    skipArray(reader);
    reason = "arrays are not supported";
  } else {
    for (const part of readValue(reader, type, version)) if (reader.skippedBytes === 0) yield part;
    if (reader.skippedBytes > 0) {
      reason = `an element of ${reader.skippedBytes} bytes is too large`;
    }
  }
  reader.skippedBytes = 0;
  if (reason !== "") yield { type: "unmovable", reason };
}

/** The parts of a DUMP payload. One that cannot be decoded ends with the reason. */
export function* payloadParts(payload: Uint8Array | ByteFile): Generator<Part> {
  const file = payload instanceof Uint8Array
    ? {
      size: payload.length,
      read: (at: number, count: number) => payload.subarray(at, at + count),
    }
    : payload;
  const reader = new FileReader(file);
  try {
    yield* partsOf(reader, reader.byte(), file.read(file.size - FOOTER_BYTES, 1)[0]!);
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    yield { type: "unmovable", reason: error.message.replace("ERR ", "") };
  }
}

/** The code of the libraries in a reply to FUNCTION DUMP. */
export function librariesIn(payload: Uint8Array): Uint8Array[] {
  return payload.length === FOOTER_BYTES ? [] : decodeLibraries(payload);
}

/** Its public fields are complete once {@link RdbFile.entries} has been read to the end. */
export class RdbFile {
  /** The modules that have stored data outside of keys, such as the definitions of search indexes. */
  readonly modules = new Set<string>();
  /** The database that the command stream after this snapshot starts in. */
  streamDb = 0;
  /** It was written as the base of an append-only directory. */
  isAofBase = false;
  readonly databases = new Set<number>();
  /** The code of each function library. */
  libraries: Uint8Array[] = [];
  /** Up to the end of the checksum, after which an append-only file has commands. */
  size: number;
  readonly #file: ByteFile;
  readonly #name: string;
  readonly #version: number;

  /** @param name For messages @throws {Error} If it is not an RDB file */
  constructor(file: ByteFile, name: string) {
    const header = latin(file.read(0, HEADER_BYTES));
    const [, redis, valkey] = /^(?:REDIS(\d{4})|VALKEY(\d{3}))$/.exec(header) ?? [];
    if (redis === undefined && valkey === undefined) {
      const hint = header.startsWith("\x1f\x8b") ? "; decompress it with gunzip" : "";
      throw new Error(`Cannot read ${name}: it is not in the RDB or AOF format${hint}`);
    }
    this.#file = file;
    this.size = file.size;
    this.#name = name;
    this.#version = Number(redis ?? valkey);
  }

  /** Verifies the checksum. It yields the number of bytes that it has read. @throws {Error} */
  *verify(): Generator<number> {
    const end = this.size - CHECKSUM_BYTES;
    const stored = concatBytes([this.#file.read(end, CHECKSUM_BYTES)]);
    const expected = new DataView(stored.buffer).getBigUint64(0, true);
    // With `rdbchecksum no` it is 0.
    if (this.#version < CHECKSUM_VERSION_MIN || expected === 0n) return;
    let actual = 0n;
    for (let at = 0; at < end; at += WINDOW_BYTES) {
      actual = redisCrc64(this.#file.read(at, Math.min(WINDOW_BYTES, end - at)), actual);
      yield at;
    }
    if (actual !== expected) {
      throw new Error(
        `Cannot read ${this.#name}: its checksum is wrong, so it is truncated or corrupt`,
      );
    }
  }

  /** @param onProgress Gets the number of bytes that have been read. */
  *entries(onProgress: (bytes: number) => void): Generator<KeyValue> {
    const reader = new FileReader(this.#file);
    let [db, expireMs] = [0, 0];
    this.libraries = [];
    try {
      reader.skip(HEADER_BYTES);
      for (let type = reader.byte(); type !== OPCODE.end; type = reader.byte()) {
        if (type === OPCODE.select) db = reader.count();
        else if (type === OPCODE.expireMs) expireMs = Math.max(1, Number(reader.int(8)));
        else if (type === OPCODE.expireSeconds) expireMs = Math.max(1, 1000 * reader.uint(4));
        else if (type === OPCODE.library) this.libraries.push(reader.string());
        else if (!this.#skipRecord(reader, type)) {
          const key = reader.string();
          this.databases.add(db);
          yield { db, key, expireMs, parts: this.#parts(reader, type, key, onProgress) };
          expireMs = 0;
          continue;
        }
        reader.skippedBytes = 0;
      }
      if (this.#version >= CHECKSUM_VERSION_MIN) reader.skip(CHECKSUM_BYTES);
      this.size = reader.position;
    } catch (error) {
      throw this.#problem(error, `at byte ${reader.position}`);
    }
  }

  *#parts(
    reader: FileReader,
    type: number,
    key: Uint8Array,
    onProgress: (bytes: number) => void,
  ): Generator<Part> {
    try {
      for (const part of partsOf(reader, type, this.#version)) {
        onProgress(reader.position);
        yield part;
      }
    } catch (error) {
      throw this.#problem(error, `at the key ${JSON.stringify(latin(key.subarray(0, 200)))}`);
    }
  }

  /** The end of a value that cannot be decoded is unknown, so nothing after it can be read. */
  #problem(error: unknown, place: string): unknown {
    if (!(error instanceof Refusal)) return error;
    const why = error.message.replace("ERR ", "");
    return new Error(
      `Cannot read ${this.#name} (RDB version ${this.#version}) ${place}: ${why}. It is truncated, corrupt, or from a newer version`,
    );
  }

  /** A module that is loaded but unused may write a record too, with nothing in it or with counts of 0. */
  #skipModuleData(reader: FileReader): void {
    const name = readModuleName(reader);
    // A tagged integer specifies whether the record precedes or follows the keys.
    reader.count();
    reader.count();
    if (skipModuleValues(reader)) this.modules.add(name);
  }

  /** Skips a record that holds no data. @returns False if the byte is the type of a value */
  #skipRecord(reader: FileReader, opcode: number): boolean {
    const counts = {
      [OPCODE.enterpriseLru]: 1,
      [OPCODE.enterpriseSlot]: 1,
      [OPCODE.idle]: 1,
      [OPCODE.sizes]: 2,
      [OPCODE.slotInfo]: 3,
    }[opcode];
    if (counts !== undefined) { for (let i = 0; i < counts; i++) reader.bigCount(); }
    else if (opcode === OPCODE.frequency) reader.byte();
    else if (opcode === OPCODE.moduleData) this.#skipModuleData(reader);
    else if (opcode === OPCODE.property) {
      const [name, value] = [reader.string(), reader.string()];
      if (latin(name) === "aof-base") this.isAofBase = latin(value) === "1";
      if (latin(name) === "repl-stream-db") this.streamDb = Math.max(0, Number(latin(value)));
    } else if (opcode >= OPCODE_MIN) {
      throw new Refusal(`a record of type ${opcode} is not supported`);
    } else return false;
    return true;
  }
}
