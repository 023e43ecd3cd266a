// Placement of keys by the prefixes of redis.colocate.

import assert from "node:assert/strict";
import fc from "fast-check";
import { fromUtf8, toHex, utf8 } from "../../../../../src/base/bytes.ts";
import { hashKeyFor, ignoresColocation } from "../../../../../src/redis/evaluator/formats/heads.ts";
import { hashKeyIn, nameOf } from "../../../../../src/redis/evaluator/key_rows/names.ts";
import { placingPart } from "../../../../../src/schema/key_format.ts";
import { QUEUE_PATTERNS } from "../../../../../src/schema/redis_colocation.ts";
import { envProblem } from "../../../../../src/schema/table_envs.ts";

const QUEUES = { isSlotted: false, colocation: QUEUE_PATTERNS };

Deno.test("colocation: a key is placed by its hash tag, or else by its prefix, in every database", () => {
  const places = {
    "bull:mail:": "bull:mail:",
    "bull:mail:17:lock": "bull:mail:",
    "bull:mail:}": "bull:mail:",
    "bull:mail": "bull:mail",
    "bull:{mail}:wait": "mail",
    "rq:job:1": "rq:",
    "dramatiq": "dramatiq",
    "dramatiq:default.msgs": "dramatiq",
    "user:rq:1": "user:rq:1",
  };
  for (const database of [0, 7]) {
    for (const [key, place] of Object.entries(places)) {
      assert.equal(fromUtf8(placingPart(hashKeyIn(QUEUES, { database, key: utf8(key) }))), place);
    }
  }
  assert.equal(
    toHex(hashKeyFor(utf8("rq:a"), QUEUES)),
    `ff7b00030003${toHex(utf8("{}{rq:}rq:a"))}`,
  );
});

Deno.test("colocation: every name can be recovered from its hash key", () => {
  const parts = fc.array(fc.constantFrom("rq:", "bull:", ":", "{", "}", "{}{", "a", "\xff"));
  fc.assert(
    fc.property(parts, fc.nat(2), (words, database) => {
      const name = { database, key: utf8(words.join("")) };
      const [own, plain] = [hashKeyIn(QUEUES, name), hashKeyIn({ isSlotted: false }, name)];
      assert.deepEqual(nameOf(own), name);
      assert.equal(ignoresColocation(own, QUEUES), false);
      assert.equal(ignoresColocation(plain, QUEUES), toHex(own) !== toHex(plain));
    }),
    { numRuns: 1000 },
  );
});

Deno.test("colocation: patterns that would match everything or nothing are refused", () => {
  assert.equal(envProblem("redis.colocate", `${QUEUE_PATTERNS},app:*:*/`), undefined);
  for (const value of ["*", "*:", "bull:*", "a**b", "a,,b", "a, b", "{a}"]) {
    assert.match(envProblem("redis.colocate", value), /key prefixes/, value);
  }
});
