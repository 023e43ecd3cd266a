// Requests that come by the thousand at once let others pass.

import assert from "node:assert/strict";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import { CLIENT, Echo, ManualTimers, optionsOf, SERVER, Unknown } from "./fixture.ts";
import { waitFor } from "../../support/wait.ts";

const REQUESTS = 20;
const WORK_MS = 6;
const body = new Uint8Array([7]);

/** Sends many requests of which each takes a while, and behind them one that does not. */
async function ask(
  timeoutMs: number,
): Promise<{ readonly order: string[]; readonly begun: number }> {
  const timers = new ManualTimers();
  const server = new TcpRpcServer(optionsOf(SERVER, {}, timers));
  let begun = 0;
  server.handle(Echo, (request, call) => {
    begun++;
    timers.jump(WORK_MS);
    call.reply(request);
  }, "request");
  server.handle(Unknown, (_request, call) => call.reply({}));
  const client = new TcpRpcClient(optionsOf(CLIENT));
  const address = await server.listen("127.0.0.1:0");
  await client.call(address, Unknown, {}, 60_000);
  const order: string[] = [];
  const answered = (error: number) => void order.push(error === 0 ? "long" : "failed");
  for (let i = 0; i < REQUESTS; i++) client.start(address, Echo, { body }, timeoutMs, answered);
  client.start(address, Unknown, {}, 60_000, () => order.push("short"));
  await waitFor("answers", () => order.length > REQUESTS);
  await client.close();
  await server.close(0);
  return { order, begun };
}

Deno.test("Requests that take turns let others pass, and are all answered", async () => {
  const { order, begun } = await ask(60_000);
  assert.equal(begun, REQUESTS);
  assert.ok(order.indexOf("short") >= 0 && order.indexOf("short") < REQUESTS / 2, order.join());
});

Deno.test("A request whose caller has given up when its turn comes does not begin", async () => {
  const { begun } = await ask(10 * WORK_MS);
  assert.ok(begun < REQUESTS, String(begun));
});
