// Rules for rows from the shell, by flags and as JSON, and values that the original's Java client has compressed.

import assert from "node:assert/strict";
import { readRowRules } from "../../../../src/schema/row_rules.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn } from "./fake_shell.ts";

const VARIABLE = "user_specified_compaction";

function bench() {
  const fake = new FakeCluster();
  const { envs } = fake.addTable("t", 1);
  const run = (text: string) => {
    fake.closed = false;
    return runOn(fake, "-e", `use t; ${text}`);
  };
  return { envs, run };
}

/** The part inside of `params`, as the original writes it. */
const params = (plain: unknown) => JSON.stringify(plain);

Deno.test("add_compaction_operation writes what the original's tool writes, one operation after the other", async () => {
  const { envs, run } = bench();
  const first = "-o delete --hashkey-pattern tmp_ --hashkey-match prefix --sortkey_pattern x";
  const [status, , err] = await run(`add_compaction_operation ${first}`);
  assert.equal(status, 0, err);
  assert.match(err, /run when the table is compacted: manual_compact t/);
  await run("add_compaction_operation -o update-ttl -u from-now -v 60 --start-ttl 0 --stop-ttl 0");
  const text = envs.get(VARIABLE)!;
  assert.equal(typeof readRowRules(text), "object", "servers can read it");
  assert.deepEqual(JSON.parse(text), {
    ops: [
      {
        type: "COT_DELETE",
        params: "",
        rules: [
          {
            type: "FRT_HASHKEY_PATTERN",
            params: params({ pattern: "tmp_", match_type: "SMT_MATCH_PREFIX" }),
          },
          {
            type: "FRT_SORTKEY_PATTERN",
            params: params({ pattern: "x", match_type: "SMT_MATCH_ANYWHERE" }),
          },
        ],
      },
      {
        type: "COT_UPDATE_TTL",
        params: params({ type: "UTOT_FROM_NOW", value: 60 }),
        rules: [{ type: "FRT_TTL_RANGE", params: params({ start_ttl: 0, stop_ttl: 0 }) }],
      },
    ],
  });
});

Deno.test("add_compaction_operation refuses an operation that says less than it seems to", async () => {
  const { envs, run } = bench();
  for (
    const [flags, problem] of [
      ["", /-o delete or -o update-ttl/],
      ["-o delete", /Select rows/],
      ["-o delete -v 5 --hashkey_pattern x", /-u and -v apply only to -o update-ttl/],
      ["-o update-ttl -u from-now --hashkey_pattern x", /requires -u and -v/],
      ["-o delete --hashkey_pattern x --start_ttl 5", /must be given together/],
      ["-o delete --hashkey_pattern x --hashkey_match perfix", /anywhere, prefix, postfix/],
    ] as const
  ) {
    const [status, , err] = await run(`add_compaction_operation ${flags}`);
    assert.equal(status, 2, flags);
    assert.match(err, problem);
  }
  assert.equal(envs.size, 0);
});

Deno.test("set_app_envs takes the rules as they stand in the original's manuals", async () => {
  const { envs, run } = bench();
  const rule = `{"type":"FRT_TTL_RANGE","params":"{\\"start_ttl\\":0,\\"stop_ttl\\":9}"}`;
  const text = `{"ops":[{"type":"COT_DELETE","params":"","rules":[${rule}]}]}`;
  const [status, out] = await run(`set_app_envs ${VARIABLE} ${text}`);
  assert.equal(status, 0);
  assert.equal(envs.get(VARIABLE), text);
  assert.match(out, new RegExp(`${VARIABLE} : \\{"ops"`));
});

Deno.test("--zstd packs and unpacks values; without it they are shown as they are stored", async () => {
  const { run } = bench();
  await run("set h s 'a value' --zstd");
  assert.match((await run("get h s"))[1], /"\(\\xb5\/\\xfd/);
  for (const command of ["get h s", "multi_get h s", "scan h", "full_scan", "multi_get_range h"]) {
    assert.match((await run(`${command} --zstd`))[1], /"a value"/, command);
  }
});

Deno.test("A compaction asks before it applies rules", async () => {
  const fake = new FakeCluster();
  fake.addTable("t", 1);
  fake.fault = ({ name }) => name === "remote_command" ? { answer: { output: "" } } : undefined;
  const compacts = async (line) => {
    fake.closed = false;
    fake.calls.length = 0;
    const [status, , err] = await runOn(fake, "-e", `use t; ${line}`);
    const hasStarted = fake.calls.some(({ request }) => request.command === "compact");
    return status === 0 ? hasStarted : hasStarted || err;
  };
  assert.equal(await compacts("manual_compact t"), true);
  await compacts("add_compaction_operation -o delete --hashkey_pattern tmp_");
  assert.equal(await compacts("remote_command -l a:1 compact 99"), true);
  const remote = ["", " 1", " 1.0"].map((which) => `remote_command -l a:1 compact${which}`);
  for (const line of ["manual_compact t", "manual_compaction start -a t", ...remote]) {
    assert.match(await compacts(line), /has compaction rules.*del_app_envs.*--yes/);
    assert.equal(await compacts(`${line} --yes`), true);
  }
  assert.equal(await compacts("manual_compact t --query"), false);
  assert.equal(await compacts(`del_app_envs ${VARIABLE}; manual_compact t`), true);
});
