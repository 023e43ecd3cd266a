// An export has the format and compression that its name says, and standard output carries only its data.

import assert from "node:assert/strict";
import { gunzipSync, zstdDecompressSync } from "node:zlib";
import { createFile, terminalIo } from "../../../../roles/shell/io.ts";
import { runShell } from "../../../../roles/shell/main_shell.ts";
import { sleep } from "../../../../src/base/async.ts";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { memoryIo } from "./fake_shell.ts";

/** Runs a shell with real files. `chunks` are the parts in which its script arrives through a pipe. */
async function run(fake, args, chunks?) {
  const { io, printed } = memoryIo();
  const stdout = { write: async (text) => io.out(text), async close() {}, async discard() {} };
  const status = await runShell(args, {
    io: {
      ...io,
      openFile: terminalIo().openFile,
      createFile: async (path) => path === "-" ? stdout : await createFile(path),
      ...chunks && { pipedInput: () => ReadableStream.from(chunks.map(utf8)) },
    },
    open: (options) => new Cluster(fake, options),
  });
  return { status, ...printed };
}

async function start() {
  const fake = new FakeCluster();
  // It outlives each shell.
  fake.close = async () => {};
  fake.addTable("t", 1);
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-export-" });
  const shell = (script, ...flags) => run(fake, [...flags, "-e", script]);
  await shell(String.raw`use t; set a s 1; set "b\t,;" "" "x\n\"\xff"; set c s "p,q\tr"`);
  return { fake, dir, shell, [Symbol.dispose]: () => Deno.removeSync(dir, { recursive: true }) };
}

Deno.test("An export has the format and compression of its name, and imports unchanged", async () => {
  using test = await start();
  const { fake, dir, shell } = test;
  const rows = (await shell("use t; export -")).out;
  const plain = (bytes) => bytes;
  const names = [
    ["rows.CSV.gz", gunzipSync, /^hash_key_base64,/],
    ["rows.tsv", plain, /^hash_key_base64\t/],
    ["rows.jsonl.zst", zstdDecompressSync, /^{"hash_key"/],
    ["rows.gz", gunzipSync, /^{"hash_key"/],
    ["rows.csv.bak", plain, /^{"hash_key"/],
    ["csv", plain, /^{"hash_key"/],
  ];
  for (const [i, [name, decompress, start]] of names.entries()) {
    fake.addTable(`copy${i}`, 1);
    const path = `${dir}/${name}`;
    const { status, err } = await shell(`use t; export ${path}; use copy${i}; import ${path}`);
    assert.equal(status, 0, err);
    assert.match(fromUtf8(decompress(Deno.readFileSync(path))), start, name);
    assert.equal((await shell(`use copy${i}; export -`)).out, rows, name);
  }
});

Deno.test("An export that cannot be what its name says is refused, and writes nothing", async () => {
  using test = await start();
  for (const name of ["rows.csv.xz", "rows.parquet.gz", "rows.xlsx", "rows.tar.gz", "rows.zip"]) {
    const { status, err } = await test.shell(`use t; export ${test.dir}/${name}`);
    assert.equal(status, 2, name);
    assert.match(err, /Cannot write \.|compressed internally/);
  }
  assert.deepEqual([...Deno.readDirSync(test.dir)], []);
});

Deno.test("Standard output carries only data in a script that writes data to it", async () => {
  using test = await start();
  const { fake, shell } = test;
  const rows = (await shell("export -", "--table", "t")).out;
  const scripts = ["use t; export -", "use t; get a s; export /dev/stdout; timeout 9000"];
  for (const script of scripts) {
    const { out, err } = await shell(script);
    assert.equal(out, rows, script);
    assert.match(err, /OK, using "t"/);
  }
  assert.equal((await shell("use t; set a s 1; get a s --raw")).out, "1");
  assert.equal((await shell("use t; get a s --raw; get a s")).out, '1"1"\n');
  assert.equal((await shell("use t; get - s")).out, 'OK, using "t"\nNot found\n');
  assert.equal((await run(fake, [], ["use t\nexport -\n", "timeout\n"])).out, rows);
  const late = await run(fake, [], ["use t\n", "export -\n"]);
  assert.match(late.err, /^ERROR: .*in front of the data/);
  assert.equal(late.out, 'OK, using "t"\n');
});

Deno.test("SIGTERM removes a file that is half written, and SIGHUP is ignored without a terminal", async () => {
  using test = await start();
  const io = new URL("../../../../roles/shell/io.ts", import.meta.url);
  const program = `await (await import("${io}")).createFile("${test.dir}/rows.csv");
    console.log("open");
    setTimeout(() => {}, 60_000);`;
  await using child = new Deno.Command(Deno.execPath(), {
    args: ["eval", program],
    stdout: "piped",
    stderr: "null",
  })
    .spawn();
  for await (const _ of child.stdout) break;
  assert.equal([...Deno.readDirSync(test.dir)].length, 1);
  child.kill("SIGHUP");
  await sleep(100);
  child.kill("SIGTERM");
  assert.equal((await child.status).code, 143);
  assert.deepEqual([...Deno.readDirSync(test.dir)], []);
});
