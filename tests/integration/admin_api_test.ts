// Operations over HTTP: who may ask, what is asked back, what is done once, and what long work answers.

import assert from "node:assert/strict";
import { GrantRole, PutUser } from "../../src/schema/messages/access_rpc.ts";
import { makeVerifier } from "../../src/rpc/identity/scram.ts";
import { SecuredCluster } from "../unit/roles/secured_cluster.ts";
import { basic, TOKEN, withApi } from "../unit/roles/meta/admin/served_api.ts";
import { waitFor } from "../support/wait.ts";
import { assertNames } from "../support/errors.ts";

const admin = basic("admin");
const row = { table: "shared", hash_key: "h", sort_key: "s" };

Deno.test("An operation is done for its caller, and the audit names them", async () => {
  await withApi(async ({ ask, cluster }) => {
    const rename = { old_name: "closed", new_name: "shut" };
    const refused = await ask("/rename", basic("reader"), rename);
    assert.equal(refused.status, 403);
    assert.equal(refused.body.error.code, "ACL_DENY");
    const unnamed = await ask("/rename", basic("owner"), rename);
    assertNames(unnamed.body.error.message, "grant_role name:shut owner");
    await ask("/grant_role", admin, { role: "name:shut", user: "owner" });
    // The meta server reads its users anew.
    const isNamed = async () => (await ask("/rename", basic("owner"), rename)).status === 200;
    await waitFor(isNamed);
    const closed = { ...row, table: "shut", value: "v" };
    assert.equal((await ask("/set", basic("reader"), closed)).status, 403);
    assert.equal((await ask("/set", basic("writer"), closed)).status, 200);
    const token = { authorization: `Bearer ${TOKEN}` };
    assert.equal((await ask("/ls", token)).body.result.length, 2);
    const changed = cluster.audited.filter((line) => line.includes("rename_table"));
    assert.equal(changed[0], "reader rename_table ACL_DENY");
    assert.equal(changed[1], "owner rename_table ACL_DENY");
    assert.equal(changed.at(-1), "owner rename_table OK");
  });
});

Deno.test("Rows come and go as bytes, and a missing one is an answer", async () => {
  await withApi(async ({ ask }) => {
    const value = { base64: "AP8=" };
    assert.equal((await ask("/set", admin, { ...row, value, ttl: 60 })).body.result, "OK");
    const address = "table=shared&hash_key=h&sort_key=s";
    assert.deepEqual((await ask(`/get?${address}`, admin)).body.result, value);
    const { rows, next } = (await ask("/rows?table=shared", admin)).body.result;
    assert.equal(next, null);
    assert.deepEqual([rows.length, rows[0].bytes, rows[0].value], [1, 2, value]);
    await ask("/del", admin, row);
    const { status, body } = await ask(`/get?${address}`, admin);
    assert.deepEqual([status, body.ok, body.result], [200, false, null]);
    // Larger than what a head may be.
    const large = "x".repeat(100_000);
    assert.equal((await ask("/set", admin, { ...row, value: large })).body.result, "OK");
    assert.equal((await ask(`/get?${address}`, admin)).body.result, large);
    const file = '{"hash_key":"i","sort_key":"1","value":"one"}\n{"hash_key":"i","value":"two"}\n';
    assert.equal((await ask("/import", admin, { table: "shared", rows: file })).body.ok, true);
    const csv = await ask("/export", admin, { table: "shared", format: "csv" });
    assert.match(csv.body.result, /^hash_key_base64,.*,hash_key,sort_key,value,/);
    assert.match(csv.body.result, /,i,1,one,/);
  });
});

Deno.test("Numbers keep the digits that they were sent with", async () => {
  await withApi(async ({ ask, send }) => {
    const post = (path: string, body: BodyInit) =>
      send(path, {
        method: "POST",
        headers: { ...admin, "content-type": "application/json" },
        body,
      });
    for (const key of ["248480010225057793", "248480010225057794", "-0.10"]) {
      const body = `{"table":"shared","hash_key":${key},"sort_key":7,"value":${key},"ttl":6e1}`;
      assert.equal((await post("/set", body)).body.result, "OK");
    }
    for (const key of ["248480010225057793", "248480010225057794", "-0.10"]) {
      const { body } = await ask(`/get?table=shared&hash_key=${key}&sort_key=7`, admin);
      assert.equal(body.result, key);
    }
  });
});

