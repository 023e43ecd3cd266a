// The caches behind Redis commands count against the memory budget, and stay within it.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { sha1 } from "../../../../src/base/sha1.ts";
import { Cursors } from "../../../../src/redis/gateway/cursors.ts";
import { readLibrary } from "../../../../src/redis/evaluator/commands/scripts/functions.ts";
import { assertFull, smallBudget } from "../../../support/small_budget.ts";
import { memoryOf } from "../../../../src/redis/evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { MapHost } from "./map_keyspace.ts";
import { Talk } from "./talk.ts";

Deno.test("Compiled scripts fill their share, and evicted ones still run", async () => {
  using _ = smallBudget();
  const talk = new Talk(new MapHost());
  const script = (i) => `return(${i}+#{${"1,".repeat(200)}})`;
  for (let i = 0; i < 80; i++) assert.equal(await talk.say(`EVAL ${script(i)} 1 k`), `:${200 + i}`);
  assertFull(threadMemory.accounts.scripts);
  assert.equal(await talk.say(`EVALSHA ${sha1(utf8(script(0)))} 1 k`), ":200");
});

Deno.test("The text of a script does not keep its evicted code in memory", async () => {
  const url = (path) => JSON.stringify(import.meta.resolve(`../../../../src/${path}`));
  const code = `import { scriptProblem } from ${url("redis/evaluator/commands/scripts/scripts.ts")};
    import { memoryOf } from ${url("redis/evaluator/view/evaluation_memory.ts")};
    import { threadMemory } from ${url("runtime/thread_memory.ts")};
    threadMemory.configure({ ...threadMemory.plan, limitBytes: 128 << 20 });
    const heap = () => (gc(), Deno.memoryUsage().heapUsed);
    const text = (i) => new TextEncoder().encode("local a = " + i + " a = a + 1".repeat(100));
    globalThis.texts = Array.from({ length: 200 }, (_, i) => text(i));
    const before = heap();
    texts.forEach((text) => scriptProblem(text, memoryOf(threadMemory)));
    console.log(String((heap() - before) / threadMemory.accounts.scripts.usedBytes));`;
  const args = ["eval", "--v8-flags=--expose-gc", code];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args }).output();
  const ratio = parseFloat(new TextDecoder().decode(stdout));
  assert(ratio > 0.4 && ratio < 1.6, `The heap grew by ${ratio} times the accounted memory`);
});

Deno.test("Cursors share one limit, and evict no loaded script", async () => {
  using _ = smallBudget();
  const talk = new Talk(new MapHost());
  await talk.say("SCRIPT LOAD return(7)");
  let n = 0;
  const [one, other] = [0, 1].map(() => new Cursors(() => ++n / 1e6));
  const first = one.numberOf(utf8("key"));
  for (let i = 0; i < 5000; i++) other.numberOf(utf8(String(i).padEnd(1000)));
  assertFull(threadMemory.caches.scanCursors);
  assert(threadMemory.accounts.caches.usedBytes > threadMemory.caches.scanCursors.usedBytes);
  assert.equal(one.placeBehind(first), undefined);
  assert.equal(await talk.say(`EVALSHA ${sha1(utf8("return(7)"))} 1 k`), ":7");
});

Deno.test("Tracked keys beyond their share are invalidated, and their memory is released", async () => {
  using _ = smallBudget();
  const talk = new Talk(new MapHost());
  await talk.say("HELLO 3", "CLIENT TRACKING ON", "GET first");
  let heard = "";
  for (let i = 0; i < 500; i++) heard += await talk.say(`GET ${String(i).padEnd(1000, "k")}`);
  assert.match(heard, /invalidate \*1 \$5 first/);
  assertFull(threadMemory.caches.trackedKeys);
  await talk.say("FLUSHALL", "CLIENT TRACKING OFF");
  assert.equal(threadMemory.caches.trackedKeys.usedBytes, 0);
});

Deno.test("A gateway's copy of the libraries is counted, and holds no compiled code", async () => {
  const talk = new Talk(new MapHost());
  const text = `#!lua\tname=a\nredis.register_function('f',function()end)--${"x".repeat(9000)}`;
  const { functions } = readLibrary(utf8(text), memoryOf(threadMemory));
  assert.deepEqual(functions, [{ name: "f", description: "", flags: [] }]);
  const account = threadMemory.accounts.caches;
  const before = account.usedBytes;
  await talk.say(`FUNCTION LOAD ${text}`);
  assert.equal(account.usedBytes, before + text.length);
  await talk.say("FUNCTION FLUSH");
  assert.equal(account.usedBytes, before);
});
