// Puts the commit into what is built, where `pegasus --version` finds it.

import { commitOfProgram } from "../process/commit.ts";

const MARK = "roles/process/commit.txt";

/** Runs `build` while the sources in `root` carry the commit of this checkout. */
export async function withCommit(root: string, build: () => Promise<void> | void): Promise<void> {
  const commit = commitOfProgram();
  if (commit === undefined) return await build();
  Deno.writeTextFileSync(`${root}/${MARK}`, `${commit}\n`);
  try {
    await build();
  } finally {
    Deno.removeSync(`${root}/${MARK}`);
  }
}

/** Writes the commit of this program into a copy of its sources. */
export function markCommit(copy: string): void {
  const commit = commitOfProgram();
  if (commit !== undefined) Deno.writeTextFileSync(`${copy}/${MARK}`, `${commit}\n`);
}
