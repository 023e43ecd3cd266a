// Commands that move replicas between servers: balance, drain, undrain, forget_node. They start what meta does
// and watch it; ended by Ctrl-C they leave it running. See docs/internals/meta.md, "Balancer", and docs/operate/deploy-systemd.md.

import { counted } from "../../../src/base/format.ts";
import { formatPartition, indexOf, parsePartition, tableOf } from "../../../src/base/ids.ts";
import type { BalanceState } from "../../../src/client/admin.ts";
import type { Admin, NodeInfo } from "../../../src/client/mod.ts";
import { membersOf } from "../../../src/meta/state/config_change.ts";
import { placeOf } from "../../../src/meta/state/domains.ts";
import { type BalanceMove, deadMetasOf } from "../../../src/schema/messages/meta_rpc.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option } from "../declare.ts";
import { absenceOf, MAY_STOP_COMMAND } from "./may_stop.ts";
import { UsageProblem } from "../words.ts";
import { formatSeconds, type Json, rowObjects } from "../render.ts";
import { NO_WAIT, NODE } from "./common.ts";
import { copyWatcher } from "./replica_copies.ts";

/** Looks in a row that must show no progress possible before a command stops waiting. */
const STILL_LOOKS = 20;

/** Rows of a plan that people are shown. */
const SHOWN_MAX = 30;

/** The original's names of moves. */
const MOVE_KINDS = {
  move_pri: "movePrimary",
  copy_pri: "copyPrimary",
  copy_sec: "copySecondary",
} as const;
const ONE_MOVE = ["gpid", "type", "from", "to"] as const;

const MOVE_HEAD = ["partition", "move", "from", "to"];
const SHARE_HEAD = ["node", "primaries", "planned", "replicas", "planned_replicas"];

const balance: Command = {
  name: "balance",
  isLong: true,
  changes: true,
  group: "cluster",
  brief: "Move replicas to rebalance the cluster",
  details: [
    "Prints the plan, starts it and waits for completion. About ten moves run at a time, and",
    "further moves start only while every partition is healthy. For continuous rebalancing, run",
    "set_meta_level lively.",
    "With --gpid, --type, --from and --to, the command makes a single move instead.",
  ],
  examples: [
    "balance --dry_run",
    "balance -g 1.3 -p move_pri -f 10.0.0.1:34801 -t 10.0.0.2:34801",
  ],
  flags: [
    option("--dry_run", "bool", "Only print the plan"),
    option("--stop", "bool", "Stop the current rebalancing run"),
    option("-g, --gpid", "text", "Partition for a single move, such as 1.3"),
    option(
      "-p, --type",
      "text",
      "Transfer the primary role to a member, or copy a primary or a secondary",
      { choices: Object.keys(MOVE_KINDS) },
    ),
    option("-f, --from", "node", "Source server"),
    option("-t, --to", "node", "Destination server"),
    NO_WAIT,
  ],
  async run(context, args) {
    const { admin } = context;
    if (ONE_MOVE.some((name) => args.text(name) !== undefined)) return await moveOne(context, args);
    if (args.has("stop")) {
      if (args.has("dry_run")) throw new UsageProblem("Choose one of --stop and --dry_run");
      await context.ensure(() => admin.balance("stop"));
      return context.answer("OK", "OK, stopped");
    }
    const plan = await admin.balance("plan");
    const shares = sharesOf(plan, await admin.listNodes());
    if (args.has("dry_run")) {
      return context.answer(planJson(plan, shares), planText(context, plan, shares));
    }
    const shown = planText(context, plan, shares);
    if (!context.json) context.answer([], shown);
    await context.ensure(() => admin.balance("start"));
    if (args.has("no_wait")) return context.answer({ started: true }, "OK, started");
    const startedAt = performance.now();
    const last = await watchBalance(context, plan.running ? plan.started : 0);
    const { started: moves, isDone, spaceLimits, remaining, waitsFor } = last;
    const seconds = Math.round(performance.now() - startedAt) / 1000;
    context.isNegative = !isDone;
    const text = !isDone && !context.signal.aborted
      ? `The balancer was stopped after ${counted(moves, "move")}, with ${remaining} left` +
        `${waitsFor === "" ? "" : ` (${waitsFor})`}; run balance again to continue`
      : !isDone
      ? `Interrupted after ${counted(moves, "move")}; the balancer is still running, balance ` +
        "--stop stops it"
      : moves === 0
      ? `OK, the cluster is ${balancedText(spaceLimits)}`
      : `OK, after ${counted(moves, "move")} in ${formatSeconds(seconds)}`;
    const result = { moves, seconds, done: isDone, ...limitsJson(spaceLimits) };
    context.answer(result, [text, ...limitLines(spaceLimits)].join("\n"));
  },
};

