// What `pegasus init` and the build tasks share: they run other programs, and put the commit into what is built, where
// `pegasus --version` finds it.

import { createHash } from "node:crypto";
import { fileURLToPath } from "node:url";
import { COMMIT } from "../../process/commit.ts";

/** Absolute path of this project. */
export const ROOT: string = fileURLToPath(new URL("../../..", import.meta.url)).replace(/\/$/, "");

/** The file in which a copy of the sources records its commit. */
const MARK = "roles/process/commit.txt";

/**
 * Runs a program.
 *
 * @param explain The first line of the error, from the program's output.
 * @returns Its standard output. @throws {Error} If it failed, with all of its output.
 */
export async function run(
  [command, ...args]: readonly string[],
  options: Pick<Deno.CommandOptions, "cwd" | "env"> = {},
  explain: (output: string) => string = () => `"${command}" failed:`,
): Promise<string> {
  const { code, stdout, stderr } = await new Deno.Command(command!, { args, ...options }).output();
  const decoder = new TextDecoder();
  if (code === 0) return decoder.decode(stdout);
  const output = `${decoder.decode(stdout)}${decoder.decode(stderr)}`.trim();
  throw new Error(`${explain(output)}\n${output}`);
}

/** The SHA-256 of some bytes, in hexadecimal. */
export function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}

/** Writes the commit of this program into a copy of its sources. */
export function markCommit(copy: string): void {
  if (COMMIT !== "") Deno.writeTextFileSync(`${copy}/${MARK}`, `${COMMIT}\n`);
}

/** The size of a file, as in "120 MiB". */
export function sizeOf(path: string): string {
  return `${(Deno.statSync(path).size / 2 ** 20).toFixed(0)} MiB`;
}

/** Runs `build` while the sources in `root` carry the commit of this checkout. */
export async function withCommit(root: string, build: () => Promise<unknown>): Promise<void> {
  markCommit(root);
  try {
    await build();
  } finally {
    if (COMMIT !== "") Deno.removeSync(`${root}/${MARK}`);
  }
}
