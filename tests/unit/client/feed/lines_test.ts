// Lines over a model of a table: partitions with logs, which become two at any moment, served by members that lack
// old log, lag, or are gone. A follower hears of each change once and in order, wherever it stops and goes on.

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import type { Prng } from "../../../../src/base/prng.ts";
import type { AskedPlace, ReachedPlace } from "../../../../src/schema/messages/changes_rpc.ts";
import { LOG_BEGIN, type LogPosition } from "../../../../src/schema/log_position.ts";
import { CHILD_DECREE_GAP } from "../../../../src/schema/partition_config.ts";
import { type Ask, type Line, Lines } from "../../../../src/client/feed/lines.ts";
import { decodePosition, encodePosition } from "../../../../src/client/feed/position.ts";
import type { RouteMap } from "../../../../src/client/routes/route_map.ts";
import { seeded } from "../../../support/seed.ts";

const TABLE = 3;
const KEYS = 40;
const MEMBERS = ["a:1", "b:1", "c:1"];

/** A key is its own hash. */
interface Write {
  readonly key: number;
  readonly value: number;
}

interface Logged extends LogPosition {
  readonly writes: readonly Write[];
}

interface Partition {
  readonly index: number;
  count: number;
  readonly birth: LogPosition;
  readonly log: Logged[];
  /** By member: from which entry on its log is there. */
  readonly from: Map<string, number>;
}

class Table {
  readonly partitions = new Map<number, Partition>();
  /** As meta tells it: it doubles before partitions do. */
  count = 2;
  readonly values = new Map<number, number>();
  #timeUs = 1000;

  constructor() {
    for (const index of [0, 1]) this.#add(index, 2, LOG_BEGIN);
  }