/** One move that the operator chose. */
async function moveOne(context: Context, args: Args): Promise<void> {
  const [gpid, type, from, to] = ONE_MOVE.map((name) => args.text(name) ?? "");
  const partition = parsePartition(gpid!);
  if (partition === undefined || type === "" || from === "" || to === "") {
    throw new UsageProblem("A single move requires --gpid (such as 1.3), --type, --from and --to");
  }
  const kind = MOVE_KINDS[type as keyof typeof MOVE_KINDS];
  const move = { partition, kind, from: from!, to: to! };
  await context.admin.moveReplica(move);
  const value = { partition: gpid!, move: kind, from: from!, to: to! };
  if (args.has("no_wait")) return context.answer(value, `OK, ${gpid} is moving`);
  const showCopies = copyWatcher(context);
  const isIdle = async (): Promise<boolean> => {
    const { moving, copies } = await context.admin.balance("status");
    showCopies(copies?.filter((copy) => copy.partition === partition));
    return moving === 0;
  };
  // A new meta leader learns of a running move only from the servers' next reports.
  let idleLooks = 0;
  const look = async (): Promise<"moved" | "moving" | "abandoned"> => {
    idleLooks = await isIdle() ? idleLooks + 1 : 0;
    if (idleLooks === 0) return "moving";
    if (await hasMoved(context.admin, move)) return "moved";
    return idleLooks < STILL_LOOKS ? "moving" : "abandoned";
  };
  const state = await context.poll(look, (state) => state !== "moving");
  context.isNegative = state !== "moved";
  const text = {
    moved: `OK, ${gpid} has moved`,
    moving: `Interrupted; ${gpid} is still moving`,
    abandoned: `${gpid} has not moved, because a failure or an operator cancelled the move`,
  }[state];
  context.answer({ ...value, done: state === "moved" }, `${text}; app -d shows where it is`);
}

/** Whether the configuration of a partition shows the result of a move. */
async function hasMoved(
  admin: Admin,
  { partition, kind, from, to }: BalanceMove,
): Promise<boolean> {
  const { tables } = await admin.listTables();
  const table = tables.find(({ tableId }) => tableId === tableOf(partition));
  const config = table && (await admin.tableConfig(table.name)).partitions[indexOf(partition)];
  if (config === undefined) return false;
  const members = membersOf(config);
  return (kind === "copySecondary" ? members.includes(to) : config.primary === to) &&
    (kind === "movePrimary" || !members.includes(from));
}

/** A row per alive server: what it has, and will have. */
function sharesOf({ next }: BalanceState, nodes: readonly NodeInfo[]): Json[][] {
  const alive = nodes.filter((node) => node.alive).sort((a, b) => a.node < b.node ? -1 : 1);
  const after = new Map(
    alive.map(({ node, primaries, replicas }) => [node, { primaries, replicas }]),
  );
  const add = (node: string, primaries: number, replicas: number) => {
    const counts = after.get(node);
    if (counts === undefined) return;
    counts.primaries += primaries;
    counts.replicas += replicas;
  };
  for (const { kind, from, to } of next) {
    const primaries = Number(kind !== "copySecondary");
    const replicas = Number(kind !== "movePrimary");
    add(from, -primaries, -replicas);
    add(to, primaries, replicas);
  }
  return alive.map(({ node, primaries, replicas }) => {
    const planned = after.get(node)!;
    return [node, primaries, planned.primaries, replicas, planned.replicas];
  });
}

function balancedText(spaceLimits: readonly string[]): string {
  return spaceLimits.length === 0 ? "balanced" : "as balanced as its disks allow";
}

function limitLines(spaceLimits: readonly string[]): string[] {
  return spaceLimits.map((limit) => `Other replicas stay, because ${limit}`);
}

function limitsJson(spaceLimits: readonly string[]): Record<string, Json> {
  return spaceLimits.length === 0 ? {} : { space_limits: [...spaceLimits] };
}

function planJson(
  { next, waitsFor, isMore, spaceLimits }: BalanceState,
  shares: readonly Json[][],
): Json {
  return {
    moves: next.map(({ partition, kind, from, to }) => ({
      partition: formatPartition(partition),
      move: kind,
      from,
      to,
    })),
    is_more: isMore,
    waits_for: waitsFor,
    ...limitsJson(spaceLimits),
    servers: rowObjects(SHARE_HEAD, shares),
  };
}

