// What stands beside the cores in simulated meta and replica servers when everything runs at once: the production drivers of
// backups, restores, loads and tables of several clusters, put together as roles/meta/main_meta.ts and
// roles/replica/shard/shard.ts do it.

import type { Clock } from "../../../src/base/clock.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import {
  type Coordinator,
  CoordinatorError,
  type StoredNode,
} from "../../../src/coordination/coordinator.ts";
import { BACKUP_DEFAULTS } from "../../../src/backup/io.ts";
import type { StoreChange } from "../../../src/meta/state/io.ts";
import { loggerOf, SILENT } from "../../../src/observe/logger.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import { STORE_FINE } from "../../../src/schema/messages/backup_admin_rpc.ts";
import { DropTable, RemoteCommand } from "../../../src/schema/messages/meta_rpc.ts";
import { ArchiveReader } from "../../../storage/objects/archive_reader.ts";
import type { ObjectStore } from "../../../storage/objects/object_store.ts";
import { LeaderTasks } from "../../../roles/meta/leader_tasks.ts";
import { tasksOf } from "../../../roles/meta/tasks.ts";
import { drainThenDrop } from "../../../roles/meta/transaction_drain.ts";
import { PeerMetas } from "../../../roles/meta/regions/peer_metas.ts";
import type { RegionDriver } from "../../../roles/meta/regions/region_driver.ts";
import { RegionTask } from "../../../roles/meta/regions/region_task.ts";
import { askOf } from "../../../roles/meta/watch/meta_ask.ts";
import { Archiver } from "../../../roles/replica/services/backup/archiver.ts";
import { PartSources } from "../../../roles/replica/services/backup/part_sources.ts";
import { Uploads, type UploadThread } from "../../../roles/replica/services/backup/uploads.ts";
import { Duplication } from "../../../roles/replica/services/duplication/duplication.ts";
import { PeerTable } from "../../../roles/replica/services/duplication/peer_table.ts";
import { PartRestores } from "../../../roles/replica/services/restore/part_restores.ts";
import { buildDatabase } from "../../../roles/replica/services/restore/restored_database.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { encodeBody } from "../../../src/schema/mutation_body.ts";
import { isUserKey } from "../../../src/schema/key_format.ts";
import { crc32 } from "../../../src/base/crc.ts";
import { CopyRate } from "../../../roles/replica/copies/copy_rate.ts";
import { PartCopies } from "../../../roles/replica/services/bulk_load/part_copies.ts";
import { withRestoreTime } from "../../../storage/engine/restore_time.ts";
import { PartProblem } from "../../../roles/replica/services/bulk_load/part_fetch.ts";
import { doPart } from "../../../roles/replica/services/restore/part_work.ts";
import type { RestoreProgram } from "../../../roles/replica/services/restore/restore_worker.ts";
import { OpenTransactions } from "../../../roles/replica/services/txn/open_transactions.ts";
import { registerTransactions } from "../../../roles/replica/services/txn/transaction_service.ts";
import { PartOrders } from "../../../roles/replica/services/bulk_load/part_orders.ts";
import type { PeerClusters } from "../../../roles/server/peer_clusters.ts";
import type { MetaParts, ServerExtension, ServerParts } from "../env.ts";
import type { Coverage } from "../coverage.ts";
import { NO_ORIGINALS } from "../regions_routes.ts";
import { reusing, rpcClientOf, rpcServerOf } from "../rpc_adapters.ts";
import type { Scheduler } from "../scheduler.ts";
import type { WholeDisk } from "../whole_disk.ts";
import type { LoadedParts } from "./loads.ts";
import { type FolderFiles, MemoryFolder, openPart, ProcessStore } from "./stores.ts";
import { everySimulated, wholeMs } from "./time.ts";

/** Name of the only store that operators know. */
export const STORE = "vault";

/** What is around the servers of a cluster. */
export interface Surroundings {
  readonly scheduler: Scheduler;
  readonly coverage: Coverage;
  /** Where its backups go. */
  readonly objects: ObjectStore;
  readonly metas: readonly string[];
  /** Log kept for another cluster, or the archive. */
  readonly logBytesMax: number;
  readonly loaded: LoadedParts;
}

const RESTORE_WRITE_MS = 60_000;
/** Bundles of the archive. */
const ARCHIVE_MS = 1500;
const POINT_MS = 4000;

/** Connections to other clusters: all on one network, without authentication. */
function peersOf(client: RpcClient): PeerClusters {
  return { to: () => client, problemWith: () => "" } as unknown as PeerClusters;
}

