// Commands for what meta cannot decide or has lost: lost stores, lost partitions, and servers to be left
// alone. See docs/internals/meta.md, "Recovery" and "Cure".

import { withTimeout } from "../../../src/base/async.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import type { LostPartition } from "../../../src/schema/messages/operator_rpc.ts";
import type { RecoveryState } from "../../../src/client/admin.ts";
import type { Context } from "../context.ts";
import { argument, type Command, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { fileProblem } from "../../process/file_problem.ts";
import type { Json } from "../render.ts";
import type { NodeInfo } from "../../../src/schema/messages/meta_rpc.ts";
import { counted } from "../../../src/base/format.ts";
import { nextStep, quarantinedCopies } from "./recovery_advice.ts";
import { boundedInt } from "./scan_flags.ts";
import { outputLines } from "./targets.ts";
import { readText } from "../../process/saved_text.ts";
import { actionOf, OPTIONAL_NODE } from "./common.ts";
import { createPrivateFile } from "../../../storage/fs/durable_file.ts";

/** Servers named by -s or -f. */
function namedNodes(list: string | undefined, file: string | undefined): string[] {
  if (list !== undefined && file !== undefined) throw new UsageProblem("Choose one of -s and -f");
  const text = file === undefined ? list ?? "" : readList(file);
  const nodes = text.split(/[\s,]+/).filter((word) => word !== "");
  const wrong = nodes.find((node) => !/^\S+:\d+$/.test(node));
  if (wrong === undefined) return nodes;
  throw new UsageProblem(`"${wrong}" is not a server address: expected host:port`);
}

function readList(file: string): string {
  try {
    return readText(file);
  } catch (error) {
    throw fileProblem("read", `"${file}"`, error);
  }
}

const recover: Command = {
  name: "recover",
  changes: true,
  group: "cluster",
  brief: "Rebuild a lost metadata store from the replica servers",
  details: [
    "Use this command if the metadata store is empty but the servers hold tables. Start all",
    "replica servers first. The command refuses if it finds too few replicas of a partition to",
    "include a current one. It prints what was found and what was decided.",
    'See docs/operate/disaster-recovery.md, "The metadata store is lost".',
  ],
  examples: ["recover", "recover -s 10.0.0.1:34801,10.0.0.2:34801 -b"],
  flags: [
    option("-s, --servers", "text", "Servers to query, as host:port,host:port", {
      default: "all that have contacted the meta server",
    }),
    option("-f, --file", "file", "File that lists the servers to query"),
    option(
      "-b, --skip_bad_nodes",
      "bool",
      "Continue without missing servers, and lose the writes that only they hold",
    ),
    option(
      "-l, --skip_lost_partitions",
      "bool",
      "Recreate partitions that no server holds as empty, and omit tables that no server describes",
    ),
    option(
      "-w, --wait_seconds",
      "int",
      "Maximum wait in seconds; the recovery continues in the background",
      { default: "until completion" },
    ),
    option("--status", "bool", "Only print the progress"),
  ],
  confirm(args) {
    if (args.has("status")) return undefined;
    const loss = args.has("skip_bad_nodes")
      ? " Writes that only missing servers hold will be lost, even if those servers return."
      : "";
    return `The tables will be rebuilt from the replica servers that respond now.${loss} Continue?`;
  },
  async run(context, args) {
    const seconds = boundedInt(args, "wait_seconds", 1, 1e6);
    const state = args.has("status") ? await context.admin.recoveryState() : await endOrState(
      context,
      context.admin.recover({
        nodes: namedNodes(args.text("servers"), args.text("file")),
        skipBadNodes: args.has("skip_bad_nodes"),
        skipLostPartitions: args.has("skip_lost_partitions"),
        onProgress: ({ state, detail }) => context.note(`${state}: ${detail}`),
      }),
      seconds,
    );
    context.isNegative = state.state !== "done" && !args.has("status");
    const head = state.detail === "" ? state.state : `${state.state}: ${state.detail}`;
    context.answer(state, [...state.lines, head].join("\n"));
    if (state.state !== "done" || args.has("status")) return;
    context.note(
      "Users, roles, backup policies and stored settings are not recovered, and no scheduled " +
        "backup runs. restore_metadata restores them from a backup repository.",
    );
  },
};

/** The end, or how it goes when the time is over. */
async function endOrState(
  context: Context,
  end: Promise<RecoveryState>,
  seconds: number | undefined,
): Promise<RecoveryState> {
  if (seconds === undefined) return await end;
  const ended = await withTimeout(end, seconds * 1000);
  if (ended !== undefined) return ended;
  context.note("The recovery continues; recover --status shows its progress");
  return await context.admin.recoveryState();
}

const dddDiagnose: Command = {
  name: "ddd_diagnose",
  changes: true,
  group: "cluster",
  brief: "Diagnose partitions that have no primary, and assign the most complete replica",
  details: [
    "Lists the partitions to which the meta server will not assign a primary automatically, with",
    "their former members, the state of each replica, quarantined copies, the reason, and the next",
    "step. It also reports how many",
    "hash keys in other partitions are locked by transactions until the partition has a primary.",
    "-a proposes the replica that loses the least data. Committed writes that this replica lacks",
    "are lost permanently. To choose a replica yourself, run propose GPID ASSIGN_PRIMARY NODE.",
    'See docs/operate/disaster-recovery.md, "A partition without a primary".',
  ],
  examples: ["ddd_diagnose", "ddd_diagnose -g 2.3 -a"],
  flags: [
    option("-g, --gpid", "text", "Only this table or partition, such as 2 or 2.3"),
    option("-d, --diagnose", "bool", "Only diagnose, which is the default"),
    option("-a, --assign", "bool", "Propose the replica that loses the least data as primary"),
    option("-s, --skip_prompt", "bool", "Same as --yes"),
  ],
  confirm(args) {
    if (!args.has("assign") || args.has("skip_prompt")) return undefined;
    return "Each lost partition will be assigned to the server with its newest replica. Writes " +
      "that this replica lacks will be lost. Continue?";
  },
  async run(context, args) {
    if (args.has("diagnose") && args.has("assign")) {
      throw new UsageProblem("Choose one of --diagnose and --assign");
    }
    const id = args.text("gpid") ?? "";
    if (!/^([1-9]\d*(\.\d+)?)?$/.test(id)) {
      throw new UsageProblem(`--gpid has "${id}", expected a table or a partition: 2 or 2.3`);
    }
    const all = await context.admin.dddDiagnose(Number(id.split(".")[0]));
    const lost = all.filter(({ config }) =>
      !id.includes(".") || formatPartition(config.partition) === id
    );
    const proposed: string[] = [];
    for (const { config, choice } of args.has("assign") ? lost : []) {
      if (choice === "") continue;
      const force = { node: choice, target: choice, force: true };
      await context.admin.propose(config.partition, "ASSIGN_PRIMARY", force);
      proposed.push(`proposed ${choice} for ${formatPartition(config.partition)}`);
    }
    context.isNegative = lost.length > proposed.length;
    const servers = lost.length === 0 ? [] : await context.admin.listNodes();
    const locked = await lockedFor(context, servers);
    const texts = lost.map((one) => lostText(one, locked, servers));
    context.answer(
      lost.map((one) => lostObject(one, locked, servers)),
      [...texts, ...proposed].join("\n\n"),
    );
    context.note(
      lost.length === 0
        ? "No partition is lost"
        : `${counted(lost.length, "partition")} without a primary`,
    );
  },
};

/** Locked hash keys whose transactions have their home in a partition, by its name. */
type Locked = ReadonlyMap<string, number>;

/** Asks all servers; one that does not answer, or knows no transactions, has none. */
async function lockedFor({ admin }: Context, servers: readonly NodeInfo[]): Promise<Locked> {
  const alive = servers.filter((one) => one.alive);
  const told = await Promise.all(
    alive.map(({ node }) => admin.remoteCommand(node, "transactions", []).catch(() => "")),
  );
  const all = new Map<string, number>();
  for (const line of told.flatMap(outputLines)) {
    if (!line.startsWith("[")) continue;
    const open: { readonly waitsFor?: Readonly<Record<string, number>> }[] = JSON.parse(line);
    for (const [home, count] of open.flatMap(({ waitsFor = {} }) => Object.entries(waitsFor))) {
      all.set(home, (all.get(home) ?? 0) + count);
    }
  }
  return all;
}

function lostText(partition: LostPartition, locked: Locked, servers: readonly NodeInfo[]): string {
  const { table, config, reason, choice, lost, nodes } = partition;
  const lines = nodes.map(({ node, alive, collected, report }) => {
    const has = report === undefined
      ? collected ? "no replica" : "has not reported"
      : `${
        report.status === "error" ? "corrupt, " : ""
      }ballot ${report.ballot}, committed ${report.committed}, prepared ${report.maxPrepared}, ` +
        `newest mutation of ballot ${report.mutationBallot}`;
    return `  ${node} ${alive ? "alive" : "dead"}: ${has}`;
  });
  const name = `${formatPartition(config.partition)} of "${table}", ballot ${config.ballot}`;
  const drops = config.lastDrops.join(", ");
  const count = locked.get(formatPartition(config.partition)) ?? 0;
  const loss = lost > 0 ? `loses ${lost} decrees` : "loses no known writes";
  return [
    `${name}: ${reason}`,
    `  last members: ${drops}; committed at least ${config.committedHint}`,
    ...lines,
    ...quarantinedCopies(partition, servers).map(({ node, path }) =>
      `  ${node} has a quarantined copy: ${path}`
    ),
    ...(count === 0 ? [] : [
      `  transactions: ${count} hash keys of other partitions are locked until it has a primary`,
    ]),
    choice === "" ? "  no live server has a usable replica" : `  least loss: ${choice}, ${loss}`,
    `  next: ${nextStep(partition, servers)}`,
  ].join("\n");
}

function lostObject(partition: LostPartition, locked: Locked, servers: readonly NodeInfo[]): Json {
  const { table, config, reason, choice, lost, nodes } = partition;
  return {
    partition: formatPartition(config.partition),
    table,
    ballot: config.ballot,
    reason,
    last_drops: [...config.lastDrops],
    committed: config.committedHint,
    choice,
    lost,
    quarantined: quarantinedCopies(partition, servers),
    next_step: nextStep(partition, servers),
    locked_hash_keys: locked.get(formatPartition(config.partition)) ?? 0,
    nodes: nodes.map(({ node, alive, collected, report }) => ({
      node,
      alive,
      collected,
      ballot: report?.ballot ?? null,
      committed: report?.committed ?? null,
      prepared: report?.maxPrepared ?? null,
    })),
  };
}

const blackList: Command = {
  name: "black_list",
  changes: true,
  group: "cluster",
  brief: "Show or change the list of servers that receive no new replicas",
  details: [
    "Listed servers keep serving their existing replicas. An entry persists across restarts until",
    "it is removed.",
  ],
  examples: ["black_list", "black_list add 10.0.0.1:34801"],
  positionals: [
    { ...actionOf(["show", "add", "remove"]), optional: true },
    OPTIONAL_NODE,
  ],
  async run(context, args) {
    const action = (args.text("action") ?? "show") as "show" | "add" | "remove";
    const node = args.text("node") ?? "";
    if ((action === "show") !== (node === "")) {
      throw new UsageProblem("Expected black_list, black_list add NODE or black_list remove NODE");
    }
    const nodes = await context.ensure(() => context.admin.blackList(action, node));
    context.answer(nodes, nodes.length === 0 ? "The blacklist is empty" : nodes.join("\n"));
  },
};

const metaExport: Command = {
  name: "meta_export",
  isOnce: true,
  group: "cluster",
  brief: "Export the cluster metadata to a file, for pegasus meta --import",
  details: [
    "The file is a snapshot of the tables, partition configurations, users and server marks. It contains",
    "no rows, and is safe to import only if nothing has changed since the export.",
    "If the export of thousands of partitions times out, start the shell with a larger --timeout.",
    'See docs/operate/disaster-recovery.md, "Moving the metadata store".',
  ],
  examples: ["meta_export state.json"],
  result: "text",
  positionals: [
    argument("<file>", "file", "Output file, which must not exist; - for standard output", {
      isResult: true,
    }),
  ],
  async run(context, args) {
    const file = args.needText("file");
    const text = await context.admin.exportState();
    if (file === "-") {
      const sink = await context.io.createFile(file);
      await sink.write(text);
      await sink.close();
      return context.answerFile(file, null, "");
    }
    // It holds the verifiers of users' passwords.
    try {
      createPrivateFile(file, text);
    } catch (error) {
      throw fileProblem("write", `"${file}"`, error);
    }
    const nodes = (JSON.parse(text) as { nodes: unknown[] }).nodes.length;
    context.answer({ file, nodes }, `OK, ${nodes} nodes`);
  },
};

/** See the file comment. */
export const RECOVERY_COMMANDS: readonly Command[] = [
  recover,
  dddDiagnose,
  blackList,
  metaExport,
];
