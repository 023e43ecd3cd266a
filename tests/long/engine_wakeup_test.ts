// A thread that waits only for the engine, as those of restores and offline tools do, gets the result of every job.

import assert from "node:assert/strict";
import { sleep } from "../../src/base/async.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { serveThread, Thread } from "../../roles/process/thread.ts";

const JOBS = 3_000_000;
const STILL_MS = 20_000;

if (self.name === "jobs") {
  serveThread(() => ({
    async run(dir, finished) {
      const engine = await openLevelEngine(dir);
      for (let job = 1; job <= JOBS; job++) {
        const result = engine.approximateSize(Uint8Array.of(0), Uint8Array.of(1));
        // The result arrives at varying points of the thread's way back to its event loop.
        for (const until = performance.now() + (job % 101) / 2000; performance.now() < until;);
        await result;
        Atomics.store(finished, 0, job);
      }
      await engine.close();
    },
  }));
} else {
  Deno.test("Every native job wakes a thread that has nothing else to wait for", async () => {
    const dir = Deno.makeTempDirSync({ prefix: "pegasus-wakeup-" });
    const finished = new Int32Array(new SharedArrayBuffer(4));
    const open = () => new Worker(import.meta.url, { type: "module", name: "jobs" });
    const thread = new Thread({ name: "jobs", plan: () => ({}), open });
    const running = thread.program.run(dir, finished);
    for (let before = 0; before < JOBS;) {
      await sleep(STILL_MS);
      const now = Atomics.load(finished, 0);
      assert(now > before, `The job after ${now} has no result`);
      before = now;
    }
    await running;
    await thread.close();
    Deno.removeSync(dir, { recursive: true });
  });
}
