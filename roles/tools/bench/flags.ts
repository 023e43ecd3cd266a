// Flags of the bench role, and their help.

import {
  type AnySetting,
  bool,
  choice,
  duration,
  hostPorts,
  int,
  keyOf,
  path,
  text,
  type Values,
} from "../../../src/config/field.ts";
import { fromEnvironment } from "../../../src/config/environment.ts";
import { readFlags } from "../../../src/config/flags.ts";
import { suggestion } from "../../../src/config/suggest.ts";
import { processEnvironment } from "../../process/environment.ts";
import { SECURITY_FLAGS } from "../../process/client_security.ts";
import { comparedFiles } from "./compare.ts";
import { DISTRIBUTIONS } from "./distribution.ts";
import { type Workload, workloadNameOf, WORKLOADS } from "./workload.ts";

/**
 * Operations that come first unless a user says otherwise: servers that have just started are still being compiled.
 * Fresh clusters, two for each, made 7 300 set/s on average without, 9 700 after 20 000 and 11 100 after 50 000.
 */
const WARM_UP_MAX = 50_000;

const CLIENTS_MAX = 10_000;

/** Where a cluster is. */
const META = hostPorts({ default: ["127.0.0.1:34601"], doc: "Meta server addresses" });

/** The flags of `pegasus bench`. */
export const FLAGS = {
  ...SECURITY_FLAGS,
  meta: META,
  protocol: choice(["native", "thrift"], {
    default: "native",
    doc: "Client protocol, also for --against pegasus; thrift can also measure Apache Pegasus",
  }),
  workload: text({ default: "mixed", doc: `One of ${Object.keys(WORKLOADS).join(", ")}` }),
  table: text({ default: "temp", doc: "Table to use; created if it does not exist" }),
  partitions: int({
    default: 8,
    min: 1,
    max: 1024,
    doc: "Partition count, if the table is created",
  }),
  records: int({ default: 100_000, min: 1, max: 1e9, doc: "Number of records in the data set" }),
  operations: int({
    default: 100_000,
    min: 1,
    max: 1e9,
    doc: "Number of operations to measure; for fill, the default is one per record",
  }),
  concurrency: int({ default: 32, min: 1, max: 100_000, doc: "Number of outstanding operations" }),
  clients: int({
    default: 0,
    min: 0,
    max: CLIENTS_MAX,
    doc: "Number of clients that share the outstanding operations, each with its own " +
      "connections and session; 0 means one, or with --against, one per outstanding operation",
  }),
  valueSize: int({ default: 100, min: 1, max: 900_000, doc: "Value size in bytes" }),
  distribution: choice(["workload", ...DISTRIBUTIONS], {
    default: "workload",
    doc: "Key distribution; workload uses the workload's own",
  }),
  rate: int({
    default: 0,
    min: 0,
    max: 1e7,
    doc: "Target rate in operations per second; 0 means unlimited",
  }),
  warmUp: int({
    default: -1,
    min: -1,
    max: 1e9,
    doc:
      `Number of warm-up operations; -1 matches the measured count and duration, up to ${WARM_UP_MAX} operations, and skips the warm-up for fill`,
  }),
  durationMs: duration({
    default: "0ms",
    min: "0ms",
    max: "24h",
    doc: "Time limit for measuring each database, over all rounds; 0ms means no limit",
  }),
  stores: path({
    default: ".onebox/stores.toml",
    doc: "The cluster's repository file; neighbours builds its bulk-load dataset in a repository",
  }),
  seed: text({ default: "1", doc: "Random seed" }),
  skipLoad: bool({ default: false, doc: "Skip the load phase, because the records already exist" }),
  settle: bool({ default: true, doc: "Compact the table between loading and measuring" }),
  against: choice(["none", "redis", "kvrocks", "etcd", "mongodb", "pegasus"], {
    default: "none",
    doc: "Also measure this database in alternating rounds, and print the ratio; pegasus means " +
      "another table",
  }),
  againstSetup: choice(["auto", "single", "replicated"], {
    default: "auto",
    doc: "Whether the other database runs as one server or as three with synced logs; auto " +
      "uses one for kvrocks and for read-only workloads on Redis",
  }),
  againstAddress: text({
    default: "",
    doc: "Comma-separated host:port addresses of the other database; if empty, it is started " +
      "(for pegasus, this cluster is used)",
  }),
  againstTable: text({
    default: "",
    doc: "Table for --against pegasus; if empty, the same as --table",
  }),
  againstRecords: int({
    default: 0,
    min: 0,
    max: 1e9,
    doc: "Number of records in the other database; 0 means the same as --records",
  }),
  againstConnections: choice(["shared", "each"], {
    default: "shared",
    doc: "Connections of each client to Redis and kvrocks; shared pipelines its operations " +
      "over one, and each opens one per outstanding operation",
  }),
  memory: int({
    default: 0,
    min: 0,
    max: 1e7,
    doc: "Memory limit in MiB for each local server of both databases, including page cache; " +
      "requires root; 0 means no limit",
  }),
  rounds: int({
    default: 4,
    min: 1,
    max: 1000,
    doc: "Number of rounds per database with --against",
  }),
  json: bool({ default: false, doc: "Print the result as one JSON object" }),
  out: path({ default: "", doc: "Also write the result as JSON to this file" }),
  compare: text({ default: "", doc: "Compare two result files, given as A,B, and exit" }),
} as const satisfies Record<string, AnySetting>;

