// All paths of HTTP as all kinds of callers: who is refused something over the network is refused it here as well.

import assert from "node:assert/strict";
import { dashboardHandlers } from "../../../roles/meta/pages/dashboard/handlers.ts";
import { metaHandlers } from "../../../roles/meta/pages/meta_paths.ts";
import type { HttpAsk } from "../../../roles/server/audit.ts";
import { HttpLogin } from "../../../roles/server/http/login.ts";
import { type Handler, Router, type Routes } from "../../../roles/server/http/route.ts";
import {
  COMMON_ROUTES,
  DASHBOARD_ROUTES,
  META_ROUTES,
  PROXY_ROUTES,
  REPLICA_ROUTES,
} from "../../../roles/server/http/routes.ts";
import { AccessBook, type AuthMode } from "../../../src/rpc/identity/access_book.ts";
import { makeVerifier } from "../../../src/rpc/identity/scram.ts";
import type { UserRecord } from "../../../src/schema/access.ts";
import { NOTHING_WATCHED } from "./meta/watch/fake_watching.ts";
import { SecuredCluster } from "./secured_cluster.ts";

const TOKEN = "0123456789abcdef";

function record(name: string, password = `${name} password`, admin = false): UserRecord {
  const verifier = makeVerifier(password, new Uint8Array(16), 4096);
  return { name, admin, verifier, createdAt: 0 };
}

function basic(name: string, password = `${name} password`): string {
  return `Basic ${btoa(`${name}:${password}`)}`;
}

/** What each kind of caller shows. */
const SHOWN = {
  stranger: "",
  user: basic("plain"),
  admin: basic("admin"),
  token: `Bearer ${TOKEN}`,
};

/** The first caller who gets an answer; those behind it do, too. Changes take the token from every caller. */
const FIRST: Readonly<Record<string, keyof typeof SHOWN>> = {
  "/": "stranger",
  "/healthz": "stranger",
  "/readyz": "stranger",
  "/api/v1": "stranger",
  "/version": "user",
  "/recentStartTime": "user",
  "/config": "admin",
  "/configs": "admin",
  "/updateConfig": "token",
  "/metrics": "user",
  "/pprof/cmdline": "token",
  "/pprof/heap": "token",
  "/pprof/profile": "token",
  "/meta/cluster": "user",
  "/meta/nodes": "user",
  "/meta/apps": "user",
  "/meta/app": "user",
  "/meta/app_envs": "user",
  "/meta/balance": "user",
  "/meta/load": "user",
  "/meta/hotspots": "user",
  "/meta/slow_requests": "user",
  "/meta/availability": "user",
  "/meta/backup_policy": "admin",
  "/meta/app/start_compaction": "token",
  "/envs/list": "user",
  "/dashboard": "stranger",
  "/dashboard/dashboard.css": "stranger",
  "/dashboard/dashboard.js": "stranger",
  "/dashboard/views.js": "stranger",
  "/dashboard/charts.js": "stranger",
  "/dashboard/uplot.js": "stranger",
  "/dashboard/uplot.css": "stranger",
  "/meta/overview": "user",
  "/replica/replicas": "user",
  "/replica/manual_compaction": "admin",
  "/replica/data_version": "admin",
  "/proxy/tables": "user",
  "/proxy/clusters": "user",
  "/tables": "user",
};

function routerOf(
  auth: AuthMode,
  book = new AccessBook(),
  audit?: (ask: HttpAsk) => void,
): Router {
  book.update([record("plain"), record("admin", undefined, true)]);
  const router = new Router(new HttpLogin(TOKEN, auth, book), audit);
  const all: Routes = {
    ...COMMON_ROUTES,
    ...META_ROUTES,
    ...DASHBOARD_ROUTES,
    ...REPLICA_ROUTES,
    ...PROXY_ROUTES,
  };
  const answer: Handler = () => ({ status: 200 });
  router.add(all, Object.fromEntries(Object.keys(all).map((path) => [path, answer])));
  return router;
}

async function statusOf(router: Router, target: string, authorization: string): Promise<number> {
  const url = new URL(target, "http://h");
  return (await router.answer("GET", url, authorization)).status ?? 200;
}

/** With the arguments that a path cannot do without. */
function targetOf(path: string, router: Router): string {
  const args = router.list().find(([name]) => name === path)![1].args ?? {};
  const needed = Object.entries(args).filter(([, { required }]) => required);
  return `${path}?${needed.map(([name]) => `${name}=1`).join("&")}`;
}

