// Tests whether the disk under a directory can write, sync and read.

import type { Files } from "../../src/base/files.ts";

const PROBE = new Uint8Array(512);

/** Writes and syncs a small file, reads it back from the disk, and removes it. @throws {FilesError} */
export async function probeDir(files: Files, dir: string): Promise<void> {
  const path = `${dir}/probe`;
  const file = files.open(path, "create");
  try {
    file.write(PROBE, 0);
    await file.sync();
    files.evict?.(path);
    file.read(new Uint8Array(PROBE.length), 0);
  } finally {
    file.close();
  }
  files.remove(path);
}
