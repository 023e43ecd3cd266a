// Partitions rebuilt from a store, with the real engine, against a model of the rows.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { tableObject } from "../../src/schema/backup_records.ts";
import { decodeKey, encodeKey, partitionIndexOfKey } from "../../src/schema/key_format.ts";
import type { Mutation } from "../../src/schema/mutation.ts";
import { encodeBody } from "../../src/schema/mutation_body.ts";
import { CHILD_DECREE_GAP } from "../../src/schema/partition_config.ts";
import { ArchiveReader } from "../../storage/objects/archive_reader.ts";
import { bundleName, BundleWriter } from "../../storage/objects/log_bundle.ts";
import { StoreProblem } from "../../storage/objects/object_store.ts";
import { type PartOrder, rebuildPart } from "../../storage/objects/part_reader.ts";
import { sha256Hex } from "../../storage/objects/record_text.ts";
import { transactionId } from "../../storage/objects/transaction_history.ts";
import { lockedKey, OPEN_KEY } from "../../storage/rows/transaction_rows.ts";
import { StorageTranslator } from "../../storage/rows/translate.ts";
import { MemoryEngine } from "../sim/memory_engine.ts";
import {
  type Change,
  FIRST_US,
  isIn,
  MapStore,
  mutationOf,
  storePart,
} from "../unit/storage/objects/part_fixture.ts";
import { translateInto } from "../support/batch_ops.ts";

const HASH_KEYS = 300;
const WRITES = 4000;

/** Writes and removals of rows, always the same. */
function changesOf(decree: number): Change[] {
  const changes: Change[] = [];
  for (let i = 0; i < 5; i++) {
    const at = (decree * 7 + i * 131) % HASH_KEYS;
    const row = { hashKey: `user${at}`, sortKey: `s${(decree + i) % 9}` };
    const value = `${decree}.${i} ${"x".repeat(60)}`;
    changes.push((decree + i) % 11 === 0 ? row : { ...row, value });
  }
  return changes;
}

const MUTATIONS = Array.from({ length: WRITES }, (_, i) => mutationOf(i + 1, changesOf(i + 1)));

/** The rows as of a decree, as "hash key/sort key" -> value. */
function modelAt(decree: number, shows: (hashKey: string) => boolean = () => true) {
  const rows = new Map<string, string>();
  for (let at = 1; at <= decree; at++) {
    for (const { hashKey, sortKey, value } of changesOf(at)) {
      if (!shows(hashKey)) continue;
      if (value === undefined) rows.delete(`${hashKey}/${sortKey}`);
      else rows.set(`${hashKey}/${sortKey}`, value);
    }
  }
  return rows;
}

async function rowsOf(order: PartOrder, now = 0) {
  const rebuilt = await rebuildPart(order);
  const rows = new Map<string, string>();
  try {
    for await (const block of rebuilt.rows(now)) {
      for (const { key, value } of block) {
        const { hashKey, sortKey } = decodeKey(key)!;
        rows.set(`${fromUtf8(hashKey)}/${fromUtf8(sortKey)}`, fromUtf8(value));
      }
    }
    return { rows, decree: rebuilt.decree, timestampUs: rebuilt.timestampUs };
  } finally {
    await rebuilt.close();
  }
}

function sorted(rows: Map<string, string>): [string, string][] {
  return [...rows].sort(([a], [b]) => a < b ? -1 : 1);
}

