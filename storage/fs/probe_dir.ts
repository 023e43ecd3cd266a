// Tests whether the disk under a directory accepts and syncs a write.

import type { Files } from "../../src/base/files.ts";

const PROBE = new Uint8Array(512);

/** Writes, syncs and removes a small file. @throws {FilesError} */
export async function probeDir(files: Files, dir: string): Promise<void> {
  const file = files.open(`${dir}/probe`, "create");
  try {
    file.write(PROBE, 0);
    await file.sync();
  } finally {
    file.close();
  }
  files.remove(`${dir}/probe`);
}
