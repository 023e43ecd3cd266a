// The bytes that a write is evaluated into are those of its mutation.

import assert from "node:assert/strict";
import { toHex, utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { formed, SETTINGS } from "../group.ts";

Deno.test("A value is replicated without a copy, unless it is much larger than its request", () => {
  for (
    const [length, bytes, isShared] of [[100, 110, true], [200_000, 200_010, true], [900, 9, false]]
  ) {
    const group = formed(SETTINGS);
    const primary = group.member("A");
    const translate = primary.translate.bind(primary);
    let evaluated;
    primary.translate = (op, timestampUs, pending, batch) => {
      const translation = translate(op, timestampUs, pending, batch);
      evaluated = batch.at(0).value();
      return translation;
    };
    const [key, value] = [utf8("key"), new Uint8Array(length).fill(7)];
    const op = { kind: "put", rows: [{ key, value }] };
    const request = { token: "w", op, session: 0, sequence: 0, answeredBelow: 0, bytes };
    group.step("A", { kind: "write", request });
    group.run();
    assert.equal(group.reply("w").error, Err.OK);
    const applied = primary.rows.get(toHex(key));
    assert.deepEqual(applied, value);
    evaluated[0] = 8;
    assert.equal(applied[0] === 8, isShared, `${length} bytes`);
  }
});
