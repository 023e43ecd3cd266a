// may_stop: whether the process of a server can be stopped now, and what a drain still waits for. The answer is made
// of what meta knows: members, which of them are alive, and the balancer's word.

import { counted } from "../../../src/base/format.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import { listNames } from "../../../src/base/name_list.ts";
import { type Admin, Err, type NodeInfo, StoreError } from "../../../src/client/mod.ts";
import { minMembers } from "../../../src/schema/partition_config.ts";
import { argument, type Command } from "../declare.ts";

/** A partition of which a server has a copy. */
interface HeldPartition {
  readonly table: string;
  /** As in 1.3. */
  readonly partition: string;
  /** Members elsewhere that are alive. */
  readonly others: number;
  /** Copies it should have. */
  readonly wanted: number;
}

/** What would be missed without a server. */
class Absence {
  /** Servers that are alive. */
  readonly alive: ReadonlySet<string>;
  readonly held: readonly HeldPartition[];

  constructor(alive: ReadonlySet<string>, held: readonly HeldPartition[]) {
    this.alive = alive;
    this.held = held;
  }

  /** Partitions that would take no more writes. */
  get stopped(): HeldPartition[] {
    return this.held.filter(({ others, wanted }) => others < minMembers(wanted));
  }

  /** In words, to stand behind a reason. */
  get text(): string {
    const { length } = this.stopped;
    return length === 0
      ? "It can be stopped safely: the other servers can serve every partition"
      : `Do not stop it: ${counted(length, "partition")} would become unwritable`;
  }
}

/** Asks meta what would be missed without a server. */
export async function absenceOf(
  admin: Admin,
  node: string,
  nodes: readonly NodeInfo[],
): Promise<Absence> {
  const { tables } = await admin.listTables("available");
  const alive = new Set(nodes.filter((info) => info.alive).map((info) => info.node));
  const held: HeldPartition[] = [];
  for (const { name } of tables) {
    const { partitions } = await admin.tableConfig(name);
    for (const { partition, primary, secondaries, maxReplicaCount: wanted } of partitions) {
      const members = [primary, ...secondaries];
      if (!members.includes(node)) continue;
      const others = members.filter((member) => member !== node && alive.has(member)).length;
      held.push({ table: name, partition: formatPartition(partition), others, wanted });
    }
  }
  return new Absence(alive, held);
}

/** Why a drain is not over, as far as the balancer says. */
async function waitOf(admin: Admin, { replicas, primaries }: NodeInfo): Promise<string> {
  if (replicas === 0) return "It is drained: it has no replicas left";
  const { moving, waitsFor } = await admin.balance("status");
  const why = waitsFor !== ""
    ? `waits: ${waitsFor}`
    : moving > 0
    ? `${counted(moving, "move")} in progress`
    : "nothing is moving now; run drain for the reason";
  return `It is being drained: ${
    counted(replicas, "replica")
  } left, ${primaries} of them primaries; ${why}`;
}

function answerOf(node: string, { stopped, held }: Pick<Absence, "stopped" | "held">): string {
  if (stopped.length === 0) {
    const why = held.length === 0
      ? "it has no replicas"
      : `the other servers can serve its ${counted(held.length, "partition")}`;
    return `Yes, ${node} can be stopped now: ${why}`;
  }
  const last = stopped.filter(({ others }) => others === 0).length;
  const reads = last === 0
    ? ""
    : `, and ${last} of them unreadable, because no other live server has a replica`;
  const count = counted(stopped.length, "partition");
  return `No, do not stop ${node}: ${count} would become unwritable${reads}`;
}

/** What a server that is away is missed for. */
function lackOf(stopped: readonly HeldPartition[]): string {
  return stopped.length === 0
    ? "Every partition is available without it"
    : `Without it, ${counted(stopped.length, "partition")} cannot be written: restart it`;
}

export const MAY_STOP_COMMAND: Command = {
  name: "may_stop",
  group: "cluster",
  brief: "Check whether a replica server is safe to stop, and what its drain is waiting for",
  details: [
    "The exit status is 0 if every partition stays available without the server, and 1 if a",
    "partition would stop accepting writes or lose its last replica.",
    "For an outage of a few minutes, stop and restart the server; it catches up. For a longer one,",
    "drain it first so that no partition is under-replicated.",
  ],
  examples: ["may_stop 10.0.0.1:34801", "may_stop 10.0.0.1:34801 --watch 2"],
  result: {
    node: "text",
    may_stop: "bool",
    alive: "bool",
    draining: "bool",
    replicas: "int",
    would_stop: ["any"],
    drain: "text",
  },
  positionals: [argument("<node>", "node", "Server address (host:port), as listed by nodes")],
  async run(context, args) {
    const { admin } = context;
    const node = args.needText("node");
    const nodes = await admin.listNodes();
    const found = nodes.find((info) => info.node === node);
    if (found === undefined) {
      throw new StoreError(Err.OBJECT_NOT_FOUND, `There is no server ${node}; "nodes" lists them`);
    }
    const { stopped, held } = await absenceOf(admin, node, nodes);
    const isDraining = found.stats?.draining === true;
    const texts = found.alive
      ? [answerOf(node, { stopped, held })]
      : [`${node} is not responding: it is already stopped, or unreachable`, lackOf(stopped)];
    if (stopped.length > 0) {
      texts.push(`Tables: ${listNames(new Set(stopped.map(({ table }) => table)))}`);
    }
    const wait = isDraining && found.alive ? await waitOf(admin, found) : "";
    if (wait !== "") texts.push(wait);
    context.isNegative = stopped.length > 0;
    context.answer({
      node,
      may_stop: stopped.length === 0,
      alive: found.alive,
      draining: isDraining,
      replicas: held.length,
      would_stop: stopped.map(({ partition }) => partition),
      drain: wait,
    }, texts.join("\n"));
  },
};
