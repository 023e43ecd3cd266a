// An index of places under writers that cross each other and die half-way.

import assert from "node:assert/strict";
import { compareBytes, equalBytes, fromUtf8, utf8 } from "../../src/base/bytes.ts";
import type { Prng } from "../../src/base/prng.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { indexKeyOf, positionIn } from "../../src/client/geo/geo_rows.ts";
import { metersBetween } from "../../src/client/geo/cells.ts";
import { GeoTable } from "../../src/client/geo/mod.ts";
import type { GeoStorage, Position } from "../../src/client/geo/mod.ts";
import { decodeKey, encodeKey } from "../../src/schema/key_format.ts";
import { coded } from "../support/errors.ts";
import { seeded } from "../support/seed.ts";

/** Unix ms at which all begins. */
const START = 1_767_225_600_000;

class Died extends Error {}

/** Time passes with each step of anybody, and steps of several writers come in any order. */
class Machine {
  now = START;
  readonly #random: Prng;

  constructor(seed: number) {
    this.#random = seeded(seed);
  }

  chance(of: number): boolean {
    return this.#random.float() < of;
  }

  async step(): Promise<void> {
    const turns = 1 + Math.floor(this.#random.float() * 4);
    for (let i = 0; i < turns; i++) await Promise.resolve();
    this.now += this.#random.float() * 3;
  }
}

interface Range {
  readonly start: Uint8Array | string;
  readonly startInclusive?: boolean;
  readonly stop: string;
}

type ModelCheck = { sortKey: Uint8Array; type: string; operand?: Uint8Array };
type ModelChange = { put?: Uint8Array; remove?: Uint8Array; value: Uint8Array; ttl?: number };
type ModelWrite = {
  table: string;
  hashKey: Uint8Array;
  checks?: ModelCheck[];
  changes: ModelChange[];
};

/** A table in memory, each operation atomic at one moment. */
class ModelTable {
  readonly rows = new Map<string, { key: Uint8Array; value: Uint8Array; endsAt: number }>();

  constructor(readonly machine: Machine, readonly dies: () => boolean = () => false) {}

  /** Both tables as those of one cluster. */
  static together(data: ModelTable, index: ModelTable): GeoStorage[] {
    const tables = { data, index };
    const cluster = {
      write: (writes: ModelWrite[]) =>
        data.#at(() => {
          const of = ({ table }: ModelWrite) => tables[table as keyof typeof tables];
          const isHeld = writes.every((one) =>
            (one.checks ?? []).every((check) => of(one).#holds(one.hashKey, check))
          );
          if (!isHeld) throw new StoreError(Err.CONFLICT, "");
          for (const one of writes) {
            for (const { put, remove, value, ttl } of one.changes) {
              if (put !== undefined) of(one).#put(one.hashKey, put, value, ttl);
              else of(one).rows.delete(encodeKey(one.hashKey, remove!).toString());
            }
          }
        }),
    } as unknown as NonNullable<GeoStorage["cluster"]>;
    return [{ ...data.storage, name: "data", cluster }, {
      ...index.storage,
      name: "index",
      cluster,
    }];
  }

