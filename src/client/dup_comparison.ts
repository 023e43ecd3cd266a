// Compares a table with its copy in another cluster, and has written again what differs. Servers compare: rows do not travel
// here. Invariant: what differs counts only if it still does a while later, for the newest writes are on their way.
// docs/internals/duplication.md, "Verifying consistency".

import { retry, sleep } from "../base/async.ts";
import { EMPTY, equalBytes, toHex } from "../base/bytes.ts";
import { Err, StoreError } from "../base/errors.ts";
import { decodeKey } from "../schema/key_format.ts";
import type { DifferingRow } from "../schema/messages/dup_rpc.ts";
import type { CompareDup, DupStatusOfTable } from "../schema/messages/regions_rpc.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";

/** What {@link Regions.compare} does beside looking. */
export interface CompareDupOptions {
  /** Write again what differs, so that all clusters have it as this one. @default false */
  readonly repair?: boolean;
  /**
   * With `repair`: also replace, or delete, what a third cluster wrote and never sent here. If that is lost for ever, it
   * is the last copy. @default false
   */
  readonly dropUnseen?: boolean;
  /**
   * With `repair`: repair all differing rows of a hash key, or none if one of them must be kept. Set it if those rows depend
   * on each other, as in a Redis collection. @default false
   */
  readonly wholeHashKeys?: boolean;
  /** Hears how many rows have been compared. */
  readonly onRows?: (count: number) => void;
  /** Ends it early: what was found until then is the answer. */
  readonly signal?: AbortSignal;
  /** Between two looks at a difference, ms. @default 5000 */
  readonly pauseMs?: number;
}

/** A row that two clusters do not have alike. */
export interface DupDifference {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
  /** How the other cluster has it: not at all, with another value, or although it is not here. */
  readonly there: "missing" | "other" | "extra";
  /** What is there is newer, and never was here: it is of a third cluster that has not sent it here. */
  readonly isUnseen: boolean;
  /** It was written again, and is alike now. */
  readonly isMended: boolean;
}

/** How a comparison ended. */
export interface DupComparison {
  /** That were compared. */
  readonly rows: number;
  /** The first thousand that differ still, and the first thousand that were mended. */
  readonly differing: readonly DupDifference[];
  /** Rows that were mended. */
  readonly mended: number;
  /** Rows that differ still. */
  readonly left: number;
  /** There may be more: it ended early, by the signal or because so many were found. */
  readonly isCut: boolean;
}

/** Asks about a part of a partition. */
export type AskPart = (
  part: Omit<RequestOf<typeof CompareDup>, "table" | "dup">,
) => Promise<ResponseOf<typeof CompareDup>>;

/** A part in which something differs. */
interface Suspect {
  readonly after: Uint8Array;
  readonly until: Uint8Array;
  readonly rows: ReadonlyMap<string, DifferingRow>;
}

/** More are not named, and not looked for unless they are mended. */
const FOUND_MAX = 1000;
const LOOKS = 3;
/** So often a part is asked for again while servers take over from others, or the other cluster is away. */
const TRIES = 10;
const TRY_MS = 1000;
const PAUSE_MS = 5000;
/** Partitions at a time. */
const PARALLEL = 8;

/** See the file comment. One comparison. */
export class Comparison {
  readonly #ask: AskPart;
  readonly #status: Pick<DupStatusOfTable, "partitions" | "role" | "masters">;
  readonly #options: CompareDupOptions;
  readonly #differing: DupDifference[] = [];
  /** Partitions, and the keys behind which they are to be compared. */
  readonly #due: { readonly index: number; readonly after: Uint8Array }[];
  /** Own counts that differ from that of the table. */
  readonly #counts = new Map<number, number>();

  #rows = 0;
  #mended = 0;
  #left = 0;
  /** Ends whatever goes on, also when a part of it has failed. */
  readonly #end = new AbortController();

  constructor(
    ask: AskPart,
    status: Pick<DupStatusOfTable, "partitions" | "role" | "masters">,
    options: CompareDupOptions,
  ) {
    this.#ask = ask;
    this.#status = status;
    this.#options = options;
    this.#due = Array.from({ length: status.partitions }, (_, index) => ({ index, after: EMPTY }));
    const { role, masters } = status;
    if (options.repair !== true || role === "master" || role === "peer") return;
    const text = "Rows can be repaired only from a cluster that accepts writes: " +
      `${masters.join(" or ")}`;
    throw new StoreError(Err.INVALID_ARGUMENT, text);
  }

