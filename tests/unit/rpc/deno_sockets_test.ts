// Connections by Deno's own sockets end as those of node:net do.

import assert from "node:assert/strict";
import { connect } from "node:net";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { listenCheaply } from "../../../src/rpc/serving/deno_sockets.ts";
import type { Wire, WireEvents } from "../../../src/rpc/tcp_transport.ts";
import { waitFor } from "../../support/wait.ts";

/** A listener with one connection. */
async function connected(
  eventsOf: (wire: Wire) => Partial<WireEvents>,
): Promise<{ peer: Deno.TcpConn; wire: Wire; close: () => Promise<void> }> {
  const { promise, resolve } = Promise.withResolvers<Wire>();
  const { address, close } = await listenCheaply("127.0.0.1:0", resolve);
  const peer = await Deno.connect({ port: Number(address.split(":")[1]) });
  const wire = await promise;
  wire.open({ onData() {}, onClose() {}, ...eventsOf(wire) });
  return { peer, wire, close };
}

async function readAll(peer: Deno.TcpConn): Promise<Uint8Array> {
  return new Uint8Array(await new Response(peer.readable).arrayBuffer());
}

Deno.test("a client that sends its last word has the answer to it, whole", async () => {
  const answer = new Uint8Array(8_000_000).map((_, i) => i % 251);
  const ends: string[] = [];
  const { peer, close } = await connected((wire) => ({
    onData(chunk) {
      assert.equal(fromUtf8(chunk), "all");
      wire.write(answer.subarray(0, 5_000_000), () => {});
      wire.write(answer.subarray(5_000_000), () => {});
    },
    onClose: (reason) => ends.push(reason),
  }));
  await peer.write(utf8("all"));
  await peer.closeWrite();
  assert.deepEqual(await readAll(peer), answer);
  await close();
  assert.deepEqual(ends, ["The peer closed the connection"]);
});

Deno.test("last words reach a client that is still sending", async () => {
  const { peer, wire, close } = await connected(() => ({
    onClose: () => assert.fail("An owner that ends a connection hears no more of it"),
  }));
  await peer.write(new Uint8Array(100_000));
  wire.write(utf8("go"), () => {});
  wire.end();
  await peer.write(new Uint8Array(100_000));
  assert.equal(fromUtf8(await readAll(peer)), "go");
  await close();
});

Deno.test("a connection whose client reads nothing is closed all the same", async () => {
  let written = 0;
  const { peer, wire, close } = await connected(() => ({}));
  wire.write(new Uint8Array(64_000_000), () => written++);
  wire.destroy();
  // It does not wait for the client.
  await close();
  assert.equal(written, 0);
  peer.close();
});

Deno.test("an owner hears that its client has gone, and why", async () => {
  const ends: string[] = [];
  const { peer, close } = await connected(() => ({ onClose: (reason) => ends.push(reason) }));
  peer.close();
  await waitFor("the end", () => ends.length > 0);
  assert.deepEqual(ends, ["The peer closed the connection"]);
  await close();
});

Deno.test("a port that is taken is named", async () => {
  const { address, close } = await listenCheaply("127.0.0.1:0", () => {});
  await assert.rejects(listenCheaply(address, () => {}), new RegExp(`Cannot listen on ${address}`));
  await close();
});

Deno.test("connections that are reset before they are accepted do not pause the listener", async () => {
  // The kernel completes the handshakes; the first accept() waits until all of them are reset.
  const resets = Promise.withResolvers<void>();
  const [listen, setTimer] = [Deno.listen, globalThis.setTimeout];
  Deno.listen = ((options: Deno.TcpListenOptions) => {
    const listener = listen(options);
    const accept = listener.accept.bind(listener);
    return Object.assign(listener, { accept: () => resets.promise.then(accept) });
  }) as typeof listen;
  const wires: Wire[] = [];
  const { address, close } = await listenCheaply("127.0.0.1:0", (wire) => wires.push(wire))
    .finally(() => Deno.listen = listen);
  const port = Number(address.split(":")[1]);
  for (let i = 0; i < 5; i++) {
    const check = connect(port, "127.0.0.1", () => check.resetAndDestroy());
    await new Promise((closed) => check.on("close", closed));
  }
  const peer = await Deno.connect({ port });
  let pauses = 0;
  globalThis.setTimeout = ((work: () => void, ms: number) => {
    if (ms === 100) pauses++;
    return setTimer(work, ms);
  }) as typeof setTimeout;
  try {
    resets.resolve();
    await waitFor(
      "it",
      () => wires.some(({ remote }) => remote.endsWith(`:${peer.localAddr.port}`)),
    );
  } finally {
    globalThis.setTimeout = setTimer;
    peer.close();
    for (const wire of wires) wire.destroy();
    await close();
  }
  assert.equal(pauses, 0);
});
