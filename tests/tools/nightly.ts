// `deno task nightly`: runs every long check with a new seed, or with that of TEST_SEED. A failed part does not stop the others.

import { randomInt } from "node:crypto";
import { SEED_MAX, SEED_VARIABLE } from "../support/seed.ts";

const seed = Deno.env.get(SEED_VARIABLE) || String(randomInt(1, SEED_MAX));

const PARTS: readonly { readonly task: string; readonly isSoak?: true }[] = [
  { task: "test --tier default,cluster --timeout 3600", isSoak: true },
  { task: "test tests/external/released_tests_test.ts --timeout 3600", isSoak: true },
  {
    task: "test --timeout 3600 tests/external/redis_applications tests/external/redis_migration",
    isSoak: true,
  },
  { task: "test:external --timeout 1500" },
  { task: "test:long" },
  { task: "test tests/long/engine_sanitizers_test.ts --timeout 7200", isSoak: true },
  { task: `chaos --seed ${seed}` },
  { task: `test:redis --seed ${seed}` },
  { task: "sim:mutants" },
];

const failed: string[] = [];
for (const { task, isSoak } of PARTS) {
  const env = { [SEED_VARIABLE]: seed, ...isSoak && { TEST_SOAK: "1" } };
  const line = [...Object.entries(env).map((pair) => pair.join("=")), "deno task", task].join(" ");
  console.log(line);
  const args = ["task", "--quiet", ...task.split(" ")];
  const { success } = await new Deno.Command(Deno.execPath(), { args, env }).spawn().status;
  if (!success) failed.push(line);
}
for (const line of failed) console.log(`FAILED: ${line}`);
console.log(`${PARTS.length - failed.length} of ${PARTS.length} parts passed`);
Deno.exit(failed.length === 0 ? 0 : 1);
