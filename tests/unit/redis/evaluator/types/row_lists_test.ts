// A list that refers to the rows of a page is the same reply as one of objects.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../../src/base/bytes.ts";
import { memberKey } from "../../../../../src/redis/evaluator/formats/heads.ts";
import { rowsReply } from "../../../../../src/redis/evaluator/types/row_lists.ts";
import {
  array,
  bytes,
  deferredItemsOf,
  encodeReply,
} from "../../../../../src/redis/evaluator/values/reply.ts";
import { PageRow } from "../../../../../src/redis/evaluator/view/found_rows.ts";
import { encodeKey } from "../../../../../src/schema/key_format.ts";
import { RowPage } from "../../../../../src/schema/row_page.ts";
import { encodeValue } from "../../../../../src/schema/value_format.ts";
import { randomBytes, seeded } from "../../../../support/seed.ts";
import { MapContext } from "../map_context.ts";

Deno.test("Names and values are encoded straight from their page", () => {
  const random = seeded("row lists");
  const lengths = [0, 1, 3, 4, 5, 127, 128, 256, 257, 20_000];
  const members = lengths.flatMap((name) =>
    lengths.map((value) => ({ name: randomBytes(random, name), value: randomBytes(random, value) }))
  );
  const hashKey = utf8("key");
  const page = RowPage.of(members.map(({ name, value }) => {
    return [encodeKey(hashKey, memberKey(7n, "field", name)), encodeValue(value, 0, 1)];
  }));
  const rows = members.map((_, i) => new PageRow(page, i, encodeKey(hashKey, EMPTY).length));
  for (const columns of [["name"], ["value"], ["name", "value"]]) {
    const items = members.flatMap((member) => columns.map((column) => bytes(member[column])));
    const reply = rowsReply(new MapContext(), "array", () => [rows], columns);
    assert.deepEqual(
      encodeReply(array([reply, reply])),
      encodeReply(array([array(items), array(items)])),
    );
    assert.notEqual(deferredItemsOf(reply), undefined);
    assert.deepEqual(reply, array(items));
  }
});
