// Only the nightly run plants the bugs. This test notices at once when a change to the source outdates one.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { ROOT } from "../tools/tiers.ts";

Deno.test("Every planted bug applies to the source, and yields valid code", async () => {
  const options = { args: ["task", "--quiet", "sim:mutants", "--check"], cwd: ROOT };
  const { success, stderr } = await new Deno.Command(Deno.execPath(), options).output();
  assert.ok(success, fromUtf8(stderr));
});
