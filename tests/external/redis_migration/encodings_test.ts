// Strings above 16 MiB and the other compact encodings, from a real Redis and back to it.

import assert from "node:assert/strict";
import { readKey } from "../../../roles/shell/redis/key_reader.ts";
import { latin, utf8 } from "../../../src/base/bytes.ts";
import { needs } from "../../support/requirements.ts";
import { randomBytes, seeded } from "../../support/seed.ts";
import { IS_SOAK } from "../../support/soak.ts";
import { waitFor } from "../../support/wait.ts";
import { setUp } from "./support.ts";

const MIB = 1024 * 1024;
const LAST_BIT = IS_SOAK ? 2 ** 32 - 1 : 8 * 25 * MIB + 3;
const FLAGS = ["--enable-debug-command", "yes"];

const FILL = [
  `SETBIT bits ${LAST_BIT} 1`,
  ["SETRANGE", "bits", MIB - 50_000, latin(randomBytes(seeded("bitmap"), 7000)).repeat(20)],
  "EXPIRE bits 9000",
  `SETBIT zeros ${8 * 16 * MIB} 0`,
];

/** Restores a key of the target into Redis, which compares it with its own. */
async function assertSame({ source, target }, key) {
  await source.one(
    "RESTORE",
    "back",
    await target.one("PEXPIRETIME", key).then((ms) => Math.max(0, ms)),
    await target.one("DUMP", key),
    "ABSTTL",
  );
  const [[expected, actual], expiry, backExpiry] = await source.all([
    `DEBUG DIGEST-VALUE ${key} back`,
    `PEXPIRETIME ${key}`,
    "PEXPIRETIME back",
    "DEL back",
  ]);
  assert.deepEqual([actual, backExpiry], [expected, expiry], key);
}

Deno.test(
  "migrate: follows a long bitmap, and keys get the compact encodings",
  needs("redis"),
  async () => {
    await using test = await setUp("redis", FLAGS);
    const { source, target, gateway, migrate } = test;
    await source.all([...FILL, "HSET small a 1", [
      "ZADD",
      "ranked",
      ...Array.from({ length: 3000 }, (_, i) => i >> 1),
    ]]);
    const migration = migrate();
    await migration.reach("ready");
    const headOf = async (key) =>
      (await readKey(gateway.cluster.table("first"), utf8(key), false)).head;
    await waitFor(
      "a rank index",
      async () =>
        await target.one("ZRANK", "ranked", 1400) === "1400" &&
        "rankIndex" in await headOf("ranked"),
    );
    const { generation } = await headOf("bits");
    await source.all([
      "SETBIT bits 77 1",
      "BITOP OR zeros zeros bits",
      "ZREMRANGEBYRANK ranked 0 99",
      "HSET small b 2",
    ]);
    migration.signal("SIGUSR2");
    await migration.exit(0);
    assert.equal((await headOf("bits")).generation, generation, "the bitmap was copied only once");
    assert.ok("inline" in await headOf("small"));
    assert.equal(await target.one("ZRANK", "ranked", 1400), "1300");
    for (const key of ["bits", "zeros", "small", "ranked"]) {
      await assertSame(test, key);
    }
  },
);

Deno.test(
  "migrate: imports long strings from append-only files, and names those that a table cannot store",
  needs("redis"),
  async () => {
    await using test = await setUp("redis", [
      ...FLAGS,
      "--appendonly",
      "yes",
      "--rdbcompression",
      "no",
      "--auto-aof-rewrite-percentage",
      "0",
    ]);
    const { redis, source, target, gateway, migrate } = test;
    await gateway.cluster.admin.updateEnvs("second", { set: { "redis.encodings": "rows" } });
    await source.all([...FILL, "BGREWRITEAOF"]);
    await source.until("INFO", /aof_rewrite_in_progress:0/);
    await source.all([
      ...["SETBIT bits 5 1", ["SET", "set", "a".padEnd(17 * MIB, "\xff")], "BITOP NOT set set"],
      ...["COPY zeros refused DB 1", "CONFIG SET appendonly no"],
    ]);
    const migration = migrate(`${redis.dir}/appendonlydir`);
    await migration.exit(3);
    assert.match(JSON.stringify(migration.of("failed")), /refused.*redis.encodings=compact/);
    for (const key of ["bits", "zeros", "set"]) await assertSame(test, key);
    assert.deepEqual(await target.all(["SELECT 1", "EXISTS refused"]), ["OK", "0"]);
  },
);

Deno.test("RESTORE, BITOP and DUMP of long strings agree with Redis", needs("redis"), async () => {
  await using test = await setUp("redis", FLAGS);
  const { source, target } = test;
  await source.all([...FILL, "PERSIST bits"]);
  await target.one("RESTORE", "first", 0, await source.one("DUMP", "bits"));
  await target.one("RESTORE", "bits", 0, await target.one("DUMP", "first"));
  await assertSame(test, "bits");
  for (
    const line of [
      "SET short abc",
      "BITOP NOT r bits",
      "BITOP XOR r r short none",
      "BITOP AND r r short",
    ]
  ) {
    assert.deepEqual(await target.all([line]), await source.all([line]));
    if (line.startsWith("BITOP")) await assertSame(test, "r");
  }
});
