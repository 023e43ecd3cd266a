// The program of mapping_test.ts. It starts as a role does, and reads a table file in its main thread and in two other threads.

import { utf8 } from "../../../../src/base/bytes.ts";
import { extractedFor } from "../../../../roles/process/extraction.ts";
import { serveThread, Thread } from "../../../../roles/process/thread.ts";

async function load() {
  const { openLevelEngine } = await import("../../../../storage/leveldb/level_engine.ts");
  const { mappingError } = await import("../../../../storage/leveldb/addon/level_library.ts");
  return {
    async read(dir: string) {
      const engine = await openLevelEngine(dir);
      await engine.write([{ type: "put", key: utf8("key"), value: utf8("value") }]);
      await engine.flush();
      const isFound = engine.get(utf8("key")) !== undefined;
      const isMapped = /\.ldb$/m.test(Deno.readTextFileSync("/proc/self/maps"));
      await engine.close();
      return { isFound, isMapped, mappingError };
    },
  };
}

if ("WorkerGlobalScope" in globalThis) {
  const program = await load();
  serveThread(() => program);
} else {
  const program = await extractedFor(load);
  const results = [await program.read(`${Deno.args[0]}/main`)];
  for (const hasDatabases of [true, false]) {
    const open = () => new Worker(import.meta.url, { type: "module" });
    const thread = new Thread<typeof program>({ open, name: "test", plan() {}, hasDatabases });
    results.push(await thread.program.read(`${Deno.args[0]}/${hasDatabases}`));
    await thread.close();
  }
  console.log(JSON.stringify(results));
}
