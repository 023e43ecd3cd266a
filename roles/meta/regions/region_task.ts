// What operators and other clusters ask meta's leader about tables of several clusters. docs/operate/cross-region-replication.md.

import { Err, StoreError } from "../../../src/base/errors.ts";
import type { TableId } from "../../../src/base/ids.ts";
import { changedCopies, type CopiesTold, masterOf } from "../../../src/meta/regions/copies.ts";
import { isHanding, termAbove } from "../../../src/meta/regions/handover.ts";
import { Rank } from "../../../src/schema/access.ts";
import {
  type DupOrigin,
  type DupRecord,
  isSameOrigin,
  takesWrites,
} from "../../../src/schema/dup_records.ts";
import { DupLead } from "../../../src/schema/messages/dup_rpc.ts";
import {
  AddDup,
  CompareDup,
  ControlDup,
  type DupStatusOfTable,
  QueryDup,
  ShareTable,
  SwitchDup,
} from "../../../src/schema/messages/regions_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../src/schema/messages/rpc.ts";
import {
  handler,
  type LeaderTask,
  refuse,
  type TaskHandler,
  type TaskHost,
  type TaskReign,
} from "../leader_tasks.ts";
import type { OwnTables, SharedChange, SharedTable } from "./own_tables.ts";
import type { Peers } from "./peer_metas.ts";
import { RegionDriver } from "./region_driver.ts";
import { refuseTakenTarget, shareTable, sizeThere, usersThere } from "./share_table.ts";
import { DivergenceWatch, settle } from "./divergence.ts";
import { defaultTtlOf } from "./own_tables.ts";
import { untilShipped } from "./unshipped.ts";
import { OLDEST_VERSION } from "../../../src/schema/cluster_version.ts";

const NO_PEOPLE = { byName: new Map(), roles: new Map() };

/** See the file comment. */
export class RegionTask implements LeaderTask {
  readonly name = "duplications";
  /** What is to be kept stands in the variables of tables. */
  readonly root = "";
  readonly driver: RegionDriver;
  readonly handlers: readonly TaskHandler[];
  readonly #divergence: DivergenceWatch;

  constructor(host: TaskHost, peers: Peers) {
    const driver = this.driver = new RegionDriver(host, peers);
    const divergence = this.#divergence = new DivergenceWatch(driver);
    const once = onceEach<Awaited<ReturnType<typeof shareTable>>>();
    this.handlers = [
      handler(AddDup, async (request, who) => {
        const isOurs = request.thrift === "no";
        const share = isOurs ? shareTable : takeFromOriginal;
        const dup = await once(JSON.stringify(request), () => share(driver, request));
        if (!isOurs) return { ...dup, users: [], remotePartitions: 0, remoteReplicas: 0 };
        // An administrator of the table alone knows the users that it names, and no others.
        const isAdmin = who === undefined || who.rank >= Rank.ADMIN;
        const users = isAdmin ? host.core.reign?.users : undefined;
        return {
          ...dup,
          users: await usersThere(driver, request, users ?? NO_PEOPLE),
          ...await sizeThere(driver, request),
        };
      }),
      handler(ControlDup, (request) => control(driver, divergence, request)),
      handler(QueryDup, ({ table }) => query(driver, table)),
      handler(SwitchDup, async (request) => {
        const { table, force } = request;
        const detail = await driver[force ? "force" : "switchTo"](request);
        // What is done is told, also if another process leads by now.
        return { term: driver.leads ? driver.tables.named(table).role?.term ?? 0 : 0, detail };
      }),
      handler(CompareDup, async ({ table, index, ...request }) => {
        const { info, dups } = driver.tables.named(table);
        const dup = dups.get(request.dup);
        if (dup === undefined) noDup(table, request.dup, dups);
        if (dup.thrift !== undefined) {
          refuse("The other cluster runs Apache Pegasus: use import_cluster --compare");
        }
        return await driver.servers.compare(info.tableId, index, request);
      }),
      handler(DupLead, (request) => lead(driver, request)),
      handler(ShareTable, (request) => share(driver, request)),
    ];
  }

