// What meta asks replica servers before a table is shared.

import assert from "node:assert/strict";
import { Err, StoreError } from "../../../../../src/base/errors.ts";
import type { ClusterView } from "../../../../../src/meta/cluster_view.ts";
import type { RpcClient } from "../../../../../src/rpc/contract.ts";
import { OwnServers } from "../../../../../roles/meta/regions/own_servers.ts";

/** Two servers, of which the second answers with what `say` returns. */
function open(say: (nodes: string[]) => StoreError | undefined) {
  const nodes = ["a:1", "b:1"];
  const asked = new Map(nodes.map((node) => [node, 0]));
  const call = (node: string) => {
    asked.set(node, asked.get(node)! + 1);
    const error = node === "b:1" ? say(nodes) : undefined;
    return error === undefined ? Promise.resolve({ streams: [] }) : Promise.reject(error);
  };
  const view = { nodes } as unknown as ClusterView;
  const servers = new OwnServers(view, { call } as unknown as RpcClient, () => Promise.resolve());
  return { servers, asked };
}

const dead = () => new StoreError(Err.CONNECT_FAILED, "refused");

Deno.test("A server that died a moment ago holds no command up for longer than meta counts it", async () => {
  let calls = 0;
  const { servers, asked } = open((nodes) => {
    if (++calls === 3) nodes.pop();
    return dead();
  });
  await servers.checkVersions();
  assert.deepEqual([...asked.values()], [1, 3]);
});

Deno.test("A server that stays silent, or knows no duplication, is named", async () => {
  const { servers } = open(dead);
  await assert.rejects(servers.checkVersions(2), /Server b:1 is not responding: .*refused/);
  const old = open(() => new StoreError(Err.HANDLER_NOT_FOUND, ""));
  await assert.rejects(old.servers.checkVersions(), /b:1 has a version.*upgrade all/);
  assert.equal(old.asked.get("b:1"), 1);
});

Deno.test("A table counts as shipping only when the log holds of all its partitions are stored", async () => {
  const streams = [0, 1].map((partition) => ({
    partition,
    dup: 1,
    isHoldPending: partition === 1,
  }));
  const configs = streams.map(({ partition }) => ({ partition, primary: "a:1" }));
  const view = { partitions: () => configs, address: () => "a:1" } as unknown as ClusterView;
  const client = { call: () => Promise.resolve({ streams }) } as unknown as RpcClient;
  const servers = new OwnServers(view, client, () => Promise.resolve());
  assert.equal(await servers.isShipping(1, 1), false);
  streams[1]!.isHoldPending = false;
  assert.equal(await servers.isShipping(1, 1), true);
});
