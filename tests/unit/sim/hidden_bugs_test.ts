// The simulator fails a run in which a background task logs a programming error.

import assert from "node:assert/strict";
import { reportFailure } from "../../../src/observe/background.ts";
import { withoutHiddenBugs } from "../../sim/hidden_bugs.ts";

const logging = (...errors) => () => {
  for (const error of errors) reportFailure("simulated_task", error);
  return Promise.resolve("done");
};

Deno.test("A logged programming error fails a simulated run, but an injected fault does not", async () => {
  const faults = Array.from({ length: 10 }, () => new Error("The disk failed"));
  assert.equal(await withoutHiddenBugs(logging(...faults)), "done");
  await assert.rejects(withoutHiddenBugs(logging(...faults, new TypeError("bug"))), TypeError);
});
