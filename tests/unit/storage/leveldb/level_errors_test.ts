// What a database that does not open says of its data.

import assert from "node:assert/strict";
import { openError } from "../../../../storage/leveldb/level_errors.ts";

Deno.test("openError() tells damage from what an operator can mend", () => {
  const kindOf = (reason: string) => {
    const cause = new Error(`IO error: /d/MANIFEST-000002: ${reason}`);
    return openError("/d", new Error("Database failed to open", { cause })).kind;
  };
  assert.equal(kindOf("No such file or directory"), "corruption");
  assert.equal(kindOf("Input/output error"), "io");
  assert.equal(kindOf("Permission denied"), "io");
  assert.equal(kindOf("Too many open files"), "noFile");
  assert.equal(kindOf("EMFILE: too many open files, open 'CURRENT'"), "noFile");
  assert.equal(kindOf("No space left on device"), "noSpace");
});
