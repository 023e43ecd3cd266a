// `pegasus onebox`: a whole cluster on this machine, for trying out and for development. Real processes,
// the same as in production; their data survives stop and start. docs/ARCHITECTURE.md tells what runs.

import type { AnySetting } from "../../../src/config/field.ts";
import { readFlags } from "../../../src/config/flags.ts";
import { flagLines } from "../../../src/config/help.ts";
import { COORDINATOR } from "../../../src/config/meta_settings.ts";
import { suggestion } from "../../../src/config/suggest.ts";
import { LocalCluster } from "./local_cluster.ts";
import { lockDirectory, removeLock } from "./lock.ts";
import { asStarted, FLAGS, type Options, readOptions } from "./options.ts";
import { keepPlan, removeServers, removeUnserved, takeBackPlan, writePlan } from "./plan.ts";
import { pathsOf } from "./processes.ts";
import { dashboardOf, greeting, printAddonNote } from "./greeting.ts";
import { Probe } from "./probe.ts";
import { recoverStore, waitForServers } from "./recover.ts";
import { ensureAdmin, ownDial, secure, securityFlags } from "./secured.ts";
import { addOwnStore, hasSetting, storeFlags } from "./own_store.ts";
import { nameOf, readState, type ServerEntry } from "./state.ts";
import { createFrontTables, writeFrontSettings } from "./redis_front.ts";
import { type Foreground, INTERRUPTED, runForeground } from "./supervise.ts";
import { runningElsewhere } from "./elsewhere.ts";

interface Command {
  readonly brief: string;
  /** Words it takes: "<n>" or "". */
  readonly argument: string;
  readonly run: (options: Options, argument: string) => Promise<number>;
}

export const COMMANDS: Readonly<Record<string, Command>> = {
  start: {
    brief: "Start the cluster in the foreground; Ctrl-C stops it (default)",
    argument: "",
    run: start,
  },
  stop: { brief: "Stop all servers and keep the data", argument: "", run: alone("stop", stop) },
  status: { brief: "Show the servers and the cluster's health", argument: "", run: status },
  list: { brief: "List the servers with their addresses and processes", argument: "", run: list },
  kill: {
    brief: "Kill a server with SIGKILL; name it as 2, r2 or m1",
    argument: "<n>",
    run: alone("kill", kill),
  },
  "stop-one": {
    brief: "Stop one server gracefully",
    argument: "<n>",
    run: alone("stop-one", stopOne),
  },
  "start-one": {
    brief: "Start a stopped server",
    argument: "<n>",
    run: startOne,
  },
  recover: {
    brief: "Rebuild lost metadata from the replica servers",
    argument: "",
    run: alone("recover", recover),
  },
  clear: {
    brief: "Remove the data of a stopped onebox, except its backups",
    argument: "",
    run: alone("clear", clear),
  },
};

/** Table every onebox has. */
const TABLE = { name: "temp", partitionCount: 8 };
const READY_MS = 60_000;
/** Time in which a server that was started must be seen by meta. */
const SEEN_MS = 20_000;

/** Runs a onebox command. @returns The exit code: 0 done, 1 failed, 2 wrong usage. */
export async function runOnebox(args: readonly string[]): Promise<number> {
  const flags = readFlags(new Map<string, AnySetting>(Object.entries(FLAGS)), args);
  if (flags.help) {
    console.log(oneboxHelp());
    return 0;
  }
  const [name = "start", argument = "", ...rest] = flags.words;
  const problems = [...flags.problems];
  const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined;
  if (command === undefined) {
    const hint = suggestion(name, Object.keys(COMMANDS)) || "; see --help";
    problems.push(`Unknown onebox command "${name}"${hint}`);
  } else if (command.argument !== "" && argument === "") {
    problems.push(`"${name}" requires a server, as in: onebox ${name} 2`);
  } else if (rest.length > 0 || (command.argument === "" && argument !== "")) {
    problems.push(
      `Unexpected argument "${command.argument === "" ? argument : rest[0]}"; see --help`,
    );
  }
  const options = readOptions(flags.given, problems);
  if (problems.length > 0 || command === undefined) {
    for (const problem of problems) console.error(problem);
    return 2;
  }
  try {
    return await command.run(options, argument);
  } catch (error) {
    console.error(error instanceof Error ? error.message : String(error));
    return 1;
  }
}

