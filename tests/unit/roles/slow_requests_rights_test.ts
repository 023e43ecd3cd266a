// Whose keys slow_requests shows to which users, on every way that leads to it.

import assert from "node:assert/strict";
import { askSlow } from "../../../roles/meta/watch/slow_requests.ts";
import { slowQuery } from "../../../roles/cluster/slow_requests.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import { type Principal, Rank } from "../../../src/schema/access.ts";
import { SlowRequests } from "../../../src/schema/messages/load_rpc.ts";
import { tableOf } from "../../../src/base/ids.ts";
import { type Caller, PARTITIONS, SecuredCluster } from "./secured_cluster.ts";

const MAY_READ: readonly Caller[] = ["reader", "owner", "admin"];
const MAY_NOT: readonly Caller[] = ["plain", "writer"];

Deno.test("Keys and clients are shown to who may read the table, over the network and over HTTP", async () => {
  const cluster = await SecuredCluster.start();
  const { meta, addresses } = cluster;
  /** Tables of which a user is shown a key. */
  const shown = async (client: RpcClient) => {
    const query = slowQuery({ countMax: 1000, all: true });
    const { requests } = await client.call(addresses.replica, SlowRequests, query, 60_000);
    const closed = requests.filter(({ partition }) => partition === PARTITIONS.closed);
    assert(closed.length > 0 && requests.length > closed.length);
    assert(closed.every(({ hashKey, client }) => (hashKey === undefined) === (client === "")));
    const named = requests.filter(({ hashKey }) => hashKey !== undefined);
    return new Set(named.map(({ partition }) => tableOf(partition)));
  };
  const { principal } = meta.book.admit("reader", undefined, "required");
  const users: Record<string, Principal> = {
    reader: principal,
    plain: { name: "plain", rank: Rank.USER, roles: ["role:staff"] },
  };
  const both = new Set([PARTITIONS.shared, PARTITIONS.closed].map(tableOf));
  const shared = new Set([tableOf(PARTITIONS.shared)]);
  try {
    for (const [callers, expected] of [[MAY_READ, both], [MAY_NOT, shared]] as const) {
      for (const caller of callers) {
        assert.deepEqual(await shown(cluster.as(caller)), expected, caller);
        assert.deepEqual(await shown(cluster.acting(caller)), expected, `${caller} by HTTP`);
      }
    }
    const query = { table: "", count: 1000, minMs: 0, all: true };
    for (
      const [name, tables] of [["reader", ["closed", "shared"]], ["plain", ["shared"]]] as const
    ) {
      const via = { ask: meta.ask, client: cluster.as("server") };
      // deno-lint-ignore no-explicit-any
      const answer = await askSlow(via, query, users[name]!) as any;
      const named = answer.requests.filter(({ hash_key: key }: { hash_key: unknown }) =>
        key !== null
      );
      const found = new Set(named.map(({ table }: { table: string }) => table));
      assert.deepEqual([...found].sort(), tables, name);
    }
  } finally {
    await cluster.close();
  }
});
