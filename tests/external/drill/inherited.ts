// What the drill creates on the previous release besides rows and backups, and what must have become of it after an upgrade.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import { checkMirror } from "../../support/feed_mirror.ts";
import { SLOW } from "../../support/installed/machines.ts";
import { waitFor } from "../../support/wait.ts";
import type { Application } from "./application.ts";

type Shell = (commands: string) => Promise<string>;

const SUBSCRIPTION = { name: "audit", prefix: "redis-" };
const MEMBERS = Array.from({ length: 10_100 }, (_, i) => `m${i}`);
const HIGH_BIT = 200_000_000;

/** Repeats a command that has timed out, as it may during a failover or on a busy machine. */
async function send(
  redis: Application["redis"],
  name: string,
  ...args: (string | number)[]
): Promise<unknown> {
  const deadline = performance.now() + SLOW.timeoutMs;
  for (;;) {
    try {
      return await redis.call(name, args);
    } catch (error) {
      if (!/^(UNKNOWN|TRYAGAIN)/.test(error.message) || performance.now() > deadline) throw error;
    }
  }
}

/** Creates a compaction rule, a subscription, and Redis keys that have several rows. */
export async function createState(application: Application, shell: Shell): Promise<void> {
  const { cluster, redis } = application;
  await shell("use cache; add_compaction_operation -o delete --hashkey_pattern db");
  let isReady = false;
  for await (const { kind } of cluster.table("cache").changes({ ...SUBSCRIPTION, from: "rows" })) {
    if (isReady) break;
    isReady = kind === "ready";
  }
  await waitFor(
    "chunked strings",
    () => redis.setbit("large:bits", HIGH_BIT, 1).then(() => true, () => false),
    SLOW,
  );
  await send(redis, "setrange", "large:log", 0, "x".repeat(40_000));
  for (let at = 0; at < MEMBERS.length; at += 1000) {
    await send(redis, "sadd", "large:set", ...MEMBERS.slice(at, at + 1000));
  }
}

/** The keys are whole and can be written. Call it on any version. */
export async function checkKeys({ redis }: Application): Promise<void> {
  assert.equal(await send(redis, "bitpos", "large:bits", 1), HIGH_BIT);
  assert.equal(await send(redis, "getrange", "large:log", 0, 39_999), "x".repeat(40_000));
  assert.equal(await send(redis, "scard", "large:set"), MEMBERS.length);
  await send(redis, "setbit", "fresh", HIGH_BIT, 1);
  await send(redis, "del", "fresh");
}

/** The rule deletes the keys that it names, and no others. */
export async function checkRule({ redis }: Application, shell: Shell): Promise<void> {
  const other = redis.duplicate({ db: 3 });
  try {
    await send(other, "mset", "olddb", 1, "user", 1);
    await shell("manual_compact cache --yes");
    assert.deepEqual(await send(other, "keys", "*"), ["user"]);
  } finally {
    other.disconnect();
  }
}

/** The subscription delivers every write since its creation. */
export async function checkSubscription({ cluster, acknowledged }: Application): Promise<void> {
  const missing = new Set(acknowledged.redis);
  const signal = AbortSignal.timeout(SLOW.timeoutMs);
  for await (const change of cluster.table("cache").changes({ ...SUBSCRIPTION, signal })) {
    if (change.kind === "put") missing.delete(fromUtf8(change.hashKey));
    if (missing.size === 0) break;
  }
  assert.deepEqual([...missing], []);
}

/** The application's library can copy the keys from a new feed. This gives the set an index, which a rollback may have to remove. */
export async function checkFeed(application: Application): Promise<void> {
  const { cluster, redis } = application;
  await using current = application.open();
  await send(redis, "srandmember", "large:set", 10);
  await checkMirror(
    cluster.table("cache"),
    current.table("cache"),
    "large:",
    () => send(redis, "append", "large:log", "y"),
  );
}
