// support_bundle: the state of a cluster in one JSON document, for a bug report. It holds no secrets and no user data,
// because everything that could is filtered by an allow list: the details of log lines, and the values of table settings.

import { inParallel } from "../../../src/base/async.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import type { Admin } from "../../../src/client/mod.ts";
import { type Command, option } from "../declare.ts";
import type { Json } from "../render.ts";
import { targetsOf } from "./targets.ts";

const LOG_LINES = "2000";
/** Servers that are asked at the same time. */
const PARALLEL = 8;
/** Maintenance commands whose output holds only numbers, addresses, paths, and the names of tables. */
const COMMON = ["server-info", "server-stat", "config", "metrics"];
const BY_ROLE = {
  meta: ["server-state", "proposals"],
  replica: ["disks", "replicas"],
  "": [],
} as const;
/** The details of a log line that are kept. The others may quote keys, values or user names. */
const SAFE_DETAILS: ReadonlySet<string> = new Set([
  ...["time", "level", "category", "message", "partition", "table", "node", "address", "leader"],
  ...["primary", "ballot", "decree", "epoch", "incarnation", "change", "kind", "state", "status"],
  ...["shard", "replicas", "ms", "signal", "version", "commit", "server", "task"],
]);

/** A log line in either format, without the details that are not known to be safe. */
export function redactLine(line: string): string {
  if (line.startsWith("{")) {
    // Not JSON.parse, because long lines are truncated. The scan stops at the first nested value.
    const pairs = [...line.slice(1).matchAll(/"(\w+)":("(?:[^"\\]|\\.)*"|[\w.+-]+)[,}]/gy)];
    return `{${
      pairs.filter(([, name]) => SAFE_DETAILS.has(name!)).map(([, name, value]) =>
        `"${name}":${value}`
      )
    }}`;
  }
  const start = line.search(/ \w+=/);
  if (start < 0) return line;
  const details = [...line.slice(start).matchAll(/ (\w+)=("(?:[^"\\]|\\.)*"|[^\s"{[]+)(?= |$)/gy)];
  return line.slice(0, start) +
    details.filter(([, name]) => SAFE_DETAILS.has(name!)).map(([text]) => text).join("");
}

/** A bundle is needed most when something fails, so a failure becomes part of it. */
async function attempt(collect: () => Promise<unknown>): Promise<Json> {
  try {
    const plain = (_key: string, value: unknown): unknown =>
      value instanceof Map
        ? Object.fromEntries(value)
        : typeof value === "bigint"
        ? `${value}`
        : value;
    return JSON.parse(JSON.stringify(await collect(), plain));
  } catch (error) {
    return { error: messageOf(error) };
  }
}

async function tablesOf(admin: Admin): Promise<unknown> {
  const tables = [];
  for (const { name, tableId, status, envs } of (await admin.listTables()).tables) {
    const config = async () =>
      (await admin.tableConfig(name)).partitions.map((one) => ({
        ...one,
        partition: formatPartition(one.partition),
      }));
    const partitions = status === "available" ? await attempt(config) : [];
    tables.push({ name, id: tableId, status, settings: [...envs.keys()], partitions });
  }
  return tables;
}

async function serverOf(admin: Admin, address: string, role: keyof typeof BY_ROLE): Promise<Json> {
  const lines = async (command: string, ...words: string[]): Promise<string[]> =>
    (await admin.remoteCommand(address, command, words)).split("\n");
  const commands = [...COMMON, ...BY_ROLE[role]];
  const [log, ...outputs] = await Promise.all([
    attempt(async () => (await lines("log", LOG_LINES)).map(redactLine)),
    ...commands.map((command) => attempt(() => lines(command))),
  ]);
  return {
    address,
    role,
    ...Object.fromEntries(commands.map((name, i) => [name, outputs[i]!])),
    log: log!,
  };
}

/** See the file comment. */
export const SUPPORT_BUNDLE_COMMAND: Command = {
  name: "support_bundle",
  isOnce: true,
  group: "cluster",
  brief: "Collect versions, settings, metrics, partitions and recent logs of all servers as JSON",
  details: [
    "It contains addresses, paths and table names, but no keys, values, passwords or certificates.",
    "If meta is down, name the servers with -l.",
  ],
  examples: ["support_bundle -o support.json"],
  flags: [option("-l, --list", "node", "Only these servers, separated by commas")],
  async run(context, args) {
    const { admin } = context;
    const targets = await targetsOf(context, args);
    const servers = await inParallel(
      targets,
      PARALLEL,
      (one) => serverOf(admin, one.address, one.role),
    );
    const [cluster, nodes, tables] = await Promise.all([
      attempt(() => admin.clusterInfo()),
      attempt(() => admin.listNodes()),
      attempt(() => tablesOf(admin)),
    ]);
    const bundle = { collected_at: new Date().toISOString(), cluster, nodes, tables, servers };
    context.answer(bundle, JSON.stringify(bundle, null, 1));
  },
};
