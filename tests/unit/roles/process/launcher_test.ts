// A server that is started with narrow permissions must not ask for more, because a terminal would prompt.

import assert from "node:assert/strict";
import { relaunchAs } from "../../../../roles/process/launcher.ts";

Deno.test("The launcher reads nothing without the permission to read everything", {
  permissions: { env: true, ffi: true, read: ["."] },
}, () => {
  const { readTextFileSync } = Deno;
  const paths: (string | URL)[] = [];
  Deno.readTextFileSync = (path) => {
    paths.push(path);
    throw new Error("Not permitted");
  };
  try {
    relaunchAs("meta");
  } finally {
    Deno.readTextFileSync = readTextFileSync;
  }
  assert.deepEqual(paths, []);
});