  async #about(part: Parameters<AskPart>[0]): ReturnType<AskPart> {
    const { signal } = this.#end;
    const answer = await retry(() => this.#ask(part), (error, attempts) => {
      const isPassing = error instanceof StoreError && error.code === Err.INVALID_STATE;
      return isPassing && attempts < TRIES && !signal.aborted ? TRY_MS : undefined;
    }, signal);
    this.#learn(part, answer.count);
    return answer;
  }

  /** What a partition gave away when it was split is another one's to compare. */
  #learn({ index, after }: Parameters<AskPart>[0], count: number): void {
    let known = this.#counts.get(index) ?? this.#status.partitions;
    for (; known < count; known *= 2) {
      this.#due.push({ index: index + known, after });
      this.#counts.set(index + known, 2 * known);
    }
    this.#counts.set(index, known);
  }

  async run(): Promise<DupComparison> {
    const work = async () => {
      for (let next = this.#due.shift(); next !== undefined; next = this.#due.shift()) {
        if (this.#isOver) return;
        await this.#compare(next.index, next.after);
      }
    };
    const { signal } = this.#options;
    const fail = (error: unknown) => {
      // The caller that ended it does not want to hear what went wrong then.
      if (signal?.aborted !== true) throw error;
    };
    const end = () => this.#end.abort();
    if (signal?.aborted === true) end();
    signal?.addEventListener("abort", end);
    try {
      await Promise.all(Array.from({ length: PARALLEL }, () => work().catch(fail)));
      const [rows, mended, left] = [this.#rows, this.#mended, this.#left];
      return { rows, differing: this.#differing, mended, left, isCut: this.#isOver };
    } finally {
      signal?.removeEventListener("abort", end);
      end();
    }
  }

  get #isOver(): boolean {
    const isFull = this.#options.repair !== true && this.#left >= FOUND_MAX;
    return isFull || this.#end.signal.aborted;
  }

  async #compare(index: number, first: Uint8Array): Promise<void> {
    let suspects: Suspect[] = [];
    let after = first;
    do {
      const { until, rows, differing } = await this.#about({
        index,
        after,
        until: EMPTY,
        renew: [],
      });
      this.#rows += rows;
      this.#options.onRows?.(rows);
      if (differing.length > 0) suspects.push({ after, until, rows: byName(differing) });
      const open = this.#unitOf(until);
      const isSameUnit = open !== undefined && open === this.#unitOf(after);
      after = until;
      if (isSameUnit) continue;
      const count = suspects.reduce((sum, one) => sum + one.rows.size, 0);
      if (count >= FOUND_MAX || (count > 0 && after.length === 0)) {
        // The last hash key may have further differences in the next part.
        const waits = ({ key }: DifferingRow): boolean =>
          open !== undefined && this.#unitOf(key) === open;
        await this.#settle(index, narrowed(suspects, (row) => !waits(row)));
        suspects = narrowed(suspects, waits);
      }
    } while (after.length > 0 && !this.#isOver);
  }

  /** Names the rows that are repaired together with a row; `undefined` if it is independent, as with an empty hash key. */
  #unitOf(key: Uint8Array): string | undefined {
    return this.#options.wholeHashKeys && toHex(decodeKey(key)?.hashKey ?? EMPTY) || undefined;
  }

  /** The rows to write again, in their order. */
  #repairsOf(found: readonly DifferingRow[]): DifferingRow[] {
    // Of several masters the one with the newer version writes it again.
    const isMaster = this.#status.role === "master";
    const { repair = false, dropUnseen = false } = this.#options;
    const isDue = ({ isNewer, isUnseen }: DifferingRow): boolean =>
      repair && (isMaster || !isNewer) && (dropUnseen || !isUnseen);
    const units = new Map<string | DifferingRow, DifferingRow[]>();
    for (const row of found) {
      const unit = this.#unitOf(row.key) ?? row;
      if (units.has(unit)) units.get(unit)!.push(row);
      else units.set(unit, [row]);
    }
    // Another master would sweep members that arrive before their head.
    return [...units.values()].filter((rows) => rows.every(isDue))
      .flatMap((rows) => isMaster ? rows.sort((a, b) => repairStage(a) - repairStage(b)) : rows);
  }

  /** Looks again at what differed, and mends it. */
  async #settle(index: number, suspects: readonly Suspect[]): Promise<void> {
    let left = suspects;
    for (let look = 1; look < LOOKS && left.length > 0; look++) {
      left = await this.#lookAgain(index, left);
      // What was seen once only counts for nothing.
      if (this.#isOver) return;
    }
    const found = left.flatMap(({ rows }) => [...rows.values()]);
    const due = this.#repairsOf(found);
    for (let at = 0; at < due.length; at += FOUND_MAX) {
      const renew = due.slice(at, at + FOUND_MAX).map(({ key, us }) => ({ key, us }));
      await this.#about({ index, after: EMPTY, until: EMPTY, renew });
    }
    for (let look = 0; look < LOOKS && due.length > 0 && left.length > 0; look++) {
      left = await this.#lookAgain(index, left);
    }
    const still = new Set(left.flatMap(({ rows }) => [...rows.keys()]));
    const renewed = new Set(due);
    for (const row of found) {
      const { hashKey, sortKey } = decodeKey(row.key)!;
      const isMended = renewed.has(row) && !still.has(toHex(row.key));
      const count = isMended ? ++this.#mended : ++this.#left;
      if (count > FOUND_MAX) continue;
      const { there, isUnseen } = row;
      this.#differing.push({ hashKey, sortKey, there, isUnseen, isMended });
    }
  }

  /** What still differs of what differed. */
  async #lookAgain(index: number, suspects: readonly Suspect[]): Promise<Suspect[]> {
    await sleep(this.#options.pauseMs ?? PAUSE_MS, this.#end.signal);
    const left: Suspect[] = [];
    for (const { after, until, rows } of suspects) {
      const again = new Map<string, DifferingRow>();
      let at = after;
      do {
        const part = await this.#about({ index, after: at, until, renew: [] });
        for (const [name, row] of byName(part.differing)) if (rows.has(name)) again.set(name, row);
        at = part.until;
      } while (!equalBytes(at, until));
      if (again.size > 0) left.push({ after, until, rows: again });
    }
    return left;
  }
}

/** A head is written after its new members and before the old ones are deleted, so it never refers to a missing row. */
function repairStage({ key, there }: DifferingRow): number {
  return decodeKey(key)!.sortKey.length === 0 ? 1 : there === "extra" ? 2 : 0;
}

function narrowed(suspects: readonly Suspect[], test: (row: DifferingRow) => boolean): Suspect[] {
  return suspects.map((one) => ({ ...one, rows: byName([...one.rows.values()].filter(test)) }))
    .filter(({ rows }) => rows.size > 0);
}

function byName(rows: readonly DifferingRow[]): Map<string, DifferingRow> {
  return new Map(rows.map((row) => [toHex(row.key), row]));
}
