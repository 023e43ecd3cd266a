// Whether gets have LevelDB rewrite tables: in memory they do, beyond it they do not.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import { slotOf } from "../../../../storage/level/addon/call_slots.ts";
import { openLevelEngine } from "../../../../storage/level/level_engine.ts";
import { SeekCompactions } from "../../../../storage/level/addon/seek_compactions.ts";
import { notRun } from "../../../missing.ts";

const keyOf = (i: number) => utf8(`row ${String(i).padStart(4, "0")}`);
const NUMBERS = Array.from({ length: 1000 }, (_, i) => i);

async function writeTable(engine: Engine, numbers: number[]): Promise<void> {
  await engine.write(numbers.map((i) => ({ type: "put", key: keyOf(i), value: utf8(`${i}`) })));
  await engine.flush();
}

Deno.test("Gets have no table rewritten while rows are fetched, and again a minute later", async () => {
  if (Deno.build.os !== "linux") return notRun("the switch needs Linux");
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_seeks_" });
  const engine = await openLevelEngine(dir);
  /** A flush waits for LevelDB's thread, and so for a compaction that has begun. */
  const tablesAfterGets = async () => {
    for (const i of NUMBERS) assert.equal(fromUtf8(engine.get(keyOf(i))!), `${i}`);
    await engine.flush();
    return engine.tableFiles!();
  };
  try {
    await writeTable(engine, NUMBERS);
    const [lower] = engine.tableFiles!();
    // Each get of another row looks into this table in vain.
    await writeTable(engine, [0, 999]);
    await engine.fetch!(NUMBERS.map(keyOf));
    await engine.tick!(1000);
    await engine.tick!(60_000);
    for (let i = 0; i < 5; i++) assert.ok((await tablesAfterGets()).includes(lower!));
    // Test files that run side by side share the library, and one of them may pause it again.
    for (let minute = 1; engine.tableFiles!().includes(lower!); minute += 2) {
      assert.ok(minute < 200, "the table stays");
      await engine.fetch!([keyOf(0)]);
      await engine.tick!(minute * 60_000);
      await engine.tick!((minute + 1) * 60_000);
      await tablesAfterGets();
    }
  } finally {
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("Each fetch makes the pause of seek compactions longer", () => {
  let isOn = true;
  const seeks = new SeekCompactions((on) => void (isOn = on));
  for (let now = 0; now < 200_000; now += 1000) {
    if (now % 50_000 === 0) seeks.pause();
    seeks.tick(now);
    assert.equal(isOn, false, `at ${now} ms`);
  }
  seeks.tick(210_000);
  assert.equal(isOn, true);
});

Deno.test("The slot of a function is where readelf finds it, and none is read-only", () => {
  const folder = new URL("prebuilds/", import.meta.resolve("classic-level"));
  const slot = (file: string, symbol = "_ZN7leveldb7Version11UpdateStatsERKNS0_8GetStatsE") =>
    slotOf(Deno.readFileSync(new URL(file, folder)), symbol);
  // Offset and value in `readelf -rW`, for classic-level 3.0.0.
  assert.equal(slot("linux-x64/classic-level.node"), 0x274308 - 0x417f0);
  assert.equal(slot("linux-arm64/classic-level.armv8.node"), 0x7d2e0 - 0x3a3b8);
  assert.equal(slot("linux-x64/classic-level.musl.node"), undefined, "bound at the start");
  assert.equal(slot("linux-arm/classic-level.armv7.node"), undefined, "32 bits");
  assert.equal(slot("darwin-x64+arm64/classic-level.node"), undefined, "no ELF");
  assert.equal(slot("linux-x64/classic-level.node", "pread64"), undefined, "of the C library");
  assert.equal(slot("linux-x64/classic-level.node", "_ZN7leveldb7Version11Update"), undefined);
});
