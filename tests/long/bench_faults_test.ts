// `deno task bench:faults` runs, and its faults reach both stores.

import assert from "node:assert/strict";
import { hostsForbidden } from "../support/faults/sandbox.ts";
import { needs } from "../support/requirements.ts";

const MAIN = new URL("../bench/faults/main.ts", import.meta.url).pathname;

Deno.test(
  "The fault benchmark slows the syncs of pegasus and of etcd",
  needs("namespaces", "etcd", "cc", hostsForbidden),
  async () => {
    const flags = "--only slow-disk --targets pegasus,etcd-leader --seconds 2 --recovery 1 --json";
    const args = ["run", "-A", MAIN, ...flags.split(" ")];
    const { code, stdout } = await new Deno.Command(Deno.execPath(), { args, stderr: "inherit" })
      .output();
    assert.equal(code, 0);
    const { results } = JSON.parse(new TextDecoder().decode(stdout));
    assert.deepEqual(results.map(({ target }) => target), ["pegasus", "etcd-leader"]);
    for (const { target, p99Ms, evidence } of results) {
      assert.match(evidence, /^[1-9]\d* syncs delayed$/);
      assert(p99Ms === null || p99Ms >= 400, `${target}: ${p99Ms}`);
    }
  },
);
