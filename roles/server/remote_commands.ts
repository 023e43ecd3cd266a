// Maintenance commands of a server, for `remote_command` of the shell: declared once, each answers with text. These
// are the ones of every process; roles add their own (meta/handlers.ts, replica/shard/remote_commands.ts).
// docs/reference/monitoring.md, "Maintenance commands".

import nodeProcess from "node:process";
import { Err, StoreError } from "../../src/base/errors.ts";
import { SERVER_FIELDS, UNKNOWN_COMMAND } from "../../src/base/frozen_texts.ts";
import type { LiveSettings } from "../../src/config/live.ts";
import { suggestion } from "../../src/config/suggest.ts";
import { STORE_FINE } from "../../src/schema/messages/backup_admin_rpc.ts";
import { whyNot } from "../process/backup_stores.ts";
import { COMMIT } from "../process/commit.ts";
import { VERSION } from "../process/version.ts";
import { applyUpdate, storesFileOf } from "./stored_config.ts";

/** One command. */
export interface RemoteCommandSpec {
  /** Its arguments, if it takes some. */
  readonly args?: string;
  /** One line. */
  readonly brief: string;
  /** @throws {StoreError} INVALID_ARGUMENT for wrong words */
  run(words: readonly string[]): string | Promise<string>;
}

/** Commands by name. */
export type RemoteCommands = Readonly<Record<string, RemoteCommandSpec>>;

/** What a process is. */
export interface ProcessFacts {
  readonly role: string;
  readonly live: LiveSettings;
  /** All metrics in the Prometheus text format. */
  readonly metrics: { text(): Promise<string> };
  /** The latest lines of the log, oldest first. */
  readonly recentLines?: readonly string[];
  /** The certificates in use, if there are any. */
  readonly certificates?: { reload(): Promise<string> } | undefined;
}

/** Commands of the original that are settings here; without a value they print the present one. */
const SETTINGS_BY_OLD_NAME: Readonly<Record<string, string>> = {
  "meta.live_percentage": "alive-percent-min",
  "meta.lb.assign_delay_ms": "replica-assign-delay",
  "meta.lb.add_secondary_max_count_for_one_node": "add-secondary-max",
};

const BALANCER = "the balancer has no such switch: use set_meta_level and balance in the shell";
const PACE = "config-set copy-bytes-per-second";
const COUNTERS = "metrics PART prints the metrics whose names contain PART";

/** Commands of the original that are not here, and what to do instead. */
const INSTEAD: Readonly<Record<string, string>> = {
  "meta.dump": "meta_export in the shell",
  "meta.lb.assign_secondary_black_list": "black_list in the shell",
  "meta.lb.get_balance_operation_count": "cluster_info in the shell",
  "meta.lb.balancer_in_turn": BALANCER,
  "meta.lb.only_primary_balancer": BALANCER,
  "meta.lb.only_move_primary": BALANCER,
  "meta.lb.ignored_app_list": BALANCER,
  "fd.allow_list": "servers authenticate with a secret or a certificate: docs/SECURITY.md",
  "nfs.max_copy_rate_megabytes_per_disk": PACE,
  "nfs.max_send_rate_megabytes_per_disk": PACE,
  "useless-dir-reserve-seconds": "config-set garbage-keep",
  "perf-counters": COUNTERS,
  "perf-counters-by-substr": COUNTERS,
  "perf-counters-by-prefix": COUNTERS,
  "perf-counters-by-postfix": COUNTERS,
  "replica.deny-client": "set_app_envs replica.deny_client_request in the shell",
  "replica.verbose-client-log": "config-set log-level debug",
  "replica.verbose-commit-log": "config-set log-level debug",
};

