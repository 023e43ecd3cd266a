// Two clusters that were given one root in ZooKeeper: the meta server that comes second ends, and says what to do.
// docs/internals/meta.md, "Leadership".

import assert from "node:assert/strict";
import { TestZooKeeper } from "../../support/zookeeper.ts";
import { withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";
import { MAIN } from "../../support/program.ts";

const PERMISSIONS = ["read", "write", "net", "env", "sys", "ffi"].map((name) => `--allow-${name}`);

Deno.test(
  "A meta server of another cluster does not wait for the leader of a shared root",
  needs("zookeeper"),
  async () => {
    const store = await TestZooKeeper.start();
    const coordinator = `zookeeper://${store.address}/pegasus`;
    try {
      await withCluster({ replicas: 1, coordinator }, async (cluster) => {
        const flags = [
          ...["--cluster=other", `--coordinator=${coordinator}`, "--listen=127.0.0.1:0"],
          ...["--http=none", `--data-dir=${cluster.dir}/other`],
        ];
        const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
          args: ["run", "--quiet", "--no-prompt", ...PERMISSIONS, MAIN, "meta", ...flags],
          env: { NO_COLOR: "1" },
        }).output();
        const output = new TextDecoder().decode(new Uint8Array([...stdout, ...stderr]));
        assert.equal(code, 1, output);
        assert.match(
          output,
          /belongs to cluster \\?"test\\?", not to \\?"other\\?".*its own root/,
        );
        await cluster.createTable("t", 1, 1);
      });
    } finally {
      await store.destroy();
    }
  },
);
