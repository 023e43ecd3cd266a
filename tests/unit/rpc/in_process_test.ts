// Messages that an embedded gateway and its shard exchange as objects.

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import { LIST_MAX } from "../../../src/schema/messages/client_rpc.ts";
import { StructureRead } from "../../../src/schema/messages/structure_rpc.ts";
import { optionsOf, SERVER } from "./fixture.ts";

Deno.test("Redis commands are passed without the codec, unless they exceed its limits", async () => {
  const server = new TcpRpcServer(optionsOf(SERVER));
  const seen = [];
  const replies = new Uint8Array(1);
  server.handle(StructureRead, (request, call) => {
    seen.push(request);
    call.reply({ replies, versions: [] });
  });
  const own = (await server.openOwn())!;
  const send = (args) => {
    const head = { partition: 1, stale: false, stalenessMaxMs: 0, tracksAbsence: false };
    const request = { ...head, keys: [], commands: [{ name: "get", args }], isPipeline: true };
    const { promise, resolve } = Promise.withResolvers();
    own.start(StructureRead, request, 1000, (error, response) => resolve(response ?? error));
    request.partition = 2;
    return promise;
  };
  const key = new Uint8Array(1);
  assert.equal((await send([key])).replies, replies);
  assert.equal(seen[0].commands[0].args[0], key);
  assert.equal(seen[0].partition, 1, "a later attempt does not change the head");
  assert.equal(await send(Array(LIST_MAX + 1).fill(key)), Err.INVALID_DATA);
  await server.close(0);
});
