// Flags of "bulk make": what `import` prints can be pasted.

import assert from "node:assert/strict";
import { readMakeFlags } from "../../../../../roles/tools/bulk/flags.ts";

Deno.test("flags of bulk make are known with dashes and with underscores", () => {
  const usual = ["--input", "in", "--output", "out", "--partitions", "4"];
  for (const flag of [["--ignore_columns", "a_b,c"], ["--ignore-columns=a_b,c"]]) {
    const request = readMakeFlags([...usual, ...flag], 2)!;
    assert.ok("plan" in request, String(request));
    assert.deepEqual(request.plan.read.ignored, ["a_b", "c"]);
  }
  assert.match(String(readMakeFlags([...usual, "--ignore_colums=a"], 2)), /did you mean/);
});