  begin(reign: TaskReign): void {
    this.driver.begin(reign);
  }

  tick(): void {
    this.driver.tick();
    this.#divergence.tick();
  }
}

/** A repeated request waits for the one that still runs: that could begin again what was ended in between. */
function onceEach<A>(): (name: string, run: () => Promise<A>) => Promise<A> {
  const running = new Map<string, Promise<A>>();
  return (name, run) => {
    const known = running.get(name) ?? run().finally(() => running.delete(name));
    running.set(name, known);
    return known;
  };
}

// ---- operators --------------------------------------------------------------------------------------------------------

async function control(
  driver: RegionDriver,
  divergence: DivergenceWatch,
  { table: name, dup, action, force }: RequestOf<typeof ControlDup>,
): Promise<ResponseOf<typeof ControlDup>> {
  const { tables, peers } = driver;
  if (action === "dismiss") {
    await driver.dismiss(name, dup);
    return { detail: "" };
  }
  const { info, dups, role, origin } = tables.named(name);
  const record = dups.get(dup);
  if (record === undefined) noDup(name, dup, dups);
  if (action === "discard" || action === "merge" || action === "settled") {
    await divergence.look();
    await settle(tables, info.tableId, dup, action);
    return { detail: "" };
  }
  if (record.divergence === "stopped" && action === "start") {
    refuse(
      `A clone has written to the other cluster. Stop the clone, and run settle_dup ${name} ${dup}`,
    );
  }
  if (record.thrift === "in" && action === "start") {
    const cluster = tables.nameOf(record.cluster);
    refuse(`Nothing is shipped to ${cluster} yet: add_dup ${name} ${cluster} --thrift both`);
  }
  if (role !== undefined && isHanding(role)) {
    throw new StoreError(Err.BUSY, `Table "${name}" is being switched over`);
  }
  if (action === "remove" && !force) await untilShipped(driver, name, dup);
  const changes: Readonly<Record<typeof action, Partial<DupRecord> | undefined>> = {
    start: { state: "running" },
    pause: { state: "paused" },
    slow: { failMode: "slow" },
    skip: { failMode: "skip" },
    remove: undefined,
  };
  const change = changes[action];
  const next = change && { ...record, ...change };
  await tables.change(info.tableId, (now) => {
    if (!now.dups.has(dup)) return undefined;
    return next === undefined ? ending(now, record.cluster) : { dups: new Map([[dup, next]]) };
  });
  if (action !== "remove") return { detail: "" };
  const peer = tables.clusters.find(({ id }) => id === record.cluster);
  if (peer === undefined || record.thrift !== undefined) return { detail: "" };
  try {
    const { self } = tables;
    const request = { table: record.table, from: name, cluster: self.id, action: "leave" as const };
    const rest = { needsRows: false, mayHaveRows: true, term: 0, masters: [], copies: [] };
    await peers.call(peer, self.name, ShareTable, { ...request, ...rest, origin });
    return { detail: "" };
  } catch (error) {
    const { message } = error as Error;
    return { detail: `${peer.name} was not notified (${message}): run remove_dup there too` };
  }
}

/** The duplication to a cluster ends; if that one is the master, those to its other followers as well. */
function ending({ role, dups }: SharedTable, cluster: number): SharedChange | undefined {
  const isMaster = role !== undefined && masterOf(role) === cluster;
  const ended = [...dups].filter(([, dup]) => isMaster || dup.cluster === cluster);
  if (ended.length === 0) return undefined;
  return { dups: new Map(ended.map(([id]) => [id, undefined])) };
}

