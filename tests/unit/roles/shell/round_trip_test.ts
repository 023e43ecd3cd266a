// The export and import commands with real files: every format gives back the same rows, and damage is detected.

import assert from "node:assert/strict";
import fc from "fast-check";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { openRows } from "../../../../roles/rows/read_rows.ts";
import { runShell } from "../../../../roles/shell/main_shell.ts";
import { SEED } from "../../../support/seed.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { pieces } from "../rows/row_files.ts";
import { memoryIo } from "./fake_shell.ts";

/** A cluster whose table "source" has these rows, and a shell whose files are in memory. */
async function shellWith(rows) {
  const fake = new FakeCluster();
  fake.addTable("source", 2);
  const source = new Cluster(fake, { meta: ["m1:1"] }).table("source");
  for (const [hashKey, sortKey, value, ttl] of rows) {
    await source.set(hashKey, sortKey, value, { ttl });
  }
  const files = new Map();
  const run = async (line) => {
    const { io, printed } = memoryIo();
    io.openFile = async (path) => ({
      size: 0,
      chunks: pieces(files.get(path)),
      file: placed(files.get(path)),
    });
    io.createFile = async (path) => {
      const parts = [];
      return {
        write: async (part) => void parts.push(part.slice()),
        close: async () => void files.set(path, await new Blob(parts).bytes()),
        discard: async () => {},
      };
    };
    fake.closed = false;
    const status = await runShell(["-e", line], {
      io,
      open: (options) => new Cluster(fake, options),
    });
    assert.equal(status, 0, `${line}\n${printed.out}${printed.err}`);
  };
  return { fake, files, run };
}

function placed(bytes) {
  return { size: bytes.length, read: async (at, length) => bytes.slice(at, at + length) };
}

const TEXTS = ["jsonl", "csv", "tsv"].flatMap((name) => [name, `${name}.gz`, `${name}.zst`]);
const TRICKY = [
  ...['"', '""', ",", ", ", ";", "|", "\t", "\n", "\r\n", " ", "\\", "\\N", '\\"', "\ufeff", "\0"],
  ...["5E+12", "=1", "1.0", "hash_key", "sep=;", '{"hash_key":"a"}', "\ufffd", "\u2028", "---"],
];

Deno.test("Every export imports again unchanged, in every format", async () => {
  const bytes = fc.oneof(
    fc.uint8Array({ maxLength: 12 }),
    fc.string({ unit: "binary", maxLength: 12 }).map(utf8),
    fc.array(fc.constantFrom(...TRICKY), { maxLength: 1 }).map((parts) => utf8(parts.join(""))),
    fc.array(fc.constantFrom(...TRICKY), { maxLength: 4 }).map((parts) => utf8(parts.join(""))),
  );
  const row = fc.tuple(bytes, bytes, bytes, fc.constantFrom(undefined, 86_400, 2_000_000_000));
  const property = fc.asyncProperty(fc.array(row, { maxLength: 40, size: "max" }), async (rows) => {
    const { fake, run } = await shellWith(rows);
    const stored = (name) =>
      fake.table(name).partitions.map(({ rows }) =>
        new Map([...rows].map(([key, { value, expireTs }]) => [key, [[...value], expireTs]]))
      );
    for (const [i, format] of [...TEXTS, "parquet"].entries()) {
      fake.addTable(`t${i}`, 2);
      await run(`use source; export rows.${format}; use t${i}; import rows.${format}`);
      assert.deepEqual(stored(`t${i}`), stored("source"), format);
    }
  });
  await fc.assert(property, { seed: SEED, numRuns: 20 });
});

for (const format of ["jsonl.zst", "csv.gz", "parquet"]) {
  Deno.test(`No flipped bit in a .${format} export is read as other rows`, async () => {
    const rows = Array.from(
      { length: 20 },
      (_, i) => [`k${i}`, "s", `${i ** 7}`, i % 3 * 1e6 || undefined],
    );
    const { files, run } = await shellWith(rows);
    await run(`use source; export rows.${format}`);
    const good = files.get(`rows.${format}`);
    const read = async (bytes) => {
      const records = await Array.fromAsync(
        (await openRows(pieces(bytes, 4096), {}, placed(bytes))).records,
      );
      if (records.some(({ problem }) => problem !== "")) throw new Error("An invalid record");
      return JSON.stringify(records);
    };
    const expected = await read(good);
    const silent = [];
    for (let at = 0; at < good.length; at++) {
      const damaged = good.with(at, good[at] ^ 1 << at % 8);
      if (await read(damaged).catch(() => expected) !== expected) silent.push(at);
    }
    assert.deepEqual(silent, []);
  });
}
