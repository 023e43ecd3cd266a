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

Deno.test("the permissions of a table are not cleared without a question", async () => {
  for (const clear of ["clear_app_envs -p", "table_env clear"]) {
    const run = openTable({ [READERS]: "lea", a: "1" });
    const line = `${clear} replica_access_controller`;
    const [status, , err] = await run(line);
    assert.equal(status, 2, clear);
    assert.match(
      err,
      /Only administrators will be able to use table "t"\. Remove its permissions\? .*--yes/,
    );
    assert.equal((await run("get_app_envs"))[1].split("\n").length, 3, "nothing was removed");
    assert.equal((await run(`${line} --yes`))[1], "a : 1\n");
    assert.equal((await run(line))[0], 0, "there are none left");
  }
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