function noDup(table: string, dup: number, dups: SharedTable["dups"]): never {
  const known = [...dups.keys()].join(", ") || "none";
  const text = `There is no duplication ${dup} of "${table}"; available: ${known}`;
  throw new StoreError(Err.OBJECT_NOT_FOUND, text);
}

async function query(driver: RegionDriver, name: string): Promise<ResponseOf<typeof QueryDup>> {
  const tables = name === "" ? [...driver.tables.shared()] : [driver.tables.named(name)];
  const dups = await Promise.all(
    tables.filter((table) => table.dups.size > 0).map((table) => statusOf(driver, table)),
  );
  return { dups: dups.flat() };
}

async function statusOf(driver: RegionDriver, table: SharedTable): Promise<DupStatusOfTable[]> {
  const { info: { tableId, name, partitionCount }, role, dups } = table;
  const { tables } = driver;
  const streams = await driver.servers.streams(tableId);
  const unlinked = driver.unlinked(table).map((id) => ({ id, name: tables.nameOf(id) }));
  return [...dups].map(([dup, record]) => ({
    dup,
    table: name,
    remoteTable: record.table,
    cluster: tables.nameOf(record.cluster),
    state: record.state,
    failMode: record.failMode,
    createdAt: record.createdAt,
    role: roleName(table),
    term: role?.term ?? 0,
    masters: (role?.masters ?? []).map((one) => tables.nameOf(one)),
    problem: driver.problemWith(tableId, record.cluster),
    silentMs: driver.silentMs(tableId, record.cluster),
    partitions: partitionCount,
    streams: streams.filter((one) => one.dup === dup),
    thrift: record.thrift ?? "no",
    divergence: record.divergence,
    unlinked,
  }));
}

function roleName({ role }: SharedTable): DupStatusOfTable["role"] {
  if (role === undefined) return "master";
  if (isHanding(role)) return "handing over";
  if (!role.masters.includes(role.self)) return "follower";
  return role.masters.length > 1 ? "peer" : "master";
}

// ---- other clusters ---------------------------------------------------------------------------------------------------

async function lead(
  driver: RegionDriver,
  request: RequestOf<typeof DupLead>,
): Promise<ResponseOf<typeof DupLead>> {
  const { tables } = driver;
  const { table: name, term, masters } = request;
  const { info, role } = tables.named(name);
  refuseNextTable(tables, request);
  const isOlder = (role?.term ?? 0) > term;
  if (!isOlder) {
    const taken = driver.subscriptions.take(info.tableId, request.subscriptions);
    // A follower hears of them again; it must know them before it takes the writes.
    await (request.step === "lead" ? taken : taken.catch(() => {}));
  }
  const isStored = !isOlder && await driver.adopt(info.tableId, term, masters);
  const { dups } = await takeCopies(driver, info.tableId, request);
  const targets = [...dups.values()].map(({ cluster }) => cluster);
  const unreached = targets.filter((id) => driver.problemWith(info.tableId, id) !== "");
  return {
    ...toldOf(tables.named(name)),
    isStored,
    targets,
    unreached,
    version: OLDEST_VERSION,
    defaultTtl: defaultTtlOf(info),
  };
}

/**
 * A cluster that was away does not know that its copy here is gone: another table of the name would become its copy.
 *
 * @throws {StoreError}
 */
function refuseNextTable(
  tables: OwnTables,
  { table, cluster, origin }: Pick<RequestOf<typeof DupLead>, "table" | "cluster" | "origin">,
): void {
  const { role, dups, origin: known } = tables.named(table);
  if ([...dups.values()].some((dup) => dup.cluster === cluster)) return;
  const isTold = known !== undefined && origin !== undefined;
  if (role !== undefined && (!isTold || isSameOrigin(known, origin))) return;
  refuse(
    `Table "${table}" of ${tables.self.name} has been replaced and is no longer a follower: run ` +
      "remove_dup",
  );
}

