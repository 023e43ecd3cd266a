// A transaction that is typed in the shell a command at a time. docs/develop/transactions.md.

import assert from "node:assert/strict";
import { openCluster } from "../../src/client/mod.ts";
import { memoryIo } from "../unit/roles/shell/fake_shell.ts";
import { runShell } from "../../roles/shell/main_shell.ts";
import { sharedCluster } from "../support/shared_cluster.ts";

const withSharedCluster = sharedCluster({ replicas: 1 });

Deno.test("What is typed between begin and commit happens at one moment, or not at all", () =>
  withSharedCluster(async (cluster) => {
    for (const table of ["accounts", "journal"]) await cluster.createTable(table, 4, 1);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    const accounts = client.table("accounts");
    await accounts.set("ada", "balance", "30");
    const type = async (script: string, meanwhile?: () => Promise<void>) => {
      const { io, printed } = memoryIo();
      const meta = cluster.metas[0]!;
      const status = await runShell(["--meta", meta, "-e", script], {
        io,
        // Another user may be quicker than the commit.
        open: (options) => {
          const opened = openCluster(options);
          if (meanwhile === undefined) return opened;
          const write = opened.write.bind(opened);
          opened.write = async (...args) => {
            await meanwhile();
            await write(...args);
          };
          return opened;
        },
      });
      return { status, ...printed };
    };
    const text = async (table: string, hash: string, sort: string) => {
      const value = await client.table(table).get(hash, sort);
      return value === undefined ? undefined : new TextDecoder().decode(value);
    };

    const transfer =
      "begin; use accounts; get ada balance; get bob balance; incr ada balance -10; get ada balance; " +
      "set bob balance 10; get bob balance; set --table journal today 1 'ada -> bob: 10'";
    const done = await type(`${transfer}; commit; get ada balance`);
    assert.deepEqual(done, {
      // One row did not exist.
      status: 1,
      out: 'OK\nOK, using "accounts"\n"30"\nNot found\nOK\n"20"\nOK\n"10"\nOK\nOK\n"20"\n',
      err: "",
    });
    assert.equal(await text("journal", "today", "1"), "ada -> bob: 10");

    const late = await type(
      "begin; use accounts; get ada balance; set ada balance 0; commit",
      () => accounts.set("ada", "balance", "25"),
    );
    assert.equal(late.status, 1);
    assert.match(late.err, /CONFLICT/);
    assert.equal(await text("accounts", "ada", "balance"), "25");

    for (const end of ["", "; rollback", "; exit"]) {
      const left = await type(`begin; use accounts; set ada balance 0${end}`);
      assert.equal(left.status, end === "; rollback" ? 0 : 1, end);
      assert.equal(/not committed: none/.test(left.err), end !== "; rollback", end);
    }
    assert.equal(await text("accounts", "ada", "balance"), "25");
  }));

Deno.test("A transaction refuses what it cannot take, and a script does not commit the rest", () =>
  withSharedCluster(async (cluster) => {
    await cluster.createTable("t", 1, 1);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    const refused = {
      "multi_set h s v": /A transaction supports only get, set, del, incr/,
      "drop t": /A transaction supports only /,
      "cc 127.0.0.1:1": /A transaction supports only /,
      begin: /A transaction is already open/,
      "incr h n much": /expected a whole number/,
      "set h s v --zstd": /--zstd is not supported in a transaction/,
    };
    for (const [line, problem] of Object.entries(refused)) {
      const { io, printed } = memoryIo();
      const script = `use t; begin; set h a 1; ${line}; set h b 1; commit`;
      const flags = ["--meta", cluster.metas[0]!, "--keep-going", "--yes", "-e", script];
      assert.notEqual(await runShell(flags, { io }), 0, line);
      assert.match(printed.err, problem, line);
      assert.match(printed.err, /not committed/, line);
      assert.equal(await client.table("t").get("h", "a"), undefined, line);
    }
    const { io, printed } = memoryIo();
    assert.notEqual(await runShell(["--meta", cluster.metas[0]!, "-e", "commit"], { io }), 0);
    assert.match(printed.err, /No transaction is open/);
  }));
