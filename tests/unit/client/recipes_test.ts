// What an application needs to change its rows: the manual's backfill, paging in both directions, and a feed past a stray row.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { sleep, withSimulatedCluster } from "./transactions/simulated_cluster.ts";

const PAGE = Deno.readTextFileSync(
  new URL("../../../docs/develop/client-typescript.md", import.meta.url),
);

Deno.test("The manual's backfill keeps expiry times and concurrent writes", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    const users = client.table("a", { codec: "json" });
    await users.set("ada", "profile", { name: "Ada" }, { ttl: 600 });
    await users.set("bob", "profile", { name: "Bob" });
    const { expiresAt } = (await users.list("ada")).rows[0];
    await sleep(5000);
    let renaming;
    intercept(({ name }) => {
      if (name !== "transaction_read") return undefined;
      return renaming ??= other.table("a", { codec: "json" }).set("bob", "profile", {
        name: "Rob",
      });
    });
    const [, code] = /## Backfill.*?```js\n(.*?)```/s.exec(PAGE);
    await new (async () => {}).constructor("users", code)(users);
    assert.deepEqual((await users.list("ada")).rows, [
      { sortKey: "profile", value: { name: "Ada", plan: "free" }, expiresAt },
    ]);
    assert.deepEqual(await users.get("bob", "profile"), { name: "Rob", plan: "free" });
    assert.equal(await users.ttl("bob", "profile"), -1);
  }));

Deno.test("list returns the same pages backward as forward, in both orders", () =>
  withSimulatedCluster(async ({ client }) => {
    const table = client.table("a", { codec: "text" });
    await table.multiSet("h", [..."abcdefghi"].map((sortKey) => ({ sortKey, value: "" })));
    for (const [reverse, expected] of [[false, ["bcd", "efg", "h"]], [true, ["hgf", "edc", "b"]]]) {
      const list = (cursor) => table.list("h", { limit: 3, start: "b", end: "i", reverse, cursor });
      const pages = [await list()];
      while (pages.at(-1).cursor !== undefined) pages.push(await list(pages.at(-1).cursor));
      assert.deepEqual(pages.map(({ rows }) => rows.map((row) => row.sortKey).join("")), expected);
      assert.equal(pages[0].previous, undefined);
      for (const i of [1, 2]) assert.deepEqual(await list(pages[i].previous), pages[i - 1]);
    }
  }));

Deno.test("A typed subscription stops at a stray row, unless onDecodeError takes it", () =>
  withSimulatedCluster(async ({ client }) => {
    await client.admin.updateEnvs("a", { set: { "changes.old_value": "true" } });
    await sleep(5000);
    const table = client.table("a", { codec: "json" });
    const options = { name: "index", old: true };
    for await (const _ of table.changes(options)) break;
    await table.raw.set("h", "s", "not JSON");
    await table.set("h", "s", 1);
    await table.set("h", "last", 2);
    for (let restarts = 0; restarts < 2; restarts++) {
      await assert.rejects(Array.fromAsync(table.changes(options)), { codeName: "INVALID_DATA" });
    }
    const seen = [];
    const onDecodeError = (_, { value }) => void seen.push(`undecodable ${fromUtf8(value)}`);
    for await (const change of table.changes({ ...options, onDecodeError })) {
      if (change.kind === "put") seen.push(change.value);
      if (change.sortKey === "last") break;
    }
    assert.deepEqual(seen, ["undecodable not JSON", "undecodable 1", 1, 2]);
  }));