Deno.test("A body is read however it is sent, and refused quickly if it cannot be", async () => {
  await withApi(async ({ ask, send }) => {
    const post = (parts: Iterable<string | Uint8Array>) =>
      send("/set", {
        method: "POST",
        headers: { ...admin, "content-type": "application/json" },
        body: ReadableStream.from(parts).pipeThrough(
          new TransformStream({
            transform: (part, to) =>
              to.enqueue(typeof part === "string" ? new TextEncoder().encode(part) : part),
          }),
        ),
      });
    const value = "y".repeat(200_000);
    const begin = '{"table":"shared","hash_key":"h","sort_key":"s","value":"';
    assert.equal((await post([begin, value, value, '"}'])).body.result, "OK");
    const { body } = await ask("/get?table=shared&hash_key=h&sort_key=s", admin);
    assert.equal(body.result, value + value);
    const deep = await post(["[".repeat(5_000_000), "]".repeat(5_000_000)]);
    assert.equal(deep.status, 400);
    assertNames(deep.body.error.message, 16);
    const latin = await post([begin, Uint8Array.of(0xe8), '"}']);
    assert.match(latin.body.error.message, /not UTF-8/);
    const text = await post([begin, "[{[{".repeat(20), '"}']);
    assert.equal(text.body.result, "OK");
  });
});

Deno.test("What destroys something is asked about first", async () => {
  await withApi(async ({ ask }) => {
    const asked = await ask("/drop", admin, { name: "shared" });
    assert.equal(asked.status, 428);
    assert.deepEqual(asked.body.error.question, 'Drop table "shared"?');
    assert.equal((await ask("/app?name=shared", admin)).status, 200);
    assert.equal((await ask("/drop", admin, { name: "shared", yes: true })).status, 200);
    assert.equal((await ask("/app?name=shared", admin)).status, 404);
  });
});

Deno.test("With a key of the caller's a change is made once, however often it is asked for", async () => {
  await withApi(async ({ ask, cluster }) => {
    const key = { ...admin, "idempotency-key": "once" };
    const first = await ask("/incr", key, row);
    assert.equal(first.body.result, 1);
    assert.deepEqual((await ask("/incr", key, row)).body, first.body);
    assert.equal((await ask("/incr", key, { ...row, increment: 5 })).status, 422);
    // It is his alone.
    assert.equal(
      (await ask("/incr", { ...basic("owner"), "idempotency-key": "once" }, row)).body.result,
      2,
    );
    assert.equal((await ask("/incr", admin, row)).body.result, 3);
    // The cluster is asked before it begins, and the others come meanwhile.
    const together = { authorization: `Bearer ${TOKEN}`, "idempotency-key": "together" };
    const clear = { table: "shared", prefix: "replica" };
    await Promise.all(Array.from({ length: 20 }, () => ask("/clear_app_envs", together, clear)));
    const done = cluster.audited.filter((line) => line.endsWith(" update_table_envs OK"));
    assert.equal(done.length, 1, cluster.audited.join(", "));
  });
});

Deno.test("With If-Match a change that comes late, or again, leaves a table that is not as it was", async () => {
  await withApi(async ({ ask }) => {
    const seen = async (path = "/app?name=shared") => {
      return { ...admin, "if-match": (await ask(path, admin)).headers.get("etag")! };
    };
    const set = (headers: Record<string, string>, value: string) => {
      return ask("/set_app_envs", headers, {
        table: "shared",
        keys_and_values: ["default_ttl", value],
      });
    };
    const first = await seen();
    assert.match(first["if-match"], /^"\d+\.\d+"$/);
    assert.equal((await set(first, "5")).status, 200);
    assert.equal((await set(await seen("/get_app_envs?table=shared"), "9")).status, 200);
    const late = await set(first, "5");
    assert.deepEqual([late.status, late.body.error.code], [412, "CHANGED"]);
    assert.equal(late.body.error.outcome, "not done");
    const drop = (headers: Record<string, string>) => {
      return ask("/drop", headers, { name: "shared", yes: true });
    };
    const before = await seen();
    assert.equal((await drop(before)).status, 200);
    assert.equal((await ask("/create", admin, { name: "shared", replica_count: 1 })).status, 200);
    assert.equal((await drop(before)).status, 412);
    assert.equal((await ask("/set", before, { ...row, value: "v" })).status, 412);
    assert.equal((await ask("/set", await seen(), { ...row, value: "v" })).status, 200);
    const none = await ask("/create", await seen(), { name: "another" });
    assertNames(none.body.error.message, "If-Match");
    assert.equal((await drop({ ...admin, "if-match": "7" })).status, 400);
    assert.equal((await drop(admin)).status, 200, "without it the name counts alone");
  });
});

