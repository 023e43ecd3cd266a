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
  alternatives,
  archivedTable,
  backupShownAt,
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
  /** That writer is another cluster, whose current time is the end of its log archive. */
  readonly isOther?: boolean;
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
  /** See {@link Search}. */
  readonly isToEnd?: boolean;
}

type ReadPoint = StoredPoint & { readonly record: BackupPoint };

/** Points read at a time. */
const READS = 16;
/** The log archive has reached a time this long after it, ms. */
const ABOUT_MS = 120_000;
/** Servers have so long to archive what they have, ms. */
const ARCHIVE_MS = 10_000;
const AGAIN_MS = 300;
/** A write that is dated this much later than a snapshot that contains it had a wrong clock, ms. */
const SKEW_MS = 10_000;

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
    if (history?.warning && wantsRows(asked) && asked.backup === 0 && !asked.allowInconsistent) {
      refuse(`${history.warning}. Or choose one backup with -t, or add --allow_inconsistent`);
    }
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
    if (!wantsRows(asked) || isChosen) return found;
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
    const isOther = writer <= periods.length;
    const isClosed = isOther || periods.at(-1)?.until === Infinity;
    const found = await new RestoreSources({ ...this.#options, shelf, isClosed, isOther })
      .#find(asked, cluster);
    return excluded.length === 0 ? found : { ...found, excluded };
  }

  async #find(asked: RestoreRequest, cluster: string): Promise<FoundSource> {
    if (asked.point !== "" && (asked.untilMs > 0 || asked.exact)) {
      refuse("Choose one of --time and --point");
    }
    const shelf = await this.#options.shelf.entries(asked.store, cluster);
    const idAbove = idAboveOf(shelf);
    const lost = this.#lostCluster(asked, cluster, shelf);
    if (lost === undefined) return { ...await this.#findIn(shelf, asked, cluster), idAbove };
    const found = await this.#findLost(lost, asked, cluster);
    const points = asked.table === "" ? await this.#options.shelf.points(asked.store, cluster) : [];
    const last = points.find(({ at }) => at < lost.replacedAt && at <= (asked.untilMs || Infinity));
    const point = last && await this.#options.shelf.point(asked.store, cluster, last.object);
    const untilMs = asked.untilMs && Math.max(asked.untilMs, found.source.manifest.cutAt);
    return { ...found, idAbove, lostTables: lostTablesOf(lost.backups, untilMs, point) };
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
    if (!asked.lostCluster && !(isOwnName && wantsRows(asked))) return undefined;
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
    const { store } = asked;
    const lastMs = await this.#options.shelf.lastWrite(store, cluster, lost);
    if (asked.untilMs > lastMs && !asked.allowInconsistent) {
      refuse(
        `The newest data of the lost cluster is from ${new Date(lastMs).toISOString()}: to ` +
          "restore it, use --lost_cluster without --time",
      );
    }
    const request = { ...asked, untilMs: Math.min(asked.untilMs || lastMs, lastMs), exact: true };
    const points = (await this.#options.shelf.points(store, cluster))
      .filter(({ at }) => at < lost.replacedAt);
    const isToEnd = request.untilMs === lastMs;
    return await this.#atTime({
      request,
      cluster,
      shelf: lost.backups,
      points,
      isLost: true,
      isToEnd,
    });
  }

  async #findIn(
    shelf: readonly ShelfEntry[],
    asked: RestoreRequest,
    cluster: string,
  ): Promise<Source> {
    const { store, table, point: name, untilMs } = asked;
    const { clock, core, isOther = false } = this.#options;
    if (untilMs === 0 && !asked.exact) {
      const point = name === "" ? undefined : await this.#named(asked, cluster);
      // A named point is stored at once, before the archive has reached it.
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
    const request = {
      ...asked,
      untilMs: Math.min(untilMs || Infinity, Math.floor(clock.now().wall)),
      exact: asked.exact || table !== "",
    };
    const points = await this.#options.shelf.points(store, cluster);
    return await this.#atTime({
      request,
      cluster,
      shelf,
      points,
      isToEnd: isOther && untilMs === 0,
    });
  }

  /** A table as of a time. A snapshot from before it is used only if the request accepts that. */
  async #atTime(search: Search): Promise<Source> {
    const { request, shelf, isToEnd } = search;
    const { table, store, untilMs } = request;
    const known = table === "" ? undefined : await this.#tableOf(search);
    const tableIn = (entry: ShelfEntry | undefined) =>
      known && entry?.tables.find((one) => isSame(one, known));
    const backups = shelf.filter((entry) =>
      [0, entry.backup].includes(request.backup) && (table === "" || tableIn(entry) !== undefined)
    ).sort((a, b) => a.cutAt - b.cutAt);
    const base = backups.findLast(({ cutAt }) => cutAt <= untilMs);
    const point = known && await this.#lastPoint(search, known);
    const plain = { ...request, exact: false };
    const wasArchived = point !== undefined || tableIn(base)?.archive === store;
    const shown = backupShownAt(backups, untilMs);
    if (shown && (shown === base || !wasArchived || tableIn(shown)?.archive !== store)) {
      const chosen = { ...plain, backup: shown.backup, untilMs: 0 };
      return { ...await this.#reach({ ...search, request: chosen }, { known }), request: plain };
    }
    if (known === undefined) return await this.#reach(search, {});
    const snapshot = () => this.#reach({ ...search, request: plain }, { known, point });
    if (point?.at === untilMs && !isToEnd) return await snapshot();
    const lastWriteMs = point === undefined
      ? (tableIn(base)?.lastUs ?? 0) / 1000
      : lastWriteOf(archivedTable(point.record, known, store)!, point.at);
    const obstacle = !wasArchived && !await this.#isArchived(search, known, base)
      ? `Table "${table}" has no log archive in repository "${store}" for that time`
      : lastWriteMs > untilMs + SKEW_MS
      ? `The writes of table "${table}" have timestamps in the future`
      : undefined;
    if (obstacle === undefined) return await this.#replayed(search, known, point);
    const found = await snapshot();
    return isToEnd || request.allowInconsistent ? found : refuseTime(obstacle, found, point);
  }

  /** A backup with the log archive that follows it. */
  async #replayed(search: Search, known: Known, point: ReadPoint | undefined): Promise<Source> {
    const { request, cluster, isLost = false, isToEnd } = search;
    const isFlushed = isLost || await this.#archiveNow(request, known);
    const found = await this.#reach(search, { known });
    const source = { ...found, isToEnd: isToEnd === true };
    if (request.work !== "restore" && request.work !== "read") return source;
    const { cut, endMs } = await this.#cut(found, cluster, known, { isFlushed, isLost });
    if (endMs < request.untilMs && !request.allowInconsistent && !isToEnd) {
      const end = new Date(endMs).toISOString();
      refuseTime(
        `The log archive of "${request.table}" is complete only up to ${end}`,
        found,
        point,
      );
    }
    if (cut.isUncertain && !request.allowInconsistent) {
      const text =
        `The restore of "${request.table}" to that time may contain parts of transactions`;
      refuseTime(text, found, point);
    }
    return { ...source, cut };
  }

  /** Where the table's logs end. That also depends on the tables with which it shares transactions. */
  async #cut(
    { request, shelf: backups, source: { manifest } }: Source,
    cluster: string,
    known: Known,
    { isFlushed, isLost = false }: { isFlushed: boolean; isLost?: boolean },
  ): Promise<{ cut: RestoreCut; endMs: number }> {
    const { core, shelf } = this.#options;
    const { store, untilMs } = request;
    const table = manifest.tables.find((one) => isSame(one, known))!;
    const flushed = new Set([known.id]);
    for (;;) {
      const { cut, tables, isBehind, endMs } = await shelf.cut(store, cluster, {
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
      if (others.length === 0) {
        return { cut: isBehind && !isFlushed ? { ...cut, isUncertain: true } : cut, endMs };
      }
      for (const { id } of others) flushed.add(id);
      const ends = await Promise.all(others.map((other) => this.#archiveNow(request, other)));
      isFlushed &&= !ends.includes(false);
    }
  }

  /** The newest backup from which the moment can be reached. */
  async #reach(
    { request, cluster, shelf }: Search,
    { known, point }: {
      readonly known?: Known | undefined;
      readonly point?: ReadPoint | undefined;
    },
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
        "restore one of its backups with -t",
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

  /** Whether the table's archive was enabled after its last backup and the last restore point. */
  async #isArchived(
    { request: { store, untilMs }, cluster, points, isLost }: Search,
    known: Known,
    base: ShelfEntry | undefined,
  ): Promise<boolean> {
    if (!isLost && this.#infoOf(cluster, known)?.envs.get(ARCHIVE_ENV) === store) return true;
    if (base === undefined) return false;
    const since = Math.max(base.cutAt, points.find(({ at }) => at <= untilMs)?.at ?? 0);
    return await this.#options.shelf.hasArchive(store, cluster, known, [since, untilMs + ABOUT_MS]);
  }

  #infoOf(cluster: string, known: Known): TableInfo | undefined {
    const { core } = this.#options;
    if (cluster !== core.cluster) return undefined;
    const info = core.reign?.cluster.tables.get(known.id)?.info;
    return info !== undefined && isSame({ id: info.tableId, createdAt: info.createdAt }, known)
      ? info
      : undefined;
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

/** Whether it is more than a verification. The dry run for all tables chooses the backup that their restores then name. */
function wantsRows({ work, dryRun }: RestoreRequest): boolean {
  return work === "restore" || work === "read" || dryRun;
}

/** Refuses a restore to a time, and names the nearest snapshots before it. */
function refuseTime(
  reason: string,
  { request, source: { manifest }, known }: Source,
  point: StoredPoint | undefined,
): never {
  const { name } = manifest.tables.find((one) => isSame(one, known!))!;
  const target = request.target || (name === request.table ? "" : request.table);
  const backup = { backup: manifest.backup, at: manifest.cutAt };
  const last = point === undefined
    ? ""
    : `. The last restore point is --time ${new Date(point.at).toISOString()}`;
  refuse(`${reason}${last}. ${alternatives({ ...request, table: name, target }, backup)}`);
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
  /** The newest data is asked for, wherever the log archive ends. */
  readonly isToEnd?: boolean;
}

/** A moment for people, also as a part of a name: "20261221T221500Z". @param wall Unix ms. */
export function stampOf(wall: number): string {
  return new Date(wall).toISOString().replace(/\.\d+|[-:]/g, "");
}
