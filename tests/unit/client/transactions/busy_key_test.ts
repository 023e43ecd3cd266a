// Transactions that write to one busy hash key.

import assert from "node:assert/strict";
import { openProgram } from "../../../sim/together/users.ts";
import { text, withSimulatedCluster } from "./simulated_cluster.ts";

const DELIVERIES = 48;

for (const clientCount of [1, 8]) {
  Deno.test(`A callback whose reads hold runs once beside a busy hash key, with ${clientCount} clients`, () =>
    withSimulatedCluster(async ({ cluster, client }) => {
      const clients = Array.from(
        { length: clientCount },
        (_, i) => openProgram(cluster.env, `app${i}:1`, 60_000),
      );
      let runs = 0;
      await Promise.all(
        Array.from(
          { length: DELIVERIES },
          (_, id) =>
            clients[id % clientCount].transact(async (transaction) => {
              runs++;
              const [messages, inboxes] = [transaction.table("a"), transaction.table("b")];
              if (await messages.get(`message ${id}`, "") !== undefined) {
                return;
              }
              messages.set(`message ${id}`, "", "hello");
              inboxes.set("inbox ada", `${id}`, "");
              inboxes.incr("unread ada", "");
            }),
        ),
      );
      assert.equal(runs, DELIVERIES);
      assert.equal(text(await client.table("b").get("unread ada", "")), `${DELIVERIES}`);
      assert.equal(await client.table("b").sortKeyCount("inbox ada"), DELIVERIES);
    }));
}
