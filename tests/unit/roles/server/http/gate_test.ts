// Who is let in over HTTP: by password, token or session, from where, and for whose page.

import assert from "node:assert/strict";
import type { AuditEntry } from "../../../../../roles/server/audit.ts";
import { httpAudit } from "../../../../../roles/server/audit.ts";
import type { Caller } from "../../../../../roles/server/http/front.ts";
import { Gate, type Guest, type Visit } from "../../../../../roles/server/http/gate.ts";
import { HttpLogin } from "../../../../../roles/server/http/login.ts";
import { type Answer, Router } from "../../../../../roles/server/http/route.ts";
import { COMMON_ROUTES, META_ROUTES } from "../../../../../roles/server/http/routes.ts";
import { AccessBook, type AuthMode } from "../../../../../src/rpc/identity/access_book.ts";
import { makeVerifier } from "../../../../../src/rpc/identity/scram.ts";
import { shiftClock } from "../../../../support/shifted_clock.ts";

const TOKEN = "0123456789abcdef";
const { signal: gone } = new AbortController();
const HERE: Caller = { address: "127.0.0.1:4000", isEncrypted: false, gone };
const AWAY: Caller = { ...HERE, address: "192.0.2.7:4000" };
const AWAY_TLS: Caller = { ...AWAY, isEncrypted: true };
const ada = { authorization: `Basic ${btoa("ada:ada password")}` };
const token = { authorization: `Bearer ${TOKEN}` };

function open(auth: AuthMode) {
  const book = new AccessBook();
  const user = (password: string) => {
    const verifier = makeVerifier(password, new Uint8Array(16), 4096);
    book.update([{ name: "ada", admin: true, verifier, createdAt: 0 }]);
  };
  user("ada password");
  const audited: AuditEntry[] = [];
  const gate = new Gate(
    new HttpLogin(TOKEN, auth, book),
    httpAudit((entry) => audited.push(entry)),
  );
  return { gate, book, user, audited };
}

function visit(
  caller: Caller | undefined,
  headers: Record<string, string> = {},
  method = "GET",
  host = "127.0.0.1:34901",
): Visit {
  const url = new URL(`http://${host}/api/v1/ls`);
  return { request: new Request(url, { method, headers: { host, ...headers } }), url, caller };
}

/** The status of who is not let in, or the name of who is. */
function outcome(answer: Guest | Answer): string {
  if (!("who" in answer)) return String(answer.status);
  const who = answer.who();
  return typeof who === "string" ? who : who.name || "a local user";
}

Deno.test("Where everybody is asked, a password or the token lets in; a password by TLS or from here", async () => {
  const { gate, audited } = open("required");
  const enter = async (...args: Parameters<typeof visit>) =>
    outcome(await gate.enter(visit(...args)));
  assert.equal(await enter(HERE), "401");
  assert.equal(await enter(HERE, ada), "ada");
  assert.equal(await enter(AWAY, ada), "403");
  assert.equal(await enter(AWAY_TLS, ada), "ada");
  assert.equal(await enter(AWAY, token), "@token");
  // A user that a program of this machine speaks for.
  assert.equal(await enter(HERE, { ...ada, "x-forwarded-for": "192.0.2.7" }), "403");
  const wrong = { authorization: `Basic ${btoa("ada:guessed")}` };
  assert.equal(await enter(HERE, wrong), "401");
  assert.match(audited.at(-1)!.detail, /Wrong user or password for "ada"/);
});

Deno.test("Without authentication this machine may do everything, and others need the token", async () => {
  for (const auth of ["off", "optional"] as const) {
    const { gate } = open(auth);
    const enter = async (...args: Parameters<typeof visit>) =>
      outcome(await gate.enter(visit(...args)));
    assert.equal(await enter(HERE, {}, "POST"), "a local user");
    assert.equal(await enter(undefined), "a local user");
    assert.equal(await enter(HERE, {}, "GET", "localhost:34901"), "a local user");
    assert.equal(await enter(HERE, {}, "GET", "[::1]:34901"), "a local user");
    // A page from elsewhere whose name leads here.
    assert.equal(await enter(HERE, {}, "GET", "evil.example:34901"), "401");
    assert.equal(await enter(HERE, { forwarded: "for=192.0.2.7" }), "401");
    assert.equal(await enter(AWAY), "401");
    assert.equal(await enter(AWAY, token), "@token");
  }
});