async function withDir(test: (dir: string) => Promise<void>): Promise<void> {
  const dir = Deno.makeTempDirSync();
  try {
    await test(dir);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

const PART = { partition: "3.0", count: 1, mutations: MUTATIONS, inTables: 3000 };

/** An archive that has these mutations of a partition. */
async function archived(
  sections: Readonly<Record<string, readonly Mutation[]>>,
  child = {},
): Promise<{ readonly archive: ArchiveReader }> {
  const store = new MapStore();
  const writer = new BundleWriter();
  for (const [partition, mutations] of Object.entries(sections)) {
    writer.add(
      partition,
      mutations,
      mutations[0]!.decree > CHILD_DECREE_GAP ? { isFirst: true, ...child } : {},
    );
  }
  const body = writer.finish();
  await store.put(bundleName(FIRST_US / 1000 + 4_000_000, "a:1", 0), body, sha256Hex(body));
  return { archive: new ArchiveReader(store) };
}

Deno.test("A part has the rows of its decree, of an earlier one, and of a later one with an archive", async () => {
  await withDir(async (dir) => {
    const store = new MapStore();
    const short = { ...PART, mutations: MUTATIONS.slice(0, 3500) };
    const ref = await storePart(store, dir, short);
    const order = (name: string): PartOrder => ({ store, ref, dir: `${dir}/${name}` });
    const whole = await rowsOf(order("whole"));
    assert.deepEqual([whole.decree, whole.timestampUs], [3500, FIRST_US + 3499e6]);
    assert.deepEqual(sorted(whole.rows), sorted(modelAt(3500)));
    const early = await rowsOf({ ...order("early"), decree: 3123 });
    assert.deepEqual(sorted(early.rows), sorted(modelAt(3123)));
    const archive = await archived({ "3.0": MUTATIONS });
    const late = await rowsOf({ ...order("late"), ...archive, decree: 3777 });
    assert.deepEqual(sorted(late.rows), sorted(modelAt(3777)));
    const timed = await rowsOf({ ...order("timed"), ...archive, untilUs: FIRST_US + 3600e6 });
    assert.deepEqual(sorted(timed.rows), sorted(modelAt(3601)));
    await assert.rejects(
      rowsOf({ ...order("before"), decree: 2999 }),
      /begins at 3000, after 2999/,
    );
    await assert.rejects(
      rowsOf({ ...order("beyond"), ...archive, decree: WRITES + 1 }),
      /end at 4000, before 4001/,
    );
    const holey = await archived({ "3.0": MUTATIONS.slice(3501) });
    await assert.rejects(
      rowsOf({ ...order("hole"), ...holey, decree: 3777 }),
      /lacks the mutations 3501 to 3501/,
    );
    const other = { decree: 3777, decreeUs: FIRST_US + 5000e6 };
    await assert.rejects(
      rowsOf({ ...order("other"), ...archive, ...other }),
      /a different mutation 3777 than at that time/,
    );
  });
});

Deno.test("A partition that became two has the rows of both halves at each moment", async () => {
  await withDir(async (dir) => {
    const store = new MapStore();
    const ref = await storePart(store, dir, { ...PART, mutations: MUTATIONS.slice(0, 3500) });
    const half = (index: number) => (key: string) =>
      partitionIndexOfKey(encodeKey(utf8(key), new Uint8Array(0)), 2) === index;
    const keys = Array.from({ length: 200 }, (_, i) => `new${i}`);
    const written = (decree: number, atSecond: number, hashKeys: readonly string[]) => {
      const changes = hashKeys.map((hashKey) => ({ hashKey, value: `${atSecond}` }));
      return { ...mutationOf(atSecond + 1, changes), decree };
    };
    const parent = [written(3501, 3600, keys.filter(half(0)))];
    const gap = 3500 + CHILD_DECREE_GAP;
    const child = [
      written(gap + 1, 3601, keys.filter(half(1))),
      written(gap + 2, 3700, keys.filter(half(1)).slice(0, 5)),
    ];
    const archive = await archived({ "3.0": parent, "3.1": child });
    const at = async (second: number) => {
      const order = { store, ref, ...archive, untilUs: FIRST_US + second * 1e6 };
      const { rows } = await rowsOf({ ...order, dir: `${dir}/at${second}` });
      return [...rows.keys()].filter((key) => key.startsWith("new")).length;
    };
    assert.equal(await at(3599), 0);
    assert.equal(await at(3600), keys.filter(half(0)).length);
    assert.equal(await at(3650), keys.length);
  });
});

Deno.test("A lock that a child inherited is restored after its parent has discarded it", async () => {
  await withDir(async (dir) => {
    const store = new MapStore();
    const ref = await storePart(store, dir, { ...PART, mutations: MUTATIONS.slice(0, 3500) });
    const sortKey = utf8("s");
    const hashKey = Array.from({ length: 20 }, (_, i) => utf8(`locked${i}`))
      .find((key) => partitionIndexOfKey(encodeKey(key, sortKey), 2) === 1);
    const name = { table: 2, hashKey: utf8("coordinator"), session: 1, sequence: 1, mark: 1 };
    const changes = [{ kind: "put", sortKey, value: utf8("new"), expireTs: 0, increment: 0n }];
    const step = {
      kind: "lock",
      parts: [{ hashKey, checks: [], changes, reads: [] }],
      name,
      user: "",
    };
    const lock = [];
    translateInto(
      new StorageTranslator(new MemoryEngine()),
      { kind: "transaction", step },
      1,
      lock,
    );
    const parent = [lock, [{ key: lockedKey(hashKey) }, { key: OPEN_KEY }]]
      .map((ops, i) => ({ ...mutationOf(3501 + i, []), body: encodeBody([], ops) }));
    const child = [{ ...mutationOf(3600, []), decree: 3502 + CHILD_DECREE_GAP }];
    const archive = await archived({ "3.0": parent, "3.1": child }, {
      afterUs: parent[0].timestampUs,
    });
    const orderAt = (second, committed) => ({
      ...{ store, ref, ...archive, dir: `${dir}/at${second}`, untilUs: FIRST_US + second * 1e6 },
      outcomes: { committed, aborted: [], defaultExpireTs: 0 },
    });
    // Before and after the child's first mutation, and again in the same directory.
    for (const second of [3550, 3650, 3650]) {
      const { rows } = await rowsOf(orderAt(second, [transactionId(name)]));
      assert.equal(rows.get(`${fromUtf8(hashKey)}/s`), "new", `${second}`);
    }
    const unknown = await rebuildPart(orderAt(3700, []));
    await unknown.close();
    assert.equal(unknown.undecided, 1);
  });
});

Deno.test("With hash keys only their tables are fetched, and only their rows are shown", async () => {
  await withDir(async (dir) => {
    const store = new MapStore();
    // LevelDB makes no table smaller than 1 MiB, and packs what repeats.
    const noise = (seed: number) =>
      Array.from({ length: 20 }, (_, i) => sha256Hex(utf8(`${seed} ${i}`))).join("");
    const rows = Array.from({ length: 6000 }, (_, i) => {
      return {
        hashKey: `user${1000 + i % 3000}`,
        sortKey: `s${Math.floor(i / 3000)}`,
        value: noise(i),
      };
    });
    const mutations = Array.from(
      { length: 60 },
      (_, i) => mutationOf(i + 1, rows.slice(100 * i, 100 * i + 100)),
    );
    const ref = await storePart(store, dir, { ...PART, mutations, inTables: 60 });
    store.read.length = 0;
    const hashKeys = ["user1234", "absent"].map(utf8);
    const found = (await rowsOf({ store, ref, dir: `${dir}/some`, hashKeys })).rows;
    const expected = rows.filter(({ hashKey }) => hashKey === "user1234");
    assert.deepEqual(
      sorted(found),
      expected.map(({ hashKey, sortKey, value }) => [`${hashKey}/${sortKey}`, value]),
    );
    const fetched = store.read.filter((name) => name.startsWith("tables/")).length;
    const all = ref.part.files.length;
    assert.ok(all >= 5 && fetched <= all / 2 + 1, `${fetched} of ${all}`);
  });
});

Deno.test("Rows of the other half of a split partition are not shown", async () => {
  await withDir(async (dir) => {
    const store = new MapStore();
    const ref = await storePart(store, dir, { ...PART, partition: "3.5", count: 8 });
    const { rows } = await rowsOf({ store, ref, dir: `${dir}/part` });
    const expected = modelAt(WRITES, (hashKey) => isIn("3.5", 8, hashKey));
    assert.ok(expected.size > 0 && expected.size < modelAt(WRITES).size);
    assert.deepEqual(sorted(rows), sorted(expected));
  });
});

Deno.test("What has ended is not shown", async () => {
  await withDir(async (dir) => {
    const store = new MapStore();
    const mutations = [mutationOf(1, [
      { hashKey: "a", value: "ended", expireTs: 100 },
      { hashKey: "b", value: "lives", expireTs: 101 },
      { hashKey: "c", value: "for ever" },
    ])];
    const ref = await storePart(store, dir, { ...PART, mutations, inTables: 1 });
    const { rows } = await rowsOf({ store, ref, dir: `${dir}/part` }, 100);
    assert.deepEqual([...rows.keys()], ["b/", "c/"]);
  });
});

Deno.test("One bit that flipped in any object is found, and the object named", async () => {
  await withDir(async (dir) => {
    const store = new MapStore();
    const ref = await storePart(store, dir, PART);
    const table = tableObject(ref.part.files[0]!.name);
    for (const [i, object] of [ref.object, ref.part.tail!.object, table].entries()) {
      const body = store.objects.get(object)!;
      body[body.length >> 1]! ^= 4;
      await assert.rejects(rowsOf({ store, ref, dir: `${dir}/${i}` }), (error: unknown) => {
        return error instanceof StoreProblem && error.kind === "wrong" &&
          error.message.includes(`"${object}" is corrupt`);
      });
      body[body.length >> 1]! ^= 4;
    }
    store.objects.delete(table);
    await assert.rejects(
      rowsOf({ store, ref, dir: `${dir}/missing` }),
      (error: unknown) => error instanceof StoreProblem && error.message.includes(table),
    );
  });
});

Deno.test("A folder that was left in the middle is gone on with, one of another part is emptied", async () => {
  await withDir(async (dir) => {
    const store = new MapStore();
    const ref = await storePart(store, dir, PART);
    const last = tableObject(ref.part.files.at(-1)!.name);
    const body = store.objects.get(last)!;
    store.objects.delete(last);
    const order = { store, ref, dir: `${dir}/part` };
    await assert.rejects(rowsOf(order), { kind: "absent" });
    store.objects.set(last, body);
    store.read.length = 0;
    assert.deepEqual(sorted((await rowsOf(order)).rows), sorted(modelAt(WRITES)));
    const fetched = store.read.filter((name) => name.startsWith("tables/"));
    assert.ok(fetched.includes(last) && fetched.length < ref.part.files.length);
    store.read.length = 0;
    assert.deepEqual(sorted((await rowsOf(order)).rows), sorted(modelAt(WRITES)));
    assert.deepEqual(store.read.filter((name) => name.startsWith("tables/")), []);
    const other = await storePart(store, dir, { ...PART, partition: "3.1", inTables: 10 });
    assert.equal((await rowsOf({ ...order, ref: other })).decree, WRITES);
  });
});
