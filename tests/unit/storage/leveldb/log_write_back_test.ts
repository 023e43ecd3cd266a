// Which logs of LevelDB a shard writes back before the kernel does.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { LogWriteBack } from "../../../../storage/leveldb/addon/published/log_write_back.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { publishedAddon } from "../../../support/addons.ts";
import { needs } from "../../../support/requirements.ts";

Deno.test(
  "LevelDB's log is written back when it rests, or after 20 s; a small one is not",
  needs(publishedAddon),
  async () => {
    const dir = Deno.makeTempDirSync();
    const engine = await openLevelEngine(dir);
    const put = (bytes: number) =>
      engine.write(WriteBatch.from([{ key: utf8("key"), value: new Uint8Array(bytes) }]));
    const isWritten = async (now: number) => {
      const names = await engine.tick!(now) as string[] | undefined;
      return names?.length === 1 && names[0]!.endsWith(".log");
    };
    try {
      await put(1000);
      assert.deepEqual([await isWritten(0), await isWritten(1000)], [false, false]);
      await put(500_000);
      assert.equal(await isWritten(2000), false, "it grows");
      await put(1000);
      assert.deepEqual([await isWritten(3000), await isWritten(4000)], [true, false]);
      const written = [];
      for (const now of [5000, 15_000, 25_000, 35_000]) {
        await put(300_000);
        written.push(await isWritten(now));
      }
      assert.deepEqual(written, [false, false, true, false]);
      assert.equal(engine.get(utf8("key"))?.length, 300_000);
    } finally {
      await engine.close();
      Deno.removeSync(dir, { recursive: true });
    }
  },
);

Deno.test("LogWriteBack does not fail for a database that is gone", async () => {
  const dir = Deno.makeTempDirSync();
  Deno.removeSync(dir);
  const writeBack = new LogWriteBack(dir);
  writeBack.add(1_000_000);
  assert.deepEqual(await writeBack.write(), []);
});
