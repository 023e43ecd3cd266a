// The operations drill: the manual's procedures, one after another, on one cluster with the recommended production settings.
// The hosts are namespaces (drill/inside.ts).

import assert from "node:assert/strict";
import { hostsForbidden, runInside } from "../support/faults/sandbox.ts";
import { needs } from "../support/requirements.ts";

Deno.test(
  "A production cluster keeps its data through a bulk load, a scale-out, and the loss of a host, its metadata and all hosts",
  needs("namespaces", hostsForbidden),
  async () => {
    const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-drill-" }));
    const args = ["run", "-A", "--no-check", `${import.meta.dirname}/drill/inside.ts`, dir];
    assert.equal(
      await runInside(Deno.execPath(), args),
      0,
      `The servers' logs are in ${dir}/machine-*/upper/var/log`,
    );
    Deno.removeSync(dir, { recursive: true });
  },
);
