// The program that tests start as a process.

import { fileURLToPath } from "node:url";

/** The environment variable in which the test runner names a bundle of the program (tests/tools/bundle.ts). */
export const BUNDLE_VARIABLE = "TEST_BUNDLE";

/** The path to give to `deno run`. */
export const MAIN: string = Deno.env.get(BUNDLE_VARIABLE) ??
  fileURLToPath(new URL("../../roles/main.ts", import.meta.url));
