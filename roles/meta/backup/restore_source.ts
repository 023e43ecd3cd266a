// What a restore is made of: the table that is meant, its backup, and what the archive has behind it. Before a user gets "as
// of now", servers are asked to archive what they have. src/backup/restore_plan.ts and names.ts decide.
// docs/operate/point-in-time-recovery.md, "Choosing the restore time".

import type { PartitionId } from "../../../src/base/ids.ts";
import { listNames } from "../../../src/base/name_list.ts";
import {
  chooseCluster,
  type LostCluster,
  type LostTables,
  lostTablesOf,
} from "../../../src/backup/lost_cluster.ts";
import {
  historyOf,
  holderOf,
  isSame,
  type Known,
  type Sighting,
  tableAt,
} from "../../../src/backup/names.ts";
import {
  archivedTable,
  chooseBackups,
  idAboveOf,
  lastMoment,
  lastWriteOf,
  pointProblem,
  pointsBefore,
  type RestoreRequest,
  type RestoreSource,
  type ShelfEntry,
  sightingsOf,
} from "../../../src/backup/restore_plan.ts";
import type { MetaCore } from "../../../src/meta/meta.ts";
import type { BackupPoint, RestoreCut } from "../../../src/schema/backup_records.ts";
import { ArchiveNow } from "../../../src/schema/messages/backup_rpc.ts";
import { ARCHIVE_ENV } from "../../../src/schema/table_envs.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import { isMissingOrCorrupt } from "../../../storage/objects/object_store.ts";
import type { ForeignPeriod } from "../../../storage/objects/writer_marks.ts";
import { type CoreView, leadersOf } from "../cluster_view.ts";
import { refuse, type TaskHost } from "../leader_tasks.ts";
import type { RestoreShelf, StoredPoint } from "./restore_shelf.ts";

/** What is needed to find it. */
export interface SourceOptions
  extends Pick<TaskHost, "clock" | "client" | "pause" | "writerHistory"> {
  readonly core: Pick<MetaCore, "cluster" | "reign">;
  readonly view: CoreView;
  readonly shelf: RestoreShelf;
  /** Whether a repository has a restored policy that no operator has enabled yet. */
  readonly isRecovering: (store: string) => boolean;
  /** The shelf has the history of a writer that this cluster does not continue. */
  readonly isClosed?: boolean;
}

/** What was found. */
export interface FoundSource extends Source {
  /** The new table gets a higher ID. */
  readonly idAbove: number;
  /** If the source is a lost cluster, the names of all tables that it had. */
  readonly lostTables?: LostTables;
  /** The periods of other writers than the chosen one. */
  readonly excluded?: readonly ForeignPeriod[];
  readonly warning?: string | undefined;
}

interface Source {
  readonly shelf: readonly ShelfEntry[];
  /** The manifest, and the restore point; "" = none. */
  readonly object: string;
  readonly point: string;
  readonly source: RestoreSource;
  /** As it was asked, with what had to be found out. */
  readonly request: RestoreRequest;
  /** The table; `undefined` = the one that has the name in the source. */
  readonly known: Known | undefined;
  /** Of a restore to an exact time. */
  readonly cut?: RestoreCut;
}

type ReadPoint = StoredPoint & { readonly record: BackupPoint };

/** Points read at a time. */
const READS = 16;
/** Restore points are made so often at least, ms: a table that was dropped has none for its last writes. */
const ABOUT_MS = 120_000;
/** Servers have so long to archive what they have, ms. */
const ARCHIVE_MS = 10_000;
const AGAIN_MS = 300;

/** See the file comment. */
export class RestoreSources {
  readonly #options: SourceOptions;

  constructor(options: SourceOptions) {
    this.#options = options;
  }

