// The operations drill: the manual's procedures, one after another, on one cluster with the recommended production settings.
// The hosts are namespaces (drill/inside.ts).

import assert from "node:assert/strict";
import { hostsForbidden, runInside } from "../support/faults/sandbox.ts";
import { checkOut, PREVIOUS, releasesMissing } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { cached } from "../support/run_cache.ts";

Deno.test(
  "A production cluster keeps its data through an upgrade, a rollback, a bulk load, a scale-out, and the loss of a host, its metadata and all hosts",
  needs("namespaces", "git", hostsForbidden, releasesMissing),
  async () => {
    const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-drill-" }));
    const previous = await cached(PREVIOUS, (to) => checkOut(PREVIOUS, to));
    const args = [
      "run",
      "-A",
      "--no-check",
      `${import.meta.dirname}/drill/inside.ts`,
      dir,
      previous,
    ];
    assert.equal(
      await runInside(Deno.execPath(), args),
      0,
      `The servers' logs are in ${dir}/machine-*/upper/var/log`,
    );
    Deno.removeSync(dir, { recursive: true });
  },
);
