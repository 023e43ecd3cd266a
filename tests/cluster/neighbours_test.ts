// What an operator learns of a request that held up all others of its server.

import assert from "node:assert/strict";
import { utf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { hashKeyFor } from "../../src/redis/evaluator/formats/heads.ts";
import { slowQuery } from "../../roles/cluster/slow_requests.ts";
import { withCluster } from "../support/harness.ts";
import { smallDiskMissing } from "../support/small_disk.ts";

const MEMBERS = 60_000;
const PIECE = 1000;

Deno.test("A command that holds a server for long is a metric, and slow_requests names it", async () => {
  // A quick machine does it in less than what usually counts as slow.
  const settings = { "slow-request": "10ms" };
  // A disk that other tests keep busy takes longer than the command, and is then correctly named instead. A tmpfs avoids that.
  const smallDisks = smallDiskMissing() === undefined ? { r1: 2048 } : {};
  await withCluster({ replicas: 1, settings, smallDisks }, async (cluster) => {
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const envs = { "redis.types": "all" };
    await client.admin.createTable("t", { partitionCount: 1, replicaCount: 1, envs });
    const command = async (name: string, ...words: string[]) => {
      const args = words.map(utf8);
      const [reply] = (await client.table("t").structure(hashKeyFor(args[0]!), [{ name, args }]))!;
      return reply;
    };
    const { partitions } = await client.admin.tableConfig("t");
    const { primary } = partitions[0]!;
    const causesOfLargeRemoval = async () => {
      for (let from = 0; from < MEMBERS; from += PIECE) {
        const members = Array.from({ length: PIECE }, (_, i) => [`${from + i}`, `m${from + i}`]);
        await command("zadd", "z", ...members.flat());
      }
      // As many stay as go, so that each is deleted by itself.
      const removed = await command("zremrangebyrank", "z", "0", `${MEMBERS / 2 - 1}`);
      assert.deepEqual(removed, { kind: "integer", value: MEMBERS / 2 });
      const { requests } = await client.admin.slowRequests(primary, slowQuery({}));
      const newest = requests.find(({ operation }) => operation === "zremrangebyrank")!;
      return newest.stages.map(({ cause }) => cause).join("; ");
    };
    // The first command is usually the longest. The later ones must be named too.
    for (let round = 0; round < 3; round++) {
      assert.match(await causesOfLargeRemoval(), /busy with (zremrangebyrank|a large write) of /);
    }

    const port = (await client.admin.serverInfo(primary)).httpPort;
    const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    assert.match(text, /^pegasus_longest_turn_seconds\{work="structure"\} \d+\.\d+$/m);
  });
});
