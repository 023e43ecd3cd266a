// Random bit flips in real SST files, each followed by a compaction that succeeds, fails or aborts the process.

import assert from "node:assert/strict";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { CorruptibleLevel, flipAfter } from "../support/corruptible_level.ts";
import { rounds } from "../support/soak.ts";
import { verifyDatabase } from "../../storage/leveldb/table_links.ts";
import { publishedAddon } from "../support/addons.ts";
import { needs } from "../support/requirements.ts";
import { isBuiltAddon } from "../../storage/leveldb/addon/level_library.ts";

const ROUNDS = rounds(60);

function compact(...args) {
  const program = import.meta.resolve("./bit_flips_program.ts");
  const command = [Deno.execPath(), "run", "-A", program, ...args.map(String)];
  return new Deno.Command("sh", { args: ["-c", 'ulimit -c 0; exec "$@"', "sh", ...command] })
    .output();
}

async function detectedCorruption(dir) {
  try {
    const engine = await openLevelEngine(dir);
    await Array.fromAsync(verifyDatabase(engine)).finally(() => engine.close());
    return engine.damage;
  } catch (error) {
    assert.equal(error.kind, "corruption");
    return error.message;
  }
}

async function assertIntact(dir) {
  await using sound = await CorruptibleLevel.create();
  const engine = await openLevelEngine(dir);
  const rows = (of) => {
    const range = of.range({});
    return range.next(1000).finally(() => range.close());
  };
  assert.deepEqual(await rows(engine).finally(() => engine.close()), await rows(sound.engine));
}

Deno.test("Every flipped bit is detected after a compaction, unless it has changed no row", async () => {
  const dir = Deno.makeTempDirSync();
  for (let next = 0; next < ROUNDS; next = [...Deno.readDirSync(dir)].length) {
    const { success, signal, stderr } = await compact(dir, next, ROUNDS);
    assert(success || signal !== null, new TextDecoder().decode(stderr));
  }
  for (let round = 0; round < ROUNDS; round++) {
    const corruption = await detectedCorruption(`${dir}/${round}`);
    // The built addon does without a corrupt filter, and a compaction writes a new one.
    if (isBuiltAddon && corruption === undefined) await assertIntact(`${dir}/${round}`);
    else assert.match(corruption ?? `round ${round}`, /wrong checksum|checksum mismatch/);
  }
  Deno.removeSync(dir, { recursive: true });
});

Deno.test(
  "A corrupt key that aborts every compaction causes no crash loop",
  needs(publishedAddon),
  async () => {
    // The row is beyond the 16 MiB that every open verifies.
    await using level = await CorruptibleLevel.create({ valueBytes: 100_000 });
    await level.engine.close();
    assert(flipAfter(level.path, "1190 is row", -10));
    assert.equal((await compact(level.dir)).signal, "SIGABRT");
    assert.equal((await compact(level.dir)).signal, "SIGABRT");
    assert.match(await detectedCorruption(level.dir), /wrong checksum/);
  },
);
