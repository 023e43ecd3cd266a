// The function by which tests wait returns what it waited for, and fails when that never comes.

import assert from "node:assert/strict";
import { waitFor } from "../support/wait.ts";

Deno.test("waitFor returns the first value that is neither false nor undefined", async () => {
  const results = [false, undefined, 0, 1];
  assert.equal(await waitFor("a value", () => results.shift()), 0);
});

Deno.test("waitFor describes the last state when it times out", async () => {
  let checks = 0;
  const waiting = waitFor(() => `checks=${checks}`, () => ++checks < 0, { timeoutMs: 0 });
  await assert.rejects(waiting, /checks=1/);
});