Deno.test("Who does not wait for the end is told where to ask, and so are administrators", async () => {
  await withApi(async ({ ask, send }) => {
    const now = { ...basic("owner"), prefer: "wait=0" };
    const begun = await ask("/top_rows?table=shared&order=largest", now);
    assert.equal(begun.status, 202);
    assert.equal(begun.body.state, "running");
    const place = begun.headers.get("location")!.replace("/api/v1", "");
    const ended = async () => (await ask(place, basic("owner"))).body.state === "done";
    await waitFor(ended);
    assert.equal((await ask(place, admin)).body.user, "owner");
    assert.equal((await ask(place, basic("reader"))).status, 404);
    assert.equal((await ask("/tasks", basic("reader"))).body.tasks.length, 0);
    assert.equal((await ask("/tasks", admin)).body.tasks.length, 1);
    // It measures for a minute.
    const sample = "/nodes?qps&sample_interval_ms=60000";
    const watched = await ask(sample, { ...admin, prefer: "wait=0" });
    const measuring = watched.headers.get("location")!.replace("/api/v1", "");
    assert.equal((await ask(measuring, admin)).body.state, "running");
    await send(measuring, { method: "DELETE", headers: admin });
    const stopped = async () => (await ask(measuring, admin)).body.state !== "running";
    await waitFor(stopped);
  });
});

Deno.test("A kept answer is for the user who asked, as long as their rights are the same", async () => {
  await withApi(async ({ ask, cluster }) => {
    const now = { ...basic("reader"), prefer: "wait=0" };
    const closed = { ...row, table: "closed", value: "a secret" };
    assert.equal((await ask("/set", admin, closed)).status, 200);
    const exported = await ask("/export", now, { table: "closed" });
    const place = exported.headers.get("location")!.replace("/api/v1", "");
    const isDone = async () => (await ask(place, basic("reader"))).body.state === "done";
    await waitFor(isDone);
    assert.match((await ask(place, basic("reader"))).body.result, /a secret/);
    const incr = { ...row, table: "closed", sort_key: "n" };
    const once = { ...basic("owner"), "idempotency-key": "once" };
    assert.equal((await ask("/incr", once, incr)).body.result, 1);

    const takes = { user: "reader", rights: "read", table: "closed" };
    assert.equal((await ask("/revoke", admin, takes)).status, 200);
    const revoked = await ask(place, basic("reader"));
    assert.equal(revoked.status, 403);
    assertNames(revoked.body.error.message, '"reader"', '"closed"');
    assert.ok(cluster.audited.includes("reader task ACL_DENY"), cluster.audited.join(", "));
    await ask("/revoke", admin, { user: "owner", rights: "admin", table: "closed" });
    assert.equal((await ask("/incr", once, incr)).status, 403);

    // Users know each other by the second in which they were made.
    await new Promise((over) => setTimeout(over, 1100));
    await ask("/drop_user", admin, { user: "reader", yes: true });
    const again = { user: "reader", password: "another password" };
    assert.equal((await ask("/create_user", admin, again)).status, 200);
    await ask("/grant", admin, { ...takes });
    const other = basic("reader", "another password");
    const isIn = async () => (await ask("/me", other)).status === 200;
    await waitFor(isIn);
    assert.equal((await ask(place, other)).status, 404);
    assert.deepEqual((await ask("/tasks", other)).body.tasks, []);
    assert.match((await ask(place, admin)).body.result, /a secret/);
  });
});