/** Commands that only ask; the others are kept in the audit. */
export const ASKING_COMMANDS: ReadonlySet<string> = new Set([
  ...[
    "help",
    "version",
    "backup-store",
    "server-info",
    "server-stat",
    "server-state",
    "config",
    "config-dump",
    "stored-config",
    "sync-access",
    "metrics",
    "log",
  ],
  ...[
    "compaction",
    "replicas",
    "app-envs",
    "sweeper",
    "disk-usage",
    "log-holders",
    "estimate-rows",
    "data-version",
    "proposals",
    "hotspots",
    "availability",
  ],
  ...["compaction-progress", "disks", "disk-replicas", "tables"],
  ...["replica.query-compact", "replica.query-progress", "replica.query-app-envs"],
]);

const MIB = 1024 * 1024;
/** Of the log, if the command names no number. */
const LINES = 50;

/** Commands of every process. */
export function processCommands(facts: ProcessFacts): RemoteCommands {
  const { role, live, metrics, certificates, recentLines = [] } = facts;
  const startedAt = Date.now();
  const atStart = new Map(live.list().map(({ name, value }) => [name, value]));
  const old = Object.entries(SETTINGS_BY_OLD_NAME).filter(([, name]) => atStart.has(name));
  return {
    ...settingCommands(role, live),
    ...Object.fromEntries(
      old.map(([old, name]) => [old, oldSetting(live, old, name, atStart.get(name)!)]),
    ),
    metrics: {
      args: "[PART]",
      brief: "Print the metrics whose names or labels contain PART",
      run: async ([part = ""]) => {
        const lines = (await metrics.text()).split("\n");
        return lines.filter((line) => line !== "" && line[0] !== "#" && line.includes(part))
          .join("\n");
      },
    },
    log: {
      args: "[LINES] [PART]",
      brief: `Print the latest log lines that contain PART; the default is ${LINES} lines`,
      run: ([first = "", ...rest]) => {
        const isCount = /^[1-9]\d{0,3}$/.test(first);
        const part = (isCount ? rest : [first, ...rest]).join(" ");
        const found = recentLines.filter((line) => line.includes(part));
        return found.slice(-(isCount ? Number(first) : LINES)).join("\n");
      },
    },
    "reload-certificates": {
      brief: "Reload the certificate files and print the certificates in use",
      run: async () => {
        if (certificates === undefined) throw wrong("This server has no certificates");
        return await certificates.reload().catch((error: Error) => {
          throw wrong(error.message);
        });
      },
    },
    "backup-store": {
      args: "NAME",
      brief: "Check whether this server can use a backup repository",
      run: async ([name = ""]) => {
        const { settings } = live;
        return await whyNot(storesFileOf(role, settings), name, settings.process.cluster) ||
          STORE_FINE;
      },
    },
    version: { brief: "Print the version", run: () => VERSION },
    "server-info": {
      brief: "Print the role, version, process ID and start time",
      run: () => {
        const started = new Date(startedAt).toISOString();
        return `${role} ${VERSION}, pid ${Deno.pid}, deno ${Deno.version.deno}, started ${started}, commit ${
          COMMIT || "unknown"
        }`;
      },
    },
    "server-stat": {
      brief: "Print memory usage and CPU time",
      run: () => {
        const { rss, heapUsed, external } = Deno.memoryUsage();
        const { user, system } = nodeProcess.cpuUsage();
        const mib = (bytes: number) => `${Math.round(bytes / MIB)} MiB`;
        return `memory ${mib(rss)}, heap ${mib(heapUsed)}, buffers ${mib(external)}, ` +
          `processor ${((user + system) / 1e6).toFixed(3)} s, ` +
          `up ${Math.round((Date.now() - startedAt) / 1000)} s`;
      },
    },
  };
}

