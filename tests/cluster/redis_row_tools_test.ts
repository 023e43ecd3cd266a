// The shell's row tools on random Redis keys of every type, form of name, database and TTL, compared through the Redis port.
// docs/operate/redis-tables.md.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { quote } from "../../roles/shell/words.ts";
import { only, retimed, withRedisTables } from "../support/redis_tables.ts";
import { randomBytes, seeded } from "../support/seed.ts";
import { IS_SOAK } from "../support/soak.ts";
import { readKey } from "../../roles/shell/redis/key_reader.ts";
import { KeyWriter } from "../../roles/shell/redis/key_writer.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { hashKeyIn } from "../../src/redis/evaluator/key_rows/names.ts";
import { redisLayoutOf } from "../../src/schema/redis_layout.ts";
import { withProxy } from "../support/proxy.ts";
import { INLINE_BYTES_MAX } from "../../src/redis/evaluator/formats/inline_fields.ts";

const MIB = 1024 * 1024;
const count = (snapshot) => Object.keys(snapshot).length;
const linesOf = (path) => Deno.readTextFileSync(path).trim().split("\n");

const FILTERS = [
  ["-h prefix -x user:", ({ key }) => key.startsWith("user:")],
  ["-h postfix -x set", ({ key }) => key.endsWith("set")],
  ["-x '{' --database 3", ({ key, db }) => key.includes("{") && db === 3],
  ["-h exact -x 'user:{t}hash'", ({ key }) => key === "user:{t}hash"],
];

/** A hash with this value has a row for each field. */
const BEYOND_INLINE = "w".repeat(INLINE_BYTES_MAX);

