// The data directories that `add_disk` has added to a server and that its settings do not name. A file in a configured directory
// lists them, one `TAG:PATH` per line. docs/operate/disks.md, "Disks".

import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type Files, FilesError } from "../../src/base/files.ts";
import type { DataDir } from "./data_dir.ts";

const fileIn = ({ path }: Pick<DataDir, "path">): string => `${path}/added_dirs`;

/** The directories that the file in `dir` lists. A disk that has failed lists none. */
export function readAddedDirs(files: Files, dir: Pick<DataDir, "path">): DataDir[] {
  try {
    const text = files.exists(fileIn(dir)) ? fromUtf8(files.readFile(fileIn(dir))) : "";
    return Array.from(
      text.matchAll(/^([^:\n]+):(.+)$/gm),
      ([, tag, path]) => ({ tag: tag!, path: path! }),
    );
  } catch (error) {
    if (error instanceof FilesError) return [];
    throw error;
  }
}

/** Replaces the list in `dir`. It is durable when this resolves. @throws {FilesError} */
export function writeAddedDirs(
  files: Files,
  dir: DataDir,
  added: readonly DataDir[],
): Promise<void> {
  return files.writeFileAtomic(
    fileIn(dir),
    utf8(added.map(({ tag, path }) => `${tag}:${path}\n`).join("")),
  );
}

/**
 * The configured directories and the added ones. An added one replaces a configured one with the same path, whose disk had failed.
 * One whose tag the settings have by now is taken off its list, so that removing it from the settings removes the disk.
 */
export async function withAddedDirs(
  files: Files,
  configured: readonly DataDir[],
): Promise<DataDir[]> {
  const all = new Map(configured.map((dir) => [dir.path, dir]));
  for (const dir of configured) {
    const listed = readAddedDirs(files, dir);
    const added = listed.filter(({ tag }) => !configured.some((one) => one.tag === tag));
    for (const one of added) all.set(one.path, one);
    // A full disk must not prevent the start, and the next one tries again.
    if (added.length < listed.length) await writeAddedDirs(files, dir, added).catch(() => {});
  }
  return [...all.values()];
}
