// Compacts corrupt databases for bit_flips_test.ts, in a process that LevelDB may abort.

import assert from "node:assert/strict";
import { CorruptibleLevel, flip } from "../support/corruptible_level.ts";
import { seeded } from "../support/seed.ts";

/** The footer has padding, which nothing reads. */
const FOOTER_BYTES = 48;

const [dir, from, to] = Deno.args;
if (from === undefined) {
  const level = Object.assign(new CorruptibleLevel(), { dir });
  await level.reopen();
  await level.compact();
}
for (let round = Number(from); round < Number(to); round++) {
  const random = seeded(`flip ${round}`);
  const level = await CorruptibleLevel.create({
    dir: `${dir}/${round}`,
    compression: round % 2 === 0,
  });
  flip(level.path, random.below(Deno.statSync(level.path).size - FOOTER_BYTES), random.below(8));
  await level.compact().catch((error) => assert.equal(error.kind, "corruption"));
  await level.engine.close();
}