  /** @throws {StoreError} With what there is instead. @throws {StoreProblem} */
  async find(asked: RestoreRequest, cluster: string): Promise<FoundSource> {
    const history = await this.#options.writerHistory?.(asked.store, cluster);
    const periods = history?.periods ?? [];
    const found = asked.writer === 0
      ? await this.#findUndisputed(asked, cluster, periods)
      : await this.#findOfWriter(asked, cluster, periods);
    const warning = [history?.warning, found.warning].filter(Boolean).join(". ");
    return { ...found, warning: warning || undefined };
  }

  async #findUndisputed(
    asked: RestoreRequest,
    cluster: string,
    periods: readonly ForeignPeriod[],
  ): Promise<FoundSource> {
    const check = (from: number, until: number): void => {
      const touched = periods.filter((one) => one.from <= until && from < one.until);
      if (touched.length > 0) refuseDisputed(asked.store, periods, touched);
    };
    const found = await this.#find(asked, cluster).catch((error) => {
      // The logs of two writers contradict each other.
      if (isMissingOrCorrupt(error)) check(0, asked.untilMs || Infinity);
      throw error;
    });
    const { request, source: { manifest, point } } = found;
    const until = Math.max(manifest.cutAt, point?.at ?? (request.exact ? request.untilMs : 0));
    const isChosen = asked.backup !== 0 && until === manifest.cutAt;
    // The dry run for all tables chooses the backup that their restores then name.
    const wantsRows = asked.work === "restore" || asked.work === "read" || asked.dryRun;
    if (!wantsRows || isChosen) return found;
    check(manifest.startedAt, until);
    // A later backup of an idle table can serve an earlier time, at which another writer had other rows.
    if (request.exact) check(request.untilMs, request.untilMs);
    return found;
  }

  async #findOfWriter(
    asked: RestoreRequest,
    cluster: string,
    periods: readonly ForeignPeriod[],
  ): Promise<FoundSource> {
    const { store, writer } = asked;
    if (writer > periods.length + 1) {
      const writers = periods.length === 0 ? "only one writer" : `${periods.length + 1} writers`;
      refuse(`Repository "${store}" has had ${writers}: repeat the restore without --writer`);
    }
    const { shelf, excluded } = await this.#options.shelf.ofWriter(store, cluster, periods, writer);
    const isClosed = writer <= periods.length || periods.at(-1)?.until === Infinity;
    const found = await new RestoreSources({ ...this.#options, shelf, isClosed })
      .#find(asked, cluster);
    return excluded.length === 0 ? found : { ...found, excluded };
  }

  async #find(asked: RestoreRequest, cluster: string): Promise<FoundSource> {
    const shelf = await this.#options.shelf.entries(asked.store, cluster);
    const idAbove = idAboveOf(shelf);
    const lost = this.#lostCluster(asked, cluster, shelf);
    if (lost === undefined) return { ...await this.#findIn(shelf, asked, cluster), idAbove };
    const found = await this.#findLost(lost, asked, cluster);
    const points = asked.table === "" ? await this.#options.shelf.points(asked.store, cluster) : [];
    const last = points.find(({ at }) => at < lost.replacedAt && at <= (asked.untilMs || Infinity));
    const point = last && await this.#options.shelf.point(asked.store, cluster, last.object);
    return { ...found, idAbove, lostTables: lostTablesOf(lost.backups, asked.untilMs, point) };
  }

  /** The earlier cluster whose data the request is for, if it is not for this cluster's. */
  #lostCluster(
    asked: RestoreRequest,
    cluster: string,
    shelf: readonly ShelfEntry[],
  ): LostCluster | undefined {
    const { core, isRecovering } = this.#options;
    const isOwnName = cluster === core.cluster;
    if (asked.backup !== 0 || asked.point !== "") {
      if (asked.lostCluster) {
        refuse("--lost_cluster cannot be combined with a backup ID or --point: omit one of them");
      }
      return undefined;
    }
    // A verification is of the newest backup, whoever made it.
    const wantsRows = asked.work === "restore" || asked.work === "read" || asked.dryRun;
    if (!asked.lostCluster && !(isOwnName && wantsRows)) return undefined;
    const reign = isOwnName ? core.reign : undefined;
    const chosen = chooseCluster(shelf, {
      identities: reign === undefined ? [] : [reign.identity.store, ...reign.identity.former],
      tables: Array.from(reign?.cluster.tables ?? [], ([id, { info }]) => ({ ...info, id })),
      isRecovering: isOwnName && isRecovering(asked.store),
    }, asked);
    return typeof chosen === "string" ? refuse(chosen) : chosen;
  }

  /** Without a time, the source is the newest data of the lost cluster: its log archive if there is one, or else its last backup. */
  async #findLost(lost: LostCluster, asked: RestoreRequest, cluster: string): Promise<Source> {
    const { store, table } = asked;
    const lastMs = await this.#options.shelf.lastWrite(store, cluster, lost);
    const isNewest = asked.untilMs === 0 || (asked.exact && asked.untilMs >= lastMs);
    const untilMs = isNewest ? lastMs : asked.untilMs;
    const request = { ...asked, untilMs, exact: asked.exact || isNewest };
    const points = (await this.#options.shelf.points(store, cluster))
      .filter(({ at }) => at < lost.replacedAt);
    const search = { request, cluster, shelf: lost.backups, points, isLost: true };
    const known = table === "" ? undefined : await this.#tableOf(search);
    if (known === undefined) return await this.#reach(search, {});
    const point = await this.#lastPoint(search, known);
    if (!request.exact) return await this.#reach(search, { known, point });
    const base = lost.backups.findLast(({ tables }) => tables.some((one) => isSame(one, known)));
    const isArchived = point !== undefined ||
      base?.tables.find((one) => isSame(one, known))?.archive === store ||
      // The archive may have been enabled after the backup, and before the first restore point.
      (points.every(({ at }) => at <= (base?.cutAt ?? 0)) && await this.#isArchived(search, known));
    if (!isArchived || (isNewest && base?.cutAt === lastMs)) {
      return await this.#reach({ ...search, request: { ...request, exact: false } }, { known });
    }
    const found = await this.#reach(search, { known });
    return {
      ...found,
      cut: await this.#cut(found, cluster, known, { isFlushed: true, isLost: true }),
    };
  }

  async #findIn(
    shelf: readonly ShelfEntry[],
    asked: RestoreRequest,
    cluster: string,
  ): Promise<Source> {
    const { store, table, point: name, untilMs } = asked;
    const isOfMoment = asked.exact || (untilMs > 0 && asked.backup === 0);
    if (table === "" || name !== "" || !isOfMoment) {
      const point = name === "" ? undefined : await this.#named(asked, cluster);
      // A named point is stored at once, before the archive has reached it.
      const { clock, core } = this.#options;
      if (
        point !== undefined && cluster === core.cluster && clock.now().wall - point.at < ABOUT_MS
      ) {
        await this.#archiveNow(
          { store, untilMs: point.at },
          archivedTable(point.record, table, store)!,
        );
      }
      return await this.#reach({ request: asked, cluster, shelf, points: [] }, { point });
    }
    // Nothing is there of the future.
    const now = Math.floor(this.#options.clock.now().wall);
    const request = { ...asked, untilMs: untilMs === 0 ? now : Math.min(untilMs, now) };
    const points = await this.#options.shelf.points(store, cluster);
    const search = { request, cluster, shelf, points };
    const known = await this.#tableOf(search);
    if (known === undefined) return await this.#reach(search, {});
    const point = await this.#lastPoint(search, known);
    const isArchived = point !== undefined || await this.#isArchived(search, known);
    const isExact = request.exact || (isArchived && await this.#isEnd(search, known));
    if (!isExact) return await this.#reach(search, { known, point });
    if (!isArchived) {
      refuse(
        `Table "${table}" has no log archive in repository "${store}": it can be restored only ` +
          "to the time of a backup, so omit --exact",
      );
    }
    const isFlushed = await this.#archiveNow(request, known);
    const found = await this.#reach({ ...search, request: { ...request, exact: true } }, { known });
    const readsRows = request.work === "restore" || request.work === "read";
    return readsRows
      ? { ...found, cut: await this.#cut(found, cluster, known, { isFlushed }) }
      : found;
  }

  /** Where the table's logs end. That also depends on the tables with which it shares transactions. */
  async #cut(
    { request, shelf: backups, source: { manifest } }: Source,
    cluster: string,
    known: Known,
    { isFlushed, isLost = false }: { isFlushed: boolean; isLost?: boolean },
  ): Promise<RestoreCut> {
    const { core, shelf } = this.#options;
    const { store, untilMs } = request;
    const table = manifest.tables.find((one) => isSame(one, known))!;
    const flushed = new Set([known.id]);
    for (;;) {
      const { cut, tables, isBehind } = await shelf.cut(store, cluster, {
        table,
        untilMs,
        backupMs: manifest.cutAt,
        baseOf: (id) => {
          const wish = { ...request, known: { id }, isOfWrites: true };
          const chosen = chooseBackups(backups, wish, stampOf);
          if (typeof chosen === "string") return undefined;
          const [{ cutAt, tables }] = chosen;
          return { cutAt, lastUs: tables.find((one) => one.id === id)?.lastUs || Infinity };
        },
      });
      const others = [...tables.difference(flushed)].flatMap((id) => {
        const info = cluster === core.cluster && !isLost
          ? core.reign?.cluster.tables.get(id)?.info
          : undefined;
        return info?.envs.get(ARCHIVE_ENV) === store ? [{ id, createdAt: info.createdAt }] : [];
      });
      // An archive that may still grow would give the servers, or the restore of another table, more than was examined here.
      if (others.length === 0) return isBehind && !isFlushed ? { ...cut, isUncertain: true } : cut;
      for (const { id } of others) flushed.add(id);
      const ends = await Promise.all(others.map((other) => this.#archiveNow(request, other)));
      isFlushed &&= !ends.includes(false);
    }
  }

  /** The newest backup from which the moment can be reached. */
  async #reach(
    { request, cluster, shelf }: Search,
    { known, point }: { readonly known?: Known; readonly point?: ReadPoint | undefined },
  ): Promise<Source> {
    const { store, table } = request;
    const then = point && archivedTable(point.record, known ?? table, store)!;
    const wanted = known ?? then;
    const chosen = chooseBackups(shelf, {
      ...request,
      known: wanted,
      untilMs: then === undefined ? request.untilMs : lastWriteOf(then, point!.at),
      isOfWrites: request.exact || then !== undefined,
    }, stampOf);
    if (typeof chosen === "string") refuse(chosen);
    let problem: string | undefined;
    for (const { object } of chosen) {
      const manifest = await this.#options.shelf.manifest(store, cluster, object);
      problem = then && pointProblem(then, manifest);
      if (problem !== undefined) continue;
      const source = { manifest, point: point?.record };
      return { shelf, object, source, point: point?.object ?? "", request, known: wanted };
    }
    refuse(problem!);
  }

  /** A restore point by its name. */
  async #named({ store, table, point: name }: RestoreRequest, cluster: string): Promise<ReadPoint> {
    const points = await this.#options.shelf.points(store, cluster);
    const point = points.find((one) => one.name === name);
    if (point === undefined) {
      const names = listNames(new Set(points.flatMap((one) => one.name || [])));
      refuse(
        `Repository "${store}" has no restore point "${name}"; available: ${names || "none"}`,
      );
    }
    const record = await this.#options.shelf.point(store, cluster, point.object);
    if (archivedTable(record, table, store) !== undefined) return { ...point, record };
    refuse(
      `Table "${table}" had no log archive in repository "${store}" at restore point "${name}": ` +
        "restore one of its backups with --time or -t",
    );
  }

  /** The table that had the name at the moment; `undefined` = no table is known to have had it. */
  async #tableOf(search: Search): Promise<Known | undefined> {
    const { request: { table, untilMs, backup, tableId }, cluster, shelf, points } = search;
    if (backup !== 0) return sightingsOf(shelf.filter((one) => one.backup === backup), table)[0];
    const { core } = this.#options;
    const isOwn = cluster === core.cluster && !search.isLost && !this.#options.isClosed;
    const own = isOwn ? core.reign?.cluster : undefined;
    const before = points.find(({ at }) => at <= untilMs);
    const after = points.findLast(({ at }) => at > untilMs);
    const seen: Sighting[] = sightingsOf(shelf, table);
    if (own !== undefined) seen.push(...historyOf(own, table));
    for (const { at, record } of await this.#read(search, [before, after])) {
      for (const { id, createdAt, name } of record.tables) {
        if (name === table) seen.push({ id, createdAt, at });
      }
    }
    const found = tableAt(seen, own && holderOf(own, table), untilMs);
    const known = found.length > 1 ? found.find(({ id }) => id === tableId) : found[0];
    if (known !== undefined || found.length === 0) return known;
    const texts = found.map(({ id, at }) => `${id} on ${stampOf(at)}`);
    refuse(
      `Table "${table}" has had the IDs ${texts.join(" and ")}: choose one with -i NUMBER`,
    );
  }

  async #read(
    { request: { store }, cluster }: Search,
    points: readonly (StoredPoint | undefined)[],
  ): Promise<ReadPoint[]> {
    const wanted = points.filter((point) => point !== undefined);
    return await Promise.all(wanted.map(async (point) => {
      return { ...point, record: await this.#options.shelf.point(store, cluster, point.object) };
    }));
  }

  /** The last restore point before the moment that has the table, if no backup of it is later. */
  async #lastPoint(search: Search, known: Known): Promise<ReadPoint | undefined> {
    const { request: { store, untilMs }, shelf, points } = search;
    let left = pointsBefore(points, shelf, known, untilMs);
    for (let reads = 1; left.length > 0; reads = READS) {
      const some = await this.#read(search, left.slice(0, reads));
      left = left.slice(reads);
      for (const point of some) {
        if (archivedTable(point.record, known, store) !== undefined) return point;
        const last = lastMoment(point.record, known);
        if (last === Infinity) continue;
        left = left.filter(({ at }) => at <= last);
        break;
      }
    }
    return undefined;
  }

  /** Whether mutations of the table may be in the store, also if no restore point says so. */
  async #isArchived({ request, cluster, shelf }: Search, known: Known): Promise<boolean> {
    const { store, untilMs } = request;
    const cuts = shelf.filter(({ cutAt, tables }) =>
      cutAt <= untilMs && tables.some((table) => isSame(table, known))
    ).map(({ cutAt }) => cutAt);
    return this.#infoOf(cluster, known)?.envs.get(ARCHIVE_ENV) === store ||
      await this.#options.shelf.hasArchive(store, cluster, Math.max(0, ...cuts));
  }

  #infoOf(cluster: string, known: Known): TableInfo | undefined {
    const { core } = this.#options;
    if (cluster !== core.cluster) return undefined;
    const info = core.reign?.cluster.tables.get(known.id)?.info;
    return info !== undefined && isSame({ id: info.tableId, createdAt: info.createdAt }, known)
      ? info
      : undefined;
  }

  /** Whether the table was dropped about then: nothing followed, and no restore point comes any more. */
  async #isEnd(search: Search, known: Known): Promise<boolean> {
    const { request: { untilMs, store }, cluster, points } = search;
    const info = this.#infoOf(cluster, known);
    if (info?.status !== "dropped" && info?.status !== "dropping") return false;
    if (untilMs < info.droppedAt * 1000 - ABOUT_MS) return false;
    const [next] = await this.#read(search, [points.findLast(({ at }) => at > untilMs)]);
    return next === undefined || archivedTable(next.record, known, store) === undefined;
  }

  /** Asks the servers to archive what they have. @returns False if one did not confirm in time, so more may arrive later. */
  async #archiveNow(
    { untilMs: wall, store }: Pick<RestoreRequest, "untilMs" | "store">,
    known: Known,
  ): Promise<boolean> {
    const { clock, core: { cluster } } = this.#options;
    const info = this.#infoOf(cluster, known);
    if (info?.envs.get(ARCHIVE_ENV) !== store || this.#options.isClosed) return true;
    const { mono } = clock.now();
    // The primary of a dropped table has stored its end long ago.
    const isOld = info.droppedAt > 0 && clock.now().wall - info.droppedAt * 1000 > ARCHIVE_MS;
    const whole = new Set<PartitionId>();
    for (;;) {
      await Promise.all(
        this.#left(known, whole).map(async ([address, partitions]) => {
          const request = { partitions, wall };
          const answer = this.#options.client.call(address, ArchiveNow, request, ARCHIVE_MS);
          const stored = await answer.then((reply) => reply.whole, () => []);
          for (const partition of stored) whole.add(partition);
        }),
      );
      if (isOld || this.#left(known, whole).length === 0) return true;
      if (clock.now().mono - mono > ARCHIVE_MS) return false;
      // A server may not have heard yet that it leads, or that the table is archived.
      await this.#options.pause(AGAIN_MS);
    }
  }

  /** Partitions that have not stored everything yet, by the address of the server that leads them, or did so last. */
  #left({ id }: Known, whole: ReadonlySet<PartitionId>): [address: string, PartitionId[]][] {
    const leaders = [...leadersOf(this.#options.view, id, true)];
    return leaders.map(([address, led]): [string, PartitionId[]] => {
      return [address, led.filter((partition) => !whole.has(partition))];
    }).filter(([, partitions]) => partitions.length > 0);
  }
}

