// What `pegasus migrate` checks before it copies, and the data and connections that need special care.

import assert from "node:assert/strict";
import { reservePort } from "../../support/ports.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";
import { Client, setUp } from "./support.ts";

const library = (name: string, result = 1) =>
  `#!lua name=${name}\nredis.register_function('${name}', function() return ${result} end)`;

Deno.test(
  "migrate: what is missing is reported before the source forks",
  needs("redis"),
  async () => {
    await using test = await setUp("redis");
    const { redis, source, target, migrate } = test;
    await source.all(["SELECT 1", "SET a 1", "ACL SETUSER default -dump -scan"]);
    assert.match(await migrate().exit(1), /\+dump \+scan.*--from FILE/);
    await source.all(["ACL SETUSER default +@all -psync"]);
    assert.match(await migrate().exit(1), /needs PSYNC.*--from FILE/);
    await source.all(["ACL SETUSER default +@all", ["FUNCTION", "LOAD", library("both")]]);
    await target.all([["FUNCTION", "LOAD", library("both", 2)], "SELECT 1"]);
    assert.match(await migrate().exit(1), /different library/);
    await target.one("SET", "kept", 1);
    await test.gateway.cluster.admin.updateEnvs("second", { delete: ["redis.types"] });
    await waitFor(() => target.all(["SADD set a", "DEL set"]).then(() => false, () => true));
    await source.all(["RPUSH list a", "SAVE"]);
    for (const from of [redis.address, redis.dir]) {
      assert.match(await migrate(from, "--replace").exit(1), /redis\.types/);
    }
    assert.deepEqual(await target.scan("SCAN"), ["kept"]);
    assert.match(await source.one("INFO"), /sync_full:0/);

    const [port, file] = [reservePort(), `${redis.dir}/sentinel.conf`];
    Deno.writeTextFileSync(
      file,
      `bind 127.0.0.1\nport ${port}\nsentinel monitor app 127.0.0.1 ${redis.port} 1\n`,
    );
    await using _ = new Deno.Command("redis-server", { args: [file, "--sentinel"], stdout: "null" })
      .spawn();
    using _client = await waitFor(() => Client.open(`127.0.0.1:${port}`).catch(() => undefined));
    assert.match(
      await migrate(`127.0.0.1:${port}`).exit(1),
      new RegExp(`Sentinel.*${redis.address}`),
    );
  },
);

Deno.test(
  "migrate: the manual's ACL suffices, and libraries and group lag are right",
  needs("redis"),
  async () => {
    await using test = await setUp("redis");
    const { redis, source, target, migrate } = test;
    const manual = Deno.readTextFileSync(
      new URL("../../../docs/migrate/from-redis.md", import.meta.url),
    );
    await source.all([
      /^ACL SETUSER migrate on .*/m.exec(manual)![0],
      ...["changed", "deleted"].map((name) => ["FUNCTION", "LOAD", library(name)]),
      ...Array(200).fill("XADD jobs * n 1"),
      ...["XGROUP CREATE jobs g 0", "XREADGROUP GROUP g c COUNT 1 STREAMS jobs >"],
    ]);
    await target.one("FUNCTION", "LOAD", library("resident"));
    await test.gateway.createUser("mover", ["read", "write"]);
    await test.gateway.cluster.admin.users.grant("mover", ["read", "write"], "second");
    const mover = await test.gateway.connect("mover", 1);
    await waitFor("the grant", async () => await mover.say("DEL a") === ":0");
    test.to[1] = `redis://mover:mover%20password@${test.gateway.address}`;
    const migration = migrate(`redis://migrate:PASSWORD@${redis.address}`);
    await migration.reach("ready");
    await source.all([
      ["FUNCTION", "LOAD", "REPLACE", library("changed", 2)],
      "FUNCTION DELETE deleted",
      "XREADGROUP GROUP g c COUNT 20 STREAMS jobs >",
    ]);
    migration.signal("SIGUSR2");
    await migration.exit(0);
    assert.deepEqual(await target.all(["FCALL resident 0", "FCALL changed 0"]), ["1", "2"]);
    await assert.rejects(target.one("FCALL", "deleted", 0), /not found/);
    assert.deepEqual(
      await target.all(["XINFO GROUPS jobs"]),
      await source.all(["XINFO GROUPS jobs"]),
    );
  },
);

