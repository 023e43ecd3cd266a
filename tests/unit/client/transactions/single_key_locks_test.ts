// The requests with which clients of the previous release lock one hash key while a new meta leader reports no version.

import assert from "node:assert/strict";
import {
  TransactionLock,
  TransactionPrepare,
  TransactionStage,
} from "../../../../src/schema/messages/transaction_rpc.ts";
import { text, withSimulatedCluster } from "./simulated_cluster.ts";

Deno.test("Servers commit transactions of TransactionStage and TransactionPrepare", () =>
  withSimulatedCluster(async ({ cluster: { env: { network } }, client }) => {
    const send = network.send.bind(network);
    const sent = new Set();
    network.send = (from, to, envelope) => {
      if (from !== "client:1" || envelope.rpc !== TransactionLock) return send(from, to, envelope);
      const rpc = envelope.body.place === undefined ? TransactionPrepare : TransactionStage;
      sent.add(rpc.name);
      send(from, to, {
        ...envelope,
        rpc,
        body: { ...envelope.body, part: envelope.body.parts[0] },
      });
    };
    const changes = [{ incr: "n" }];
    for (const busy of [false, true]) {
      await client.write([
        { table: "a", hashKey: "x", changes, busy },
        { table: "b", hashKey: "y", changes },
      ]);
    }
    assert.deepEqual([...sent], ["transaction_stage", "transaction_prepare"]);
    assert.equal(text(await client.table("a").get("x", "n")), "2");
    assert.equal(text(await client.table("b").get("y", "n")), "2");
  }));
