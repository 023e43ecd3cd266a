// Copies a restored part from the member that has built it to the other members, so that only one reads the repository.
// Invariant: all files of a copy are of the same build, and each is verified and synced before the part counts as ready.
// docs/internals/backup-format.md, "Installing files".

import { inParallel } from "../../../../src/base/async.ts";
import { BLOCK_BYTES, blocks } from "../../../../src/base/block_pool.ts";
import { crc32 } from "../../../../src/base/crc.ts";
import { Err, messageOf, StoreError } from "../../../../src/base/errors.ts";
import type { Files } from "../../../../src/base/files.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import type { RpcClient, RpcServer } from "../../../../src/rpc/contract.ts";
import { CopyPriority } from "../../../../src/schema/copy_priority.ts";
import {
  ListPart,
  ReadPart,
  RESTORE_LOAD,
  type RestoredPart,
} from "../../../../src/schema/messages/part_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import { partPath, readWaitingPart } from "../../../../storage/replicas/part_dir.ts";
import type { CallContext } from "../../../process/thread.ts";
import type { CopyRate } from "../../copies/copy_rate.ts";
import type { Replica } from "../../replica.ts";
import { PartProblem, type PartProgress } from "./part_fetch.ts";

/** What the copies need of their shard. */
export interface PartCopiesOptions {
  readonly files: Files;
  readonly client: RpcClient;
  readonly driver: (partition: PartitionId) => Replica | undefined;
  readonly sendRate: CopyRate;
  readonly receiveRate: CopyRate;
  readonly pause: (ms: number) => Promise<void>;
  /** The space that the disk of a directory has beyond its reserve. */
  readonly freeBytes: (dir: string) => number;
}

type Listing = ResponseOf<typeof ListPart>;

const DATABASE_FILE = /^(CURRENT|MANIFEST-\d+|\d+\.ldb)$/;
/** Several files at a time let the network, the disk and the verification overlap. */
const FILES_AT_ONCE = 4;
const TIMEOUT_MS = 30_000;
/** The syncs of the shared log wait behind at most this much of each file. */
const SYNC_BYTES = 1024 * 1024;
/** Repairs of tables that are in use go first. */
const PRIORITY = CopyPriority.MOVE;

/** Both ends of the copies. One per shard. */
export class PartCopies {
  readonly #options: PartCopiesOptions;

  constructor(options: PartCopiesOptions) {
    this.#options = options;
  }

  register(server: RpcServer): void {
    const codeOf = (error: unknown): [number, string] =>
      error instanceof StoreError
        ? [error.code, error.detail]
        : [Err.LEARN_SOURCE_LOST, messageOf(error)];
    server.handle(ListPart, ({ partition }, call) => {
      try {
        call.reply(this.#list(partition));
      } catch (error) {
        call.fail(...codeOf(error));
      }
    });
    server.handle(ReadPart, (request, call) => {
      this.#read(request).then((chunk) => {
        call.reply(chunk);
        // A new buffer for each chunk would cause a full garbage collection every 64 MiB.
        if (chunk.data.length > BLOCK_BYTES) blocks.give(new Uint8Array(chunk.data.buffer));
      }, (error) => call.fail(...codeOf(error)));
    });
  }

  /** Replaces the content of `to` with the files of the source. */
  async pull(
    driver: Replica,
    source: string,
    to: string,
    { signal, progress }: CallContext<PartProgress>,
  ): Promise<RestoredPart> {
    const { client, files, freeBytes } = this.#options;
    const list = (): Promise<Listing> =>
      client.call(source, ListPart, { partition: driver.partition }, TIMEOUT_MS);
    const listing = await list();
    for (const name of files.list(to)) await files.discard(`${to}/${name}`);
    const all = listing.files.reduce((sum, { bytes }) => sum + bytes, 0);
    let done = 0;
    const received = (bytes: number): void => {
      signal.throwIfAborted();
      progress({ done: done += bytes, all, fresh: 0 });
    };
    await inParallel(listing.files, FILES_AT_ONCE, async (file) => {
      if (all - done > freeBytes(to)) {
        throw new PartProblem(`The disk has no space for ${all - done} more bytes`);
      }
      await this.#receive(driver, source, to, file, received);
    });
    // A part that is built again can have other content under the same names, but then also another ID.
    if ((await list()).build !== listing.build) throw new Error("The source has rebuilt the part");
    return listing.restored;
  }

  async #receive(
    { partition, engine }: Replica,
    source: string,
    to: string,
    { name, bytes }: Listing["files"][number],
    received: (bytes: number) => void,
  ): Promise<void> {
    const { client, files, receiveRate, pause } = this.#options;
    const file = files.open(pathOf(to, name), "createNew");
    try {
      for (let offset = 0, synced = 0; offset < bytes;) {
        const length = Math.min(bytes - offset, receiveRate.chunkBytes);
        const request = { partition, name, offset, length };
        const { data, checksum, pauseMs } = await client.call(
          source,
          ReadPart,
          request,
          TIMEOUT_MS,
        );
        if (data.length === 0 || crc32(data) !== checksum) {
          throw new Error(`${source} has sent a wrong chunk of ${name}`);
        }
        file.write(data, offset);
        offset += data.length;
        received(data.length);
        const isDue = offset === bytes || offset - synced >= SYNC_BYTES;
        if (isDue) synced = offset;
        const ms = Math.max(pauseMs, receiveRate.take(data.length, PRIORITY));
        await Promise.all([isDue && file.sync(), ms > 0 && pause(ms)]);
      }
    } finally {
      file.close();
    }
    if (!name.endsWith(".ldb")) return;
    if (engine?.format === undefined) throw new Error("The replica was closed");
    const problem = await engine.format.corruptionOf(pathOf(to, name));
    if (problem !== undefined) throw new Error(`A file from ${source} is corrupt. ${problem}`);
  }

  #list(partition: PartitionId): Listing {
    const { files } = this.#options;
    const { path } = this.#holder(partition).store;
    const dir = partPath(path, RESTORE_LOAD);
    const sizeOf = (name: string): number => {
      const file = files.open(pathOf(dir, name), "read");
      try {
        return file.size();
      } finally {
        file.close();
      }
    };
    const { restored, keptAt = 0 } = readWaitingPart(files, path, RESTORE_LOAD);
    const names = files.list(dir).filter((name) => DATABASE_FILE.test(name));
    return {
      build: keptAt,
      restored: restored!,
      files: names.map((name) => ({ name, bytes: sizeOf(name) })),
    };
  }

  async #read(
    { partition, name, offset, length }: RequestOf<typeof ReadPart>,
  ): Promise<ResponseOf<typeof ReadPart>> {
    const { sendRate } = this.#options;
    const { engine, store } = this.#holder(partition);
    const path = pathOf(partPath(store.path, RESTORE_LOAD), name);
    const data = await engine!.format!.read(path, offset, Math.min(length, sendRate.chunkBytes));
    return { data, checksum: crc32(data), pauseMs: sendRate.take(data.length, PRIORITY) };
  }

  #holder(partition: PartitionId): Replica {
    const driver = this.#options.driver(partition);
    if (driver?.engine?.format !== undefined && driver.core.part === RESTORE_LOAD) return driver;
    throw new StoreError(Err.LEARN_SOURCE_LOST, "The source no longer has the restored part");
  }
}

function pathOf(dir: string, name: string): string {
  if (!DATABASE_FILE.test(name)) throw new Error(`"${name}" is not a file of a database`);
  return `${dir}/${name}`;
}
