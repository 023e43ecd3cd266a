// Which requests dispatch presents to admission as one batch.

import assert from "node:assert/strict";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import { Get } from "../../../src/schema/messages/client_rpc.ts";
import { CLIENT, Echo, optionsOf, SERVER } from "./fixture.ts";

Deno.test("A batch number lasts for consecutive gets of one read, and only during dispatch", async () => {
  const server = new TcpRpcServer(optionsOf(SERVER));
  const to = await server.listen("127.0.0.1:0");
  const client = new TcpRpcClient(optionsOf(CLIENT));
  try {
    const [seen, later] = [[], []];
    const handle = (rpc, response) =>
      server.handle(rpc, (_request, call) => {
        seen.push(call.batch);
        queueMicrotask(() => {
          later.push(call.batch);
          call.reply(response);
        });
      });
    const body = new Uint8Array(2);
    handle(Get, { value: body });
    handle(Echo, { body });
    const get = () =>
      client.call(to, Get, { partition: 1, stale: false, key: body, stalenessMaxMs: 0 }, 60_000);
    await get();
    await Promise.all([get(), get(), client.call(to, Echo, { body }, 60_000), get()]);
    const [alone, first, second, echo, last] = seen;
    assert.deepEqual([second, echo], [first, 0]);
    assert.equal(new Set([0, alone, first, last]).size, 4);
    assert.deepEqual(later, [0, 0, 0, 0, 0]);
  } finally {
    await client.close();
    await server.close(0);
  }
});
