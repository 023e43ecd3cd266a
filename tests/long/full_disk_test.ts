// A small disk that is filled by ordinary writes, with default settings. docs/operate/disks.md, "A disk is full".

import assert from "node:assert/strict";
import { inParallel } from "../../src/base/async.ts";
import { Err } from "../../src/base/errors.ts";
import { openCluster } from "../../src/client/mod.ts";
import { fileBytes } from "../support/file_bytes.ts";
import { withCluster } from "../support/harness.ts";
import { needs } from "../support/requirements.ts";
import { smallDiskMissing } from "../support/small_disk.ts";
import { waitFor } from "../support/wait.ts";

const MIB = 1024 * 1024;
const VALUE_BYTES = 60_000;
const randomValue = () => crypto.getRandomValues(new Uint8Array(VALUE_BYTES));

Deno.test(
  "A disk that writes have filled is recovered by deleting rows, with default settings",
  needs(smallDiskMissing),
  () =>
    withCluster({ replicas: 1, smallDisks: { r1: 96 } }, async (cluster) => {
      await cluster.createTable("t", 4, 1);
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
      const table = client.table("t");
      // Writes pause while checkpoints free the logs, and end when the rows themselves fill the disk.
      let count = 0;
      await waitFor("a disk full of rows", async () => {
        try {
          for (;; count++) await table.set(`${count}`, "", randomValue(), { timeoutMs: 1000 });
        } catch (error) {
          return error.code === Err.DISK_INSUFFICIENT && count * VALUE_BYTES > 48 * MIB;
        }
      }, { timeoutMs: 120_000 });
      const keys = Array.from({ length: count }, (_, i) => `${i}`);
      await inParallel(keys.slice(1), 8, (key) => table.del(key, ""));
      const { path } = cluster.smallDisks.get("r1")!;
      await waitFor("free space", () => fileBytes(path, /./) < 40 * MIB);
      await table.set("new", "", randomValue());
      assert.equal(await table.exist("0", ""), true);
    }),
);
