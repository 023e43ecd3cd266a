// Commands that take several writes never report "not applied" after a part of them was.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { COMMANDS } from "../../../../src/redis/evaluator/commands/command_table.ts";
import { failureReply } from "../../../../src/redis/gateway/errors.ts";
import { soloRunOf } from "../../../../src/redis/gateway/solo_commands.ts";
import { MapHost } from "./map_keyspace.ts";
import { Talk } from "./talk.ts";

/** Restores a list of 4 MB over the key `k`. `before` is called with the name of each write and may throw. */
async function replace(talk, before) {
  const { keyspace } = talk.client;
  const run = async (name, ...args) => (await keyspace.run(args[0], [{ name, args }]))[0];
  await run("rpush", utf8("source"), ...Array(10).fill(new Uint8Array(400_000)));
  const payload = (await run("dump", utf8("source"))).value;
  const args = [utf8("k"), utf8("0"), payload, utf8("replace")];
  const watched = async (key, calls) => {
    await before(calls[0].name);
    return await keyspace.run(key, calls);
  };
  return await soloRunOf(COMMANDS.get("restore"), args)({
    keyspace: { run: watched },
    host: talk.client.host,
  })
    .catch((error) => failureReply(error, true));
}

Deno.test("A large RESTORE with REPLACE keeps the old value until the new one is there", async () => {
  for (const exists of [true, false]) {
    const talk = new Talk(new MapHost());
    if (exists) await talk.say("RPUSH k old");
    const seen = new Set();
    await replace(talk, async () => seen.add(await talk.say("LLEN k")));
    assert.deepEqual([...seen, await talk.say("LLEN k")], [exists ? ":1" : ":0", ":10"]);
  }
});

Deno.test("Without drafts, a RESTORE beyond one write has an unknown outcome once it has removed the old value", async () => {
  for (const [failing, prefix, length] of [[3, /^TRYAGAIN/, ":1"], [4, /^UNKNOWN/, ":0"]]) {
    const talk = new Talk(new MapHost());
    await talk.say("RPUSH k old");
    let writes = 0;
    const reply = await replace(talk, (name) => {
      if (++writes === failing) throw new StoreError(Err.BUSY);
      if (name === "restore") throw new StoreError(Err.INVALID_DATA);
    });
    assert.match(reply.text, prefix);
    assert.equal(await talk.say("LLEN k"), length);
  }
});

Deno.test("FLUSHALL has an unknown outcome if it fails after the first table", async () => {
  for (const [failing, prefix] of [[0, /^-TRYAGAIN/], [1, /^-UNKNOWN/]]) {
    const host = new MapHost({ tables: 2 });
    host.tables[failing].clear = () => Promise.reject(new StoreError(Err.BUSY));
    assert.match(await new Talk(host).say("FLUSHALL"), prefix);
  }
});
