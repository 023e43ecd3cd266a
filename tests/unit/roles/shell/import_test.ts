// import and export as commands: what is stored, what the summary and the exit status say, and lives that end.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import type { ShellIo } from "../../../../roles/shell/io.ts";
import { runShell } from "../../../../roles/shell/main_shell.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { memoryIo, type ShellRun } from "./fake_shell.ts";

/** Runs commands on table "t"; every file that is read holds `content`. */
async function run(
  fake: FakeCluster,
  line: string,
  content: string | AsyncIterable<Uint8Array> = "",
  ...flags: string[]
): Promise<ShellRun> {
  const { io, printed } = memoryIo();
  const chunks = typeof content === "string" ? ReadableStream.from([utf8(content)]) : content;
  const files: Partial<ShellIo> = {
    openFile: () => Promise.resolve({ size: 0, chunks }),
    createFile: () =>
      Promise.resolve({
        write: (text) => Promise.resolve(io.out(text)),
        close: () => Promise.resolve(),
        discard: () => Promise.resolve(),
      }),
  };
  fake.closed = false;
  const status = await runShell(["--table", "t", ...flags, "-e", line], {
    io: { ...io, ...files },
    open: (options) => new Cluster(fake, options),
  });
  return [status, printed.out, printed.err];
}

function openTable(): FakeCluster {
  const fake = new FakeCluster();
  fake.addTable("t", 2);
  return fake;
}