Deno.test("Every HTTP path is for those who may ask the same over the network, and for no other", async () => {
  const router = routerOf("required");
  assert.deepEqual(router.list().map(([path]) => path), Object.keys(FIRST).sort());
  const callers = Object.keys(SHOWN) as (keyof typeof SHOWN)[];
  for (const [path, first] of Object.entries(FIRST)) {
    const taken = [];
    for (const caller of callers) {
      const status = await statusOf(router, targetOf(path, router), SHOWN[caller]);
      if (status === 200) taken.push(caller);
      else assert.equal(status, caller === "user" && first === "admin" ? 403 : 401, path);
    }
    assert.deepEqual(taken, callers.slice(callers.indexOf(first)), path);
  }
});

Deno.test("HTTP needs no log-in where the network needs none, but for changes", async () => {
  for (const auth of ["off", "optional"] as const) {
    const router = routerOf(auth);
    for (const [path, first] of Object.entries(FIRST)) {
      const status = await statusOf(router, targetOf(path, router), "");
      assert.equal(status, first === "token" ? 401 : 200, `${auth} ${path}`);
    }
  }
  assert.equal(await statusOf(routerOf("optional"), "/metrics", basic("plain", "wrong")), 401);
});

Deno.test("HTTP lets a password in for as long as it is the user's", async () => {
  const book = new AccessBook("a secret of all servers");
  const router = routerOf("required", book);
  const ask = (authorization: string) => statusOf(router, "/metrics", authorization);
  const wrong = [
    ...[basic("plain", "wrong"), basic("none"), basic("", "x"), "Basic", "Basic !!", "Bearer x"],
    ...[`Basic ${btoa("plain")}`, basic("-", ""), "x".repeat(9000)],
  ];
  for (const authorization of wrong) assert.equal(await ask(authorization), 401, authorization);
  assert.equal(await ask(basic("@cluster", "a secret of all servers")), 200);
  // Many at once are one proof.
  const page = Array.from({ length: 20 }, () => ask(basic("plain")));
  assert.deepEqual(new Set(await Promise.all(page)), new Set([200]));
  book.update([record("plain", "another password")]);
  assert.equal(await ask(basic("plain")), 401);
  assert.equal(await ask(basic("plain", "another password")), 200);
  book.update([]);
  assert.equal(await ask(basic("plain", "another password")), 401);
});

Deno.test("HTTP looks later at a password that was guessed, for the network too, and a page is one guess", async () => {
  const book = new AccessBook();
  const audited: string[] = [];
  const router = routerOf("required", book, ({ detail }) => void audited.push(detail ?? ""));
  const ask = (authorization: string) => statusOf(router, "/metrics", authorization);
  const elsewhere = { user: "plain", remote: "10.0.0.1:1" };
  const waitMs = () => {
    const ms = book.throttle.begin(elsewhere, performance.now());
    book.throttle.end(elsewhere, false, performance.now());
    return ms!;
  };
  assert.equal(waitMs(), 0);
  for (let i = 0; i < 3; i++) assert.equal(await ask(basic("plain", `guess ${i}`)), 401);
  assert.ok(waitMs() > 0);
  assert.deepEqual(audited, Array(3).fill('Wrong user or password for "plain"'));
  const page = Array.from({ length: 20 }, () => ask(basic("plain")));
  assert.deepEqual(new Set(await Promise.all(page)), new Set([200]));
});

Deno.test("HTTP shows a user no more of a closed table than the network does", async () => {
  const cluster = await SecuredCluster.start();
  try {
    const { meta } = cluster;
    const router = new Router(new HttpLogin(TOKEN, "required", meta.book));
    const options = { ...meta, watching: NOTHING_WATCHED, changes: () => [] };
    router.add(META_ROUTES, metaHandlers(options));
    router.add(DASHBOARD_ROUTES, dashboardHandlers(options));
    const ask = async (target: string, caller: string) => {
      const answer = await router.answer("GET", new URL(target, "http://h"), basic(caller));
      // deno-lint-ignore no-explicit-any
      return { status: answer.status ?? 200, json: answer.json as any };
    };
    const closed = "/meta/app?name=closed&detail";
    assert.equal((await ask(closed, "plain")).status, 403);
    assert.match((await ask(closed, "plain")).json.error, /"plain" may not read table "closed"/);
    assert.equal((await ask(closed, "reader")).status, 200);
    const tables = async (caller: string) =>
      (await ask("/meta/overview", caller)).json.tables.map(({ name }: { name: string }) => name);
    assert.deepEqual(await tables("plain"), ["shared"]);
    assert.deepEqual(await tables("reader"), ["shared", "closed"]);
  } finally {
    await cluster.close();
  }
});
