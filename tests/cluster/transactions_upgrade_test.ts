// Transactions over several partitions while servers are upgraded from the release before, which knows no locks, and after a way
// back to it with locks on the disks. Rules: docs/develop/transactions.md, "Other features".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster, StoreError } from "../../src/client/mod.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { OWN_VERSION } from "../../src/schema/cluster_version.ts";
import {
  PREVIOUS,
  RELEASES,
  releasesMissing,
  ROOT,
  Server,
  withPrevious,
} from "../support/previous_version.ts";
import { partOf, put, SlowTransaction } from "../support/slow_transaction.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const TABLES = ["home", "party"];

async function isWhole({ admin }: Cluster): Promise<boolean> {
  const all = await Promise.all(TABLES.map((table) => admin.tableConfig(table)));
  return all.every(({ partitions: [one] }) => one!.primary !== "" && one!.secondaries.length === 1);
}

async function allRows(client: Cluster): Promise<string[]> {
  const found: string[] = [];
  for await (const { hashKey, sortKey, value } of client.table("party").fullScan()) {
    found.push([hashKey, sortKey, value].map((one) => fromUtf8(one)).join(" "));
  }
  return found.sort();
}

Deno.test(
  "Transactions begin when the last server knows locks, and an earlier one shows none",
  needs("git", releasesMissing),
  async () => {
    await withPrevious(async (dir, old) => {
      const meta = new Server("meta", "m1", dir);
      const replicas = [1, 2].map((n) => new Server("replica", `r${n}`, dir));
      const flags = () => [`--meta=${meta.address}`];
      const startAll = async (program: string) => {
        await meta.start(program, []);
        await Promise.all(replicas.map((one) => one.start(program, flags())));
      };
      let client: Cluster | undefined;
      const rpc = new TcpRpcClient({ identity: { cluster: "upgrade", node: "", role: "client" } });
      try {
        await startAll(old);
        const own = client = openCluster({ meta: [meta.address], timeoutMs: 20_000 });
        const areAlive = async () =>
          (await own.admin.listNodes()).filter((n) => n.alive).length === 2;
        await waitFor(areAlive);
        for (const table of TABLES) {
          await own.admin.createTable(table, { partitionCount: 1, replicaCount: 2 });
        }
        const wait = async () => await waitFor("whole", () => isWhole(own).catch(() => false));
        await wait();
        const changes = [{ put: "s", value: "1" }];
        const write = () => own.write(TABLES.map((table) => ({ table, hashKey: "a", changes })));
        for (const server of replicas) {
          const error = await write().then(() => undefined, (error) => error);
          assert.ok(error instanceof StoreError, "it was taken");
          assert.equal(error.outcome, "not done");
          assert.equal(error.codeName, "OPERATION_DISABLED");
          assert.deepEqual(await allRows(own), []);
          await server.stop();
          await server.start(ROOT, flags());
          await wait();
        }
        await write();
        const version = async () => (await own.admin.tableConfig("home")).clusterVersion;
        assert.equal(await version(), undefined);
        await meta.stop();
        await meta.start(ROOT, []);
        await waitFor("a cluster version", async () => await version() === OWN_VERSION);
        await write();
        // Back, with a lock on the disks.
        const transaction = await SlowTransaction.begin(own, rpc);
        await transaction.lock(own, "party", [partOf("k", [put("s", "locked")])]);
        await Promise.all([meta, ...replicas].map((server) => server.kill()));
        await startAll(old);
        await wait();
        assert.deepEqual(await allRows(own), ["a s 1"]);
        await own.table("party").set("k", "s", "later");
        await Promise.all([...replicas, meta].map((server) => server.stop()));
        await startAll(ROOT);
        await wait();
        assert.deepEqual(await allRows(own), ["a s 1", "k s later"]);
        await write();
      } finally {
        await client?.close();
        await rpc.close();
        for (const server of [...replicas, meta]) await server.stop().catch(() => server.kill());
      }
    }, RELEASES[1]);
  },
);

