// Append-only files, their replay, and the addresses on the command line.

import assert from "node:assert/strict";
import fc from "fast-check";
import { fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import { refuseWords } from "../../../../../roles/process/command_line.ts";
import { endpointOf, isServer } from "../../../../../roles/tools/migrate/flags.ts";
import { MemoryRows } from "../../../../../roles/tools/migrate/memory_rows.ts";
import { PersistenceFiles } from "../../../../../roles/tools/migrate/persistence_files.ts";
import { encodeRequests } from "../../../../../roles/tools/migrate/resp.ts";
import { seeded } from "../../../../support/seed.ts";

const log = (...lines: string[]) => fromUtf8(encodeRequests(lines.map((line) => line.split(" "))));

/** The keys and failures of a directory with these files. */
async function read(contents, { bucketBytes = 100, meanwhile = (_dir) => {} } = {}) {
  const dir = Deno.makeTempDirSync();
  const found = [];
  const report = { counts: {}, enter() {}, pause() {}, failOther: (_, why) => found.push(why) };
  try {
    for (const [name, text] of Object.entries(contents)) {
      Deno.writeFileSync(`${dir}/${name}`, typeof text === "string" ? utf8(text) : text);
    }
    using files = new PersistenceFiles(dir, report);
    for await (
      const { db, key, expireMs, parts } of (await files.read(bucketBytes)).entries(() => {})
    ) {
      const values = [...parts].flatMap((part) =>
        part.reason ?? (part.items ?? [part.value]).map(fromUtf8)
      );
      found.push(`${db} ${fromUtf8(key)}=${values}${expireMs ? ` @${expireMs}` : ""}`);
    }
    meanwhile(dir);
    await files.checkUnchanged();
    return found.sort();
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

const replay = (...lines: string[]) => read({ "a.aof": log(...lines) });

Deno.test("migrate: nothing expires during a replay, and relative TTLs start at the import", async () => {
  assert.deepEqual(await replay("set a 1 pxat 5", "incr a", "copy a b db 2", "persist a"), [
    "0 a=2",
    "2 b=2 @5",
  ]);
  const start = Date.now();
  for (const line of await replay("setex a 9 v", "set b ex px 9000", "sadd c v", "expire c 9")) {
    const expireMs = Number(line.split("@")[1]);
    assert.ok(expireMs >= start + 9000 && expireMs <= Date.now() + 10_000, line);
  }
});

Deno.test("migrate: an unsupported command fails its key and those derived from it, until they are replaced", async () => {
  const why = "the command NEW.ADD is not supported";
  assert.deepEqual(
    await replay(
      "sadd ok 1",
      "new.add a 1",
      "sunionstore b a ok",
      "rename a c",
      "new.add d 1",
      "set d 2",
    ),
    [`0 b=${why}`, `0 c=${why}`, "0 d=2", "0 ok=1"],
  );
  await assert.rejects(replay("eval return 0"), /EVAL, whose effects are unknown/);
});

Deno.test("migrate: the result of a replay does not depend on its buckets", async () => {
  const key = fc.constantFrom(..."abcdefgh");
  const form = fc.constantFrom(
    "sadd A B",
    "sadd A A",
    "smove A B A",
    "sunionstore A A B",
    "rename A B",
    "move A 1",
    "del A B",
    "select 1",
    "swapdb 0 1",
    "flushdb",
  );
  const line = fc.tuple(form, key, key).map(([form, a, b]) =>
    form.replaceAll("A", a).replaceAll("B", b)
  );
  const property = fc.asyncProperty(fc.array(line, { minLength: 20 }), async (lines) => {
    assert.deepEqual(
      await replay(...lines),
      await read({ "a.aof": log(...lines) }, { bucketBytes: 1e9 }),
    );
  });
  await fc.assert(property, { numRuns: 25 });
});

Deno.test("migrate: truncated, corrupt, missing and growing files are reported", async () => {
  const [whole, tail] = [log("set a 1"), log("multi", "incr a", "exec")];
  for (let length = 1; length < tail.length; length++) {
    assert.match(
      String(await read({ "a.aof": whole + tail.slice(0, length) })),
      /^0 a=1,it is truncated/,
    );
  }
  await assert.rejects(read({ "a.aof": `${whole}\0\0${whole}` }), /byte 27 is corrupt/);
  await assert.rejects(read({ "a.aof": whole, "dump.rdb": "" }), /choose one of/);
  await assert.rejects(read({ "dump.rdb": "" }), /empty/);
  await assert.rejects(read({ "a.1.incr.aof": whole }), /no manifest/);
  const manifest = {
    "a.manifest": "file old seq 1 type h\r\nfile one seq 2 type b\r\nfile two seq 2 type i\r\n",
  };
  assert.deepEqual(
    await read({ ...manifest, one: whole + log("select 1"), two: `${tail}#TS:1\r\n` }),
    ["0 a=2"],
  );
  await assert.rejects(read({ ...manifest, one: whole }), /two": No such file/);
  await assert.rejects(read({ ...manifest, one: `${whole}*`, two: tail }), /one": it is truncated/);
  const meanwhile = (dir) => Deno.writeTextFileSync(`${dir}/two`, tail);
  assert.match(
    String(await read({ ...manifest, one: whole, two: "" }, { meanwhile })),
    /changed during the import/,
  );
});

Deno.test("migrate: rows in memory stay sorted while their chunks split and vanish", () => {
  const [random, rows, model] = [seeded("memory rows"), new MemoryRows(), new Set()];
  const name = () => `${random.below(4000)}`;
  for (let round = 0; round < 40; round++) {
    for (const key of Array.from({ length: 500 }, name)) {
      rows.put(utf8(key), utf8(key));
      model.add(key);
    }
    const [[from, to], reverse, count] = [
      [name(), name()].sort(),
      round % 2 === 0,
      random.below(2000),
    ];
    const sorted = [...model].filter((key) => key >= from && key < to).sort();
    const found = rows.range(utf8(from), utf8(to), reverse, count).map(({ value }) =>
      fromUtf8(value)
    );
    assert.deepEqual(found, (reverse ? sorted.reverse() : sorted).slice(0, count));
    for (const key of found) {
      rows.remove(utf8(key));
      model.delete(key);
    }
  }
});

Deno.test("migrate: a mistyped URL is not echoed with its password", () => {
  const hidesIt = ({ message }) => !message.includes("secret");
  for (const start of ["redis:/u:", "redis//u:", "reids://u:", "redis;//:", "redis://u:a/"]) {
    const from = `${start}secret@127.0.0.1`;
    assert.ok(isServer(from), from);
    assert.throws(
      () => endpointOf({ from }, "from"),
      (error) => error.name === "UsageError" && hidesIt(error),
    );
    assert.throws(() => refuseWords([from]), hidesIt);
  }
});

Deno.test("migrate: module data outside of keys is a failure, unless it is empty", async () => {
  const start = [...utf8("REDIS0010"), 247, 0x81, ...Array(8).fill(7), 2, 2];
  const end = [0, ...utf8("\0\x01k\x01v"), 255, ...Array(8).fill(0)];
  const withValues = (values) => read({ "dump.rdb": Uint8Array.of(...start, ...values, ...end) });
  for (const values of [[], [2, 0]]) assert.deepEqual(await withValues(values), ["0 k=v"]);
  for (const values of [[2, 1, 2, 0], [5, 1, 65]]) {
    assert.match(String(await withValues(values)), /^0 k=v,data outside of keys/);
  }
});

Deno.test("migrate: the LRU and slot records of Redis Enterprise are skipped", async () => {
  const string = (key, value) => [0, 1, ...utf8(key), 1, ...utf8(value)];
  const records = [
    121,
    0x41,
    0,
    107,
    0,
    ...string("a", "1"),
    107,
    0x80,
    0,
    1,
    2,
    3,
    ...string("b", "2"),
  ];
  const file = Uint8Array.of(...utf8("REDIS0011"), 254, 0, ...records, 255, ...new Uint8Array(8));
  assert.deepEqual(await read({ "dump.rdb": file }), ["0 a=1", "0 b=2"]);
});
