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
