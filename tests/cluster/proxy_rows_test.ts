// Rows over HTTP through a proxy, and ordered keys as JSON there and in the shell.

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { withCluster } from "../support/harness.ts";
import { MAIN } from "../support/program.ts";
import { withProxy } from "../support/proxy.ts";
import { waitFor } from "../support/wait.ts";

const SECRET = "8f1d0a4be20c47d1a97b";
const PASSWORD = "correct horse";
const day = (n) => new Date(Date.UTC(2026, 0, n));
const dayJson = (n) => ({ date: day(n).toISOString() });

function caller(http, init = {}) {
  return async (name, body, headers = {}) => {
    const response = await fetch(`${http}/api/v1/${name}`, {
      ...init,
      ...body && { method: "POST", body: JSON.stringify(body) },
      headers: { "content-type": "application/json", ...init.headers, ...headers },
    });
    return { status: response.status, ...await response.json() };
  };
}

async function shell(cluster, commands) {
  const args = ["run", "-A", MAIN, "shell", "--meta", cluster.metas[0], "-e", commands];
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  return fromUtf8(stdout) + fromUtf8(stderr);
}

const ada = { table: "mail", hash_key: "ada" };
const values = (rows) => rows.map(({ value }) => value);

const STEPS = {
  async "transact takes objects, and keeps their text"({ ask, mail }) {
    const row = { table: "mail", hash_key: "bob", sort_key: "a b" };
    const value = `order 66; it's "so"\\n`;
    const changes = [
      { op: "check", ...row, check_type: "not_exist" },
      { op: "set", ...row, value },
      { op: "incr", ...row, sort_key: "n", increment: 5 },
      {
        op: "set",
        ...row,
        sort_key: [1.5, { bigint: "-7" }],
        ordered: true,
        value: "x",
        ttl: 60,
      },
    ];
    assert.equal((await ask("transact", { changes })).result, "OK");
    const rows = [row, { ...row, sort_key: "n" }];
    assert.deepEqual((await ask("get_together", { rows })).result, [value, "5"]);
    assert.equal(await mail.get("bob", [1.5, -7n]), "x");
    const again = await ask("transact", { changes });
    assert.deepEqual([again.status, again.error.outcome], [409, "not done"]);
    for (const wrong of [{ op: "set", ...row }, { op: "del", ...row, tll: 1 }, { op: "mv" }]) {
      assert.equal((await ask("transact", { changes: [wrong] })).error.code, "USAGE");
    }
  },

  async "the Python example of the manual works"({ cluster, http }) {
    await cluster.createTable("temp", 1, 1);
    const page = Deno.readTextFileSync(new URL("../../docs/develop/http.md", import.meta.url));
    const code = /```python\n(.*?)```/s.exec(page)[1].replace("34700", new URL(http).port);
    const { stdout, stderr } = await new Deno.Command("python3", { args: ["-c", code] })
      .output();
    assert.match(fromUtf8(stdout), /'value': 'Order 66'/, fromUtf8(stderr));
  },

  async "a query string carries binary keys"({ ask, client }) {
    await client.table("mail").set(Uint8Array.of(0xfe, 0x20, 0), Uint8Array.of(0x80), "found");
    assert.equal((await ask("get?table=mail&hash_key=%FE+%00&sort_key=%80")).result, "found");
  },

  async "pages go in both directions"({ ask }) {
    const range = { ...ada, ordered: true, start: [dayJson(2)], max_count: 3 };
    const forward = (await ask("rows", { ...range, stop: [{ date: "2026-01-04" }] })).result;
    assert.deepEqual(
      forward.rows.map((row) => row.sort_key),
      [2, 3].map((n) => [dayJson(n), `m${n}`]),
    );
    const first = (await ask("rows", { ...range, reverse: true })).result;
    assert.deepEqual(values(first.rows), ["text 5", "text 4", "text 3"]);
    assert.ok(first.rows.every(({ ttl }) => ttl > 800 && ttl <= 901));
    const second = (await ask("rows", { ...range, reverse: true, after: first.next })).result;
    assert.deepEqual([values(second.rows), second.next], [["text 2"], null]);
    const key = encodeURIComponent(JSON.stringify([dayJson(1), "m1"]));
    assert.equal(
      (await ask(`get?table=mail&hash_key=ada&ordered&sort_key=${key}`)).result,
      "text 1",
    );
  },

  async "text bounds on ordered keys are noticed, and delete nothing"({ ask, mail }) {
    const range = { ...ada, start: "2026-01-02", stop: "2026-01-04" };
    for (const name of ["rows", "hash_scan", "multi_get_range"]) {
      assert.match((await ask(name, range)).notes.join(), /look like ordered keys/, name);
    }
    assert.equal((await ask("multi_del_range", { ...range, start: "" })).status, 400);
    assert.equal((await ask("get", { ...ada, sort_key: ["a", "b"] })).status, 400);
    assert.equal(await mail.sortKeyCount("ada"), 5);
    await ask("multi_set", {
      table: "mail",
      hash_key: "log",
      sort_keys_and_values: ["1", "a", "3", "b"],
    });
    assert.equal(
      (await ask("multi_del_range", { table: "mail", hash_key: "log", stop: "2" })).result,
      1,
    );
  },

  async "the shell prints ordered keys as it accepts them"({ cluster, client, mail }) {
    const keys = ["42", 42, "[x", "", true, -Infinity, [day(1), "é", 3n, Uint8Array.of(0)], []];
    for (const [i, key] of keys.entries()) await mail.set("all", key, `v${i}`);
    await client.table("mail").set("all", "plain", `v${keys.length}`);
    const listed = await shell(cluster, "use mail; hash_scan all --ordered");
    const rows = [...listed.matchAll(/^"all" : (.*) => (".*")$/gm)];
    assert.equal(rows.length, keys.length + 1, listed);
    const gets = rows.map(([, key]) => `get all ${key} --ordered --table mail`).join("\n");
    assert.deepEqual(
      (await shell(cluster, gets)).trim().split("\n"),
      rows.map((row) => row[2]),
    );
    assert.match(await shell(cluster, "use mail; hash_scan ada"), /--ordered shows/);
  },

  async "every error states its outcome"({ ask }) {
    const row = { ...ada, sort_key: "n" };
    const errors = [
      [404, await ask("get", { ...row, table: "missing" })],
      [404, await ask("drop", { name: "mail" })],
      [404, await ask("changes?table=mail")],
      [405, await ask("set")],
      [400, await ask("incr", row, { "idempotency-key": "k" })],
      [401, await ask("get", row, { authorization: "Bearer wrong" })],
      [428, await ask("multi_del_range", ada)],
    ];
    for (const [status, response] of errors) {
      assert.deepEqual([response.status, response.error.outcome], [status, "not done"]);
    }
    const { paths } = await ask("openapi.json");
    assert.deepEqual(["/rows", "/drop", "/tasks"].map((path) => path in paths), [
      true,
      false,
      false,
    ]);
  },

  async "feeds on the meta leader end with their requests"({ cluster }) {
    const askMeta = caller(`http://${cluster.httpOf("m1").replace("http://", "")}`);
    const feeds = await Promise.all(
      Array.from(
        { length: 16 },
        () => askMeta("changes?table=mail", undefined, { prefer: "wait=1" }),
      ),
    );
    assert.deepEqual(new Set(feeds.map(({ state }) => state)), new Set(["done"]));
    assert.equal((await askMeta("count?table=mail&hash_key=ada")).result, 5);
  },
};

