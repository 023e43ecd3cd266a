// What the shell tells about rights: before they are taken from a table, and to a user who has few.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { renderTable } from "../../../../roles/shell/render.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn } from "./fake_shell.ts";

const READERS = "replica_access_controller.read_users";
const OWNERS = "replica_access_controller.admin_users";

function openTable(envs: Readonly<Record<string, string>>) {
  const fake = new FakeCluster();
  const table = fake.addTable("t", 1);
  for (const [key, value] of Object.entries(envs)) table.envs.set(key, value);
  return (line: string) => {
    fake.closed = false;
    return runOn(fake, "--table", "t", "-e", line);
  };
}

Deno.test("a table is not opened to every user without a question", async () => {
  for (const clear of ["clear_app_envs -p", "table_env clear"]) {
    const run = openTable({ [READERS]: "lea", a: "1" });
    const line = `${clear} replica_access_controller`;
    const [status, , err] = await run(line);
    assert.equal(status, 2, clear);
    assert.match(
      err,
      /Every user will be able to read and write table "t"\. Remove its permissions\? .*--yes/,
    );
    assert.equal((await run("get_app_envs"))[1].split("\n").length, 3, "nothing was removed");
    assert.equal((await run(`${line} --yes`))[1], "a : 1\n");
    assert.equal((await run(line))[0], 0, "an open table is not opened");
  }
  assert.equal(
    (await openTable({ [OWNERS]: "lea" })("clear_app_envs -p replica_access_controller"))[0],
    0,
  );
});

Deno.test("a change of single variables says when it opens the table", async () => {
  const soon = "The change reaches all servers within a few seconds\n";
  const opened = `Every user can now read and write table "t"\n${soon}`;
  const restricted = () => openTable({ [READERS]: "lea", a: "1" });
  assert.deepEqual(await restricted()(`del_app_envs ${READERS}`), [0, "a : 1\n", opened]);
  assert.equal((await restricted()(`set_app_envs ${READERS} ''`))[2], opened);
  assert.equal((await restricted()(`set_app_envs ${READERS} bo`))[2], soon);
  assert.equal((await restricted()("del_app_envs a"))[2], soon);
});

Deno.test("what users write stays in its cell: no line, column or pair is forged", async () => {
  const forged = `x\n${OWNERS} : eve\t\u202eeve`;
  const cell = `x\\x0a${OWNERS} : eve\\x09\\u202eeve`;
  const run = openTable({ "business.info": forged });
  assert.equal((await run("get_app_envs"))[1], `business.info : ${cell}\n`);
  assert.deepEqual(JSON.parse((await run("get_app_envs --json"))[1]), { "business.info": forged });
  assert.equal(
    renderTable(["name", "info"], [["t", "a\nu  b"], ["v", "c"]]),
    "name  info\nt     a\\x0au  b\nv     c",
  );
});

Deno.test("cluster_info shows a plain user all but what only administrators see", async () => {
  const fake = new FakeCluster();
  fake.fault = ({ name }) =>
    name === "balance" ? { before: Err.ACL_DENY, detail: "administrators" } : undefined;
  const [status, out, err] = await runOn(fake, "-e", "cluster_info");
  assert.equal(status, 0);
  assert.match(out, /^cluster_name +: .*\nmeta_servers +: /);
  assert.doesNotMatch(out, /stddev/);
  assert.match(err, /^Administrators also see/);
});
