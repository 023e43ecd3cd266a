// Which partitions a feed follows, and how far each is: the pure core of a subscription. It says which server to ask for what, takes
// the answers, and follows the table when its partitions become more. Invariants: a line moves on only when its changes were
// taken by the application; the half that a partition gives away is followed from its first change on, and not before
// everything from before the split was taken, so that changes of a hash key stay in order. docs/internals/clients.md, "Change feeds".

import { backoffMs } from "../../base/clock.ts";
import { NO_NODE, type NodeId, partitionId } from "../../base/ids.ts";
import { partitionIndexOfKey } from "../../schema/key_format.ts";
import { LOG_BEGIN, type LogPosition } from "../../schema/log_position.ts";
import type { AskedPlace, ReachedPlace } from "../../schema/messages/changes_rpc.ts";
import { CHILD_DECREE_GAP } from "../../schema/partition_config.ts";
import type { RouteMap } from "../routes/route_map.ts";
import type { FeedPlace } from "./position.ts";

/**
 * Why a feed cannot go on from where it is: no member has the log from there on any more; the partition never had this
 * position; tables from outside were taken in.
 */
export type Loss = "gone" | "changed" | "loaded";

/** Pauses before a partition is asked again that did not answer, ms. */
const RETRY_MIN_MS = 50;
const RETRY_MAX_MS = 1000;
/** So many requests in a row fail only if something is wrong. */
const LATE_FAILURES = 3;
/** Who is so many mutations behind asks a secondary. */
const FAR_BEHIND = 10_000;

/** One followed partition. */
export interface Line {
  readonly index: number;
  count: number;
  after: LogPosition;
  taken: number;
  /** What is asked for: its changes, or first the place to begin. */
  at: AskedPlace["at"];
  /** `free`: it may be asked. `asked`: an answer is on its way. `held`: its changes are being taken. */
  state: "free" | "asked" | "held";
  /** It is so far behind that a secondary can tell it all. */
  isFar: boolean;
  /** Members whose log does not reach back to it. */
  readonly lacking: Set<NodeId>;
  /** Not before then, monotonic ms. */
  retryAt: number;
  failures: number;
  /** The half that this one has given away, until `after` has come to the split. */
  child: Line | undefined;
  /** Its `count` when it was asked whether it has given away a half; 0 = never. */
  askedOf: number;
}

/** One request. */
export interface Ask {
  readonly address: string;
  readonly lines: readonly Line[];
  readonly places: readonly AskedPlace[];
  /** It is answered at once, also without news. */
  readonly isUrgent: boolean;
  /** Its answer is not waited for any more. */
  isOver: boolean;
}

/** Where a hash key is, of so many partitions. */
export type IndexOf = (count: number) => number;

/** See the file comment. */
export class Lines {
  #lines: Line[];
  /** Absent: all partitions are followed. */
  readonly #indexOf: IndexOf | undefined;
  /** The servers keep its places: only primaries can. */
  readonly #isNamed: boolean;
  readonly #asks = new Set<Ask>();
  #places: readonly FeedPlace[] | undefined;
  #rotation = 0;
  /** The feed cannot go on. */
  loss: Loss | undefined;
  /** Routes may be old. */
  needsRoutes = false;

  private constructor(lines: Line[], indexOf: IndexOf | undefined, isNamed = false) {
    this.#lines = lines;
    this.#isNamed = isNamed;
    this.#indexOf = indexOf;
  }

  /** Goes on from kept places. @param isNamed It is a subscription. */
  static from(places: readonly FeedPlace[], indexOf?: IndexOf, isNamed = false): Lines {
    const own = places.filter(({ index, count }) => (indexOf?.(count) ?? index) === index);
    return new Lines(own.map(lineAt), indexOf, isNamed);
  }

  /** Begins behind everything that is committed when a partition is asked. */
  static now(partitionCount: number, indexOf?: IndexOf, isNamed = false): Lines {
    const indexes = new Set<number>();
    if (indexOf === undefined) {
      for (let index = 0; index < partitionCount; index++) indexes.add(index);
    } else {
      indexes.add(indexOf(partitionCount));
      // While the table is being split, that one may not be born: then its parent has the hash key.
      if (partitionCount % 2 === 0) indexes.add(indexOf(partitionCount / 2));
    }
    const lines = [...indexes].map((index) => newLine(index, partitionCount, "newest"));
    return new Lines(lines, indexOf, isNamed);
  }

  /** Whether every partition has a place: before that there is no position. */
  get arePlaced(): boolean {
    return this.#lines.every(({ at }) => at === "behind");
  }

  /** Whether a partition does not answer: what changes there is told later. */
  get isLate(): boolean {
    return this.#lines.some(({ failures }) => failures >= LATE_FAILURES);
  }

  /** How far everything was taken. */
  get places(): readonly FeedPlace[] {
    return this.#places ??= this.#lines.map(placeOf);
  }

  /** The same as of now, when more of one line will be taken. */
  placesWith(line: Line): (after: LogPosition, taken: number) => readonly FeedPlace[] {
    const { places } = this;
    const at = this.#lines.indexOf(line);
    const { index, count } = line;
    return ({ decree, timestampUs }, taken) =>
      places.with(at, { index, count, decree, timestampUs, taken });
  }

