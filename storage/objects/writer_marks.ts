// The objects under `writers/`, which distinguish a cluster from a clone of its disks. They are never overwritten: the one with the
// highest name is current. docs/internals/backup-format.md, "Ownership".

import { BACKUP_VERSION, type Versioned } from "../../src/schema/backup_records.ts";
import { type ObjectStore, StoreProblem } from "./object_store.ts";
import { readRecord, recordText, sha256Hex } from "./record_text.ts";

const PREFIX = "writers/";
const CHALLENGE = ".challenge";
const NAME = /^writers\/(\d{12})\.(\w+)\.\w+$/;

/** `writers/SEQUENCE.ID.TOKEN`. */
export interface Mark {
  readonly name: string;
  readonly sequence: number;
  /** Identifies the repository, whatever name a cluster gives it. */
  readonly id: string;
  /** By the repository's clock, Unix ms. */
  readonly modifiedAt: number;
  /** A new leader is asking whether the writer of this mark still runs. */
  readonly isChallenged: boolean;
}

/** A time in which a copy of the cluster wrote to the repository, in Unix ms. */
export interface ForeignPeriod {
  readonly from: number;
  readonly until: number;
}

interface MarkRecord extends Versioned {
  readonly periods: readonly ForeignPeriod[];
}

/** Parses an object name; `undefined` if it is no mark. */
export function markOf(name: string, modifiedAt = 0): Mark | undefined {
  const [, sequence, id] = NAME.exec(name) ?? [];
  if (id === undefined) return undefined;
  return { name, sequence: Number(sequence), id, modifiedAt, isChallenged: false };
}

/** The current mark, if the repository has one. */
export async function newestMark(store: ObjectStore): Promise<Mark | undefined> {
  let newest: Mark | undefined;
  for await (const { name, modifiedAt } of store.list(PREFIX)) {
    const isChallenge = newest !== undefined && name === newest.name + CHALLENGE;
    newest = isChallenge ? { ...newest!, isChallenged: true } : markOf(name, modifiedAt) ?? newest;
  }
  return newest;
}

/** A successor that no other cluster will choose. */
export function nextMark(newest: Mark | undefined): Mark {
  const random = (): string => crypto.randomUUID().replaceAll("-", "").slice(-12);
  const sequence = String((newest?.sequence ?? 0) + 1).padStart(12, "0");
  return markOf(`${PREFIX}${sequence}.${newest?.id ?? random()}.${random()}`)!;
}

/** The periods that a mark records. */
export async function foreignPeriodsOf(store: ObjectStore, mark: Mark): Promise<ForeignPeriod[]> {
  return [...readRecord<MarkRecord>(await store.get(mark.name), mark.name).periods];
}

/** Writes a mark, and removes those before `previous`, which a reader may just have listed. */
export async function putMark(
  store: ObjectStore,
  { name }: Mark,
  periods: readonly ForeignPeriod[],
  previous: Mark | undefined,
): Promise<void> {
  await put(store, name, periods);
  try {
    const names = await Array.fromAsync(store.list(PREFIX), (object) => object.name);
    const old = names.filter((one) => one < (previous?.name ?? ""));
    if (old.length > 0) await store.remove(old);
  } catch (error) {
    // The repository may forbid deletions.
    if (!(error instanceof StoreProblem)) throw error;
  }
}

/** Asks the writer of a mark to replace it. */
export function putChallenge(store: ObjectStore, { name }: Mark): Promise<void> {
  return put(store, name + CHALLENGE, []);
}

function put(store: ObjectStore, name: string, periods: readonly ForeignPeriod[]): Promise<void> {
  const record: MarkRecord = { version: BACKUP_VERSION, requires: [], periods };
  const text = recordText(record);
  return store.put(name, text, sha256Hex(text));
}