function oneboxHelp(): string {
  const commands = Object.entries(COMMANDS).map(([name, { brief, argument }]) =>
    `  ${`${name} ${argument}`.padEnd(20)} ${brief}`
  );
  return [
    "Runs a complete cluster on this machine",
    "",
    "Usage: pegasus onebox [command] [flags]",
    "",
    "Commands:",
    ...commands,
    "",
    "Flags:",
    ...flagLines(Object.entries<AnySetting>(FLAGS)),
  ].join("\n");
}

/** @throws {Error} If the directory has another cluster than the one that the command names. */
function clusterAt(options: Options, isAttached: boolean = false): LocalCluster {
  const state = readState(options.dir);
  const name = state === undefined ? options.cluster : state.cluster ?? FLAGS.cluster.default;
  if (options.given.has("cluster") && options.cluster !== name) {
    throw new Error(
      `The onebox in "${options.dir}" is the cluster "${name}": name the --dir of ` +
        `"${options.cluster}", or leave out --cluster`,
    );
  }
  const flags = options.config === "" ? [] : [`--config=${options.config}`];
  flags.push(`--thrift=${options.thrift}`);
  const isExposed = options.listen !== FLAGS.listen.default;
  const shards = `--shards=${isExposed ? 1 : options.shards}`;
  return new LocalCluster({
    isExposed,
    isAttached,
    dir: options.dir,
    cluster: name,
    flags: {
      meta: flags,
      // Without the flag it is what the file says, or the server's own choice.
      replica: isExposed || options.given.has("shards") ? [...flags, shards] : flags,
    },
    flagsOf: (name) => [
      ...securityFlags(options.dir, name),
      // The front keeps no data that could go to a backup.
      ...(name.startsWith("f") ? [] : storeFlags(options.dir, options.config)),
    ],
    note: (line) => console.error(line),
  });
}

/** The cluster of an existing onebox. @throws {Error} If there is none. */
function existing(options: Options): LocalCluster {
  if (readState(options.dir) !== undefined) return clusterAt(options);
  const others = options.given.has("dir") ? "" : runningElsewhere();
  throw new Error(`There is no onebox in "${options.dir}": start one with "onebox start"${others}`);
}

/** A command that holds the lock of the directory while it runs. */
function alone(name: string, run: Command["run"]): Command["run"] {
  return async (options, argument) => {
    // Where there is no onebox, the lock would make its directory.
    existing(options);
    using _lock = await lockDirectory(options.dir, name);
    return await run(options, argument);
  };
}

/** Holds the lock only until all servers run. In the foreground until then also if it is to leave them alone. */
async function start(options: Options): Promise<number> {
  let foreground: Foreground;
  let servers: readonly ServerEntry[];
  {
    using _lock = await lockDirectory(options.dir, "start");
    removeUnserved(options.dir);
    const cluster = clusterAt(options, !options.detach);
    refuseRunning(cluster);
    if (hasSetting(options.config, "listen")) {
      console.error(
        'Warning: a onebox ignores "listen" in its --config file; use --listen and --port-base',
      );
    }
    const before = cluster.state.servers;
    foreground = runForeground(cluster);
    try {
      writePlan(cluster, options);
      writeFrontSettings(cluster.state.servers, options);
      await secure(options.dir, options);
      servers = await bringUp(cluster, options, foreground.isInterrupted);
    } catch (error) {
      await cluster.stopAll();
      takeBackPlan(cluster, before);
      if (!foreground.isInterrupted()) throw error;
      servers = cluster.state.servers;
    }
  }
  if (options.detach && !foreground.isInterrupted()) return 0;
  const code = await foreground.untilStopped(servers);
  return options.detach ? INTERRUPTED : code;
}