  async #at<T>(work: () => T): Promise<T> {
    await this.machine.step();
    if (this.dies()) throw new Died();
    const result = work();
    await this.machine.step();
    return result;
  }

  #read(hashKey: Uint8Array, sortKey: Uint8Array) {
    const row = this.rows.get(encodeKey(hashKey, sortKey).toString());
    return row !== undefined && row.endsAt > this.machine.now ? row : undefined;
  }

  #put(hashKey: Uint8Array, sortKey: Uint8Array, value: Uint8Array, ttl = 0): void {
    const key = encodeKey(hashKey, sortKey);
    const endsAt = ttl === 0 ? Infinity : this.machine.now + ttl * 1000;
    this.rows.set(key.toString(), { key, value, endsAt });
  }

  #holds(hashKey: Uint8Array, check: ModelCheck) {
    const value = this.#read(hashKey, check.sortKey)?.value;
    if (check.type === "not_exist") return value === undefined;
    assert.equal(check.type, "bytes_equal");
    return value !== undefined && equalBytes(value, check.operand!);
  }

  get all() {
    return [...this.rows.values()].filter(({ endsAt }) => endsAt > this.machine.now)
      .sort((a, b) => compareBytes(a.key, b.key))
      .map(({ key, value }) => ({ ...decodeKey(key)!, value }));
  }

  readonly storage = {
    get: (hashKey: Uint8Array, sortKey: Uint8Array) =>
      this.#at(() => this.#read(utf8Of(hashKey), utf8Of(sortKey))?.value),
    ttl: () => this.#at(() => -1),
    set: (hashKey: Uint8Array, sortKey: Uint8Array, value: Uint8Array, how?: { ttl?: number }) =>
      this.#at(() => this.#put(hashKey, sortKey, value, how?.ttl)),
    checkAndSet: (
      hashKey: Uint8Array,
      check: ModelCheck,
      set: { value: Uint8Array; ttl?: number },
    ) =>
      this.#at(() => {
        const passed = this.#holds(hashKey, check);
        if (passed) this.#put(hashKey, check.sortKey, set.value, set.ttl);
        return { passed, value: undefined };
      }),
    checkAndMutate: (
      hashKey: Uint8Array,
      check: ModelCheck,
      mutations: { remove: Uint8Array }[],
    ) =>
      this.#at(() => {
        const passed = this.#holds(hashKey, check);
        for (const { remove } of passed ? mutations : []) {
          this.rows.delete(encodeKey(hashKey, remove).toString());
        }
        return { passed, value: undefined };
      }),
    batchGet: (keys: { hashKey: Uint8Array; sortKey: Uint8Array }[]) =>
      this.#at(() =>
        keys.flatMap(({ hashKey, sortKey }) => {
          const row = this.#read(hashKey, sortKey);
          return row === undefined ? [] : [{ hashKey, sortKey, value: row.value }];
        })
      ),
    scan: (cell: string, range?: Range) => this.#scan(cell, range),
    fullScan: () => ({ batches: () => this.#batches() }),
  } as unknown as GeoStorage;

  async *#scan(cell: string, range?: Range) {
    const rows = await this.#at(() => this.all);
    for (const row of rows) {
      if (fromUtf8(row.hashKey) !== cell) continue;
      if (range !== undefined) {
        const { start, stop, startInclusive = true } = range;
        if (compareBytes(row.sortKey, utf8Of(start)) < (startInclusive ? 0 : 1)) continue;
        if (compareBytes(row.sortKey, utf8(stop)) >= 0) continue;
      }
      yield row;
    }
  }

  async *#batches() {
    yield await this.#at(() => this.all);
  }
}

function utf8Of(key: Uint8Array | string): Uint8Array {
  return typeof key === "string" ? utf8(key) : key;
}

/** In three cells, a few kilometres apart. */
const PLACES: readonly Position[] = [
  { longitude: 116.4, latitude: 39.9 },
  { longitude: 116.45, latitude: 39.9 },
  { longitude: 116.4, latitude: 39.95 },
];
const FIELDS = { longitude: 4, latitude: 5 };
const AROUND = { longitude: 116.42, latitude: 39.92 };

function story(seed: number, dies?: () => boolean) {
  const machine = new Machine(seed);
  const [data, index] = [new ModelTable(machine, dies), new ModelTable(machine, dies)];
  const now = () => machine.now;
  const apart = new GeoTable(data.storage, index.storage, { now });
  const [one, other] = ModelTable.together(data, index);
  const together = new GeoTable(one!, other!, { now });
  return { machine, data, index, geo: apart, together };
}

