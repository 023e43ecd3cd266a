// The headline benchmark produces each of its tables, with a hundredth of its work.

import assert from "node:assert/strict";
import { needs } from "../support/requirements.ts";

const MAIN = new URL("../bench/headline/main.ts", import.meta.url).pathname;
const SPREADS = String.raw`( [\d,.]+ \([\d,.]+–[\d,.]+\) \|){2}`;

for (
  const [table, row, ...requirements] of [
    ["memory", "YCSB B", "redis", "etcd"],
    ["applications", "bullmq", "redis"],

    ["mset", "1,000", "redis", "kvrocks"],
  ]
) {
  Deno.test(
    `the headline table "${table}" has medians and ranges`,
    needs(...requirements),
    async () => {
      const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
        args: ["run", "-A", MAIN, `--only=${table}`, "--scale=0.01", "--rounds=1"],
      }).output();
      assert.ok(success, new TextDecoder().decode(stderr));
      assert.match(new TextDecoder().decode(stdout), new RegExp(`^\\| ${row} .*${SPREADS}`, "m"));
    },
  );
}

Deno.test(
  "the benchmark of all operations has a row for each interface",
  needs("redis", "kvrocks"),
  async () => {
    const main = new URL("../bench/operations/main.ts", import.meta.url).pathname;
    const flags = ["--only=HGET$| get$|export", "--scale=0.05", "--rounds=1", "--seconds=0.1"];
    const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", main, ...flags],
    }).output();
    assert.ok(success, new TextDecoder().decode(stderr));
    const rows = new TextDecoder().decode(stdout).match(/^\| \w+(?= .*\| [\d,]+ \|)/gm);
    assert.deepEqual(
      rows,
      ["Redis", "Client", "Thrift", "HTTP", "Shell"].map((name) => `| ${name}`),
    );
  },
);
