// What a split costs those who read and write meanwhile, on a cluster of its own; `suite/main.ts --only splits`
// measures the same beside its aims. tests/bench/README.md.
// Run: deno run -A tests/bench/splits.ts [partitions] [rows] [bytes of a value] [seconds before, and from the split on]

import { withCluster } from "../support/harness.ts";
import { type Calls, heldTimes, measureSplit } from "./suite/splits.ts";

const [partitions = 8, rows = 100_000, valueBytes = 1000, seconds = 60] = Deno.args.map(Number);

function tell(name: string, { perSecond, p50Ms, p99Ms, longestMs, failed }: Calls): void {
  const [p50, p99, longest] = [p50Ms, p99Ms, longestMs].map((ms) => ms.toFixed(1));
  console.log(
    `${name}: ${
      Math.round(perSecond)
    }/s, P50 ${p50} ms, P99 ${p99} ms, longest ${longest} ms, ${failed} failed`,
  );
}

await withCluster({ settings: { "log-level": "info" } }, async (cluster) => {
  const plan = { partitions, rows, valueBytes, seconds };
  const { before, during, splitSeconds } = await measureSplit(cluster.metas[0]!, plan);
  tell("before", before);
  tell("from the split on", during);
  const held = heldTimes(["r1", "r2", "r3"].map((name) => cluster.outputOf(name)).join("\n"));
  console.log(
    `all partitions (${partitions}) were two after ${splitSeconds.toFixed(1)} s; ` +
      `writes were held for ${held.join(", ")} ms`,
  );
});
