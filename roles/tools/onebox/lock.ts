// One command at a time works on the servers of a directory: a command that starts, stops or removes some holds the
// lock on `onebox.lock` in it. Two that each read the state, start a server and write the state would lose one
// of them. The system takes the lock back when its holder ends, however that happens. Invariant: the file that is
// locked is the one that has the name, so that its holder may remove it.

import { createDirectory } from "../../../storage/fs/durable_file.ts";

const FILE = "onebox.lock";
/** A command that waits longer than this says for which other one, ms. */
const QUIET_MS = 250;

/**
 * Takes the lock, waiting until no other command holds it.
 *
 * @param dir Directory of the onebox; it is made if it is not there.
 * @param command What wants it, for those who wait.
 * @param say Takes a line about a wait.
 * @returns Gives it back when it is disposed of.
 */
export async function lockDirectory(
  dir: string,
  command: string,
  say: (line: string) => void = console.error,
): Promise<Disposable> {
  const path = `${dir}/${FILE}`;
  const notice = setTimeout(() => say(waitText(path, dir)), QUIET_MS);
  let file: Deno.FsFile;
  try {
    for (;;) {
      createDirectory(dir);
      file = Deno.openSync(path, { read: true, write: true, create: true });
      await file.lock(true);
      if (isAt(file, path)) break;
      file.close();
    }
  } finally {
    clearTimeout(notice);
  }
  sign(file, `"onebox ${command}" (pid ${Deno.pid})`);
  return {
    [Symbol.dispose]() {
      sign(file, "");
      file.close();
    },
  };
}

/** Whether a file still has its name: who held the lock before may have removed it. */
function isAt(file: Deno.FsFile, path: string): boolean {
  try {
    return file.statSync().ino === Deno.statSync(path).ino;
  } catch {
    return false;
  }
}

/** Removes the lock that the caller holds, and the directory if nothing else is in it. */
export function removeLock(dir: string): void {
  Deno.removeSync(`${dir}/${FILE}`);
  if ([...Deno.readDirSync(dir)].length === 0) Deno.removeSync(dir);
}

function waitText(path: string, dir: string): string {
  let holder = "";
  try {
    holder = Deno.readTextFileSync(path);
  } catch {
    // The directory was removed meanwhile.
  }
  return `${holder || "Another onebox command"} is running in "${dir}"; waiting for it`;
}

/** Writes who holds the lock. */
function sign(file: Deno.FsFile, holder: string): void {
  try {
    file.truncateSync(0);
    file.seekSync(0, Deno.SeekMode.Start);
    file.writeSync(new TextEncoder().encode(holder));
  } catch {
    // A full disk keeps the name back, not the lock.
  }
}
