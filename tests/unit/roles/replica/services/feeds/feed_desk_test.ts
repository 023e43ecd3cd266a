// Long polls at real servers: they are answered when something comes, when time is over and when the server stops, and
// tell nothing twice or from before.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import { decode } from "../../../../../../src/schema/codec/codec.ts";
import { decodeKey } from "../../../../../../src/schema/key_format.ts";
import { LOG_BEGIN, type LogPosition } from "../../../../../../src/schema/log_position.ts";
import { threadMemory } from "../../../../../../src/runtime/thread_memory.ts";
import {
  type AskedPlace,
  changedRowsList,
  Changes,
  type FeedFilter,
  type ReachedPlace,
  Subscription,
} from "../../../../../../src/schema/messages/changes_rpc.ts";
import { FeedDesk } from "../../../../../../roles/replica/services/feeds/feed_desk.ts";
import { type Cluster, P, withCluster } from "../../group_fixture.ts";
import { waitFor } from "../../../../../support/wait.ts";

const ALL: FeedFilter = { kind: "all", key: utf8("") };

interface Poll {
  readonly after?: LogPosition;
  readonly at?: AskedPlace["at"];
  readonly filter?: FeedFilter;
  readonly waitMs?: number;
  readonly bytesMax?: number;
}

async function poll(cluster: Cluster, node: number, poll: Poll): Promise<ReachedPlace> {
  const { after = LOG_BEGIN, at = "behind", filter = ALL, waitMs = 60_000, bytesMax = 1e6 } = poll;
  const { decree, timestampUs } = after;
  const place = { partition: P, at, after: { decree, timestampUs }, taken: 0 };
  const rest = { wantsOld: false, subscription: "", subscriptionId: 0 };
  const request = { places: [place], filter, bytesMax, waitMs, ...rest };
  const { places } = await cluster.client.call(cluster.addresses[node]!, Changes, request, 90_000);
  return places[0]!;
}

function keysOf({ changes }: ReachedPlace): string[] {
  if (changes.length === 0) return [];
  return decode(changedRowsList, changes, "changes").flatMap((rows) =>
    rows.changes.map(({ key }) => fromUtf8(decodeKey(key)!.hashKey))
  );
}

Deno.test("A follower that waits is told of what passes its filter, by every member", () =>
  withCluster(2, async (cluster) => {
    await cluster.assign();
    await cluster.add(1);
    await cluster.put(0, "before", "x");
    const { after } = await poll(cluster, 0, { at: "newest" });
    const feeds = [0, 1].map((node) => cluster.nodes[node]!.services.find(FeedDesk));
    const applied = () => cluster.core(1)!.applied >= after.decree;
    await waitFor("the secondary follows", applied);
    const all = poll(cluster, 0, { after });
    const some = poll(cluster, 0, { after, filter: { kind: "prefix", key: utf8("user:") } });
    const one = poll(cluster, 1, { after, filter: { kind: "hashKey", key: utf8("user:2") } });
    await waitFor(
      "waits",
      () => feeds[0]!.counters.waiting === 2 && feeds[1]!.counters.waiting === 1,
    );
    await cluster.put(0, "other", "x");
    assert.deepEqual(keysOf(await all), ["other"]);
    await cluster.put(0, "user:1", "x");
    assert.deepEqual(keysOf(await some), ["user:1"]);
    await cluster.put(0, "user:2", "x");
    const last = await one;
    assert.deepEqual([keysOf(last), last.isLeader], [["user:2"], false]);
    assert.deepEqual(keysOf(await poll(cluster, 0, { after })), ["other", "user:1", "user:2"]);
    assert.equal(feeds[0]!.counters.waiting, 0);
  }));

Deno.test("A follower hears how far it is although nothing passed, and when its server stops", () =>
  withCluster(1, async (cluster) => {
    await cluster.assign();
    const { after } = await poll(cluster, 0, { at: "newest" });
    const none: FeedFilter = { kind: "hashKey", key: utf8("absent") };
    for (let i = 0; i < 5; i++) await cluster.put(0, `k${i}`, "x");
    const idle = await poll(cluster, 0, { after, filter: none, waitMs: 50 });
    assert.deepEqual([keysOf(idle), idle.after.decree], [[], after.decree + 5]);
    const waiting = poll(cluster, 0, { after: idle.after });
    const feeds = cluster.nodes[0]!.services.find(FeedDesk);
    await waitFor("it waits", () => feeds.counters.waiting === 1);
    await cluster.stop(0);
    const { state, after: at } = await waiting;
    assert.deepEqual([state, at], ["read", idle.after]);
  }));

