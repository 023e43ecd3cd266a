// The one executable: `pegasus <role> [flags]`, or `--role=<role>`. Finds the role, hands it the rest of
// the words and ends with its exit code: 0 done, 1 failed, 2 wrong usage. Roles are loaded when they are
// run, by literal imports, so that a shell does not wait for the storage engine to load.

import { suggestion } from "../src/config/suggest.ts";
import "./process/boot_id.ts";
import { ignoreTerminalStops } from "./process/job_control.ts";
import { relaunchAs } from "./process/launcher.ts";
import { narrowPermissions } from "./process/permissions.ts";
import { COMMIT } from "./process/commit.ts";
import { probeMemoryLimit } from "./server/memory_limit.ts";
import { isServerRole } from "./process/runtime_flags.ts";
import { VERSION } from "./process/version.ts";
import { enterTaskDirectory } from "./process/task_directory.ts";
import { programFingerprint } from "../storage/fs/program_files.ts";

/** A role of the executable. */
interface Role {
  readonly brief: string;
  readonly load: () => Promise<Run>;
}

/** Runs a role. @returns The exit code, or `undefined` if the process goes on until a signal. */
type Run = (args: string[]) => Promise<number | undefined>;

const REPLICA_BRIEF = "Run a replica server, which stores partitions and serves reads and writes";

const REDIS_BRIEF = "Run a Redis gateway, which serves Redis clients from a cluster's tables";

const META_BRIEF = "Run a meta server, which manages tables and membership";

const PROXY_BRIEF = "Run a proxy, which routes clients across several clusters";

const ROLES: Readonly<Record<string, Role>> = {
  meta: {
    brief: META_BRIEF,
    load: async () => {
      const { runMeta } = await import("./meta/run_meta.ts");
      return (args) => runMeta(META_BRIEF, args);
    },
  },
  replica: {
    brief: REPLICA_BRIEF,
    load: async () => {
      const { runReplica } = await import("./replica/run_replica.ts");
      return (args) => runReplica(REPLICA_BRIEF, args);
    },
  },
  proxy: {
    brief: PROXY_BRIEF,
    load: async () => {
      const { runProxy } = await import("./proxy/run_proxy.ts");
      return (args) => runProxy(PROXY_BRIEF, args);
    },
  },
  redis: {
    brief: REDIS_BRIEF,
    load: async () => {
      const { runRedis } = await import("./redis/run_redis.ts");
      return (args) => runRedis(REDIS_BRIEF, args);
    },
  },
  shell: {
    brief: "Read and write data, and administer a cluster",
    load: async () => (await import("./shell/main_shell.ts")).runShell,
  },
  onebox: {
    brief: "Run a complete cluster on this machine",
    load: async () => (await import("./tools/onebox/main_onebox.ts")).runOnebox,
  },
  init: {
    brief: "Write certificates, settings and systemd units for a secure cluster",
    load: async () => (await import("./tools/setup/init.ts")).runInit,
  },
  cert: {
    brief: "List, issue, renew and revoke certificates",
    load: async () => (await import("./tools/setup/cert.ts")).runCert,
  },
  cluster: {
    brief: "Install, restart and remove hosts, and rotate the cluster secret",
    load: async () => (await import("./tools/setup/cluster.ts")).runCluster,
  },
  backup: {
    brief: "Read a backup repository without a cluster",
    load: async () => (await import("./offline/backup_tool.ts")).runBackup,
  },
  bench: {
    brief: "Measure the throughput and latency of a cluster",
    load: async () => (await import("./tools/bench/main_bench.ts")).runBench,
  },
  bulk: {
    brief: "Build a bulk-load dataset from JSON Lines, CSV or Parquet files",
    load: async () => (await import("./tools/bulk/main_bulk.ts")).runBulk,
  },
  spark: {
    brief: "Print the data source module for Apache Spark",
    load: async () => (await import("./tools/spark/main_spark.ts")).runSpark,
  },
  migrate: {
    brief: "Move data from a running Redis or Valkey server, or from its RDB or AOF files",
    load: async () => (await import("./tools/migrate/main_migrate.ts")).runMigrate,
  },
  engine: {
    brief: "Build the storage engine with this machine's C++ compiler",
    load: async () => (await import("./tools/engine/main_engine.ts")).runEngine,
  },
  health: {
    brief: "Check whether a server is ready",
    load: async () => (await import("./server/health.ts")).runHealth,
  },
  completion: {
    brief: "Print a completion script for bash, zsh or fish",
    load: async () => {
      const { runCompletion } = await import("./cli/completion.ts");
      return async (args) => runCompletion(described(), args);
    },
  },
};