Deno.test("Wrong requests hear what is wrong with them", async () => {
  await withApi(async ({ ask, send }) => {
    const reason = async (said: ReturnType<typeof ask>) => {
      const { status, body } = await said;
      return `${status} ${body.error.message}`;
    };
    assert.match(await reason(ask("/crate", admin, {})), /^404 .*did you mean "create"/);
    assert.match(await reason(ask("/ls?detail", admin)), /^400 Unknown argument "detail"/);
    assert.match(await reason(ask("/create", admin)), /^405 /);
    assert.match(
      await reason(ask("/create", admin, {})),
      /^400 "name" is missing: Name of the table/,
    );
    const count = { name: "n", partition_count: "many" };
    assert.match(await reason(ask("/create", admin, count)), /^400 .*expected a whole number/);
    assert.match(await reason(ask("/ls", admin, { status: "gone" })), /^400 .*expected one of all/);
    assert.match(
      await reason(ask("/set", admin, { ...row, value: { hex: "00" } })),
      /^400 .*base64/,
    );
    assert.match(await reason(ask("/app?name=missing", admin)), /^404 /);
    const form = { method: "POST", headers: admin, body: "name=x" };
    assert.match(await reason(send("/create", form)), /^415 /);
    const text = { ...admin, "content-type": "application/json" };
    assert.match(
      await reason(send("/create", { method: "POST", headers: text, body: "[" })),
      /^400/,
    );
    // Nothing of this machine is read, whatever an argument looks like.
    const user = { user: "eve", password_file: "/etc/hostname" };
    assertNames(await reason(ask("/create_user", admin, user)), '"password_file"');
    const exported = ask("/meta_export", admin, { file: "/tmp/x" });
    assertNames(await reason(exported), '"file"');
  });
});

Deno.test("Other machines are not dialed in the name of the cluster", async () => {
  await withApi(async ({ ask }) => {
    const { body } = await ask("/server_info?list=127.0.0.1:1", admin);
    assert.match(JSON.stringify(body.result), /127.0.0.1:1 is not a server of this cluster/);
  });
});

