// The rewriting of a table's files on all servers: started on each, then asked for. Used by the shell, by the benchmark
// before it measures what it loaded, and by meta for tools that ask it alone.

import { parsePartition, tableOf } from "../../src/base/ids.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { SHARD_PREFIX } from "../../src/base/frozen_texts.ts";
import type { Admin } from "../../src/client/mod.ts";
import { ROW_RULES } from "../../src/schema/table_envs.ts";
import type { TableInfo } from "../../src/schema/types.ts";
import { type RemoteCommands, wrong } from "../server/remote_commands.ts";

/** Servers as they can be asked. */
type Servers = Pick<Admin, "listNodes" | "remoteCommand">;

/** How far one replica is. */
export interface ReplicaCompaction {
  readonly node: string;
  readonly gpid: string;
  readonly state: string;
  /** What a finished one was and is, as the server says it. */
  readonly detail: string;
}

/** Whether a replica has yet to end. */
export function isOpen({ state }: ReplicaCompaction): boolean {
  return state === "queued" || state === "running";
}

/** The number of replicas that have ended, plus the completed part of each running one. */
export function replicasDone(states: readonly ReplicaCompaction[]): number {
  return states.reduce((sum, state) => {
    const [, done = 0, total = 0] = /^(\d+) of (\d+) bytes/.exec(state.detail)?.map(Number) ?? [];
    return sum + (isOpen(state) ? Math.min(0.99, done / Math.max(1, total)) : 1);
  }, 0);
}

/** The servers that can be asked, by name. @throws {StoreError} No meta server answers */
export async function aliveNodes(admin: Pick<Servers, "listNodes">): Promise<string[]> {
  const nodes = await admin.listNodes();
  return nodes.filter(({ alive }) => alive).map(({ node }) => node).sort();
}

/** Rules stay after their pass, and a compaction would also apply them to the rows that were written since. */
export function rulesNote({ name, envs }: Pick<TableInfo, "name" | "envs">): string | undefined {
  if (!envs.get(ROW_RULES)) return undefined;
  return `Table "${name}" has compaction rules, which will delete or change all rows that match ` +
    `them now. To only reclaim space, first run "use ${name}; del_app_envs ${ROW_RULES}".`;
}

/** Starts it on the servers. @throws {StoreError} A server refuses or does not answer */
export async function startCompaction(
  admin: Servers,
  nodes: readonly string[],
  tableId: number,
): Promise<void> {
  await Promise.all(nodes.map((node) => admin.remoteCommand(node, "compact", [String(tableId)])));
}

/** The table's replicas on a server, as it tells them. @throws {StoreError} It does not answer */
export async function compactionsOf(
  admin: Servers,
  node: string,
  tableId: number,
): Promise<ReplicaCompaction[]> {
  const output = await admin.remoteCommand(node, "compaction", []);
  const states: ReplicaCompaction[] = [];
  for (const line of output.split("\n")) {
    const [gpid = "", state = "", ...rest] = line.replace(SHARD_PREFIX, "").split(" ");
    const partition = parsePartition(gpid);
    if (partition === undefined || tableOf(partition) !== tableId) continue;
    states.push({ node, gpid, state, detail: rest.join(" ") });
  }
  return states;
}

/** Maintenance commands of meta that do both, for programs. */
export function compactionCommands(servers: Servers): RemoteCommands {
  return {
    "compact-table": {
      args: "TABLE_ID",
      brief: "Compact a table on every server",
      async run(words) {
        const tableId = tableIdOf(words);
        const nodes = await aliveNodes(servers);
        await startCompaction(servers, nodes, tableId);
        return `${nodes.length} servers are compacting table ${tableId}`;
      },
    },
    "compaction-progress": {
      args: "TABLE_ID",
      brief: "Progress of a table's manual compaction, in percent of its replicas",
      async run(words) {
        const tableId = tableIdOf(words);
        const nodes = await aliveNodes(servers);
        const asked = nodes.map((node) => compactionsOf(servers, node, tableId));
        const states = (await Promise.all(asked)).flat();
        if (states.length === 0) {
          throw new StoreError(
            Err.INVALID_STATE,
            `No server was asked to compact table ${tableId}`,
          );
        }
        return String(Math.floor(100 * replicasDone(states) / states.length));
      },
    },
  };
}

function tableIdOf([word = "", ...rest]: readonly string[]): number {
  if (/^[1-9]\d{0,9}$/.test(word) && rest.length === 0) return Number(word);
  throw wrong("Expected a table ID, such as 2");
}
