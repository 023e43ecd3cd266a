// A leader that hangs while its session in a real ZooKeeper goes on, and a ZooKeeper whose sessions are too long to
// replace one in time. docs/internals/meta.md, "ZooKeeper".

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { promiseOf } from "../../../src/coordination/leader_watch.ts";
import { ZooKeeperCoordinator } from "../../../src/coordination/zookeeper.ts";
import { ZkClient } from "../../../src/coordination/zookeeper_client.ts";
import { TestZooKeeper } from "../../support/zookeeper.ts";
import { elected } from "../../conformance/coordinator_suite.ts";
import { needs } from "../../support/requirements.ts";

Deno.test(
  "ZooKeeperCoordinator replaces a leader that hangs before its session ends",
  needs("zookeeper"),
  async () => {
    const server = await TestZooKeeper.start();
    const [host, port] = server.address.split(":");
    // The library keeps the session of this one alive for as long as it is connected.
    const hanging = new ZkClient({
      servers: [{ host: host!, port: Number(port) }],
      sessionMs: 30_000,
      onConnected: () => {},
      onDisconnected: () => {},
      onEnd: () => {},
    });
    for (const path of ["/r", "/r/lock"]) await hanging.create(path, utf8(""), false);
    const place = await hanging.create("/r/lock/candidate-", utf8("h:1"), true);
    await hanging.multi([promiseOf("/r/lock", place, 300)]);
    const address = `zookeeper://${server.address}/r`;
    const standby = new ZooKeeperCoordinator({ address, sessionMs: 30_000 });
    assert.ok(await elected(standby) > 0);
    assert.equal(await hanging.exists(place), false);
    await Promise.all([standby.close(), hanging.end("done")]);
    await server.destroy();
  },
);

Deno.test(
  "ZooKeeperCoordinator warns when the store gives longer sessions than leases bear",
  needs("zookeeper"),
  async () => {
    const server = await TestZooKeeper.start({ tickMs: 2000 });
    let store: ZooKeeperCoordinator | undefined;
    const warning = await new Promise<unknown>((resolve) => {
      store = new ZooKeeperCoordinator({
        address: `zookeeper://${server.address}/r`,
        ...{ sessionMs: 2000, sessionMsMax: 3000 },
        log: (level, message, details) => {
          if (level === "warn" && message.includes("tickTime")) resolve(details);
        },
      });
    });
    assert.deepEqual(warning, { sessionMs: 4000, sessionMsMax: 3000 });
    await store!.close();
    await server.destroy();
  },
);