/** Ships to the clusters that the master names, and to no others; a master, to a new copy that tells of itself. */
function takeCopies(
  { tables, host }: RegionDriver,
  id: TableId,
  told: CopiesTold & { readonly origin: DupOrigin | undefined },
  isJoining = false,
) {
  return tables.change(id, (now) => {
    const changes = changedCopies(now, told, tables.clusters, host.clock.now().wall, isJoining);
    const isMaster = now.role !== undefined && masterOf(now.role) === told.cluster;
    // An earlier version made the copy.
    const origin = isMaster && now.origin === undefined ? told.origin : undefined;
    if (changes.size === 0 && origin === undefined) return undefined;
    return { dups: changes, ...origin && { origin } };
  });
}

/** What others may take over: who writes a table that is being handed over is not decided. */
function toldOf({ role }: SharedTable): { term: number; masters: number[] } {
  if (role === undefined || isHanding(role)) return { term: 0, masters: [] };
  return { term: role.term, masters: [...role.masters] };
}

/**
 * A table with rows of its own becomes no copy: they would be overwritten, or deleted.
 *
 * @throws {StoreError} That says whose they are
 */
async function refuseOthersRows(
  { tables, servers }: RegionDriver,
  { table, from, cluster, mayHaveRows, origin }: RequestOf<typeof ShareTable>,
): Promise<void> {
  const { info, dups, role, origin: known } = tables.named(table);
  // An earlier version says of no table which one it is: then it counts that they are linked.
  const isLinked = [...dups.values()].some((dup) => dup.cluster === cluster);
  const isUntold = origin === undefined || (known === undefined && isLinked);
  const isCopy = role !== undefined && (isUntold || isSameOrigin(known, origin));
  // As long as it is linked to others, and as long as it takes no writes, all its rows are those of the copies.
  const hasLed = dups.size === 0 && role !== undefined && takesWrites(role);
  if (mayHaveRows || (isCopy && !hasLed)) return;
  const isOthers = !isCopy && dups.size > 0;
  if (!isOthers && !await servers.hasRows(info.tableId)) return;
  const other = `"${from}" of ${tables.nameOf(cluster)}`;
  const whose = isCopy
    ? `has rows that were written after it stopped following ${other}`
    : known !== undefined
    ? `follows a different table than ${other}: table ${known.table} of ` +
      `${tables.nameOf(known.cluster)}, created ${new Date(known.createdAt * 1000).toISOString()}`
    : "already has rows, which may come from another table";
  const text = `Table "${table}" ${whose}. Choose another name, or drop it; if its rows belong ` +
    "to this table, --peer merges them, and --no_copy keeps them as they are";
  refuse(text);
}

/** A table becomes a copy of another cluster's, which may be the master of both, or is one no more. */
async function share(
  driver: RegionDriver,
  request: RequestOf<typeof ShareTable>,
): Promise<ResponseOf<typeof ShareTable>> {
  const { tables } = driver;
  const { table: name, from, cluster, action, needsRows, term, masters, origin } = request;
  const { info, dups } = tables.named(name);
  const known = [...dups].find(([, dup]) => dup.cluster === cluster);
  if (known !== undefined && known[1].table !== from) {
    const [, { table: other }] = known;
    const text = `Table "${name}" already follows "${other}"`;
    refuse(text);
  }
  if (action === "leave") {
    await tables.change(info.tableId, (now) => {
      const isNext = now.origin !== undefined && origin !== undefined &&
        !isSameOrigin(now.origin, origin);
      return isNext ? undefined : ending(now, cluster);
    });
  } else {
    await refuseOthersRows(driver, request);
    const back: DupRecord = {
      cluster,
      table: from,
      state: "running",
      failMode: "slow",
      begin: needsRows ? "rows" : "log",
      createdAt: Math.floor(driver.host.clock.now().wall),
    };
    await tables.change(info.tableId, (now) => {
      const isKnown = [...now.dups.values()].some((dup) => dup.cluster === cluster);
      const isSame = origin === undefined || isSameOrigin(now.origin, origin);
      if (isKnown && isSame) return undefined;
      return {
        ...isSame ? {} : { origin },
        ...isKnown ? {} : { dups: new Map([[Math.max(0, ...now.dups.keys()) + 1, back]]) },
      };
    });
    await driver.adopt(info.tableId, term, masters);
    // At once: it may have to take the writes before it is told again, and would leave the others out.
    await takeCopies(driver, info.tableId, { ...request, newcomer: "", revision: 0 }, true);
  }
  return { ...toldOf(tables.named(name)), version: OLDEST_VERSION };
}

