// The test runner derives all randomness from one seed.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { ROOT } from "../../tools/tiers.ts";

async function run(seed) {
  const args = ["run", "-A", "tests/tools/run.ts", "tests/unit/tools/random_sample.ts"];
  const options = { args, cwd: ROOT, env: { TEST_SEED: seed, NO_COLOR: "1" } };
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), options).output();
  const output = fromUtf8(stdout) + fromUtf8(stderr);
  return { code, output, drawn: /^Drawn: (.*)$/m.exec(output)?.[1].split(" ") };
}

Deno.test("The seed is fixed by default, decides every generator, and is printed on a failure", async () => {
  const [unset, one, other] = await Promise.all(["", "1", "77"].map(run));
  assert.equal(one.drawn?.length, 4, one.output);
  assert.deepEqual(unset.drawn, one.drawn);
  one.drawn.forEach((value, i) => assert.notEqual(other.drawn[i], value));
  assert.match(other.output, /^FAILED: TEST_SEED=77 deno task test /m);
});

Deno.test("An invalid seed is refused", async () => {
  const { code, output } = await run("today");
  assert.equal(code, 2);
  assert.match(output, /TEST_SEED/);
});

Deno.test("Worker threads do not repeat each other's UUIDs", async () => {
  const draw = async () => {
    const worker = new Worker("data:text/javascript,postMessage(crypto.randomUUID())", {
      type: "module",
    });
    const { data } = await new Promise((resolve) => worker.onmessage = resolve);
    worker.terminate();
    return data;
  };
  assert.notEqual(await draw(), await draw());
});
