// A LevelDB that can have no more files: a flush says so, loses nothing, and works when it can.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { bytesToReopen } from "../../storage/leveldb/leftovers.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { SmallDisk, smallDiskMissing } from "../support/small_disk.ts";
import { needs } from "../support/requirements.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

Deno.test({
  name: "LevelEngine that can make no more files does not flush, and goes on",
  ...needs(smallDiskMissing),
  async fn() {
    const root = Deno.makeTempDirSync({ prefix: "pegasus-inodes-" });
    const disk = new SmallDisk(`${root}/disk`, 64, 64);
    try {
      const engine = await openLevelEngine(`${disk.path}/data`);
      const row = { key: utf8("key"), value: utf8("value") } as const;
      await engine.write(WriteBatch.from([row]));
      const fillers: string[] = [];
      for (let isFull = false; !isFull;) {
        const path = `${disk.path}/filler.${fillers.length}`;
        try {
          Deno.writeFileSync(path, new Uint8Array(0));
          fillers.push(path);
        } catch {
          isFull = true;
        }
      }
      for (let i = 0; i < 3; i++) await assert.rejects(engine.flush(), { kind: "noFile" });
      await engine.write(WriteBatch.from([{ ...row, key: utf8("other") }]));
      for (const path of fillers) Deno.removeSync(path);
      await engine.flush();
      for (const key of ["key", "other"]) assert.equal(fromUtf8(engine.get(utf8(key))!), "value");
      await engine.close();
    } finally {
      disk.unmount();
      Deno.removeSync(root, { recursive: true });
    }
  },
});

Deno.test({
  name: "LevelEngine opens on a disk that a failed compaction has filled",
  ...needs(smallDiskMissing),
  async fn() {
    const root = Deno.makeTempDirSync({ prefix: "pegasus-leftovers-" });
    const disk = new SmallDisk(`${root}/disk`, 8);
    const dir = `${disk.path}/data`;
    try {
      let engine = await openLevelEngine(dir);
      for (const key of ["flushed", "logged"]) {
        await engine.write(WriteBatch.from([{ key: utf8(key), value: utf8("value") }]));
        if (key === "flushed") await engine.flush();
      }
      await engine.close();
      assert(bytesToReopen(dir) > 0);
      Deno.writeFileSync(`${dir}/000900.ldb`, new Uint8Array(1024 * 1024));
      disk.fill();
      assert.equal(bytesToReopen(dir), 0);
      engine = await openLevelEngine(dir);
      for (const key of ["flushed", "logged"]) {
        assert.equal(fromUtf8(engine.get(utf8(key))!), "value");
      }
      await engine.close();
    } finally {
      disk.unmount();
      Deno.removeSync(root, { recursive: true });
    }
  },
});
