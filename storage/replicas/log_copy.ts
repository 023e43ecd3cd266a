// A copy of what shared logs have of one replica, in a directory of its own. Invariant: it has its name when it is whole
// and on stable storage. docs/internals/storage.md, "Quarantined replicas".

import type { Files } from "../../src/base/files.ts";
import { makeDirDurable, parentOf } from "../fs/durable_dir.ts";
import { BlockBuffer } from "../wal/block_buffer.ts";
import type { LogRecord } from "../wal/log.ts";
import { SegmentKind } from "../wal/log_format.ts";
import { createSegment, type OpenSegment } from "../wal/log_segments.ts";

/** Bytes that wait in memory for one replica. */
const WRITE_AT_BYTES = 1024 * 1024;

/** Where such a copy is, below the directory of a replica that was moved aside. */
export function asideLogDir(aside: { readonly path: string }): string {
  return `${aside.path}/shared`;
}

/** See the file comment. */
export class LogCopy {
  readonly #files: Files;
  readonly #dir: string;
  readonly #queue = new BlockBuffer(4 * 1024);
  #segment: OpenSegment | undefined;

  constructor(files: Files, dir: string) {
    this.#files = files;
    this.#dir = dir;
  }

  get #unborn(): string {
    return `${this.#dir}.new`;
  }

  append(record: LogRecord): void {
    this.#queue.append(record);
    if (this.#queue.size >= WRITE_AT_BYTES) this.#write();
  }

  #write(): void {
    const segment = this.#segment ??= this.#create();
    const place = { at: segment.size, position: segment.size + segment.base };
    segment.size += this.#queue.write(segment.file, place, 0);
    this.#queue.clear();
  }

  #create(): OpenSegment {
    const head = { kind: SegmentKind.SHARED, index: 1, startPosition: 0, owner: 0 };
    const rest = { previousSequence: 0, previousDecree: 0, shardCount: 0, table: [] };
    this.#files.remove(this.#unborn);
    this.#files.makeDir(this.#unborn);
    return createSegment(this.#files, this.#unborn, { ...head, ...rest });
  }

  /** Bytes written so far. */
  get bytes(): number {
    return this.#segment?.size ?? 0;
  }

  /** Durable when it resolves. @returns Whether there was anything. */
  async finish(): Promise<boolean> {
    if (this.#queue.size > 0) this.#write();
    const { file } = this.#segment ?? {};
    if (file !== undefined) {
      await file.sync().finally(() => file.close());
      await this.#files.syncDir(this.#unborn);
      this.#files.rename(this.#unborn, this.#dir);
      // The directory of the replica may be new as well.
      await makeDirDurable(this.#files, parentOf(this.#dir));
    }
    // Also without a record: it need not be looked for again.
    await makeDirDurable(this.#files, this.#dir);
    return file !== undefined;
  }
}
