// `pegasus migrate` between real Redis and Valkey servers and a gateway with authentication.

import assert from "node:assert/strict";
import { sleep } from "../../../src/base/async.ts";
import { needs } from "../../support/requirements.ts";
import { SEED } from "../../support/seed.ts";
import { IS_SOAK } from "../../support/soak.ts";
import { waitFor } from "../../support/wait.ts";
import { assertSameData, type Migration, setUp } from "./support.ts";
import { fill, startWriter } from "./workload.ts";

const LIBRARY = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)";

/** Waits until the migration has applied more commands. */
async function following(migration: Migration): Promise<void> {
  const count = () => migration.of("progress").at(-1)?.commands ?? 0;
  const before = count();
  await waitFor("more commands", () => count() > before + 30);
}

/** Only the nightly run follows all of them. */
const SOURCES = [
  ["redis8", "SIGKILL", []],
  ["redis", "SIGINT", ["--repl-diskless-sync", "no"]],
  ["valkey", "SIGTERM", []],
] as const;

for (const [program, signal, flags] of IS_SOAK ? SOURCES : SOURCES.slice(0, 1)) {
  Deno.test(
    `migrate: follows a busy ${program}, and resumes after ${signal}`,
    needs(program),
    async () => {
      await using test = await setUp(program, flags);
      const { redis, source, target, migrate } = test;
      await fill(source, 11_000, IS_SOAK ? 3000 : 1200, program !== "redis");
      await source.one("FUNCTION", "LOAD", LIBRARY);
      await using writer = await startWriter(redis.address, program, SEED);
      const first = migrate();
      await first.reach("ready");
      await following(first);
      first.signal(signal);
      await first.exit({ SIGINT: 130, SIGKILL: 137, SIGTERM: 143 }[signal]);

      const second = migrate();
      await second.reach("ready");
      await following(second);
      await writer.stop();
      if (program === "redis8") {
        await source.all(Array(2).fill("XADD big:stream IDMP p duplicate * n 1"));
      }
      second.signal("SIGUSR2");
      await second.exit(0);
      assert.deepEqual(second.phases, ["follow", "compare", "ready", "finish"]);
      const repairs = [first, second].flatMap((one) => one.of("warning")).filter(({ reason }) =>
        !/IDMP/.test(reason)
      );
      assert.deepEqual(repairs, []);
      await assertSameData(source, target, program !== "redis");
      assert.equal(await target.one("FCALL", "answer", 0), "42");
      assert.match(await migrate().exit(1), /not empty/);
    },
  );
}

Deno.test(
  "migrate: renewed TTLs survive a lag, and a changed target is repaired",
  needs("redis8", "redis"),
  async () => {
    await using test = await setUp("redis8");
    const { source, target, migrate } = test;
    const long = "x".repeat(5000);
    await source.all([
      `HSET large a ${long} n 1`,
      `HSET fields a ${long} n 1 m 1`,
      "SET small 1",
      "SET kept 1",
    ]);
    const first = migrate();
    await first.reach("ready");
    // The target has these TTLs, and they run out before it learns that the source has removed them.
    const at = Date.now() + 2500;
    await source.all([
      `PEXPIREAT large ${at}`,
      `PEXPIREAT small ${at}`,
      `HPEXPIREAT fields ${at} FIELDS 2 n m`,
    ]);
    await waitFor("the TTLs", async () => {
      const times = await target.all(["PTTL large", "PTTL small", "HPTTL fields FIELDS 1 m"]);
      return !times.flat().includes("-1");
    });
    first.signal("SIGSTOP");
    await source.all([
      "PERSIST large",
      "INCR small",
      "PERSIST small",
      "HPERSIST fields FIELDS 2 n m",
    ]);
    await sleep(at - Date.now());
    first.signal("SIGCONT");
    await source.one("SET", "marker", 1);
    await waitFor("the marker", async () => await target.one("GET", "marker") === "1");
    await source.one("SET", "marker", 2);
    await waitFor("the marker", async () => await target.one("GET", "marker") === "2");
    for (const key of ["large", "fields"]) {
      assert.equal(
        await target.one("HLEN", key),
        await source.one("HLEN", key),
      );
    }
    assert.equal(await target.one("GET", "small"), await source.one("GET", "small"));

    // A lost connection makes it resume and compare again.
    await target.all(["SET kept 2", "SET extra 1"]);
    await source.one("CLIENT", "KILL", "TYPE", "replica");
    await first.reach("ready", 2);
    assert.deepEqual(first.of("warning").map(({ key }) => key), ["kept", "extra"]);
    await source.all([
      "SELECT 1",
      "SET other 1",
      "SELECT 0",
      "SWAPDB 0 1",
      "SET a 1",
      "FLUSHDB",
      "SET b 1",
    ]);
    await first.reach("ready", 3);
    await source.all(["SELECT 1", "FLUSHDB", "SET c 1", "SELECT 2", "SET b 2", "SELECT 15"]);
    await source.all(["SET b 15", "FLUSHDB", "SELECT 0"]);
    // It does not finish while the source is written to. The writer is a process, because this one may be busy as the gateway.
    const args = ["-p", `${test.redis.port}`, "-r", "200", "-i", "0.01", "incr", "late"];
    const late = new Deno.Command("redis-cli", { args }).output();
    await waitFor("the writer", async () => await source.one("EXISTS", "late") === "1");
    first.signal("SIGUSR2");
    await Promise.all([late, first.exit(0)]);
    await assertSameData(source, target, true);
  },
);

Deno.test(
  "migrate: imports a file, and names the keys that it cannot move",
  needs("redis8"),
  async () => {
    await using test = await setUp("redis8", ["--databases", "100"]);
    const { redis, source, target, migrate } = test;
    await fill(source, 600, 600, true);
    await source.one("SETBIT", "long bitmap", 20_000_000, 1);
    const long = "x".repeat(2_000_000);
    await source.all([["SET", "long", long, "EX", 9000], ["RPUSH", "long list", "a", long, "b"]]);
    await source.all([
      ...["VADD vectors VALUES 2 1 2 e", "ARSET array 0 a 1 2.5", [
        "RPUSH",
        "huge",
        long.repeat(9),
      ]],
      ...["SELECT 99", "SET far 1", "SELECT 0", "SAVE"],
    ]);
    const file = `${redis.dir}/dump.rdb`;
    await target.one("SET", "old", 1);
    assert.match(await migrate(file).exit(1), /not empty/);
    const bytes = Deno.readFileSync(file);
    Deno.writeFileSync(`${file}.part`, bytes.subarray(0, bytes.length - 100));
    assert.match(await migrate(`${file}.part`, "--replace").exit(1), /truncated/);
    assert.equal(await target.one("GET", "old"), "1");

    const migration = migrate(file, "--replace");
    await migration.exit(3);
    const failed = migration.of("failed").map(({ db, key }) => `${db} ${key}`);
    assert.deepEqual(failed.sort(), ["0 array", "0 huge", "0 vectors", "99 far"]);
    await source.one("DEL", "vectors", "array", "huge");
    await assertSameData(source, target, true);
  },
);