function planText(
  context: Context,
  { next, waitsFor, isMore, spaceLimits }: BalanceState,
  shares: readonly Json[][],
): string {
  const wait = waitsFor === "" ? [] : [`Nothing can move now: ${waitsFor}`];
  if (next.length === 0) {
    const text = wait[0] ?? `Nothing to move: the cluster is ${balancedText(spaceLimits)}`;
    return [text, ...limitLines(spaceLimits)].join("\n");
  }
  const rows = next.slice(0, SHOWN_MAX)
    .map(({ partition, kind, from, to }) => [formatPartition(partition), kind, from, to]);
  const rest = next.length - rows.length;
  const kinds = Object.values(MOVE_KINDS).map((kind) =>
    [kind, next.filter((move) => move.kind === kind).length] as const
  ).filter(([, count]) => count > 0).map(([kind, count]) => `${count} ${kind}`);
  return [
    context.renderTable(MOVE_HEAD, rows),
    ...(rest > 0 ? [`... and ${rest} more`] : []),
    `${counted(next.length, "move")}${isMore ? ", more to come" : ""}: ${kinds.join(", ")}`,
    "",
    context.renderTable(SHARE_HEAD, shares),
    ...limitLines(spaceLimits),
    ...wait,
  ].join("\n");
}

/** Whether the time left follows from bytes. The count of moves would mislead, because moving a primary takes no time. */
function hasCopies({ copies, pendingBytes = 0 }: BalanceState): boolean {
  return copies !== undefined || pendingBytes > 0;
}

/**
 * Waits until the cluster is balanced, the run has been stopped, or Ctrl-C is pressed.
 *
 * @param before The moves that a running balancer had started before the command.
 * @returns The last state, with the moves that were started since then under all meta leaders.
 */
async function watchBalance(
  context: Context,
  before: number,
): Promise<BalanceState & { isDone: boolean }> {
  const startedAt = performance.now();
  let shown = "";
  const showCopies = copyWatcher(context);
  // At level lively the balancer never stops running, and a run that has stopped proves nothing.
  const isDone = ({ moving, waitsFor, remaining }: BalanceState): boolean =>
    moving === 0 && waitsFor === "" && remaining === 0;
  let [earlier, current, stoppedLooks] = [-before, before, 0];
  const look = async (): Promise<BalanceState> => {
    const state = await context.admin.balance("status");
    // Each meta leader and each run counts from zero.
    if (state.started < current) earlier += current;
    current = state.started;
    return { ...state, started: earlier + current };
  };
  const last = await context.poll(look, (state) => {
    stoppedLooks = state.running || state.moving > 0 ? 0 : stoppedLooks + 1;
    if (isDone(state) || stoppedLooks >= STILL_LOOKS) return true;
    const { moving, started, waitsFor, remaining, isMore } = state;
    const done = Math.max(0, started - moving);
    const rate = done / ((performance.now() - startedAt) / 1000);
    const left = moving + remaining;
    const time = rate > 0 && !isMore && !hasCopies(state)
      ? `, about ${formatSeconds(left / rate)} left`
      : "";
    const speed = done > 0 ? `, ${rate.toFixed(1)} moves/s` : "";
    const wait = moving === 0 && waitsFor !== "" ? `; waits: ${waitsFor}` : "";
    const figures = `${done} done, ${moving} moving, ${isMore ? "more than " : ""}${remaining} ` +
      "remaining";
    if (figures + wait !== shown) context.note(`${figures}${speed}${time}${wait}`);
    shown = figures + wait;
    showCopies(state.copies, state);
    return false;
  });
  return { ...last, isDone: isDone(last) };
}

const drain: Command = {
  name: "drain",
  isLong: true,
  changes: true,
  group: "cluster",
  brief:
    "Move all replicas off a server for maintenance or decommissioning, and assign it no new ones",
  details: [
    "The server stays drained until undrain, even across restarts. Primary roles move first, then",
    "replicas, and then the other servers are rebalanced. may_stop shows the progress, also after",
    "Ctrl-C or --no_wait.",
  ],
  examples: ["drain 10.0.0.1:34801"],
  positionals: [argument("<node>", "node", "Server address (host:port), as listed by nodes")],
  flags: [NO_WAIT],
  async run(context, args) {
    const node = args.needText("node");
    const drained = await context.ensure(() => context.admin.drain(node, true));
    if (args.has("no_wait")) return context.answer({ node }, `OK, ${node} is being drained`);
    const { replicas, primaries, waitsFor } = await watchDrain(context, node);
    context.isNegative = replicas > 0;
    const why = context.signal.aborted
      ? "interrupted, but the drain continues"
      : waitsFor === ""
      ? await whyNotEmpty(context.admin, node, drained)
      : waitsFor;
    const text = replicas === 0
      ? `OK, ${node} is empty`
      : `${node} still has ${counted(replicas, "replica")}, ${primaries} of them primaries: ${why}`;
    context.answer({ node, replicas, primaries }, text);
  },
};

