// The life of a cluster of real processes: rows survive the crash of a server, its return, and a restart
// of everything; and the onebox commands as people type them.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster, type Table } from "../../src/client/mod.ts";
import { isRunning, pathsOf } from "../../roles/tools/onebox/processes.ts";
import { readState } from "../../roles/tools/onebox/state.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { assertNames } from "../support/errors.ts";
import { MAIN } from "../support/program.ts";

const ROWS = 50;

async function writeRows(table: Table, value: string): Promise<void> {
  const writes = Array.from({ length: ROWS }, (_, i) => table.set(`key ${i}`, "s", value));
  await Promise.all(writes);
}

async function assertRows(table: Table, value: string): Promise<void> {
  const reads = Array.from({ length: ROWS }, (_, i) => table.get(`key ${i}`, "s"));
  for (const found of await Promise.all(reads)) {
    assert.equal(found === undefined ? undefined : fromUtf8(found), value);
  }
}

Deno.test("A cluster keeps its rows through a crash, a return, a restart and a crash of all servers", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.createTable("t", 4, 3);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    try {
      const table = client.table("t");
      await writeRows(table, "first");
      await assertRows(table, "first");
      assert.equal(await table.incr("counter", "s", 2), 2n);

      // Partitions that r1 leads: the others take over, and nothing acknowledged is lost.
      await cluster.kill("r1");
      await assertRows(table, "first");
      await writeRows(table, "second");
      await cluster.waitForExactly(2);
      await cluster.waitForTable("t", 2);
      assert.equal(await table.incr("counter", "s", 2), 4n);

      await cluster.start("r1");
      await cluster.waitForTable("t", 3);
      await assertRows(table, "second");

      await cluster.stopAll();
      assert.deepEqual(cluster.running(), []);
      await cluster.startAll();
      await cluster.waitForNodes(3);
      await cluster.waitForTable("t", 3);
      await assertRows(table, "second");
      assert.equal(await table.incr("counter", "s", 2), 6n);

      await writeRows(table, "third");
      await cluster.killAll();
      await cluster.startAll();
      await cluster.waitForTable("t", 3);
      await assertRows(table, "third");
    } finally {
      await client.close();
    }
  });
});

Deno.test("A cluster that was stopped as a whole leads at the next start as before", async () => {
  // No server is declared dead because its start takes long.
  await withCluster({ settings: { lease: "50s", grace: "55s" } }, async (cluster) => {
    await cluster.createTable("t", 6, 3);
    const leaders = async () => (await cluster.probe.configs("t")).map(({ primary }) => primary);
    const before = await leaders();
    assert.equal(new Set(before).size, 3, "each server leads something");
    await cluster.stopAll();
    await cluster.startAll();
    await cluster.waitForNodes(3);
    await cluster.waitForTable("t", 3);
    assert.deepEqual(await leaders(), before);
  });
});

function oneboxCommand(dir: string, ...args: string[]): Deno.Command {
  return pegasus("onebox", ...args, "--dir", dir);
}

function pegasus(...args: string[]): Deno.Command {
  const permissions = ["read", "write", "net", "env", "sys", "ffi", "run"];
  return new Deno.Command(Deno.execPath(), {
    args: [
      "run",
      "--quiet",
      "--no-prompt",
      ...permissions.map((name) => `--allow-${name}`),
      MAIN,
      ...args,
    ],
    env: { NO_COLOR: "1" },
    stdout: "piped",
    stderr: "piped",
  });
}

async function said(command: Deno.Command) {
  const { code, stdout, stderr } = await command.output();
  const decoder = new TextDecoder();
  return { code, out: decoder.decode(stdout), err: decoder.decode(stderr) };
}

function onebox(dir: string, ...args: string[]) {
  return said(oneboxCommand(dir, ...args));
}

