// Rows a page at a time: every row on one page, also when the table is split between two of them.

import assert from "node:assert/strict";
import { toHex } from "../../../../src/base/bytes.ts";
import { decodeKey, partitionIndexOf } from "../../../../src/schema/key_format.ts";
import { FakeCluster, FakePartition, type FakeTable } from "../../client/fake_cluster.ts";
import { runOn } from "./fake_shell.ts";

interface Page {
  readonly rows: readonly { hash_key: string; sort_key: string; value: string; bytes: number }[];
  readonly next: string | null;
}

async function open(rows: readonly string[]) {
  const fake = new FakeCluster();
  const table = fake.addTable("t", 4);
  const run = (line: string) => {
    fake.closed = false;
    return runOn(fake, "--table", "t", "-e", line);
  };
  for (const row of rows) assert.equal((await run(`set ${row} 'value of ${row}'`))[0], 0);
  const page = async (flags: string): Promise<Page> => {
    const [status, out, err] = await run(`rows ${flags} --json`);
    assert.equal(status, 0, out + err);
    return JSON.parse(out);
  };
  return { fake, table, run, page };
}

/** Every partition becomes two, as a split leaves it. */
function split(table: FakeTable): void {
  const count = table.partitions.length * 2;
  const rows = table.partitions.splice(0).flatMap((partition) => [...partition.rows.values()]);
  table.partitions.push(...Array.from({ length: count }, () => new FakePartition()));
  for (const row of rows) {
    const { hashKey, sortKey } = decodeKey(row.key)!;
    const { rows } = table.partitions[partitionIndexOf(hashKey, sortKey, count)]!;
    rows.set(toHex(row.key), row);
  }
}

const MANY = Array.from({ length: 60 }, (_, i) => `h${i % 20} s${i}`);

Deno.test("The pages of a table hold every row once, also if it is split between them", async () => {
  for (const splitAfter of [Infinity, 0, 2, 4]) {
    const { table, page } = await open(MANY);
    const seen: string[] = [];
    let next: string | null = "";
    for (let number = 0; next !== null; number++) {
      const found: Page = await page(`-n 7 --after '${next}'`);
      seen.push(...found.rows.map((row) => `${row.hash_key} ${row.sort_key}`));
      next = found.next;
      if (number === splitAfter || number === splitAfter + 2) split(table);
    }
    assert.deepEqual(seen.toSorted(), MANY.toSorted(), `split after page ${splitAfter}`);
  }
});

Deno.test("A page that saw the table split is read again", async () => {
  const { fake, table, page } = await open(MANY);
  let isSplit = false;
  fake.fault = ({ name }) => {
    if (name === "get_scanner" && !isSplit) {
      isSplit = true;
      split(table);
    }
    return undefined;
  };
  const first = await page("-n 10");
  const rest = await page(`-n 1000 --after ${first.next}`);
  const seen = [...first.rows, ...rest.rows].map((row) => `${row.hash_key} ${row.sort_key}`);
  assert.deepEqual(seen.toSorted(), MANY.toSorted());
});

Deno.test("The pages of a hash key are in its order, and within the range", async () => {
  const { page } = await open(["h a", "h b", "h c", "h d", "g a"]);
  const first = await page("h b '' -n 2");
  assert.deepEqual(first.rows.map(({ sort_key: key }) => key), ["b", "c"]);
  const second = await page(`h b '' -n 2 --after ${first.next}`);
  assert.deepEqual(second.rows.map(({ sort_key: key }) => key), ["d"]);
  assert.equal(second.next, null);
  assert.equal((await page("h a c -n 2")).next, null);
});

Deno.test("Values are cut where they are asked to be, between two characters", async () => {
  const { run, page } = await open([]);
  await run("set h s aéé 60");
  const [row] = (await page("--value_bytes 4")).rows;
  assert.equal(row!.value, "aé");
  assert.equal(row!.bytes, 5);
  const [, out, err] = await run("rows --value_bytes 4");
  assert.match(out, /^"h" : "s" => "aé"\.\.\., 5 bytes, ttl (59|60)\n$/);
  assert.equal(err, "1 row\n");
});

Deno.test("A mark that belongs to something else is refused", async () => {
  const { page, run } = await open(MANY);
  const { next } = await page("-n 1");
  assert.match((await run(`rows h1 --after ${next}`))[2], /cursor for a whole table/);
  assert.match((await run("rows --after nonsense"))[2], /not a cursor from an earlier page/);
  const ofKey = (await page("h1 -n 1")).next;
  assert.match(
    (await run(`rows --after ${ofKey}`))[2],
    /cursor for another table, or for a single hash key/,
  );
});
