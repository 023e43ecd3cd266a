// The chaos suite's verdict on memory, descriptors, threads and disk use.

import assert from "node:assert/strict";
import { judgeSamples } from "../../chaos/production/resources.ts";

const samplesOf = (title: string, valueAt: (i: number) => number) =>
  Array.from({ length: 100 }, (_, i) => ({ "peak resident, MiB": 100, [title]: valueAt(i) }));

Deno.test("Figures that level off pass, and those that keep growing or exceed the limit do not", () => {
  for (const title of ["resident, MiB", "descriptors", "threads", "disk, MiB"]) {
    const levelled = samplesOf(title, (i) => 3 * Math.min(i, 40));
    assert.deepEqual(judgeSamples("r1", levelled, true).violations, []);
    const growing = samplesOf(title, (i) => 3 * i);
    assert.match(judgeSamples("r1", growing, true).violations.join(), /do not level off/);
    assert.deepEqual(judgeSamples("r1", growing, false).violations, []);
  }
  const large = samplesOf("peak resident, MiB", (i) => i < 99 ? 100 : 513);
  assert.match(judgeSamples("r1", large, false).violations.join(), /exceeded its limit/);
});

Deno.test("While a party is away, a slowly growing live heap and a flood of log lines are violations", () => {
  const violations = (title, valueAt) =>
    judgeSamples("r1", samplesOf(title, valueAt), true, { isAbsence: true }).violations.join();
  const [heap, output] = ["live heap of the main thread, MiB", "log output, KiB per minute"];
  assert.equal(violations(heap, () => 21) + violations(output, (i) => i < 20 ? 500 : 8), "");
  assert.match(violations(heap, (i) => 21 + i / 5), /do not level off/);
  assert.match(violations(output, () => 200), /too much is logged/);
});
