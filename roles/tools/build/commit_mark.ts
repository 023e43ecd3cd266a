// Puts the commit into what is built, where `pegasus --version` finds it.

import { COMMIT } from "../../process/commit.ts";

const MARK = "roles/process/commit.txt";

/** Runs `build` while the sources in `root` carry the commit of this checkout. */
export async function withCommit(root: string, build: () => Promise<void> | void): Promise<void> {
  if (COMMIT === "") return await build();
  Deno.writeTextFileSync(`${root}/${MARK}`, `${COMMIT}\n`);
  try {
    await build();
  } finally {
    Deno.removeSync(`${root}/${MARK}`);
  }
}

/** Writes the commit of this program into a copy of its sources. */
export function markCommit(copy: string): void {
  if (COMMIT !== "") Deno.writeTextFileSync(`${copy}/${MARK}`, `${COMMIT}\n`);
}
