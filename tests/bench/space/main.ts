// Benchmark: disk space under a TTL workload, reads behind tombstones, and write amplification. Linux only.

import { exitUsage, flagsOrExit, type Usage } from "../../support/flags.ts";
import { measureAmplification } from "./amplification.ts";
import { measureSteadyState, WORKLOADS } from "./steady_state.ts";
import { measureTombstones } from "./tombstones.ts";

const PARTS = ["steady", "tombstones", "amplification"];

const USAGE: Usage = {
  summary:
    "Measures the steady state of TTL workloads, reads behind deleted rows, and write amplification.",
  flags: {
    "--only": { value: "PART", help: `one of ${PARTS.join(", ")} (all)` },
    "--seconds": { value: "N", help: "duration of the TTL workloads (1800)" },
    "--ttl": { value: "N", help: "TTL of their rows in seconds (60)" },
    "--workloads": { value: "LIST", help: `which run together (${Object.keys(WORKLOADS)})` },
    "--writers": { value: "N", help: "concurrent batches of each workload (4)" },
    "--replicas": { value: "N", help: "servers, and replicas of each partition (3)" },
    "--rows": { value: "N", help: "rows for tombstones and write amplification (1000000)" },
    "--value-bytes": { value: "N", help: "value size for write amplification (1000)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a server failed; 2 wrong flags.",
};

const { flags } = flagsOrExit(USAGE);
const numberOf = (name: string, fallback: number) => Number(flags.get(name) ?? fallback);
const only = flags.get("--only");
const workloads = flags.get("--workloads")?.split(",") ?? Object.keys(WORKLOADS);
if (only !== undefined && !PARTS.includes(only)) {
  exitUsage(USAGE, `--only takes one of ${PARTS.join(", ")}`);
}
const unknown = workloads.find((name) => !Object.hasOwn(WORKLOADS, name));
if (unknown !== undefined) exitUsage(USAGE, `There is no workload "${unknown}"`);

const runs = (part: string) => only === undefined || only === part;
if (runs("steady")) {
  await measureSteadyState({
    seconds: numberOf("--seconds", 1800),
    ttl: numberOf("--ttl", 60),
    replicas: numberOf("--replicas", 3),
    writers: numberOf("--writers", 4),
    workloads,
  });
}
if (runs("tombstones")) await measureTombstones(numberOf("--rows", 1_000_000));
if (runs("amplification")) {
  await measureAmplification(numberOf("--rows", 1_000_000), numberOf("--value-bytes", 1000));
}
