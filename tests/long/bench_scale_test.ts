// The scaling benchmark produces each of its tables, with short rounds.

import assert from "node:assert/strict";
import { needs } from "../support/requirements.ts";

const MAIN = new URL("../bench/scale/main.ts", import.meta.url).pathname;
const SHORT = ["--rounds=1", "--seconds=0.5", "--warm=0.3", "--connections=100"];
const root = () => Deno.uid() === 0 ? undefined : "a CPU quota needs root";

for (
  const [table, row, ...requirements] of [
    ["cost", /^\| set \| 32 \| 64( \| [\d,.]+){5} \|$/m, "cc"],
    ["load", /^\| 12( \| [\d,.]+){5} \| [\d.]+% \|$/m, "cc"],
    ["servers", /^\| Redis Cluster \| 12( \| [\d,.]+){6} \|$[^]*After it/m, "cc", "redis", root],
    ["reconnect", /^\| Meta server \| \d+ /m, "cc", "openssl", root],
  ]
) {
  Deno.test(
    `the scaling benchmark prints the table "${table}"`,
    needs(...requirements),
    async () => {
      const args = ["run", "-A", MAIN, `--only=${table}`, ...SHORT];
      const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args })
        .output();
      assert.ok(success, new TextDecoder().decode(stderr));
      assert.match(new TextDecoder().decode(stdout), row);
    },
  );
}
