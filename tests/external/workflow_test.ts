// The GitHub Actions workflow passes actionlint, and runs the whole nightly task.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { needs } from "../support/requirements.ts";
import { PARTS } from "../tools/nightly.ts";
import { ROOT } from "../tools/tiers.ts";

Deno.test("The CI workflow is valid", needs("actionlint"), async () => {
  const options = { args: [".github/workflows/ci.yml"], cwd: ROOT };
  const { success, stdout, stderr } = await new Deno.Command("actionlint", options).output();
  assert.ok(success, fromUtf8(stdout) + fromUtf8(stderr));
});

Deno.test("The workflow has a job for each part of the nightly task", () => {
  const workflow = Deno.readTextFileSync(`${ROOT}.github/workflows/ci.yml`);
  assert.deepEqual(/part: \[(.*)\]/.exec(workflow)?.[1].split(", "), Object.keys(PARTS));
});
