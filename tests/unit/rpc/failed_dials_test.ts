// A connection attempt that fails retains neither memory nor a descriptor, so a peer can stay away for any time.

import assert from "node:assert/strict";
import net from "node:net";
import { TlsBook } from "../../../src/rpc/identity/tls_book.ts";
import { LifeWatch } from "../../../src/rpc/life_watch.ts";
import { dial } from "../../../src/rpc/tcp_transport.ts";
import { waitFor } from "../../support/wait.ts";

const url = (path) => JSON.stringify(import.meta.resolve(`../../../src/${path}`));

/** Prints how many bytes of heap each kind of attempt retains. A TLS socket takes about 10,000. */
const PROGRAM = `
  import { dial } from ${url("rpc/tcp_transport.ts")};
  import { TlsBook } from ${url("rpc/identity/tls_book.ts")};
  import { ZkConnection } from ${url("coordination/zookeeper_connection.ts")};
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr;
  listener.close();
  const [address, files] = ["127.0.0.1:" + port, { ca: "", cert: "", key: "" }];
  const book = new TlsBook(files);
  const attempts = {
    refused: (done) => dial(address, done, done, book),
    cancelled: (done) => done(dial(address, done, done, book)()),
    zookeeper(done) {
      const connection = new ZkConnection({
        servers: [{ host: "127.0.0.1", port }],
        sessionMs: 3000,
        security: { tls: () => files },
        onDialFailed: () => done(connection.end("done")),
      });
    },
  };
  const heapAfter = async (attempt) => {
    await Promise.all(Array.from({ length: 200 }, () => new Promise(attempt)));
    await new Promise((resolve) => setTimeout(resolve, 100));
    gc();
    return Deno.memoryUsage().heapUsed;
  };
  const retained = {};
  for (const [name, attempt] of Object.entries(attempts)) {
    const before = await heapAfter(attempt);
    retained[name] = (await heapAfter(attempt) - before) / 200;
  }
  console.log(JSON.stringify(retained));
  Deno.exit();`;

Deno.test("TLS connection attempts that are refused or cancelled retain no memory", async () => {
  const args = ["eval", "--no-check", "--v8-flags=--expose-gc", PROGRAM];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, stderr: "inherit" }).output();
  const retained = JSON.parse(new TextDecoder().decode(stdout));
  assert.deepEqual(Object.keys(retained).filter((name) => retained[name] < 3000), [
    "refused",
    "cancelled",
    "zookeeper",
  ], JSON.stringify(retained));
});

/** Accepts connections and never responds, like a frozen process. */
async function silentServer() {
  const sockets: net.Socket[] = [];
  const server = net.createServer((socket) => sockets.push(socket.on("error", () => {}).resume()));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    sockets,
    address: `127.0.0.1:${server.address().port}`,
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

Deno.test("The watch of a frozen server closes the connections of its retries", async () => {
  await using server = await silentServer();
  const watch = new LifeWatch({
    identity: { cluster: "life", node: "", role: "meta" },
    settings: { connectTimeoutMs: 50 },
    dial: { tls: new TlsBook({ ca: "", cert: "", key: "" }) },
  });
  try {
    watch.watch(server.address, () => {});
    const closed = () => server.sockets.filter(({ destroyed }) => destroyed).length;
    await waitFor("two closed connections", () => closed() >= 2);
    assert(server.sockets.length - closed() <= 2);
  } finally {
    watch.close();
    await waitFor("the last retry", () => server.sockets.at(-1).destroyed);
  }
});

Deno.test("TLS options that the runtime rejects fail the connection attempt", async () => {
  await using server = await silentServer();
  const book = { material: { ca: "", cert: 1, key: 1 } };
  const result = await new Promise((resolve) => dial(server.address, resolve, resolve, book));
  assert.equal(typeof result, "string");
});
