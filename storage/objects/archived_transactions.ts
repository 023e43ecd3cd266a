// Reads the archive around the time of an exact restore, and finds the cut that keeps transactions whole. It fetches only
// sections that contain transactions, and only of tables that share transactions with the restored one.
// docs/internals/transactions.md, "Point-in-time restores".

import {
  indexOf,
  parsePartition,
  type PartitionId,
  partitionId,
  type TableId,
  tableOf,
} from "../../src/base/ids.ts";
import {
  type ArchiveIndex,
  type ArchiveSection,
  type BackupTable,
  isSameTable,
  type RestoreCut,
} from "../../src/schema/backup_records.ts";
import { bundlePrefix, bundleTime, readBundleIndex, readSection } from "./log_bundle.ts";
import { isMissingOrCorrupt, type ListedObject, type ObjectStore } from "./object_store.ts";
import { cutTransactions, type Split } from "./transaction_cut.ts";
import { hasTransactionStep, TransactionHistory } from "./transaction_history.ts";

/** The largest difference between two servers' clocks that is tolerated. */
const SKEW_MS = 5000;
/** How much earlier than the others the archive of one partition may end. */
const LAG_MS_MAX = 120_000;
/** Bundles are read at least this far to both sides of the history, because they are written with a delay. */
const BUNDLE_DELAY_MS = 60_000;
/** Limits of the work, which is done by the meta leader. Beyond them the cut is reported as uncertain. */
const LATE_INDEXES_MAX = 5000;
const SECTION_BYTES_MAX = 512 * 1024 * 1024;
const TRANSACTIONS_MAX = 250_000;
const LISTED_MAX = 10_000;
const PARALLEL_READS = 16;
/** A section may have 8 MiB. */
const PARALLEL_SECTIONS = 8;

/** An exact restore. */
export interface ExactRestore {
  /** As in the backup. */
  readonly table: Pick<BackupTable, "id" | "createdAt" | "parts">;
  /** When the backup was taken, and the requested time, in Unix ms. */
  readonly backupMs: number;
  readonly untilMs: number;
  /** The backup from which a table would be restored to that time: when it was taken, and its last write. */
  readonly baseOf?: (table: TableId) => { cutAt: number; lastUs: number } | undefined;
}

/** The cut, and the tables that it was derived from. */
export interface FoundCut {
  readonly cut: RestoreCut;
  readonly tables: ReadonlySet<TableId>;
  /** They have transactions, and the archive of one of their partitions ends before the requested time. */
  readonly isBehind: boolean;
  /** When the archive of one of the table's partitions ends, in Unix ms. Infinity if the examined bundles show no end. */
  readonly endMs: number;
}

/** What the bundles say of one partition. */
interface PartitionLog {
  readonly sections: { readonly bundle: string; readonly section: ArchiveSection }[];
  /** Everything committed until then is archived, in Unix ms. */
  wholeUntil: number;
  /** The lowest partition count that it has had. */
  count: number;
  /** Its commit point in the first bundle after the requested time. Replica servers may stop reading there. */
  committed?: number;
}

