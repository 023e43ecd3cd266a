// Which warnings violate the production suite's check R6.

import assert from "node:assert/strict";
import { isUnexpected } from "../../chaos/production/recovery.ts";

function warning(message: string, ms: number) {
  return { server: "west/r1", message, line: JSON.stringify({ level: "warn", message, ms }) };
}

Deno.test("R6 counts every slow read on a quiet machine, and only long ones on a busy machine", () => {
  assert.equal(isUnexpected(warning("Slow read", 100), 1), true);
  assert.equal(isUnexpected(warning("Slow read", 999), 2), false);
  assert.equal(isUnexpected(warning("Slow read", 1000), 2), true);
});

Deno.test("R6 counts other warnings on a busy machine too", () => {
  assert.equal(isUnexpected(warning("Large read", 1), 2), true);
});
