// Commands that move a whole table stop reading while their output is stalled, so their memory does not grow with the table.

import assert from "node:assert/strict";
import { sleep } from "../../../../src/base/async.ts";
import { toHex, utf8 } from "../../../../src/base/bytes.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { runShell } from "../../../../roles/shell/main_shell.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { memoryIo } from "./fake_shell.ts";

const ROWS = 100;

function tableOf(rows: number, valueBytes: number) {
  const fake = new FakeCluster();
  fake.scanBatch = 1;
  const [partition] = fake.addTable("t", 1).partitions;
  const value = new Uint8Array(valueBytes).fill(97);
  for (let i = 0; i < rows; i++) {
    const key = encodeKey(utf8(`k${i}`), utf8(""));
    partition.rows.set(toHex(key), { key, value, expireTs: 0 });
  }
  return fake;
}

function run(fake: FakeCluster, line: string, io: object) {
  return runShell(["--table", "t", "-e", line], {
    io: { ...memoryIo().io, ...io },
    open: (options) => new Cluster(fake, options),
  });
}

const scans = (fake: FakeCluster) => fake.calls.filter(({ name }) => name === "scan").length;

// A Parquet file is written when a row group is full.
const OUTPUTS = { "export x.jsonl": 10, "export x.csv": 10, "export x.parquet": 400_000 };

for (const [line, valueBytes] of Object.entries({ ...OUTPUTS, "full_scan": 10_000 })) {
  Deno.test(`${line} stops scanning while its output is stalled`, async () => {
    const fake = tableOf(ROWS, valueBytes);
    const [stalled, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const write = () => {
      // The header of a CSV file precedes the scan.
      if (scans(fake) === 0) return Promise.resolve();
      stalled.resolve();
      return resumed.promise;
    };
    const sink = { write, close: async () => {}, discard: async () => {} };
    const status = run(fake, line, { createFile: async () => sink, ready: write, out() {} });
    await stalled.promise;
    const before = scans(fake);
    await sleep(50);
    assert.ok(scans(fake) <= before + 1 && before < ROWS / 2, "only one batch is read ahead");
    resumed.resolve();
    assert.equal(await status, 0);
    assert.ok(scans(fake) >= ROWS - 1);
  });
}

Deno.test("import reads no further ahead of its writes in a larger file", async () => {
  const line = (i: number) => utf8(`{"hash_key":"k${i}","value":"${"a".repeat(100_000)}"}\n`);
  const fake = tableOf(0, 0);
  const { rows } = fake.tables[0].partitions[0];
  let ahead = 0;
  async function* chunks() {
    for (let i = 0; i < 2 * ROWS; i++) {
      ahead = Math.max(ahead, i - rows.size);
      yield line(i);
    }
  }
  const openFile = async () => ({ size: 0, chunks: chunks() });
  assert.equal(await run(fake, "import x.jsonl", { openFile }), 0);
  assert.equal(rows.size, 2 * ROWS);
  assert.ok(ahead < ROWS, `${ahead} rows were read and not yet stored`);
});
