// The timeout of Redis commands with large values, against real replicas in the simulator.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { StoreError } from "../../../src/base/errors.ts";
import { withSimulatedCluster } from "./transactions/simulated_cluster.ts";

Deno.test("a Redis write above 1 MiB gets more time than a small one", () =>
  withSimulatedCluster(async ({ client, intercept }) => {
    const key = utf8("k");
    const set = (size: number) => {
      let isSlow = true;
      setTimeout(() => isSlow = false, 1500);
      intercept(({ name }) => name === "structure" && isSlow ? "lost" : undefined);
      const calls = [{ name: "set", args: [key, new Uint8Array(size)] }];
      return client.table("a").structure(key, calls, [], { timeoutMs: 1200 });
    };
    assert.deepEqual(await set(4 * 1024 * 1024), [{ kind: "simple", text: "OK" }]);
    await assert.rejects(set(1000), StoreError);
  }));
