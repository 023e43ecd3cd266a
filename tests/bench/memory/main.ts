// Benchmark: a server under a memory limit, and a cluster under overload. The results are in
// docs/operate/capacity-planning.md and docs/operate/overload.md.

import { flagsOrExit, namesOf, type Usage } from "../../support/flags.ts";
import { ControlGroup } from "./control_group.ts";
import { kvrocksReaders } from "./forwarders.ts";
import { measureLimit, STEPS } from "./limit.ts";
import { measureOverload } from "./overload.ts";
import { GATEWAYS, measureRedis } from "./redis.ts";
import { REDIS_LOADS } from "./redis_loads.ts";
import { WRITERS } from "./writers.ts";

const CLIENTS = Object.keys(WRITERS);
const PARTS = [...Object.keys(STEPS), "kvrocks", "redis", "overload"];
const LOADS = Object.keys(REDIS_LOADS);

const USAGE: Usage = {
  summary: "Runs servers in memory cgroups (as root) under heavy workloads and under overload.",
  flags: {
    "--only": { value: "A,B", help: `some of ${PARTS.join(", ")} (all)` },
    "--memory": { value: "N", help: "memory limit of a server in MiB (512)" },
    "--partitions": { value: "N", help: "partitions of the wide table (256)" },
    "--megabytes": { value: "N", help: "data written to the wide table (600)" },
    "--no-restart": { value: "", help: "do not kill and restart the server after each step" },
    "--loads": { value: "A,B", help: `loads of the redis part: ${LOADS.join(", ")} (all)` },
    "--gateways": { value: "A,B", help: `gateways of that part: ${GATEWAYS.join(", ")} (all)` },
    "--replicas": { value: "N", help: "replica servers, and replicas, of that part (1)" },
    "--timeout": { value: "N", help: "redis-timeout of that part in seconds (5)" },
    "--factors": { value: "A,B", help: "multiples of the capacity that are offered (2,5,10)" },
    "--clients": { value: "A,B", help: `who offers the load: ${CLIENTS.join(", ")} (all)` },
    "--cpu": { value: "N", help: "percent of a core for each overloaded server (25)" },
    "--value-size": { value: "N", help: "bytes of a value in the overload part (10000)" },
    "--seconds": { value: "N", help: "duration of each load of the overload part (15)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a server was killed or a member removed; 2 wrong flags.",
};

const given = flagsOrExit(USAGE);
const number = (name: string, otherwise: number) => Number(given.flags.get(name) ?? otherwise);
const some = (name: string, all: readonly string[]) =>
  given.flags.has(name) ? namesOf(USAGE, given, name, all) : all;
const parts = some("--only", PARTS);
const steps = parts.filter((name) => name in STEPS);
const mebibytes = number("--memory", 512);
const factors = (given.flags.get("--factors") ?? "2,5,10").split(",").map(Number);

const hasSurvived = steps.length === 0 || await measureLimit({
  mebibytes,
  partitions: number("--partitions", 256),
  megabytes: number("--megabytes", 600),
  steps,
  restarts: !given.flags.has("--no-restart"),
});
if (parts.includes("kvrocks")) {
  const group = new ControlGroup("kvrocks", mebibytes);
  console.log(`kvrocks: ${await kvrocksReaders(group, mebibytes).finally(() => group.close())}`);
}
const hasServedRedis = !parts.includes("redis") || await measureRedis({
  mebibytes,
  replicas: number("--replicas", 1),
  timeoutSeconds: number("--timeout", 5),
  loads: some("--loads", LOADS),
  gateways: some("--gateways", GATEWAYS),
});
const isStable = !parts.includes("overload") ||
  await measureOverload({
    clients: some("--clients", CLIENTS),
    factors,
    seconds: number("--seconds", 15),
    valueBytes: number("--value-size", 10_000),
    mebibytes,
    cpuPercent: number("--cpu", 25),
  });
Deno.exit(hasSurvived && hasServedRedis && isStable ? 0 : 1);