Deno.test("Who is far behind gets everything in pieces, and each begins where the last one ended", () =>
  withCluster(1, async (cluster) => {
    await cluster.assign();
    const value = "x".repeat(1000);
    for (let i = 0; i < 100; i++) await cluster.put(0, `k${i}`, value);
    const heard: string[] = [];
    let after: LogPosition = LOG_BEGIN;
    let answers = 0;
    for (; heard.length < 100; answers++) {
      const place = await poll(cluster, 0, { after, bytesMax: 10_000 });
      assert(place.after.decree > after.decree);
      heard.push(...keysOf(place));
      after = place.after;
    }
    assert.deepEqual(heard, Array.from({ length: 100 }, (_, i) => `k${i}`));
    assert(answers >= 8, `${answers} answers`);
  }));

Deno.test("How far a named subscription is behind is the age of the oldest write that it has not taken", () =>
  withCluster(1, async (cluster) => {
    await cluster.assign();
    const feeds = cluster.nodes[0]!.services.find(FeedDesk);
    const lag = () => feeds.counters.lags.map(({ name, seconds }) => [name, seconds > 0]);
    const stand = async (after: LogPosition) => {
      const request = {
        partition: P,
        name: "index",
        step: "set" as const,
        after,
        count: 1,
        taken: 0,
        id: 0,
        term: 0,
      };
      await cluster.client.call(cluster.addresses[0]!, Subscription, request, 90_000);
    };
    await cluster.put(0, "before", "x");
    const { after } = await poll(cluster, 0, { at: "newest" });
    assert.deepEqual(lag(), []);
    await stand(after);
    assert.deepEqual(lag(), [["index", false]]);
    await cluster.put(0, "missed", "x");
    await waitFor("it is behind", () => lag()[0]![1] === true);
    await stand((await poll(cluster, 0, { at: "newest" })).after);
    assert.deepEqual(lag(), [["index", false]]);
  }));

Deno.test("A named subscription that has taken a part of a mutation stands before it", () =>
  withCluster(1, async (cluster) => {
    await cluster.assign();
    await cluster.put(0, "before", "x");
    const before = (await poll(cluster, 0, { at: "newest" })).after;
    await cluster.put(0, "partly", "x");
    const { after } = await poll(cluster, 0, { at: "newest" });
    const ask = async (step: "set" | "look", taken: number) => {
      const request = { partition: P, name: "index", step, after, count: 1, taken, id: 0, term: 0 };
      const { client, addresses } = cluster;
      return (await client.call(addresses[0]!, Subscription, request, 90_000)).after;
    };
    await ask("set", 1);
    assert.deepEqual(await ask("look", 0), before);
    // Who follows from there on has the rest of it with the next request only.
    const follow = async (taken: number) => {
      const place = { partition: P, at: "behind" as const, after, taken };
      const rest = { filter: ALL, wantsOld: false, bytesMax: 1e6, waitMs: 0 };
      const request = { places: [place], subscription: "index", subscriptionId: 0, ...rest };
      await cluster.client.call(cluster.addresses[0]!, Changes, request, 90_000);
    };
    await follow(1);
    assert.deepEqual(await ask("look", 0), before);
    await follow(0);
    assert.deepEqual(await ask("look", 0), after);
  }));

Deno.test("Feeds keep recent mutations within their memory share, and lose no change by it", async () => {
  const { feeds: memory } = threadMemory.accounts;
  const { limitBytes, usedBytes } = memory;
  memory.limitBytes = usedBytes + 10_000;
  await withCluster(1, async (cluster) => {
    await cluster.assign();
    await cluster.put(0, "before", "x");
    const { after } = await poll(cluster, 0, { at: "newest" });
    await poll(cluster, 0, { after, waitMs: 1 });
    const keys = Array.from({ length: 20 }, (_, i) => `k${i}`);
    for (const key of keys) {
      await cluster.put(0, key, "x".repeat(3000));
      assert.ok(!memory.isExceeded);
    }
    assert.ok(memory.usedBytes > usedBytes);
    assert.deepEqual(keysOf(await poll(cluster, 0, { after })), keys);
  }).finally(() => memory.limitBytes = limitBytes);
  assert.equal(memory.usedBytes, usedBytes);
});
