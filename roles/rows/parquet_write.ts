// Rows as a Parquet file, for programs that analyse them; the only importer of hyparquet-writer, and loaded only when it is
// used. Invariants: what is held in memory is one row group; only PLAIN and dictionary encodings, always compressed, for
// the encodings that came later are read wrongly by some. docs/develop/import-export.md, "Parquet".

import { ByteWriter, ParquetWriter } from "hyparquet-writer";
import { crc32 } from "../../src/base/crc.ts";
import { EPOCH_2016_SECONDS } from "../../src/schema/value_format.ts";
import { BLANK_CHECKSUM, sealFooter } from "./parquet_checksum.ts";
import { parquetCodecs } from "./parquet_codecs.ts";

/** A row as a table has it. */
export interface ParquetRow {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
  readonly value: Uint8Array;
  /** Seconds since 2016 at which it ends; 0 or absent = never. */
  readonly expireTs?: number;
  /** Unix microseconds of its write; 0 or absent = not known. */
  readonly timestampUs?: number;
}

/** How a file is written. */
export interface ParquetOptions {
  /** The columns of bytes are text: a row that has other bytes ends the writing. @default false */
  readonly isText?: boolean;
  /** What readers find in the file's footer, under "pegasus.NAME": table, partition, decree. */
  readonly about?: Readonly<Record<string, string>>;
}

/** Rows of a group: 245 k rows/s of 100 bytes; of 100,000 it were 165 k, with 2.4 times the memory. */
const GROUP_ROWS = 20_000;
/** A group of large rows ends earlier. */
const GROUP_BYTES = 8 * 1024 * 1024;
const BYTE_COLUMNS = ["hash_key", "sort_key", "value"] as const;
const { written, compressors } = parquetCodecs();

type Schema = ConstructorParameters<typeof ParquetWriter>[0]["schema"];

function schemaOf(isText: boolean): Schema {
  const text = isText
    ? { converted_type: "UTF8" as const, logical_type: { type: "STRING" as const } }
    : {};
  const moment = (name: string, unit: "MILLIS" | "MICROS") => ({
    name,
    type: "INT64" as const,
    repetition_type: "OPTIONAL" as const,
    converted_type: `TIMESTAMP_${unit}` as const,
    logical_type: { type: "TIMESTAMP" as const, isAdjustedToUTC: true, unit },
  });
  return [
    { name: "rows", num_children: 5 },
    ...BYTE_COLUMNS.map((name) => ({
      name,
      type: "BYTE_ARRAY" as const,
      repetition_type: "REQUIRED" as const,
      ...text,
    })),
    moment("expire_ts", "MILLIS"),
    moment("write_ts", "MICROS"),
  ];
}

/** Columns of a group that is being filled. */
interface Group {
  readonly bytes: readonly [Uint8Array[], Uint8Array[], Uint8Array[]];
  readonly ends: (bigint | undefined)[];
  readonly writes: (bigint | undefined)[];
  size: number;
}

function newGroup(): Group {
  return { bytes: [[], [], []], ends: [], writes: [], size: 0 };
}

/** A Parquet file that grows. It cannot be read before it is finished. */
export class ParquetFile {
  /** Rows so far. */
  rows = 0;
  readonly #write: (bytes: Uint8Array) => Promise<void>;
  readonly #bytes = new ByteWriter(1024 * 1024);
  readonly #parquet: ParquetWriter;
  readonly #isText: boolean;
  #group = newGroup();
  /** Of the bytes that have been handed out. */
  #crc = 0;

  /** @param write Takes the bytes of the file in their order; they are the writer's own again afterwards. */
  constructor(write: (bytes: Uint8Array) => Promise<void>, options: ParquetOptions = {}) {
    this.#write = write;
    this.#isText = options.isText ?? false;
    const about = Object.entries(options.about ?? {});
    this.#parquet = new ParquetWriter({
      writer: this.#bytes,
      schema: schemaOf(this.#isText),
      codec: written,
      compressors,
      createdBy: "pegasus",
      kvMetadata: [
        ...about.map(([name, value]) => ({ key: `pegasus.${name}`, value })),
        BLANK_CHECKSUM,
      ],
    });
  }

  /** Adds rows, which may be views of memory that is used again only after this resolves. */
  async add(rows: readonly ParquetRow[]): Promise<void> {
    for (const row of rows) {
      this.#take(row);
      if (this.#group.ends.length < GROUP_ROWS && this.#group.size < GROUP_BYTES) continue;
      await this.#endGroup();
    }
  }

  /** Writes what is left, and the footer that makes it a file. */
  async finish(): Promise<void> {
    if (this.#group.ends.length > 0) await this.#endGroup();
    this.#parquet.finish();
    sealFooter(this.#bytes.getBytes(), this.#crc);
    await this.#flush();
  }

  #take({ hashKey, sortKey, value, expireTs = 0, timestampUs = 0 }: ParquetRow): void {
    const group = this.#group;
    // The library keeps the least and the greatest key of each group for the footer. A view would keep its whole buffer.
    const cells = [hashKey.slice(), sortKey.slice(), value];
    for (let i = 0; i < cells.length; i++) {
      const cell = cells[i]!;
      if (this.#isText) checkText(cell, BYTE_COLUMNS[i]!, this.rows + 1);
      group.bytes[i]!.push(cell);
      group.size += cell.length;
    }
    const isEndless = expireTs === 0;
    group.ends.push(isEndless ? undefined : BigInt((expireTs + EPOCH_2016_SECONDS) * 1000));
    group.writes.push(timestampUs === 0 ? undefined : BigInt(timestampUs));
    this.rows++;
  }

  async #endGroup(): Promise<void> {
    const { bytes, ends, writes } = this.#group;
    this.#group = newGroup();
    const columnData = [
      ...BYTE_COLUMNS.map((name, i) => ({ name, data: bytes[i]!, statistics: name !== "value" })),
      { name: "expire_ts", data: ends },
      { name: "write_ts", data: writes },
    ];
    this.#parquet.write({ columnData, rowGroupSize: GROUP_ROWS });
    await this.#flush();
  }

  /** Hands out what is written; `offset` of the library's writer goes on, its place in memory begins again. */
  async #flush(): Promise<void> {
    const bytes = this.#bytes.getBytes();
    this.#crc = crc32(bytes, this.#crc);
    await this.#write(bytes);
    this.#bytes.index = 0;
  }
}

const strict = new TextDecoder("utf-8", { fatal: true });

function checkText(bytes: Uint8Array, column: string, row: number): void {
  try {
    strict.decode(bytes);
  } catch {
    throw new Error(
      `Row ${row}: its ${column} is not valid text; use binary columns to keep it as it is`,
    );
  }
}