// How a table begins to take the writes of a cluster that speaks the protocol of Apache Pegasus. That cluster is asked for
// nothing: an operator tells it to ship, once this has been answered. docs/internals/duplication.md, "Apache Pegasus clusters".

/** All partitions have their role in their logs by then, or a server is away, ms. */
const SPREAD_MS = 30_000;

/**
 * Takes the writes of the cluster, or ships those of this one there as well. Answered when every partition keeps versions,
 * and its log for that cluster: what came before would be taken for older than it is, or be missing there.
 *
 * @throws {StoreError} It may be stored then: repeating it is harmless
 */
async function takeFromOriginal(
  driver: RegionDriver,
  { table: name, cluster, remoteTable, thrift }: RequestOf<typeof AddDup>,
): Promise<{ readonly dup: number; readonly isOld: boolean }> {
  const { tables, servers, host: { clock, pause } } = driver;
  const { self } = tables;
  const peer = tables.cluster(cluster);
  if (peer.self) refuse(`"${cluster}" is this cluster: name another one`);
  const table = tables.named(name);
  const remote = remoteTable === "" ? name : remoteTable;
  if (table.role !== undefined && !takesWrites(table.role)) {
    refuse("Another cluster is the master of this table; run add_dup there");
  }
  const known = [...table.dups].find(([, dup]) => dup.cluster === peer.id);
  if (known !== undefined && known[1].thrift === undefined) {
    refuse(`Table "${name}" is already duplicated to ${cluster} over the native protocol`);
  }
  refuseTakenTarget(tables, table, peer, remote);
  const dup = known?.[0] ?? Math.max(0, ...table.dups.keys()) + 1;
  // One that ships takes, too: a copy that is repeated must not end the way back.
  const isOld = known !== undefined && known[1].table === remote &&
    [thrift, "both"].includes(known[1].thrift!);
  const record: DupRecord = {
    cluster: peer.id,
    table: remote,
    // What an earlier version reads of a duplication that only takes.
    state: thrift === "in" ? "paused" : "running",
    failMode: "slow",
    begin: "log",
    thrift: thrift === "both" ? "both" : "in",
    createdAt: Math.floor(clock.now().wall),
  };
  const { role } = await tables.change(table.info.tableId, (now) => {
    if (isOld && now.role !== undefined) return undefined;
    const first = { term: termAbove(0, self.id), self: self.id, masters: [self.id] };
    return {
      ...now.role === undefined ? { role: first } : {},
      dups: new Map([[dup, record]]),
    };
  });
  const { term, masters } = role!;
  const until = clock.now().mono + SPREAD_MS;
  const { tableId } = table.info;
  const wait = async (isReady: () => Promise<boolean>, problem: string) => {
    while (!await isReady()) {
      if (clock.now().mono >= until) {
        throw new StoreError(Err.TIMEOUT, `Some partitions ${problem}`);
      }
      await pause(200);
    }
  };
  await wait(
    () => driver.adopt(tableId, term, masters),
    "do not store row versions yet: retry before the other cluster ships writes",
  );
  if (thrift !== "in") {
    // What is written before a partition holds its log for the other cluster is never shipped there.
    await wait(
      () => servers.isShipping(tableId, dup),
      "do not ship writes yet: retry before clients write here",
    );
  }
  return { dup, isOld };
}
