// Users of a gateway's second table use the channels and functions of the first table, and nothing else of it.

import assert from "node:assert/strict";
import { utf8 } from "../../src/base/bytes.ts";
import {
  FUNCTIONS,
  MESSAGES,
  publishCall,
  USERS,
} from "../../src/redis/gateway/kept/hidden_keys.ts";
import { coded } from "../support/errors.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";
import { Gateway } from "../unit/roles/redis/gateway.ts";

const LIBRARY =
  `"#!lua name=jobs\\nredis.register_function('tell', function() redis.call('publish', 'c', 'f') return 7 end)"`;
const SHARED = ["PUBLISH c x", "SUBSCRIBE c", "FCALL tell 0", "FUNCTION LIST"];

async function refuses(client, lines, expected = /^-NOPERM/) {
  for (const line of lines) assert.match(await client.say(line), expected, line);
}

async function useGateway(connect, admin) {
  const [guest, listener, publisher] = await Promise.all(
    ["guest", "listener", "publisher"].map(connect),
  );
  await refuses(await connect("outsider"), SHARED);
  await refuses(await connect("outsider"), SHARED.slice(0, 3), /redis\.shared_with/);
  await refuses(listener, ["PUBLISH c x"]);
  await refuses(publisher, ["SUBSCRIBE c", "FUNCTION LIST"]);

  assert.match(await listener.say("PSUBSCRIBE *"), /psubscribe/);
  // A notification of this write would arrive in place of one of the messages.
  assert.equal(await admin.say("SET secret 1"), "+OK");
  for (const [i, client] of [admin, guest, publisher].entries()) {
    assert.match(await client.say(`PUBLISH c ${i}`), /^:/);
    assert.equal(await listener.hear(), `*4 $8 pmessage $1 * $1 c $1 ${i}`);
  }
  assert.equal(await guest.say("FCALL tell 0"), ":7");
  assert.match(await listener.hear(), / c \$1 f$/);
  assert.match(await listener.say("SSUBSCRIBE s"), /ssubscribe/);
  assert.match(await guest.say("SPUBLISH s x"), /^:/);
  assert.match(await listener.hear(), /smessage/);

  assert.equal(await guest.say("SELECT 0"), "+OK");
  assert.match(await guest.say("PUBLISH c z"), /^:/);
  assert.match(await listener.hear(), / c \$1 z$/);
  await refuses(guest, [
    ...["GET secret", "SET secret 2", "DEL a b c", "WATCH secret", "KEYS *", "DBSIZE", "FLUSHDB"],
    ...["FCALL tell 0", "FUNCTION FLUSH", "ACL LIST"],
  ]);
}

async function useClientLibrary(gateway) {
  await using cluster = gateway.open("guest");
  const [first, secret] = [cluster.table("first"), utf8("secret")];
  const call = (name, key, ...words) => ({ name, args: [key, ...words.map(utf8)] });
  assert.equal((await first.structure(FUNCTIONS, [call("hgetall", FUNCTIONS)]))[0].items.length, 2);
  await assert.rejects(first.get("secret", ""), coded("ACL_DENY"));
  const refused = [
    [USERS, call("hgetall", USERS)],
    [FUNCTIONS, call("hgetall", USERS)],
    [FUNCTIONS, call("hset", FUNCTIONS, "a", "b")],
    [MESSAGES, call("del", MESSAGES)],
    [MESSAGES, call("xadd", MESSAGES, ..."maxlen ~ 0 limit 100 * c x".split(" "))],
    [MESSAGES, publishCall(secret, secret, secret)],
  ];
  for (const [key, one] of refused) {
    await assert.rejects(first.structure(key, [one]), coded("ACL_DENY"));
  }
}

Deno.test("redis.shared_with opens only channels and functions, and only to users of the listed tables", async () => {
  await using gateway = await Gateway.start();
  const { admin: meta } = gateway.cluster;
  const flags = ["--redis-tables=first,second", "--redis-timeout=60s", "--auth=required"];
  await using separate = await new Front(gateway, flags)
    .start();
  const users = {
    guest: ["read", "write"],
    listener: ["read"],
    publisher: ["write"],
    outsider: [],
  };
  for (const [name, rights] of Object.entries(users)) {
    await gateway.createUser(name, []);
    if (rights.length > 0) await meta.users.grant(name, rights, "second");
  }
  await meta.createTable("third", { partitionCount: 1, replicaCount: 1 });
  await meta.users.grant("outsider", ["read", "write"], "third");
  const admin = await gateway.connect();
  assert.equal(await admin.say(`FUNCTION LOAD ${LIBRARY}`), "$4 jobs");
  const guest = await gateway.connect("guest", 1);
  await refuses(guest, SHARED);

  await meta.updateEnvs("first", {
    set: { "redis.shared_with": "second,missing", "redis.notify_keyspace_events": "KEA" },
  });
  for (const address of [gateway.address, separate.address]) {
    await useGateway((user) => gateway.connect(user, 1, address), admin);
  }
  await useClientLibrary(gateway);

  const subscriber = await gateway.connect("guest", 1);
  assert.match(await subscriber.say("SUBSCRIBE c"), /subscribe/);
  await meta.users.revoke("guest", ["read", "write"], "second");
  await refuses(guest, ["PUBLISH c x", "FUNCTION LIST"]);
  await admin.say("PUBLISH c late");
  await assert.rejects(subscriber.hear(), /closed|reset/);

  const publisher = await gateway.connect("publisher");
  assert.match(await publisher.say("PUBLISH c x"), /^:/);
  await meta.dropTable("second");
  await waitFor("the drop", async () => (await publisher.say("PUBLISH c x")).startsWith("-NOPERM"));
});
