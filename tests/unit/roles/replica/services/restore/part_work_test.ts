// What is done with one part, over a store in memory: which rows are written, with which ends, and what damage is named.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import type { BatchRow } from "../../../../../../src/client/mod.ts";
import { EPOCH_2016_SECONDS } from "../../../../../../src/schema/value_format.ts";
import {
  doPart,
  type PartOrder,
} from "../../../../../../roles/replica/services/restore/part_work.ts";
import { ArchiveReader } from "../../../../../../storage/objects/archive_reader.ts";
import { MapStore, mutationOf, storePart } from "../../../../storage/objects/part_fixture.ts";
import {
  readRecord,
  recordText,
  sha256Hex,
} from "../../../../../../storage/objects/record_text.ts";

const NOW = 1_000_000;

/** Rows that live for ever, that end later, that have ended since the backup, and that had ended before it. */
const MUTATIONS = [
  mutationOf(1, [
    { hashKey: "a", value: "for ever" },
    { hashKey: "b", value: "later", expireTs: NOW + 50 },
    { hashKey: "c", value: "since", expireTs: NOW - 50 },
    { hashKey: "d", value: "before", expireTs: NOW - 200 },
  ]),
  mutationOf(2, [{ hashKey: "e", sortKey: "s", value: "tail" }]),
];

async function withPart(
  test: (
    run: (order: Partial<PartOrder>) => Promise<Map<string, BatchRow>>,
    store: MapStore,
    object: string,
  ) => Promise<void>,
  pace = (_bytes: number) => 0,
): Promise<void> {
  const dir = Deno.makeTempDirSync();
  const store = new MapStore();
  try {
    const from = { partition: "3.0", count: 1, mutations: MUTATIONS, inTables: 1 };
    const { object, sha256 } = await storePart(store, dir, from);
    let runs = 0;
    await test(
      async (change) => {
        const rows = new Map<string, BatchRow>();
        const order: PartOrder = {
          ...{ restore: 1, store: "here", cluster: "east", object, sha256, target: "t", decree: 0 },
          ...{
            untilUs: 0,
            decreeUs: 0,
            createdAt: 0,
            hashKeys: [],
            ttl: "keep",
            shiftMs: 0,
            work: "restore",
          },
          ...change,
        };
        const found = await doPart(order, {
          store,
          archive: new ArchiveReader(store),
          dir: `${dir}/work${++runs}`,
          roomBytes: 1e9,
          write: async (batch) => {
            for (const row of batch) rows.set(fromUtf8(row.hashKey as Uint8Array), row);
          },
          pace,
          signal: new AbortController().signal,
          onProgress: () => {},
          wall: () => (NOW + EPOCH_2016_SECONDS) * 1000,
        });
        for (const { key, value } of found.toArray()) {
          rows.set(fromUtf8(key.subarray(2, 3)), { hashKey: "", sortKey: "", value: value! });
        }
        return rows;
      },
      store,
      object,
    );
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

function ends(rows: ReadonlyMap<string, BatchRow>): [string, number | undefined][] {
  return [...rows].map(([hashKey, { expireTs }]) => [hashKey, expireTs]);
}

Deno.test("Rows keep the moment of their end, or get a later one, or none", async () => {
  await withPart(async (run) => {
    const shiftMs = 100_000;
    const kept = await run({});
    assert.deepEqual(ends(kept), [["a", 0], ["b", NOW + 50], ["e", 0]]);
    assert.deepEqual(
      [
        fromUtf8(kept.get("e")!.sortKey as Uint8Array),
        fromUtf8(kept.get("e")!.value as Uint8Array),
      ],
      ["s", "tail"],
    );
    assert.deepEqual(ends(await run({ ttl: "shift", shiftMs })), [
      ["a", 0],
      ["b", NOW + 150],
      ["c", NOW + 50],
      ["e", 0],
    ]);
    assert.deepEqual(ends(await run({ ttl: "none", shiftMs })), [
      ["a", 0],
      ["b", 0],
      ["c", 0],
      ["e", 0],
    ]);
  });
});

Deno.test("A part answers with the rows of some hash keys", async () => {
  await withPart(async (run) => {
    const rows = await run({ work: "read", hashKeys: [utf8("b"), utf8("c"), utf8("x")] });
    assert.deepEqual([...rows].map(([key, { value }]) => [key, fromUtf8(value as Uint8Array)]), [
      ["b", "later"],
    ]);
  });
});

Deno.test("Looking at a part finds what is missing, reading it what is damaged", async () => {
  await withPart(async (run, store) => {
    for (const work of ["files", "bytes", "rows"] as const) await run({ work });
    const table = [...store.objects.keys()].find((name) => name.startsWith("tables/"))!;
    const body = store.objects.get(table)!;
    body[100]! ^= 1;
    await run({ work: "files" });
    for (const work of ["bytes", "rows", "restore"] as const) {
      await assert.rejects(run({ work }), new RegExp(`"${table}" is corrupt`));
    }
    store.objects.delete(table);
    await assert.rejects(run({ work: "files" }), new RegExp(`"${table}" does not exist`));
  });
});

Deno.test("Every level of verification notices a part that lists no tail", () =>
  withPart(async (run, store, original) => {
    const { tail: _, ...part } = readRecord(await store.get(original), original);
    const body = recordText(part);
    const [object, sha256] = [`${original}0`, sha256Hex(body)];
    await store.put(object, body, sha256);
    for (const work of ["files", "bytes", "rows", "restore"]) {
      await assert.rejects(run({ work, object, sha256 }), /lacks its log of mutations 2 to 2/);
    }
  }));

Deno.test("A restore counts each downloaded byte once toward its rate limit", async () => {
  let charged = 0;
  await withPart(async (run, store, object) => {
    await run({});
    const { files, tail } = readRecord(await store.get(object), object);
    assert.equal(charged, files.reduce((sum, { bytes }) => sum + bytes, tail.bytes));
  }, (bytes) => (charged += bytes, 0));
});
