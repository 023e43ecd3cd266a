// The program of mapping_test.ts. It reads a table file in its main thread, and then in two other threads.

import { utf8 } from "../../../../src/base/bytes.ts";
import { serveThread, Thread } from "../../../../roles/process/thread.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

async function load() {
  const { openLevelEngine } = await import("../../../../storage/leveldb/level_engine.ts");
  const { mappingError } = await import("../../../../storage/leveldb/addon/level_library.ts");
  return {
    async read(dir: string) {
      const engine = await openLevelEngine(dir);
      await engine.write(WriteBatch.from([{ key: utf8("key"), value: utf8("value") }]));
      await engine.flush();
      const isFound = engine.get(utf8("key")) !== undefined;
      const maps = Deno.readTextFileSync("/proc/self/maps");
      const isMapped = /\.ldb$/m.test(maps);
      const libraries = new Set(maps.match(/\S*classic-level\S*\.node/g)).size;
      await engine.close();
      return { isFound, isMapped, libraries, isReported: mappingError !== undefined };
    },
  };
}

if ("WorkerGlobalScope" in globalThis) {
  const program = await load();
  serveThread(() => program);
} else {
  const program = await load();
  const results = [await program.read(`${Deno.args[0]}/main`)];
  for (const name of ["first", "second"]) {
    const open = () => new Worker(import.meta.url, { type: "module" });
    const thread = new Thread<typeof program>({ open, name, plan() {} });
    results.push(await thread.program.read(`${Deno.args[0]}/${name}`));
    await thread.close();
  }
  console.log(JSON.stringify(results));
}