/** What a user asked for. */
export type BenchOptions = Values<typeof FLAGS>;

/** Words of a command line, understood. */
export type BenchRequest =
  | { readonly kind: "help" }
  | { readonly kind: "invalid"; readonly problems: readonly string[] }
  | { readonly kind: "run"; readonly options: BenchOptions; readonly workload: Workload };

/** What comes before measuring: so many operations, for so long at most; 0 ms = no limit. */
export function warmUpOf(
  { warmUp, operations, durationMs }: BenchOptions,
  { mix }: Workload,
): { readonly operations: number; readonly durationMs: number } {
  if (warmUp >= 0) return { operations: warmUp, durationMs: 0 };
  // A run that fills a table counts its records.
  return { operations: mix.insert === 1 ? 0 : Math.min(operations, WARM_UP_MAX), durationMs };
}

/** How many operations each store measures in each of its turns: at least one, and together those asked for. */
export function turnsOf({ against, rounds, operations }: BenchOptions): readonly number[] {
  const turns = against === "none" ? 1 : Math.min(rounds, operations);
  const before = (turn: number) => Math.floor((operations * turn) / turns);
  return Array.from({ length: turns }, (_, turn) => before(turn + 1) - before(turn));
}

/** Which table, and where. */
export interface TablePlace {
  readonly meta: readonly string[];
  readonly table: string;
}

/** The table that `--against pegasus` compares with. @returns A text if the flags name the table itself, or an address that is none. */
export function otherTable(
  { meta, table, againstAddress, againstTable }: BenchOptions,
): TablePlace | string {
  const parsed = againstAddress === ""
    ? { ok: true, value: meta } as const
    : META.parse(againstAddress);
  if (!parsed.ok) {
    return `Flag "--against-address": expected ${parsed.expected}, got "${againstAddress}"`;
  }
  const other = { meta: parsed.value, table: againstTable === "" ? table : againstTable };
  if (other.table !== table || other.meta.join() !== meta.join()) return other;
  return 'Flag "--against pegasus" needs another table (--against-table), or the meta servers of another cluster ' +
    "(--against-address)";
}

/** Resolves the defaults of `--clients` and `--concurrency`, which depend on each other. @returns A message if they conflict. */
function shapeOf(
  options: BenchOptions,
  given: ReadonlyMap<string, unknown>,
): Pick<BenchOptions, "clients" | "concurrency"> | string {
  const { clients, against } = options;
  const concurrency = given.has("concurrency")
    ? options.concurrency
    : Math.max(options.concurrency, clients);
  if (clients > concurrency) {
    return `Flag "--clients": expected at most the --concurrency of ${concurrency}, got "${clients}"`;
  }
  // A script that gives --against-connections without --clients describes a single client.
  const isSeparate = against !== "none" && !given.has("against-connections");
  return { concurrency, clients: clients || (isSeparate ? Math.min(concurrency, CLIENTS_MAX) : 1) };
}