function refuseRunning(cluster: LocalCluster): void {
  const running = cluster.running();
  if (running.length === 0) return;
  throw new Error(
    `A onebox is running in "${cluster.dir}" (${
      running.join(", ")
    }): use "onebox status", "onebox ` +
      `start-one" or "onebox stop"`,
  );
}

/** @returns The servers it started. @throws {Error} If they do not serve, or if it was interrupted. */
async function bringUp(
  cluster: LocalCluster,
  options: Options,
  isInterrupted: () => boolean,
): Promise<readonly ServerEntry[]> {
  const began = performance.now();
  await cluster.startAll(isInterrupted);
  const { servers } = cluster.state;
  const nodes = cluster.replicas.length;
  const members = Math.min(3, nodes);
  const probe = new Probe(cluster.cluster, cluster.metas, ownDial(options.dir));
  let dashboard: string;
  try {
    await waitForServers(probe, nodes, options.dir, isInterrupted);
    keepPlan(options.dir);
    const isNew = await probe.createTable(TABLE.name, TABLE.partitionCount, members);
    await createFrontTables(cluster, probe, members);
    const attainable = await probe.attainableMembers(TABLE.name);
    if (!(await probe.waitForTable(TABLE.name, attainable, READY_MS, isInterrupted))) {
      if (isNew || isInterrupted()) {
        throw new Error(`Table "${TABLE.name}" is not available; see the logs in "${options.dir}"`);
      }
      // The servers have to run for the table to be repaired.
      console.error(`Table "${TABLE.name}" is not fully replicated; run "ls -d" in the shell`);
    }
    await addOwnStore(options.dir, options.config, probe);
    await ensureAdmin(options.dir, cluster.metas);
    dashboard = await dashboardOf(probe, cluster);
    if (!options.json) await printAddonNote(probe);
  } finally {
    await probe.close();
  }
  const seconds = ((performance.now() - began) / 1000).toFixed(1);
  if (options.json) console.log(JSON.stringify(describe(cluster)));
  else console.log(greeting(cluster, options, TABLE, { seconds, dashboard }));
  return servers;
}

async function stop(options: Options): Promise<number> {
  const cluster = existing(options);
  const running = cluster.running();
  await cluster.stopAll();
  const others = running.length > 0 || options.given.has("dir") ? "" : runningElsewhere();
  const text = running.length === 0
    ? `Nothing was running${others}`
    : `Stopped ${running.join(", ")}`;
  tell(options, text, describe(cluster));
  return 0;
}

/** Prints what was done: for people, or with --json what there is now, as `list` does. */
function tell({ json }: Options, text: string, value: unknown): void {
  console.log(json ? JSON.stringify(value) : text);
}

function describe(cluster: LocalCluster) {
  return cluster.state.servers.map((entry) => describeServer(cluster, entry));
}

function describeServer(cluster: LocalCluster, entry: ServerEntry) {
  return {
    name: entry.name,
    role: entry.role,
    address: entry.address,
    pid: entry.pid,
    state: cluster.isRunning(entry) ? "running" : entry.pid === 0 ? "stopped" : "dead",
    log: pathsOf(cluster.dir, entry.name).outputFile,
  };
}

function list(options: Options): Promise<number> {
  const servers = describe(existing(options));
  if (options.json) console.log(JSON.stringify(servers));
  else for (const line of table(servers)) console.log(line);
  return Promise.resolve(0);
}

function table(servers: ReturnType<typeof describe>): string[] {
  return servers.map(({ name, role, address, pid, state }) =>
    [name.padEnd(4), role.padEnd(8), address.padEnd(22), String(pid || "-").padEnd(8), state].join(
      " ",
    )
  );
}

