// A server that comes back under its name with another address is found by meta, servers and clients. It prints how soon.

import assert from "node:assert/strict";
import { hostsForbidden, runInside } from "../support/faults/sandbox.ts";
import { needs } from "../support/requirements.ts";

const INSIDE = new URL("../chaos/cuts/moved_inside.ts", import.meta.url).pathname;

Deno.test(
  "A server with another address under the same name is found",
  needs("namespaces", hostsForbidden),
  async () => {
    const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-moved-" }));
    const code = await runInside(Deno.execPath(), ["run", "-A", INSIDE, dir]);
    assert.equal(code, 0, `the servers' logs are below ${dir}`);
    Deno.removeSync(dir, { recursive: true });
  },
);
