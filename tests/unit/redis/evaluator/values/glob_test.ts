// Patterns fit what Redis lets them fit.

import { assertEquals, assertThrows } from "@std/assert";
import { utf8 } from "../../../../../src/base/bytes.ts";
import { Refusal } from "../../../../../src/redis/evaluator/values/reply.ts";
import { globOf } from "../../../../../src/redis/evaluator/values/glob.ts";

Deno.test("patterns: stars, places, classes and escapes", () => {
  const cases: readonly (readonly [string, string, boolean])[] = [
    ["*", "", true],
    ["", "", true],
    ["", "a", false],
    ["a*c", "abbbc", true],
    ["a*c", "abbbd", false],
    ["*foo*", "a foo b", true],
    ["h?llo", "hello", true],
    ["h?llo", "hllo", false],
    ["h[ae]llo", "hallo", true],
    ["h[ae]llo", "hillo", false],
    ["h[^e]llo", "hello", false],
    ["h[a-c]llo", "hbllo", true],
    ["h[c-a]llo", "hbllo", true],
    ["a\\*c", "a*c", true],
    ["a\\*c", "abc", false],
    ["[\\]]", "]", true],
    ["a[b", "ab", true],
    ["*a*b*c", "xxaxxbxxc", true],
    ["*a*b*c", "xxaxxcxxb", false],
  ];
  for (const [pattern, text, expected] of cases) {
    assertEquals(globOf(utf8(pattern))(utf8(text)), expected, `${pattern} on ${text}`);
  }
  assertEquals(globOf(utf8("MAX*"), true)(utf8("maxmemory")), true);
});

Deno.test("patterns: many stars end soon", () => {
  assertEquals(globOf(utf8("*a".repeat(1000) + "b"))(utf8("a".repeat(20_000))), false);
  assertThrows(() => globOf(utf8("a".repeat(4097))), Refusal, "ERR a pattern has at most");
});