  #add(index: number, count: number, birth: LogPosition): void {
    const from = new Map(MEMBERS.map((member) => [member, 0]));
    this.partitions.set(index, { index, count, birth, log: [], from });
  }

  /** One mutation: several writes to keys of one partition. */
  write(chance: Prng): void {
    const partition = chance.pick([...this.partitions.values()]);
    const keys = new Set(Array.from({ length: 1 + chance.below(3) }, () => chance.below(KEYS)));
    const own = [...keys].filter((key) => key % partition.count === partition.index);
    const writes = own.map((key) => {
      const value = (this.values.get(key) ?? 0) + 1;
      this.values.set(key, value);
      return { key, value };
    });
    const last = partition.log.at(-1) ?? partition.birth;
    const { decree } = last;
    partition.log.push({ decree: decree + 1, timestampUs: ++this.#timeUs, writes });
  }

  /** A member gives log back, or learns anew; one of each partition does not. */
  forget(chance: Prng): void {
    const { index, log, from } = chance.pick([...this.partitions.values()]);
    const member = MEMBERS[(index + 1 + chance.below(2)) % 3]!;
    // With the newest mutation it can still tell where it is.
    from.set(member, Math.max(from.get(member)!, chance.below(log.length + 1) - 1));
  }

  split(chance: Prng): void {
    if (this.count > 16) return;
    const open = [...this.partitions.values()].filter(({ count }) => count < this.count);
    if (open.length === 0) {
      this.count *= 2;
      return;
    }
    const parent = open[chance.below(open.length)]!;
    const { decree, timestampUs } = parent.log.at(-1) ?? parent.birth;
    const birth = { decree: decree + CHILD_DECREE_GAP, timestampUs };
    this.#add(parent.index + parent.count, parent.count * 2, birth);
    parent.count *= 2;
  }

  get routes(): RouteMap {
    const routes = Array.from({ length: this.count }, (_, index) => {
      return {
        partition: partitionId(TABLE, index),
        // One that is not born yet is served where its parent is.
        ballot: this.partitions.has(index) ? 1 : 0,
        primary: MEMBERS[0]!,
        members: MEMBERS,
        redis: "",
      };
    });
    const table = { tableId: TABLE, partitionCount: this.count, isSlotted: false, writesGoTo: [] };
    return { store: "s", moves: 0, ...table, routes };
  }
}

/** Answers as a server would. @param hasWaited It has seen everything since the ask came. */
function answer(table: Table, chance: Prng, { address, places }: Ask, hasWaited: boolean) {
  const writes = new Map<ReachedPlace, readonly Logged[]>();
  const reached = places.map((asked) => {
    const { place, logged } = reach(table, chance, address, asked, hasWaited);
    writes.set(place, logged);
    return place;
  });
  return { reached, writes };
}

function reach(
  table: Table,
  chance: Prng,
  address: string,
  asked: AskedPlace,
  hasWaited: boolean,
) {
  const partition = table.partitions.get(asked.partition - partitionId(TABLE, 0));
  const { after, taken } = asked;
  const rest = { partition: asked.partition, isLeader: address === MEMBERS[0], changes: NOTHING };
  const no = (state: ReachedPlace["state"]) => {
    const place = { ...rest, state, after, taken, count: 0, behind: 0, isFirst: false };
    return { place, logged: [] };
  };
  if (partition === undefined || (!hasWaited && chance.below(20) === 0)) return no("away");
  if (!hasWaited && address !== MEMBERS[0] && chance.below(5) === 0) return no("ahead");
  const { log, birth, count } = partition;
  const from = partition.from.get(address)!;
  const yes = (at: LogPosition, logged: readonly Logged[] = [], behind = 0, isFirst = false) => {
    const { decree, timestampUs } = at;
    const read = { state: "read" as const, after: { decree, timestampUs }, taken: 0 };
    return { place: { ...rest, ...read, count, behind, isFirst }, logged };
  };
  if (asked.at === "newest") return yes(log.at(-1) ?? birth);
  if (asked.at === "oldest") return from === 0 ? yes(birth, [], 0, true) : yes(log[from]!);
  const at = after.decree === birth.decree ? -1 : after.decree - birth.decree - 1;
  assert(at < log.length, "No follower asks for what is not there yet");
  const known = at === -1 ? birth : log[at]!;
  assert.equal(known.timestampUs, after.timestampUs, "A position names a mutation");
  if (at + (taken > 0 ? 0 : 1) < from) return no("gone");
  const first = taken === 0 ? [] : [{ ...log[at]!, writes: log[at]!.writes.slice(taken) }];
  const next = log.slice(at + 1, hasWaited ? undefined : at + 1 + chance.below(6));
  const logged = [...first, ...next];
  const end = logged.at(-1) ?? after;
  return yes(end, logged, log.length - (end.decree - birth.decree));
}

const NOTHING = new Uint8Array(0);

/** Follows the table with stops, and checks what it hears. */
class Reader {
  readonly heard = new Map<number, number>();
  lines: Lines;
  stops = 0;
  /** Servers have nothing to tell them, and say nothing. */
  #silent = new Set<Ask>();
  readonly #key: number | undefined;
  readonly #indexOf: ((count: number) => number) | undefined;

  /** @param key Only this one is followed. */
  constructor(table: Table, key: number | undefined) {
    for (const [known, value] of table.values) this.heard.set(known, value);
    this.#key = key;
    this.#indexOf = key === undefined ? undefined : (count) => key % count;
    this.lines = Lines.now(table.count, this.#indexOf);
  }

  /** One answer of everybody who can be asked. */
  turn(table: Table, chance: Prng, now: number): void {
    const { routes } = table;
    this.lines.routed(routes);
    const waited = this.#silent;
    this.#silent = new Set();
    for (const ask of [...waited, ...this.lines.asks(routes, now)]) {
      if (ask.isOver) continue;
      if (!waited.has(ask) && chance.below(15) === 0) {
        this.lines.failed(ask, now);
        continue;
      }
      const { reached, writes } = answer(table, chance, ask, waited.has(ask));
      if (!ask.isUrgent && !this.#isNews(ask, reached, writes)) {
        this.#silent.add(ask);
        continue;
      }
      const read = this.lines.answered(ask, reached, routes, now);
      for (const { line, place } of read) {
        if (!this.#take(line, writes.get(place)!, chance)) {
          this.#silent.clear();
          return;
        }
        this.lines.advance(line, place);
      }
      this.lines.release(read.map(({ line }) => line));
    }
    assert.equal(this.lines.loss, undefined);
  }

  /** Whether a server answers before the time is over. */
  #isNews(
    { places }: Ask,
    reached: readonly ReachedPlace[],
    writes: ReadonlyMap<ReachedPlace, readonly Logged[]>,
  ): boolean {
    const passes = ({ key }: Write) => this.#key === undefined || key === this.#key;
    return places.some(({ at }) => at !== "behind") ||
      reached.some((place) =>
        place.state !== "read" || place.behind > 0 ||
        writes.get(place)!.some((one) => one.writes.some(passes))
      );
  }

  /** @returns False if it has stopped in between, and begun anew where it was. */
  #take(line: Line, logged: readonly Logged[], chance: Prng): boolean {
    const placesWith = this.lines.placesWith(line);
    for (const mutation of logged) {
      const before = mutation.decree === line.after.decree ? line.taken : 0;
      for (const [i, { key, value }] of mutation.writes.entries()) {
        // The filter of the server leaves others out.
        if (this.#key !== undefined && key !== this.#key) continue;
        const known = this.heard.get(key) ?? 0;
        assert.equal(value, known + 1, `${key}: once, and in order`);
        this.heard.set(key, value);
        if (!this.lines.arePlaced || chance.below(30) > 0) continue;
        const isLast = i === mutation.writes.length - 1;
        const places = placesWith(mutation, isLast ? 0 : before + i + 1);
        const kept = encodePosition({ store: 1, tableId: TABLE, places });
        this.lines = Lines.from(decodePosition(kept).places, this.#indexOf);
        this.stops++;
        return false;
      }
    }
    return true;
  }
}

Deno.test("Lines hear of each change once and in order, while partitions become more", () => {
  let stops = 0;
  for (let seed = 0; seed < 400; seed++) {
    const chance = seeded(`lines ${seed}`);
    const table = new Table();
    const happen = () => {
      const what = chance.below(10);
      if (what < 7) table.write(chance);
      else if (what < 9) table.forget(chance);
      else if (chance.chance(0.3)) table.split(chance);
    };
    for (let step = chance.below(100); step > 0; step--) happen();
    const key = chance.chance(0.3) ? chance.below(KEYS) : undefined;
    const reader = new Reader(table, key);
    let now = 0;
    while (!reader.lines.arePlaced) reader.turn(table, chance, now += 1000);
    for (let step = 0; step < 300; step++) {
      if (chance.chance(0.3)) reader.turn(table, chance, now += chance.below(1000));
      else happen();
    }
    const isMissing = ([one, value]: readonly [number, number]) =>
      (key === undefined || key === one) && reader.heard.get(one) !== value;
    const missing = () => [...table.values].filter(isMissing);
    for (let i = 0; i < 2000 && missing().length > 0; i++) reader.turn(table, chance, now += 1000);
    assert.deepEqual(missing(), [], `seed ${seed}`);
    stops += reader.stops;
  }
  assert(stops > 400, `It has stopped ${stops} times`);
});

Deno.test("Lines do not take a partition that began with nothing for a half born since", () => {
  const chance = seeded("emptied");
  const table = new Table();
  for (let i = 0; i < 20; i++) table.write(chance);
  // Partition 1 has forgotten the subscription: what is known looks like that of a table with one partition.
  const { decree, timestampUs } = table.partitions.get(0)!.log.at(-1)!;
  const known = { index: 0, count: 1, decree, timestampUs, taken: 0 };
  const lines = Lines.from([known], undefined, true);
  for (let now = 0; now < 100_000 && lines.loss === undefined; now += 1000) {
    for (const ask of lines.asks(table.routes, now)) {
      const { reached } = answer(table, chance, ask, true);
      lines.release(lines.answered(ask, reached, table.routes, now).map(({ line }) => line));
    }
  }
  assert.equal(lines.loss, "changed");
});

Deno.test("A feed reports a lost position when a route change leaves only members without its log", () => {
  const routesOf = (members: string[]) =>
    ({ tableId: TABLE, routes: [{ primary: members[0], members }] }) as unknown as RouteMap;
  const alone = routesOf(["a:1"]);
  // The first refusal arrives while the partition has no members, or has one that is removed later.
  for (const earlier of [routesOf([]), routesOf(["a:1", "b:1"])]) {
    const lines = Lines.from([{ index: 0, count: 1, decree: 5, timestampUs: 1, taken: 0 }]);
    const refuse = (map: RouteMap, now: number) => {
      for (const ask of lines.asks(alone, now)) {
        lines.answered(ask, ask.places.map((place) => ({ ...place, state: "gone" })), map, now);
      }
    };
    refuse(earlier, 0);
    assert.equal(lines.loss, undefined);
    for (const now of [2000, 4000]) refuse(alone, now);
    assert.equal(lines.loss, "gone");
  }
});