Deno.test(
  "Large transactions begin when the last server is upgraded, and small ones work throughout",
  needs("git", releasesMissing),
  async () => {
    await withPrevious(async (dir, old) => {
      const meta = new Server("meta", "m1", dir);
      const replicas = [1, 2].map((n) => new Server("replica", `r${n}`, dir));
      const flagsOf = (server: Server) => server === meta ? [] : [`--meta=${meta.address}`];
      try {
        await meta.start(old, []);
        await Promise.all(replicas.map((one) => one.start(old, flagsOf(one))));
        await using client = openCluster({ meta: [meta.address], timeoutMs: 20_000 });
        await waitFor(async () =>
          (await client.admin.listNodes()).filter((n) => n.alive).length === 2
        );
        for (const table of TABLES) {
          await client.admin.createTable(table, { partitionCount: 1, replicaCount: 2 });
        }
        const write = (count: number) =>
          client.write(Array.from({ length: count }, (_, i) => {
            return { table: TABLES[i % 2]!, hashKey: `k${i}`, changes: [{ incr: "s" }] };
          }));
        for (const server of [replicas[0]!, meta, replicas[1]!]) {
          await waitFor("whole", () => isWhole(client).catch(() => false));
          await write(4);
          await assert.rejects(write(400), { outcome: "not done" });
          await server.stop();
          await server.start(ROOT, flagsOf(server));
        }
        const version = async () => (await client.admin.tableConfig("home")).clusterVersion;
        await waitFor("the new version", async () => await version() === OWN_VERSION);
        await waitFor("whole", () => isWhole(client).catch(() => false));
        await write(400);
        const rows = await allRows(client);
        assert.deepEqual([rows.length, rows.filter((row) => !row.endsWith(" 1"))], [200, [
          "k1 s 4",
          "k3 s 4",
        ]]);
      } finally {
        for (const server of [...replicas, meta]) await server.stop().catch(() => server.kill());
      }
    }, RELEASES[3]);
  },
);

/** Kills both servers with a lock in one and the commit record in the other. @returns The value that the row must get. */
async function leaveCommitOpen(client, rpc, home: Server, party: Server, hashKey: string) {
  const transaction = await SlowTransaction.begin(client, rpc);
  await transaction.lock(client, "party", [partOf(hashKey, [put("s", "committed")])]);
  await party.kill();
  const isCommitted = await transaction.commit();
  await home.kill();
  return isCommitted ? "committed" : undefined;
}

Deno.test(
  "A committed transaction that is still open is settled after an upgrade and after a rollback",
  needs("git", releasesMissing),
  async () => {
    await withPrevious(async (dir, old) => {
      const meta = new Server("meta", "m1", dir);
      // A new meta leader waits for a majority of the servers, which the third one completes.
      const tables = [...TABLES, "spare"];
      const [home, party, spare] = tables.map((table) => new Server("replica", table, dir));
      const start = (server: Server, program: string) =>
        server.start(program, [
          server === meta ? "--alive-percent-min=0" : `--meta=${meta.address}`,
        ]);
      const rpc = new TcpRpcClient({ identity: { cluster: "upgrade", node: "", role: "client" } });
      try {
        await start(meta, old);
        await using client = openCluster({ meta: [meta.address], timeoutMs: 20_000 });
        for (const [i, server] of [home, party, spare].entries()) {
          await start(server, old);
          await waitFor(async () => (await client.admin.listNodes()).length > i);
          await client.admin.createTable(tables[i], { partitionCount: 1, replicaCount: 1 });
          const { partitions } = await client.admin.tableConfig(tables[i]);
          assert.equal(partitions[0].primary, server.address);
        }
        const table = client.table("party");
        const leaveOpen = (hashKey: string) => leaveCommitOpen(client, rpc, home, party, hashKey);
        const read = async (hashKey: string) => {
          const value = await table.get(hashKey, "s");
          return value ? fromUtf8(value) : undefined;
        };
        const replaceMeta = async (program: string) => {
          await meta.stop();
          await start(meta, program);
        };

        const first = await leaveOpen("upgrade");
        await replaceMeta(ROOT);
        await spare.stop();
        await Promise.all([home, party, spare].map((server) => start(server, ROOT)));
        assert.equal(await read("upgrade"), first);
        await client.table("home").set("a", "s", "");
        await waitFor("the new version", async () => {
          const { clusterVersion } = await client.admin.tableConfig("party");
          return clusterVersion === OWN_VERSION;
        });
        // A server that starts now gets that version before it serves.
        await party.stop();
        await start(party, ROOT);
        await table.set("a", "s", "");

        const second = await leaveOpen("rollback");
        await replaceMeta(old);
        // A server that is rolled back too early refuses writes, because it would overlook the lock.
        await start(party, old);
        await waitFor("a primary", () => read("upgrade").then(() => true, () => false));
        await assert.rejects(table.set("rollback", "s", "lost", { timeoutMs: 500 }));
        await party.kill();
        for (const [i, server] of [home, party].entries()) {
          await start(server, ROOT);
          await client.table(TABLES[i]).set("a", "s", "converts the entries");
          await server.kill();
        }
        await Promise.all([home, party].map((server) => start(server, old)));
        assert.equal(await read("rollback"), second);
      } finally {
        await rpc.close();
        for (const server of [home, party, spare, meta]) {
          await server.stop().catch(() => server.kill());
        }
      }
    }, PREVIOUS);
  },
);
