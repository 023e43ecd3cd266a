// The pace of retries after I/O errors. docs/internals/storage.md, "I/O errors".

import assert from "node:assert/strict";
import { IoFailures } from "../../../../../roles/replica/shard/io_failures.ts";

Deno.test("A replica that keeps failing is reopened after 80 s, with the shortest delay", () => {
  const failures = new IoFailures();
  const fail = (now) => (failures.delayRetry(now), failures.blame(1, now));
  for (let i = 0; i <= 10; i++) {
    fail(20_000 * i);
    assert.equal(failures.defersReopening(1, 20_000 * i), i >= 2);
  }
  assert.deepEqual([279_999, 280_000].map((now) => failures.defersReopening(1, now)), [
    true,
    false,
  ]);
  fail(280_000);
  assert.ok(failures.mayRetry(280_500) && failures.defersReopening(1, 281_000));
});

Deno.test("Outages of a whole disk do not count against a replica", () => {
  const failures = new IoFailures();
  for (let now = 0; now < 5; now++) {
    failures.blame(1, now);
    failures.blame(2, now);
    for (let i = 0; i < 3; i++) failures.pardon(1);
  }
  failures.pardon(2);
  failures.blame(2, 5);
  assert.deepEqual([failures.keepsFailing(1, 5), failures.keepsFailing(2, 5)], [false, true]);
});
