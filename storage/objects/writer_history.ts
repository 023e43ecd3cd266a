// Separates the histories that a cluster and its clones have written to one repository. Only one of them owns it at a time, so a
// writer's history is the repository without the periods of the others. docs/internals/backup-format.md, "Choosing a writer".

import type { ArchiveSection } from "../../src/schema/backup_records.ts";
import { bundlePrefix, bundleTime, readBundleIndex } from "./log_bundle.ts";
import { isMissingOrCorrupt, type ListedObject, type ObjectStore } from "./object_store.ts";
import type { ForeignPeriod } from "./writer_marks.ts";

/** Stands for a period without an end, in records and messages. */
const NEVER = Number.MAX_SAFE_INTEGER;
/** After a claim, every partition uploads a bundle within this time. */
const RESUME_MS = 300_000;
/** A fork is at most one interval between marks later than the start of its period. */
const FORK_MS = 900_000;
const READS_MAX = 16;

/**
 * The periods that are not part of a writer's history. Writer N owned the repository until the end of the Nth period, and the last
 * writer has claimed it since, or is waiting to.
 *
 * @throws {StoreProblem}
 */
export async function excludedFor(
  store: ObjectStore,
  periods: readonly ForeignPeriod[],
  writer: number,
): Promise<ForeignPeriod[]> {
  const end = periods[writer - 1]?.until ?? Infinity;
  const excluded = end === Infinity ? [] : [{ from: end, until: NEVER }];
  let forkedAt = Infinity;
  for (const period of periods.slice(0, writer - 1).reverse()) {
    // A later claimant that forked before this claim does not continue the history of this claimant.
    if (period.until > forkedAt) continue;
    forkedAt = period.from;
    const isOpen = period.until === Infinity;
    excluded.push(
      isOpen ? { ...period, until: NEVER } : { ...period, from: await forkOf(store, period) },
    );
  }
  return excluded;
}

/** Whether a time in Unix ms is in one of the periods, which exclude their start. */
export function isExcluded(excluded: readonly ForeignPeriod[], at: number): boolean {
  return excluded.some(({ from, until }) => from < at && at <= until);
}

/** A view of a repository whose listings omit the bundles of some periods. */
export function withoutBundles(
  store: ObjectStore,
  excluded: readonly ForeignPeriod[] = [],
): ObjectStore {
  if (excluded.length === 0) return store;
  return {
    get: (name, range) => store.get(name, range),
    put: (name, body, sha256) => store.put(name, body, sha256),
    remove: (names) => store.remove(names),
    async *list(prefix, after) {
      for await (const object of store.list(prefix, after)) {
        const { name } = object;
        if (!name.startsWith("log/") || !isExcluded(excluded, bundleTime(name))) yield object;
      }
    },
  };
}

/** The time of the last bundle that the claimant had uploaded before the fork: its first ones after the claim continue from there. */
async function forkOf(store: ObjectStore, { from, until }: ForeignPeriod): Promise<number> {
  const seen = new Set<string>();
  const continued = new Set<string>();
  for await (const [, { partition, first, afterUs }] of sections(store, until, until + RESUME_MS)) {
    if (!seen.has(partition)) continued.add(`${partition} ${first - 1} ${afterUs}`);
    seen.add(partition);
  }
  let forkedAt = from;
  const end = Math.min(until, from + FORK_MS);
  for await (const [at, { partition, last, lastUs }] of sections(store, from, end)) {
    if (continued.delete(`${partition} ${last} ${lastUs}`)) forkedAt = at;
  }
  return forkedAt;
}

/** The sections of the readable bundles of a period in order, each with the time of its bundle. */
async function* sections(
  store: ObjectStore,
  from: number,
  until: number,
): AsyncGenerator<[at: number, section: ArchiveSection], void> {
  const bundles: ListedObject[] = [];
  for await (const bundle of store.list("log/", bundlePrefix(from + 1))) {
    if (bundleTime(bundle.name) > until) break;
    bundles.push(bundle);
  }
  const read = (bundle: ListedObject): Promise<readonly ArchiveSection[]> =>
    readBundleIndex(store, bundle).then((index) => index.sections, (error) => {
      if (isMissingOrCorrupt(error)) return [];
      throw error;
    });
  for (let start = 0; start < bundles.length; start += READS_MAX) {
    const some = bundles.slice(start, start + READS_MAX);
    for (const [i, found] of (await Promise.all(some.map(read))).entries()) {
      for (const section of found) yield [bundleTime(some[i]!.name), section];
    }
  }
}
