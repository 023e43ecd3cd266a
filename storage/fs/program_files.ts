// Detects that the program's files were replaced while it runs, as by `git pull`. Threads and dynamic imports read their code
// when they are first needed, and the code of two builds must not work together. docs/reference/deployment.md, "Upgrading a checkout".

import { createHash, type Hash } from "node:crypto";
import { fileURLToPath } from "node:url";

/** The error message for work that needs code that has been replaced. */
export const RESTART_NEEDED =
  "The program's files have changed since this process started; restart it";

const DIRECTORIES = ["roles", "src", "storage"];
const SOURCE_FILE = /^[\w-]+\.(ts|cc|h|patch)$/;
/** Refused requests must not keep a server busy checking its sources. */
const RECHECK_MS = 10_000;

function hashDirectory(path: string, hash: Hash): void {
  const entries = [...Deno.readDirSync(path)].sort((a, b) => a.name < b.name ? -1 : 1);
  for (const { name, isDirectory } of entries) {
    if (isDirectory) hashDirectory(`${path}/${name}`, hash);
    else if (SOURCE_FILE.test(name)) {
      // Hashing the contents would take three times as long.
      const { size, mtime } = Deno.statSync(`${path}/${name}`);
      hash.update(`${name} ${size} ${mtime?.getTime()}\n`);
    }
  }
}

function readFingerprint(): string {
  // Executables and bundles have no source files.
  if (Deno.build.standalone || !/^file:.*\.ts$/.test(import.meta.url)) return "";
  const hash = createHash("sha1");
  for (const name of DIRECTORIES) {
    const path = fileURLToPath(new URL(`../../${name}`, import.meta.url));
    // Reading without permission would prompt on a terminal.
    if (Deno.permissions.querySync({ name: "read", path }).state !== "granted") return "";
    hashDirectory(path, hash);
  }
  return hash.digest("hex");
}

let fingerprint: string | undefined;
let changedUntil = 0;
const imported = new Set<string>();

/** Returns a hash of the source files' sizes and times at this thread's first call, which servers make when they start. */
export function programFingerprint(): string {
  return fingerprint ??= readFingerprint();
}

/** Whether a thread may work for a process. A process without source files has none that could have changed. */
export function isSameProgram(ofProcess: string, ofThread: string): boolean {
  // In a compiled executable, Deno 2.4 does not set `standalone` in threads, which therefore hash the embedded files.
  return ofProcess === "" || ofProcess === ofThread;
}

/**
 * Runs a dynamic import. A module that it has loaded before stays available.
 *
 * @throws {Error} If the source files no longer match {@link programFingerprint}.
 */
export async function importUnchanged<Module>(load: () => Promise<Module>): Promise<Module> {
  const key = String(load);
  if (fingerprint !== undefined && !imported.has(key)) {
    if (performance.now() < changedUntil) throw new Error(RESTART_NEEDED);
    if (readFingerprint() !== fingerprint) {
      changedUntil = performance.now() + RECHECK_MS;
      throw new Error(RESTART_NEEDED);
    }
  }
  imported.add(key);
  return await load();
}
