// What RocksDB's own program prints of a replica of Apache Pegasus becomes a set, and a table takes it in.
// docs/migrate/from-apache-pegasus.md, "By files".

import assert from "node:assert/strict";
import { fromUtf8, toHex, utf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { encodeKey } from "../../src/schema/key_format.ts";
import { encodeValue } from "../../src/schema/value_format.ts";
import { makeStore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { MAIN } from "../support/program.ts";

const ROWS = 300;
const hex = (bytes: Uint8Array) => `0x${toHex(bytes).toUpperCase()}`;

/** One replica: the row without a key is the original's own. */
function dumpOf(replica: number): string {
  const lines = ["0x : 0x"];
  for (let i = replica; i < ROWS; i += 3) {
    const key = encodeKey(utf8(`user${i}`), utf8("name"));
    lines.push(
      `${hex(key)} : ${hex(encodeValue(utf8(`value ${i}`), 0, 1_700_000_000_000_000, 2))}`,
    );
  }
  return `${lines.join("\n")}\n`;
}

Deno.test("Rows that ldb printed of three replicas are loaded into a table", async () => {
  const { settings, dir } = makeStore();
  try {
    await withCluster({ replicas: 3, settings }, async (cluster) => {
      await cluster.createTable("orders", 4, 3);
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
      const rows = `${cluster.dir}/rows`;
      Deno.mkdirSync(rows);
      for (const replica of [0, 1, 2]) {
        Deno.writeTextFileSync(`${rows}/${replica}.txt`, dumpOf(replica));
      }
      const set = `${dir}/objects/bulk/orders`;
      Deno.mkdirSync(`${dir}/objects/bulk`);
      const { success, stderr } = await new Deno.Command(Deno.execPath(), {
        args: ["run", "-A", "--quiet", MAIN, "bulk", "make"]
          .concat(["--input", rows, "--output", set, "--partitions", "4"]),
      }).output();
      assert.ok(success, fromUtf8(stderr));
      await client.admin.bulkLoad("orders", "start", { store: "here", folder: "orders" });
      const isLoaded = async () => {
        const { state, detail } = await client.admin.bulkLoad("orders", "query");
        assert.notEqual(state, "failed", detail);
        return state === "succeeded";
      };
      await waitFor("the load ends", isLoaded, { timeoutMs: 90_000 });
      const table = client.table("orders");
      assert.equal(await table.fullScan().count(), ROWS);
      assert.equal(fromUtf8((await table.get("user17", "name"))!), "value 17");
    });
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});
