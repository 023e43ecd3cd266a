// A meta server, put together: network, store, core, driver. It listens before it joins the
// election, so that it can name the leader from the first moment.

import { sleep } from "../../src/base/async.ts";
import { type Clock, systemClock } from "../../src/base/clock.ts";
import type { Coordinator } from "../../src/coordination/coordinator.ts";
import type { Logger } from "../../src/observe/logger.ts";
import type { MetaSettings } from "../../src/meta/state/io.ts";
import { MetaCore } from "../../src/meta/meta.ts";
import type { RpcClient, RpcServer } from "../../src/rpc/contract.ts";
import type { Lives } from "../../src/rpc/life_watch.ts";
import type { CallAudit } from "../../src/rpc/options.ts";
import { ServerInfo } from "../../src/schema/messages/client_rpc.ts";
import { RemoteCommand } from "../../src/schema/messages/meta_rpc.ts";
import { nodeName } from "../server/node_name.ts";
import { type RemoteCommands, runRemote } from "../server/remote_commands.ts";
import { type ConfigTarget, ConfigTask } from "./config_task.ts";
import { Gateways } from "./watch/gateways.ts";
import { ServerBuilds } from "./watch/server_builds.ts";
import { syncAccess } from "./access_barrier.ts";
import { registerHandlers } from "./handlers.ts";
import { askOf, type MetaAsk } from "./watch/meta_ask.ts";
import { MetaDriver, type OnNote } from "./meta_driver.ts";
import { MetaRoster } from "./meta_roster.ts";
import { type LeaderTask, LeaderTasks } from "./leader_tasks.ts";
import { followerChecksOf, metadataTaskOf, type TaskSettings, tasksOf } from "./tasks.ts";

/** Requests that run when the server stops get so long to end. */
const CLOSE_GRACE_MS = 500;

/** How long another meta server may take to say who it is. */
const INFO_TIMEOUT_MS = 1000;

/** What a meta server is started with. */
export interface MetaServerOptions {
  /** "host:port" to listen on; port 0 takes a free one. */
  readonly listen: string;
  /** See {@link nodeName}. @default `listen` */
  readonly advertise?: string;
  readonly cluster: string;
  /** "host:port" of every meta server, for people; absent = this one. */
  readonly metas?: readonly string[];
  /** Closed by this server. */
  readonly coordinator: Coordinator;
  readonly settings: MetaSettings;
  /** Makes the listening side; not yet listening. */
  readonly openServer: () => RpcServer;
  /** Makes the dialing side. `node`: the server's name. */
  readonly openClient: (node: string) => RpcClient;
  /** Tells of the ends of replica servers' processes. @default a server that is silent for the grace is dead */
  readonly lives?: Lives;
  /** Told to callers who ask; 0 = no HTTP. @default 0 */
  readonly httpPort?: number;
  readonly version?: string;
  /** Maintenance commands of the process and of what watches the cluster. @default none */
  readonly commands?: () => RemoteCommands;
  /** The setting `backup-stores`. @default none */
  readonly storesFile?: string;
  /** The setting `backup-root`. @default no directory is permitted */
  readonly backupRoot?: string;
  /** What the leader does beside its core. */
  readonly tasks?: TaskSettings;
  readonly logger: Logger;
  /** Where refusals are kept of work that goes on. @default nowhere */
  readonly audit?: CallAudit;
  readonly clock?: Clock;
  /** The process should end: the store failed. @default nothing */
  readonly onFatal?: (reason: string) => void;
  /** Something happened inside the core. @default nothing */
  readonly onNote?: OnNote;
}

/** A started meta server. */
export interface RunningMeta {
  /** "host:port" that others reach it at, its name in the cluster. */
  readonly address: string;
  readonly core: MetaCore;
  /** Asks the core as a client would. */
  readonly ask: MetaAsk;
  /** What the leader does beside its core. */
  readonly tasks: Pick<LeaderTasks, "ask" | "collect">;
  /** HTTP port of another meta server, 0 = none or it does not answer. */
  httpPortOf(address: string): Promise<number>;
  /** The versions of the servers. */
  readonly builds: ServerBuilds;
  readonly gateways: Gateways;
  /** Runs a maintenance command on another server. @throws {StoreError} */
  remote(address: string, command: string, words: readonly string[]): Promise<string>;
  /** Stops leading, closes network and store. Idempotent. */
  close(): Promise<void>;
}

/**
 * Starts a meta server; resolves when it listens. It leads once it is elected and has read its
 * store.
 *
 * @throws {Error} If the address cannot be listened on.
 */
