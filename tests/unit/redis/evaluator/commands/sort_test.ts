// What SORT refuses where a Redis alone would read other keys, or too many of them.

import assert from "node:assert/strict";
import { MapContext } from "../map_context.ts";
import { respOf, wordsOf } from "../resp.ts";

function asker(context: MapContext) {
  return (line: string) => {
    const [name, ...args] = wordsOf(line);
    return respOf(context.run({ name: new TextDecoder().decode(name), args }), 2);
  };
}

Deno.test("SORT reads no other keys where they may live elsewhere", () => {
  const ask = asker(new MapContext());
  assert.equal(ask("rpush l 2 1"), ":2\r\n");
  const denied = (option: string) => `-ERR ${option} option of SORT denied in Cluster mode.\r\n`;
  assert.equal(ask("sort l by weight_* store l"), denied("BY"));
  assert.equal(ask("sort l get #"), "*2\r\n$1\r\n1\r\n$1\r\n2\r\n");
  assert.equal(ask("sort_ro l get name"), denied("GET"));
  assert.equal(ask("lrange l 0 -1"), "*2\r\n$1\r\n2\r\n$1\r\n1\r\n");
});

Deno.test("SORT reads so many other keys at most", () => {
  const context = new MapContext();
  context.isWhole = true;
  const ask = asker(context);
  // Each of them is asked for often.
  ask(`rpush l ${"1 ".repeat(100).trim()}`);
  assert.match(ask(`sort l limit 0 1 ${"get w_* ".repeat(30_000).trim()}`), /^\*30000\r\n/);
  assert.match(
    ask(`sort l limit 0 2 ${"get w_* ".repeat(20_000).trim()}`),
    /^-ERR SORT would read/,
  );
  assert.match(ask(`sort l ${"get # ".repeat(400).trim()}`), /^\*40000\r\n/);
});