/** Exit code 0 only if every server runs and meta sees all replica servers alive. */
async function status(options: Options): Promise<number> {
  const cluster = existing(options);
  const servers = describe(cluster);
  const probe = new Probe(cluster.cluster, cluster.metas, ownDial(options.dir));
  const view = await probe.look().catch((error: Error) => error).finally(() => probe.close());
  if (options.json) {
    const seen = view instanceof Error ? { error: view.message } : view;
    console.log(JSON.stringify({ servers, cluster: seen }));
  } else {
    for (const line of table(servers)) console.log(line);
    if (view instanceof Error) console.log(`meta is not responding: ${view.message}`);
    else {
      console.log(`meta sees ${view.nodesAlive} of ${view.nodesKnown} replica servers alive`);
      for (const { name, partitionCount, healthy } of view.tables) {
        console.log(`table ${name}: ${healthy} of ${partitionCount} partitions healthy`);
      }
    }
  }
  const isWhole = servers.every(({ state }) => state === "running") &&
    !(view instanceof Error) && view.nodesAlive >= cluster.replicas.length;
  return isWhole ? 0 : 1;
}

/** Starts what does not run, and leaves everything running. */
async function recover(options: Options): Promise<number> {
  const cluster = existing(options);
  await cluster.startAll();
  const dial = ownDial(options.dir);
  const probe = new Probe(cluster.cluster, cluster.metas, dial);
  // What goes on is no result.
  const print = (line: string) => options.json ? console.error(line) : console.log(line);
  try {
    const isBack = await recoverStore(cluster, probe, dial, print);
    if (isBack) await addOwnStore(options.dir, options.config, probe);
    if (options.json) console.log(JSON.stringify(describe(cluster)));
    return isBack ? 0 : 1;
  } finally {
    await probe.close();
  }
}

async function kill(options: Options, argument: string): Promise<number> {
  const cluster = existing(options);
  const { name, pid } = cluster.entry(nameOf(argument));
  if (!(await cluster.kill(name))) throw new Error(`"${name}" is not running`);
  tell(options, `Killed ${name} (pid ${pid})`, describeServer(cluster, cluster.entry(name)));
  return 0;
}

async function stopOne(options: Options, argument: string): Promise<number> {
  const cluster = existing(options);
  const { name, pid } = cluster.entry(nameOf(argument));
  if (!(await cluster.stop(name))) throw new Error(`"${name}" is not running`);
  tell(options, `Stopped ${name} (pid ${pid})`, describeServer(cluster, cluster.entry(name)));
  return 0;
}

/** Whether meta comes to see all replica servers that run. */
async function isSeen(cluster: LocalCluster): Promise<boolean> {
  const running = cluster.running().filter((name) => name.startsWith("r"));
  const probe = new Probe(cluster.cluster, cluster.metas, ownDial(cluster.dir));
  return await probe.waitForNodes(running.length, SEEN_MS).finally(() => probe.close());
}

/** The lock is free while this waits for meta, which may be waiting for it. */
async function startOne(options: Options, argument: string): Promise<number> {
  const cluster = existing(asStarted(options, readState(options.dir)?.started ?? {}));
  const name = nameOf(argument);
  {
    using _lock = await lockDirectory(options.dir, "start-one");
    await cluster.start(name);
  }
  const entry = cluster.entry(name);
  const { address, pid, role } = entry;
  tell(options, `Started ${name} at ${address} (pid ${pid})`, describeServer(cluster, entry));
  if (role === "meta" || await isSeen(cluster)) return 0;
  console.error('The meta server does not see it; is the meta server running? See "onebox status"');
  return 1;
}

function clear(options: Options): Promise<number> {
  const cluster = existing(options);
  const running = cluster.running();
  if (running.length > 0) {
    throw new Error(`Stop the onebox first: ${running.join(", ")} still running`);
  }
  const { coordinator } = cluster;
  const disks = cluster.state.servers.map(({ name }) => cluster.addedDirs(name))
    .filter((added) => added !== "");
  const backups = removeServers(options.dir, cluster.state.servers);
  removeLock(options.dir);
  const left = `Its metadata remains at ${coordinator}: use another root next time`;
  const text = `Removed the onebox in "${options.dir}"` +
    (backups === "" ? "" : `; its backups are kept in "${backups}"`) +
    (disks.length === 0 ? "" : `; the directories from add_disk are kept: ${disks.join(",")}`) +
    (coordinator === COORDINATOR.default ? "" : `\n${left}`);
  tell(options, text, { removed: options.dir, coordinator });
  return Promise.resolve(0);
}
