// The scenarios of engine_patch_test.ts that need a process of their own. It prints the result as JSON, and crashes.

import { existsSync } from "node:fs";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { flipAfter, keyOf } from "../support/corruptible_level.ts";
import { waitFor } from "../support/wait.ts";

const [scenario, dir] = Deno.args;
const engine = await openLevelEngine(dir, { compression: false, writeBufferBytes: 16 << 20 });
const compact = () => engine.compact(Uint8Array.of(0, 0), Uint8Array.of(0xff));

function put(first, length, bytes) {
  const value = new Uint8Array(bytes);
  return engine.write(
    WriteBatch.from(Array.from({ length }, (_, i) => ({ key: keyOf(first + i), value }))),
  );
}

const SCENARIOS = {
  isMapped() {
    engine.get(keyOf(1));
    return /\.ldb$/m.test(Deno.readTextFileSync("/proc/self/maps"));
  },
  async getsDuringDeletion() {
    const marker = Deno.env.get("SLOW_UNLINK");
    void compact();
    await waitFor("a deletion", () => existsSync(marker));
    engine.get(keyOf(1));
    return existsSync(marker);
  },
  async writeCallsOfFlush() {
    const calls = () => Number(/^syscw: (\d+)/m.exec(Deno.readTextFileSync("/proc/self/io"))[1]);
    await put(0, 1000, 4100);
    const before = calls();
    await engine.flush();
    return calls() - before;
  },
  async heldMebibytes() {
    const db = await openLevelEngine(`${dir}/plain`, { writeBufferBytes: 1 << 20 });
    const batch = WriteBatch.from([{ key: keyOf(0), value: new Uint8Array(1 << 20) }]);
    const kept = [];
    const growth = async (use) => {
      const before = Deno.memoryUsage().rss;
      for (let i = 0; i < 100; i++) {
        kept.push(await use());
        globalThis.gc();
      }
      return Math.round((Deno.memoryUsage().rss - before) / 2 ** 20);
    };
    const write = () => db.write(batch);
    const read = async (range = db.range({})) => (await range.next(1), await range.close(), range);
    return [await growth(write), await growth(read)];
  },
  async addRowsAndCrash() {
    const range = engine.range({});
    const { length } = await range.next(1000);
    await range.close();
    await put(length, 100, 100);
    await compact();
    // Only the published addon keeps this overwrite, in its log.
    await put(0, 1, 50);
    return length;
  },
  async compactCorruption() {
    flipAfter(engine.tableFiles()[0], "is row 7.");
    await compact();
    return true;
  },
};

console.log(JSON.stringify(await SCENARIOS[scenario]()));
Deno.kill(Deno.pid, "SIGKILL");