const STORIES = {
  async "copy_data replaces whole keys, also later states of the same keys"(
    { tags, slots, shell, random },
  ) {
    await tags.scramble(random);
    const before = await tags.snapshot();
    assert.equal(new Set(Object.values(before).map(({ type }) => type)).size, 6);
    assert.equal((await shell("tags", "copy_data slots")).result.keys, count(before));
    assert.deepEqual(await slots.snapshot(), before);
    await tags.scramble(random);
    const changed = await tags.snapshot();
    await shell("slots", "copy_data tags -n");
    assert.deepEqual(await tags.snapshot(), { ...before, ...changed });
    await shell("slots", "copy_data tags -u -b 7");
    assert.deepEqual(await tags.snapshot(), { ...changed, ...before });
    await shell("tags", "copy_data slots -e");
    assert.deepEqual(await slots.snapshot(), retimed({ ...changed, ...before }, () => -1));
  },

  async "filters select keys by the application's names"({ tags, slots, shell, random }) {
    await slots.scramble(random);
    const all = await slots.snapshot();
    for (const [filter, passes] of FILTERS) {
      const selected = only(all, passes);
      assert.equal((await shell("slots", `count_data ${filter}`)).result.keys, count(selected));
      const { result: heads } = await shell("slots", `full_scan ${filter} -s exact -y ''`);
      assert.equal(heads.length, count(selected));
      await shell("tags", `clear_data -f; use slots; copy_data tags ${filter}`);
      assert.deepEqual(await tags.snapshot(), selected, filter);
      const { result } = await shell(
        "slots",
        `copy_data tags; use tags; clear_data ${filter} --all_databases`,
        1,
      );
      assert.equal(result.keys, count(selected));
      const isExplicit = filter.includes("--database");
      if (!isExplicit && Object.values(selected).some(({ db }) => db !== 0)) {
        assert.match((await shell("tags", `clear_data ${filter} -f`, 2)).text, /--all_databases/);
        assert.deepEqual(await tags.snapshot(), all, filter);
      }
      await shell("tags", `clear_data ${filter} ${isExplicit ? "" : "--database 0"} -f`);
      const isCleared = (key) => passes(key) && (key.db === 0 || isExplicit);
      assert.deepEqual(await tags.snapshot(), only(all, (key) => !isCleared(key)), filter);
      await shell("tags", `clear_data ${filter} --all_databases -f`);
      assert.deepEqual(await tags.snapshot(), only(all, (key) => !passes(key)), filter);
    }
    for (const order of ["largest", "oldest"]) {
      assert.equal((await shell("slots", `top_rows ${order} -n 1000`)).result.length, count(all));
    }
  },

  async "import accepts every export, with its rows in any order"(
    { tags, slots, shell, random, dir },
  ) {
    await tags.scramble(random);
    const before = await tags.snapshot();
    const files = ["a.jsonl", "a.csv", "a.parquet"].map((name) => `${dir}/${name}`);
    const lake = Deno.makeTempDirSync({ dir });
    await shell("tags", [...files, `${lake} -f parquet`].map((to) => `export ${to}`).join(";"));
    const lines = linesOf(files[0]).map((line) => [random.float(), line]).sort(([a], [b]) => a - b);
    const parts = Deno.makeTempDirSync({ dir });
    for (const [i, [, line]] of lines.entries()) {
      Deno.writeTextFileSync(`${parts}/${i % 3}.jsonl`, `${line}\n`, { append: true });
    }
    await tags.scramble(random);
    const changed = await tags.snapshot();
    await shell("tags", `import ${files[0]}`);
    assert.deepEqual(await tags.snapshot(), { ...changed, ...before });
    for (const path of [...files, `${lake}/tags`, parts]) {
      const { result } = await shell("slots", `clear_data -f; import ${path}`);
      assert.deepEqual([result.keys, result.rows], [count(before), lines.length]);
      assert.deepEqual(await slots.snapshot(), before, path);
    }
    await shell("slots", `import ${files[0]} --default_ttl`);
    const ownTtl = (ms, i) => i === 0 ? ms > 0 : ms;
    assert.deepEqual(
      retimed(await slots.snapshot(), ownTtl),
      retimed(before, (ms, i) => i === 0 || ms),
    );
  },

  async "the tools recognize a Redis table through a proxy"({ slots, shell, random, dir, metas }) {
    await slots.scramble(random);
    const before = await slots.snapshot();
    const [filter, passes] = FILTERS[0];
    await withProxy({ test: metas }, [], async ({ address }) => {
      await shell(
        "slots",
        `export ${dir}/proxy.jsonl; clear_data ${filter} --all_databases -f`,
        0,
        address,
      );
      assert.deepEqual(await slots.snapshot(), only(before, (key) => !passes(key)));
      await slots.scramble(random);
      const changed = await slots.snapshot();
      await shell("slots", `import ${dir}/proxy.jsonl; check_redis_keys`, 0, address);
      assert.deepEqual(await slots.snapshot(), { ...changed, ...before });
    });
  },

  async "a value filter spares small hashes, and the empty sort key selects whole keys"(
    { tags, shell },
  ) {
    await tags.call("flushall");
    await tags.call("hset", "small", "a", "stale", "b", "fresh");
    await tags.call("sadd", "set", "a");
    await tags.call("set", "string", "stale");
    assert.match(
      (await shell("tags", "clear_data -v anywhere -z stale -f", 1)).text,
      /was skipped/,
    );
    assert.deepEqual((await tags.call("keys", "*")).sort(), ["set", "small"]);
    await shell("tags", "clear_data -s exact -y '' -f");
    assert.deepEqual(await tags.call("keys", "*"), []);
  },

  async "--zstd applies to the rows of other clients in a shared table"(
    { tags, slots, shell, client, dir },
  ) {
    await Promise.all([tags, slots].map((port) => port.call("flushall")));
    const text = "compressible ".repeat(100);
    await client.table("tags", { compression: "zstd" }).set("native", "row", text);
    const frame = Buffer.from(await client.table("tags").get("native", "row"));
    await tags.call("set", "string", text);
    await tags.call("rpush", "list", frame);
    await shell(
      "tags",
      `export ${dir}/zstd.jsonl --zstd; use slots; import ${dir}/zstd.jsonl --zstd`,
    );
    assert.equal(Deno.readTextFileSync(`${dir}/zstd.jsonl`).split(text).length - 1, 2);
    assert.deepEqual(Buffer.from(await client.table("slots").get("native", "row")), frame);
    assert.equal(await slots.call("strlen", "string"), text.length);
    assert.equal(await slots.call("lindex", "list", 0), frame.toString("latin1"));
    for (const name of ["tags", "slots"]) await client.table(name).del("native", "row");
  },

  async "large values, long names and large collections survive every route"(
    { tags, slots, shell, random, dir },
  ) {
    const long = "n".repeat(MIB + 9);
    await tags.call("set", "value", Buffer.from(randomBytes(random, 2 * MIB)), "ex", 9000);
    await tags.call("hset", "names", long, 1, "short", 2);
    await tags.call("hexpire", "names", 9000, "fields", 1, long);
    await tags.call(
      "zadd",
      "many",
      Array.from({ length: 7000 }, (_, i) => [i % 9, `m${i}`]).flat(),
    );
    const before = await tags.snapshot();
    const files = ["jsonl", "csv", "parquet"].map((format) => `${dir}/large.${format}`);
    for (
      const route of [
        "copy_data slots -n",
        ...files.map((to) => `export ${to}; use slots; import ${to}`),
      ]
    ) {
      await slots.call("flushall");
      await shell("tags", route);
      assert.deepEqual(await slots.snapshot(), before, route);
    }
  },

  async "an incomplete collection in a file leaves the table's key alone"({ tags, shell, dir }) {
    const path = `${dir}/cut.jsonl`;
    await tags.call("rpush", "list", "a", "b", "c");
    await shell("tags", `export ${path}`);
    Deno.writeTextFileSync(path, linesOf(path).toSpliced(2, 1).join("\n"));
    const { result } = await shell("tags", `import ${path}`, 1);
    assert.match(result.problems[0].problem, /list "list" was not imported: .* 3, but it has 2/);
    assert.deepEqual(await tags.call("lrange", "list", 0, -1), ["a", "b", "c"]);
    await shell("tags", `import ${path} --repair`);
    assert.deepEqual(await tags.call("lrange", "list", 0, -1), ["a", "c"]);
    Deno.writeTextFileSync(path, '{"hash_key":"a{b}","value":{"base64":"/2gA"},"ttl":9000}');
    await shell("tags", `import ${path} --database 3`);
    const { contents, times } = (await tags.snapshot())["3/a{b}"];
    assert.deepEqual([contents, times[0] > 0], [["\xffh\x00"], true]);
  },

  async "import stores a row that Redis clients would not find only on request"(
    { tags, shell, client, dir },
  ) {
    const path = `${dir}/strings.jsonl`;
    Deno.writeTextFileSync(path, '{"hash_key":"user:{3}","value":"c"}');
    assert.match((await shell("tags", `import ${path}`, 1)).text, /--database 0.*--stored/);
    assert.equal(await client.table("tags").exist("user:{3}", ""), false);
    assert.equal((await shell("tags", `import ${path} --stored; get user:{3} ''`)).result, "c");
    await shell("tags", `del user:{3} ''; import ${path} --database 0`);
    assert.equal(await tags.call("get", "user:{3}"), "c");
  },

  async "name filters find Redis keys in a table without Redis settings"({ shell, client }) {
    await client.admin.createTable("plain", { partitionCount: 2, replicaCount: 1 });
    const table = client.table("plain");
    await shell("plain", "set user:{native} '' v; set \\xff{binary '' v; del \\xff{binary ''");
    await shell("plain", "clear_data --database 1 -f", 2);
    for (const [database, name] of [[0, "user:1"], [0, "user:{2}"], [0, "kept"], [1, "other"]]) {
      await table.set(hashKeyIn({ isSlotted: false }, { database, key: utf8(name) }), "", "v");
    }
    await shell("plain", "del user:{2} ''", 1);
    assert.equal((await shell("plain", "full_scan -h prefix -x user:")).result.length, 3);
    assert.equal((await shell("plain", "clear_data -h prefix -x user: -f")).result.removed, 3);
    assert.equal((await shell("plain", "clear_data --database 1 -f")).result.removed, 1);
    assert.equal(await table.fullScan().count(), 1);
    await client.admin.dropTable("plain");
  },

  async "commands refuse to change a part of a key, and keep function libraries"(
    { tags, slots, shell, client },
  ) {
    await tags.call("hset", "h", "field", "v", "other", BEYOND_INLINE);
    await tags.call("set", "{s}", "v", "ex", 9000);
    await client.table("tags").set("h", "native", "v");
    const before = await tags.snapshot();
    const member = quote(
      (await Array.fromAsync(client.table("tags").scan("h"))).at(-1).sortKey,
      true,
    );
    for (
      const line of [
        ...["set h # 1", "del h #", "incr h #", "expire h # 9", "multi_set h # 1", "multi_del h #"],
        ...["check_and_set h -c # -t exist -v 1", "check_and_mutate h -c '' -t exist del #"],
        ...["begin; del h #; commit", "multi_del_range h '' '' -y field", "clear_data -y field -f"],
        `transact ${JSON.stringify(`del tags h ${member}`)}`,
      ]
    ) {
      const typed = line.startsWith("transact") ? line : line.replace("#", () => member);
      assert.match((await shell("tags", typed, 1)).text, /a part of/, line);
    }
    for (
      const line of [
        "del",
        "get",
        "ttl",
        "exist",
        "persist",
        "incr",
        "multi_del",
        "multi_del_range",
      ]
    ) {
      assert.match(
        (await shell("tags", `${line} '{s}' ''`, 1)).text,
        /hash key of Redis key/,
        line,
      );
    }
    assert.match((await shell("tags", "set '{new}' '' v", 1)).text, /hash key of Redis key/);
    assert.deepEqual(await tags.snapshot(), before);
    await shell("tags", "copy_data slots -v exact -z v", 1);
    assert.deepEqual(await slots.snapshot(), only(before, ({ key }) => key === "{s}"));
    assert.ok(await client.table("slots").exist("h", "native"));
    assert.equal((await shell("tags", "clear_data -v exact -z v -f", 1)).result.removed, 2);
    assert.deepEqual(await tags.snapshot(), only(before, ({ key }) => key === "h"));

    const library = (n) => `#!lua name=l\nredis.register_function('f', function() return ${n} end)`;
    await tags.call("function", "load", library(1));
    await shell("tags", "clear_data -f; copy_data slots");
    assert.equal(await slots.call("fcall", "f", 0), 1);
    await tags.call("function", "load", "replace", library(2));
    assert.match((await shell("slots", "copy_data tags")).text, /keeps its own .*functions/);
    for (const port of [tags, slots]) await port.call("function", "flush");
  },

  async "check_redis_keys repairs what a copy of single rows has corrupted"(
    { tags, slots, shell, client, random, dir },
  ) {
    const rowsOf = (name) =>
      Array.fromAsync(client.table(name).fullScan({ returnExpireTs: true, stored: true }));
    await tags.scramble(random);
    await tags.call("zadd", "scores", 1, "ada", 2, "bob");
    await tags.call("hset", "user", "name", BEYOND_INLINE);
    await slots.call("sadd", "misplaced", "m");
    const old = await rowsOf("tags");
    await tags.scramble(random);
    await tags.call("zadd", "scores", 9, "ada");
    await tags.call("hset", "user", "city", "x", "mail", "y");
    await client.table("tags").batchSet([...old, ...await rowsOf("slots")]);
    const { result: found } = await shell("tags", "check_redis_keys", 1);
    for (const name of ["scores", "user", "misplaced"]) {
      assert.ok(found.some(({ key }) => key === name), name);
    }
    assert.equal((await shell("tags", "copy_data slots", 1)).result.failed, found.length);
    assert.equal(
      (await shell("tags", `export ${dir}/bad.jsonl`, 1)).result.inconsistent,
      found.length,
    );
    const { result } = await shell("tags", "check_redis_keys --repair");
    assert.deepEqual(result, found.map((one) => ({ ...one, repaired: true })));
    const after = await tags.snapshot();
    assert.deepEqual(after["0/scores"].contents[1], ["ada", "1", "bob", "2"]);
    assert.deepEqual(after["0/user"].contents[1], ["city", "mail", "name"]);
    assert.deepEqual(after["0/misplaced"].contents, [1, ["m"]]);
    for (const { type, contents: [size, elements] } of Object.values(after)) {
      if (typeof size === "number") {
        assert.equal(elements.length, type === "zset" ? 2 * size : size);
      }
    }
  },

  async "a repair and a large copy do not overwrite a concurrent write"({ tags, client }) {
    const table = client.table("tags");
    /** A writer before whose nth request another client sends a command. */
    const racing = (n, ...words) => {
      const writePart = async (...args) => {
        if (--n === 0) await tags.call(...words);
        return await client.writePart(...args);
      };
      return new KeyWriter({ writePart }, table, redisLayoutOf([["redis.types", "all"]]));
    };
    await tags.call("zadd", "z", 1, "a");
    await table.del("z", (await Array.fromAsync(table.scan("z"))).at(-1).sortKey);
    assert.equal(await racing(1, "zadd", "z", 0.5, "b").repair(utf8("z")), undefined);
    assert.deepEqual(await tags.call("zrange", "z", 0, -1), ["b", "a"]);

    await tags.call("rpush", "l", "a".repeat(MIB), "b");
    const key = await readKey(table, utf8("l"), true);
    await tags.call("del", "l");
    const creating = { concurrency: 1, keepsExisting: true };
    const [{ error }] = await racing(2, "rpush", "l", "c").write([key], creating);
    assert.match(error.message, /Another client wrote/);
    assert.deepEqual(await tags.call("lrange", "l", 0, -1), ["c"]);
    await tags.call("del", "l");
    await racing(2, "an unknown command, which aborts the copy").write([key], creating);
    assert.equal(await tags.call("exists", "l"), 0);
    assert.deepEqual(await racing(0).write([key], { concurrency: 1, keepsExisting: true }), [
      "written",
    ]);
    assert.equal(await tags.call("lindex", "l", 1), "b");
  },

  async "a large key keeps its old value until it is replaced, also if the tool stops"(
    { tags, client },
  ) {
    const table = client.table("tags");
    await tags.call("rpush", "l", "a".repeat(2 * MIB), Array(20_000).fill("b"));
    const key = await readKey(table, utf8("l"), true);
    await tags.call("rpush", "l", "later");
    const replace = async (afterBatch, routes = {}) => {
      const lengths = new Set();
      const writePart = async (name, part, timeoutMs) => {
        const isDone = await client.writePart(name, part, timeoutMs);
        lengths.add(await tags.call("llen", "l"));
        await afterBatch(part);
        return isDone;
      };
      const target = {
        name: table.name,
        timeoutMs: table.timeoutMs,
        now: () => table.now(),
        exist: (...row) => table.exist(...row),
        loadRoutes: async () => ({ ...await table.loadRoutes(), ...routes }),
      };
      const writer = new KeyWriter({ writePart }, target, redisLayoutOf([["redis.types", "all"]]));
      const [outcome] = await writer.write([key], { concurrency: 1 });
      return [outcome === "written", ...lengths];
    };
    assert.deepEqual(await replace(() => Promise.reject(new StoreError(Err.CLOSED))), [
      false,
      20_002,
    ]);
    const endLease = ({ changes }) => table.del("l", changes.at(-1).sortKey);
    assert.deepEqual(await replace(endLease), [false, 20_002]);
    assert.deepEqual(await replace(() => {}), [true, 20_002, 20_001]);
    // A timeout is retried, except in the batch that creates the lease.
    const timeoutAt = (n) => () => --n === 0 && Promise.reject(new StoreError(Err.TIMEOUT));
    await tags.call("rpush", "l", "later");
    assert.deepEqual(await replace(timeoutAt(1)), [false, 20_002]);
    assert.deepEqual(await replace(timeoutAt(2)), [true, 20_002, 20_001]);
    // Without leases, one transaction replaces it.
    await tags.call("rpush", "l", "later");
    assert.deepEqual(await replace(() => {}, { redisPolicy: { hasTransactions: false } }), [
      true,
      20_001,
    ]);
  },
};

Deno.test("The shell's row tools treat a Redis key as a whole", (test) =>
  withRedisTables(async (tools) => {
    for (const [name, story] of Object.entries(STORIES)) {
      await test.step(name, async () => {
        const random = seeded(name);
        for (let round = 0; round < (IS_SOAK ? 10 : 1); round++) {
          await tools.shell("tags", "clear_data -f; use slots; clear_data -f");
          await story({ ...tools, random });
          await tools.shell("tags", "check_redis_keys; use slots; check_redis_keys");
        }
      });
    }
  }));
