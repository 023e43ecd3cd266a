// Backups as a restore finds them in a store: manifests, each read once, and the pin that says that it is being read.
// Invariant: an object has one content for ever, so what was read of it is still true.

import {
  type ArchiveIndex,
  BACKUP_VERSION,
  type BackupManifest,
  type BackupPin,
  type BackupPoint,
} from "../../../src/schema/backup_records.ts";
import type { LostCluster } from "../../../src/backup/lost_cluster.ts";
import { isSame, type Known } from "../../../src/backup/names.ts";
import { entryOf, type ShelfEntry } from "../../../src/backup/restore_plan.ts";
import {
  type ExactRestore,
  findCut,
  type FoundCut,
} from "../../../storage/objects/archived_transactions.ts";
import { bundlePrefix, bundleTime, readBundleIndex } from "../../../storage/objects/log_bundle.ts";
import {
  type ListedObject,
  type ObjectStore,
  StoreProblem,
} from "../../../storage/objects/object_store.ts";
import { readRecord, recordText, sha256Hex } from "../../../storage/objects/record_text.ts";
import {
  excludedFor,
  isExcluded,
  withoutBundles,
} from "../../../storage/objects/writer_history.ts";
import type { ForeignPeriod } from "../../../storage/objects/writer_marks.ts";

/** How long a pin holds, ms: longer than a restore should take. */
const PIN_MS = 7 * 86_400_000;

/** A restore point as its name tells. */
export interface StoredPoint {
  readonly object: string;
  /** Unix ms. */
  readonly at: number;
  /** "" = meta made it by itself: the archive had passed it. */
  readonly name: string;
}

/** Opens a store of the operator's file. */
export type OpenStore = (name: string, cluster: string) => Promise<ObjectStore>;

/** See the file comment. */
export class RestoreShelf {
  readonly #open: OpenStore;
  readonly #excluded: readonly ForeignPeriod[];
  #known = new Map<string, ShelfEntry>();

  /** @param excluded Backups, restore points and bundles of these periods are ignored. */
  constructor(open: OpenStore, excluded: readonly ForeignPeriod[] = []) {
    this.#open = async (name, cluster) => withoutBundles(await open(name, cluster), excluded);
    this.#excluded = excluded;
  }

  /** The history of one writer (writer_history.ts), and the periods that it lacks. @throws {StoreProblem} */
  async ofWriter(
    name: string,
    cluster: string,
    periods: readonly ForeignPeriod[],
    writer: number,
  ): Promise<{ shelf: RestoreShelf; excluded: ForeignPeriod[] }> {
    const excluded = await excludedFor(await this.#open(name, cluster), periods, writer);
    const shelf = new RestoreShelf(this.#open, excluded);
    shelf.#known = this.#known;
    return { shelf, excluded };
  }

  /** What is in a store. A manifest that is damaged is no backup. @throws {StoreProblem} */
  async entries(name: string, cluster: string): Promise<ShelfEntry[]> {
    const store = await this.#open(name, cluster);
    const found: ShelfEntry[] = [];
    for await (const { name: object } of store.list("backups/")) {
      const key = `${name} ${cluster} ${object}`;
      let entry = this.#known.get(key);
      if (entry === undefined) {
        try {
          entry = entryOf(object, readRecord<BackupManifest>(await store.get(object), object));
        } catch (error) {
          if (error instanceof StoreProblem && ["wrong", "absent"].includes(error.kind)) continue;
          throw error;
        }
        this.#known.set(key, entry);
      }
      if (!isExcluded(this.#excluded, entry.cutAt)) found.push(entry);
    }
    return found;
  }

  /** @throws {StoreProblem} */
  async manifest(name: string, cluster: string, object: string): Promise<BackupManifest> {
    const store = await this.#open(name, cluster);
    return readRecord<BackupManifest>(await store.get(object), object);
  }

  /** Restore points, newest first, as their names tell. @throws {StoreProblem} */
  async points(name: string, cluster: string): Promise<StoredPoint[]> {
    const store = await this.#open(name, cluster);
    const found: StoredPoint[] = [];
    for await (const { name: object } of store.list("points/")) {
      const [, at, point = ""] = /^points\/\d+\/(\d+)(?:-(.+))?$/.exec(object) ?? [];
      if (at === undefined || isExcluded(this.#excluded, Number(at))) continue;
      found.push({ object, at: Number(at), name: point });
    }
    return found.sort((a, b) => b.at - a.at);
  }

  /** @throws {StoreProblem} */
  async point(name: string, cluster: string, object: string): Promise<BackupPoint> {
    const store = await this.#open(name, cluster);
    return readRecord<BackupPoint>(await store.get(object), object);
  }

  /** Whether a bundle between two times, in Unix ms, mentions a table. @throws {StoreProblem} */
  async hasArchive(
    name: string,
    cluster: string,
    table: Known,
    [since, until]: readonly [number, number],
  ): Promise<boolean> {
    const store = await this.#open(name, cluster);
    for await (const bundle of store.list("log/", bundlePrefix(since))) {
      if (bundleTime(bundle.name) > until) break;
      if (mentions(await readBundleIndex(store, bundle), [table])) return true;
    }
    return false;
  }

  /** When a lost cluster last wrote to its log archive in Unix ms, or when it made its last backup if that is later. */
  async lastWrite(name: string, cluster: string, lost: LostCluster): Promise<number> {
    const store = await this.#open(name, cluster);
    const backupAt = Math.max(...lost.backups.map(({ cutAt }) => cutAt));
    const tables = lost.backups.flatMap((entry) => entry.tables);
    const bundles: ListedObject[] = [];
    for await (const bundle of store.list("log/", bundlePrefix(backupAt))) {
      if (bundleTime(bundle.name) > lost.replacedAt) break;
      bundles.push(bundle);
    }
    for (const bundle of bundles.reverse()) {
      const index = await readBundleIndex(store, bundle);
      if (!mentions(index, tables)) continue;
      const times = index.sections.map(({ lastUs }) => Math.ceil(lastUs / 1000));
      return Math.max(bundleTime(bundle.name), ...times);
    }
    return backupAt;
  }

  /** Where the logs of a table must end so that its transactions are whole. @throws {StoreProblem} */
  async cut(name: string, cluster: string, restore: ExactRestore): Promise<FoundCut> {
    return await findCut(await this.#open(name, cluster), restore);
  }

  /** Nothing is removed from the store until the pin goes. @throws {StoreProblem} If it cannot be written */
  async pin(name: string, cluster: string, restore: number): Promise<void> {
    const store = await this.#open(name, cluster);
    const pin: BackupPin = { version: BACKUP_VERSION, requires: [], until: restore + PIN_MS };
    const text = recordText(pin);
    await store.put(`pins/${restore}`, text, sha256Hex(text));
  }

  async unpin(name: string, cluster: string, restore: number): Promise<void> {
    await (await this.#open(name, cluster)).remove([`pins/${restore}`]);
  }
}

function mentions(
  { sections, holes, whole = [] }: ArchiveIndex,
  tables: readonly Known[],
): boolean {
  const isOne = (id: number, createdAt: number | undefined): boolean =>
    tables.some((table) => isSame(table, { id, createdAt }));
  return whole.some(({ table, madeAt }) => isOne(table, madeAt)) ||
    [...sections, ...holes].some((one) => isOne(parseInt(one.partition), one.madeAt));
}