Deno.test("A name that leads to this machine from elsewhere reads nothing on any path", async () => {
  const login = (auth: AuthMode) => new HttpLogin(TOKEN, auth, open(auth).book);
  const status = async (auth: AuthMode, path: string, asked: Visit) => {
    const router = new Router(login(auth));
    const answer = () => ({ status: 200 });
    const all = { ...COMMON_ROUTES, ...META_ROUTES };
    router.add(all, Object.fromEntries(Object.keys(all).map((name) => [name, answer])) as never);
    const { gate } = open(auth);
    const authorization = asked.request.headers.get("authorization") ?? "";
    const url = new URL(path, asked.url);
    return (await router.answer("GET", url, authorization, "", gate.reader(asked))).status;
  };
  const evil = (headers = {}, caller = HERE) => visit(caller, headers, "GET", "evil.example:34901");
  for (const auth of ["off", "optional"] as const) {
    for (const path of ["/configs", "/config", "/metrics", "/meta/slow_requests", "/meta/apps"]) {
      assert.equal(await status(auth, path, evil()), 403, `${auth} ${path}`);
      assert.equal(await status(auth, path, evil({ "x-forwarded-for": "10.0.0.1" })), 403);
      assert.equal(await status(auth, path, evil(token)), 200);
      assert.equal(await status(auth, path, visit(HERE)), 200);
      assert.equal(await status(auth, path, visit(HERE, {}, "GET", Deno.hostname())), 200);
      // Monitoring on another machine knows this one by its name in the network.
      assert.equal(await status(auth, path, evil({}, AWAY)), 200);
    }
    assert.equal(await status(auth, "/healthz", evil()), 200);
  }
  // A page can send any header with its own requests.
  assert.equal(await status("off", "/configs", evil({ authorization: "Bearer x" })), 403);
  assert.equal(await status("optional", "/configs", evil({ authorization: "Bearer x" })), 401);
  assert.equal(await status("required", "/configs", evil(ada)), 200);
});

Deno.test("Pages from elsewhere cannot ask for changes, in the name of any user of the browser", async () => {
  const { gate } = open("required");
  const enter = async (headers: Record<string, string>, method = "POST") =>
    outcome(await gate.enter(visit(HERE, { ...ada, ...headers }, method)));
  assert.equal(await enter({ origin: "http://evil.example" }), "403");
  assert.equal(await enter({ origin: "null" }), "403");
  assert.equal(await enter({ "sec-fetch-site": "same-site" }), "403");
  assert.equal(
    await enter({ origin: "http://127.0.0.1:34901", "sec-fetch-site": "same-origin" }),
    "ada",
  );
  assert.equal(await enter({ origin: "http://evil.example" }, "GET"), "ada");
  assert.equal(await enter({ "sec-fetch-site": "cross-site" }, "GET"), "403");
});

Deno.test("A session needs its second token for changes, and ends with the password it began with", async () => {
  const { gate, user } = open("required");
  assert.equal((await gate.logIn(visit(AWAY, {}, "POST"), ada.authorization)).status, 403);
  const begun = await gate.logIn(visit(HERE, {}, "POST"), ada.authorization);
  const { csrf_token: second } = begun.json as { csrf_token: string };
  const [cookie, ...traits] = begun.headers!["set-cookie"]!.split("; ");
  assert.ok(["HttpOnly", "SameSite=Strict"].every((trait) => traits.includes(trait)));
  const enter = async (headers: Record<string, string>, method: string) =>
    outcome(await gate.enter(visit(HERE, { cookie: `other=1; ${cookie}`, ...headers }, method)));
  assert.equal(await enter({}, "GET"), "ada");
  assert.equal(await enter({}, "POST"), "403");
  assert.equal(await enter({ "x-csrf-token": "guessed" }, "POST"), "403");
  assert.equal(await enter({ "x-csrf-token": second }, "POST"), "ada");
  const shown = visit(HERE, { cookie: cookie! });
  assert.equal(gate.reader(shown)?.name, "ada");
  user("another password");
  assert.equal(await enter({}, "GET"), 'The password of user "ada" was changed');
  assert.equal(gate.reader(shown), undefined);

  const other = await gate.logIn(visit(AWAY_TLS, {}, "POST"), token.authorization);
  const secure = other.headers!["set-cookie"]!;
  assert.match(secure, /; Secure$/);
  const own = visit(AWAY_TLS, { cookie: secure.split(";")[0]! });
  assert.equal(gate.reader(own)?.name, "@token");
  gate.logOut(own);
  assert.equal(outcome(await gate.enter(own)), "401");
});

Deno.test("A session expires after 12 hours even if the system clock steps back", async () => {
  const { gate } = open("required");
  const begun = await gate.logIn(visit(HERE, {}, "POST"), ada.authorization);
  const shown = visit(HERE, { cookie: begun.headers!["set-cookie"]!.split(";")[0]! });
  using _step = shiftClock(Date, -86_400_000);
  assert.equal(gate.reader(shown)?.name, "ada");
  using _later = shiftClock(performance, 12 * 3_600_000);
  assert.equal(gate.reader(shown), undefined);
});

Deno.test("http-trust-remote admits other machines, but keeps the other checks", async () => {
  const enter = async (auth: AuthMode, ...args: Parameters<typeof visit>) => {
    const gate = new Gate(new HttpLogin(TOKEN, auth, open(auth).book), () => {}, true);
    return outcome(await gate.enter(visit(...args)));
  };
  assert.equal(await enter("off", AWAY, {}, "POST"), "a local user");
  assert.equal(await enter("off", AWAY, {}, "GET", "other.example:34901"), "401");
  assert.equal(await enter("off", AWAY, { origin: "http://other.example" }, "POST"), "403");
  assert.equal(await enter("required", AWAY), "401");
  assert.equal(await enter("required", AWAY, ada), "403");
});
