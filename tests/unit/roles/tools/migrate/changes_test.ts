// Which commands of the replication stream are replayed, and what follows when their outcome is uncertain.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import { ChangeSet } from "../../../../../roles/tools/migrate/change_set.ts";
import { KeyWriter } from "../../../../../roles/tools/migrate/key_writer.ts";
import { ErrorReply, RespReader } from "../../../../../roles/tools/migrate/resp.ts";

const textOf = (words) =>
  words.map((word) => word instanceof Uint8Array ? fromUtf8(word) : word).join(" ");
const BIG = { db: 0, key: utf8("big") };

/** A change set in which "big" was copied at offset 100. */
function withTrackedKey(times = {}): ChangeSet {
  const changes = new ChangeSet();
  changes.track(BIG, { offset: 100, keyExpireMs: Infinity, fieldExpireMs: Infinity, ...times });
  return changes;
}

function plan(changes: ChangeSet, offset: number, ...lines: string[]): string[] {
  for (const line of lines) changes.add(line.split(" ").map(utf8), offset);
  return changes.take().flatMap(({ db, key, commands }) =>
    commands?.map(textOf) ?? `copy ${db} ${fromUtf8(key)}`
  );
}

Deno.test("migrate: only commands that follow the copy of a tracked key are replayed", () => {
  assert.deepEqual(plan(new ChangeSet(), 200, "rpush big a", "rpush big b"), ["copy 0 big"]);
  const changes = withTrackedKey();
  assert.deepEqual(plan(changes, 100, "rpush big a", "del big"), []);
  assert.deepEqual(plan(changes, 101, "rpush big b", "lmove big small left right"), [
    ...["rpush big b", "LPOP big", "copy 0 small"],
  ]);
  assert.deepEqual(plan(changes, 102, "select 1", "rpush big c", "select 0"), ["copy 1 big"]);
  assert.deepEqual(plan(changes, 103, "del big", "rpush big d"), ["copy 0 big"]);
});

Deno.test("migrate: overwrites lose their conditions, and XADD its hints", () => {
  const lines = ["incr a", "set a 1 nx pxat 5", "mset b 1 c 2", "set c 3 keepttl"];
  assert.deepEqual(plan(new ChangeSet(), 1, ...lines), ["SET a 1 pxat 5", "SET b 1", "copy 0 c"]);
  assert.deepEqual(
    plan(withTrackedKey(), 101, "xadd big idmp p i maxlen = 5 limit 9 1-1 limit 3"),
    ["xadd big maxlen = 5 1-1 limit 3"],
  );
});

Deno.test("migrate: a duplicate from an idempotent producer adds no entry", () => {
  const duplicates = ["xadd big idmp p i * n 1", "xadd big idmpauto p maxlen ~ 5 * n 1"];
  assert.deepEqual(plan(withTrackedKey(), 101, ...duplicates), []);
  assert.deepEqual(plan(withTrackedKey(), 101, "xadd big idmp * * 1-1 * *"), ["xadd big 1-1 * *"]);
});

Deno.test("migrate: a key is copied again if a replayed command may have gone wrong", async () => {
  const soon = Date.now();
  for (
    const [line, times, response, expected] of [
      ["hincrby big f 1", {}, 1, []],
      ["hincrby big f 1", {}, new ErrorReply("UNKNOWN no response"), ["copy 0 big"]],
      ["hincrby big f 1", {}, new ErrorReply("ERR unknown command"), ["copy 0 big"]],
      ["hset big f 1", { keyExpireMs: soon }, 1, ["copy 0 big"]],
      ["hincrby big f 1", { fieldExpireMs: soon }, 1, ["copy 0 big"]],
      ["hset big f 1", { fieldExpireMs: soon }, 1, []],
      ["hpersist big fields 1 f", { fieldExpireMs: soon }, [-2], ["copy 0 big"]],
    ] as const
  ) {
    const changes = withTrackedKey(times);
    const target = { defaultTtlMs: () => Infinity, claim() {}, ask: () => [response] };
    const writer = new KeyWriter(target, changes, { pause() {}, waitFor() {}, succeed() {} });
    changes.add(line.split(" ").map(utf8), 101);
    const [change] = changes.take();
    await writer.replay(change, change.commands, change.validUntilMs);
    await writer.flush();
    assert.deepEqual(plan(changes, 102), expected, `${line} ${JSON.stringify(times)}`);
  }
});

Deno.test("migrate: responses are decoded wherever the stream is cut, and bytes are counted", async () => {
  const bytes = utf8("\n\n*5\r\n$4\r\na\r\nb\r\n$-1\r\n:-2\r\n$6\r\ntoobig\r\n-ERR no\r\n");
  for (let size = 1; size <= bytes.length; size++) {
    let at = 0;
    const reader = new RespReader("the source", async () => bytes.slice(at, at += size));
    const expected = [utf8("a\r\nb"), null, -2, null, new ErrorReply("ERR no")];
    assert.deepEqual(await reader.response(5, true), expected);
    assert.equal(reader.consumed, bytes.length);
  }
});

Deno.test("migrate: a short default TTL is removed in the transaction that creates the key", async () => {
  const changes = withTrackedKey({});
  const ask = (_, requests) => {
    assert.deepEqual(requests.map(([name]) => name), ["MULTI", "SET", "PERSIST", "EXEC"]);
    return ["OK", "QUEUED", "QUEUED", [new ErrorReply("ERR too large"), 0]];
  };
  const writer = new KeyWriter({ defaultTtlMs: () => 1000, claim() {}, ask }, changes, {
    pause() {},
  });
  await writer.replay({ db: 0, key: utf8("a") }, [["SET", "a", "1"]], Infinity);
  await writer.flush();
  assert.deepEqual(plan(changes, 102), ["copy 0 a"]);
});
