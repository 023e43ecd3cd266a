// Clients and Redis gateways with and without batches, against a cluster that has a server of each kind.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import {
  RELEASES,
  releasesMissing,
  ROOT,
  Server,
  withPrevious,
} from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const LAST_WITHOUT_BATCHES = RELEASES.find((commit) => commit.startsWith("927bf662"));
const KEYS = Array.from({ length: 64 }, (_, i) => `key${i}`);
/** It computes the name of a second key. */
const SCRIPT = "return(redis.call('incr',KEYS[1]..'x'))";

/** Runs concurrent gets and sets and a Redis pipeline, with the code of one version. */
async function useWith(root: string, meta: string, name: string): Promise<void> {
  const { openCluster } = await import(`${root}/src/client/mod.ts`);
  const { frontOf } = await import(`${root}/tests/sim/redis/front_client.ts`);
  const { Talk } = await import(`${root}/tests/unit/redis/gateway/talk.ts`);
  const cluster = openCluster({ meta: [meta], timeoutMs: 30_000 });
  try {
    const table = cluster.table("t");
    await Promise.all(KEYS.map((key) => table.set(key, name, key)));
    const values = await Promise.all(KEYS.map((key) => table.get(key, name)));
    assert.deepEqual(values.map(fromUtf8), KEYS);

    const keys = KEYS.map((key) => `{${key}}${name}`);
    const lines = keys.flatMap((key) => [`SET ${key} 1`, `INCR ${key}`, `EVAL ${SCRIPT} 1 ${key}`]);
    const all = keys.join(" ");
    const talk = new Talk(frontOf(cluster, "t"));
    // A server compiles the Redis commands when the first arrives. On a busy machine that outlasts the gateway's timeout.
    await waitFor(
      "the servers serve Redis commands",
      async () => await talk.say(`EXISTS ${all}`) === ":0",
    );
    const said = await talk.say(...lines, `MGET ${all}`, `DEL ${all}`);
    assert.equal(said, `${"+OK :2 :1 ".repeat(64)}*64 ${"$1 2 ".repeat(64)}:64`, name);
  } finally {
    await cluster.close();
  }
}

Deno.test({
  name: "Old and new clients and gateways work with old and new servers",
  ...needs("git", releasesMissing),
  fn: () =>
    withPrevious(async (dir, old) => {
      const meta = new Server("meta", "m1", dir);
      const replicas = ["r1", "r2"].map((name) => new Server("replica", name, dir));
      const client = openCluster({ meta: [meta.address], timeoutMs: 30_000 });
      try {
        await meta.start(ROOT, []);
        const flags = [`--meta=${meta.address}`];
        await Promise.all([replicas[0].start(old, flags), replicas[1].start(ROOT, flags)]);
        const areAlive = async () =>
          (await client.admin.listNodes()).filter(({ alive }) => alive).length === 2;
        await waitFor("both servers are alive", () => areAlive().catch(() => false));
        await client.admin.createTable("t", { partitionCount: 4, replicaCount: 2 });
        const { partitions } = await client.admin.tableConfig("t");
        assert.equal(new Set(partitions.map(({ primary }) => primary)).size, 2);
        await useWith(old, meta.address, "old");
        await useWith(ROOT, meta.address, "new");
      } finally {
        await client.close();
        await Promise.all([...replicas, meta].map((server) => server.kill()));
      }
    }, LAST_WITHOUT_BATCHES),
});