/** Names the writers of the periods that a restore touches, and the ways to go on. */
function refuseDisputed(
  store: string,
  periods: readonly ForeignPeriod[],
  touched: readonly ForeignPeriod[],
): never {
  const timeOf = (at: number): string => new Date(at).toISOString();
  const [first, last] = [periods.indexOf(touched[0]!), periods.indexOf(touched.at(-1)!)];
  const { from, until } = periods[first]!;
  const claimants = periods.slice(first, last + 1).map(({ until }, i) => {
    const who = until === Infinity ? "this cluster" : `the one that claimed it at ${timeOf(until)}`;
    return `--writer ${first + i + 2} is ${who}`;
  });
  const other = until === Infinity ? "the other one" : `the one that wrote until ${timeOf(until)}`;
  refuse(
    `Clusters with the same identity have used repository "${store}" since ${timeOf(from)}, so ` +
      `the restore could mix their rows. Choose one: --writer ${first + 1} is ${other}, which ` +
      `has the later writes if the disks were rolled back; ${claimants.join("; ")}. Or choose ` +
      "an earlier --time, or one backup with -t",
  );
}

/** A moment of a table that is looked for. */
interface Search {
  readonly request: RestoreRequest;
  readonly cluster: string;
  readonly shelf: readonly ShelfEntry[];
  /** Newest first. */
  readonly points: readonly StoredPoint[];
  /** The table is one of a lost cluster, so this cluster's table names are irrelevant. */
  readonly isLost?: boolean;
}

/** A moment for people, also as a part of a name: "20261221T221500Z". @param wall Unix ms. */
export function stampOf(wall: number): string {
  return new Date(wall).toISOString().replace(/\.\d+|[-:]/g, "");
}
