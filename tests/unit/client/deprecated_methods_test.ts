// Methods of `Table` and `Transaction` in the forms that release ed72639b exported.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { waitFor } from "../../support/wait.ts";
import { failure, text, withSimulatedCluster } from "./transactions/simulated_cluster.ts";

const call = (name, ...args) => ({ name, args: args.map(utf8) });

Deno.test("transferStructure copies and moves a key between tables", () =>
  withSimulatedCluster(async ({ client }) => {
    const [a, b] = [client.table("a"), client.table("b")];
    const transfer = async (replaces, removes) =>
      Number(
        (await a.transferStructure(b, { from: utf8("k"), to: utf8("n"), replaces, removes })).value,
      );
    const values = async () => [await a.get("k", ""), await b.get("n", "")].map(text);
    assert.equal(await transfer(false, false), 0);
    await a.set("k", "", "first");
    assert.equal(await transfer(false, false), 1);
    await a.set("k", "", "second");
    assert.equal(await transfer(false, true), 0);
    assert.deepEqual(await values(), ["second", "first"]);
    assert.equal(await transfer(true, true), 1);
    assert.deepEqual(await values(), [undefined, "second"]);
  }));

Deno.test("structurePart with a hash key returns one reply, and refuses outdated routes", () =>
  withSimulatedCluster(async ({ client }) => {
    const table = client.table("a");
    const routes = await table.loadRoutes();
    const run = (...words) => table.structurePart(utf8("k"), call(...words), routes);
    await run("set", "k", "v");
    assert.equal(text((await run("get", "k")).value), "v");
    await client.admin.splitTable("a", "start");
    await waitFor(async () => (await table.loadRoutes(true)).partitionCount === 4);
    assert.equal((await failure(run("del", "k"))).code, Err.PARENT_PARTITION_MISUSED);
    assert.equal(text(await table.get("k", "")), "v");
  }));

Deno.test("A transaction reports its reads and changes, and commits them after end()", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const held = [];
    await client.transact(async (tx) => {
      assert.equal(await tx.readsHold(), true);
      await tx.table("a").get("k", "read");
      if (held.length === 0) await other.table("a").set("k", "read", "changed");
      held.push(await tx.readsHold());
      assert.equal(tx.hasChanges, false);
      tx.table("a").set("k", "written", "v");
      assert.equal(tx.hasChanges, true);
      const [{ table, part }] = tx.parts;
      assert.deepEqual([table.name, part.checks.length, part.changes.length], ["a", 1, 1]);
      tx.end();
      assert.throws(() => tx.table("a").del("k", "written"), { code: Err.CLOSED });
    });
    assert.deepEqual(held, [false, true]);
    assert.equal(text(await client.table("a").get("k", "written")), "v");
  }));
