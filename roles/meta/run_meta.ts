// `pegasus meta`: from settings to a running meta server (meta/main_meta.ts) over the store embedded in
// its data directory, or over ZooKeeper.

import { StoreError } from "../../src/base/errors.ts";
import { detectorTimings, type Settings } from "../../src/config/settings.ts";
import { callbackOf } from "../../src/observe/logger.ts";
import { META_DEFAULTS, type MetaSettings } from "../../src/meta/state/io.ts";
import type { RpcClient } from "../../src/rpc/contract.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { serverDialSecurity } from "../../src/rpc/identity/security.ts";
import { LifeWatch } from "../../src/rpc/life_watch.ts";
import { compactionCommands } from "../cluster/table_compaction.ts";
import { callAudit } from "../server/audit.ts";
import { dashboardHandlers } from "./pages/dashboard/handlers.ts";
import { PAGE_AREAS } from "./pages/dashboard/page.ts";
import { RecentChanges } from "./pages/dashboard/recent_changes.ts";
import type { Home } from "./admin/acting_client.ts";
import type { ApiOptions } from "./admin/api.ts";
import { metaHandlers, type MetaPathOptions, metaReadiness, refused } from "./pages/meta_paths.ts";
import type { HttpSide } from "../server/http/main_http.ts";
import { API_PATH, DASHBOARD_ROUTES, META_ROUTES } from "../server/http/routes.ts";
import { type RunningMeta, startMeta } from "./main_meta.ts";
import { runStateAction, stateAction } from "./meta_state.ts";
import { openCoordinator } from "./meta_store.ts";
import { UserSource } from "./user_source.ts";
import { MetaMetrics } from "./meta_metrics.ts";
import { taskSettings } from "./tasks.ts";
import { Watching } from "./watch/watching.ts";
import { openListener } from "../server/listener.ts";
import { PeerClusters } from "../server/peer_clusters.ts";
import { absolutePath } from "../process/paths.ts";
import { processCommands } from "../server/remote_commands.ts";
import { runServer, type ServerProcess } from "../server/server_process.ts";
import { VERSION } from "../process/version.ts";
import { collectClock } from "../server/clock_metrics.ts";
import { importUnchanged } from "../../storage/fs/program_files.ts";

const STATE_HELP =
  "With --export <file> or --import <file>, it exports the metadata or imports it into an empty " +
  "store,\nthen exits: see docs/operate/disaster-recovery.md.";

/** Runs the role. @returns The exit code, or `undefined` while it serves. */
export function runMeta(brief: string, args: readonly string[]): Promise<number | undefined> {
  const action = stateAction(args);
  if (action !== undefined) return runStateAction(action);
  return runServer("meta", `${brief}\n\n${STATE_HELP}`, args, assemble);
}

async function assemble(process: ServerProcess): Promise<string> {
  const { settings, live, log, lifecycle, http, metrics: registry, security, book, dialMap } =
    process;
  const { metaServer: { listen, advertise }, process: { cluster } } = settings;
  const network = { settings: settings.rpc, log: callbackOf(log.logger("meta.rpc")) };
  const identity = { cluster, role: "meta", node: "" };
  const [metrics, changes] = [new MetaMetrics(registry.live.meta), new RecentChanges()];
  const dial = serverDialSecurity(security, process.certificates?.book);
  const lives = new LifeWatch({ ...network, identity, dial });
  lifecycle.onStop("process monitor", () => lives.close());
  const storeLog = callbackOf(log.logger("meta.zookeeper"));
  const coordinator = await openCoordinator(settings, storeLog, lives);
  const openClient = (node: string) =>
    new TcpRpcClient({ ...network, identity: { ...identity, node }, dialMap, dial });
  const users = new UserSource(book, coordinator);
  let commands = { ...processCommands({ role: "meta", ...process }), ...users.commands };
  const audit = callAudit(process.audit);
  let nodes = (): string[] => [];
  const { server, named } = await openListener(process, identity, () => nodes());
  const peers = openPeers(process);
  const meta = await startMeta({
    listen,
    advertise,
    cluster,
    coordinator,
    settings: liveDecisions(live),
    openServer: () => server,
    openClient,
    commands: () => commands,
    lives,
    httpPort: http?.port ?? 0,
    version: VERSION,
    storesFile: settings.backup.stores,
    backupRoot: settings.backup.root,
    tasks: taskSettings(process, peers),
    logger: log.logger("meta"),
    audit,
    onFatal: (reason) => lifecycle.fail(reason),
    onNote: (event, details) => {
      metrics.noted(event);
      changes.noted(event, details);
      if (event === "users" || event === "leading") users.changed();
    },
  });
  lifecycle.onStop("meta server", () => meta.close());
  named(meta.address);
  nodes = () => [...meta.core.reign?.detector.nodes ?? []].map(({ node }) => node);
  if (security.auth !== "off") users.start(meta.core);
  lifecycle.onStop("users", () => users.stop());
  const watching = openWatching(process, meta, () => openClient(meta.address));
  commands = { ...commands, ...watching.commands, ...compactionCommands(serversOf(meta)) };
  registry.onScrape(async () => {
    collectClock(registry.live.clock, meta.core.clocks.time);
    meta.tasks.collect();
    await metrics.collect(meta);
    await watching.collect();
  });
  if (http !== undefined) {
    servePages(http, { ...meta, watching }, changes, meta);
    const client = openClient(meta.address);
    serveApi(process, http, meta, { routes: server.routes, client, audit, peers });
  }
  http?.setWarning(() => meta.core.warning);
  return meta.address;
}

