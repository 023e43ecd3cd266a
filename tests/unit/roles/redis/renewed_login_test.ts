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
  assert.match(await pooled.say("SET k v"), /^-NOAUTH/);
  const fresh = await gateway.createUser("app", [], true);
  assert.equal(await fresh.say("SET k v"), "+OK");
  await users.setPassword("app", "another password");
  assert.match(await fresh.say("SET k v"), /^-NOAUTH/);
  await users.setPassword("app", "app password");
  assert.equal(await fresh.say("INCR n"), ":2");
  await users.setPassword("app", "another password");
  assert.match(await fresh.say('AUTH app "app password"'), /^-WRONGPASS/);
  await users.setPassword("app", "app password");
  assert.equal(await fresh.say("INCR n"), ":3", "a refused login ends no open connection");
});
