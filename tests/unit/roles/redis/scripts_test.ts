// Scripts that need the gateway's help: those that list keys, and those that publish.

import { assertEquals, assertMatch } from "@std/assert";
import { Gateway } from "./gateway.ts";

const DELETE_BY_KEYS = "local n = 0 for _, k in ipairs(redis.call('keys', ARGV[1])) do " +
  "n = n + redis.call('del', k) end redis.call('incr', 'runs') return {n, #ARGV}";
const DELETE_BY_SCAN = "local n, c = 0, '0' repeat " +
  "local page = redis.call('SCAN', c, 'MATCH', ARGV[1], 'COUNT', 5) c = page[1] " +
  "for _, k in ipairs(page[2]) do n = n + redis.call('del', k) end until c == '0' return n";

Deno.test("scripts with KEYS, SCAN and SPUBLISH", async (t) => {
  await using gateway = await Gateway.start();
  for (const [database, table] of ["several partitions", "one partition"].entries()) {
    await t.step(`a script deletes keys by a pattern in a table with ${table}`, async () => {
      const client = await gateway.connect("admin", database);
      const fill = (prefix: string, count: number) =>
        client.say(`MSET ${Array.from({ length: count }, (_, i) => `${prefix}${i} v`).join(" ")}`);
      await fill("cache:", 30);
      await fill("other:", 2500);
      await client.send(`EVAL "${DELETE_BY_KEYS}" 0 cache:*`);
      await client.send("GET runs");
      assertEquals([await client.hear(), await client.hear()], ["*2 :30 :1", "$1 1"]);
      await fill("cache:", 30);
      assertEquals(await client.say(`EVAL "${DELETE_BY_SCAN}" 0 cache:*`), ":30");
      assertEquals(await client.say("DBSIZE"), ":2501");
      const own = "redis.call('set', KEYS[1], 1) redis.call('del', KEYS[2]) " +
        "return redis.pcall('keys', 'ru*')";
      assertEquals(await client.say(`EVAL "${own}" 2 rule runs`), "*1 $4 rule");
      const many = await client.say(`EVAL "${DELETE_BY_KEYS}" 0 other:*`);
      assertMatch(many, /^\*2 :2500/);
      assertEquals(await client.say("DBSIZE"), ":2");
    });
  }
  await t.step("SPUBLISH reaches shard channels only", async () => {
    const [listener, client] = [await gateway.connect(), await gateway.connect()];
    await listener.say("SSUBSCRIBE news");
    await client.say(`EVAL "redis.call('publish', 'news', 1) redis.call('spublish', 'news', 2)" 0`);
    assertEquals(await listener.hear(), "*3 $8 smessage $4 news $1 2");
  });
});
