// A connection to a server that speaks the protocol of Apache Pegasus, with a server of the test at the other end.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { fromHex, toHex } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { META, OriginalLink } from "../../../../src/thrift/clusters/link.ts";
import { i32, struct, text } from "../../../../src/thrift/fields.ts";

const ASK = {
  name: "RPC_X",
  request: struct({ name: [1, text] }),
  response: struct({ n: [1, i32] }),
};
/** What a Java client would send for the name "a", with 5000 ms and the sequence 1. */
const REQUEST = "54484654" + "00000001" + "00000025" + "0000001e" +
  "08000100000000" + "08000200000000" + "08000300001388" + "0a00040000000000000000" + "02000500" +
  "00" + "80010001" + "00000005" + "5250435f58" + "00000001" + "0c0001" + "0b0001" + "00000001" +
  "61" + "00" + "00";

/** An answer: its length, the frame's error, the message, and the response with the number 7. */
function answer(id: number, error = "ERR_OK"): string {
  const hex = (value: string) => toHex(new TextEncoder().encode(value));
  const length = (count: number) => count.toString(16).padStart(8, "0");
  const rest = length(error.length) + hex(error) + "80010002" + "00000009" + hex("RPC_X_ACK") +
    length(id) + (error === "ERR_OK" ? "0c0000" + "08000100000007" + "00" + "00" : "");
  return length(4 + rest.length / 2) + rest;
}

/** Runs a story with a server that gets the connection and everything that was sent. */
async function withServer(
  story: (link: OriginalLink, server: { socket: Socket; heard: () => string }) => Promise<void>,
): Promise<void> {
  const server = createServer();
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const connected = once(server, "connection");
  const { port } = server.address() as { port: number };
  const link = await OriginalLink.connect(`127.0.0.1:${port}`, 5000);
  const [socket] = await connected as [Socket];
  let heard = "";
  socket.on("data", (chunk: Uint8Array) => heard += toHex(new Uint8Array(chunk)));
  try {
    await story(link, { socket, heard: () => heard });
  } finally {
    link.close();
    socket.destroy();
    server.close();
    await once(server, "close");
  }
}

const codeOf = (promise: Promise<unknown>) =>
  promise.then(() => Err.OK, (error) => error instanceof StoreError ? error.code : error);

Deno.test("Thrift link: requests are the Java client's, and answers find them in any order and in pieces", async () => {
  await withServer(async (link, { socket, heard }) => {
    const first = link.call(ASK, META, { name: "a" }, 5000);
    const second = codeOf(link.call(ASK, META, { name: "b" }, 5000));
    while (heard().length < 2 * REQUEST.length) await once(socket, "data");
    assert.equal(heard().slice(0, REQUEST.length), REQUEST);
    const bytes = fromHex(answer(2, "ERR_INVALID_STATE") + answer(1))!;
    for (const piece of [bytes.subarray(0, 3), bytes.subarray(3, 50), bytes.subarray(50)]) {
      socket.write(piece);
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    assert.equal((await first).n, 7);
    assert.equal(await second, Err.INVALID_STATE);
  });
});

Deno.test("Thrift link: a call ends with its deadline, with the connection, and with what cannot be read", async () => {
  await withServer(async (link, { socket }) => {
    assert.equal(await codeOf(link.call(ASK, META, { name: "a" }, 10)), Err.TIMEOUT);
    const lost = codeOf(link.call(ASK, META, { name: "a" }, 60_000));
    // The answer to the first one comes late, and behind it something that is none.
    socket.write(fromHex(answer(1) + "00000001")!);
    assert.equal(await lost, Err.CONNECTION_LOST);
    assert.equal(link.isOpen, false);
    assert.equal(await codeOf(link.call(ASK, META, { name: "a" }, 60_000)), Err.CONNECTION_LOST);
  });
});