Deno.test(
  "migrate: boundary sizes and times arrive, and idle times stay",
  needs("redis", "redis8", "valkey"),
  async () => {
    await using test = await setUp("redis");
    const { target } = test;
    for (const program of ["redis", "redis8", "valkey"]) {
      const { address, client: source } = await test.start([], program);
      const sizes = [16_377, 16_378, 16_379, 2_097_146];
      await source.all([
        ...sizes.map((size) => ["XADD", "edges", `${size}-1`, "f", "x".repeat(size)]),
        ...[
          `SET far 1 PXAT ${2n ** 63n - 1n}`,
          "HSET hash f 1",
          `PEXPIREAT hash ${2n ** 63n - 1n}`,
        ],
      ]);
      await source.one("RESTORE", "cold", 0, await source.one("DUMP", "far"), "IDLETIME", 90_000);
      if (program === "valkey") await source.one("HPEXPIREAT", "hash", 2n ** 62n, "FIELDS", 1, "f");
      if (program === "redis") await source.one("XADD", "large", "1-1", "f", "x".repeat(13 << 20));
      await test.migrate(address, "--finish", "--replace").exit(0);
      await target.one("RESTORE", "restored", 0, await source.one("DUMP", "edges"));
      for (const key of ["edges", "restored"]) {
        assert.deepEqual(
          (await target.one("XRANGE", key, "-", "+")).map(([, [, value]]) => value.length),
          sizes,
        );
      }
      await target.one("SET", "direct", 1, "PXAT", 2n ** 63n - 1n);
      for (const key of ["far", "hash", "direct"]) {
        assert.ok(await target.one("PEXPIRETIME", key) > 2 ** 62);
      }
      if (program === "redis") assert.equal(await target.one("XLEN", "large"), "1");
      assert.ok(await source.one("OBJECT", "IDLETIME", "cold") > 80_000);
    }
  },
);

Deno.test(
  "migrate: a self-signed certificate works only if it is trusted and names the host",
  needs("redis", "openssl"),
  async () => {
    await using test = await setUp("redis");
    const [own, other] = await Promise.all(["127.0.0.1", "127.0.0.2"].map(async (ip) => {
      const [cert, key] = [`${test.redis.dir}/${ip}.crt`, `${test.redis.dir}/${ip}.key`];
      const args =
        `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=redis -addext subjectAltName=IP:${ip}`
          .split(" ");
      await new Deno.Command("openssl", { args: [...args, "-keyout", key, "-out", cert] }).output();
      return { cert, key };
    }));
    const port = reservePort();
    const serve = ({ cert, key }) =>
      test.source.one(
        "CONFIG",
        "SET",
        "tls-cert-file",
        cert,
        "tls-key-file",
        key,
        "tls-ca-cert-file",
        own.cert,
        "tls-port",
        port,
      );
    const migrate = (...flags: string[]) =>
      test.migrate(`rediss://127.0.0.1:${port}`, "--finish", "--tls-ca", ...flags);
    const identity = ["--tls-cert", own.cert, "--tls-key", own.key];
    await serve(other);
    assert.match(await migrate(other.cert, ...identity).exit(1), /Cannot connect.*does not match/);
    await serve(own);
    assert.match(await migrate(other.cert, ...identity).exit(1), /Cannot connect.*certificate/);
    assert.match(await migrate(own.cert).exit(1), /--tls-cert/);
    await test.source.all(["CONFIG SET rdbcompression no", "SETRANGE long 999999 x"]);
    await migrate(own.cert, ...identity).exit(0);
    assert.equal(await test.target.one("STRLEN", "long"), "1000000");
    await test.source.one("CONFIG", "SET", "tls-auth-clients", "no");
    await migrate(own.cert, "--replace").exit(0);
  },
);

for (const ttl of ["9000", "1"]) {
  Deno.test(
    `migrate: keys do not get the target's default TTL of ${ttl} s`,
    needs("redis"),
    async () => {
      await using test = await setUp("redis");
      const { source, target } = test;
      await test.gateway.cluster.admin.updateEnvs("second", { set: { default_ttl: ttl } });
      await waitFor(async () =>
        (await target.all(["SELECT 1", "SET a 1", "TTL a", "DEL a"]))[2] !== "-1"
      );
      const lists = ["grown", "grown-ttl", "refilled", "refilled-ttl"];
      await source.all([
        ...["SELECT 1", "SET plain 1", "SET ttl 1 EX 90000", "HSET hash f 1", "XADD stream * f 1"],
        ...lists.map((key) => ["RPUSH", key, "x".repeat(3000)]),
        ...["EXPIRE grown-ttl 90000", "EXPIRE refilled-ttl 90000"],
      ]);
      const migration = test.migrate();
      await migration.reach("ready");
      await source.all([
        ...["MULTI", "SET new 1", "SET new-ttl 1 EX 90000", "MSET a 1 b 2", "INCR count"],
        ...["LPOP refilled", "LPOP refilled-ttl", ...lists.map((key) => `RPUSH ${key} y`), "EXEC"],
      ]);
      migration.signal("SIGUSR2");
      await migration.exit(0);
      assert.deepEqual(await target.contents(1, false), await source.contents(1, false));
    },
  );
}