  /** When a server is to be asked that may not be now, monotonic ms; Infinity = none. */
  get retryAt(): number {
    return this.#askable().reduce((min, { retryAt }) => Math.min(min, retryAt), Infinity);
  }

  /** Nothing is read before all have a place: who waits for places alone would not take it. */
  #askable(): Line[] {
    const children = this.#lines.flatMap(({ child }) => child?.at === "oldest" ? [child] : []);
    const isReading = this.arePlaced;
    return [...this.#lines, ...children].filter(({ state, at }) =>
      state === "free" && (isReading || at !== "behind")
    );
  }

  // ---- asking ---------------------------------------------------------------------------------------------------------

  /** What is to be asked now. Each is answered, or fails. */
  asks(map: RouteMap, now: number): Ask[] {
    const grouped = new Map<string, { address: string; lines: Line[] }>();
    for (const line of this.#askable()) {
      if (line.retryAt > now) continue;
      const address = this.#addressOf(line, map);
      if (address === NO_NODE) {
        // A route change may have left only members that lacked the log. Their next responses decide whether it is lost.
        line.lacking.clear();
        this.#retry(line, now);
        continue;
      }
      // Places alone are answered at once: they must not wait for changes of others.
      const key = `${line.at === "behind"} ${address}`;
      const group = grouped.get(key);
      if (group === undefined) grouped.set(key, { address, lines: [line] });
      else group.lines.push(line);
    }
    return [...grouped.values()].map(({ address, lines }) => {
      const places = lines.map(({ index, at, after, taken }) => {
        return { partition: partitionId(map.tableId, index), at, after, taken };
      });
      const halves = lines.filter((line) => isHalf(line, map));
      const isUrgent = halves.length > 0;
      for (const line of halves) line.askedOf = line.count;
      for (const line of lines) line.state = "asked";
      const ask: Ask = { address, lines, places, isUrgent, isOver: false };
      this.#asks.add(ask);
      return ask;
    });
  }

  /** Who follows closely asks the primary, which hears first of what is committed. Who is far behind spares it. */
  #addressOf(line: Line, map: RouteMap): string {
    const { primary = NO_NODE, members = [] } = map.routes[line.index] ?? {};
    if (line.at === "newest") return primary;
    const able = members.filter((address) => !line.lacking.has(address));
    if ((!line.isFar || this.#isNamed) && able.includes(primary)) return primary;
    const others = able.filter((address) => address !== primary);
    return others.length === 0 ? able[0] ?? NO_NODE : others[this.#rotation % others.length]!;
  }

  #retry(line: Line, now: number): void {
    line.state = "free";
    line.askedOf = 0;
    line.retryAt = now + backoffMs(line.failures++, RETRY_MIN_MS, RETRY_MAX_MS);
    this.needsRoutes = true;
    this.#rotation++;
  }

  /** There is no answer. */
  failed(ask: Ask, now: number): void {
    if (!this.#end(ask)) return;
    for (const line of ask.lines) this.#retry(line, now);
  }

  /** @returns False if it is not waited for any more. */
  #end(ask: Ask): boolean {
    if (ask.isOver) return false;
    ask.isOver = true;
    return this.#asks.delete(ask);
  }

  /** Gives up requests that may never be answered: by who has or leads the partition no more, or has given away a half. */
  routed(map: RouteMap): void {
    for (const ask of this.#asks) {
      const isVain = ask.lines.some((line) => {
        const { members = [] } = map.routes[line.index] ?? {};
        if (members.length === 0) return false;
        return (!ask.isUrgent && isHalf(line, map)) || !members.includes(ask.address) ||
          (!line.isFar && this.#addressOf(line, map) !== ask.address);
      });
      if (!isVain) continue;
      this.#end(ask);
      for (const line of ask.lines) Object.assign(line, { state: "free", askedOf: 0 });
    }
  }

  // ---- answers --------------------------------------------------------------------------------------------------------

  /**
   * Takes an answer. Lines that were read are held, for the application to take their changes: {@link advance} for each,
   * then {@link release}.
   *
   * @returns What was read.
   */
  answered(
    ask: Ask,
    reached: readonly ReachedPlace[],
    map: RouteMap,
    now: number,
  ): { readonly line: Line; readonly place: ReachedPlace }[] {
    if (!this.#end(ask)) return [];
    const read: { line: Line; place: ReachedPlace }[] = [];
    for (const [i, line] of ask.lines.entries()) {
      const place = reached[i];
      // Another one has told meanwhile that it is followed as a part of that.
      if (line.at === "newest" && !this.#lines.includes(line)) continue;
      if (place === undefined || place.partition !== ask.places[i]!.partition) {
        this.#retry(line, now);
      } else if (place.state !== "read") this.#refused(line, place.state, ask.address, map, now);
      else if (line.at === "newest") this.#begin(line, place);
      else if (line.at === "oldest") this.#found(line, place, ask.address, map, now);
      else {
        line.state = "held";
        line.failures = 0;
        line.isFar = place.behind > FAR_BEHIND;
        if (!line.isFar) line.lacking.clear();
        // Its place was taken by another one.
        if (!place.isLeader && !line.isFar) this.needsRoutes = true;
        this.#grow(line, place.count);
        read.push({ line, place });
      }
    }
    return read;
  }

  #refused(
    line: Line,
    state: Exclude<ReachedPlace["state"], "read">,
    address: string,
    map: RouteMap,
    now: number,
  ): void {
    const isLeader = map.routes[line.index]?.primary === address;
    line.isFar = false;
    if (state === "loaded" || (state === "changed" && isLeader)) this.loss = state;
    if (state === "gone" || state === "changed") return this.#lacks(line, address, map, now);
    this.#retry(line, now);
  }

  /** The log of a member does not reach back: another one's may. */
  #lacks(line: Line, address: string, map: RouteMap, now: number): void {
    line.lacking.add(address);
    const { members = [] } = map.routes[line.index] ?? {};
    const isGone = members.length > 0 && members.every((member) => line.lacking.has(member));
    if (isGone) this.loss ??= "gone";
    this.#retry(line, now);
  }

  /** A place to begin. The partition may be one with others, or have become several. */
  #begin(line: Line, { after, count }: ReachedPlace): void {
    const { index } = line;
    for (let other = index + line.count; other < count; other += line.count) {
      this.#lines.push(newLine(other, count, "newest"));
    }
    Object.assign(line, { count, after, at: "behind", state: "free", failures: 0, isFar: false });
    const isCovered = (one: Line) => one.count > count && one.index % count === index;
    this.#lines = this.#lines.filter((one) => this.#isOurs(one) && !isCovered(one));
    this.#places = undefined;
  }

  #isOurs({ index, count, at }: Line): boolean {
    return at !== "behind" || (this.#indexOf?.(count) ?? index) === index;
  }

  /** A partition has become two: looks for the beginning of the other one. */
  #grow(line: Line, count: number): void {
    if (count <= line.count || line.child !== undefined) return;
    line.child = newLine(line.index + line.count, line.count * 2, "oldest");
  }

  /** The other one's log: it must reach back to the split. */
  #found(line: Line, place: ReachedPlace, address: string, map: RouteMap, now: number): void {
    if (!place.isFirst) return this.#lacks(line, address, map, now);
    // It is no half: it lost all copies, began with nothing, and knows as little of a subscription as a half that was born since.
    if (place.after.decree < CHILD_DECREE_GAP) this.loss ??= "changed";
    Object.assign(line, { after: place.after, at: "behind", state: "free", failures: 0 });
    line.lacking.clear();
    this.#join();
    // The partition that it is a half of may say nothing before it has come to the split.
    this.routed(map);
  }

  // ---- what was taken -------------------------------------------------------------------------------------------------

  /** The application has taken everything of a line up to a place. */
  advance(line: Line, { after, taken }: Pick<ReachedPlace, "after" | "taken">): void {
    line.after = after;
    line.taken = taken;
    this.#places = undefined;
  }

  /**
   * Whether a change is told by a line. The places of a subscription are kept by each partition for itself: one may have
   * forgotten how far it was, and tell again what is from before its split. The half has told newer changes of its keys by then.
   */
  tells({ index, count }: Line, key: Uint8Array): boolean {
    return !this.#isNamed || partitionIndexOfKey(key, count) === index;
  }

  /** Nothing of these lines is left to be taken. */
  release(lines: Iterable<Line>): void {
    for (const line of lines) line.state = "free";
    this.#join();
  }

  /** Follows children whose parents have come to the split. */
  #join(): void {
    for (const line of [...this.#lines]) {
      const { child } = line;
      const isThere = child?.at === "behind" && line.taken === 0 &&
        line.after.decree >= child.after.decree - CHILD_DECREE_GAP;
      if (!isThere) continue;
      line.child = undefined;
      line.count = child.count;
      this.#lines.push(child);
      this.#places = undefined;
    }
    this.#lines = this.#lines.filter((line) => this.#isOurs(line));
  }
}

/**
 * Whether a partition has given away a half that is not followed yet, and must say how far it is: where all changes come in
 * the other half, it would be silent.
 */
function isHalf({ index, count, at, child, askedOf }: Line, map: RouteMap): boolean {
  if (child !== undefined) return child.at === "behind";
  const isBorn = (map.routes[index + count]?.ballot ?? 0) > 0;
  return isBorn && at === "behind" && askedOf !== count;
}

function newLine(index: number, count: number, at: Line["at"]): Line {
  return {
    index,
    count,
    after: LOG_BEGIN,
    taken: 0,
    at,
    state: "free",
    isFar: false,
    lacking: new Set(),
    retryAt: 0,
    failures: 0,
    child: undefined,
    askedOf: 0,
  };
}

function lineAt({ index, count, decree, timestampUs, taken }: FeedPlace): Line {
  const after = { decree, timestampUs };
  return { ...newLine(index, count, "behind"), after, taken, isFar: true };
}

function placeOf({ index, count, after: { decree, timestampUs }, taken }: Line): FeedPlace {
  return { index, count, decree, timestampUs, taken };
}
