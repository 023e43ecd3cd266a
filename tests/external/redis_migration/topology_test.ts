// `pegasus migrate` while the role, the replication link or the slots of its source change.

import assert from "node:assert/strict";
import { reservePort } from "../../support/ports.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";
import { setUp } from "./support.ts";

const HEARTBEATS = ["--repl-ping-replica-period", "1"];
const NO_HEARTBEATS = ["--repl-ping-replica-period", "3600"];

Deno.test(
  "migrate: FAILOVER and WAIT do not take it for a replica",
  needs("redis", "redis8", "valkey"),
  async () => {
    await using test = await setUp("redis");
    for (const program of ["redis", "redis8", "valkey"]) {
      const primary = await test.start(NO_HEARTBEATS, program);
      const migration = test.migrate(primary.address, "--replace");
      await migration.reach("ready");
      // Without a write, the source stays at offset 0.
      if (program === "redis8") {
        assert.deepEqual(
          await primary.client.all(["SET a 1", "WAIT 1 1500"]),
          ["OK", "0"],
        );
      }
      const { client: replica } = await test.start([
        ...HEARTBEATS,
        "--replicaof",
        "127.0.0.1",
        `${primary.port}`,
      ], program);
      await replica.until("INFO", /master_link_status:up/);
      await primary.client.one("FAILOVER");
      await replica.until(`SET after ${program}`, /^OK/);
      await test.target.until("GET after", new RegExp(`^${program}$`));
      migration.signal("SIGTERM");
      await migration.exit(143);
    }
  },
);

Deno.test(
  "migrate: it stops when its reads reach a server with another history",
  needs("redis"),
  async () => {
    await using test = await setUp("redis", ["--enable-debug-command", "yes"]);
    await test.source.one("SET", "kept", 1);
    const migration = test.migrate(undefined, "--replace");
    await migration.reach("ready");
    await test.source.one("DEBUG", "CHANGE-REPL-ID");
    assert.match(await migration.exit(1), /has restarted/);
    assert.equal(await test.target.one("GET", "kept"), "1");
  },
);

Deno.test("migrate: it does not delay the shutdown of its source", needs("redis"), async () => {
  await using test = await setUp("redis", ["--shutdown-timeout", "3600"]);
  const migration = test.migrate();
  await migration.reach("ready");
  const shutdown = assert.rejects(test.source.all(["SET last 1", "SHUTDOWN"]));
  await migration.reach("connect");
  await shutdown;
  assert.equal(await test.target.one("GET", "last"), "1");
});

Deno.test(
  "migrate: it finishes with a replica only if that is current",
  needs("redis"),
  async () => {
    await using test = await setUp("redis", NO_HEARTBEATS);
    const { source: primary, target, migrate } = test;
    const { address, client: replica } = await test.start([
      "--replicaof",
      "127.0.0.1",
      `${test.redis.port}`,
    ]);
    await replica.until("INFO", /master_link_status:up/);
    const silent = migrate(address, "--finish");
    await silent.reach("finish");
    await waitFor(() =>
      silent.of("progress").filter(({ phase }) => phase === "finish").length >= 3
    );
    await replica.one("CONFIG", "SET", "masterauth", "outdated");
    await primary.all(["CLIENT KILL TYPE replica", "SET late 1"]);
    assert.match(await silent.exit(1), /to its primary is down/);

    await replica.one("CONFIG", "SET", "masterauth", "", "replica-read-only", "no");
    await replica.until("INFO", /master_link_status:up/);
    const writable = migrate(address);
    await writable.reach("ready");
    await replica.all(["SET local 1", "DEL late"]);
    await primary.one("CONFIG", "SET", "repl-ping-replica-period", 1);
    writable.signal("SIGUSR2");
    await writable.exit(0);
    assert.deepEqual(await target.scan("SCAN"), ["local"]);

    await replica.all(["RENAME local late", "CONFIG SET replica-read-only yes"]);
    const detached = migrate(address, "--replace");
    await detached.reach("ready");
    await replica.one("REPLICAOF", "NO", "ONE");
    assert.match(await detached.exit(1), /from replica to primary/);
    await migrate(address, "--finish").exit(0);
    assert.deepEqual(await target.scan("SCAN"), ["late"]);
  },
);

