// Scripts: how they are saved, where they end and what they say of the rest, and values that go into pipes.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { runShell } from "../../../../roles/shell/main_shell.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { latin1, utf16 } from "../rows/row_files.ts";
import { memoryIo, runOn, type ShellRun } from "./fake_shell.ts";

/** Runs what stands on standard input. */
async function runScript(
  fake: FakeCluster,
  script: Uint8Array,
  ...flags: string[]
): Promise<ShellRun> {
  const { io, printed } = memoryIo();
  fake.closed = false;
  const status = await runShell(["--table", "t", ...flags], {
    io: { ...io, readInput: () => Promise.resolve(script) },
    open: (options) => new Cluster(fake, options),
  });
  return [status, printed.out, printed.err];
}

function openTable(): FakeCluster {
  const fake = new FakeCluster();
  fake.addTable("t", 2);
  return fake;
}

Deno.test("a row that is missing ends no script unless that is asked for, and what is left out is told", async () => {
  const script = utf8("get a nope\nttl a nope\nexist a nope\nset a s 1\nget a s\n");
  const all = 'Not found\nNot found\nFalse\nOK\n"1"\n';
  assert.deepEqual(await runScript(openTable(), script), [1, all, ""]);
  assert.deepEqual(await runScript(openTable(), script, "--stop-at-missing"), [
    1,
    "Not found\n",
    '4 commands after "get" were not run\n',
  ]);
  const failing = await runScript(openTable(), utf8("set a s\nset a s 1\n"));
  assert.equal(failing[0], 2);
  assert.match(failing[2], /<value> is missing[^]*\n1 command after "set" was not run\n$/);
  const checked = "check_and_set a -c s -t exist -v 1; set a s 1";
  assert.match(
    (await runScript(openTable(), utf8(checked)))[2],
    /after "check_and_set" was not run/,
  );
});

Deno.test("a script is read as Windows saves it, and refused if its bytes are no text", async () => {
  const script = '\ufeffset a s "\u4e0a"\r\nget a s\r\n';
  for (const bytes of [utf8(script), utf16(script), utf16(script, true)]) {
    assert.deepEqual(await runScript(openTable(), bytes), [0, 'OK\n"\u4e0a"\n', ""]);
  }
  const [status, , err] = await runScript(openTable(), latin1("set a s gr\xf6\xdfe"));
  assert.equal(status, 2);
  assert.match(err, /not UTF-8/);
});

Deno.test("get --raw gives the bytes of a value, and no words in their place", async () => {
  const fake = openTable();
  const get = (line: string) => (fake.closed = false, runOn(fake, "--table", "t", "-e", line));
  await get('set a s "x\\ny"; set a e ""');
  assert.deepEqual(await get("get a s --raw"), [0, "x\ny", ""]);
  assert.deepEqual(await get("get a e --raw"), [0, "", ""]);
  assert.deepEqual(await get("get a nope --raw; get a s"), [1, '"x\\ny"\n', "ERROR: Not found\n"]);
  assert.equal((await get("get a s --raw --json"))[0], 2);
  const { io, printed } = memoryIo();
  fake.closed = false;
  await runShell(["--table", "t", "-e", "get a s --raw"], {
    io: { ...io, outIsTerminal: true },
    open: (options) => new Cluster(fake, options),
  });
  assert.equal(printed.out, "x\ny\n", "a terminal gets a line, which no prompt covers");
});

Deno.test("standard input is no file where it holds the commands", async () => {
  const [status, , err] = await runScript(openTable(), utf8("import -\n"));
  assert.equal(status, 1);
  assert.match(err, /Standard input is used for the commands: pass them with -e/);
});

Deno.test("a character that only looks right is named", async () => {
  const said = async (line: string) => (await runOn(openTable(), "--table", "t", "-e", line))[2];
  assert.match(await said("set a s \u201cx y\u201d"), /"\u201d" \(U\+201D\) only looks like "/);
  assert.match(await said("get a s \u2013json"), /"\u2013" \(U\+2013\) only looks like -/);
});

Deno.test("no character of a value has a meaning for a terminal, in JSON neither", async () => {
  const [, out] = await runOn(
    openTable(),
    "--table",
    "t",
    "-e",
    "set a s 'x\\xc2\\x9b1m'; get a s; get a s -j",
  );
  assert.equal(out, 'OK\n"x\\xc2\\x9b1m"\n"x\\u009b1m"\n');
});

Deno.test("a cluster is told its own login, and never that of another one", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-clusters-" });
  try {
    Deno.writeTextFileSync(`${dir}/password`, "east's secret\n");
    const lines = ["west w1:1", `east e1:1 user=ada password-file=${dir}/password`];
    Deno.writeTextFileSync(`${dir}/clusters`, lines.join("\n"));
    const logins = async (...args: string[]) => {
      const told: string[] = [];
      const { io } = memoryIo();
      await runShell([`--clusters=${dir}/clusters`, ...args], {
        io,
        open(options) {
          told.push(`${options.meta} ${options.auth?.user} ${options.auth?.password}`);
          const fake = new FakeCluster();
          fake.fault = ({ name }) => name === "put_user" ? { answer: {} } : undefined;
          return new Cluster(fake, options);
        },
      });
      return told;
    };
    const east = "e1:1 ada east's secret";
    assert.deepEqual(await logins("--meta=east", "-e", "cc west"), [
      east,
      "w1:1 undefined undefined",
    ]);
    Deno.writeTextFileSync(`${dir}/own`, "own secret");
    const own = ["--user=bob", `--password-file=${dir}/own`];
    assert.deepEqual(await logins("--meta=west", ...own, "-e", "cc east"), [
      "w1:1 bob own secret",
      east,
    ]);
    assert.deepEqual(await logins("--meta=east", ...own, "-e", "version"), ["e1:1 bob own secret"]);
    // Who changes his password goes on with it, and only he.
    Deno.writeTextFileSync(`${dir}/new`, "new secret");
    const change =
      `set_password ada --password_file ${dir}/new; set_password bob --password_file ${dir}/new`;
    assert.deepEqual(await logins("--meta=west", ...own, "-e", `${change}; cc east; cc west`), [
      "w1:1 bob own secret",
      "w1:1 bob new secret",
      east,
      "w1:1 bob new secret",
    ]);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});
