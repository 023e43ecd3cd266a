// Measures gets and sets with and without a meta leader, in alternating rounds on one cluster with the default timeouts.
// tests/bench/README.md. Run: deno run -A tests/bench/meta_outage.ts [rounds]

import { sleep } from "../../src/base/async.ts";
import { openCluster } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { median } from "./median.ts";
import { DEFAULT_SETTINGS } from "./memory/load.ts";

const KEYS = 10_000;
const OUTSTANDING = 32;
const VALUE = "x".repeat(100);
const ROUND_MS = 2000;
const WARM_UP_MS = 10_000;
/** After this time, every lease from the meta leader has expired, or has been renewed. */
const SETTLE_MS = 6000;

async function perSecond(call: (key: string) => Promise<unknown>, ms: number): Promise<number> {
  const startedAt = performance.now();
  let count = 0;
  await Promise.all(Array.from({ length: OUTSTANDING }, async () => {
    while (performance.now() < startedAt + ms) await call(`key${count++ % KEYS}`);
  }));
  return 1000 * count / (performance.now() - startedAt);
}

await withCluster({ settings: DEFAULT_SETTINGS }, async (cluster) => {
  await cluster.createTable("t", 8, 3);
  await using client = openCluster({ meta: cluster.metas });
  const table = client.table("t");
  const loadOf = (name: string, call: (key: string) => Promise<unknown>) => {
    return { name, call, normal: [] as number[], outage: [] as number[] };
  };
  const loads = [
    loadOf("set", (key) => table.set(key, "", VALUE)),
    loadOf("get", (key) => table.get(key, "")),
  ];
  for (const { call } of loads) await perSecond(call, WARM_UP_MS);
  const rounds = Number(Deno.args[0] ?? 3);
  for (let round = 1; round <= rounds; round++) {
    console.error(`Round ${round} of ${rounds}`);
    for (const { call, normal } of loads) normal.push(await perSecond(call, ROUND_MS));
    await cluster.kill("m1");
    await sleep(SETTLE_MS);
    for (const { call, outage } of loads) outage.push(await perSecond(call, ROUND_MS));
    await cluster.start("m1");
    await sleep(SETTLE_MS);
  }
  console.log("| Operation | With a leader, op/s | Without, op/s | Ratio |");
  console.log("| --- | --: | --: | --: |");
  for (const { name, normal, outage } of loads) {
    const [before, during] = [median(normal), median(outage)];
    const ratio = (during / before).toFixed(2);
    console.log(`| ${name} | ${before.toFixed(0)} | ${during.toFixed(0)} | ${ratio} |`);
  }
});
