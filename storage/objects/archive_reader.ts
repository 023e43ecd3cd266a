// One partition's mutations out of the archive, from a decree on, without a gap. Bundles stand in the order of their times,
// sections nearly in that of decrees: an old and a new primary may have archived the same ones, one later than the other.
// Invariants: a decree that no bundle has ends the reading with an error, if there is a later one or a bundle says that it is
// lost; so does another history of the partition; and how far the archive is whole is said by bundles, not by its end.
// docs/internals/backup-format.md, "Bundles".

import { type Decree, indexOf, parsePartition, tableOf } from "../../src/base/ids.ts";
import {
  type ArchiveIndex,
  type ArchiveSection,
  historyOf,
  isSameTable,
} from "../../src/schema/backup_records.ts";
import type { Mutation } from "../../src/schema/mutation.ts";
import { archiveFolder, readBundleIndex, readSection } from "./log_bundle.ts";
import { type ListedObject, type ObjectStore, StoreProblem } from "./object_store.ts";

/** Bundles may be named by clocks that differ so much, and are made some time after their mutations, ms. */
const CLOCKS_MS = 3600_000;
/** Indexes read at a time. */
const LOOKS = 16;
/** Bundles whose sections are remembered: other partitions of a restore are in the same ones. */
const KNOWN_MAX = 20_000;
/** What one server says may be later by its clock than what another one has written since, microseconds. */
const SKEW_US = 10_000_000;

/** Where in the log of a partition a reader goes on, and how far. */
export interface ArchiveStart {
  /** As in "3.0". */
  readonly partition: string;
  readonly from: Decree;
  /** When the mutation before the first one was made, microseconds: older bundles are not looked at; 0 = not known. */
  readonly afterUs: number;
  /** When the table was made, Unix seconds: an earlier cluster may have had another of this number; 0 = not known. */
  readonly createdAt: number;
  /** What was made later does not matter, microseconds; 0 = it does. */
  readonly untilUs: number;
  /** It is read up to this mutation, though it may have been committed after that moment; absent = up to the moment. */
  readonly to?: Decree;
  /** When the backup began, in Unix ms. It bounds the search if a wrong clock has left `afterUs` in the future. */
  readonly backupMs?: number;
}

interface Found {
  readonly bundle: string;
  readonly section: ArchiveSection;
}

/** What the archive has of one partition. */
export interface ArchivedLog {
  /** In order. @throws {StoreProblem} `wrong`: a mutation is missing, is of another history, or a bundle is damaged. */
  readonly mutations: AsyncIterable<Mutation>;
  /** When all were read: up to when everything is there, Unix ms; 0 = not known, Infinity = up to the wanted moment. */
  readonly wholeUntil: number;
}

/** Halves that a partition gave away since a backup, and the same of those that the archive does not know. */
export interface Halves {
  readonly starts: readonly ArchiveStart[];
  readonly wholeUntil: number;
}

/** See the file comment. One for all partitions that are read from a store. */
export class ArchiveReader {
  readonly #store: ObjectStore;
  readonly #known = new Map<string, ArchiveIndex>();

  constructor(store: ObjectStore) {
    this.#store = store;
  }

  read(start: ArchiveStart): ArchivedLog {
    const log = new LogReading(this.#store, start);
    return {
      mutations: this.#mutations(log, start),
      get wholeUntil() {
        return log.wholeUntil;
      },
    };
  }

  async *#mutations(log: LogReading, start: ArchiveStart): AsyncGenerator<Mutation, void> {
    for await (const some of this.#indexes(start)) {
      for (const [bundle, index] of some) {
        log.take(bundle, index);
        yield* log.goOn();
        log.hear(index);
        if (log.isWhole) return;
      }
    }
    log.checkEnd();
  }

  /**
   * The other halves of a partition that became two since a backup, and theirs.
   *
   * @param count Its own count in the backup; 0 = not known
   * @throws {StoreProblem} `wrong`: the beginning of one is not in the archive.
   */
  async halves(start: ArchiveStart, count: number): Promise<Halves> {
    if (count === 0) return { starts: [], wholeUntil: Infinity };
    const search = new HalfSearch(start, count);
    for await (const some of this.#indexes(start)) {
      for (const [, index] of some) search.take(index);
      if (search.isOver) break;
    }
    return search.end();
  }

