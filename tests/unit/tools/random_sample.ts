// The input of runner_seed_test.ts: a test that prints a value from each source of randomness, and then fails.

import fc from "fast-check";
import { seeded } from "../../support/seed.ts";

Deno.test("Draw and fail", () => {
  const [property] = fc.sample(fc.noBias(fc.integer()), 1);
  console.log("Drawn:", property, seeded("sample").uint32(), Math.random(), crypto.randomUUID());
  throw new Error("This test fails on purpose");
});
