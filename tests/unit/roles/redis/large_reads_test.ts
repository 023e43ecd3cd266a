// Large reads through a real gateway and LevelDB, with a paging threshold of 4 rows.

import assert from "node:assert/strict";
import { RowSnapshot } from "../../../../roles/replica/services/redis/row_snapshot.ts";
import { waitFor } from "../../../support/wait.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { Gateway } from "./gateway.ts";

const names = (count: number, from = 0) =>
  Array.from({ length: count }, (_, i) => `m${100 + from + i}`);
const members = (reply: string) => reply.match(/m\d+/g) ?? [];

/** Records which snapshots have been read and are still open. */
function watchSnapshots() {
  const { read, close } = RowSnapshot.prototype;
  const seen = { open: new Set(), pages: 0, beforePage: async () => {} };
  RowSnapshot.prototype.read = async function (request) {
    seen.open.add(this);
    seen.pages++;
    await seen.beforePage();
    return await read.call(this, request);
  };
  RowSnapshot.prototype.close = function () {
    seen.open.delete(this);
    return close.call(this);
  };
  return Object.assign(seen, {
    /** Runs something before the nth page from now on is read. */
    atPage(n: number, work: () => Promise<unknown>) {
      seen.beforePage = async () => void (--n === 0 && await work());
    },
    [Symbol.dispose]: () => void Object.assign(RowSnapshot.prototype, { read, close }),
  });
}

Deno.test("large reads", async (t) => {
  await using gateway = await Gateway.start({ redisPagingThreshold: 4 });
  using snapshots = watchSnapshots();
  const [client, other] = [await gateway.connect(), await gateway.connect()];
  const fill = (key: string, command = "SADD", all = names(30)) =>
    other.say(`${command} ${key} ${all.join(" ")}`);
  const step = (name: string, work: () => Promise<void>) =>
    t.step(name, async () => {
      const { pages } = snapshots;
      await work();
      assert.ok(snapshots.pages > pages);
      await waitFor("the release of all snapshots", () => snapshots.open.size === 0);
    });

  await step("keep their place in a pipeline, also across partitions", async () => {
    for (const key of "abcd") await fill(key);
    const lines = names(6).flatMap((
      name,
    ) => [
      "SMEMBERS a",
      "SINTER a b c d",
      "SMEMBERS b",
      ...[..."abcd"].map((key) => `SREM ${key} ${name}`),
    ]);
    await Promise.all(lines.map((line) => client.send(line)));
    for (const [i, line] of lines.entries()) {
      const [reply, removed] = [await client.hear(), Math.floor(i / 7)];
      if (line.startsWith("SREM")) assert.equal(reply, ":1");
      else assert.deepEqual(members(reply), names(30 - removed, removed), reply);
    }
  });

  await step("see one snapshot, and pushes wait for their end", async () => {
    // With a TTL, the fields are stored as rows.
    await fill("hash EX 9999 FIELDS 15", "HSETEX");
    const tracked = await gateway.connect();
    for (const line of ["HELLO 3", "CLIENT TRACKING ON", "SUBSCRIBE news"]) await tracked.say(line);
    await client.say("SUBSCRIBE news");
    snapshots.atPage(3, async () => {
      await other.say("HDEL hash m128");
      await other.say("PUBLISH news hello");
      await client.hear();
    });
    assert.equal(await tracked.say("HGETALL hash"), `%15 $4 ${names(30).join(" $4 ")}`);
    const pushes = [await tracked.hear(), await tracked.hear()].sort();
    assert.match(pushes.join(), /invalidate .* hash,.* news .* hello/);
    await client.say("UNSUBSCRIBE");
  });

  await step("work in another database, with SORT patterns and KEYS", async () => {
    const third = await gateway.connect("admin", 3);
    await third.say(`RPUSH list ${names(60).join(" ")}`);
    await third.say(`MSET ${names(60).map((name, i) => `${name} ${-i}`).join(" ")}`);
    assert.deepEqual(members(await third.say("SORT list BY *")), names(60).reverse());
    assert.deepEqual(members(await third.say("SORT list BY none DESC")), names(60).reverse());
    // These are more lookups than a transaction may make.
    const sorted = await third.say(`SORT list BY * GET # ${"GET none ".repeat(501)}`);
    assert.deepEqual(members(sorted), names(60).reverse());
    assert.match(await third.say("SORT list"), /^-ERR One or more scores/);
    assert.deepEqual(members(await third.say("KEYS *")).sort(), names(60));
    assert.equal(await client.say("KEYS m*"), "*0");
  });

  await step("include streams, also with BLOCK", async () => {
    for (const name of names(12)) await other.say(`XADD stream * f ${name}`);
    assert.deepEqual(members(await client.say("XREAD BLOCK 0 STREAMS stream 0")), names(12));
  });

  await interruptions({ gateway, snapshots, client, other, fill, step });
});

async function interruptions({ gateway, snapshots, client, other, fill, step }) {
  await step("are released when nobody wants the reply", async () => {
    for (const line of ["CLIENT REPLY SKIP", "SMEMBERS a"]) await client.send(line);
    assert.equal(await client.say("PING"), "+PONG");
    const leaving = await gateway.connect();
    const id = (await leaving.say("CLIENT ID")).slice(1);
    snapshots.atPage(3, () => other.say(`CLIENT KILL ID ${id}`));
    await assert.rejects(leaving.say("SMEMBERS a"));
  });

  await step("need the permission to read for every page", async () => {
    const reader = await gateway.createUser("viewer", ["read"]);
    const probe = await gateway.connect("viewer");
    assert.equal(await reader.say("SINTERCARD 4 a b c d"), ":24");
    snapshots.atPage(3, async () => {
      await gateway.cluster.admin.users.revoke("viewer", ["read"], "first");
      await waitFor("the revocation", async () => (await probe.say("SCARD a")).startsWith("-"));
    });
    assert.match(await reader.say("SINTERCARD 4 a b c d"), /^-NOPERM/);
  });

  await step("close the connection if the snapshot is lost in the middle of a reply", async () => {
    await fill("long", "RPUSH", names(100));
    const { pages } = snapshots;
    assert.deepEqual(members(await client.say("LRANGE long 0 -1")), names(100));
    snapshots.atPage(snapshots.pages - pages - 2, () => [...snapshots.open].at(-1).close());
    await assert.rejects(client.say("LRANGE long 0 -1"));
  });
}

Deno.test("large reads release their blocks under memory pressure, and continue in both directions", async () => {
  await using gateway = await Gateway.start({ redisPagingThreshold: 4 });
  const [client, other] = [await gateway.connect(), await gateway.connect()];
  await client.say(`ZADD z ${names(90).map((name, i) => `${i} ${name}`).join(" ")}`);
  for (const key of "abcd") await client.say(`SADD ${key} ${names(30).join(" ")}`);
  const { releaseBlocks } = RowSnapshot.prototype;
  let releases = 0;
  RowSnapshot.prototype.releaseBlocks = function () {
    return releases++, releaseBlocks.call(this);
  };
  threadMemory.rescale(0.4);
  try {
    const replies = await Promise.all([
      client.say("ZRANGE z 0 -1"),
      other.say("ZRANGE z 0 -1 REV"),
    ]);
    assert.deepEqual(replies.map(members), [names(90), names(90).reverse()]);
    assert.deepEqual(members(await client.say("SUNION a b c d")), names(30));
    assert.ok(releases > 0);
  } finally {
    threadMemory.rescale(1);
    RowSnapshot.prototype.releaseBlocks = releaseBlocks;
  }
});
