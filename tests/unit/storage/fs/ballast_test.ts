// The ballast file on a real file system.

import assert from "node:assert/strict";
import { BallastFile } from "../../../../storage/fs/ballast.ts";

Deno.test("A ballast that grows is accessible only to the server's user", () => {
  const dir = Deno.makeTempDirSync();
  try {
    const ballast = new BallastFile(dir);
    for (const bytes of [100, 200]) {
      ballast.growTowards(bytes);
      const { size, mode } = Deno.statSync(`${dir}/ballast`);
      assert.deepEqual([size, mode & 0o777], [bytes, 0o600]);
      Deno.chmodSync(`${dir}/ballast`, 0o666);
    }
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});
