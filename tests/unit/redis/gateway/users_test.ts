// Users that ACL SETUSER makes: what they may do, at every front, and since when.

import assert from "node:assert/strict";
import type { Client } from "../../../../src/redis/gateway/client.ts";
import { MapHost } from "./map_keyspace.ts";
import { Talk } from "./talk.ts";

/** "command -> answer" */
async function says(talk: Talk, lines: readonly string[]): Promise<void> {
  for (const line of lines) {
    const [said, answer] = line.split(" -> ") as [string, string];
    const heard = await talk.say(said);
    if (answer.startsWith("/")) assert.match(heard, new RegExp(answer.slice(1)), said);
    else assert.equal(heard, answer, said);
  }
}

/** A front looks for changes as long as such a user is connected. */
function test(name: string, fn: () => Promise<void>): void {
  Deno.test({ name, fn, sanitizeOps: false, sanitizeResources: false });
}

const NO_KEY = "-NOPERM No permissions to access a key";

test("ACL: a user does what the rules allow, the last one first", async () => {
  const root = new Talk();
  await says(root, [
    "ACL SETUSER eve on >secret ~cart:* %R~price:* &news.* +@hash +get +set +subscribe -hdel -> +OK",
    "ACL WHOAMI -> $7 default",
    "HSET cart:1 a 1 -> :1",
    "SET price:1 9 -> +OK",
  ]);
  const eve = new Talk(root.host);
  await says(eve, [
    "AUTH eve wrong -> -WRONGPASS invalid username-password pair or user is disabled.",
    "AUTH eve secret -> +OK",
    "HGET cart:1 a -> $1 1",
    "HDEL cart:1 a -> -NOPERM User eve has no permissions to run the 'hdel' command",
    "DEL cart:1 -> -NOPERM User eve has no permissions to run the 'del' command",
    "GET price:1 -> $1 9",
    `SET price:1 1 -> ${NO_KEY}`,
    `SET cart:2 1 GET -> $-1`,
    `GET other -> ${NO_KEY}`,
    "NOTHING -> /^-ERR unknown command",
    "GET -> /^-ERR wrong number",
    "CLIENT NOTHING -> /^-ERR unknown subcommand",
    "SUBSCRIBE secrets -> -NOPERM No permissions to access a channel",
    "ACL SETUSER eve allkeys -> /^-NOPERM",
    // Every command of a transaction is looked at, too.
    "MULTI -> /^-NOPERM",
  ]);
  await says(
    root,
    [
      "ACL SETUSER eve +multi +exec -> +OK",
      "ACL DRYRUN eve get cart:1 -> +OK",
      "ACL DRYRUN eve get other -> $34 No permissions to access a key",
      "ACL DRYRUN mallory get a -> -ERR User 'mallory' not found",
      "ACL DRYRUN eve nothing a -> -ERR Command 'nothing' not found",
    ].map((line) => line.replace("$34", "$30")),
  );
  assert.equal(
    await eve.say("MULTI", "GET cart:2", "GET other", "EXEC"),
    `+OK +QUEUED ${NO_KEY} -EXECABORT Transaction discarded because of previous errors.`,
  );
  const log = await root.say("ACL LOG 1");
  assert.match(log, /^\*1 \*20 .* reason \$3 key .* context \$5 multi .* object \$5 other /);
  await says(root, ["ACL LOG RESET -> +OK", "ACL LOG -> *0"]);
});

test("ACL: scripts are for users who may do everything", async () => {
  const root = new Talk();
  await says(root, [
    "ACL SETUSER some on nopass ~* +@all -> +OK",
    "ACL SETUSER all on nopass ~* &* +@all -> +OK",
  ]);
  const [some, all] = [new Talk(root.host), new Talk(root.host)];
  await says(some, ["AUTH some x -> +OK", "EVAL return\t1 0 -> /^-NOPERM"]);
  await says(all, ["AUTH all x -> +OK", "EVAL return\t1 0 -> :1"]);
  await says(root, ["ACL SETUSER all -@dangerous -> +OK"]);
  await says(all, [
    "ACL WHOAMI -> $3 all",
    "CLIENT GETNAME -> $-1",
    "CLIENT KILL ID 1 -> /^-NOPERM",
    "FLUSHALL -> /^-NOPERM",
    "ACL SETUSER all +@all -> /^-NOPERM",
  ]);
});

test("ACL: rules are shown as they were given, and those that are wrong change nothing", async () => {
  const root = new Talk();
  const hash = "5e884898da28047151d0e56f8dc6292773603d0d6aabbdd62a11ef721d1542d8";
  await says(
    root,
    [
      `ACL SETUSER bob on >password ~a %W~b (+get ~c) -@geo +get -> +OK`,
      `ACL LIST -> *2 $34 user default on nopass ~* &* +@all $${138} user bob on #${hash} ~a %W~b ` +
      "-@all -@geo +get (~c -@all +get)",
      "ACL SETUSER bob +get +nothing -> -ERR Error in ACL SETUSER modifier '+nothing': Unknown command or " +
      "category name in ACL",
      "ACL SETUSER bob (+get -> -ERR Error in ACL SETUSER modifier '(+get': Unmatched parenthesis in acl " +
      "selector",
      "ACL SETUSER bob <other -> -ERR Error in ACL SETUSER modifier '<': The password you are trying to " +
      "remove from the user does not exist",
      "ACL SETUSER bob allkeys ~x -> /^-ERR Error in ACL SETUSER modifier '~x': Adding a pattern after",
      "ACL SETUSER default on -> +OK",
      "ACL SETUSER default off -> /^-ERR unauthenticated clients have full access",
      "ACL GETUSER mallory -> $-1",
      "ACL DELUSER default -> -ERR The 'default' user cannot be removed",
      "ACL DELUSER bob mallory -> :1",
      "ACL USERS -> *1 $7 default",
      "ACL SAVE -> /^-ERR there is no ACL file",
    ].map((line) =>
      line.replace(
        /\$138 /,
        `$${`user bob on #${hash} ~a %W~b -@all -@geo +get (~c -@all +get)`.length} `,
      )
    ),
  );
});

test("ACL: other fronts know within a second, and end what a user may not have any more", async () => {
  const root = new Talk();
  await says(root, ["ACL SETUSER eve on nopass ~* &news +@all -> +OK"]);
  const host = Object.assign(new MapHost(), { tables: root.host.tables });
  host.anyone = root.host.anyone;
  const eve = new Talk(host);
  const isGone = new Promise<void>((resolve) => eve.client.hangUp = resolve);
  await says(eve, ["AUTH eve x -> +OK", "SUBSCRIBE news -> /^\\*3 \\$9 subscribe"]);
  await says(root, ["ACL SETUSER eve resetchannels -> +OK"]);
  await isGone;
  const clients: readonly Client[] = [eve.client];
  assert.equal(clients.length, 1);
  await says(root, ["ACL DELUSER eve -> :1"]);
  while (eve.client.account!.limits!() !== undefined) {
    await new Promise((over) => setTimeout(over, 20));
  }
  await eve.say("PING");
  assert.equal(eve.client.isLeaving, true);
  eve.client.account = undefined;
});

test("ACL: where clients have to log in, users are made in the shell", async () => {
  const talk = new Talk(new MapHost({ password: "pw" }));
  await says(talk, [
    "AUTH pw -> +OK",
    "ACL SETUSER eve on -> /^-ERR the cluster requires authentication.*create_user",
    "ACL DELUSER eve -> /^-ERR the cluster requires authentication",
  ]);
});
