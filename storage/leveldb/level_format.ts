// The operations on LevelDB files that replica copies, bulk loads and restores share.
// docs/internals/storage.md, "File snapshots".

import { BLOCK_BYTES, blocks } from "../../src/base/block_pool.ts";
import type { FileFormat } from "../engine/engine.ts";
import { freezeLevel } from "./frozen_tables.ts";
import { joinAnyTables, makeShallow, prepareJoin } from "./joined_tables.ts";
import { corruptionOf } from "./table_links.ts";

async function read(path: string, offset: number, length: number): Promise<Uint8Array> {
  using file = await Deno.open(path);
  file.seekSync(offset, Deno.SeekMode.Start);
  const bytes = length > BLOCK_BYTES
    ? blocks.take(length).subarray(0, length)
    : new Uint8Array(length);
  return bytes.subarray(0, await file.read(bytes) ?? 0);
}

/** The file format of both addons. */
export const LEVEL_FORMAT: FileFormat = {
  read,
  corruptionOf,
  install: freezeLevel,
  makeShallow,
  prepareJoin,
  join: joinAnyTables,
};
