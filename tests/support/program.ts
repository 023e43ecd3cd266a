// The program that tests start as a process.

import { fileURLToPath } from "node:url";

/** The environment variable in which the test runner names a bundle of the program (tests/tools/bundle.ts). */
export const BUNDLE_VARIABLE = "TEST_BUNDLE";

/**
 * The V8 flags of a server that also determine the format of compiled code. Deno caches one version of each module, so shells
 * without these flags and servers with them would each compile their common modules again, which nearly doubles a start.
 */
export const CODE_CACHE_FLAGS = "--no-allocation-site-pretenuring,--expose-gc";

/** The environment variable in which the test runner names V8 flags for the processes that a test starts. */
export const CHILD_FLAGS_VARIABLE = "TEST_CHILD_V8_FLAGS";

/** The path to give to `deno run`. */
export const MAIN: string = Deno.env.get(BUNDLE_VARIABLE) ??
  fileURLToPath(new URL("../../roles/main.ts", import.meta.url));
