// Imports of the append-only files that real servers write.

import assert from "node:assert/strict";
import { needs } from "../../support/requirements.ts";
import { SEED } from "../../support/seed.ts";
import { assertSameData, setUp } from "./support.ts";
import { fill, randomWrites } from "./workload.ts";

const AOF = ["--appendonly", "yes", "--appendfsync", "no", "--aof-timestamp-enabled", "yes"];

for (
  const [program, flags] of [["redis", ["--aof-use-rdb-preamble", "no"]], ["redis8", []], [
    "valkey",
    ["--appendfilename", "my é.aof"],
  ]]
) {
  Deno.test(`migrate: imports an append-only directory of ${program}`, needs(program), async () => {
    await using test = await setUp(program, [...AOF, ...flags]);
    const { redis, source, target, migrate } = test;
    await fill(source, 1100, 300, program !== "redis");
    // A base of commands cannot hold pending entries that have been deleted.
    if (program === "redis") await source.all(["XACK big:stream g 1-1 2-1 3-1 4-1 5-1 9-1"]);
    await source.all(["BGREWRITEAOF"]);
    await source.until("INFO", /aof_rewrite_in_progress:0/);
    await source.all([
      ...["MULTI", "SET renewed 1 PX 50", "INCR renewed", "PERSIST renewed", "EXEC"],
      ...randomWrites(program, SEED)(600),
      ["RESTORE", "restored", 9_000_000, await source.one("DUMP", "big:zset")],
      [
        "FUNCTION",
        "LOAD",
        "#!lua name=lib\nredis.register_function('answer', function() return 42 end)",
      ],
      // The gateway has no BITOP DIFF.
      ...[
        "DEL bits",
        "SWAPDB 1 15",
        "SELECT 2",
        "FLUSHDB",
        "SET after 1",
        "SELECT 0",
        "SET clock 1 PX 50",
      ],
    ]);
    // Redis logs each expiry, and the files must not change during the import.
    await source.until("EXISTS clock", /0/);
    await source.one("CONFIG", "SET", "appendonly", "no");
    await migrate(`${redis.dir}/appendonlydir`).exit(0);
    await assertSameData(source, target, program !== "redis");
    assert.equal(await target.one("FCALL", "answer", 0), "42");
  });
}

Deno.test(
  "migrate: a base file never passes for all data, and redis-cli's snapshot is read",
  needs("redis"),
  async () => {
    await using test = await setUp("redis", AOF);
    const { redis, source, target, migrate } = test;
    await source.all(["SET balance 1", "BGREWRITEAOF"]);
    await source.until("INFO", /aof_rewrite_in_progress:0/);
    await source.one("INCR", "balance");
    const [base, incr] = ["base.rdb", "incr.aof"].map((name) =>
      `${redis.dir}/appendonlydir/appendonly.aof.2.${name}`
    );
    const imported = async (path: string, code: number) => {
      await migrate(path, "--replace").exit(code);
      return await target.one("GET", "balance");
    };
    assert.equal(await imported(base, 0), "2");
    const copy = `${redis.dir}/copy`;
    Deno.copyFileSync(base, copy);
    assert.equal(await imported(copy, 3), "1");
    // Redis 6 has both parts in one file.
    Deno.writeFileSync(copy, Deno.readFileSync(incr), { append: true });
    assert.equal(await imported(copy, 0), "2");
    await source.one("INCR", "balance");
    const { stdout } = await new Deno.Command("redis-cli", {
      args: ["-p", `${redis.port}`, "--rdb", "-"],
    }).output();
    Deno.writeFileSync(copy, stdout);
    assert.equal(await imported(copy, 0), "3");
  },
);

Deno.test("migrate: a large key that exists is replaced atomically", needs("redis"), async () => {
  await using test = await setUp("redis");
  const { redis, source, target, migrate } = test;
  const elements = Array.from({ length: 12_000 }, (_, i) => String(i).padEnd(200, "."));
  await source.all([["RPUSH", "large", ...elements], "EXPIRE large 9000", "SAVE"]);
  await target.one("RPUSH", "large", "old");
  let isOver = false;
  const running = migrate(`${redis.dir}/dump.rdb`, "--merge").exit(0).finally(() => isOver = true);
  const lengths = new Set(["1", "12000"]);
  while (!isOver) lengths.add(await target.one("LLEN", "large"));
  await running;
  assert.deepEqual([...lengths], ["1", "12000"]);
  await assertSameData(source, target, false);
});

Deno.test("migrate: a dry run reports the plan, and writes nothing", needs("redis"), async () => {
  await using test = await setUp("redis", []);
  const { redis, source, target, migrate } = test;
  await source.all(["SET a 1", "SADD b 1", "SAVE"]);
  const sources = [`redis://${redis.address}`, `${redis.dir}/dump.rdb`];
  const plan = async (from: string, ...flags: string[]) => {
    const migration = migrate(from, "--dry-run", ...flags);
    await migration.exit(0);
    return migration.of("note").map(({ message }) => message).join("\n");
  };
  for (const from of sources) assert.match(await plan(from), /^Would copy 2 keys to database 0$/m);
  await target.one("SET", "kept", "1");
  assert.match(await migrate(sources[0], "--dry-run").exit(1), /is not empty/);
  assert.match(await plan(sources[1], "--replace"), /after deleting/);
  assert.deepEqual(await target.one("KEYS", "*"), ["kept"]);
  assert.match(await source.one("INFO", "stats"), /sync_full:0/);
});
