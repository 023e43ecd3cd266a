// How the ZooKeeper client chooses members and handles attempts that fail, against sockets that misbehave.
// tests/external/zookeeper/ensemble_test.ts has the failovers of a real ensemble.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createServer, type Socket } from "node:net";
import { ZkConnection } from "../../../src/coordination/zookeeper_connection.ts";
import { ZkMembers } from "../../../src/coordination/zookeeper_members.ts";
import { waitFor } from "../../support/wait.ts";
import { replace } from "../../sim/ambient.ts";

/** A handshake response that grants session 1 for 3 s. */
const GRANTED = Buffer.alloc(40);
GRANTED.writeInt32BE(36, 0);
GRANTED.writeInt32BE(3000, 8);
GRANTED.writeBigInt64BE(1n, 12);
GRANTED.writeInt32BE(16, 20);

/** Connects to a server that passes each socket to `onHandshake` when its first bytes arrive. */
async function connectTo(onHandshake: (socket: Socket) => void, options = {}) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket.on("error", () => {}).once("data", () => onHandshake(socket)));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as { port: number };
  const failures: string[] = [];
  const connectedAt: number[] = [];
  const connection = new ZkConnection({
    servers: [{ host: "127.0.0.1", port }],
    sessionMs: 3000,
    onConnected: () => connectedAt.push(performance.now()),
    onDisconnected: () => {},
    onDialFailed: (server, reason) => failures.push(`${server}: ${reason}`),
    onEnd: () => {},
    ...options,
  });
  return {
    port,
    failures,
    connectedAt,
    async [Symbol.asyncDispose]() {
      const ended = connection.end("done");
      for (const socket of sockets) socket.destroy();
      await ended;
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

Deno.test("ZkMembers tries every address of a name before it repeats one, and follows changes", async () => {
  let hosts = ["a", "b", "c"];
  const members = new ZkMembers(
    [{ host: "name", port: 1 }],
    async () => hosts.map((host) => ({ host, port: 1 })),
  );
  const take = async (count: number) => {
    const taken = [];
    while (taken.length < count) taken.push((await members.next().address).host);
    return taken;
  };
  const round = await take(3);
  assert.deepEqual([round.toSorted(), members.count], [hosts, 3]);
  assert.deepEqual(await take(6), [...round, ...round]);
  hosts = [round[0]!, "d"];
  assert.deepEqual(await take(3), ["d", round[0], "d"]);
});

/** Records the connection's timers. Attempts time out only when the test calls `expire`, and pauses pass at once. */
function controlledTimers() {
  const [timeouts, pauses] = [[], []];
  const real = setTimeout;
  let onTimeout;
  const restore = replace(globalThis, "setTimeout", (run, ms) => {
    if (!new Error().stack.includes("zookeeper_connection.ts")) return real(run, ms);
    if (ms < 500) return pauses.push(ms), real(run, 0);
    timeouts.push(ms);
    onTimeout = run;
  });
  return { timeouts, pauses, expire: () => onTimeout(), [Symbol.dispose]: restore };
}

Deno.test("ZkConnection reports an attempt that times out, and gives a slow server longer afterwards", async () => {
  using timers = controlledTimers();
  const allowed = [];
  await using client = await connectTo((socket) => {
    if (allowed.push(timers.timeouts.at(-1)) === 1) timers.expire();
    else socket.write(GRANTED);
  });
  await waitFor("the connection", () => client.connectedAt.length > 0);
  assert.match(client.failures[0]!, new RegExp(`^127.0.0.1:${client.port}: .* 500 ms`));
  assert.deepEqual(allowed, [500, 1000]);
});

Deno.test("ZkConnection keeps its short timeout for a server that hangs after refusing connections", async () => {
  using timers = controlledTimers();
  let attempts = 0;
  await using client = await connectTo((socket) => {
    if (++attempts <= 2) socket.destroy();
    else if (attempts === 3) timers.expire();
    else socket.write(GRANTED);
  });
  await waitFor("the connection", () => client.connectedAt.length > 0);
  assert.match(client.failures[2]!, / 500 ms/);
});

Deno.test("ZkConnection reports a name lookup that hangs or fails, and tries again", async () => {
  let lookups = 0;
  const resolve = (server: object) =>
    [
      () => new Promise(() => {}),
      () => Promise.reject(new Error("ENOTFOUND")),
    ][lookups++]?.() ?? Promise.resolve([server]);
  await using client = await connectTo((socket) => socket.write(GRANTED), { resolve });
  await waitFor("the connection", () => client.connectedAt.length > 0);
  assert.match(client.failures.join("\n"), /name lookup.*\n.*ENOTFOUND/);
});

Deno.test("ZkConnection reports a server that speaks another protocol", async () => {
  await using client = await connectTo((socket) => socket.write("HTTP/1.1 400 Bad Request\r\n"));
  await waitFor("the report", () => client.failures.some((text) => /invalid response/.test(text)));
});

Deno.test("ZkConnection backs off from a server that drops every connection after the handshake", async () => {
  using timers = controlledTimers();
  await using client = await connectTo((socket) => socket.end(GRANTED));
  await waitFor("four connections", () => client.connectedAt.length >= 4);
  const [first, , third] = timers.pauses.filter((ms) => ms > 0);
  assert.ok(third >= 2 * first, String(timers.pauses));
});
