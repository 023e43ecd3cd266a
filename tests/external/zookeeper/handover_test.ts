// The short form of `deno task chaos --suite metas`: a leading meta server dies, and another one loses the store
// together with a primary, under load. Nothing acknowledged is lost, no client reads the past, and a dead process
// is not waited for until its session ends. tests/chaos/README.md.

import assert from "node:assert/strict";
import { runChaos } from "../../chaos/run.ts";
import { needs } from "../../support/requirements.ts";

/** Long, so that only the look at the leader's process can explain a quick hand-over. */
const LONG_SESSION_MS = 30_000;
const SESSION_MS = 2000;

async function run(faults: readonly string[], sessionMs: number) {
  const lines: string[] = [];
  const { violations, results, dir } = await runChaos({
    suite: "metas",
    seed: faults.join(),
    faults,
    sessionMs,
    replicas: 3,
    timing: "fast",
    pauseMs: 150,
    print: (line) => lines.push(line),
  });
  assert.deepEqual(violations, [], `${lines.join("\n")}\nThe servers' logs are below ${dir}`);
  return results.map(({ handoverMs }) => handoverMs!);
}

Deno.test(
  "A killed meta leader is replaced before its session ends, and loses nothing",
  needs("zookeeper"),
  async () => {
    const times = await run(["kill", "stop"], LONG_SESSION_MS);
    for (const ms of times) {
      assert.ok(ms < LONG_SESSION_MS, `Another one led only after ${ms} ms`);
    }
  },
);

Deno.test(
  "A meta leader without its store keeps no old primary alive, and a deleted store loses nothing",
  needs("zookeeper"),
  async () => {
    await run(["cut-with-server", "store-lost"], SESSION_MS);
  },
);
