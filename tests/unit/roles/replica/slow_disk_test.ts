// Real replica servers on real directories, of which one has a slow disk: a user who asks why writes are slow hears its name.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../../../src/base/bytes.ts";
import type { Files } from "../../../../src/base/files.ts";
import { reasonOf } from "../../../../src/observe/trace/stage.ts";
import { openMetrics } from "../../../../src/observe/metrics.ts";
import { SlowRequests } from "../../../../src/schema/messages/load_rpc.ts";
import { slowQuery } from "../../../../roles/cluster/slow_requests.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { Cluster } from "./group_fixture.ts";

const SYNC_MS = 300;

/** A disk whose shared logs take long to reach it, once `delayMs` is positive. */
function slowFiles(delayMs: () => number): Files {
  const open: Files["open"] = (path, mode) => {
    const file = diskFiles.open(path, mode);
    if (!path.includes("/shared.")) return file;
    return {
      write: (...args) => file.write(...args),
      read: (...args) => file.read(...args),
      size: () => file.size(),
      truncate: (size) => file.truncate(size),
      close: () => file.close(),
      async sync() {
        if (delayMs() > 0) await new Promise((resolve) => setTimeout(resolve, delayMs()));
        await file.sync();
      },
      // All servers share this thread: a log whose disk is slow on average is synced beside it.
      syncNow() {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 25);
        file.syncNow();
      },
    };
  };
  return new Proxy(diskFiles, {
    get: (files, name) => name === "open" ? open : Reflect.get(files, name),
  });
}

Deno.test("A member with a slow disk is named for every write that waited for it", async () => {
  const cluster = new Cluster();
  let delayMs = 0;
  await cluster.meta.start();
  try {
    for (let i = 0; i < 3; i++) {
      cluster.options = { registry: openMetrics() };
      cluster.settings = { traces: { slowRequestMs: SYNC_MS / 2, traceOneIn: 0 } };
      await cluster.start(i, i === 2 ? slowFiles(() => delayMs) : diskFiles);
    }
    await cluster.assign();
    await cluster.add(1);
    await cluster.add(2);
    await cluster.put(0, "before", "quick");
    let found;
    // The disk is the main cause only if its delay exceeds all others together, which a busy machine can add.
    do {
      delayMs = 2 * delayMs + SYNC_MS;
      await cluster.put(0, `slow ${delayMs}`, "value");
      const { requests } = await cluster.client.call(
        cluster.addresses[0]!,
        SlowRequests,
        slowQuery({}),
        60_000,
      );
      found = requests.find(({ hashKey }) =>
        fromUtf8(hashKey ?? new Uint8Array(0)) === `slow ${delayMs}`
      );
      assert(found !== undefined, `Kept are ${requests.map(({ operation }) => operation)}`);
    } while (found.ms >= 2 * delayMs);
    assert.match(reasonOf(found.stages), new RegExp(`for the disk of ${cluster.addresses[2]}$`));
    assert.equal(found.operation, "put");
  } finally {
    await cluster.close();
  }
});
