// Builds the engine with each sanitizer in a copy of the checkout, and runs its tests there. TEST_SOAK makes them longer.

import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { needs } from "../support/requirements.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const COPIED = [
  "deno.json",
  "deno.lock",
  "package.json",
  "node_modules",
  "src",
  "storage",
  "roles",
  "tests",
];
const TESTS = [
  ...["model", "background", "caches", "skip"].map((name) =>
    `tests/integration/engine_${name}_test.ts`
  ),
  "tests/integration/short_ranges_test.ts",
  "tests/conformance/engine_level_test.ts",
];

for (const [sanitizer, library] of [["address", "libasan.so"], ["thread", "libtsan.so"]]) {
  Deno.test(`The engine's tests pass under the ${sanitizer} sanitizer`, needs("cc"), async () => {
    const cwd = Deno.makeTempDirSync({ prefix: "pegasus-sanitizer-" });
    const run = async (env, program, ...args) => {
      const { success, stdout, stderr } = await new Deno.Command(program, { args, cwd, env })
        .output();
      return {
        success,
        output: [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join(""),
      };
    };
    for (const name of COPIED) {
      cpSync(`${ROOT}/${name}`, `${cwd}/${name}`, { recursive: true, verbatimSymlinks: true });
    }
    // The task reports a failure, because the result loads only with the sanitizer's runtime.
    const build = await run(
      { CXX: `g++ -g1 -fsanitize=${sanitizer}` },
      Deno.execPath(),
      "task",
      "engine",
    );
    const env = {
      LD_PRELOAD: (await run({}, "g++", `-print-file-name=${library}`)).output.trim(),
      ASAN_OPTIONS: "detect_leaks=0",
      TSAN_OPTIONS: "ignore_noninstrumented_modules=1 report_signal_unsafe=0 halt_on_error=1",
      NO_COLOR: "1",
    };
    const words = Object.entries(env).map((pair) => pair.join("="));
    const tests = await run(
      {},
      "setarch",
      "-R",
      "env",
      ...words,
      Deno.execPath(),
      "test",
      "-A",
      "--no-check",
      ...TESTS,
    );
    Deno.removeSync(cwd, { recursive: true });
    assert(tests.success, tests.output);
    assert.match(tests.output, /\{ levels: \d/, `The model test was skipped.\n${build.output}`);
  });
}
