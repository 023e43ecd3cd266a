// Commands on the data directories of replica servers: how full they are, what is where, moves between the directories
// of one server, and more of them. See docs/operate/disks.md, "Disks".

import { counted } from "../../../src/base/format.ts";
import { sleep } from "../../../src/base/async.ts";
import { formatPartition, parsePartition, tableOf } from "../../../src/base/ids.ts";
import type { DiskInfo } from "../../../src/schema/types.ts";
import type { Context } from "../context.ts";
import { argument, type Command, eitherText, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import type { Json } from "../render.ts";
import { copyWatcher } from "./replica_copies.ts";
import { evenOut, type StoredReplica } from "./disk_plan.ts";
import { outputLines } from "./targets.ts";
import { alternative, NODE, partitionOf } from "./common.ts";

/** How often a move is looked at, ms, and for how long without any change. */
const POLL_MS = 500;
const STILL_MS = 60_000;
/** How long a disk may stay low after the last move, while the former copies are deleted. */
const FREEING_MS = 10_000;

const NODE_FLAG = option("-n, --node", "node", "Only this server");

const DETAILED = option("-d, --detailed", "bool", "Has no effect; the output is always detailed");

const diskCapacity: Command = {
  name: "disk_capacity",
  group: "cluster",
  brief: "List each server's data directories with their state, free space and replica count",
  details: [
    "A good directory accepts new replicas. A low one has too little free space for that, and a full",
    "one refuses writes. A bad one is out of use, and its replicas are on other disks or servers.",
    "A separate log directory is listed as (log). The exit status is 1 if a disk is full or bad.",
  ],
  result: [{
    node: "text",
    disk: "text",
    state: "text",
    free: "int?",
    total: "int?",
    free_percent: "int?",
    replicas: "int",
    primaries: "int",
    path: "text",
  }],
  flags: [NODE_FLAG, DETAILED],
  async run(context, args) {
    const only = args.text("node");
    const nodes = (await context.admin.listNodes()).filter(({ node }) =>
      only === undefined || node === only
    );
    if (nodes.length === 0) throw new UsageProblem(`There is no server "${only}"; see nodes`);
    nodes.sort((a, b) => a.node < b.node ? -1 : 1);
    const disks = nodes.flatMap(({ node, stats }) =>
      [...stats?.disks ?? [], ...stats?.logDisk ? [stats.logDisk] : []].map((disk) => ({
        node,
        disk,
      }))
    );
    const rows = disks.map(({ node, disk }) => [node, ...diskCells(context, disk)]);
    context.answerTable(CAPACITY_HEAD, rows);
    const bad = disks.filter(({ disk }) => disk.state === "bad");
    for (const { node, disk } of bad) context.note(`${node} ${disk.tag}: ${disk.reason}`);
    context.isNegative = bad.length > 0 || disks.some(({ disk }) => disk.isFull);
  },
};

const CAPACITY_HEAD = [
  ...["node", "disk", "state", "free", "total", "free_percent"],
  ...["replicas", "primaries", "path"],
];

function diskCells(context: Context, disk: DiskInfo): Json[] {
  const { tag, path, freeBytes, totalBytes, replicas, primaries } = disk;
  const state = disk.isFull ? "full" : disk.state;
  const bytes = (count: number): Json => totalBytes === 0 ? null : context.size(count);
  const percent = totalBytes === 0 ? null : Math.round(100 * freeBytes / totalBytes);
  return [tag, state, bytes(freeBytes), bytes(totalBytes), percent, replicas, primaries, path];
}

const diskReplica: Command = {
  name: "disk_replica",
  group: "cluster",
  brief: "List the data directory of each replica",
  examples: ["disk_replica -n 127.0.0.1:34801 --table temp"],
  result: [{ node: "text", disk: "text", partition: "text", status: "text", bytes: "int" }],
  flags: [NODE_FLAG, option("-a, --table", "table", "Only replicas of this table")],
  async run(context, args) {
    const only = args.text("node");
    const name = args.text("table");
    const table = name === undefined ? undefined : (await context.admin.tableConfig(name)).tableId;
    const nodes = (await context.admin.listNodes()).filter(({ node, alive }) =>
      only === undefined ? alive : node === only
    );
    if (nodes.length === 0) throw new UsageProblem(`There is no server "${only}"; see nodes`);
    const answers = await Promise.all(nodes.map(({ node }) => replicasOf(context, node)));
    const rows = nodes.flatMap(({ node }, i) =>
      answers[i]!.filter((replica) => table === undefined || tableIdOf(replica) === table)
        .map((
          one,
        ) => [node, one.disk, one.partition, one.role ?? one.status, context.size(one.bytes)])
    );
    rows.sort((a, b) => String(a) < String(b) ? -1 : 1);
    context.answerTable(["node", "disk", "partition", "status", "bytes"], rows);
  },
};

function tableIdOf({ partition }: StoredReplica): number {
  return tableOf(parsePartition(partition) ?? 0);
}

/** What a server stores, by its own account. */
async function replicasOf({ admin }: Context, node: string): Promise<StoredReplica[]> {
  const output = await admin.remoteCommand(node, "disk-replicas", []);
  return outputLines(output).map((line) => JSON.parse(line) as StoredReplica);
}

const diskMigrate: Command = {
  name: "disk_migrate",
  isLong: true,
  changes: true,
  group: "cluster",
  brief: "Move a replica to another data directory on the same server",
  details: [
    "The replica stays in its group while it is copied and verified, and pauses only to switch.",
    "Naming the disk that it is on cancels a running move.",
    "A primary cannot be moved unless its table has one replica: transfer its role first, for",
    "example with propose GPID DOWNGRADE_TO_SECONDARY NODE.",
  ],
  examples: [
    "disk_migrate 1.3 127.0.0.1:34801 data2",
    "disk_migrate -g 1.3 -n 127.0.0.1:34801 -t data2",
  ],
  positionals: [
    argument("[partition]", "text", "Partition, such as 1.3"),
    argument("[server]", "node", "Server address (host:port)"),
    argument("[disk]", "text", "Destination disk, as listed by disk_capacity"),
  ],
  flags: [
    alternative("-g, --gpid", "text", "partition"),
    alternative("-n, --node", "node", "server"),
    option("-f, --from", "text", "Fail unless the replica is on this disk"),
    alternative("-t, --to", "text", "destination disk"),
  ],
  async run(context, args) {
    const gpid = eitherText(args, "partition", "gpid");
    const partition = partitionOf(gpid);
    const [node, to] = [eitherText(args, "server", "node"), eitherText(args, "disk", "to")];
    const from = args.text("from");
    const held = from === undefined
      ? undefined
      : (await replicasOf(context, node)).find((r) => r.partition === formatPartition(partition));
    if (held?.disk !== from) {
      throw new Error(`${gpid} is on ${held?.disk ?? `no disk of ${node}`}, not on ${from}`);
    }
    const hasMoved = await migrate(context, partition, node, to);
    context.isNegative = !hasMoved;
    const name = formatPartition(partition);
    const text = hasMoved
      ? `OK, ${name} is on ${to}`
      : `${name} has not reappeared on ${to} yet; see disk_replica and the server's log`;
    context.answer({ partition: name, node, disk: to, moved: hasMoved }, text);
  },
};

/**
 * @param pendingBytes The size of the moves that follow.
 * @returns Whether it is there, and no less than it was before.
 */
async function migrate(
  context: Context,
  partition: number,
  node: string,
  to: string,
  pendingBytes = 0,
): Promise<boolean> {
  const { admin } = context;
  const name = formatPartition(partition);
  const look = async () => (await replicasOf(context, node)).find((r) => r.partition === name);
  const before = await look();
  await admin.remoteCommand(node, "disk-migrate", [name, to]);
  const showCopies = copyWatcher(context);
  let shown = "";
  for (let changedAt = performance.now(); performance.now() - changedAt < STILL_MS;) {
    const replica = await look();
    showCopies(replica?.copy && !context.signal.aborted ? [replica.copy] : [], { pendingBytes });
    const isBack = [before?.role ?? before?.status, "secondary", "primary"].includes(
      replica?.status,
    );
    if (replica?.disk === to && isBack) return true;
    if (replica?.disk !== to && replica?.moveFailure !== undefined) {
      context.note(`${name} stays on ${replica.disk}: ${replica.moveFailure}`);
      return false;
    }
    const text = replica === undefined || replica.role !== undefined ||
        (replica.status === "learner" && replica.disk !== to)
      ? `${name}: moving`
      : `${name}: ${replica.status} on ${replica.disk}`;
    if (text !== shown) {
      context.note(text);
      changedAt = performance.now();
    }
    shown = text;
    // The replica is reported as a learner for as long as its copy makes progress.
    if (replica?.status === "learner") changedAt = performance.now();
    if (context.signal.aborted) return false;
    await sleep(POLL_MS);
  }
  return false;
}

const diskBalance: Command = {
  name: "disk_balance",
  isLong: true,
  changes: true,
  group: "cluster",
  brief: "Move replicas between a server's data directories until they are equally full",
  details: [
    "Moves one replica at a time, as disk_migrate does. Primaries stay, except those of tables",
    "with one replica on a low disk. The exit status is 1 if a move fails, if a disk stays low, or",
    "if the disks are uneven and no replica can be moved.",
  ],
  examples: ["disk_balance 127.0.0.1:34801 --dry_run"],
  positionals: [NODE],
  flags: [option("--dry_run", "bool", "Only print the moves")],
  async run(context, args) {
    const node = args.needText("node");
    const isKnown = (await context.admin.listNodes()).some((info) => info.node === node);
    if (!isKnown) throw new UsageProblem(`There is no server "${node}"; see nodes`);
    const replicas = await replicasOf(context, node);
    const sizes = new Map(replicas.map(({ partition, bytes }) => [partition, bytes]));
    const disks = await disksOf(context, node, replicas);
    const moves = evenOut(disks, replicas);
    const rows = moves.map(({ partition, from, to }) => [partition, from, to]);
    if (args.has("dry_run")) return context.answerTable(["partition", "from", "to"], rows);
    let done = 0;
    for (const { partition, to } of moves) {
      if (context.signal.aborted) break;
      const pendingBytes = moves.slice(done + 1).reduce(
        (sum, one) => sum + sizes.get(one.partition)!,
        0,
      );
      const hasMoved = await migrate(context, parsePartition(partition)!, node, to, pendingBytes);
      if (!hasMoved) break;
      done++;
      context.note(`${done} of ${moves.length} moved: ${partition} to ${to}`);
    }
    const moved = counted(done, "replica");
    const problem = done < moves.length
      ? `Stopped after ${moved}`
      : done === 0
      ? whyUnbalanced(disks, replicas)
      : await whyStillLow(context, node, moved);
    context.isNegative = problem !== undefined;
    const text = problem ?? (done === 0 ? "OK, nothing to move" : `OK, moved ${moved}`);
    context.answer({ node, planned: moves.length, moved: done }, text);
  },
};

/**
 * The data directories of a server by its own account, because the meta leader hears of a new one late. A small disk can be
 * nearly full before it is low, and counts as low here.
 */
async function disksOf(
  { admin }: Context,
  node: string,
  replicas: readonly StoredReplica[],
): Promise<DiskInfo[]> {
  const disks = await admin.remoteCommand(node, "disks", []).then(
    (output) => outputLines(output).map((line) => JSON.parse(line) as DiskInfo),
    // The first build lacks the command.
    async () => (await admin.listNodes()).find((info) => info.node === node)?.stats?.disks ?? [],
  );
  const scarce = new Set(replicas.filter(({ isScarce }) => isScarce).map(({ disk }) => disk));
  return disks.map((disk) =>
    disk.state === "good" && scarce.has(disk.tag) ? { ...disk, state: "low" } : disk
  );
}

function lowTags(disks: readonly DiskInfo[]): string {
  return disks.filter(({ state }) => state === "low").map(({ tag }) => tag).join(", ");
}

/** Why no move was planned although one is needed; `undefined` if none is. */
function whyUnbalanced(
  disks: readonly DiskInfo[],
  replicas: readonly StoredReplica[],
): string | undefined {
  const [needed] = evenOut(disks, replicas, () => true);
  if (needed !== undefined) {
    const { status } = replicas.find(({ partition }) => partition === needed.partition)!;
    return `Cannot even out the disks: ${needed.partition} on ${needed.from} has the status ` +
      `${status}, and no other replica can move instead; see help disk_migrate`;
  }
  const low = lowTags(disks);
  if (low === "") return undefined;
  return `Cannot relieve ${low}: no replica can move to another disk; free space, or run add_disk`;
}

async function whyStillLow(
  context: Context,
  node: string,
  moved: string,
): Promise<string | undefined> {
  for (const until = performance.now() + FREEING_MS;; await sleep(POLL_MS)) {
    const low = lowTags(await disksOf(context, node, await replicasOf(context, node)));
    if (low === "") return undefined;
    if (performance.now() >= until || context.signal.aborted) {
      return `Moved ${moved}, but space is still low on ${low}; see disk_replica and log_holders`;
    }
  }
}

const addDisk: Command = {
  name: "add_disk",
  changes: true,
  group: "cluster",
  brief: "Add data directories to a running server",
  details: [
    "Either all directories are added or none. Each is checked as at startup and must be empty. A",
    "tag names the disk; the default is data1, data2, ... by position.",
    "New replicas use the directories immediately, and disk_balance moves existing ones. The",
    "server also uses them after a restart.",
    'See docs/operate/disks.md, "Disks".',
  ],
  examples: [
    "add_disk 127.0.0.1:34801 ssd3:/mnt/ssd3,ssd4:/mnt/ssd4  # ssd3 and ssd4 are tags",
  ],
  positionals: [
    argument("[server]", "node", "Server address (host:port)"),
    argument("[disks]", "text", "Comma-separated list of [TAG:]PATH"),
  ],
  flags: [
    alternative("-n, --node", "node", "server"),
    alternative("-d, --disk", "text", "directories"),
  ],
  async run(context, args) {
    const node = eitherText(args, "server", "node");
    const wanted = eitherText(args, "disks", "disk");
    const answer = await context.admin.remoteCommand(node, "add-disk", [wanted]);
    const { disks, setting, shared } = JSON.parse(answer) as AddedDisks;
    for (const tag of shared) {
      context.note(`${tag} shares its disk with another data directory: is its own disk mounted?`);
    }
    context.note(`Existing replicas stay where they are until you run disk_balance ${node}`);
    const names = disks.map(({ tag, path }) => `${tag} (${path})`).join(", ");
    const text = `OK, ${node} uses ${names}`;
    context.answer({ node, disks, data_dir: setting, shared }, text);
  },
};

/** What a server answers to add-disk. */
interface AddedDisks {
  readonly disks: readonly { readonly tag: string; readonly path: string }[];
  /** Value of `data-dir` for the next start. */
  readonly setting: string;
  /** Tags of those that share their disk with another data directory. */
  readonly shared: readonly string[];
}

/** See the file comment. */
export const DISK_COMMANDS: readonly Command[] = [
  diskCapacity,
  diskReplica,
  diskMigrate,
  diskBalance,
  addDisk,
];
