// Simulated servers that are told an earlier cluster version.

import { OWN_VERSION } from "../../src/schema/cluster_version.ts";
import type { Env } from "./env.ts";

/** Lowers the cluster version in a command to a shard during the periods of `Swarm.rollbackMs`. */
export function withRollbacks({ swarm: { rollbackMs }, scheduler, coverage }: Env, command) {
  if (command.kind !== "clusterVersion" || rollbackMs === undefined) return command;
  if (Math.floor(scheduler.now / rollbackMs) % 3 !== 0) return command;
  coverage.hit("version.lowered");
  return { ...command, version: Math.min(command.version, OWN_VERSION - 1) };
}
