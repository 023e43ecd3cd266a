// The database that a restore installs, compared with the rows that it would otherwise write.

import assert from "node:assert/strict";
import { doPart } from "../../../../../../roles/replica/services/restore/part_work.ts";
import { buildDatabase } from "../../../../../../roles/replica/services/restore/restored_database.ts";
import { fromHex, toHex, utf8 } from "../../../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import { encodeBody } from "../../../../../../src/schema/mutation_body.ts";
import { redisLayoutOf } from "../../../../../../src/schema/redis_layout.ts";
import {
  decodeValue,
  encodeTombstone,
  encodeValue,
  secondsSince2016,
} from "../../../../../../src/schema/value_format.ts";
import { FORMAT_KEY } from "../../../../../../storage/engine/engine.ts";
import { LEVEL_FORMAT } from "../../../../../../storage/leveldb/level_format.ts";
import { openLevelEngine } from "../../../../../../storage/leveldb/level_engine.ts";
import { tableFileName } from "../../../../../../storage/leveldb/level_manifest.ts";
import { ArchiveReader } from "../../../../../../storage/objects/archive_reader.ts";
import { sha256Hex } from "../../../../../../storage/objects/record_text.ts";
import { lockedKey } from "../../../../../../storage/rows/transaction_rows.ts";
import { MapContext } from "../../../../redis/evaluator/map_context.ts";
import { MapStore, mutationOf, storePart } from "../../../../storage/objects/part_fixture.ts";

const AS_OF_MS = new MapContext().nowMs;
const START_MS = AS_OF_MS + 100_000;
const US = 1000 * AS_OF_MS;
const keyOf = (i) => encodeKey(utf8(`h${i}`), utf8("s"));

/** Stores the rows as a part, of which the last tenth is the tail. */
async function withPart(ops, count, test) {
  const dir = Deno.makeTempDirSync();
  try {
    const store = new MapStore();
    const mutations = Array.from(
      { length: 10 },
      (_, n) => ({
        ...mutationOf(n + 1, []),
        body: encodeBody([], ops.filter((_, i) => i % 10 === n)),
      }),
    );
    const { object, sha256, part } = await storePart(store, dir, {
      partition: "3.0",
      count,
      mutations,
      inTables: 9,
    });
    const backup = {
      ...{ restore: START_MS, asOfMs: AS_OF_MS, shiftMs: 100_000, work: "restore", ttl: "keep" },
      ...{ object, sha256, decree: 0, untilUs: 0, hashKeys: [] },
    };
    const tools = {
      ...{
        store,
        archive: new ArchiveReader(store),
        roomBytes: 1e9,
        freeBytes: () => 1e9,
        pace: () => 0,
        dir: `${dir}/rows`,
      },
      ...{ signal: new AbortController().signal, progress() {}, wall: () => START_MS },
    };
    await test({ backup, index: 0, count, to: Deno.makeTempDirSync({ dir }) }, tools, part);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

/** Every run reuses the directory, as a retry does. */
async function compare(job, tools, redis) {
  for (const ttl of ["shift", "shift", "keep", "none"]) {
    const backup = { ...job.backup, ttl, redis };
    const written = [];
    let count;
    await doPart(backup, {
      ...tools,
      write: async (rows) => void written.push(...rows),
      onProgress: ({ rows }) => count = rows,
    });
    assert.equal((await buildDatabase({ ...job, backup }, tools)).rows, count);
    const installed = Deno.makeTempDirSync({ dir: `${job.to}/..` });
    await LEVEL_FORMAT.install(job.to, installed);
    const engine = await openLevelEngine(installed);
    const entries = await engine.range({}).next(1e6);
    await engine.close();
    assert.equal(toHex(entries.pop()[0]), toHex(FORMAT_KEY));
    const found = entries.map(([key, stored]) => {
      const { userData, expireTs, clusterId, timestampUs } = decodeValue(stored, 1);
      assert.ok(clusterId === 0 && timestampUs <= 1000 * START_MS);
      return `${toHex(key)} ${toHex(userData)} ${expireTs}`;
    });
    const expected = written.map(({ hashKey, sortKey, value, expireTs }) =>
      `${toHex(encodeKey(hashKey, sortKey))} ${toHex(value)} ${expireTs}`
    );
    assert.ok(found.length > 1000);
    assert.deepEqual(found, expected.sort(), ttl);
  }
}

Deno.test("Installed files equal written rows despite TTLs, tombstones, locks and the other half of a split", async () => {
  const now = secondsSince2016(AS_OF_MS);
  const values = [
    ...[0, now - 1, now + 50, now + 500].map((expireTs) => encodeValue(utf8("v"), expireTs, US)),
    encodeValue(utf8("other cluster"), 0, US, 2),
    encodeValue(utf8("future"), 0, 2 * US),
    encodeTombstone(US, 1),
  ];
  const ops = Array.from({ length: 5000 }, (_, i) => ({ key: keyOf(i), value: values[i % 7] }));
  ops.unshift({ key: lockedKey(utf8("h1")), value: utf8("lock") });
  await withPart(ops, 2, (job, tools) => compare(job, tools, undefined));
});

Deno.test("Installed files equal written rows for Redis keys that span blocks, field TTLs and orphans", async () => {
  const source = new MapContext();
  const names = Array.from({ length: 1500 }, (_, i) => `f${i}`);
  for (
    const line of [
      `hset h ${names.map((name) => `${name} v`).join(" ")}`,
      `hpexpire h 500000 fields 1500 ${names.join(" ")}`,
      `sadd deleted ${names.join(" ")}`,
      ...["del deleted", "set s v px 1500", "sadd c a b", "pexpire c 2500", "rpush l a b"],
    ]
  ) {
    const [name, ...args] = line.split(" ");
    assert.notEqual(source.run({ name, args: args.map(utf8) }).kind, "error");
  }
  const ops = [...source.rows].flatMap(([hashKey, rows]) =>
    [...rows].map(([sortKey, { value, expireTs }]) => ({
      key: encodeKey(fromHex(hashKey), fromHex(sortKey)),
      value: encodeValue(value, expireTs, US),
    }))
  );
  await withPart(
    ops,
    1,
    (job, tools) => compare(job, tools, redisLayoutOf([["redis.types", "all"]])),
  );
});

Deno.test("A restore keeps the backup's files, resumes its download, and refuses a part that does not fit", async () => {
  const ops = Array.from(
    { length: 3000 },
    (_, i) => ({ key: keyOf(i), value: encodeValue(utf8("v"), 0, US) }),
  );
  await withPart(ops, 1, async (job, tools, { files, tail }) => {
    await assert.rejects(buildDatabase(job, { ...tools, freeBytes: () => 10 }), /no space/);
    const progress = (done, all) => assert.ok(2 * done < all, "interrupted");
    await assert.rejects(buildDatabase(job, { ...tools, progress }), /interrupted/);
    const charged = [];
    const { rows, history } = await buildDatabase(job, {
      ...tools,
      pace: (bytes) => 0 * charged.push(bytes),
    });
    assert.deepEqual([rows, parseInt(history), charged], [3000, 10, [tail.bytes]]);
    for (const { number, name } of files) {
      assert.equal(sha256Hex(Deno.readFileSync(`${job.to}/${tableFileName(number)}`)), name);
    }
    await assert.rejects(buildDatabase({ ...job, count: 2 }, tools), /not of 2/);
  });
});
