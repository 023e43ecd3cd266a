// The shipped deployments, and clusters on a trusted network, as real processes on network addresses (deployments/inside.ts).

import assert from "node:assert/strict";
import { hostsForbidden, runInside } from "../support/faults/sandbox.ts";
import { checkOut, PREVIOUS, releasesMissing } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { cached } from "../support/run_cache.ts";

async function play(scenario: string, ...more: string[]): Promise<void> {
  const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-deployment-" }));
  const inside = `${import.meta.dirname}/deployments/inside.ts`;
  const args = ["run", "-A", "--no-check", inside, scenario, dir, ...more];
  assert.equal(await runInside(Deno.execPath(), args), 0, `The logs are in ${dir}`);
  Deno.removeSync(dir, { recursive: true });
}

const SECURE = needs("namespaces", "zookeeper", "openssl", hostsForbidden);

Deno.test(
  "The commands and settings of the Kubernetes pods are secure",
  SECURE,
  () => play("kubernetes"),
);

Deno.test("The sample settings and units are secure", SECURE, () => play("sample"));

Deno.test(
  "A cluster on a trusted network is told to say so before its upgrade, and serves Apache Pegasus clients",
  needs("namespaces", "git", hostsForbidden, releasesMissing),
  async () => await play("trusted", await cached(PREVIOUS, (to) => checkOut(PREVIOUS, to))),
);

Deno.test(
  "The container's onebox serves other machines",
  needs("namespaces", hostsForbidden),
  () => play("onebox"),
);
