// Maintenance commands of a replica server, for `remote_command` of the shell. Each answers with text. Whichever
// shard is asked, the whole server answers: every shard its part, the control part what it knows.

import { estimateRows } from "../../../storage/engine/estimate.ts";
import { EngineError } from "../../../storage/engine/engine.ts";
import { DATA_VERSION, secondsSince2016 } from "../../../src/schema/value_format.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../../src/schema/key_format.ts";
import type { Clock } from "../../../src/base/clock.ts";
import { sleep } from "../../../src/base/async.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { formatPartition, tableOf } from "../../../src/base/ids.ts";
import type { RpcServer } from "../../../src/rpc/contract.ts";
import { RemoteCommand } from "../../../src/schema/messages/meta_rpc.ts";
import {
  commandList,
  type RemoteCommands,
  type RemoteCommandSpec,
  runRemote,
  unknownCommand,
  wrong,
} from "../../server/remote_commands.ts";
import { chosenReplicas, WHICH } from "../chosen_replicas.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import type { NodeDriver } from "../control/node_driver.ts";
import type { ShardInbox } from "./shard_inbox.ts";
import type { RunRemote } from "../link/shard_link.ts";

/** A shard's part of the commands. @param ofServices Those of its features */
export function shardCommands(
  inbox: ShardInbox,
  ofServices: RemoteCommands,
): RunRemote {
  const { drivers } = inbox;
  const replicas = {
    args: WHICH,
    brief: "Print the status and decrees of replicas",
    run: (words: readonly string[]) => chosenReplicas(drivers, words).map(lineOf).join("\n"),
  };
  const envs = {
    args: WHICH,
    brief: "Print the table settings that this server uses",
    run: (words: readonly string[]) => envsOf(inbox, words),
  };
  const kill = {
    args: "TABLE_ID|PARTITION ...",
    brief: "Close replicas; the meta server replaces them",
    run: (words: readonly string[]) => {
      if (words.length === 0) throw wrong("Expected table ids or partitions, as in 1 or 1.3");
      const closed = chosenReplicas(drivers, words);
      for (const driver of closed) driver.finish("Closed by an operator", "stays");
      return `${closed.length} replicas closed`;
    },
  };
  const commands: RemoteCommands = {
    ...ofServices,
    replicas,
    "app-envs": envs,
    "kill-partition": kill,
    "flush-log": {
      brief: "Make the private logs durable now",
      run: () => inbox.syncLogs(true).then(() => "OK"),
    },
    tables: tablesCommand(inbox),
    ...engineCommands((words) => chosenReplicas(drivers, words), inbox.clock),
  };
  const all = withOldNames(commands);
  return (command, words) => runRemote(all, command, words);
}

/** Names of the original, and ours for the same. */
const OLD_NAMES: Readonly<Record<string, string>> = {
  "replica.query-compact": "compaction",
  "replica.query-progress": "replicas",
  "replica.query-app-envs": "app-envs",
  "replica.kill_partition": "kill-partition",
  "replica.trigger-checkpoint": "checkpoint",
};

function withOldNames(commands: RemoteCommands): RemoteCommands {
  const old = Object.entries(OLD_NAMES).map(([name, own]) =>
    [name, { ...commands[own]!, brief: `As ${own}` }] as const
  );
  return { ...commands, ...Object.fromEntries(old) };
}

/** The commands of the whole server: those of the process and of its control part, and those of its shards. */
export function serverCommands(
  shards: readonly RunRemote[],
  control: NodeDriver,
  ofProcess: RemoteCommands = {},
): RunRemote {
  const own: RemoteCommands = {
    ...ofProcess,
    "sync-access": {
      args: "[users]",
      brief: "Reload the users and table permissions, and respond when they are enforced",
      run: ([scope]) => control.syncAccess(scope !== "users").then(() => "OK"),
    },
    "server-state": {
      brief: "Print the state of the meta server connection",
      run: () => `${control.state}, meta leader ${control.leader}`,
    },
  };
  return async (command, words) => {
    if (Object.hasOwn(own, command)) return await runRemote(own, command, words);
    if (command !== "help") {
      const names = await namesOf(shards);
      if (!names.includes(command)) throw unknownCommand(command, [...Object.keys(own), ...names]);
    }
    const [first = "", ...others] = await Promise.all(shards.map((run) => run(command, words)));
    if (command === "help") {
      const lines = [...commandList(own).split("\n"), ...first.split("\n")];
      return aligned(lines);
    }
    if (others.length === 0) return first;
    return [first, ...others].flatMap((output, shard) =>
      output.split("\n").filter((line) => line !== "").map((line) => `shard ${shard}: ${line}`)
    ).join("\n");
  };
}

/** Commands that shards know; all of them know the same. */
async function namesOf([first]: readonly RunRemote[]): Promise<string[]> {
  const lines = (await first?.("help", []) ?? "").split("\n");
  return lines.map((line) => line.split(" ")[0]!).filter((name) => name !== "help");
}

/** Lists of commands as one, sorted, each name once. */
function aligned(lines: readonly string[]): string {
  const briefs = new Map(lines.map((line) => {
    const [name = "", ...words] = line.split(/ {2,}/);
    return [name, words.join("  ")] as const;
  }));
  const width = Math.max(...[...briefs.keys()].map((name) => name.length));
  return [...briefs].toSorted(([a], [b]) => a < b ? -1 : 1)
    .map(([name, brief]) => `${name.padEnd(width)}  ${brief}`).join("\n");
}