/** Starts what a meta process does beside its core. @returns The driver that knows who writes shared tables */
export function openMetaSide(meta: MetaParts, around: Surroundings): RegionDriver {
  const { core, rpc, request } = meta;
  const clock = wholeMs(meta.clock);
  const { scheduler, objects, metas } = around;
  const [server, client, logger] = [rpcServerOf(rpc), rpcClientOf(rpc), SILENT];
  const coordinator = coordinatorOf(meta);
  const ask = askOf({ core, request });
  const store = new ProcessStore(objects, scheduler, rpc.process);
  const openStore = () => Promise.resolve(store);
  const common = { core, ask, coordinator, client, clock, logger, every: everySimulated };
  const stores = { names: () => Promise.resolve([STORE]), open: openStore };
  const settings = { ...BACKUP_DEFAULTS, stallMs: 10_000, pointMs: POINT_MS };
  const pause = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));
  const host = { ...common, metas: () => metas, pause, isTimePending: () => core.clocks.isPending };
  const peers = new PeerMetas(peersOf(client), clock);
  const tasks = tasksOf(host, { backups: { stores, settings }, peers });
  new LeaderTasks(host, tasks).serve(server);
  server.handle(DropTable, (body, call) => {
    const drop = () => request({ name: "dropTable", body }, call);
    void drainThenDrop(host, body, call, drop);
  });
  return tasks.find((task) => task instanceof RegionTask)!.driver;
}

/** Meta's store as the drivers beside the core know it. */
function coordinatorOf({ tree, leaderUntil }: MetaParts): Coordinator {
  const read = async (paths: readonly string[] | undefined) => {
    const nodes = await tree.read(paths);
    if (nodes === undefined) throw new CoordinatorError("unknown", "There was no answer");
    return nodes;
  };
  return {
    description: "simulated",
    get: async (path) => (await read([path]))[0],
    getAll: async (paths) => paths.length === 0 ? [] : await read(paths),
    children: async (path) => {
      const prefix = path === "/" ? "/" : `${path}/`;
      const all = await read(undefined) as StoredNode[];
      return all.flatMap((node) => {
        const name = node.path.startsWith(prefix) ? node.path.slice(prefix.length) : "";
        return name === "" || name.includes("/") ? [] : [name];
      }).sort();
    },
    multi: async (ops, epoch) => {
      const result = await tree.change(ops as readonly StoreChange[], epoch);
      if (result.kind === "done") return [...result.versions];
      const kind = result.kind === "denied"
        ? "refused"
        : result.kind === "refused"
        ? "badVersion"
        : "unknown";
      throw new CoordinatorError(kind, result.reason);
    },
    campaign: () => {},
    leaderUntil,
    close: () => Promise.resolve(),
  };
}

/** Starts what a replica server does beyond a shard's replicas. */
export function openServerSide(
  parts: ServerParts,
  disk: WholeDisk,
  process: object,
  around: Surroundings,
): ServerExtension {
  const { node, inbox: { drivers, tables }, server, client, lease, pause } = parts;
  // What goes wrong there is judged by what users see.
  const logger = SILENT;
  const clock = wholeMs(parts.clock);
  const { scheduler, objects, loaded, logBytesMax } = around;
  const store = new ProcessStore(objects, scheduler, process);
  const files: FolderFiles = new Map();
  const known = new Map<string, string>();
  const common = { clock, logger, uploads: uploadsTo(store, files) };
  const archiver = new Archiver({
    ...common,
    node,
    shard: 0,
    intervalMs: ARCHIVE_MS,
    isLeased: (core) => lease.covers(core, clock.now()),
    logBytesMax,
    drivers,
    tableOf: (partition) => tables.of(partition),
  });
  const copies = new PartSources({
    ...common,
    driver: (partition) => drivers.get(partition),
    pause,
    pace: () => 0,
    logBytesMax: () => 0,
    openFolder: ({ backup, partition }) =>
      new MemoryFolder(`/${backup}/${partition}`, disk, files, known),
    dataDirOf: () => "/",
    dataDirs: () => [],
    isOurs: () => true,
    isLow: () => false,
  });
  copies.register(server);
  const restores = new PartRestores({
    clock,
    logger,
    thread: { program: restoresOf(store, client, clock), close: () => Promise.resolve() },
    dataDirs: () => ["/dev/null/simulated"],
    roomOf: () => Infinity,
    // The machine's disk answers when no time passes here.
    discard: () => Promise.resolve(),
  });
  restores.register(server);
  const duplication = duplicationOf({ ...parts, clock, logger }, logBytesMax);
  server.handle(RemoteCommand, (_request, call) => call.reply({ output: STORE_FINE }));
  const loads = new PartOrders({
    copies: partCopiesOf(parts, around),
    ...{ clock, logger, reserveBytes: 0, files: parts.files },
    driver: (partition) => drivers.get(partition),
    drivers: () => drivers.values(),
    fetch: loaded.fetchFrom(store),
    restore: databasesOf(store, parts.files, around),
    copied: () => {},
  });
  loads.register(server);
  const all = [archiver, copies, restores, duplication, loads, transactionsOf(parts, around)];
  return {
    tick: () => all.forEach((one) => one.tick()),
    learn: (clusters) => duplication.learn(clusters),
    heldBack: (replica) => duplication.heldBack(replica),
    onHeldBack: (replica, rows) => duplication.onHeldBack(replica, rows),
  };
}