Deno.test("A proxy serves rows over HTTP, with ordered keys as JSON", (t) =>
  withCluster({ replicas: 1 }, async (cluster) => {
    await cluster.createTable("mail", 2, 1);
    await using client = openCluster({ meta: cluster.metas });
    const mail = client.table("mail", { codec: "text", keys: "ordered" });
    for (let n = 1; n <= 5; n++) {
      await mail.set("ada", [day(n), `m${n}`], `text ${n}`, { ttl: 900 });
    }
    await withProxy({ one: cluster.metas }, [], async ({ http }) => {
      for (const [name, step] of Object.entries(STEPS)) {
        await t.step(name, () => step({ ask: caller(http), cluster, client, mail, http }));
      }
    });
  }));

async function deliverThroughFailover(cluster, http, caFile) {
  const ca = Deno.readTextFileSync(caFile);
  const { port } = new URL(http);
  using client = Deno.createHttpClient({ caCerts: [ca] });
  const as = (user) =>
    caller(`https://localhost:${port}`, {
      client,
      headers: user && { authorization: `Basic ${btoa(`${user}:${PASSWORD}`)}` },
    });
  const unread = (user, i) => as(user)(`get?table=mail&hash_key=count:${i}&sort_key=unread`);
  await waitFor("the permissions", async () => (await unread("ada", 0)).status === 200);
  await waitFor("a denial", async () => (await unread("eve", 0)).status === 403);
  assert.equal((await unread(undefined, 0)).status, 401);

  const script = new URL("../support/http_threads.py", import.meta.url).pathname;
  const python = new Deno.Command("python3", {
    args: [script, port, caFile, "ada", PASSWORD, "64"],
    stdin: "piped",
    stdout: "piped",
  }).spawn();
  const output = python.stdout.getReader();
  try {
    assert.match(fromUtf8((await output.read()).value), /^running/);
    await cluster.kill("r1");
    await cluster.waitForTable("mail", 2);
    const before = Number((await unread("ada", 0)).result);
    await waitFor("deliveries", async () => (await unread("ada", 0)).result > before + 2);
  } finally {
    await python.stdin.close();
  }
  output.releaseLock();
  const results = JSON.parse(
    (await Array.fromAsync(python.stdout)).map(fromUtf8).join(""),
  );
  assert.ok((await python.status).success);

  await cluster.kill("m1");
  for (const [i, { done, errors, finished }] of results.entries()) {
    assert.ok(
      finished && errors.every(({ code }) => code !== "BUSY"),
      JSON.stringify(errors),
    );
    const unknown = errors.filter(({ outcome }) => outcome === "unknown").length;
    const counted = Number((await unread("ada", i)).result);
    assert.ok(counted >= done && counted <= done + unknown, `${counted} of ${done}`);
    assert.equal((await as("ada")(`count?table=mail&hash_key=u${i}`)).result, counted);
  }
}