/** See the file comment. @throws {StoreProblem} If the repository does not respond */
export async function findCut(store: ObjectStore, restore: ExactRestore): Promise<FoundCut> {
  const { table, backupMs, untilMs } = restore;
  const endMs = Math.min(untilMs, await lastBundleTime(store, restore));
  const window = new ArchiveWindow(store, restore);
  await window.readIndexes(endMs - LAG_MS_MAX - 3 * SKEW_MS - BUNDLE_DELAY_MS);
  const shortest = window.logs.values().reduce((ms, log) => Math.min(ms, log.wholeUntil), endMs);
  const checkedFrom = Math.max(shortest, endMs - LAG_MS_MAX) - 2 * SKEW_MS;
  const history = new TransactionHistory();
  // The loop also visits the tables that reading adds.
  for (const id of history.tables.add(table.id)) {
    await window.readTable(id, (checkedFrom - SKEW_MS) * 1000, history);
  }
  const { ends, committed, aborted } = cutTransactions(history, {
    table: table.id,
    untilUs: untilMs * 1000,
    // What came before the backup is in it, although it may not be in the archive.
    completeFromUs: Math.max(checkedFrom, backupMs) * 1000,
    archived: new Set(window.logs.keys().map(tableOf)),
    splits: window.splits(),
    limits: window.limits,
  });
  const own = [...ends].filter(([partition]) => tableOf(partition) === table.id)
    .map(([partition, untilUs]) => ({ index: indexOf(partition), untilUs }));
  const isReachable = own.every(({ index, untilUs }) =>
    untilUs >= checkedFrom * 1000 &&
    untilUs >= (table.parts.find((part) => part.index === index)?.timestampUs ?? 0)
  );
  const isUsable = isReachable && !window.hasGaps &&
    committed.length + aborted.length <= LISTED_MAX;
  const isUncertain = !isUsable || (window.isCutShort && history.transactions.size > 0) ||
    endsBeforeBackup(window, history.tables, restore);
  const found = isUsable
    ? { ends: own, committed, aborted }
    : { ends: [], committed: [], aborted: [] };
  const isBehind = history.transactions.size > 0 &&
    [...window.logs].some(([partition, log]) =>
      history.tables.has(tableOf(partition)) && log.wholeUntil < untilMs
    );
  const logEnds = window.isCutShort || window.hasGaps
    ? []
    : table.parts.map(({ index }) =>
      window.logs.get(partitionId(table.id, index))?.wholeUntil ?? Infinity
    );
  return {
    cut: { ...found, checkedFrom, isUncertain },
    tables: history.tables,
    isBehind,
    endMs: Math.max(backupMs, Math.min(...logEnds)),
  };
}

/** Whether one table's archive ends before the backup of another, whose restore cannot go back that far. */
function endsBeforeBackup(
  { logs }: ArchiveWindow,
  tables: ReadonlySet<TableId>,
  { baseOf }: ExactRestore,
): boolean {
  const bases = new Map(tables.values().map((id) => [id, baseOf?.(id)]));
  const newestMs = Math.max(
    ...bases.values().map((base) => base ? Math.min(base.cutAt, base.lastUs / 1000) : 0),
  );
  return logs.entries().some(([partition, { wholeUntil }]) =>
    Math.max(wholeUntil, bases.get(tableOf(partition))?.cutAt ?? Infinity) < newestMs
  );
}

/** When the last bundle around or before the requested time was written. It is much earlier if the cluster was idle or lost. */
async function lastBundleTime(
  store: ObjectStore,
  { backupMs, untilMs }: ExactRestore,
): Promise<number> {
  for (const from of [untilMs - BUNDLE_DELAY_MS, backupMs]) {
    let last: number | undefined;
    for await (const { name } of store.list("log/", bundlePrefix(Math.max(0, from)))) {
      const time = bundleTime(name);
      if (time > untilMs + BUNDLE_DELAY_MS) break;
      last = time;
    }
    if (last !== undefined) return last;
  }
  return untilMs;
}

/** The bundles around the requested time. */
class ArchiveWindow {
  readonly logs = new Map<PartitionId, PartitionLog>();
  /** See `CutRequest`. */
  readonly limits = new Map<PartitionId, number>();
  /** Something was corrupt or beyond a limit, and is missing from the history. */
  hasGaps = false;
  /** A bundle that was written very late may hold more of the restored table. */
  isCutShort = false;
  readonly #store: ObjectStore;
  readonly #restore: ExactRestore;
  /** The history continues a little beyond the requested time, to show what became of the locks that were open then. */
  readonly #endMs: number;
  #bytes = 0;

  constructor(store: ObjectStore, restore: ExactRestore) {
    this.#store = store;
    this.#restore = restore;
    this.#endMs = restore.untilMs + SKEW_MS;
  }

