// The texts that released clients match.

import assert from "node:assert/strict";
import * as frozen from "../../../src/base/frozen_texts.ts";

// The expected values are copied from commit ed72639b. Changing one breaks released clients.
Deno.test("the texts that released clients match do not change", () => {
  const { SPLIT_PROCEEDS: split, ...rest } = frozen;
  assert.deepEqual(rest, {
    CLUSTER_FROZEN: "The cluster is frozen",
    PROXY_REFUSAL: "A proxy",
    RESTORE_BLOCKED: "waits: ",
    UNKNOWN_COMMAND: "Unknown command",
    UNKNOWN_SETTING: "Unknown setting",
    SHARD_PREFIX: /^shard \d+: /,
    SERVER_FIELDS: {
      memory: /memory (\d+ \w+)/,
      cpuSeconds: /processor ([\d.]+) s/,
      pid: /\bpid (\d+)/,
    },
  });
  assert.deepEqual(split.pattern, /^(its primary \S+ to cut it|the store)$/);
  assert.match(split.storing, split.pattern);
  assert.match(split.cutting("10.0.0.1:34801"), split.pattern);
});