  /** Some at a time, in the order of their names. */
  async *#indexes(
    { afterUs, backupMs = Infinity }: ArchiveStart,
  ): AsyncGenerator<[bundle: string, index: ArchiveIndex][], void> {
    const after = archiveFolder(Math.max(0, Math.min(afterUs / 1000, backupMs) - CLOCKS_MS));
    const read = (bundles: ListedObject[]) =>
      Promise.all(
        bundles.map(async (bundle): Promise<[string, ArchiveIndex]> => {
          return [bundle.name, await this.#index(bundle)];
        }),
      );
    let some: ListedObject[] = [];
    for await (const object of this.#store.list("log/", after)) {
      some.push(object);
      if (some.length < LOOKS) continue;
      yield await read(some);
      some = [];
    }
    if (some.length > 0) yield await read(some);
  }

  async #index(bundle: ListedObject): Promise<ArchiveIndex> {
    const known = this.#known.get(bundle.name);
    if (known !== undefined) return known;
    const index = await readBundleIndex(this.#store, bundle);
    if (this.#known.size >= KNOWN_MAX) this.#known.clear();
    this.#known.set(bundle.name, index);
    return index;
  }
}

/** One partition on its way through the bundles. */
class LogReading {
  readonly #store: ObjectStore;
  readonly #start: ArchiveStart;
  #next: Decree;
  /** Of the mutation before it, microseconds. */
  #lastUs: number;
  #waiting: Found[] = [];
  #lost = 0;
  /** The timestamps of bulk loads in microseconds, by their decrees. */
  readonly #loads = new Map<Decree, number>();
  /** What the newest bundle says that says something. */
  #told: Told = { at: 0, last: 0, isOver: false, count: 0 };
  /** The least that was committed after the wanted moment: nothing else was before it. */
  #enough: Told | undefined;
  /** Another history begins there, after the wanted moment. */
  #forkUs = Infinity;
  /** The last time at which everything committed had been read, Unix ms. */
  #completeAt = 0;

  constructor(store: ObjectStore, start: ArchiveStart) {
    this.#store = store;
    this.#start = start;
    this.#next = start.from;
    this.#lastUs = start.afterUs;
  }

  get wholeUntil(): number {
    if (this.isWhole || this.#told.isOver) return Infinity;
    return Math.max(this.#told.at, Math.floor(this.#lastUs / 1000));
  }

  /** Everything up to the wanted moment is there. */
  get isWhole(): boolean {
    const { untilUs, to = 0 } = this.#start;
    // The next mutation is a bulk load, and it came after the requested time.
    if (untilUs > 0 && to < this.#next && (this.#loads.get(this.#next) ?? 0) > untilUs) return true;
    const enough = this.#enough;
    const last = Math.max(enough?.last ?? Infinity, this.#start.to ?? 0);
    return last < this.#next;
  }

  /** What is said to be everything lacks mutations that were committed long before. */
  #isBehind({ at, last }: Told): boolean {
    return last < this.#next - 1 && this.#lastUs + SKEW_US < at * 1000;
  }

  take(bundle: string, index: ArchiveIndex): void {
    const { partition, createdAt, from, afterUs } = this.#start;
    for (const hole of index.holes) {
      if (hole.partition === partition && isSameTable(hole.madeAt, createdAt)) {
        this.#lost = Math.max(this.#lost, hole.last);
        if (hole.loadedUs !== undefined) this.#loads.set(hole.first, hole.loadedUs);
      }
    }
    for (const section of index.sections) {
      if (section.partition !== partition || !isSameTable(section.madeAt, createdAt)) continue;
      const history = historyOf(section, { decree: from - 1, timestampUs: afterUs });
      // It had ended before the backup was made.
      if (history === "former") continue;
      if (history === "later") this.#meetOther(section.firstUs);
      else if (section.last >= this.#next) this.#waiting.push({ bundle, section });
      else if (this.#isOther(section)) this.#meetOther(section.firstUs);
    }
  }

  /** Hears how far a bundle says that the archive goes, after its mutations. */
  hear(index: ArchiveIndex): void {
    const { partition, createdAt, afterUs, untilUs } = this.#start;
    const told = toldOf(index, partition, createdAt);
    // It lacks what was committed long before: others have these numbers now, and it began at some time since.
    if (told !== undefined && this.#isBehind(told)) {
      return this.#meetOther(told.at * 1000);
    }
    if (told === undefined || told.at * 1000 >= this.#forkUs) return;
    // It is older than the backup; bundles know milliseconds.
    if (told.at < Math.floor(afterUs / 1000)) return;
    if (told.at >= this.#told.at) this.#told = told;
    if (told.last < this.#next) this.#completeAt = Math.max(this.#completeAt, told.at);
    if (untilUs === 0 || told.at * 1000 < untilUs) return;
    if (this.#enough === undefined || told.last < this.#enough.last) this.#enough = told;
  }

  async *goOn(): AsyncGenerator<Mutation, void> {
    for (;;) {
      const found = this.#waiting.find(({ section }) =>
        section.first <= this.#next && section.last >= this.#next
      );
      if (found === undefined) return;
      const { bundle, section } = found;
      if (this.#isOther(section)) {
        this.#meetOther(section.firstUs);
        this.#waiting = this.#waiting.filter((one) => one !== found);
        continue;
      }
      for (const mutation of await readSection(this.#store, bundle, section)) {
        const { decree, timestampUs } = mutation;
        const isOther = decree === this.#next - 1 && this.#lastUs > 0 &&
          timestampUs !== this.#lastUs;
        if (isOther) this.#refuse(timestampUs);
        if (decree !== this.#next) continue;
        this.#next++;
        this.#lastUs = timestampUs;
        yield mutation;
      }
      this.#waiting = this.#waiting.filter((one) => {
        if (one.section.last >= this.#next) return true;
        if (this.#isOther(one.section)) this.#meetOther(one.section.firstUs);
        return false;
      });
    }
  }

  /** There are no more bundles. */
  checkEnd(): void {
    const { last } = this.#told;
    const ends = this.#waiting.map(({ section }) => section.first - 1);
    for (const end of [this.#lost, last]) if (end >= this.#next) ends.push(end);
    if (ends.length === 0) return;
    const loadedUs = this.#loads.get(this.#next);
    if (loadedUs !== undefined) {
      throw new StoreProblem(
        "wrong",
        `Partition ${this.#start.partition} ingested a bulk load at ` +
          `${new Date(loadedUs / 1000).toISOString()}, which is not in the log archive: no time ` +
          "between then and the next backup can be restored. Choose another time with --time",
      );
    }
    const at = new Date(this.#completeAt).toISOString();
    const step = this.#completeAt > 0 ? `--time ${at}, or a backup` : "a backup";
    const text = `The log archive lacks the mutations ${this.#next} to ${Math.min(...ends)}`;
    throw new StoreProblem(
      "wrong",
      `${text} of partition ${this.#start.partition}: later times can be restored only from a ` +
        `later backup. Choose ${step} with -t`,
    );
  }

  #isOther(section: ArchiveSection): boolean {
    const place = { decree: this.#next - 1, timestampUs: this.#lastUs };
    return historyOf(section, place) !== "same";
  }

  /** Another history has mutations with numbers of this one. It matters if it began before the wanted moment. */
  #meetOther(firstUs: number): void {
    const { untilUs } = this.#start;
    if (untilUs === 0 || firstUs <= untilUs) this.#refuse(firstUs);
    this.#forkUs = Math.min(this.#forkUs, firstUs);
  }

  #refuse(timestampUs: number): never {
    const at = new Date(timestampUs / 1000).toISOString();
    const text = `Partition ${this.#start.partition} lost mutations, and their decrees were reused`;
    throw new StoreProblem(
      "wrong",
      `${text} since ${at}: only an earlier time, or a later backup, can be restored. Choose ` +
        "one with --time or -t",
    );
  }
}

interface Told {
  /** Unix ms. */
  readonly at: number;
  readonly last: Decree;
  readonly isOver: boolean;
  readonly count: number;
}

/** What a bundle says of a partition. */
function toldOf(
  { at, whole }: ArchiveIndex,
  partition: string,
  createdAt: number,
): Told | undefined {
  if (at === undefined || whole === undefined) return undefined;
  const id = parsePartition(partition)!;
  for (const { table, madeAt, ends, isOver = false } of whole) {
    if (table !== tableOf(id) || !isSameTable(madeAt, createdAt)) continue;
    const end = ends.find(([index]) => index === indexOf(id));
    if (end !== undefined) return { at, last: end[1], isOver, count: end[2] };
  }
  return undefined;
}

/** A half as far as it was found. */
interface Half {
  firstUs: number;
  start: ArchiveStart | undefined;
  toldAt: number;
  /** Its own count. */
  lastCount: number;
}

/** Looks for partitions that were a part of another one. */
class HalfSearch {
  readonly #start: ArchiveStart;
  readonly #count: number;
  readonly #table: number;
  readonly #index: number;
  readonly #halves = new Map<number, Half>();
  /** Until then the partition was whole, and what its own count was afterwards. */
  #undividedUntil = 0;
  #lastCount: number;
  #toldAt = 0;

  constructor(start: ArchiveStart, count: number) {
    const id = parsePartition(start.partition)!;
    this.#start = start;
    this.#count = this.#lastCount = count;
    this.#table = tableOf(id);
    this.#index = indexOf(id);
  }

  /** What follows is later than the wanted moment. */
  get isOver(): boolean {
    const wanted = this.#start.untilUs / 1000;
    if (wanted === 0) return false;
    return this.#toldAt >= wanted &&
      this.#expected().every((index) => (this.#halves.get(index)?.toldAt ?? 0) >= wanted);
  }

  take(index: ArchiveIndex): void {
    const { createdAt, untilUs, partition } = this.#start;
    for (const section of index.sections) {
      const id = parsePartition(section.partition)!;
      if (tableOf(id) !== this.#table || !isSameTable(section.madeAt, createdAt)) continue;
      // A child holds the locks that it inherited even before its first mutation.
      const sinceUs = (section.isFirst === true && section.afterUs) || section.firstUs;
      if (!this.#isHalf(indexOf(id)) || (untilUs > 0 && sinceUs > untilUs)) continue;
      const half = this.#half(indexOf(id));
      half.firstUs = Math.min(half.firstUs, section.firstUs);
      if (section.isFirst !== true) continue;
      const { first: from, afterUs = 0 } = section;
      half.start = { partition: section.partition, from, afterUs, createdAt, untilUs };
    }
    const own = toldOf(index, partition, createdAt);
    if (own !== undefined) {
      if (own.count === this.#count) this.#undividedUntil = Math.max(this.#undividedUntil, own.at);
      // What was divided after the wanted moment does not matter.
      const isLate = untilUs > 0 && this.#toldAt * 1000 >= untilUs;
      if (!isLate) this.#lastCount = Math.max(this.#lastCount, own.count);
      this.#toldAt = Math.max(this.#toldAt, own.at);
    }
    for (const { table, madeAt, ends } of index.whole ?? []) {
      if (table !== this.#table || !isSameTable(madeAt, createdAt)) continue;
      for (const [other, , count] of ends) {
        if (!this.#isHalf(other)) continue;
        const half = this.#half(other);
        const isLate = untilUs > 0 && half.toldAt * 1000 >= untilUs;
        if (!isLate) half.lastCount = Math.max(half.lastCount, count);
        half.toldAt = Math.max(half.toldAt, index.at!);
      }
    }
  }

  end(): Halves {
    const { untilUs } = this.#start;
    let wholeUntil = Infinity;
    const starts: ArchiveStart[] = [];
    // What a partition wrote before it was divided comes before what its half wrote afterwards: that has the larger index.
    for (const [index, { firstUs, start, toldAt }] of [...this.#halves].sort(([a], [b]) => a - b)) {
      if (start !== undefined) starts.push(start);
      else if (firstUs === Infinity) {
        if (untilUs === 0 || toldAt * 1000 < untilUs) wholeUntil = Math.min(wholeUntil, toldAt);
      } else {
        const text = `The log archive lacks the beginning of partition ${this.#table}.${index}`;
        throw new StoreProblem(
          "wrong",
          `${text}, which was split from ${this.#start.partition}: later times can be restored ` +
            "only from a later backup. Choose an earlier --time, or a backup with -t",
        );
      }
    }
    const isUnknown = this.#expected().some((index) => !this.#halves.has(index));
    if (isUnknown) wholeUntil = Math.min(wholeUntil, this.#undividedUntil);
    return { starts, wholeUntil };
  }

  #isHalf(index: number): boolean {
    return index >= this.#count && index % this.#count === this.#index;
  }

  /** Halves that there must be, as own counts tell: each partition gives away one when its count doubles. */
  #expected(index = this.#index, count = this.#count, lastCount = this.#lastCount): number[] {
    const indexes: number[] = [];
    for (let born = count; born < lastCount; born *= 2) {
      const half = index + born;
      indexes.push(half, ...this.#expected(half, 2 * born, this.#halves.get(half)?.lastCount ?? 0));
    }
    return indexes;
  }

  #half(index: number): Half {
    let half = this.#halves.get(index);
    if (half === undefined) {
      half = { firstUs: Infinity, start: undefined, toldAt: 0, lastCount: 0 };
      this.#halves.set(index, half);
    }
    return half;
  }
}