export async function startMeta(options: MetaServerOptions): Promise<RunningMeta> {
  const { coordinator, settings, logger, clock = systemClock } = options;
  const server = options.openServer();
  const bound = await server.listen(options.listen).catch(async (error) => {
    await coordinator.close();
    throw error;
  });
  // From here to the last handler without a pause: no request finds a handler missing.
  const address = nodeName(options, bound);
  const core = new MetaCore({
    self: address,
    cluster: options.cluster,
    metaServers: options.metas ?? [address],
    coordinator: coordinator.description,
    settings,
  });
  const client = options.openClient(address);
  const { onFatal = () => {}, onNote, lives, audit } = options;
  const driver = new MetaDriver({
    core,
    coordinator,
    client,
    clock,
    logger,
    onFatal,
    lives,
    onNote,
  });
  const startedAt = Math.floor(clock.now().wall);
  const { version = "", httpPort = 0, commands = () => ({}) } = options;
  const fleet = fleetOf(options, address, driver, client);
  const allCommands = () => ({ ...commands(), ...fleet.commands });
  const about = { version, startedAt, httpPort };
  const ask = askOf(driver);
  const metas = () => [...new Set([address, ...options.metas ?? []])];
  const common = { core, ask, coordinator, client, logger, metas, pause: sleep, audit };
  const isTimePending = () => core.clocks.isPending;
  const host = { ...common, clock: core.clocks.time.over(clock), isTimePending };
  const barrier = { ...common, clock, self: address };
  const syncUsers = () => syncAccess(barrier, "users");
  const features = tasksOf(host, options.tasks ?? {});
  const { config } = fleet;
  const metadata = metadataTaskOf({ ...host, config, syncUsers }, features, options.tasks);
  const backUp = () => metadata.flush();
  registerHandlers(
    server,
    driver,
    about,
    allCommands,
    { ...barrier, backUp, followerCheck: followerChecksOf(core, options.tasks) },
    fleet.questions.gateways,
  );
  const tasks = new LeaderTasks(host, [...features, ...fleet.tasks, metadata]);
  tasks.serve(server);
  driver.start(address);
  fleet.roster?.start();
  logger.info("Meta server started", { address, coordinator: coordinator.description });
  const close = async () => {
    // The store first: the next leader need not wait for what this one still has to close.
    fleet.roster?.stop();
    tasks.close();
    driver.resign();
    await coordinator.close();
    await server.close(CLOSE_GRACE_MS);
    driver.stop();
    await client.close();
  };
  let closing: Promise<void> | undefined;
  return { address, core, ask, tasks, ...fleet.questions, close: () => closing ??= close() };
}

/** What a meta server keeps and asks about the other servers, beside its core. */
interface Fleet {
  readonly roster: MetaRoster | undefined;
  readonly config: ConfigTask;
  readonly tasks: readonly LeaderTask[];
  readonly commands: RemoteCommands;
  readonly questions: Pick<RunningMeta, "httpPortOf" | "builds" | "gateways" | "remote">;
}

function fleetOf(
  options: MetaServerOptions,
  self: string,
  driver: MetaDriver,
  client: RpcClient,
): Fleet {
  const { coordinator, logger, storesFile = "", commands = () => ({}) } = options;
  const infoOf = (other: string) => client.call(other, ServerInfo, {}, INFO_TIMEOUT_MS);
  const httpPortOf = (other: string) => infoOf(other).then((info) => info.httpPort, () => 0);
  const remote: RunningMeta["remote"] = async (other, command, words) =>
    (await client.call(other, RemoteCommand, { command, args: [...words] }, INFO_TIMEOUT_MS))
      .output;
  const roster = rosterOf(coordinator, driver, logger);
  const config = new ConfigTask({
    storesFile,
    backupRoot: options.backupRoot ?? "",
    logger,
    targets: () => configTargets(driver.core, self, infoOf),
    remote: async (other, command, words) =>
      await (other === self
        ? runRemote(commands(), command, words)
        : remote(other, command, words)),
  });
  return {
    roster,
    config,
    tasks: roster === undefined ? [config] : [config, roster],
    commands: { ...roster?.commands, ...config.commands },
    questions: { httpPortOf, remote, builds: new ServerBuilds(infoOf), gateways: new Gateways() },
  };
}

/** An embedded store has one meta server and needs no roster. */
function rosterOf(store: Coordinator, driver: MetaDriver, logger: Logger): MetaRoster | undefined {
  const candidates = store.candidates?.bind(store);
  return candidates && new MetaRoster({
    candidates,
    logger,
    isLeading: () => driver.core.role === "leading",
    publish: (names, dead) => driver.deliver({ kind: "candidates", names, dead }),
  });
}

/** Beacons show when a replica server has restarted; a standby has to be asked. */
function configTargets(
  core: MetaCore,
  self: string,
  infoOf: (address: string) => Promise<{ readonly startedAt: number }>,
): ConfigTarget[] {
  const metas = [...new Set([self, ...core.metaServers])].map((address): ConfigTarget => {
    const start = async () => address === self ? 0 : (await infoOf(address)).startedAt;
    return { address, role: "meta", start };
  });
  const replicas = [...core.reign?.detector.nodes ?? []]
    .filter(({ alive, incarnation }) => alive && incarnation !== 0)
    .map(({ node, incarnation }): ConfigTarget => ({
      address: node,
      role: "replica",
      start: () => incarnation,
    }));
  return [...metas, ...replicas];
}
