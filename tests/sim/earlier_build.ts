// Simulated servers that run the replication core of a release, with today's drivers around it.

import { execFileSync } from "node:child_process";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { ReplicaCore } from "../../src/replication/replica.ts";
import type { RpcClient } from "../../src/rpc/contract.ts";
import { OWN_VERSION } from "../../src/schema/cluster_version.ts";
import { CopyPriority } from "../../src/schema/copy_priority.ts";
import type { Env } from "./env.ts";

const ROOT = join(import.meta.dirname!, "../..");
const FIRST_START_MS = 500;
const VERSIONS = "src/schema/cluster_version.ts";

/** Loads `src/replication` of a commit. Its other imports are today's, so that both builds use the same error classes. */
export async function loadBuild(commit: string) {
  const git = (...args: string[]) =>
    execFileSync("git", ["-c", `safe.directory=${ROOT}`, "-C", ROOT, ...args], {
      encoding: "utf8",
    });
  const own = git("ls-tree", "-r", "--name-only", commit, "src/replication", VERSIONS).trim().split(
    "\n",
  )
    .filter((path) => path !== "src/replication/io.ts");
  const dir = Deno.makeTempDirSync();
  const urlOf = (path: string) => pathToFileURL(join(own.includes(path) ? dir : ROOT, path)).href;
  try {
    for (const path of own) {
      const text = git("show", `${commit}:${path}`)
        .replace(/from "(\.[^"]+)"/g, (_, name) => `from "${urlOf(join(dirname(path), name))}"`);
      Deno.mkdirSync(dirname(join(dir, path)), { recursive: true });
      Deno.writeTextFileSync(join(dir, path), text);
    }
    const { ReplicaCore: Released } = await import(urlOf("src/replication/replica.ts"));
    class Core extends Released {
      copyPriority() {
        return CopyPriority.REPAIR;
      }
    }
    return { Core, version: (await import(urlOf(VERSIONS))).OWN_VERSION };
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

/** Returns the core of a starting process, and makes its beacons report that build's version. */
export function chooseBuild(
  { swarm, chance, coverage, scheduler }: Env,
  node: string,
  client: RpcClient,
) {
  const build = swarm.earlierBuild;
  const hasEnded = coverage.get("session.ended") > 0;
  // After the first start, restarts only upgrade, until sessions have ended.
  const share = hasEnded ? 0.4 : scheduler.now < FIRST_START_MS ? 0.2 : 0;
  if (build === undefined || !chance.stream(`build ${node} ${scheduler.now}`).chance(share)) {
    return ReplicaCore;
  }
  coverage.hit(hasEnded ? "build.rolledBack" : "build.earlier");
  const { start } = client;
  client.start = (to, rpc, body, ...rest) =>
    start(to, rpc, rpc.name === "beacon" ? { ...body, version: build.version } : body, ...rest);
  return build.Core;
}

/** Lowers the cluster version in a command to a shard during the periods of `Swarm.rollbackMs`. */
export function withRollbacks({ swarm: { rollbackMs }, scheduler, coverage }: Env, command) {
  if (command.kind !== "clusterVersion" || rollbackMs === undefined) return command;
  if (Math.floor(scheduler.now / rollbackMs) % 3 !== 0) return command;
  coverage.hit("version.lowered");
  return { ...command, version: Math.min(command.version, OWN_VERSION - 1) };
}