Deno.test("GeoTable finds rows within a circle, the nearest first, and not those that have left", async () => {
  const { geo, index } = story(1);
  await geo.setPosition("a", "1", PLACES[0]!);
  await geo.set("b", "", `name|x|y|z|116.45|39.9|more`);
  await geo.setPosition("c", "", { longitude: 0, latitude: 0 });
  const near = await geo.search(PLACES[0]!, 6000);
  assert.deepEqual(near.map(({ hashKey }) => fromUtf8(hashKey)), ["a", "b"]);
  assert.deepEqual([near[0]!.distance < 1, Math.round(near[1]!.distance / 10)], [true, 427]);
  assert.equal((await geo.search(PLACES[0]!, 6000, { count: 1 })).length, 1);
  assert.equal((await geo.search(PLACES[0]!, 6000, { verify: false })).length, 2);

  await geo.setPosition("b", "", { longitude: 1, latitude: 1 });
  assert.equal((await geo.search(PLACES[0]!, 6000)).length, 1);
  await geo.del("a", "1");
  assert.equal((await geo.search(PLACES[0]!, 6000)).length, 0);
  assert.equal(
    await geo.distance({ hashKey: "a", sortKey: "1" }, { hashKey: "b", sortKey: "" }),
    undefined,
  );
  assert.equal(index.rows.size, 4);
  await assert.rejects(() => geo.search(PLACES[0]!, 1e6), coded("INVALID_ARGUMENT"));
  await assert.rejects(() => geo.set("d", "", "no position"), { codeName: "INVALID_ARGUMENT" });
});

Deno.test("GeoTable finds a place once in every search while many writers move it", async () => {
  for (let seed = 0; seed < 30; seed++) {
    const { machine, geo, together, data, index } = story(seed);
    // Clients of an earlier version write one row after the other: all, half of them or none.
    const writerOf = (i: number) => i % 2 < seed % 3 ? together : geo;
    await geo.setPosition("k", "", PLACES[0]!);
    let isWriting = true;
    const writers = Promise.all(Array.from({ length: 8 }, async (_, i) => {
      for (let n = 0; n < 4; n++) {
        await writerOf(i).setPosition("k", "", PLACES[(i + n + seed) % 3]!);
      }
    })).finally(() => isWriting = false);
    while (isWriting) {
      const found = await geo.search(AROUND, 8000);
      assert.equal(found.length, 1, `Seed ${seed}: found ${found.length} times`);
    }
    await writers;
    // What only lingers ends; what is left says where it is.
    machine.now += 11_000;
    const [place, ...others] = await geo.search(AROUND, 8000);
    assert.deepEqual([others.length, place!.value], [0, data.all[0]!.value]);
    assert.ok(index.all.length >= 1);
  }
});

Deno.test("GeoTable finds what a circle has of a cell with many rows, each once", async () => {
  const { geo } = story(2);
  const random = seeded(3);
  const places = Array.from({ length: 1500 }, (_, i): [string, Position] => {
    const [x, y] = [random.float(), random.float()];
    // Positions are stored with six decimals, which can move one across the edge of a circle.
    const [longitude, latitude] = [116.4 + x / 50, 39.9 + y / 50].map((n) => Number(n.toFixed(6)));
    return [`p${i}`, { longitude, latitude }];
  });
  for (const [name, position] of places) await geo.setPosition(name, "", position);
  for (const meters of [50, 300, 700, 1500]) {
    const center = { longitude: 116.41, latitude: 39.91 };
    const found = (await geo.search(center, meters)).map(({ hashKey }) => fromUtf8(hashKey));
    const near = places.filter(([, place]) => metersBetween(center, place) <= meters);
    assert.deepEqual(found.sort(), near.map(([name]) => name).sort());
  }
});

