// A server is excluded and another one crashes in the middle of a rolling upgrade.

import assert from "node:assert/strict";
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

Deno.test(
  "an excluded server of the previous release trails upgraded primaries, and replaces a crashed member",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      const meta = new Server("meta", "m1", dir);
      const replicas = [1, 2, 3].map((n) => new Server("replica", `r${n}`, dir));
      const [upgraded, , excluded] = replicas;
      try {
        await meta.start(ROOT, []);
        const flags = [`--meta=${meta.address}`];
        await Promise.all(replicas.map((one) => one.start(one === upgraded ? ROOT : old, flags)));
        await using client = openCluster({ meta: [meta.address], timeoutMs: 60_000 });
        const replicaCounts = (expected) =>
          waitFor(`replica counts of ${expected}`, async () => {
            const nodes = await client.admin.listNodes();
            return replicas.every(({ address }, i) =>
              nodes.find(({ node }) => node === address)?.replicas === expected[i]
            );
          }, { timeoutMs: 60_000 });
        await replicaCounts([0, 0, 0]);
        await client.admin.createTable("t", { partitionCount: 4, replicaCount: 3 });
        await replicaCounts([4, 4, 4]);
        await client.admin.exclude(excluded.address, true);
        await replicaCounts([4, 4, 0]);
        const rounds = () => Deno.readTextFileSync(excluded.log).split("Replica learn ").length;
        const before = rounds();
        const increment = () =>
          Promise.all(
            Array.from({ length: 20 }, (_, i) => client.table("t").incr(`k${i}`, "", 1n)),
          );
        assert.deepEqual(await increment(), Array(20).fill(1n));
        await waitFor("the excluded server to fetch writes", () => rounds() > before);
        await upgraded.kill();
        assert.deepEqual(await increment(), Array(20).fill(2n));
        await replicaCounts([0, 4, 4]);
      } finally {
        await Promise.all([meta, ...replicas].map((server) => server.kill()));
      }
    }, RELEASES[4]),
);
