// File snapshots of LevelDB, made of the hard-link copies and the block verification that backups and splits use.
// docs/internals/storage.md, "File snapshots".

import { BLOCK_BYTES, blocks } from "../../src/base/block_pool.ts";
import { freezeLevel } from "../leveldb/frozen_tables.ts";
import { corruptionOf } from "../leveldb/table_links.ts";
import type { SnapshotFormat } from "./snapshot_dir.ts";

async function read(path: string, offset: number, length: number): Promise<Uint8Array> {
  using file = await Deno.open(path);
  file.seekSync(offset, Deno.SeekMode.Start);
  const bytes = length > BLOCK_BYTES
    ? blocks.take(length).subarray(0, length)
    : new Uint8Array(length);
  return bytes.subarray(0, await file.read(bytes) ?? 0);
}

/** The snapshot format of real servers, for either addon. */
export const LEVEL_SNAPSHOTS: SnapshotFormat = { read, corruptionOf, install: freezeLevel };
