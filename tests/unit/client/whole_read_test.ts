// A multiGet without a limit returns all rows from one snapshot, also beyond the limits of one response.

import { readWhole } from "../../../src/client/whole_read.ts";
import assert from "node:assert/strict";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { sleep, withSimulatedCluster } from "./transactions/simulated_cluster.ts";

const KEYS = Array.from({ length: 3500 }, (_, i) => `k${1000 + i}`);
const keysOf = ({ rows }) => rows.map(({ sortKey }) => fromUtf8(sortKey));
const fill = (table, value) =>
  table.multiSet("h", KEYS.map((sortKey) => ({ sortKey, value })), { ttl: 900 });

Deno.test("multiGet returns all rows unless the caller sets a limit", () =>
  withSimulatedCluster(async ({ client }) => {
    const table = client.table("a");
    await fill(table, "v");
    const all = await table.multiGet("h", { reverse: true, returnExpireTs: true });
    assert.deepEqual([keysOf(all), all.complete], [KEYS, true]);
    assert.deepEqual(Object.keys(all.rows[0]), ["sortKey", "value", "expiresAt"]);
    const named = [...KEYS.slice(2, -2).reverse(), KEYS[0], KEYS[0]];
    assert.deepEqual(keysOf(await table.multiGet("h", ["absent", ...named])), named);
    const sparse = await table.multiGet("h", { filter: { type: "postfix", pattern: "499" } });
    assert.deepEqual(keysOf(sparse), ["k1499", "k2499", "k3499", "k4499"]);
    const limited = await table.multiGet("h", { countMax: 10 });
    assert.deepEqual([keysOf(limited), limited.complete], [KEYS.slice(0, 10), false]);
  }));

Deno.test("A large multiGet starts again if it loses its snapshot, and keeps its deadline", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    await fill(other.table("a"), "old");
    let scans = 0;
    intercept(({ name }) => {
      if (name !== "scan") return undefined;
      if (++scans === 1) return fill(other.table("a"), "new");
      return scans === 2 ? Err.SCAN_CONTEXT_LOST : undefined;
    });
    const { rows } = await client.table("a").multiGet("h");
    assert.deepEqual(rows.map(({ value }) => fromUtf8(value)), KEYS.map(() => "new"));
    intercept(({ name }) => name === "scan" ? sleep(300) : undefined);
    await assert.rejects(client.table("a").multiGet("h", {}, { timeoutMs: 1000 }), {
      code: Err.TIMEOUT,
    });
  }));

Deno.test("A read without a limit stops at 64 MiB", async () => {
  const row = { sortKey: Uint8Array.of(1), value: new Uint8Array(1_000_000) };
  const read = (count) =>
    readWhole({}, 1, { now: () => 0 }, () => ({ batches: () => Array(count).fill([row]) }));
  assert.equal((await read(60)).length, 60);
  await assert.rejects(read(70), /more than 64 MiB/);
});