function servePages(
  http: HttpSide,
  meta: MetaPathOptions,
  changes: RecentChanges,
  { builds, gateways }: RunningMeta,
): void {
  http.add(META_ROUTES, metaHandlers(meta));
  http.add(
    DASHBOARD_ROUTES,
    dashboardHandlers({ ...meta, builds, gateways, changes: () => changes.list() }),
  );
  for (const [path, area] of PAGE_AREAS) http.addArea(path, area);
  http.setReadiness(() => metaReadiness(meta));
}

/** What the shell can do, for programs and the dashboard. */
function serveApi(
  { log, lifecycle }: ServerProcess,
  http: HttpSide,
  meta: RunningMeta,
  { peers, ...inside }: Pick<Home, "routes" | "client" | "audit"> & Pick<ApiOptions, "peers">,
): void {
  // With it comes the whole shell, which a meta server need not carry before the first request for it.
  const open = async () => {
    const { AdminApi } = await importUnchanged(() => import("./admin/api.ts"));
    return new AdminApi({
      home: { ...inside, address: meta.address, core: meta.core },
      peers,
      gate: http.gate,
      version: VERSION,
      logger: log.logger("meta.http"),
      elsewhere: async (target) => {
        const { error, detail } = await meta.ask("listTables", { status: "available" });
        return await refused(meta, error, detail, { target });
      },
    });
  };
  let api: ReturnType<typeof open> | undefined;
  http.addArea(API_PATH, async (visit) => await (await (api ??= open())).answer(visit));
  lifecycle.onStop("admin API", async () => {
    await (await api)?.close();
    await inside.client.close();
  });
}

/** The way to other clusters, for tables that live there, too. */
function openPeers(
  { settings: { peers: { dir }, security }, log, lifecycle, dialMap }: ServerProcess,
): PeerClusters {
  const settings = { plain: security.trustedNetwork, dir: dir && absolutePath(dir) };
  const peers = new PeerClusters({
    settings,
    node: "",
    role: "meta",
    dialMap,
    log: callbackOf(log.logger("meta.peers")),
  });
  lifecycle.onStop("connections to other clusters", () => peers.close());
  return peers;
}

/** Replica servers as meta itself asks them. */
function serversOf({ ask, remote }: RunningMeta): Parameters<typeof compactionCommands>[0] {
  return {
    remoteCommand: remote,
    async listNodes() {
      const { answer, error, detail } = await ask("listNodes", {});
      if (answer === undefined) throw new StoreError(error, detail);
      return answer.nodes;
    },
  };
}

function openWatching(
  { live, lifecycle, log, metrics: registry }: ServerProcess,
  { ask, address, gateways }: RunningMeta,
  openClient: () => RpcClient,
): Watching {
  const settings = { ...live.settings.collector };
  live.onChange((next) => Object.assign(settings, next.collector));
  const logger = log.logger("meta.watching");
  const metrics = registry.live.meta;
  const watching = new Watching({ ask, address, openClient, settings, metrics, logger, gateways });
  lifecycle.onStop("load collector", () => watching.close());
  return watching;
}

/** The core reads this object at every decision, so a changed setting takes effect at once. */
function liveDecisions(live: ServerProcess["live"]): MetaSettings {
  const decisions = decisionsOf(live.settings);
  live.onChange((next) => Object.assign(decisions, decisionsOf(next)));
  return decisions;
}

/** Settings as the core wants them. */
function decisionsOf(
  settings: Settings,
): MetaSettings {
  const { placement, retention: { retentionBytes } } = settings;
  const detector = detectorTimings(settings).meta;
  const { dropReserveMs, ...rest } = placement;
  const { stepPartitions } = META_DEFAULTS;
  const dropReserveSeconds = Math.floor(dropReserveMs / 1000);
  return { ...rest, ...detector, dropReserveSeconds, retentionBytes, stepPartitions };
}
