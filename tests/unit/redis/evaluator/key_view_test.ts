// A range that is read as pages is refused beyond the limit on rows, and never cut off.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { BASE_LIMITS, TooManyRows } from "../../../../src/redis/evaluator/values/limits.ts";
import { HashKeyView } from "../../../../src/redis/evaluator/view/key_view.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { RowPage } from "../../../../src/schema/row_page.ts";
import { encodeValue } from "../../../../src/schema/value_format.ts";

Deno.test("Pages beyond the limit on rows are refused", () => {
  const hashKey = utf8("key");
  const rows = [..."abcdef"].map((
    name,
  ) => [encodeKey(hashKey, utf8(name)), encodeValue(EMPTY, 0, 1)]);
  const source = {
    limits: { ...BASE_LIMITS, rows: 3 },
    pay() {},
    readPages: ({ count }) => [RowPage.of(rows.slice(0, count))],
  };
  const view = new HashKeyView(source, hashKey, encodeKey(hashKey, EMPTY));
  for (const method of ["range", "ranked"]) {
    assert.equal(view[method](utf8("a"), utf8("z"), false, 3).length, 3);
    assert.throws(() => view[method](utf8("a"), utf8("z"), false, Infinity), TooManyRows);
  }
});
