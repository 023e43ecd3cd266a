// Changes over HTTP, as the proxy answers requests for them: whatever a request is, it gets an answer.

import assert from "node:assert/strict";
import { ChangeStreams, STREAMS_MAX } from "../../../../roles/proxy/change_streams.ts";
import { UserClients } from "../../../../roles/proxy/user_clients.ts";
import { systemClock } from "../../../../src/base/clock.ts";
import { Err } from "../../../../src/base/errors.ts";
import { AccessBook } from "../../../../src/rpc/identity/access_book.ts";
import { makeVerifier } from "../../../../src/rpc/identity/scram.ts";
import { acceptSecurity, OPEN } from "../../../../src/rpc/identity/security.ts";
import { TcpRpcServer } from "../../../../src/rpc/rpc_server.ts";
import { TRUSTED } from "../../../../src/schema/access.ts";
import { QueryConfig } from "../../../../src/schema/messages/meta_rpc.ts";
import { waitFor } from "../../../support/wait.ts";

const SECRET = "a secret of all servers";

Deno.test("A request for changes is answered, however its table and its user are written", async () => {
  const verifier = makeVerifier("secret1", new Uint8Array(16), 4096);
  const book = new AccessBook(SECRET);
  book.update([{ name: "ada", admin: true, verifier, createdAt: 0 }]);
  const server = new TcpRpcServer({
    identity: { cluster: "", node: "", role: "meta" },
    accept: acceptSecurity({ ...OPEN, auth: "required", clusterSecret: SECRET }, book),
  });
  server.handle(QueryConfig, ({ table }, call) => call.fail(Err.APP_NOT_EXIST, `No "${table}"`));
  const address = await server.listen("127.0.0.1:0");
  const guest = { key: "user ada", from: "", csrfToken: "", who: () => TRUSTED };
  const gate = { enter: () => Promise.resolve(guest) };
  const clients = new UserClients({
    clock: systemClock,
    address: () => address,
    tls: undefined,
    gate,
  });
  const streams = new ChangeStreams(clients);
  const statusOf = async (path: string, authorization: string) => {
    const url = new URL(`http://localhost/tables/${path}/changes`);
    const request = new Request(url, { headers: { authorization } });
    return (await streams.answer({ request, url, caller: undefined })).status;
  };
  try {
    const ada = btoa("ada:secret1");
    assert.equal(await statusOf("t", `Basic ${ada}`), 404);
    // The gate has let in both.
    assert.equal(await statusOf("t", `basic   ${ada}`), 404);
    assert.equal(await statusOf("t", `Basic ${ada.replace(/=$/, "")}`), 404);
    assert.equal(await statusOf("%zz", `Basic ${ada}`), 400);
    assert.equal(await statusOf("t", "Bearer abc"), 401);
  } finally {
    await clients.close();
    await server.close(0);
  }
});

Deno.test("Who leaves before a table says anything makes room for others", async () => {
  const server = new TcpRpcServer({ identity: { cluster: "", node: "", role: "meta" } });
  // No server leads its partition.
  let asked = 0;
  server.handle(QueryConfig, (_request, call) => {
    asked++;
    call.reply({
      ...{
        store: "s",
        tableId: 1,
        partitionCount: 1,
        isSlotted: false,
        writesGoTo: [],
        otherNamedAt: undefined,
        term: 0,
        revision: 0,
      },
      ...{ partitions: [], nodes: [], asOf: undefined },
    });
  });
  const address = await server.listen("127.0.0.1:0");
  const here = { key: "here", from: "", csrfToken: "", who: () => TRUSTED };
  const clients = new UserClients({
    clock: systemClock,
    address: () => address,
    tls: undefined,
    gate: { enter: () => Promise.resolve(here) },
  });
  const streams = new ChangeStreams(clients);
  try {
    const url = new URL("http://localhost/tables/t/changes");
    const ask = async (gone: AbortSignal) => {
      const caller = { address: "127.0.0.1:1", isEncrypted: false, gone };
      return JSON.stringify(
        (await streams.answer({ request: new Request(url), url, caller })).json,
      );
    };
    const [first, second] = [new AbortController(), new AbortController()];
    const all = Array.from({ length: STREAMS_MAX }, () => ask(first.signal));
    assert.match(await ask(first.signal), /Too many streams/);
    await waitFor(() => asked !== 0);
    first.abort();
    await Promise.all(all);
    const next = ask(second.signal);
    second.abort();
    assert.doesNotMatch(await next, /Too many/);
  } finally {
    await clients.close();
    await server.close(0);
  }
});
