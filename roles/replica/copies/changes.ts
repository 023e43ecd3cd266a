// What was committed in a partition behind a position: out of memory, then out of the private log. For followers of a
// partition from outside: change feeds, other clusters. Invariant: a position is believed only if its mutation is here,
// with the timestamp that it names; nothing that is not committed is read.

import type { Decree } from "../../../src/base/ids.ts";
import { olderPlaces } from "../../../src/replication/log_holds/older_log.ts";
import type { LogBase, LogPosition } from "../../../src/schema/log_position.ts";
import { decodeMutation, type Mutation } from "../../../src/schema/mutation.ts";
import type { Replica } from "../replica.ts";

type Followed = Pick<Replica, "core" | "store">;

/** How much to read at once; one mutation always is. */
export interface ReadLimits {
  readonly bytesMax: number;
  readonly mutationsMax: number;
  /** Not beyond this decree. @default the commit point */
  readonly until?: Decree;
}

/** See {@link readChanges}. */
export type Changes =
  /** The next ones, from the one behind the position on; none if nothing was committed since. */
  | { readonly kind: "mutations"; readonly mutations: readonly Mutation[]; readonly bytes: number }
  /** The log does not reach back so far. `oldest`: where it can be read from; absent = nowhere yet. */
  | { readonly kind: "gone"; readonly oldest: LogPosition | undefined }
  /** Log from before the image of this replica is on its way from another member. */
  | { readonly kind: "coming" }
  /** This replica has not come to the position yet. */
  | { readonly kind: "ahead" }
  /** The partition never had this mutation: it was restored, made anew, or led on with a loss. */
  | { readonly kind: "otherHistory" };

/**
 * Reads on from a position. Mutations of tables from outside are among them (src/schema/ingest_body.ts): their rows are
 * in no log.
 *
 * @throws {FilesError}
 */
export async function readChanges(
  driver: Followed,
  after: LogPosition,
  limits: ReadLimits,
): Promise<Changes> {
  const { core, store } = driver;
  const { committed } = core;
  if (after.decree > committed) {
    // Who leads has everything that ever was committed.
    return { kind: core.status === "primary" && core.readable ? "otherHistory" : "ahead" };
  }
  // It may have come when the read has ended.
  const wasComing = isComing(driver, after.decree);
  const timestampUs = await timestampAt(driver, after.decree);
  if (timestampUs === undefined) return await missing(driver, after.decree, wasComing);
  if (timestampUs !== after.timestampUs) return { kind: "otherHistory" };
  const until = Math.min(committed, limits.until ?? Infinity);
  const last = Math.min(until, after.decree + limits.mutationsMax);
  if (last <= after.decree) return found([]);
  const cached = fromMemory(driver, after.decree + 1, last, limits.bytesMax);
  if (cached !== undefined) return found(cached);
  const logged = await store.readMutations(after.decree + 1, last, limits.bytesMax);
  return logged === undefined ? await missing(driver, after.decree, wasComing) : found(logged);
}

async function missing(driver: Followed, after: Decree, wasComing: boolean): Promise<Changes> {
  if (wasComing || isComing(driver, after)) return { kind: "coming" };
  return { kind: "gone", oldest: await oldestPosition(driver) };
}

/** The mutation of a position itself, for who has only a part of it. @throws {FilesError} */
export async function readAgain(driver: Followed, at: LogPosition): Promise<Changes> {
  const { core, store } = driver;
  const wasComing = isComing(driver, at.decree);
  const known = await readChanges(driver, at, { bytesMax: 0, mutationsMax: 0 });
  if (known.kind !== "mutations") return known;
  const cached = core.mutation?.(at.decree);
  const encoded = cached === undefined
    ? await store.readMutations(at.decree, at.decree, 0)
    : [cached];
  return encoded?.length === 1 ? found(encoded) : await missing(driver, at.decree, wasComing);
}

function found(encoded: readonly Uint8Array[]): Changes {
  const bytes = encoded.reduce((sum, { length }) => sum + length, 0);
  return { kind: "mutations", mutations: encoded.map((one) => decodeMutation(one)!), bytes };
}

