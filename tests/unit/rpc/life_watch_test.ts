// What proves that a process has ended, on real sockets: its death and its word do; a death behind a proxy that stands
// in between does not. Firewalls are in tests/external/cuts_test.ts. docs/internals/meta.md, "Proof of process exit".

import assert from "node:assert/strict";
import net from "node:net";
import { ExactWire } from "../../../src/rpc/exact_wire.ts";
import { type EndedProcess, LifeWatch } from "../../../src/rpc/life_watch.ts";
import { waitFor } from "../../support/wait.ts";

const PROGRAM = new URL("life_server.ts", import.meta.url).pathname;

/** A server in a process of its own. */
class Server {
  readonly #child: Deno.ChildProcess;
  readonly #output: ReadableStreamDefaultReader<string>;
  #lines = "";
  address = "";

  private constructor(address: string) {
    const args = ["run", "--quiet", "-A", PROGRAM, address];
    this.#child = new Deno.Command(Deno.execPath(), { args, stdout: "piped" }).spawn();
    this.#output = this.#child.stdout.pipeThrough(new TextDecoderStream()).getReader();
  }

  static async start(address = "127.0.0.1:0"): Promise<Server> {
    const server = new Server(address);
    server.address = await server.#line();
    return server;
  }

  /** Resolves when it has said what it is to a peer that had not asked before. */
  async asked(): Promise<void> {
    assert.equal(await this.#line(), "asked");
  }

  async #line(): Promise<string> {
    while (!this.#lines.includes("\n")) this.#lines += (await this.#output.read()).value ?? "\n";
    const [line, ...rest] = this.#lines.split("\n");
    this.#lines = rest.join("\n");
    return line!;
  }

  async end(signal: Deno.Signal): Promise<void> {
    this.#child.kill(signal);
    await this.#child.status;
    await this.#output.cancel();
  }
}

/** Watches an address, and keeps what was proven. */
function watchOf(address: string): { watch: LifeWatch; ended: EndedProcess[] } {
  const watch = new LifeWatch({ identity: { cluster: "life", node: "", role: "meta" } });
  const ended: EndedProcess[] = [];
  watch.watch(address, (process) => ended.push(process));
  return { watch, ended };
}

/** Carries connections to another address. */
async function startProxy(target: string, port = 0): Promise<net.Server> {
  const [host, targetPort] = target.split(":");
  const proxy = net.createServer((near) => {
    const far = net.connect({ host: host!, port: Number(targetPort) });
    near.pipe(far).pipe(near);
    for (const socket of [near, far]) socket.on("error", () => near.destroy());
  });
  await new Promise<void>((resolve) => proxy.listen(port, "127.0.0.1", resolve));
  return proxy;
}

Deno.test("LifeWatch proves the end of a killed process, and of one that says it has closed", async () => {
  const first = await Server.start();
  const { watch, ended } = watchOf(first.address);
  await first.asked();
  await first.end("SIGKILL");
  await waitFor(() => ended.length === 1);
  assert.equal(ended[0]!.incarnation, 7);
  const second = await Server.start(first.address);
  await second.asked();
  await second.end("SIGTERM");
  await waitFor(() => ended.length === 2);
  watch.close();
});

Deno.test("LifeWatch takes the end of a connection through a proxy for no proof", async () => {
  const first = await Server.start();
  const proxy = await startProxy(first.address);
  const { port } = proxy.address() as net.AddressInfo;
  const { watch, ended } = watchOf(`127.0.0.1:${port}`);
  await first.asked();
  // From here on the address refuses, and the connection stands.
  proxy.close();
  await first.end("SIGKILL");
  const second = await Server.start();
  const next = await startProxy(second.address, port);
  // Who asks the next process has made up its mind about the last one.
  await second.asked();
  assert.deepEqual(ended, []);
  watch.close();
  await second.end("SIGKILL");
  next.close();
});

Deno.test("ExactWire knows a reset from an end, also while it writes", async () => {
  const server = net.createServer((socket) => {
    socket.on("error", () => {});
    socket.on("data", (chunk) => chunk[0] === 0 ? socket.end() : socket.resetAndDestroy());
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = `127.0.0.1:${(server.address() as net.AddressInfo).port}`;
  const endOf = async (first: number) => {
    const wire = await ExactWire.dial(address, undefined);
    const closed = new Promise<void>((onClose) => {
      wire.open({ onData() {}, onClose: () => onClose() });
    });
    wire.write(new Uint8Array([first]), () => {});
    // More and more, until the end.
    const again = () => first === 0 || wire.write(new Uint8Array([first]), () => setTimeout(again));
    again();
    await closed;
    return wire.hasEnded;
  };
  assert.equal(await endOf(0), true);
  // The error goes to the first operation: to a write in some of the rounds.
  for (let round = 0; round < 100; round++) assert.equal(await endOf(1), false);
  server.close();
});
