// What a partition does when another cluster compares rows with it: which ones it wants, and which of its own were deleted
// there. Pure: the receiver (roles/replica/services/duplication/dup_receiver.ts) reads the rows and writes what follows.
// docs/internals/duplication.md, "Comparing".

import { equalBytes, latin } from "../base/bytes.ts";
import type { DupRole } from "../schema/dup_records.ts";
import { LOOK, type OtherRow, OTHERS_MAX, type SeenUntil } from "../schema/messages/dup_rpc.ts";
import {
  clusterIdOf,
  encodeTombstone,
  expireTsOf,
  isExpired,
  timestampUsOf,
} from "../schema/value_format.ts";
import { type CompareStep, contentSum, rowNumbers, type StoredRow, sumOf } from "./walk.ts";

/** A range as the target hears of it. */
export interface Question {
  readonly walk: number;
  readonly step: CompareStep;
  /** Living rows of the source. */
  readonly count: number;
  readonly sum: Uint8Array;
  readonly versions: Uint8Array;
  /** With `rows`: those that are wanted, or all of the range. */
  readonly rows: readonly StoredRow[];
  readonly isComplete: boolean;
  /** End of the range; empty = behind the last row. */
  readonly until: Uint8Array;
  /** What the source had seen, itself included. */
  readonly seen: readonly SeenUntil[];
  /** What had ended by then does not live, seconds since 2016. */
  readonly nowSeconds: number;
}

/**
 * What a source has seen of rows that its target may have.
 *
 * @param ownUs Of the last mutation that was applied when the rows were read.
 * @param heard What it has heard of the target's partition; `undefined` = nothing.
 * @param all What it has seen of each other cluster, and with one master {@link hasHadOld}.
 */
export function seenBySource(
  { self, masters }: DupRole,
  ownUs: number,
  target: number,
  heard:
    | { readonly seenUs: number; readonly isComparing: boolean; readonly walks: number }
    | undefined,
  all: readonly SeenUntil[],
): SeenUntil[] {
  const seen = [
    { cluster: self, us: ownUs },
    { cluster: target, us: heard?.seenUs ?? 0 },
    ...all.filter(({ cluster }) => cluster !== target),
  ];
  if (masters.length === 1) return seen;
  const isWhole = heard !== undefined && heard.walks > 0 && !heard.isComparing;
  return isWhole && hasAllOld(masters, [self, target], all)
    ? [...seen, { cluster: 0, us: ownUs }]
    : seen;
}

/** A cluster that a table with one master is duplicated to, and what has been heard of its partitions with common keys. */
export interface Fellow {
  readonly begin: "rows" | "log";
  /** `undefined` = not of all. */
  readonly heard: readonly { readonly walks: number }[] | undefined;
}

/**
 * Whether a partition of a table with one master has received all rows that predate it, including those without a cluster ID.
 * Only comparisons bring such rows, and a forced master may have received just a part of them.
 */
export function hasHadOld(others: readonly Fellow[], isMaster: boolean): boolean {
  return others.every(({ begin, heard }) => {
    // `log` marks the cluster that gave the initial copy. A follower also waits for the others, which may hold rows that it
    // has lost. A master does not, because its followers may be unable to connect to it.
    if (heard === undefined) return isMaster && begin !== "log";
    return heard.every(({ walks }) => walks > 0);
  });
}

/**
 * Whether rows from before clusters had ids have come from everybody who may have had some.
 *
 * @param compared Clusters of which that is known.
 * @param seen What has been seen of others: that begins when their rows have been compared.
 */
export function hasAllOld(
  masters: readonly number[],
  compared: readonly number[],
  seen: readonly SeenUntil[],
): boolean {
  return masters.every((master) =>
    compared.includes(master) || seen.some(({ cluster, us }) => cluster === master && us > 0)
  );
}

/** What was heard of a partition; `undefined` = nothing. */
type HeardOf =
  | { readonly timestampUs: number; readonly keepsUs: number; readonly sinceUs: number }
  | undefined;

/**
 * Whether a partition is another one than that which was heard here before: what was written there is lost.
 *
 * @param sinceUs When it got a role first, microseconds.
 */
export function isAnother(sinceUs: number, heard: HeardOf): boolean {
  if (heard === undefined || sinceUs === 0) return false;
  // Clocks may have been set back meanwhile: this is a name, and no time.
  if (heard.sinceUs > 0) return sinceUs !== heard.sinceUs;
  // Of a stream that stands before the first mutation nothing has been heard yet.
  return heard.timestampUs > 0 && sinceUs > heard.timestampUs;
}

/** Whether it has lost something, and may have said so already. */
export function hasLost(sinceUs: number, heard: HeardOf): boolean {
  return isAnother(sinceUs, heard) || (heard !== undefined && heard.keepsUs > 0);
}

/** How the target stands to the source. */
export interface Standing {
  /** It takes no writes of clients. */
  readonly isFollower: boolean;
  /** Comparisons with the source that were begun, and those that ended. */
  readonly walk: number;
  readonly walks: number;
  /** What is as old as this the source may have lost. */
  readonly keepsUs: number;
  /** The source's cluster ID, and when its partition first logged a role, or 0 if it did not say. */
  readonly source: { readonly cluster: number; readonly sinceUs: number };
  /** The place is worth a write although nothing differs. */
  readonly saves: boolean;
}