Deno.test("GeoTable keeps a place whose row in the index another client has put a little aside", async () => {
  const { machine, geo, data, index } = story(1);
  await geo.setPosition("k", "", PLACES[0]!);
  const [row] = index.all;
  const digits = fromUtf8(row!.sortKey.subarray(0, 18));
  const aside = utf8(digits.slice(0, 17) + (digits.endsWith("0") ? "1" : "0"));
  const sortKey = new Uint8Array([...aside, ...row!.sortKey.subarray(18)]);
  index.rows.clear();
  await index.storage.set(row!.hashKey, sortKey, data.all[0]!.value);
  for (let i = 0; i < 3; i++) {
    assert.equal((await geo.search(PLACES[0]!, 100)).length, 1);
    for (let step = 0; step < 100; step++) await machine.step();
    machine.now += 11_000;
  }
  assert.deepEqual(index.all.map((one) => one.sortKey), [row!.sortKey]);
});

Deno.test("GeoTable mends what writers left that died half-way", async () => {
  for (let seed = 0; seed < 100; seed++) {
    let isDeadly = false;
    const random = seeded(seed);
    const { machine, geo, data, index } = story(seed, () => isDeadly && random.float() < 0.1);
    await geo.setPosition("k", "", PLACES[0]!);
    isDeadly = true;
    const writers = Array.from({ length: 6 }, async (_, i) => {
      for (let n = 0; n < 3; n++) await geo.setPosition("k", "", PLACES[(i + n) % 3]!);
    });
    for (const end of await Promise.allSettled(writers)) {
      assert.ok(end.status === "fulfilled" || end.reason instanceof Died);
    }
    isDeadly = false;
    // An import knows nothing of the index.
    await data.storage.set(utf8("other"), utf8(""), utf8("||||116.4|39.9"));
    await data.storage.set(utf8("plain"), utf8(""), utf8("no position"));
    machine.now += 700_000;
    const checked = await geo.check();
    assert.deepEqual([checked.rows, checked.without], [3, 1]);
    assert.ok(checked.mended >= 1);
    assert.equal((await geo.search(AROUND, 8000)).length, 2);
    // The search has found what was left over, and let it end.
    for (let i = 0; i < 100; i++) await machine.step();
    machine.now += 11_000;
    assert.equal(index.all.length, 2, `Seed ${seed}`);
  }
});

Deno.test("A writer of a GeoTable that dies leaves no row without the other", async () => {
  for (let seed = 0; seed < 100; seed++) {
    let isDeadly = true;
    const random = seeded(seed);
    const { machine, together, data, index } = story(
      seed,
      () => isDeadly && random.float() < 0.1,
    );
    const writers = Array.from({ length: 6 }, async (_, i) => {
      for (let n = 0; n < 3; n++) await together.setPosition("k", "", PLACES[(i + n) % 3]!);
      if (i === seed % 6) await together.del("k", "");
    });
    await Promise.allSettled(writers);
    isDeadly = false;
    machine.now += 11_000;
    const places = data.all.map((row) => indexKeyOf(positionIn(row.value, FIELDS), row));
    const found = index.all.map(({ hashKey, sortKey }) => ({ hashKey, sortKey }));
    assert.deepEqual(found, places, `Seed ${seed}`);
  }
});

Deno.test("GeoTable writes its rows one after the other where no transaction can be", async () => {
  const { data, index } = story(1);
  let tries = 0;
  const tables = ModelTable.together(data, index);
  const cluster = {
    write: () => {
      tries++;
      const text = "Another cluster writes it";
      return Promise.reject(new StoreError(Err.OPERATION_DISABLED, text));
    },
  };
  const [one, other] = tables.map((table) => ({ ...table, cluster }));
  const geo = new GeoTable(one!, other!);
  for (const place of PLACES) await geo.setPosition("k", "", place);
  assert.equal((await geo.search(AROUND, 8000)).length, 1);
  await geo.del("k", "");
  assert.equal((await geo.search(AROUND, 8000)).length, 0);
  assert.equal(tries, 1);
});
