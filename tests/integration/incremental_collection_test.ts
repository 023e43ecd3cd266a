// The memory watch relies on the runtime to start an incremental collection, which no API promises.

import assert from "node:assert/strict";
import { V8_FLAGS } from "../../roles/process/runtime_flags.ts";

const urlOf = (path: string) => JSON.stringify(import.meta.resolve(`../../${path}`));

/** After one full collection, it produces too little old garbage for V8 to start another by itself. */
const PROGRAM = `
  import { watchMemoryPressure } from ${urlOf("roles/process/memory_pressure.ts")};
  import { threadMemory } from ${urlOf("src/runtime/thread_memory.ts")};
  const limitBytes = 64 * 2 ** 20;
  threadMemory.configure({ limitBytes, threads: 1, kind: "storage" });
  const { memoryUsage } = Deno;
  Deno.memoryUsage = () => ({ ...memoryUsage(), rss: 0.75 * limitBytes });
  watchMemoryPressure();
  const kept = [];
  gc();
  for (let i = 0; i < 150; i++) {
    kept[i % 8] = new Uint8Array(100_000);
    gc({ type: "minor" });
    threadMemory.checkPressure();
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  Deno.exit(0);
`;

Deno.test("near the memory limit, old garbage starts an incremental collection", async () => {
  const args = ["eval", `--v8-flags=${V8_FLAGS},--trace-gc`, PROGRAM];
  const { success, stdout } = await new Deno.Command(Deno.execPath(), { args, stderr: "inherit" })
    .output();
  const [, first = "none"] = new TextDecoder().decode(stdout).match(/^.*Mark-Compact.*$/gm) ?? [];
  assert.ok(success);
  assert.match(first, /since start of marking/);
});