Deno.test("onebox starts, tells its status, kills, starts again, stops and clears", async () => {
  const dir = `${Deno.realPathSync(Deno.makeTempDirSync())}/onebox`;
  try {
    const started = await onebox(dir, "start", "--detach", "--replicas=2", "--port-base=0");
    assert.equal(started.code, 0, started.err);

    const status = await onebox(dir, "status", "--json");
    assert.equal(status.code, 0, status.out + status.err);
    const seen = JSON.parse(status.out);
    assert.deepEqual(
      seen.servers.map((server: { name: string; state: string }) =>
        `${server.name} ${server.state}`
      ),
      ["m1 running", "r1 running", "r2 running"],
    );
    assert.deepEqual(seen.cluster.tables, [{ name: "temp", partitionCount: 8, healthy: 8 }]);

    const again = await onebox(dir, "start", "--detach");
    assert.equal(again.code, 1);
    assert.match(again.err, /A onebox is running in/);
    assert.equal((await onebox(dir, "clear")).code, 1);

    assert.match((await onebox(dir, "kill", "2")).out, /Killed r2/);
    assert.equal((await onebox(dir, "status")).code, 1);
    assert.match((await onebox(dir, "start-one", "2")).out, /Started r2/);

    assert.match((await onebox(dir, "stop")).out, /Stopped m1, r1, r2/);
    const { address } = seen.servers[0];
    const elsewhere = await onebox(dir, "start", "--detach", "--port-base=1000");
    assert.equal(elsewhere.code, 1);
    assertNames(elsewhere.err, "--port-base");
    const repeated = await onebox(dir, "start", "--detach", "--replicas=2", "--port-base=0");
    assert.equal(repeated.code, 0, repeated.err);
    assert.match(
      repeated.out,
      new RegExp(`meta ${address}`),
      "the same command, the same addresses",
    );
    assert.match((await onebox(dir, "stop")).out, /Stopped m1, r1, r2/);
    const cleared = await onebox(dir, "clear");
    assert.equal(cleared.code, 0, cleared.err);
  } finally {
    await onebox(dir, "stop");
    Deno.removeSync(dir.replace(/\/onebox$/, ""), { recursive: true });
  }
});

Deno.test("a onebox goes on with the backups of the one that was cleared in its directory", async () => {
  const dir = `${Deno.realPathSync(Deno.makeTempDirSync())}/onebox`;
  /** Starts one, and says what the shell prints there. */
  const inNew = async (commands: string) => {
    const started = await onebox(dir, "start", "--detach", "--replicas=1", "--port-base=0");
    const meta = /meta (127\.0\.0\.1:\d+)/.exec(started.out)?.[1];
    assert(meta !== undefined, started.err);
    const { code, out, err } = await said(pegasus("shell", "--meta", meta, "-e", commands));
    assert.equal(code, 0, out + err);
    assert.equal((await onebox(dir, "stop")).code, 0);
    const cleared = await onebox(dir, "clear");
    assert(
      cleared.out.includes(`its backups are kept in "${dir}/backup"`),
      cleared.out + cleared.err,
    );
    return out;
  };
  try {
    const first = await inNew("use temp; set h s v; backup_app temp -b local");
    const backup = /^\d{13}$/m.exec(first)![0];
    const second = await inNew(
      "restore_app temp -b local -n old; use old; get h s; backup_app old -b local; ls_backup -b local",
    );
    assert.match(second, /^"v"$/m);
    assert.match(second, new RegExp(`^\\d{13} .* old .*\n${backup} .* temp `, "m"));
  } finally {
    await onebox(dir, "stop");
    Deno.removeSync(dir.replace(/\/onebox$/, ""), { recursive: true });
  }
});

Deno.test("onebox in the foreground keeps its state file and stops everything on SIGINT", async () => {
  const dir = `${Deno.realPathSync(Deno.makeTempDirSync())}/onebox`;
  const foreground = oneboxCommand(dir, "--replicas=1", "--port-base=0").spawn();
  // Its greeting says that it has begun to watch; the cluster serves before that.
  const [head, rest] = foreground.stdout.tee();
  try {
    assert.equal((await head.getReader().read()).done, false, "The onebox has ended");
    assert.equal((await onebox(dir, "status")).code, 0, "The onebox does not serve");
    const running = readState(dir)!.servers;
    // Removed below its feet: without the file no command could find the servers again.
    Deno.removeSync(`${dir}/onebox.json`);
    await waitFor("The state did not come back", () => readState(dir) !== undefined);
    assert.deepEqual(readState(dir)!.servers, running);
    foreground.kill("SIGINT");
    const stdout = new Response(rest).text();
    assert.equal((await foreground.status).code, 0, await stdout);
    for (const { name, pid } of running) {
      assert(!isRunning(pid, pathsOf(dir, name).dataDir), `${name} still runs`);
    }
  } finally {
    await onebox(dir, "stop");
    Deno.removeSync(dir.replace(/\/onebox$/, ""), { recursive: true });
  }
});