/** What keeps replicas on a drained server, and whether its process can be stopped all the same. */
export async function whyNotEmpty(
  admin: Admin,
  node: string,
  drained: readonly string[],
): Promise<string> {
  const nodes = await admin.listNodes();
  const absence = await absenceOf(admin, node, nodes);
  const wanted = Math.max(0, ...absence.held.map((partition) => partition.wanted));
  const takers = [...absence.alive].filter((other) => !drained.includes(other)).length;
  const reason = takers < wanted
    ? `another server is needed, because ${wanted} replicas are required and only ` +
      `${counted(takers, "other server")} can hold one`
    : await whyNotTaken(admin, wanted, nodes.filter((other) => !drained.includes(other.node)));
  return `${reason}. ${absence.text}`;
}

/** Why servers that could have a copy get none. @param others Those that are not drained */
async function whyNotTaken(
  admin: Admin,
  wanted: number,
  others: readonly NodeInfo[],
): Promise<string> {
  const hasRoom = ({ alive, stats }: NodeInfo) =>
    alive && stats?.disks.some(({ state }) => state === "good") === true;
  const roomy = others.filter(hasRoom);
  if (roomy.length < wanted) return "the other servers have no free space";
  const blackList = await admin.blackList("show");
  const usable = roomy.filter(({ node }) => !blackList.includes(node));
  if (usable.length < wanted) return "the other servers with free space are on the blacklist";
  const hosts = new Set(usable.map(({ node, labels }) => placeOf(node, labels).host)).size;
  const { spaceLimits } = await admin.balance("status");
  return hosts < wanted
    ? `${wanted} replicas need separate hosts, but the other servers are on only ${hosts}`
    : spaceLimits.length > 0
    ? spaceLimits.join("; ")
    : "the other servers restarted too often recently and get no new replicas for now";
}

/** Until the server is empty, or nothing has changed for a while. */
async function watchDrain(
  context: Context,
  node: string,
): Promise<{ replicas: number; primaries: number; waitsFor: string }> {
  const startedAt = performance.now();
  let shown = "";
  let first = -1;
  let still = 0;
  const showCopies = copyWatcher(context);
  const look = async () => {
    const found = (await context.admin.listNodes()).find((info) => info.node === node);
    const { replicas = 0, primaries = 0 } = found ?? {};
    return { ...await context.admin.balance("status"), replicas, primaries };
  };
  return await context.poll(look, (state) => {
    const { replicas, primaries, moving, running, remaining, copies } = state;
    // What it had is spread evenly in the end.
    const isDone = replicas === 0 && (!running || (moving === 0 && remaining === 0));
    if (first < 0) first = replicas;
    const rate = (first - replicas) / ((performance.now() - startedAt) / 1000);
    const time = rate > 0 && replicas > 0 && !hasCopies(state)
      ? `, ${rate.toFixed(1)} replicas/s, about ${formatSeconds(replicas / rate)} left`
      : "";
    const text = replicas === 0
      ? `${node} is empty; ${counted(moving + remaining, "move")} left to balance the other ` +
        "servers"
      : `${node}: ${counted(replicas, "replica")} left, ${primaries} of them primaries`;
    if (text !== shown) context.note(`${text}${time}`);
    showCopies(copies, state);
    // The drain continues when a repair that it waits for has finished.
    const isCopying = copies?.some(({ bytesPerSecond }) => bytesPerSecond > 0) === true;
    if (text !== shown || moving > 0 || isCopying) still = 0;
    shown = text;
    return isDone || still++ >= STILL_LOOKS;
  });
}

const undrain: Command = {
  name: "undrain",
  changes: true,
  group: "cluster",
  brief: "Allow a drained server to receive replicas again",
  examples: ["undrain 10.0.0.1:34801"],
  positionals: [NODE],
  async run(context, args) {
    const node = args.needText("node");
    const drained = await context.ensure(() => context.admin.drain(node, false));
    context.answer({ node, drained }, `OK; "balance" moves replicas to it`);
  },
};

const forgetNode: Command = {
  name: "forget_node",
  changes: true,
  group: "cluster",
  brief: "Remove a decommissioned server from the cluster",
  details: [
    "The server must be dead and must not be a member of any partition: drain it, stop its",
    "process, and then run this command. A process that later starts under the same name is",
    "treated as a new server. A dead meta server is removed in the same way.",
  ],
  examples: ["forget_node 10.0.0.4:34801"],
  positionals: [NODE],
  async run(context, args) {
    const node = args.needText("node");
    const { admin } = context;
    const info = await admin.clusterInfo();
    if (info.metaServers.includes(node) || deadMetasOf(info).includes(node)) {
      await admin.remoteCommand(info.primaryMeta, "forget-meta", [node]);
    } else await admin.forgetNode(node);
    context.answer({ node }, `OK, ${node} is removed from the list of servers`);
  },
};

/** See the file comment. */
export const BALANCE_COMMANDS: readonly Command[] = [
  balance,
  drain,
  undrain,
  MAY_STOP_COMMAND,
  forgetNode,
];
