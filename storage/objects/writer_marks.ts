// The objects under `writers/`, which distinguish a cluster from a clone of its disks. They are never overwritten: the one with the
// highest name is current. docs/internals/backup-format.md, "Ownership".

import { utf8 } from "../../src/base/bytes.ts";
import { BACKUP_VERSION, type Versioned } from "../../src/schema/backup_records.ts";
import { isMissingOrCorrupt, type ObjectStore, StoreProblem } from "./object_store.ts";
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

/** From a cluster's last mark to its claim, in Unix ms. Another cluster with the same identity wrote in between. */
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

/** A successor that no other cluster will choose. @param copy The name of a repository that is a copy of another one, and gets its own ID. */
export function nextMark(newest: Mark | undefined, copy?: string): Mark {
  const random = (): string => crypto.randomUUID().replaceAll("-", "").slice(-12);
  const sequence = String((newest?.sequence ?? 0) + 1).padStart(12, "0");
  const inherited = newest?.id ?? random();
  const id = copy === undefined ? inherited : sha256Hex(utf8(inherited + copy)).slice(-12);
  return markOf(`${PREFIX}${sequence}.${id}.${random()}`)!;
}

/** What the marks of a repository record. */
export interface WriterHistory {
  readonly periods: readonly ForeignPeriod[];
  /** Set if the current mark is unreadable. The periods are then those of the last readable one. */
  readonly warning: string;
}

/** The periods that a mark records. @throws {StoreProblem} Unless the mark is only corrupt */
export async function writerHistoryOf(store: ObjectStore, mark: Mark): Promise<WriterHistory> {
  const read = async (name: string): Promise<readonly ForeignPeriod[] | undefined> => {
    try {
      return readRecord<MarkRecord>(await store.get(name), name).periods;
    } catch (error) {
      if (isMissingOrCorrupt(error)) return undefined;
      throw error;
    }
  };
  const periods = await read(mark.name);
  if (periods !== undefined) return { periods, warning: "" };
  const warning = `The writer mark "${mark.name}" is corrupt, so a period in which a clone wrote ` +
    "to the repository may go unnoticed. claim_backup_store replaces the mark";
  const names = await Array.fromAsync(store.list(PREFIX), ({ name }) => name);
  for (const name of names.filter((one) => one < mark.name && NAME.test(one)).reverse()) {
    const earlier = await read(name);
    if (earlier !== undefined) return { periods: earlier, warning };
  }
  return { periods: [], warning };
}

/** Writes a mark. It first frees the space of those before `previous`, which a reader may just have listed. */
export async function putMark(
  store: ObjectStore,
  { name }: Mark,
  periods: readonly ForeignPeriod[],
  previous: Mark | undefined,
): Promise<void> {
  try {
    const names = await Array.fromAsync(store.list(PREFIX), (object) => object.name);
    const old = names.filter((one) => one < (previous?.name ?? ""));
    if (old.length > 0) await store.remove(old);
  } catch (error) {
    // The repository may forbid deletions.
    if (!(error instanceof StoreProblem)) throw error;
  }
  await put(store, name, periods);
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
