// A server waits for a port that an outgoing connection holds, but not for one where a program listens.

import assert from "node:assert/strict";
import { awaitFreePort } from "../../../../roles/server/free_port.ts";

Deno.test("awaitFreePort() waits for a connection's port, and leaves a listener's to the caller", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr;
  const client = await Deno.connect({ hostname: "127.0.0.1", port });
  const accepted = await listener.accept();
  await awaitFreePort(`127.0.0.1:${port}`, { warn: () => assert.fail("It waits for a listener") });
  const held = client.localAddr.port;
  let hasWaited = false;
  await awaitFreePort(`127.0.0.1:${held}`, {
    warn() {
      hasWaited = true;
      // The side that closes first keeps its port in TIME_WAIT.
      accepted.close();
      void client.read(new Uint8Array(1)).then(() => client.close());
    },
  });
  assert.ok(hasWaited);
  Deno.listen({ hostname: "127.0.0.1", port: held }).close();
});
