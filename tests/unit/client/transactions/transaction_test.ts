// What a transaction's callback reads and writes.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { text, withSimulatedCluster } from "./simulated_cluster.ts";

Deno.test("Changing a value that was read in place loses no concurrent update", () =>
  withSimulatedCluster(async ({ client, other }) => {
    await other.table("a").set("h", "n", Uint8Array.of(1));
    let runs = 0;
    await client.transact(async (tx) => {
      const value = (await tx.table("a").get("h", "n"))!;
      if (++runs === 1) await other.table("a").set("h", "n", Uint8Array.of(2));
      value[0]!++;
      tx.table("a").set("h", "n", value);
    });
    assert.deepEqual([...(await other.table("a").get("h", "n"))!], [3]);
  }));

Deno.test("Transactions copy the keys, values and operands that they are given", () =>
  withSimulatedCluster(async ({ client, other }) => {
    const buffer = utf8("1");
    await client.transact(async (tx) => {
      tx.table("a").set(buffer, buffer, buffer);
      buffer.set(utf8("2"));
      (await tx.table("a").get("1", "1"))!.fill(0);
    });
    assert.equal(text(await other.table("a").get("1", "1")), "1");

    buffer.set(utf8("1"));
    const checks = [{ sortKey: buffer, type: "bytes_equal", operand: buffer }] as const;
    const written = client.write([
      { table: "a", hashKey: buffer, checks },
      { table: "b", hashKey: buffer, changes: [{ put: buffer, value: buffer }] },
    ]);
    buffer.set(utf8("2"));
    await written;

    buffer.set(utf8("1"));
    const read = client.read([{ table: "b", hashKey: buffer, sortKeys: [buffer] }]);
    buffer.set(utf8("2"));
    assert.equal(text((await read)[0]![0]), "1");
  }));
