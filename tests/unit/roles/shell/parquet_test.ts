// export and import of Parquet as commands: a file and a folder hold the table, and what is read back is the same.

import assert from "node:assert/strict";
import { Cluster } from "../../../../src/client/cluster.ts";
import { createFile, terminalIo } from "../../../../roles/shell/io.ts";
import { runShell } from "../../../../roles/shell/main_shell.ts";
import { placedFile } from "../../../../roles/rows/input_files.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { memoryIo, type ShellRun } from "./fake_shell.ts";

async function run(fake: FakeCluster, line: string): Promise<ShellRun> {
  const { io, printed } = memoryIo();
  const openFile = async (path: string) => {
    const { size } = await Deno.stat(path);
    return { size, chunks: (await Deno.open(path)).readable, file: placedFile(path, size) };
  };
  fake.closed = false;
  const status = await runShell(["--table", "t", "-e", line], {
    io: { ...io, openFile, createFile, filesIn: terminalIo().filesIn! },
    open: (options) => new Cluster(fake, options),
  });
  return [status, printed.out, printed.err];
}

function openTable(): FakeCluster {
  const fake = new FakeCluster();
  fake.addTable("t", 2);
  return fake;
}

Deno.test("a table goes into a Parquet file or a folder of them, and comes back", async () => {
  const dir = await Deno.makeTempDir();
  try {
    const fake = openTable();
    await run(fake, "set ada name Ada; set ada age 36; set bo name Bo 5000; set x y \\xff");
    const [status, said] = await run(fake, `export ${dir}/rows.parquet`);
    assert.deepEqual([status, said], [0, `4 rows written to ${dir}/rows.parquet\n`]);
    const other = openTable();
    assert.match((await run(other, `import ${dir}/rows.parquet`))[1], /^4 rows stored \(/);
    assert.equal((await run(other, "get ada name; get x y"))[1], '"Ada"\n"\\xff"\n');
    assert.match((await run(other, "ttl bo name"))[1], /^(4\d{3}|5000)/);
    const [bad, , why] = await run(fake, `export ${dir}/rows.parquet --text`);
    assert.equal(bad, 1);
    assert.match(why, /its value is not valid text/);
    assert.match((await run(fake, `export ${dir} -f parquet`))[1], /^4 rows written/);
    assert.equal((await Deno.stat(`${dir}/t/_SUCCESS`)).size, 0);
    assert.match((await run(openTable(), `import ${dir}/t`))[1], /^4 rows stored/);
    await Deno.writeTextFile(`${dir}/t/z.csv`, "hash_key,value\nlea,1\nbo\n");
    const [part, stored, told] = await run(openTable(), `import ${dir}/t`);
    assert.deepEqual([part, stored.slice(0, 30)], [1, "5 rows stored, 1 line failed ("]);
    assert.match(told, /t\/z.csv": Line 3: Field "value" is missing/);
    await Deno.remove(`${dir}/t/_SUCCESS`);
    assert.match((await run(openTable(), `import ${dir}/t`))[2], /no "_SUCCESS": the job is/);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});

Deno.test("import takes the columns of folders, and tells all that it cannot", async () => {
  const dir = await Deno.makeTempDir();
  try {
    const fake = openTable();
    await run(fake, "set ada name Ada; set bo name Bo");
    for (const day of ["2026-01-01", "2026-01-02"]) {
      await Deno.mkdir(`${dir}/day=${day}`);
      await run(fake, `export ${dir}/day=${day}/data_0.parquet`);
    }
    const refused = await run(openTable(), `import ${dir}`);
    assert.equal(refused[0], 1);
    assert.match(refused[2], /"day" is not among the row fields .*--ignore_columns "day" skips it/);
    const other = openTable();
    const flags = "--columns day=sort_key --ignore_columns sort_key";
    assert.match((await run(other, `import ${dir} ${flags}`))[1], /^4 rows stored/);
    assert.equal((await run(other, "get ada 2026-01-02"))[1], '"Ada"\n');
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});

Deno.test("columns of a file get the names of fields, or a word why not", async () => {
  const dir = await Deno.makeTempDir();
  try {
    await Deno.writeTextFile(`${dir}/a.csv`, "user,features\nada,1 2 3\n");
    const fake = openTable();
    const named = "--columns user=hash_key,features=value";
    assert.match((await run(fake, `import ${dir}/a.csv ${named}`))[1], /^1 row stored/);
    assert.equal((await run(fake, "get ada ''"))[1], '"1 2 3"\n');
    assert.match(
      (await run(fake, `import ${dir}/a.csv --columns user`))[2],
      /"user" names no field/,
    );
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});
