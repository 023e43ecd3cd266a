// Random bit flips in real SST files, each followed by a compaction that succeeds, fails or aborts the process.

import assert from "node:assert/strict";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { CorruptibleLevel, flipAfter } from "../support/corruptible_level.ts";
import { rounds } from "../support/soak.ts";

const ROUNDS = rounds(60);

function compact(...args) {
  const program = import.meta.resolve("./bit_flips_program.ts");
  const command = [Deno.execPath(), "run", "-A", program, ...args.map(String)];
  return new Deno.Command("sh", { args: ["-c", 'ulimit -c 0; exec "$@"', "sh", ...command] })
    .output();
}

async function corruptionAtOpen(dir) {
  try {
    const engine = await openLevelEngine(dir);
    await engine.close();
    return engine.damage;
  } catch (error) {
    assert.equal(error.kind, "corruption");
    return error.message;
  }
}

Deno.test("Every flipped bit is still detected after a compaction", async () => {
  const dir = Deno.makeTempDirSync();
  for (let next = 0; next < ROUNDS; next = [...Deno.readDirSync(dir)].length) {
    const { success, signal, stderr } = await compact(dir, next, ROUNDS);
    assert(success || signal !== null, new TextDecoder().decode(stderr));
  }
  for (let round = 0; round < ROUNDS; round++) {
    assert.match(await corruptionAtOpen(`${dir}/${round}`) ?? `round ${round}`, /wrong checksum/);
  }
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("A corrupt key that aborts every compaction causes no crash loop", async () => {
  // The row is beyond the 16 MiB that every open verifies.
  await using level = await CorruptibleLevel.create({ valueBytes: 100_000 });
  await level.engine.close();
  assert(flipAfter(level.path, "1190 is row", -10));
  assert.equal((await compact(level.dir)).signal, "SIGABRT");
  assert.equal((await compact(level.dir)).signal, "SIGABRT");
  assert.match(await corruptionAtOpen(level.dir), /wrong checksum/);
});