/** What a target answers. */
export interface Judgement {
  readonly isEqual: boolean;
  /** It has no living row in the range. */
  readonly hasNone: boolean;
  /** Places in the source's rows. */
  readonly wanted: readonly number[];
}

/** Compares a range with the target's own rows in it, which come in pieces: there may be many more than the source has. */
export class RangeJudge {
  readonly #question: Question;
  readonly #standing: Standing;
  /** Numbers of the source's rows, and their keys' halves, by place; with `rows` their keys. */
  readonly #numbers = new Map<string, number>();
  readonly #keys = new Map<number, number[]>();
  readonly #names = new Set<string>();
  readonly #wanted = new Set<number>();
  /** Of a look: rows that the source has not like that. */
  readonly others: OtherRow[] = [];
  #count = 0;
  #sum: Uint8Array = new Uint8Array(8);

  constructor(question: Question, standing: Standing) {
    this.#question = question;
    this.#standing = standing;
    const { step, rows, versions, count } = question;
    if (step === "rows") { for (const { key } of rows) this.#names.add(latin(key)); }
    if (step !== "versions") return;
    halves(versions).forEach(([key, value], at) => {
      this.#numbers.set(`${key} ${value}`, at);
      this.#keys.set(key, [...this.#keys.get(key) ?? [], at]);
      // Of what has ended there only that counts which is still here.
      if (at < count) this.#wanted.add(at);
    });
  }

  /** Takes the next rows. @returns What was deleted at the source: tombstones with the versions of the rows */
  add(own: readonly StoredRow[]): StoredRow[] {
    const { step, walk, nowSeconds, isComplete } = this.#question;
    const living = own.filter(({ value }) => !isExpired(value, nowSeconds));
    this.#count += living.length;
    if (step === "sum") {
      this.#sum = sumOf(rowNumbers(living, walk), this.#sum);
      return [];
    }
    if (step === "rows") {
      if (!isComplete) return [];
      return this.#deleted(living.filter(({ key }) => !this.#names.has(latin(key))));
    }
    const numbers = halves(rowNumbers(own, walk));
    numbers.forEach(([key]) => this.#keys.get(key)?.forEach((at) => this.#wanted.add(at)));
    numbers.forEach(([key, value]) =>
      this.#wanted.delete(this.#numbers.get(`${key} ${value}`) ?? -1)
    );
    if (walk === LOOK) {
      const strange = own.filter((_, at) => !this.#numbers.has(numbers[at]!.join(" ")));
      const places = OTHERS_MAX - this.others.length;
      this.others.push(
        ...strange.slice(0, places).map(({ key, value }) => {
          const isLiving = !isExpired(value, nowSeconds);
          return {
            key: key.slice(),
            us: timestampUsOf(value),
            isLiving,
            sum: contentSum(value),
            cluster: clusterIdOf(value),
            expireTs: expireTsOf(value),
          };
        }),
      );
      return [];
    }
    const lacking = own.filter((_, at) => !this.#keys.has(numbers[at]![0]));
    return this.#deleted(lacking.filter(({ value }) => !isExpired(value, nowSeconds)));
  }

  /** All rows were there. */
  get verdict(): Judgement {
    const { count, sum } = this.#question;
    return {
      isEqual: this.#question.step === "sum" && count === this.#count && equalBytes(sum, this.#sum),
      hasNone: this.#count === 0,
      wanted: [...this.#wanted].sort((a, b) => a - b),
    };
  }

  /** Up to which key rows are compared now; empty = all are, `undefined` = it is not worth a write. */
  get compared(): Uint8Array | undefined {
    const { step, until } = this.#question;
    const { isEqual, wanted } = this.verdict;
    const isDone = isEqual || step === "rows" || (step === "versions" && wanted.length === 0);
    const isWorth = !isEqual || until.length === 0 || this.#standing.saves;
    return isDone && isWorth ? until : undefined;
  }

  #deleted(lacking: readonly StoredRow[]): StoredRow[] {
    const { isFollower, walk, walks, keepsUs, source } = this.#standing;
    const { seen } = this.#question;
    // Rows from before clusters had ids: at first the target may have had some of its own, later both have the same ones.
    const hasSameOld = walks > 0 || (isFollower && walk > 1);
    const deleted = lacking.filter(({ value }) => {
      if (timestampUsOf(value) <= keepsUs) return false;
      // A row of the source's cluster that is older than its partition was written by a lost predecessor. Like a row
      // without a cluster ID, the source can have it only through a comparison.
      const isInherited = clusterIdOf(value) === source.cluster &&
        timestampUsOf(value) < source.sinceUs;
      const cluster = isInherited ? 0 : clusterIdOf(value);
      const seenUs = seen.find((one) => one.cluster === cluster)?.us ?? 0;
      return timestampUsOf(value) <= seenUs && (cluster !== 0 || hasSameOld);
    });
    // A version that is removed is larger than itself, and smaller than whatever comes after it.
    return deleted.map(({ key, value }) => {
      return { key, value: encodeTombstone(timestampUsOf(value), clusterIdOf(value)) };
    });
  }
}

function halves(numbers: Uint8Array): [key: number, value: number][] {
  const view = new DataView(numbers.buffer, numbers.byteOffset, numbers.length);
  const count = Math.floor(numbers.length / 8);
  return Array.from(
    { length: count },
    (_, i) => [view.getUint32(8 * i), view.getUint32(8 * i + 4)],
  );
}