Deno.test(
  "migrate: it follows a cluster replica, and stops when a slot moves",
  needs("redis"),
  async () => {
    await using test = await setUp("redis");
    const [a, b, replica] = await Promise.all([0, 1, 2].map(async () => {
      const bus = reservePort();
      const node = await test.start([
        ...HEARTBEATS,
        "--cluster-enabled",
        "yes",
        "--cluster-port",
        `${bus}`,
      ]);
      return { ...node, bus, id: await node.client.one("CLUSTER", "MYID") };
    }));
    // The slot of "b" is 3300, which is the first of its primary.
    await a.client.all(["CLUSTER SET-CONFIG-EPOCH 1", "CLUSTER ADDSLOTSRANGE 3300 16383"]);
    await b.client.all(["CLUSTER SET-CONFIG-EPOCH 2", "CLUSTER ADDSLOTSRANGE 0 3299"]);
    for (const [one, other] of [[a, b], [replica, a], [replica, b]]) {
      await one.client.one("CLUSTER", "MEET", "127.0.0.1", other.port, other.bus);
    }
    await replica.client.until(`CLUSTER REPLICATE ${b.id}`, /^OK/);
    await replica.client.until("INFO", /master_link_status:up/);
    for (const { client } of [a, b, replica]) await client.until("CLUSTER INFO", /state:ok/);
    await a.client.all(["SET a 1", "SET b 2"]);
    await b.client.one("SET", "f", 3);
    const migrations = [a, replica].map(({ address }) => test.migrate(address));
    for (const one of migrations) await one.reach("ready");
    assert.ok(migrations[0].of("note").some(({ message }) => message.includes(b.address)));
    await b.client.one("CLUSTER", "SETSLOT", 3300, "IMPORTING", a.id);
    await a.client.all([
      `CLUSTER SETSLOT 3300 MIGRATING ${b.id}`,
      `MIGRATE 127.0.0.1 ${b.port} b 0 60000`,
    ]);
    for (const one of migrations) assert.match(await one.exit(1), /slots .* have changed/);
    for (const { client } of [b, a]) await client.one("CLUSTER", "SETSLOT", 3300, "NODE", b.id);
    await replica.client.until("CLUSTER NODES", / 0-3300/);
    assert.match(await test.migrate(replica.address).exit(1), /slots .* have changed/);
    await Promise.all(
      [a, replica].map(({ address }) => test.migrate(address, "--replace", "--finish").exit(0)),
    );
    assert.deepEqual((await test.target.scan("SCAN")).sort(), ["a", "b", "f"]);

    // The slot of "a" moves to a primary whose migration has already finished.
    const finish = ({ address }) => test.migrate(address, "--replace", "--finish");
    await finish(replica).exit(0);
    await b.client.one("CLUSTER", "SETSLOT", 15495, "IMPORTING", a.id);
    await a.client.all([
      "SET a 4",
      `CLUSTER SETSLOT 15495 MIGRATING ${b.id}`,
      `MIGRATE 127.0.0.1 ${b.port} a 0 60000`,
    ]);
    for (const { client } of [b, a]) await client.one("CLUSTER", "SETSLOT", 15495, "NODE", b.id);
    const last = finish(a);
    await last.exit(3);
    assert.deepEqual((await test.target.scan("SCAN")).filter((key) => key.length > 1), []);
    assert.deepEqual(last.of("failed").map(({ what }) => what), [`1 slot of ${b.address}`]);
    await finish(b).exit(0);
    assert.equal(await test.target.one("GET", "a"), "4");
    assert.deepEqual((await test.target.scan("SCAN")).sort(), ["a", "b", "f"]);
  },
);
