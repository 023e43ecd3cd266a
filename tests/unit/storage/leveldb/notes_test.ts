// The files that LevelDB writes for itself take bounded room while it is open.

import assert from "node:assert/strict";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { publishedAddon } from "../../../support/addons.ts";
import { needs } from "../../../support/requirements.ts";

Deno.test("LevelEngine gives the room of LevelDB's notes back", needs(publishedAddon), async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_notes_" });
  const engine = await openLevelEngine(dir);
  const key = new Uint8Array([1]);
  // Notes of half a year: each checkpoint adds to them.
  Deno.writeFileSync(`${dir}/LOG`, new Uint8Array(10_000_000).fill(65), { append: true });
  for (let i = 0; i < 3; i++) {
    await engine.write(WriteBatch.from([{ key, value: new Uint8Array([i]) }]));
    await engine.flush();
  }
  const { blocks } = Deno.statSync(`${dir}/LOG`);
  assert.ok(blocks! * 512 < 300_000, `${blocks} blocks`);
  assert.equal(engine.get(key)![0], 2);
  await engine.close();
  Deno.removeSync(dir, { recursive: true });
});