Deno.test("Rows are copied to a cluster that is known, as the user that this one is there", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "peers-" });
  Deno.writeTextFileSync(`${dir}/east.password`, "password of west");
  const east = await SecuredCluster.start();
  try {
    await withApi(
      async ({ ask }) => {
        await ask("/set", admin, { ...row, value: "v" });
        const copy = { table: "shared", target_cluster: "east" };
        const unknown = await ask("/copy_data", admin, copy);
        assert.deepEqual([unknown.status, unknown.body.error.code], [404, "OBJECT_NOT_FOUND"]);
        const { meta } = east.addresses;
        assert.equal(
          (await ask("/add_cluster", admin, { name: "west", id: 1, self: true })).status,
          200,
        );
        assert.equal((await ask("/add_cluster", admin, { name: "east", id: 2, meta })).status, 200);
        const refused = await ask("/copy_data", admin, copy);
        assertNames(refused.body.error.message, '"east"');
        assert.equal(refused.body.error.code, "UNAUTHENTICATED");
        const verifier = makeVerifier("password of west", new Uint8Array(16), 4096);
        const user = { name: "dup_west", action: "create" as const, admin: false, verifier };
        assert.equal(await east.ask("server", meta, PutUser, user), "OK");
        // A new user reaches the other cluster's servers a little later.
        const code = await waitFor("the user can log in", async () => {
          const { code } = (await ask("/copy_data", admin, copy)).body.error;
          return code !== "UNAUTHENTICATED" && code;
        });
        assert.equal(code, "ACL_DENY");
        const member = { role: "staff", user: "dup_west", revoke: false };
        assert.equal(await east.ask("server", meta, GrantRole, member), "OK");
        assert.equal((await ask("/copy_data", basic("owner"), copy)).status, 403);
        // Its replica server hears of the user a little later.
        const isCopied = async () => (await ask("/copy_data", admin, copy)).body.result?.rows === 1;
        await waitFor(isCopied);
        // An address is no name, even if something listens there.
        const dialed = await ask("/copy_data", admin, { ...copy, target_cluster: meta });
        assert.equal(dialed.status, 404);
        const again = await ask("/copy_data", admin, { ...copy, no_overwrite: true });
        assert.deepEqual(again.body.result, { rows: 0, skipped: 1 });
      },
      "required",
      dir,
    );
  } finally {
    await east.close();
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("A meta server that does not lead sends callers on, and ends what it runs for them", async () => {
  await withApi(async ({ ask, resign }) => {
    const now = { ...admin, prefer: "wait=0" };
    const begun = await ask("/nodes?qps&sample_interval_ms=1000", now);
    assert.equal(begun.status, 202);
    resign();
    for (const path of ["/ls", "/tasks", "/me"]) {
      const { status, headers } = await ask(path, admin);
      assert.deepEqual([status, headers.get("location")], [307, "//10.0.0.9:34901/there"]);
    }
    // The description is the same everywhere.
    assert.equal((await ask("/openapi.json")).body.openapi, "3.1.0");
  });
});

Deno.test("Operations answer what the description says", async () => {
  await withApi(async ({ ask }) => {
    await ask("/set", admin, { ...row, value: "v", ttl: 60 });
    const [{ address }] = (await ask("/nodes", admin)).body.result;
    const key = "table=shared&hash_key=h&sort_key=s";
    const questions = [
      ...[
        "get_meta_level",
        "ls?detailed",
        "app?name=shared&detailed",
        "get_replica_count?name=shared",
      ],
      ...[
        "list_users",
        "list_roles",
        "cluster_info",
        "server_info",
        "disk_capacity",
        "disk_replica",
      ],
      ...[`shards?node=${address}`, `may_stop?node=${address}`, `hash?${key}`, `exist?${key}`],
      ...[`ttl?${key}`, `get?${key}`, "count?table=shared&hash_key=h", "rows?table=shared"],
      ...["multi_get_range?table=shared&hash_key=h", "hash_scan?table=shared&hash_key=h"],
      ...["full_scan?table=shared", "query_partition_split?table=shared", "app_disk?name=shared"],
      ...["disk_usage?table=shared", "log_holders", "subscriptions?table=shared"],
    ];
    for (const question of questions) {
      const { status, body } = await ask(`/${question}`, admin);
      assert.equal(status, 200, `${question}: ${JSON.stringify(body.error)}`);
    }
    const check = {
      check_sort_key: "s",
      check_type: "exist",
      set_value: "w",
      return_check_value: true,
    };
    const checked = await ask("/check_and_set", admin, {
      table: "shared",
      hash_key: "h",
      ...check,
    });
    assert.deepEqual(checked.body.result, { passed: true, check_value: "v" });
  });
});

Deno.test("Rows of several tables change and are read together, for those who may read and write all of them", async () => {
  await withApi(async ({ ask }) => {
    const changes = ["set shared a s 1", "incr closed b s 2"];
    const rows = ["shared a s", "closed b s", "shared none s"];
    for (const name of ["plain", "reader", "writer"]) {
      const refused = await ask("/transact", basic(name), { changes });
      assert.deepEqual([refused.status, refused.body.error.code], [403, "ACL_DENY"], name);
      assert.equal(refused.body.error.outcome, "not done");
    }
    assert.equal((await ask("/transact", admin, { changes })).body.result, "OK");
    assert.deepEqual((await ask("/get_together", basic("reader"), { rows })).body.result, [
      "1",
      "2",
      null,
    ]);
    const address = rows.map((one) => `rows=${encodeURIComponent(one)}`).join("&");
    assert.deepEqual((await ask(`/get_together?${address}`, admin)).body.result, ["1", "2", null]);
    assert.equal((await ask("/get_together", basic("writer"), { rows })).status, 403);
    const checked = { changes: ["check shared a s not_exist", "del closed b s"] };
    const { status, body } = await ask("/transact", admin, checked);
    assert.deepEqual([status, body.error.code, body.error.outcome], [409, "CONFLICT", "not done"]);
    const odd = await ask("/transact", admin, { changes: ["move shared a s"] });
    assert.equal(odd.status, 400);
    assert.match(odd.body.error.message, /matches none of these/);
  });
});

Deno.test("Of concurrent edits of one version of a row, exactly one is applied", async () => {
  await withApi(async ({ ask }) => {
    const own = { ...row, table: "closed" };
    const edit = (change, user = admin) => ask("/edit_row", user, { ...own, ...change });
    const read = async () => (await ask("/get_row", admin, own)).body.result;
    assert.equal((await edit({ value: "first", ttl: 600 })).body.ok, true);
    assert.equal((await edit({ value: "again" })).body.ok, false);
    const { version, expires_at: expiresAt } = await read();
    assert.equal((await edit({ version, delete: true }, basic("reader"))).status, 403);
    assert.equal((await edit({ version, delete: true, ttl: 5 })).status, 400);
    const values = ["a", "b", "c", "d", "e", "f"];
    const edits = await Promise.all(values.map((value) => edit({ version, value })));
    const applied = values.filter((_, i) => edits[i].body.ok);
    const after = await read();
    assert.deepEqual([applied, after.expires_at], [[after.value], expiresAt]);
  });
});
