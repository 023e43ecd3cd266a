// What the proxy remembers of a cluster: routes put together of answers that tell only changes, and that stand when the
// cluster is away.

import assert from "node:assert/strict";
import { ClusterBehind, merge } from "../../../../roles/proxy/cluster_behind.ts";
import { Proxy, serveProxy, usersOf } from "../../../../roles/proxy/main_proxy.ts";
import { systemClock } from "../../../../src/base/clock.ts";
import { Err, type StoreError } from "../../../../src/base/errors.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import type { RouteAnswer } from "../../../../src/client/routes/route_map.ts";
import { SILENT } from "../../../../src/observe/logger.ts";
import { ENV_OF_RIGHT, NO_USERS, Rank, roleKey } from "../../../../src/schema/access.ts";
import type { RpcServer } from "../../../../src/rpc/contract.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

function routes(ballots: Record<number, number>, change: number, store = "s"): RouteAnswer {
  const partitions = Object.entries(ballots).map(([index, ballot]) => ({
    partition: partitionId(1, Number(index)),
    ballot,
    primary: `n${ballot}:1`,
    secondaries: [],
    lastDrops: [],
    maxReplicaCount: 1,
    committedHint: 0,
    count: 0,
  }));
  const nodes = partitions.map(({ primary }) => ({
    node: primary,
    shardPorts: [1],
    redisPorts: [],
  }));
  const asOf = { reign: "r", change };
  return {
    store,
    tableId: 1,
    partitionCount: 2,
    isSlotted: false,
    writesGoTo: [],
    otherNamedAt: undefined,
    term: 0,
    revision: 0,
    partitions,
    nodes,
    asOf,
  };
}

const ballotsOf = ({ partitions }: RouteAnswer) => partitions.map(({ ballot }) => ballot);

virtualTest("merge() puts changes into what is known, also if they overtook each other", () => {
  const first = routes({ 0: 1, 1: 1 }, 5);
  const second = merge(first, routes({ 1: 3 }, 9));
  assert.deepEqual([ballotsOf(second), second.asOf?.change], [[1, 3], 9]);
  assert.equal(second.nodes.length, 2);
  const late = merge(second, routes({ 0: 2, 1: 2 }, 7));
  assert.deepEqual([ballotsOf(late), late.asOf?.change], [[2, 3], 9]);
  assert.deepEqual(ballotsOf(merge(second, routes({ 0: 1, 1: 1 }, 1, "other"))), [1, 1]);
});

/** A proxy before one cluster. */
async function open(fake: FakeCluster) {
  const behind = new ClusterBehind("west", ["m1:1"], fake, systemClock, SILENT);
  const proxy = new Proxy({
    clusters: [behind],
    pinned: () => new Map(),
    logger: SILENT,
    now: () => performance.now(),
  });
  await proxy.start();
  return proxy;
}

virtualTest(
  "A proxy asks for what has changed, and answers with what is known while a cluster is away",
  async () => {
    const fake = new FakeCluster();
    const proxy = await open(fake);
    try {
      const ask = { table: "t", indices: [], known: undefined };
      const missing = await proxy.routes(ask).catch((error: StoreError) => error.code);
      assert.equal(missing, Err.APP_NOT_EXIST);
      fake.addTable("t", 4).writesGoTo.push("east");
      await new Promise((resolve) => setTimeout(resolve, 150));
      const found = await proxy.routes(ask);
      assert.deepEqual(
        [found.partitions.length, found.store],
        [4, "store1"],
        "it was made just now",
      );
      assert.deepEqual(found.writesGoTo, [], "its clients wait until they are led there");
      fake.fault = () => ({ before: Err.CONNECT_FAILED });
      assert.equal((await proxy.routes(ask)).partitions.length, 4);
      assert.equal((await proxy.routes({ ...ask, indices: [2] })).partitions.length, 1);
      fake.fault = () => ({ before: Err.APP_NOT_EXIST });
      await assert.rejects(
        proxy.routes(ask),
        { codeName: "APP_NOT_EXIST" },
        "a refusal is an answer",
      );
    } finally {
      proxy.close();
    }
  },
);

virtualTest("usersOf() knows everybody of all clusters, and no administrator", () => {
  const user = (name: string, admin: boolean) => ({
    name,
    admin,
    verifier: undefined,
    createdAt: 1,
    roles: [],
  });
  const west = { ...NO_USERS, users: [user("ada", true)] };
  const east = { ...NO_USERS, users: [user("ada", false), user("app", false)] };
  const found = usersOf([{ access: west }, { access: east }]);
  assert.deepEqual(found.map(({ name, admin }) => [name, admin]), [["ada", false], ["app", false]]);
});

virtualTest(
  "Who administers a cluster may know where its tables are, and so may who has a role there",
  async () => {
    const fake = new FakeCluster();
    fake.addTable("t").envs.set(ENV_OF_RIGHT.read, roleKey("readers"));
    const proxy = await open(fake);
    try {
      const user = { verifier: undefined, createdAt: 1, admin: false, roles: [] };
      const users = [
        { ...user, name: "root", admin: true },
        { ...user, name: "ada", roles: [roleKey("readers")] },
        { ...user, name: "bob" },
      ];
      proxy.clusters[0]!.access = { ...NO_USERS, users };
      const server: Pick<RpcServer, "handle" | "judge"> = { handle: () => {} };
      const facts = { address: () => "p:1", version: "1", startedAt: 1, httpPort: 0 };
      serveProxy(server as RpcServer, proxy, facts);
      // The proxy has let them in as users of its own.
      const refused = users.filter(({ name }) => {
        return server.judge!({ table: "t", right: "any" }, { name, rank: Rank.USER }) !== undefined;
      });
      assert.deepEqual(refused.map(({ name }) => name), ["bob"]);
    } finally {
      proxy.close();
    }
  },
);
