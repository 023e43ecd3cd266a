// An embedded gateway keeps a user's login, which the server revokes whenever the password is set.

import assert from "node:assert/strict";
import { Gateway } from "./gateway.ts";

Deno.test("an embedded gateway serves a user whose password was set again, or who was recreated", async () => {
  await using gateway = await Gateway.start();
  const { users } = gateway.cluster.admin;
  const pooled = await gateway.createUser("app", [], true);
  assert.equal(await pooled.say("SET k v"), "+OK");
  await users.setPassword("app", "app password");
  assert.equal(await pooled.say("INCR n"), ":1");
  await users.drop("app");
  await assert.rejects(pooled.hear(), /closed the connection/);
  const fresh = await gateway.createUser("app", [], true);
  assert.equal(await fresh.say("INCR n"), ":2");
});

Deno.test("a changed password closes the user's idle, blocked and subscribed connections, and no others", async () => {
  await using gateway = await Gateway.start();
  const idle = await gateway.createUser("app", [], true);
  const [blocked, subscribed, queuing] = await Promise.all(
    [0, 1, 2].map(() => gateway.connect("app")),
  );
  const other = await gateway.connect();
  await blocked.send("BLPOP queue 0");
  await subscribed.say("SUBSCRIBE news");
  await queuing.say("MULTI");
  await gateway.cluster.admin.users.setPassword("app", "another password");
  for (const client of [idle, blocked, subscribed, queuing]) {
    const readAll = async () => {
      for (;;) assert.match(await client.hear(), /^(-|\*-1)/);
    };
    await assert.rejects(readAll, /closed the connection/);
  }
  assert.equal(await other.say('AUTH app "another password"'), "+OK");
  assert.equal(await other.say("INCR n"), ":1");
});
