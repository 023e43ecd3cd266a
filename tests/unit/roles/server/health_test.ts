// The answers of `pegasus health` to servers that are fine, not ready, silent and missing.

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../../../roles/tools/onebox/certificates.ts";
import { askHealth } from "../../../../roles/server/health.ts";

Deno.test("askHealth() tells what the server says", async () => {
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    const { pathname } = new URL(request.url);
    if (pathname === "/healthz") return new Response("ok\n");
    return new Response('{"error":"The lease has expired"}', { status: 503 });
  });
  const address = `127.0.0.1:${server.addr.port}`;
  assert.deepEqual(await askHealth(address, "/healthz", 5000), { healthy: true, reason: "ok" });
  assert.deepEqual(await askHealth(`http://${address}`, "/readyz", 5000), {
    healthy: false,
    reason: '{"error":"The lease has expired"}',
  });
  await server.shutdown();
  const gone = await askHealth(address, "/healthz", 5000);
  assert.equal(gone.healthy, false);
  // The system may still take a connection for the server that ends, and then resets it.
  assert.match(gone.reason, /refused|reset/i);
});

Deno.test("askHealth() does not wait for a server that does not answer", async () => {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr as Deno.NetAddr;
  const silent = await askHealth(`127.0.0.1:${port}`, "/readyz", 50);
  assert.equal(silent.healthy, false);
  assert.match(silent.reason, /no response within 50 ms/);
  listener.close();
});

Deno.test("askHealth() asks a server with an authority by https, and says what may be wrong without", async () => {
  const dir = Deno.makeTempDirSync();
  const ca = await makeAuthority(dir);
  const { cert, key } = await makeCertificate(dir, "server", true);
  const [certText, keyText, caText] = [cert, key, ca].map((path) => Deno.readTextFileSync(path));
  const options = { hostname: "127.0.0.1", port: 0, cert: certText!, key: keyText!, onListen() {} };
  const server = Deno.serve(options, () => new Response("ok\n"));
  const address = `127.0.0.1:${server.addr.port}`;
  const healthy = { healthy: true, reason: "ok" };
  assert.deepEqual(await askHealth(address, "/healthz", 5000, caText), healthy);
  const plain = await askHealth(address, "/healthz", 5000);
  assert.equal(plain.healthy, false);
  assert.match(plain.reason, /if the server uses TLS, use https:/);
  await server.shutdown();
  Deno.removeSync(dir, { recursive: true });
});
