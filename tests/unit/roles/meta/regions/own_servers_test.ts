// What meta asks replica servers before a table is shared.

import assert from "node:assert/strict";
import type { ClusterView } from "../../../../../src/meta/cluster_view.ts";
import type { RpcClient } from "../../../../../src/rpc/contract.ts";
import { OwnServers } from "../../../../../roles/meta/regions/own_servers.ts";

Deno.test("A table counts as shipping only when the log holds of all its partitions are stored", async () => {
  const streams = [0, 1].map((partition) => ({
    partition,
    dup: 1,
    isHoldPending: partition === 1,
  }));
  const configs = streams.map(({ partition }) => ({ partition, primary: "a:1" }));
  const view = { partitions: () => configs, address: () => "a:1" } as unknown as ClusterView;
  const client = { call: () => Promise.resolve({ streams }) } as unknown as RpcClient;
  const servers = new OwnServers(view, client);
  assert.equal(await servers.isShipping(1, 1), false);
  streams[1]!.isHoldPending = false;
  assert.equal(await servers.isShipping(1, 1), true);
});