/** Commands on the settings of the process. */
function settingCommands(role: string, live: LiveSettings): RemoteCommands {
  return {
    "config-sync": {
      args: "JSON",
      brief: "Apply the configuration that is stored in the cluster; sent by the meta leader",
      run: async ([json = ""]) => (await applyUpdate(role, live, json)).join("; "),
    },
    config: {
      args: "[NAME]",
      brief: "Print settings and their values",
      run: ([name]) => {
        if (name === undefined) {
          return live.list().map((setting) => `${setting.name} = ${setting.value}`).join("\n");
        }
        const found = live.get(name);
        if (typeof found === "string") throw wrong(found);
        return JSON.stringify(found);
      },
    },
    "config-dump": {
      brief: "Same as config without a name",
      run: () => live.list().map((setting) => `${setting.name} = ${setting.value}`).join("\n"),
    },
    "config-set": {
      args: "NAME VALUE",
      brief: "Change a setting until the next restart",
      run: ([name, value, ...rest]) => {
        if (name === undefined || value === undefined || rest.length > 0) {
          throw wrong("Expected config-set NAME VALUE");
        }
        return changed(live, name, value);
      },
    },
    "reset-log-start-level": {
      args: "[LEVEL]",
      brief: "Minimum severity of logged messages",
      run: ([level]) => {
        if (level !== undefined) return changed(live, "log-level", level);
        return live.settings.process.logLevel;
      },
    },
  };
}

/** @param atStart What `DEFAULT` brings back, as in scripts for a rolling restart. */
function oldSetting(
  live: LiveSettings,
  old: string,
  name: string,
  atStart: string,
): RemoteCommandSpec {
  return {
    args: "[VALUE]",
    brief: `Print or change the setting ${name}; DEFAULT restores its value at startup`,
    run: ([value]) => {
      // Numbers have no unit there.
      const isMs = old.endsWith("_ms") && /^\d+$/.test(value ?? "");
      const meant = value?.toUpperCase() === "DEFAULT" ? atStart : isMs ? `${value}ms` : value;
      if (meant !== undefined) return changed(live, name, meant);
      const found = live.get(name);
      return typeof found === "string" ? found : found.value;
    },
  };
}

function changed(live: LiveSettings, name: string, value: string): string {
  const result = live.change(name, value);
  if (result.kind !== "changed") throw wrong(result.reason);
  return `${name} = ${result.now}, was ${result.before}`;
}

/** For words that are wrong. */
export function wrong(reason: string): StoreError {
  return new StoreError(Err.INVALID_ARGUMENT, reason);
}

/** One line per command. */
export function commandList(commands: RemoteCommands): string {
  const lines = Object.entries(commands).map(([name, { args, brief }]) =>
    [args === undefined ? name : `${name} ${args}`, brief] as const
  );
  const all = [...lines, ["help", "List the commands"] as const].toSorted(([a], [b]) =>
    a < b ? -1 : 1
  );
  const width = Math.max(...all.map(([usage]) => usage.length));
  return all.map(([usage, brief]) => `${usage.padEnd(width)}  ${brief}`).join("\n");
}

/** Runs a command by name. @throws {StoreError} INVALID_ARGUMENT */
export async function runRemote(
  commands: RemoteCommands,
  name: string,
  words: readonly string[],
): Promise<string> {
  if (name === "help") return commandList(commands);
  const found = Object.hasOwn(commands, name) ? commands[name] : undefined;
  if (found !== undefined) return await found.run(words);
  throw unknownCommand(name, Object.keys(commands));
}

/** For a command that is not among `names`; says what may have been meant. */
export function unknownCommand(name: string, names: readonly string[]): StoreError {
  const instead = Object.hasOwn(INSTEAD, name) ? INSTEAD[name] : undefined;
  if (instead !== undefined) return wrong(`${UNKNOWN_COMMAND} "${name}"; instead: ${instead}`);
  const known = [...names, "help"].toSorted();
  const hint = suggestion(name, known) || `: expected one of ${known.join(", ")}`;
  return wrong(`${UNKNOWN_COMMAND} "${name}"${hint}`);
}

/** Processor time in the answer to `server-stat`, ms; NaN = it has none. */
export function processorMsOf(stat: string): number {
  return 1000 * Number(SERVER_FIELDS.cpuSeconds.exec(stat)?.[1]);
}
