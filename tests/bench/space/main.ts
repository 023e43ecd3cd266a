// deno task bench:space: disk space under a TTL workload, and write amplification beside kvrocks. Linux only.

import { exitUsage, flagsOrExit, type Usage } from "../../support/flags.ts";
import { measureAmplification } from "./amplification.ts";
import { measureSteadyState, WORKLOADS } from "./steady_state.ts";

const USAGE: Usage = {
  task: "bench:space",
  summary: "Measures the steady state of TTL workloads, and write amplification beside kvrocks.",
  flags: {
    "--only": { value: "PART", help: "steady or amplification (both)" },
    "--seconds": { value: "N", help: "duration of the TTL workloads (1800)" },
    "--ttl": { value: "N", help: "TTL of their rows in seconds (60)" },
    "--workloads": { value: "LIST", help: `which run together (${Object.keys(WORKLOADS)})` },
    "--replicas": { value: "N", help: "servers, and replicas of each partition (3)" },
    "--rows": { value: "N", help: "rows for write amplification (1000000)" },
    "--value-bytes": { value: "N", help: "size of their values (1000)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a server failed; 2 wrong flags.",
};

const { flags } = flagsOrExit(USAGE);
const numberOf = (name: string, fallback: number) => Number(flags.get(name) ?? fallback);
const only = flags.get("--only");
const workloads = flags.get("--workloads")?.split(",") ?? Object.keys(WORKLOADS);
if (![undefined, "steady", "amplification"].includes(only)) {
  exitUsage(USAGE, "--only takes steady or amplification");
}
const unknown = workloads.find((name) => !Object.hasOwn(WORKLOADS, name));
if (unknown !== undefined) exitUsage(USAGE, `There is no workload "${unknown}"`);

if (only !== "amplification") {
  await measureSteadyState({
    seconds: numberOf("--seconds", 1800),
    ttl: numberOf("--ttl", 60),
    replicas: numberOf("--replicas", 3),
    workloads,
  });
}
if (only !== "steady") {
  await measureAmplification(numberOf("--rows", 1_000_000), numberOf("--value-bytes", 1000));
}
