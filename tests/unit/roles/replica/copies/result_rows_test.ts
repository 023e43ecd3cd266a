// Result rows on real servers: they reach a learner with its image, and answer retries after a failover.

import assert from "node:assert/strict";
import { EMPTY, equalBytes, utf8 } from "../../../../../src/base/bytes.ts";
import { CheckAndSet, OpenSession } from "../../../../../src/schema/messages/client_rpc.ts";
import { threadMemory } from "../../../../../src/runtime/thread_memory.ts";
import { waitFor } from "../../../../support/wait.ts";
import { P, withCluster } from "../group_fixture.ts";

for (const copied of ["files", "rows"]) {
  Deno.test(`A replica that was copied as ${copied} returns the first results of retried conditional writes`, () =>
    withCluster(2, async (cluster) => {
      const { client, addresses, meta } = cluster;
      await cluster.assign();
      await cluster.put(0, "k", "x".repeat(800_000));
      const { decree: session } = await client.call(
        addresses[0],
        OpenSession,
        { partition: P },
        30_000,
      );
      const swap = async (server, sequence) => {
        const head = { partition: P, session, sequence, answeredBelow: 0, follows: 0 };
        const check = {
          checkSortKey: EMPTY,
          checkType: 0,
          checkOperand: EMPTY,
          returnCheckValue: true,
        };
        const set = {
          setSortKey: EMPTY,
          setValue: new Uint8Array(800_000).fill(sequence),
          expireTs: 0,
        };
        const request = { ...head, hashKey: utf8("k"), ...check, ...set };
        return (await client.call(addresses[server], CheckAndSet, request, 30_000)).result.slice();
      };
      const first = [];
      for (let i = 1; i <= 6; i++) first.push(await swap(0, i));
      await waitFor("the account", () => threadMemory.accounts.sessions.usedBytes > 800_000);
      for (let i = 0; i < 20; i++) await cluster.put(0, "other", "evicts the cached mutations");
      // As if the log had been collected, so that the learner needs an image.
      const driver = cluster.nodes[0].inbox.drivers.get(P);
      Object.defineProperty(driver.store, "ownFirstDecree", { value: Infinity });
      if (copied === "rows") driver.store.newSnapshotDir = undefined;
      driver.deliver({ kind: "checkpointDue" });
      await waitFor("the checkpoint", () => driver.core.durable > 0);
      await cluster.add(1);
      await cluster.stop(0);
      meta.drop(addresses[0]);
      await waitFor("the failover", () => {
        if (meta.config.primary === "") {
          meta.propose(addresses[1], "UPGRADE_TO_PRIMARY", addresses[1]);
        }
        return cluster.core(1).readable;
      });
      for (let i = 1; i <= 6; i++) assert(equalBytes(await swap(1, i), first[i - 1]));
    }));
}