Deno.test("64 Python threads write over HTTPS through a failover and without a meta leader", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "proxy-rows-" });
  const caFile = await makeAuthority(dir);
  const ca = Deno.readTextFileSync(caFile);
  const { cert, key } = await makeCertificate(dir, "pegasus-server", true);
  Deno.writeTextFileSync(`${dir}/secret`, SECRET, { mode: 0o600 });
  const settings = {
    "auth": "required",
    "cluster-secret-file": `${dir}/secret`,
    "tls-cert": cert,
    "tls-key": key,
    "tls-ca": caFile,
  };
  const auth = { user: CLUSTER_USER, password: SECRET };
  const flags = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
  try {
    await withCluster(
      { settings, dial: clientDialSecurity(auth, { ca, cert: "", key: "" }) },
      async (cluster) => {
        await cluster.createTable("mail", 4, 3);
        await using root = openCluster({
          meta: cluster.metas,
          timeoutMs: 20_000,
          tls: { ca },
          auth,
        });
        for (const name of ["ada", "eve"]) {
          await root.admin.users.create(name, { password: PASSWORD });
        }
        await root.admin.users.grant("ada", ["read", "write"], "mail");
        await withProxy(
          { one: cluster.metas },
          flags,
          ({ http }) => deliverThroughFailover(cluster, http, caFile),
          auth,
          ca,
        );
      },
    );
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("A proxy refuses large requests while others hold its memory, and serves small ones", () =>
  withCluster({ replicas: 1 }, async (cluster) => {
    await cluster.createTable("mail", 1, 1);
    await withProxy({ one: cluster.metas }, ["--memory-limit", "256MiB"], async ({ http }) => {
      const [ask, row] = [caller(http), { ...ada, sort_key: "a" }];
      const large = { ...row, value: "v".repeat(500_000) };
      assert.equal((await ask("set", large)).status, 200);
      const { readable, writable } = new TextEncoderStream();
      const [writer, headers] = [writable.getWriter(), { "content-type": "application/json" }];
      const slow = fetch(`${http}/api/v1/get`, { method: "POST", headers, body: readable });
      await writer.write(" ".repeat(10_000_000));
      await waitFor("a refusal", async () => (await ask("get", row)).error?.code === "BUSY");
      const { status, error } = await ask("set", large);
      assert.deepEqual([status, error.outcome], [503, "not done"]);
      assert.equal((await ask("set", { ...row, sort_key: "b", value: "small" })).status, 200);
      await writer.write(JSON.stringify(row));
      await writer.close();
      await (await slow).body.cancel();
      assert.equal((await ask("get", row)).result, large.value);
    });
  }));
