// Creates a database durably, for both addons. LevelDB 1.20 would point CURRENT at a manifest that it has not synced.
// docs/internals/storage.md, "Creating a database".

import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { diskFiles } from "../fs/disk_files.ts";
import { inventoryOf } from "./level_inventory.ts";
import { manifestOf } from "./level_manifest.ts";

/**
 * Writes an empty database unless `dir` has one. The first manifest is replaced when a database is first opened, so a
 * directory without rows that still names it is an interrupted creation, and is created again.
 */
export async function createIfMissing(dir: string): Promise<void> {
  const { name, bytes } = manifestOf({ tables: new Map(), lastSequence: 0, nextFile: 1 });
  const current = `${dir}/CURRENT`;
  if (diskFiles.exists(current) && fromUtf8(diskFiles.readFile(current)) !== `${name}\n`) return;
  diskFiles.makeDir(dir);
  const { tables, problem } = inventoryOf(dir);
  // Opening the database reports this corruption.
  if (tables.length > 0 || problem !== "") return;
  await diskFiles.writeFileAtomic(`${dir}/${name}`, bytes);
  await diskFiles.writeFileAtomic(current, utf8(`${name}\n`));
}
