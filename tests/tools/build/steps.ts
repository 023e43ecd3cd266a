// Steps that only the build tasks need.

import { COMMIT } from "../../../roles/process/commit.ts";
import { MARK, markCommit } from "../../../roles/tools/package/steps.ts";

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
