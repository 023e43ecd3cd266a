// Where native addons are loaded from. The system loads a library only from a file, so the runtime of the compiled
// program writes the ones it carries to the temporary directory and leaves them there. Invariant: each process
// has a directory of its own for that, and it is gone once the addons are loaded; no process can take
// away or change the file another one is about to load. The two environment variables below are the inputs that the
// runtime and the addon's loader provide for this; nothing here reads them to decide anything.

import { claimLibrary } from "../../storage/leveldb/addon/mapping.ts";

const RETRY_MS = 5;
/** A thread that was terminated while it held the lock never releases it; no load takes this long. */
const TURN_MS_MAX = 30_000;

/** Odd while a thread of this process loads addons. Threads get it from their parent when they start (thread.ts). */
let lock: Int32Array = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));

/** The lock, to be sent to a new thread. */
export function addonLock(): Int32Array {
  return lock;
}

/** Makes this thread use the lock of its parent. */
export function shareAddonLock(parents: Int32Array): void {
  lock = parents;
}

/** Names the folder that LevelDB's addon is looked for in, instead of its package's. */
const ADDON_FOLDER = "CLASSIC_LEVEL_PREBUILD";

/**
 * Runs `load`, which loads the role in the main thread. In the compiled program, what they were extracted to is removed after:
 * a loaded library needs its file no more.
 */
export async function extractedFor<T>(load: () => Promise<T>): Promise<T> {
  claimLibrary();
  return Deno.build.standalone ? await inTurn(() => extracted(load)) : await load();
}

/** The environment says where addons are, and belongs to all threads of a process: one of them loads at a time. */
async function inTurn<T>(load: () => Promise<T>): Promise<T> {
  const turn = await takeLock();
  try {
    return await load();
  } finally {
    Atomics.compareExchange(lock, 0, turn, turn + 1);
  }
}

/** Each turn has a number of its own, so the timeout applies to one holder, however many threads are waiting. */
async function takeLock(): Promise<number> {
  for (let seen = 0, since = 0;;) {
    const found = Atomics.load(lock, 0);
    if (found !== seen) [seen, since] = [found, performance.now()];
    const isFree = found % 2 === 0;
    const turn = found + (isFree ? 1 : 2);
    const mayTake = isFree || performance.now() - since >= TURN_MS_MAX;
    if (mayTake && Atomics.compareExchange(lock, 0, found, turn) === found) return turn;
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

async function extracted<T>(load: () => Promise<T>): Promise<T> {
  const before = Deno.env.get("TMPDIR");
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-addons-" });
  Deno.env.set("TMPDIR", dir);
  try {
    return await load();
  } finally {
    if (before === undefined) Deno.env.delete("TMPDIR");
    else Deno.env.set("TMPDIR", before);
    Deno.removeSync(dir, { recursive: true });
  }
}

/**
 * Runs `load`, which starts a thread and waits until that has loaded its addons. A library has one background thread
 * for all databases, however many threads load it, and a checkpoint waited a second for a compaction of another shard.
 * A copy of the file is another library. The compiled program makes one for each thread anyway.
 *
 * @param load Its argument is false if no copy could be made, so that the thread shares the library of the main thread.
 */
export async function extractedForThread<T>(
  load: (hasOwnLibrary: boolean) => Promise<T>,
): Promise<T> {
  return await inTurn(() => Deno.build.standalone ? extracted(() => load(true)) : copied(load));
}

async function copied<T>(load: (hasOwnLibrary: boolean) => Promise<T>): Promise<T> {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-addons-" });
  const isCopied = copyAddon(dir);
  if (isCopied) Deno.env.set(ADDON_FOLDER, dir);
  try {
    return await load(isCopied);
  } finally {
    if (isCopied) Deno.env.delete(ADDON_FOLDER);
    Deno.removeSync(dir, { recursive: true });
  }
}

/** @returns Whether the copy can be used: programs may not be loaded from every temporary directory. */
function copyAddon(dir: string): boolean {
  const { os, arch } = Deno.build;
  const machine = `${os}-${arch === "x86_64" ? "x64" : "arm64"}`;
  try {
    const source = new URL(`prebuilds/${machine}/`, import.meta.resolve("classic-level"));
    const target = `${dir}/prebuilds/${machine}`;
    Deno.mkdirSync(target, { recursive: true });
    for (const { name } of Deno.readDirSync(source)) {
      Deno.copyFileSync(new URL(name, source), `${target}/${name}`);
    }
    const addon = [...Deno.readDirSync(target)].find(({ name }) => !name.includes("musl"))!;
    Deno.dlopen(`${target}/${addon.name}`, {}).close();
    return true;
  } catch {
    return false;
  }
}
