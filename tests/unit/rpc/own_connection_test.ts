// Requests of the own process to its server: as those of others, only without a socket.

import assert from "node:assert/strict";
import { Err, errorName } from "../../../src/base/errors.ts";
import type { IncomingCall } from "../../../src/rpc/contract.ts";
import { AccessBook } from "../../../src/rpc/identity/access_book.ts";
import { acceptSecurity, OPEN } from "../../../src/rpc/identity/security.ts";
import { secretVerifier } from "../../../src/rpc/identity/scram.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import { OwnClient } from "../../../src/rpc/own_client.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import type { OwnConnection } from "../../../src/rpc/serving/own_connection.ts";
import { CLIENT, Echo, ManualTimers, optionsOf, SERVER, Unknown } from "./fixture.ts";
import { waitFor } from "../../support/wait.ts";

type EchoCall = IncomingCall<{ readonly body: Uint8Array }>;

/** How a call ends, as text. */
function ask(own: OwnConnection, byte = 1, rpc = Echo): Promise<string> {
  return new Promise((resolve) => {
    own.start(rpc, { body: new Uint8Array([byte]) }, 1000, (error, response) => {
      resolve(error === Err.OK ? String(response!.body[0]) : errorName(error));
    });
  });
}

Deno.test("own: what is asked in one turn arrives together, as copies, and is answered later", async () => {
  const server = new TcpRpcServer(optionsOf(SERVER));
  const seen: string[] = [];
  server.handle(Echo, (request, call) => {
    seen.push(`${request.body[0]}`);
    call.reply(request);
  });
  server.onBatchEnd = () => void seen.push("end");
  const own = (await server.openOwn())!;
  const body = new Uint8Array([1]);
  const answers: Uint8Array[] = [];
  for (let i = 0; i < 2; i++) {
    own.start(Echo, { body }, 1000, (_error, response) => void answers.push(response!.body));
  }
  // The caller goes on with its bytes.
  body[0] = 9;
  assert.deepEqual([seen, answers], [[], []], "nothing happens inside start");
  await new Promise((over) => setTimeout(over, 0));
  assert.deepEqual(seen, ["1", "1", "end"]);
  assert.deepEqual(answers.map(([byte]) => byte), [1, 1]);
  assert.equal(await ask(own, 1, Unknown as never), "HANDLER_NOT_FOUND");
  await server.close(0);
});

Deno.test("own: large responses count against the budget, and the other requests wait for the next iteration", async () => {
  const server = new TcpRpcServer(optionsOf(SERVER));
  const { responses } = threadMemory.accounts;
  const before = responses.usedBytes;
  const body = new Uint8Array(600_000);
  server.handle(Echo, (_request, call) => call.reply({ body }));
  const own = (await server.openOwn())!;
  let answered = 0;
  const all = Array.from({ length: 6 }, () => ask(own).then(() => answered++));
  await all[1];
  for (let i = 0; i < 20; i++) await Promise.resolve();
  assert.equal(answered, 2);
  assert.ok(responses.usedBytes - before >= 2 * body.length);
  await Promise.all(all);
  await waitFor("the responses are released", () => responses.usedBytes <= before);
  await server.close(0);
});

Deno.test("own: a call ends once: with its answer, its deadline, or the server", async () => {
  const timers = new ManualTimers();
  const server = new TcpRpcServer(optionsOf(SERVER, {}, timers));
  const held: EchoCall[] = [];
  server.handle(Echo, (_request, call) => void held.push(call));
  await server.listen("127.0.0.1:0");
  const own = (await server.openOwn())!;
  const late = ask(own);
  await Promise.resolve();
  timers.advance(1200);
  assert.equal(await late, "TIMEOUT");
  held[0]!.reply({ body: new Uint8Array([5]) });
  const [running, due] = [ask(own), Promise.resolve().then(() => ask(own))];
  await Promise.resolve();
  const closing = server.close(0);
  timers.advance(200);
  assert.equal(await running, "CONNECTION_LOST", "it may have been done");
  assert.match(await due, /^CONNECT/);
  await closing;
  assert.equal(await ask(own), "CONNECT_FAILED", "it was certainly not done");
});

Deno.test("own: rights are those of the user, until he loses his password", async () => {
  const book = new AccessBook("a secret of sixteen letters");
  const user = (password: string, admin: boolean) => {
    return { name: "ada", admin, verifier: secretVerifier(password), createdAt: 1 };
  };
  book.update([user("one", false)]);
  const accept = acceptSecurity({ ...OPEN, auth: "required" }, book);
  const server = new TcpRpcServer({ ...optionsOf(SERVER), accept });
  server.handle(Echo, (request, call) => call.reply(request));
  const address = await server.listen("127.0.0.1:0");
  const open = (user: string, password: string) => server.openOwn({ user, password });
  assert.equal(await server.openOwn(), undefined, "a caller without a name may not come in");
  assert.equal(await open("eve", "one"), undefined);
  assert.equal(await open("ada", "two"), undefined);
  const own = (await open("ada", "one"))!;
  assert.equal(await ask(own), "ACL_DENY");
  book.update([user("one", true)]);
  assert.equal(await ask(own), "1", "he became an administrator");
  book.update([user("two", true)]);
  assert.equal(own.isOpen, false);
  assert.match(own.refusal, /password .* was changed/);
  let asked = 0;
  const client = new OwnClient(optionsOf(CLIENT), address, () => {
    asked++;
    return open("ada", "two");
  });
  assert.equal(client.own, undefined, "it is opened in the background");
  await waitFor("the short way", () => client.own !== undefined);
  assert.equal(asked, 1);
  const call = () =>
    new Promise<string>((resolve) => {
      client.start(address, Echo, { body: new Uint8Array([3]) }, 1000, (error, response) => {
        resolve(error === Err.OK ? String(response!.body[0]) : errorName(error));
      });
    });
  assert.equal(await call(), "3");
  book.update([]);
  assert.equal(await call(), "UNAUTHENTICATED", "the long way says why");
  await client.close();
  await server.close(0);
});

Deno.test("own: one request that is larger than the share does not get the others refused", async () => {
  const server = new TcpRpcServer(optionsOf(SERVER));
  const { requests } = threadMemory.accounts;
  const held: EchoCall[] = [];
  server.handle(Echo, (_request, call) => void held.push(call));
  const own = (await server.openOwn())!;
  const isExceededAfterLarge = async () => {
    own.start(Echo, { body: new Uint8Array(5_000_000) }, 60_000, () => {});
    await new Promise((over) => setTimeout(over, 0));
    return requests.isExceeded;
  };
  requests.limitBytes = requests.usedBytes + 4_000_000;
  try {
    for (let i = 0; i < 2; i++) {
      assert.deepEqual([await isExceededAfterLarge(), await isExceededAfterLarge()], [false, true]);
      for (const call of held.splice(0)) call.fail(Err.INTERNAL);
    }
  } finally {
    threadMemory.configure(threadMemory.plan);
    await server.close(0);
  }
});

Deno.test("A login does not rely on an attempt that began before it", async () => {
  const earlier = Promise.withResolvers();
  const connection = { refusal: "", drop: () => {} };
  const attempts = [earlier.promise, Promise.resolve(connection)];
  const client = new OwnClient(optionsOf(CLIENT), "127.0.0.1:1", () => attempts.shift());
  assert.equal(client.own, undefined);
  const login = client.logIn();
  earlier.resolve(undefined);
  await login;
  assert.equal(client.own, connection);
  await client.close();
});
