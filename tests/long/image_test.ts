// Builds the Dockerfile with Buildah, and runs the manual's container in a network namespace (image/inside.ts).

import assert from "node:assert/strict";
import { ROOT, run } from "../../roles/tools/package/steps.ts";
import { hostsForbidden, runInside } from "../support/faults/sandbox.ts";
import { needs } from "../support/requirements.ts";

Deno.test(
  "The manual's container serves the host's clients, and keeps its data",
  needs("buildah", "namespaces", "redis", "chromium", hostsForbidden),
  async () => {
    const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-image-" }));
    await run(["sh", `${import.meta.dirname}/image/build.sh`, dir], { cwd: ROOT });
    const args = ["run", "-A", `${import.meta.dirname}/image/inside.ts`, dir];
    assert.equal(await runInside(Deno.execPath(), args), 0, `The logs are in ${dir}/volume`);
    Deno.removeSync(dir, { recursive: true });
  },
);