/**
 * Runs the program.
 *
 * @param onRole Told the role before it is loaded.
 * @returns The exit code, or `undefined` if the process goes on.
 */
export async function main(
  args: readonly string[],
  onRole: (name: string) => void = () => {},
): Promise<number | undefined> {
  const [first = "", ...others] = args;
  const [topic = "help"] = others;
  if (first === "help" && !Object.hasOwn(BUILT_IN, topic) && !topic.startsWith("-")) {
    return await main([topic, "--help"], onRole);
  }
  if (["help", "--help", "-h", ""].includes(first) || (first === "version" && topic === "--help")) {
    console.log(programHelp());
    return first === "" ? 2 : 0;
  }
  if (["version", "--version", "-V", "-v"].includes(first)) {
    const of = COMMIT === "" ? "" : `, commit ${COMMIT}`;
    console.log(`pegasus ${VERSION} (deno ${Deno.version.deno}, ${Deno.build.target}${of})`);
    await printAddonNote();
    return 0;
  }
  const flagged = first === "--role" ? others.shift() : /^--role=(.*)$/.exec(first)?.[1];
  const name = flagged ?? first;
  const role = Object.hasOwn(ROLES, name) ? ROLES[name] : undefined;
  if (role !== undefined) {
    onRole(name);
    return await (await role.load())(others);
  }
  const known = described().map(([name]) => name);
  const what = name.startsWith("-")
    ? `Unknown flag "${name}" before the role`
    : `Unknown role "${name}"`;
  console.error(`${what}${suggestion(name, known) || `: expected one of ${known.join(", ")}`}`);
  return 2;
}

/** The note goes to standard error, because programs parse the version. */
async function printAddonNote(): Promise<void> {
  const has = (name: "read" | "env" | "write" | "ffi"): boolean =>
    Deno.permissions.querySync({ name }).state === "granted";
  if (!has("read") || !has("env")) return;
  const { addonRemedy, builtAddonPath, PUBLISHED_ADDON } = await import(
    "../storage/leveldb/addon/built_addon.ts"
  );
  if (Deno.env.get("PEGASUS_ENGINE_ADDON") === "published") {
    console.error(`Note: PEGASUS_ENGINE_ADDON selects ${PUBLISHED_ADDON}.`);
  } else if (!await Deno.stat(builtAddonPath()).catch(() => false)) {
    console.error(
      `Note: this installation has only ${PUBLISHED_ADDON}, and replica servers start only in a onebox; ${addonRemedy()}.`,
    );
  } else if (has("write") && has("ffi")) {
    const { loadFailure } = await import("../storage/leveldb/addon/built/binding.ts");
    if (loadFailure === undefined) return;
    console.error(
      `Warning: ${loadFailure}\nReplica servers will not start, except in a onebox; ${addonRemedy()}.`,
    );
  }
}

const BUILT_IN: Readonly<Record<string, string>> = {
  help: "Print this help, or the flags of a command",
  version: "Print the version and the commit",
};

function described(): [name: string, brief: string][] {
  const roles = Object.entries(ROLES).map(([name, { brief }]): [string, string] => [name, brief]);
  return [...roles, ...Object.entries(BUILT_IN)];
}

function programHelp(): string {
  return [
    "pegasus: a distributed, strongly consistent key-value store",
    "",
    "Usage: pegasus <command> [flags]",
    "",
    "Commands:",
    ...described().map(([name, brief]) => `  ${name.padEnd(10)}  ${brief}`),
    "",
    'To try it: "pegasus onebox start --detach", then "pegasus shell".',
  ].join("\n");
}

if (import.meta.main) {
  const code = await main(Deno.args, (role) => {
    relaunchAs(role);
    if (isServerRole(role)) {
      probeMemoryLimit();
      programFingerprint();
    }
    if (role === "migrate") ignoreTerminalStops();
    if (["shell", "backup", "bulk", "cluster"].includes(role)) enterTaskDirectory();
    narrowPermissions(role);
  });
  if (code !== undefined) Deno.exit(code);
}