Deno.test("an import says what was stored and what was not, each problem once", async () => {
  const fake = openTable();
  const file = "hash_key,sort_key,value,remark\nlea,age,31,\nlea,city,Gent,old\nbo,city,Gent,new\n";
  const [status, out, err] = await run(fake, "import people.csv", file);
  assert.equal(status, 1);
  assert.match(out, /^1 row stored, 2 lines failed \(/);
  assert.match(
    err,
    /^Lines 3, 4: "remark" is not among the row fields .*--ignore_columns "remark"/,
  );
  assert.equal(err.trim().split("\n").length, 1);
  const [done, all] = await run(fake, 'import - --ignore_columns "remark"', file);
  assert.equal(done, 0);
  assert.match(all, /^3 rows stored \(/);
  const [, json] = await run(fake, "import people.csv -j", file);
  const { rows, failed, problems } = JSON.parse(json);
  assert.deepEqual([rows, failed, problems[1].line], [1, 2, 4]);
});

Deno.test("of a row that a file names more than once the last line is stored, also if others are refused", async () => {
  const fake = openTable();
  let puts = 0;
  fake.fault = ({ name }) => {
    // As servers from before answer.
    if (name === "batch_put") return { before: Err.HANDLER_NOT_FOUND };
    return name === "put" && ++puts % 3 === 1 ? { before: Err.BUSY } : undefined;
  };
  const lines = Array.from({ length: 30 }, (_, i) => `lea,age,${i}\n`).join("");
  assert.match((await run(fake, "import people.csv", lines))[1], /^30 rows stored/);
  assert.equal((await run(fake, "get lea age"))[1], '"29"\n');
  assert.equal(fake.takeNames().filter((name) => name === "batch_put").length, 1, "asked once");
});

Deno.test("single rows are stored with few requests, and one that cannot be costs no other", async () => {
  const fake = openTable();
  const lines = Array.from({ length: 9000 }, (_, i) => `user${i % 4500},age,${i}\n`);
  assert.match((await run(fake, "import people.csv", lines.join("")))[1], /^9000 rows stored \(/);
  const writes = fake.takeNames().filter((name) => /put$/.test(name));
  assert(writes.length < 100, `${writes.length} writes`);
  assert.equal((await run(fake, "get user7 age"))[1], '"4507"\n', "the last line of the file");

  lines[50] = `user50,age,${"x".repeat(2 ** 21)}\n`;
  lines[60] = "user60,age,1,2,3,4,5\n";
  const [status, out, err] = await run(fake, "import people.csv", lines.slice(0, 100).join(""));
  assert.equal(status, 1);
  assert.match(out, /^98 rows stored, 2 lines failed \(/);
  assert.match(err, /^Line 51: INVALID_DATA: .*\nLine 61: There are more fields .*\n$/m);
  const stopped = await run(
    fake,
    "import people.csv --stop_on_error",
    lines.slice(55, 100).join(""),
  );
  assert.match(stopped[1], /^5 rows stored, 1 line failed \(/);
});

Deno.test("a table with a key column becomes a row for each cell, all cells of a line or none", async () => {
  const fake = openTable();
  const file = "id;name;mail\n7;Lea;lea@example.org\n8;Bo;bo@example.org\n";
  const [status, , err] = await run(fake, "import people.csv", file);
  assert.equal(status, 1);
  assert.match(err, /^ERROR: Line 1 looks like a header: id, name, mail\. With --key "id"/);
  assert.equal(fake.takeNames().includes("put"), false, "nothing was stored");
  assert.match((await run(fake, "import people.csv -k id", file))[1], /^4 rows stored/);
  assert.equal(fake.takeNames().filter((name) => name === "multi_put").length, 2);
  assert.equal((await run(fake, "get 8 mail"))[1], '"bo@example.org"\n');
});

Deno.test("a file that cannot be read to its end is told, with what was stored of it", async () => {
  async function* broken() {
    yield utf8("lea,age,31\n".padEnd(70_000, "\n"));
    throw new Error("Input/output error");
  }
  const [status, out] = await run(openTable(), "import people.csv", broken());
  assert.equal(status, 1);
  assert.match(out, /^1 row stored, the rest cannot be read: Input\/output error \(/);
});

Deno.test("rows come back with the end they had, and those that have reached it do not", async () => {
  const fake = openTable();
  await run(fake, "set h short 1 1; set h long 2 1000; set h ever 3");
  const [, file, summary] = await run(fake, "export -");
  assert.equal(summary, "3 rows written to -\n", "beside the rows");
  // As if the file had been kept for half of the long life.
  const kept = file.replace(
    /"ttl":\d+,"expires_at":(\d+)/g,
    (_, end) => `"expires_at":${end - 500}`,
  );
  assert.notEqual(kept, file);
  const [status, out] = await run(fake, "import -", kept);
  assert.equal(status, 0);
  assert.match(out, /^2 rows stored, 1 had expired \(/);
  assert.match((await run(fake, "ttl h long"))[1], /^(500|499|498)\n$/);
  const old = '{"hash_key":"h","sort_key":"old","value":"v","ttl":100}\n';
  await run(fake, "import old.jsonl", old);
  assert.match((await run(fake, "ttl h old"))[1], /^(100|99)\n$/);
});

Deno.test("rows without an end keep none in a table that gives one, unless that is asked for", async () => {
  const fake = openTable();
  const sent = async (line: string) => {
    await run(fake, line, '{"hash_key":"h","value":"v"}');
    return fake.calls.findLast(({ name }) => name === "put")!.request.expireTs;
  };
  assert.equal(await sent("import rows.jsonl"), 0xffff_ffff);
  assert.equal(await sent("import rows.jsonl --default_ttl"), 0);
  fake.addTable("u", 1);
  assert.equal(await sent("copy_data u"), 0xffff_ffff);
});

Deno.test("options of import that make no sense are refused", async () => {
  for (
    const [option, problem] of [
      ["--encoding ansi", /--encoding is "ansi", expected e\.g\. windows-1252/],
      ["--separator ', '", /--separator is ", ", expected one character/],
    ] as const
  ) {
    const [status, , err] = await run(openTable(), `import rows.csv ${option}`, "a,b,c");
    assert.equal(status, 2);
    assert.match(err, problem);
  }
});

Deno.test("a row above the limit of a write is imported only if Redis clients can write it", async () => {
  const fake = openTable();
  const lines = [1, 2 * 1024 * 1024, 1]
    .map((size, i) => JSON.stringify({ hash_key: `k${i}`, sort_key: "s", value: "x".repeat(size) }))
    .join("\n");
  const [status, out, err] = await run(fake, "import rows.jsonl", lines);
  assert.equal(status, 1);
  assert.match(out + err, /2 rows stored, 1 line failed/);
  const strings = lines.replaceAll('"sort_key":"s",', "");
  assert.match((await run(fake, "import rows.jsonl", strings))[1], /^3 rows stored \(/);
  fake.table("t")!.envs.set("redis.types", "strings");
  assert.match((await run(fake, "import rows.jsonl", lines))[1], /^3 rows stored \(/);
  const rows = fake.table("t")!.partitions.flatMap(({ rows }) => [...rows.values()]);
  assert.equal(Math.max(...rows.map(({ value }) => value.length)), 2 * 1024 * 1024);
});
