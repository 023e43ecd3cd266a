// Transactions that are open during an upgrade from the previous release, and during a rollback to it.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { releasesMissing, ROOT, Server, withPrevious } from "../support/previous_version.ts";
import { partOf, put, SlowTransaction } from "../support/slow_transaction.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const TABLES = ["home", "party"];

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

        const second = await leaveOpen("rollback");
        await replaceMeta(old);
        await Promise.all([home, party].map((server) => start(server, old)));
        assert.equal(await read("rollback"), second);
      } finally {
        await rpc.close();
        for (const server of [home, party, spare, meta]) {
          await server.stop().catch(() => server.kill());
        }
      }
    });
  },
);
