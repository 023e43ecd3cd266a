// Rows that stand out: the largest, the oldest, and those that end soonest.

import assert from "node:assert/strict";
import { secondsSince2016 } from "../../../../src/schema/value_format.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn } from "./fake_shell.ts";

const DAY = 86_400;

/** A table of ten rows; row i has i bytes, was written i days ago, and lives i days more, but for the even ones. */
async function open() {
  const fake = new FakeCluster();
  const table = fake.addTable("t", 4);
  const run = (line: string) => {
    fake.closed = false;
    return runOn(fake, "--table", "t", "-e", line);
  };
  for (let i = 0; i < 10; i++) {
    const life = i % 2 === 0 ? "" : String(i * DAY);
    assert.equal((await run(`set h${i} '' '${"x".repeat(i)}' ${life}`))[0], 0);
  }
  for (const { rows } of table.partitions) {
    for (const [key, row] of rows) {
      rows.set(key, { ...row, writeTs: secondsSince2016(Date.now()) - row.value.length * DAY });
    }
  }
  return { table, run };
}

const keysOf = (out: string) => [...out.matchAll(/^"(h\d)"/gm)].map((match) => match[1]);

Deno.test("top_rows puts the largest, the oldest or the soonest end first", async () => {
  const { table, run } = await open();
  const [, largest, note] = await run("top_rows largest -n 2");
  assert.equal(largest, '"h9" : "", 11 bytes\n"h8" : "", 10 bytes\n');
  assert.equal(note, "of 10 rows\n");
  const [, oldest] = await run("top_rows oldest -n 3");
  assert.deepEqual(keysOf(oldest), ["h9", "h8", "h7"]);
  assert.match(oldest, /written 20\d\d-.*, 9 d 0 h ago/);
  assert.deepEqual(keysOf((await run("top_rows ending"))[1]), ["h1", "h3", "h5", "h7", "h9"]);
  const [, json] = await run("top_rows largest -n 1 --json");
  assert.deepEqual(JSON.parse(json), [{ hash_key: "h9", sort_key: "", bytes: 11 }]);
  // A server of an older version.
  for (const { rows } of table.partitions) {
    for (const [key, { writeTs: _, ...row }] of rows) rows.set(key, row);
  }
  assert.match((await run("top_rows oldest"))[2], /version does not report/);
  assert.equal((await run("top_rows smallest"))[0], 2);
  assert.match((await run("top_rows"))[2], /<order> is missing: one of largest, oldest, ending/);
});

Deno.test("full_scan finds rows by age and by life left", async () => {
  const { run } = await open();
  const found = async (flags: string) => keysOf((await run(`full_scan -i ${flags}`))[1]).sort();
  assert.deepEqual(await found("--older_than 7d"), ["h7", "h8", "h9"]);
  assert.deepEqual(await found("--ends_within 100h"), ["h1", "h3"]);
  assert.match(
    (await run("full_scan --older_than soon"))[2],
    /expected a number with s, m, h or d/,
  );
  assert.equal((await run("full_scan --older_than 7d --ends_within 1d"))[0], 2);
});
