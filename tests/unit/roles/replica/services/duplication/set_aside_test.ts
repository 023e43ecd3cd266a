// The files of refused writes.

import assert from "node:assert/strict";
import { setAside } from "../../../../../../roles/replica/services/duplication/set_aside.ts";
import { Err } from "../../../../../../src/base/errors.ts";
import { partitionId } from "../../../../../../src/base/ids.ts";

Deno.test("the size limit of refused writes applies to all partitions of a directory together", async () => {
  const dir = Deno.makeTempDirSync();
  try {
    const save = (index: number) => setAside(dir, partitionId(1, index), [{ index }]);
    const [first, second] = [await save(0), await save(1)];
    // The file is sparse, so it takes no disk space.
    Deno.truncateSync(first, 2 ** 30 - Deno.statSync(second).size - 1);
    await assert.rejects(save(1), { code: Err.TRY_AGAIN });
    assert.equal(Deno.readTextFileSync(second), '{"index":1}\n');
    Deno.removeSync(first);
    await save(1);
    assert.equal(Deno.readTextFileSync(second), '{"index":1}\n'.repeat(2));
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});