/** @returns `undefined` if the first one is not in memory. */
function fromMemory(
  { core }: Followed,
  first: Decree,
  last: Decree,
  bytesMax: number,
): Uint8Array[] | undefined {
  const mutations: Uint8Array[] = [];
  for (let decree = first, bytes = 0; decree <= last && bytes < bytesMax; decree++) {
    const encoded = core.mutation?.(decree);
    if (encoded === undefined) break;
    mutations.push(encoded);
    bytes += encoded.length;
  }
  return mutations.length === 0 ? undefined : mutations;
}

/** The position behind a committed mutation; `undefined` if it is not here. */
export async function positionOf(
  driver: Followed,
  decree: Decree,
): Promise<LogPosition | undefined> {
  const timestampUs = await timestampAt(driver, decree);
  return timestampUs === undefined ? undefined : { decree, timestampUs };
}

/**
 * The first position that can be read from. It is `base` of the store as long as nothing was given back: of a partition
 * that another one became two with, the place of that moment.
 */
export async function oldestPosition(driver: Followed): Promise<LogBase | undefined> {
  const { store, core } = driver;
  const { base, firstDecree } = store;
  if (firstDecree <= base.decree + 1 || core.committed === base.decree) return base;
  const lastDeleted = Math.min(firstDecree - 1, core.committed);
  const checkpoint = store.checkpoints.find(({ decree }) => decree === lastDeleted);
  if (checkpoint !== undefined || firstDecree > core.committed) return checkpoint;
  const mutations = await store.readMutations(firstDecree, firstDecree, 0);
  // Given back meanwhile.
  if (mutations === undefined && store.firstDecree > firstDecree) return oldestPosition(driver);
  const first = mutations?.[0] && decodeMutation(mutations[0]);
  return first && { decree: first.decree, timestampUs: first.timestampUs };
}

/** Timestamp of a committed mutation; `undefined` if it is not here. */
async function timestampAt({ core, store }: Followed, decree: Decree): Promise<number | undefined> {
  const { until, base } = store.older;
  for (const place of [until, base, ...store.checkpoints]) {
    if (place?.decree === decree) return place.timestampUs;
  }
  const known = core.timestampOf?.(decree);
  if (known !== undefined) return known;
  if (decree < store.firstDecree && !store.older.has(decree)) return undefined;
  const mutations = await store.readMutations(decree, decree, 0);
  return mutations?.[0] && decodeMutation(mutations[0])!.timestampUs;
}

// ---- log from before the image of a replica (docs/internals/replication.md, §11.9) ---------------------------------------------------

/** Behind which mutations followers want to go on, where the log for it has not come yet. */
export function missingPlaces({ core, store }: Followed): readonly Decree[] {
  const { older, ownFirstDecree } = store;
  const { decree, isFirst = false } = older.until;
  if (decree === 0 || isFirst || older.isWhole || core.holds === undefined) return [];
  // What followed it was given back: no follower could go on from there.
  if (core.committed > decree && ownFirstDecree > decree + 1) return [];
  const places = olderPlaces(core.holds, decree, store.logBytes - older.bytes);
  return places.length === 0 || store.isScarce ? [] : places;
}

/** Key of the membership under which the older log was asked for; a new one means asking again. */
export function askedBy({ core: { status, others = [] } }: Followed): string {
  return [status, ...others].join(" ");
}

/** Whether a replica still gets log that followers need from other members. */
export function awaitsOlderLog(driver: Followed): boolean {
  return missingPlaces(driver).length > 0 && driver.store.older.lackedBy !== askedBy(driver);
}

/** Whether what follows a mutation will be here, as far as is known. */
export function isComing(driver: Followed, after: Decree): boolean {
  const [first = Infinity] = missingPlaces(driver);
  return after >= first && after < driver.store.older.until.decree &&
    driver.store.older.lackedBy !== askedBy(driver);
}
