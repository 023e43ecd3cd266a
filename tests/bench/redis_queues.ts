// Measures real queue libraries with default options on a onebox, and on one redis-server that syncs every write.

import { isListening, PeerGroup, waitUntil } from "../../roles/tools/bench/peers/processes.ts";
import { flagsOrExit, namesOf, type Usage } from "../support/flags.ts";
import { ROOT, run } from "../support/previous_version.ts";
import { missingFor, QUEUE_LIBRARIES, queueRound, startSyncingRedis } from "./queues/round.ts";
import { reserveAddress } from "../support/ports.ts";

const USAGE: Usage = {
  summary: "Measures the jobs per second of queue libraries on pegasus and on Redis.",
  flags: {
    "--only": { value: "A,B", help: `some of ${QUEUE_LIBRARIES.join(", ")} (all)` },
    "--backlog": { value: "N", help: "jobs in the queue when the workers start (10000)" },
    "--seconds": { value: "N", help: "the longest time that the workers run (10)" },
    "--gateways": { value: "N", help: "gateways over which the four workers are spread (1)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a job failed; 2 wrong flags.",
};

const given = flagsOrExit(USAGE);
const libraries = given.flags.has("--only")
  ? namesOf(USAGE, given, "--only", QUEUE_LIBRARIES)
  : QUEUE_LIBRARIES;
const backlog = Number(given.flags.get("--backlog") ?? 10_000);
const seconds = Number(given.flags.get("--seconds") ?? 10);
const gateways = Array.from(
  { length: Number(given.flags.get("--gateways") ?? 1) },
  () => reserveAddress(),
);

const redis = await startSyncingRedis();
const group = new PeerGroup("queues");
const dir = `--dir=${group.dir}/onebox`;
try {
  const started = await run(
    ROOT,
    "onebox",
    "start",
    "--detach",
    dir,
    "--port-base=0",
    `--redis=${gateways[0]}`,
  );
  const meta = /--meta[ =](\S+)/.exec(started)![1]!;
  for (const address of gateways.slice(1)) {
    const flags = [`--meta=${meta}`, `--listen=${address}`, "--redis-tables=redis", "--http=none"];
    group.start(Deno.execPath(), ["run", "-A", `${ROOT}/roles/main.ts`, "redis", ...flags], "deno");
  }
  await waitUntil("The gateways", () => isListening(gateways));
  console.log(`${redis.description}; backlog ${backlog}; gateways: ${gateways.length}\n`);
  console.log("| Library | Added/s | Redis | Processed/s | Redis | Ratio |");
  console.log("| --- | --: | --: | --: | --: | --: |");
  for (const library of libraries) {
    const missing = missingFor(library);
    if (missing !== undefined) {
      console.error(`${library}: ${missing}`);
      continue;
    }
    const peer = await queueRound(library, redis.addresses, { backlog, seconds });
    const own = await queueRound(library, gateways, { backlog, seconds });
    const rates = [own.added, peer.added, own.processed, peer.processed].map(Math.round);
    const ratio = (own.processed / peer.processed).toFixed(2);
    console.log(`| ${library} ${own.version} | ${rates.join(" | ")} | ${ratio} |`);
  }
} finally {
  await redis.stop();
  await run(ROOT, "onebox", "stop", dir).finally(() => group.stop());
}