  async readIndexes(fromMs: number): Promise<void> {
    const { table } = this.#restore;
    const isWhole = () =>
      table.parts.every(({ index }) =>
        (this.logs.get(partitionId(table.id, index))?.wholeUntil ?? 0) >= this.#endMs
      );
    const batch: ListedObject[] = [];
    const read = async () => {
      const bundles = batch.splice(0);
      const indexes = await Promise.all(
        bundles.map((bundle) => this.#unlessCorrupt(readBundleIndex(this.#store, bundle))),
      );
      indexes.forEach((index, i) => index && this.#take(bundles[i]!.name, index));
    };
    let late = 0;
    for await (const bundle of this.#store.list("log/", bundlePrefix(Math.max(0, fromMs)))) {
      if (bundleTime(bundle.name) > this.#endMs + BUNDLE_DELAY_MS) {
        if (isWhole()) break;
        this.isCutShort = ++late > LATE_INDEXES_MAX;
        if (this.isCutShort) break;
      }
      if (batch.push(bundle) >= PARALLEL_READS) await read();
    }
    await read();
  }

  #take(bundle: string, { sections, whole = [], at = 0 }: ArchiveIndex): void {
    const { id, createdAt } = this.#restore.table;
    const logOf = (partition: PartitionId, madeAt: number | undefined) => {
      if (tableOf(partition) === id && !isSameTable(madeAt, createdAt)) return undefined;
      const log = this.logs.get(partition) ?? { sections: [], wholeUntil: 0, count: Infinity };
      this.logs.set(partition, log);
      return log;
    };
    for (const section of sections) {
      const log = logOf(parsePartition(section.partition)!, section.madeAt);
      if (log === undefined) continue;
      log.sections.push({ bundle, section });
      log.wholeUntil = Math.max(log.wholeUntil, Math.floor(section.lastUs / 1000));
    }
    for (const { table, madeAt, ends, isOver } of whole) {
      for (const [index, decree, count] of ends) {
        const log = logOf(partitionId(table, index), madeAt);
        if (log === undefined) continue;
        log.wholeUntil = Math.max(log.wholeUntil, isOver === true ? Infinity : at);
        log.count = Math.min(log.count, count);
        if (at >= this.#restore.untilMs) log.committed ??= decree;
      }
    }
  }

  /** Adds the transactions of a table to the history. */
  async readTable(table: TableId, fromUs: number, history: TransactionHistory): Promise<void> {
    const endUs = this.#endMs * 1000;
    // A parent comes before its children, whose logs repeat the locks and records that they inherited.
    const wanted = [...this.logs].filter(([partition]) => tableOf(partition) === table)
      .flatMap(([partition, { sections }]) => sections.map((one) => ({ partition, ...one })))
      .filter(({ section: { firstUs, lastUs, hasTransactions } }) =>
        hasTransactions !== false && lastUs >= fromUs && firstUs <= endUs
      ).sort((a, b) => a.partition - b.partition || a.section.firstUs - b.section.firstUs);
    this.#bytes += wanted.reduce((sum, { section }) => sum + section.bytes, 0);
    // Two primaries may have archived the same mutations.
    const nextUs = new Map<PartitionId, number>();
    for (let at = 0; at < wanted.length; at += PARALLEL_SECTIONS) {
      this.hasGaps ||= this.#bytes > SECTION_BYTES_MAX ||
        history.transactions.size > TRANSACTIONS_MAX;
      if (this.hasGaps) return;
      const batch = wanted.slice(at, at + PARALLEL_SECTIONS);
      const sections = await Promise.all(
        batch.map(({ bundle, section }) =>
          this.#unlessCorrupt(readSection(this.#store, bundle, section))
        ),
      );
      for (const [i, { partition }] of batch.entries()) {
        for (const mutation of sections[i] ?? []) {
          const { timestampUs } = mutation;
          if (timestampUs < (nextUs.get(partition) ?? fromUs) || timestampUs > endUs) continue;
          nextUs.set(partition, timestampUs + 1);
          history.add(partition, mutation);
          const wasInFlight = timestampUs <= this.#restore.untilMs * 1000 &&
            mutation.decree > (this.logs.get(partition)!.committed ?? Infinity);
          if (wasInFlight && !this.limits.has(partition) && hasTransactionStep(mutation)) {
            this.limits.set(partition, timestampUs - 1);
          }
        }
      }
    }
  }

  splits(): Split[] {
    return [...this.logs].flatMap(([child, { sections, count }]) => {
      const atUs = sections.find(({ section }) => section.isFirst === true)?.section.afterUs;
      const isChild = atUs !== undefined && indexOf(child) >= count / 2;
      return isChild ? [{ parent: child - count / 2, child, atUs }] : [];
    });
  }

  /** The restore itself reports corruption in its own table, and is not prevented by corruption in another. */
  async #unlessCorrupt<T>(reading: Promise<T>): Promise<T | undefined> {
    try {
      return await reading;
    } catch (error) {
      if (!isMissingOrCorrupt(error)) throw error;
      this.hasGaps = true;
      return undefined;
    }
  }
}
