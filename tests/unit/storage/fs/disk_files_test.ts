// Who may read what servers store.

import assert from "node:assert/strict";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";

Deno.test("diskFiles makes files and directories that no other user of the machine can read", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "disk-files-" });
  const before = Deno.umask(0);
  try {
    diskFiles.makeDir(`${dir}/made/below`);
    diskFiles.open(`${dir}/created`, "create").close();
    diskFiles.open(`${dir}/new`, "createNew").close();
    await diskFiles.writeFileAtomic(`${dir}/whole`, new Uint8Array(1));
    diskFiles.lockDir(dir).release();
    const modes = diskFiles.list(dir).map((name) => {
      return `${name} ${(Deno.statSync(`${dir}/${name}`).mode! & 0o777).toString(8)}`;
    });
    assert.deepEqual(modes, ["LOCK 600", "created 600", "made 700", "new 600", "whole 600"]);
  } finally {
    Deno.umask(before);
    Deno.removeSync(dir, { recursive: true });
  }
});
