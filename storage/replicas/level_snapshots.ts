// File snapshots of LevelDB, made of the hard-link copies and the block verification that backups and splits use.
// docs/internals/storage.md, "File snapshots".

import { BLOCK_BYTES, blocks } from "../../src/base/block_pool.ts";
import type { SnapshotFile } from "../../src/schema/messages/replica_rpc.ts";
import { EngineError } from "../engine/engine.ts";
import { diskFiles } from "../fs/disk_files.ts";
import { freezeLevel, linkTables, writeVersion } from "../leveldb/frozen_tables.ts";
import { tableFileName, tablesOf } from "../leveldb/level_manifest.ts";
import { compactedLinks, corruptionOf } from "../leveldb/table_links.ts";
import type { SnapshotFormat } from "./snapshot_dir.ts";

async function freeze(from: string, to: string): Promise<SnapshotFile[]> {
  const version = await linkTables(from, to);
  await writeVersion(to, version);
  const names = diskFiles.list(to);
  for (const link of compactedLinks(names, version.tables)) {
    const reason = await corruptionOf(`${to}/${link}`);
    if (reason === undefined) continue;
    throw new EngineError("corruption", `A compacted SST file was corrupt. ${reason}`);
  }
  const files = tablesOf(version).sort((a, b) => a.level - b.level || a.number - b.number)
    .map(({ number, bytes }) => ({ name: tableFileName(number), bytes, isTable: true }));
  for (const name of names.filter((name) => /^(CURRENT|MANIFEST-\d+)$/.test(name))) {
    files.push({ name, bytes: (await Deno.stat(`${to}/${name}`)).size, isTable: false });
  }
  return files;
}

async function read(path: string, offset: number, length: number): Promise<Uint8Array> {
  using file = await Deno.open(path);
  file.seekSync(offset, Deno.SeekMode.Start);
  const bytes = length > BLOCK_BYTES
    ? blocks.take(length).subarray(0, length)
    : new Uint8Array(length);
  return bytes.subarray(0, await file.read(bytes) ?? 0);
}

/** The snapshot format of real servers, for either addon. */
export const LEVEL_SNAPSHOTS: SnapshotFormat = { freeze, read, corruptionOf, install: freezeLevel };
