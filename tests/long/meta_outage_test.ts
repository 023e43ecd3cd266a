// Ten minutes without a meta leader, with the default timeouts and without retries by the Apache Pegasus client; and a
// server that is cut off from a leader that runs.

import assert from "node:assert/strict";
import { connect, createServer, type Socket } from "node:net";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { encodeKey, partitionIndexOf } from "../../src/schema/key_format.ts";
import { releasesMissing, ROOT, Server, withPrevious } from "../support/previous_version.ts";
import { OriginalTable } from "../support/original_client.ts";
import { reserveAddress } from "../support/ports.ts";
import { waitFor } from "../support/wait.ts";
import { type OutageOptions, serveThroughOutage } from "../support/meta_outage.ts";
import { needs } from "../support/requirements.ts";
import { TestZooKeeper } from "../support/zookeeper.ts";

const OPTIONS: Omit<OutageOptions, "begin" | "end"> = {
  holdMs: 600_000,
  pauseMs: 500,
  withThrift: true,
  settings: {
    ...{ "beacon-interval": "1s", "beacon-timeout": "700ms", "config-sync-interval": "10s" },
    ...{ "lease": "5s", "lease-safety": "250ms", "grace": "6s", "log-level": "info" },
  },
};

Deno.test(
  "clients see no error while the meta server is down for ten minutes",
  needs("kerberos"),
  async () => {
    console.log(
      await serveThroughOutage({
        ...OPTIONS,
        begin: (cluster) => cluster.kill("m1"),
        end: (cluster) => cluster.start("m1"),
      }),
    );
  },
);

Deno.test(
  "clients see no error while ZooKeeper is down for ten minutes",
  needs("zookeeper", "kerberos"),
  async () => {
    const store = await TestZooKeeper.start();
    try {
      console.log(
        await serveThroughOutage({
          ...OPTIONS,
          coordinator: `zookeeper://${store.address}/pegasus/test`,
          // The restarted meta server listens throughout the outage, but cannot load the users.
          async begin(cluster) {
            await store.kill();
            await cluster.kill("m1");
            await cluster.start("m1");
          },
          end: () => store.start(),
        }),
      );
    } finally {
      await store.destroy();
    }
  },
);

/** Forwards connections until it is cut. */
function relay(address: string, target: () => string): () => void {
  const sockets = new Set<Socket>();
  const server = createServer((from) => {
    const [host, port] = target().split(":");
    const to = connect(Number(port), host);
    for (const socket of [from, to]) sockets.add(socket.on("error", () => {}));
    from.pipe(to).pipe(from);
  }).listen(Number(address.split(":")[1]), "127.0.0.1");
  return () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
}

async function missLeader(meta: Server, [first, , alone]: Server[], cut: () => void) {
  await using client = openCluster({ meta: [meta.address], timeoutMs: 30_000 });
  await waitFor(async () => (await client.admin.listNodes()).filter((n) => n.alive).length === 3);
  // These clients keep their routes, whatever meta says.
  const reads: (() => Promise<string>)[] = [];
  const tables: OriginalTable[] = [];
  for (const name of ["dropped", "renamed"]) {
    await client.admin.createTable(name, { partitionCount: 3, replicaCount: 1 });
    const { partitions } = await client.admin.tableConfig(name);
    const index = partitions.findIndex(({ primary }) => primary === alone!.address);
    const hashKey = Array.from({ length: 40 }, (_, i) => utf8(`k${i}`))
      .find((key) => partitionIndexOf(key, EMPTY, 3) === index)!;
    const table = await OriginalTable.open(meta.address, name, 1);
    tables.push(table);
    reads.push(async () => (await table.callAt("GET", index, encodeKey(hashKey, EMPTY))).frame);
  }
  const served = async () =>
    (await Promise.all(reads.map((read) => read()))).filter((frame) => frame === "ERR_OK").length;
  try {
    await waitFor(async () => await served() === 2);
    cut();
    await client.admin.renameTable("renamed", "other");
    await client.admin.dropTable("dropped", { force: true });
    assert.equal(await served(), 0);
    await meta.kill();
    const logOf = (server: Server) => Deno.readTextFileSync(server.log);
    await waitFor(() => /No meta server leads[^]*state=disconnected/.test(logOf(first!)));
    assert.equal(await served(), 0);
    assert.doesNotMatch(logOf(alone!), /No meta server leads/);
  } finally {
    for (const table of tables) await table.close();
  }
}

Deno.test(
  "a server that missed a drop and a rename stops, and stays stopped in a later outage",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir) => {
      const meta = new Server("meta", "m1", dir);
      const replicas = [1, 2, 3].map((n) => new Server("replica", `r${n}`, dir));
      const through = reserveAddress();
      const cut = relay(through, () => meta.address);
      try {
        await meta.start(ROOT, ["--thrift=true"]);
        await Promise.all(replicas.map((one, i) =>
          one.start(ROOT, ["--thrift=true", `--meta=${i === 2 ? through : meta.address}`])
        ));
        await missLeader(meta, replicas, cut);
      } finally {
        cut();
        await Promise.all([meta, ...replicas].map((server) =>
          server.kill()
        ));
      }
    }),
);