/** Registers the handler of `remote_command`. */
export function registerCommands(server: RpcServer, run: RunRemote): void {
  server.handle(RemoteCommand, ({ command, args }, call) => {
    run(command, args).then((output) => call.reply({ output }), (error) => {
      const known = error instanceof StoreError;
      call.fail(known ? error.code : Err.INTERNAL, known ? error.detail : String(error));
    });
  });
}

/** For programs: a line of JSON per table that has a replica here. */
function tablesCommand({ drivers, tables }: ShardInbox): RemoteCommandSpec {
  return {
    brief: "Print the tables of this server's replicas, in machine-readable form",
    run() {
      const found = new Set([...drivers.keys()].map((partition) => tables.of(partition)));
      return [...found].filter((table) => table !== undefined)
        .map(({ envs, ...rest }) => JSON.stringify({ ...rest, envs: Object.fromEntries(envs) }))
        .join("\n");
    },
  };
}

function lineOf({ core }: ReplicaDriver): string {
  const { partition, status, ballot, committed, applied, durable } = core;
  return `${formatPartition(partition)} ${status} ballot ${ballot} committed ${committed} ` +
    `applied ${applied} durable ${durable}`;
}

/** Users write some variables as they like: none may look like another one, or like another table's. */
function inLine(value: string): string {
  // deno-lint-ignore no-control-regex
  return /[\0-\x1f\x7f-\x9f\u2028\u2029]|,[^,]*=/.test(value) ? JSON.stringify(value) : value;
}

function envsOf(inbox: ShardInbox, words: readonly string[]): string {
  const tables = new Map(
    chosenReplicas(inbox.drivers, words).map(({ partition }) =>
      [tableOf(partition), inbox.tables.of(partition)] as const
    ),
  );
  return [...tables].map(([tableId, info]) => {
    const pairs = [...info?.envs ?? []].map(([key, value]) => `${key}=${inLine(value)}`);
    return `${tableId} ${info?.name ?? "unknown"} ${pairs.join(",")}`.trimEnd();
  }).join("\n");
}

/** What the commands need of a replica. */
export type StoredReplica =
  & Pick<ReplicaDriver, "partition" | "closed" | "engine" | "deliver">
  & {
    readonly core: Pick<ReplicaDriver["core"], "applied" | "durable">;
    readonly guard?: Pick<ReplicaDriver["guard"], "shownRows">;
  };

/** The asker is answered before it gives up; the work goes on. */
const WAIT_MS = 3000;
const LOOK_MS = 20;

/**
 * Commands on what replicas have stored: checkpoints, the number of rows, the version of their format.
 *
 * @param chosen Open replicas by table ids or partitions; none = all.
 */
export function engineCommands(
  chosen: (words: readonly string[]) => readonly StoredReplica[],
  clock: Clock,
): RemoteCommands {
  return {
    checkpoint: {
      args: WHICH,
      brief: "Flush applied writes to the storage engines now",
      run: (words) => checkpoint(chosen(words)),
    },
    "estimate-rows": {
      args: WHICH,
      brief: "Print the estimated row count of replicas, in machine-readable form",
      run: async (words) => {
        const lines: string[] = [];
        const now = secondsSince2016(clock.now().wall);
        for (const replica of chosen(words)) lines.push(await estimateLine(replica, now));
        return lines.join("\n");
      },
    },
    "data-version": {
      args: WHICH,
      brief: "Print the data format version of replicas",
      // A replica of another format is not opened.
      run: (words) =>
        chosen(words).map(({ partition }) => `${formatPartition(partition)} ${DATA_VERSION}`)
          .join("\n"),
    },
  };
}

async function checkpoint(replicas: readonly StoredReplica[]): Promise<string> {
  const wanted = replicas.map((replica) => ({ replica, applied: replica.core.applied }));
  for (const { replica } of wanted) replica.deliver({ kind: "checkpointDue" });
  const isDone = ({ replica, applied }: (typeof wanted)[number]) =>
    replica.core.durable >= applied || replica.closed;
  const until = performance.now() + WAIT_MS;
  while (!wanted.every(isDone) && performance.now() < until) {
    await sleep(LOOK_MS);
  }
  return wanted.map((one) => {
    const { partition, core, closed } = one.replica;
    const state = closed ? "is closed" : isDone(one) ? "" : ` of ${one.applied}, in progress`;
    return `${formatPartition(partition)} ${closed ? state : `durable ${core.durable}${state}`}`;
  }).join("\n");
}

async function estimateLine(replica: StoredReplica, nowSeconds: number): Promise<string> {
  const partition = formatPartition(replica.partition);
  const { engine, guard } = replica;
  if (engine === undefined) {
    throw new StoreError(Err.TRY_AGAIN, `The engine of ${partition} is being replaced`);
  }
  try {
    const range = { start: USER_KEYS_START, end: USER_KEYS_END };
    const options = { shows: guard?.shownRows() };
    return JSON.stringify({ partition, ...await estimateRows(engine, range, nowSeconds, options) });
  } catch (error) {
    if (!(error instanceof EngineError)) throw error;
    throw new StoreError(Err.TRY_AGAIN, `${partition} cannot be read: ${error.message}`);
  }
}