/** As startLoads. */
function partCopiesOf(
  { files, client, server, clock, pause, inbox: { drivers } }: ServerParts,
  { coverage }: Surroundings,
): Pick<PartCopies, "pull"> {
  const rate = new CopyRate(clock, { copyBytesPerSecond: 0 });
  const copies = new PartCopies({
    ...{ files, client, pause, sendRate: rate, receiveRate: rate },
    driver: (partition) => drivers.get(partition),
    freeBytes: () => Infinity,
  });
  copies.register(server);
  return {
    async pull(...args) {
      const restored = await copies.pull(...args);
      coverage.hit("restore.copied");
      return restored;
    },
  };
}

/** As startDuplication. */
function duplicationOf(parts: ServerParts, logBytesMax: number): Duplication {
  const { inbox: { drivers, admission, tables }, server, client, clock, logger, pause } = parts;
  return new Duplication({
    ...{ drivers, admission, tables, ...NO_ORIGINALS, server, clock, logger, pause, logBytesMax },
    openTable: (cluster, self, table) =>
      new PeerTable({ peers: peersOf(client), clock, self, cluster, table }),
  });
}

/** As startTransactions. */
function transactionsOf(
  { node, inbox: { drivers, admission }, server, client, clock }: ServerParts,
  { metas, coverage }: Surroundings,
): OpenTransactions {
  // What its client does not end.
  const logger = loggerOf((_level, _message, details) => {
    if (details?.role !== "coordinator") return;
    coverage.hit(details.isCommitted === true ? "bank.voted" : "bank.votedDown");
  });
  const common = { clock, logger, address: node, metas, client, drivers, admission };
  const open = new OpenTransactions(common);
  registerTransactions(server, { clock, admission, open });
  return open;
}

/** As backup_worker.ts, in the same thread. */
function uploadsTo(store: ObjectStore, files: FolderFiles): UploadThread {
  const read = (path: string) => {
    const bytes = files.get(path);
    if (bytes === undefined) throw new Error(`There is no file "${path}"`);
    return Promise.resolve(bytes);
  };
  const program = new Uploads({
    open: () => Promise.resolve(store),
    bytesPerSecond: Infinity,
    files: { table: ({ path }) => read(path), tail: read },
  });
  return { program, close: () => Promise.resolve() };
}

/** As restore_worker.ts, in the same thread. */
function restoresOf(store: ObjectStore, client: RpcClient, clock: Clock): RestoreProgram {
  const archive = new ArchiveReader(store);
  return {
    async restore({ order, metas: meta, dir, roomBytes }, { signal, progress }) {
      // The connections are the server's, and stay.
      const connections: RpcClient = reusing(client);
      const cluster = new Cluster(connections, { meta, timeoutMs: RESTORE_WRITE_MS }, clock);
      signal.addEventListener("abort", () => void cluster.close());
      const table = cluster.table(order.target || "none");
      try {
        const found = await doPart(order, {
          ...{ store, archive, dir, roomBytes, onProgress: progress, signal },
          write: async (rows) => await table.batchSet(rows),
          pace: () => 0,
          wall: () => clock.now().wall,
          openTables: openPart,
        });
        return found.bytes();
      } finally {
        void cluster.close();
      }
    },
  };
}

/** As part_worker.ts, in the same thread. The database gets the files of whole_snapshots.ts. */
function databasesOf(
  store: ObjectStore,
  files: ServerParts["files"],
  { coverage, loaded }: Surroundings,
) {
  const archive = new ArchiveReader(store);
  return async (job, { signal }) => {
    if ((job.backup.restore + job.index) % 4 === 0) {
      coverage.hit("restore.rows");
      throw new PartProblem("This part is restored by writing its rows");
    }
    let engine;
    const restored = await buildDatabase(job, {
      ...{ store, archive, signal, freeBytes: () => Infinity, pace: () => 0, progress: () => {} },
      openTables: async (part) => engine = await openPart(part, store),
    });
    const entries = await engine.survivor("power").range({}).next(Infinity);
    // LevelDB's engine does this when it reads a row, and the simulated one does not.
    const rows = entries.map(([key, value]) => ({
      key,
      value: isUserKey(key) ? withRestoreTime(value, 1000 * job.backup.restore) : value,
    }));
    const body = encodeBody([], rows);
    const name = `${crc32(body)}.ldb`;
    await files.writeFileAtomic(`${job.to}/${name}`, body);
    await files.writeFileAtomic(`${job.to}/CURRENT`, utf8(JSON.stringify([{ name }])));
    loaded.restored(job.to, rows.filter(({ key }) => isUserKey(key)));
    coverage.hit("restore.files");
    return restored;
  };
}
