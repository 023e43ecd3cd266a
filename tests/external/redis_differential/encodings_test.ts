// The changes of encoding that random commands do not reach: field TTLs, which need Redis 8, and the size at which a sorted set is
// indexed before any rank is requested.

import assert from "node:assert/strict";
import { storedHead } from "../../../src/redis/evaluator/formats/head_row.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";
import { setUp } from "../redis_migration/support.ts";

async function compare({ source, target }, ...commands) {
  const [expected, actual] = await Promise.all([source.all(commands), target.all(commands)]);
  assert.deepEqual(actual, expected);
}

async function headHas({ gateway }, key, field) {
  const value = await gateway.cluster.table("first").get(key, "");
  return field in storedHead({ value, expireTs: 0 });
}

Deno.test(
  "A hash matches Redis when a field TTL moves it to rows, and back",
  needs("redis8"),
  async () => {
    await using test = await setUp("redis8");
    const step = async (command, isInline) => {
      await compare(
        test,
        command,
        "HLEN h",
        "HMGET h a b c",
        "HPEXPIRETIME h FIELDS 3 a b c",
        "PEXPIRETIME h",
      );
      assert.equal(await headHas(test, "h", "inline"), isInline, String(command));
    };
    const at = Date.UTC(2100, 0);
    await step("HSET h a 1 b 2", true);
    await step(`PEXPIREAT h ${at + 1}`, true);
    for (
      const command of [
        `HPEXPIREAT h ${at} FIELDS 1 a`,
        `HGETEX h PXAT ${at} FIELDS 1 b`,
        `HSETEX h PXAT ${at} FIELDS 1 c 3`,
      ]
    ) {
      await step(command, false);
      await step("HPERSIST h FIELDS 3 a b c", false);
      await step(
        ["RESTORE", "h", at + 1, await test.target.one("DUMP", "h"), "REPLACE", "ABSTTL"],
        true,
      );
    }
  },
);

Deno.test(
  "A sorted set matches Redis when its size gives it a rank index, and when it loses that",
  needs("redis8"),
  async () => {
    await using test = await setUp("redis8");
    for (let from = 0; from < 250_000; from += 5000) {
      await compare(test, [
        "ZADD",
        "z",
        ...Array.from({ length: 10_000 }, (_, i) => from + (i >> 1)),
      ]);
    }
    assert.equal(await headHas(test, "z", "rankIndex"), false);
    await compare(test, "ZADD z -1 first");
    await waitFor("the rank index", () => headHas(test, "z", "rankIndex"));
    const ranks = ["ZRANK z 249990", "ZRANK z 125000", "ZCOUNT z 5 249995", "ZRANGE z 7 9"];
    await compare(test, ...ranks, "ZREMRANGEBYRANK z 1 3", ...ranks);
    await compare(test, "ZRANGESTORE z z -20 -1", ...ranks);
    assert.equal(await headHas(test, "z", "rankIndex"), false);
  },
);
