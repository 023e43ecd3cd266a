// The manual's procedures for a cluster of `pegasus init`, with the real bundles and install.sh: installation, rotation of
// the cluster secret, and the loss of the meta host. The hosts are namespaces (installed/inside.ts).

import assert from "node:assert/strict";
import { hostsForbidden, runInside } from "../support/faults/sandbox.ts";
import { needs } from "../support/requirements.ts";

const SCENARIOS = {
  embedded: "with the embedded coordinator survives the loss of its meta host",
  zookeeper: "with ZooKeeper survives the loss of a meta host",
  revocation: "with ZooKeeper locks a replaced meta host out",
  rotation: "removes a dead and a live host, and rotates its secret without downtime",
};

for (const [scenario, title] of Object.entries(SCENARIOS)) {
  Deno.test(
    `An installed cluster ${title}`,
    needs("zookeeper", "namespaces", hostsForbidden),
    async () => {
      const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-installed-" }));
      const args = [
        "run",
        "-A",
        "--no-check",
        `${import.meta.dirname}/installed/inside.ts`,
        dir,
        scenario,
      ];
      assert.equal(
        await runInside(Deno.execPath(), args),
        0,
        `The servers' logs are in ${dir}/machine-*/upper/var/log`,
      );
      Deno.removeSync(dir, { recursive: true });
    },
  );
}
