// The order and pace of TLS handshakes, and clients that wait for theirs.

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { makeAuthority, makeCertificate } from "../../../roles/tools/onebox/certificates.ts";
import { Err } from "../../../src/base/errors.ts";
import { AccessBook } from "../../../src/rpc/identity/access_book.ts";
import {
  acceptSecurity,
  clientDialSecurity,
  OPEN,
  serverDialSecurity,
} from "../../../src/rpc/identity/security.ts";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import { HandshakeQueue, STARTS_PER_ITERATION } from "../../../src/rpc/serving/handshake_queue.ts";
import { parseAddress } from "../../../src/rpc/tcp_transport.ts";
import { Get } from "../../../src/schema/messages/client_rpc.ts";
import { waitFor } from "../../support/wait.ts";

Deno.test("an iteration starts a few handshakes: those of servers, and then the newest", () => {
  const [iterations, started] = [[], []];
  const queue = new HandshakeQueue((run) => iterations.push(run));
  queue.add(() => started.push("server"), true);
  const withdraw = Array.from({ length: 10 }, (_, i) => queue.add(() => started.push(i), false));
  withdraw[0]();
  withdraw[8]();
  assert.equal(iterations.length, 1);
  iterations.shift()();
  assert.equal(started.length, STARTS_PER_ITERATION);
  while (iterations.length > 0) iterations.shift()();
  assert.deepEqual(started, ["server", 9, 7, 6, 5, 4, 3, 2, 1]);
});

const identity = { cluster: "test", node: "", role: "client" };
const REQUEST = { partition: 65536, stale: false, key: new Uint8Array(1), stalenessMaxMs: 0 };

/** A TLS server behind a relay that holds each connection's first bytes until `release` is called. */
async function withHeldServer(story) {
  const dir = Deno.makeTempDirSync({ prefix: "handshake-queue-" });
  const read = Deno.readTextFileSync;
  const ca = read(await makeAuthority(dir));
  const { cert, key } = await makeCertificate(dir, "pegasus-server", true);
  const security = { ...OPEN, tls: { ca, cert: read(cert), key: read(key) } };
  Deno.removeSync(dir, { recursive: true });
  const server = new TcpRpcServer({ identity, accept: acceptSecurity(security, new AccessBook()) });
  server.handle(Get, (_request, call) => call.reply({ value: undefined }));
  const target = parseAddress(await server.listen("127.0.0.1:0"));
  const [held, sockets, clients] = [[], [], []];
  const relay = net.createServer(async (near) => {
    const far = net.connect(target);
    for (const socket of [near, far]) sockets.push(socket.on("error", () => {}));
    far.pipe(near);
    const [hello] = await Promise.all([
      new Promise((resolve) => near.once("data", resolve)),
      once(far, "connect"),
    ]);
    held.push(() => {
      far.write(hello);
      near.pipe(far);
    });
  }).listen(0, "127.0.0.1");
  await once(relay, "listening");
  const open = (isServer, connectTimeoutMs) => {
    const dial = isServer
      ? serverDialSecurity(security)
      : clientDialSecurity(undefined, { ca, cert: "", key: "" });
    const client = new TcpRpcClient({ identity, dial, settings: { connectTimeoutMs } });
    clients.push(client);
    return () => client.call(`127.0.0.1:${relay.address().port}`, Get, REQUEST, 60_000);
  };
  try {
    await story({ open, held, release: () => held.forEach((forward) => forward()) });
  } finally {
    await Promise.all(clients.map((client) => client.close()));
    for (const socket of sockets) socket.destroy();
    await Promise.all([server.close(0), once(relay.close(), "close")]);
  }
}

Deno.test("a server connects before a crowd of clients that arrived before and after it", () =>
  withHeldServer(async ({ open, held, release }) => {
    const [served, calls] = [[], []];
    for (const isServer of [...Array(30).fill(false), true, ...Array(30).fill(false)]) {
      calls.push(open(isServer, 60_000)().then(() => served.push(isServer)));
      await waitFor("the first bytes", () => held.length === calls.length, { intervalMs: 1 });
    }
    release();
    await Promise.all(calls);
    assert(
      served.indexOf(true) < 3 * STARTS_PER_ITERATION,
      `It was number ${served.indexOf(true)}`,
    );
  }));

Deno.test("a client's calls fail at the connect timeout, but its handshake keeps its place", () =>
  withHeldServer(async ({ open, held, release }) => {
    const get = open(false, 1000);
    await assert.rejects(get(), { code: Err.CONNECT_FAILED });
    await assert.rejects(get(), { code: Err.CONNECT_FAILED });
    release();
    await get();
    assert.equal(held.length, 1);
  }));