/** The conflicts among the flags that describe the other database. */
function peerProblems(options: BenchOptions): string[] {
  const problems: string[] = [];
  if (options.againstAddress !== "" && options.against === "none") {
    problems.push('Flag "--against-address" requires --against with a database');
  }
  if (options.againstRecords !== 0 && options.against === "none") {
    problems.push('Flag "--against-records" requires --against with a database');
  }
  if (options.memory !== 0 && (options.againstAddress !== "" || options.skipLoad)) {
    problems.push(
      'Flag "--memory" cannot be combined with --against-address or --skip-load, because memory already in use is not counted',
    );
  }
  if (options.againstTable !== "" && options.against !== "pegasus") {
    problems.push('Flag "--against-table" needs --against pegasus');
  }
  if (options.against === "pegasus") {
    const other = otherTable(options);
    if (typeof other === "string") problems.push(other);
  }
  return problems;
}

/** Reads the flags. */
export function readBenchFlags(args: readonly string[]): BenchRequest {
  const byKey = new Map(Object.entries(FLAGS).map(([name, f]) => [keyOf(name, f), f] as const));
  const flags = readFlags(byKey, args);
  if (flags.help) return { kind: "help" };
  const problems = [...flags.problems, ...flags.words.map((w) => `Unexpected argument "${w}"`)];
  const options = Object.fromEntries(
    Object.entries<AnySetting>(FLAGS).map(([name, field]) => {
      const key = keyOf(name, field);
      const given = flags.given.get(key) ??
        (key === "meta" || key === "cluster"
          ? fromEnvironment(processEnvironment(), key)
          : undefined);
      if (given === undefined) return [name, field.default];
      const parsed = field.parse(given);
      if (!parsed.ok) problems.push(`Flag "--${key}": expected ${parsed.expected}, got "${given}"`);
      return [name, parsed.ok ? parsed.value : field.default];
    }),
  ) as BenchOptions;
  const name = workloadNameOf(options.workload);
  const workload = Object.hasOwn(WORKLOADS, name) ? WORKLOADS[name] : undefined;
  if (workload === undefined) {
    const names = Object.keys(WORKLOADS);
    const hint = suggestion(name, names) || `: expected one of ${names.join(", ")}`;
    problems.push(`Unknown workload "${options.workload}"${hint}`);
  }
  problems.push(...peerProblems(options));
  if (workload?.mix.incr !== undefined && options.against === "etcd") {
    problems.push('Workload "incr" cannot run on etcd: it has no increment');
  }
  if (options.protocol === "thrift" && workload?.mix.transfer !== undefined) {
    problems.push('Workload "transfer" cannot run over Thrift, which has no transactions');
  }
  if (options.compare !== "" && comparedFiles(options.compare) === undefined) {
    problems.push(
      `Flag "--compare": expected two files separated by a comma, got "${options.compare}"`,
    );
  }
  if (options.compare !== "" && options.out !== "") {
    problems.push('Flag "--out" cannot be combined with --compare: redirect the output of --json');
  }
  if (workload?.mix.insert === 1 && options.warmUp > 0) {
    problems.push(
      `Flag "--warm-up": expected none or 0 with workload "${name}", got "${options.warmUp}": it inserts every ` +
        "record once, and warming up would insert more",
    );
  }
  const shape = shapeOf(options, flags.given);
  if (typeof shape === "string") return { kind: "invalid", problems: [...problems, shape] };
  if (problems.length > 0 || workload === undefined) return { kind: "invalid", problems };
  const fillsAll = workload.mix.insert === 1 && !flags.given.has("operations");
  const operations = fillsAll ? options.records : options.operations;
  return {
    kind: "run",
    options: { ...options, workload: name, operations, ...shape },
    workload,
  };
}

/** The text of --help. */
export function benchHelp(): string {
  const flags = Object.entries<AnySetting>(FLAGS).map(([name, field]) => {
    const shown = field.format(field.default);
    const values = field.kind === "choice" ? ` (one of ${field.bounds})` : "";
    const note = shown === "" ? "" : ` [${shown}]`;
    return `  --${keyOf(name, field).padEnd(19)} ${field.doc}${values}${note}`;
  });
  const workloads = Object.entries(WORKLOADS).map(([name, { brief }]) =>
    `  ${name.padEnd(10)} ${brief}`
  );
  return [
    "Measures throughput and latency of a cluster.",
    "",
    "Usage: pegasus bench [flags]",
    "       pegasus bench neighbours [operations] [--meta, --table, --partitions, --records, --stores]",
    "",
    "The neighbours mode measures get and set latency while another client runs a heavy operation.",
    "",
    "Flags:",
    ...flags,
    "",
    "Workloads:",
    ...workloads,
  ].join("\n");
}
