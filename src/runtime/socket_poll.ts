// A workaround for Deno's event loop, which polls its sockets only when it is idle or in every 61st iteration, unless it was
// started with other variables (runtime_flags.ts). Slices that follow each other as immediates can therefore delay heartbeats
// and ZooKeeper's responses by a second, and timers halve the throughput. So every 20 ms the next slice waits for a byte that
// the thread sends to itself, which arrives together with all other input.

import { type AddressInfo, createServer, Socket } from "node:net";
import { setImmediate } from "node:timers";

/** Sockets are not polled for this long at most, plus one iteration, in ms. */
const UNPOLLED_MS = 20;
const BYTE = new Uint8Array(1);

let polledAt = -Infinity;
let waiting: (() => void)[] = [];
/** `undefined` while the thread has no connection to itself. */
let loopback: { readonly sender: Socket; readonly receiver: Socket } | undefined;
let wasDialed = false;

/** Runs a task in a later iteration, without leaving the thread idle. It is a `nextIteration` of a `Scheduler`. */
export function afterSocketPoll(task: () => void): void {
  const isRecent = waiting.length === 0 && performance.now() - polledAt < UNPOLLED_MS;
  if (isRecent) return void setImmediate(task);
  if (waiting.push(task) > 1) return;
  if (loopback === undefined) {
    setTimeout(onPolled, 0);
    if (!wasDialed) dial();
    return;
  }
  // The process must not exit meanwhile.
  loopback.receiver.ref();
  loopback.sender.write(BYTE);
}

function onPolled(): void {
  loopback?.receiver.unref();
  polledAt = performance.now();
  for (const task of waiting) setImmediate(task);
  waiting = [];
}

/** Without the connection, timers are used. */
function dial(): void {
  wasDialed = true;
  if (Deno.permissions.querySync({ name: "net", host: "127.0.0.1" }).state !== "granted") return;
  const sender = new Socket();
  const connected = new Promise<void>((resolve) => sender.once("connect", resolve));
  const listener = createServer((receiver) => {
    receiver.unref();
    receiver.on("error", () => {});
    void connected.then(() => {
      // Any local process can connect to the port, and the byte would never arrive on its connection.
      const isOwn = receiver.remotePort === sender.localPort &&
        receiver.remoteAddress === sender.localAddress;
      if (!isOwn) return void receiver.destroy();
      listener.close();
      receiver.on("data", onPolled);
      loopback = { sender, receiver };
    });
  });
  const onFailed = (): void => {
    loopback = undefined;
    // The byte may be lost.
    setTimeout(onPolled, 0);
  };
  sender.on("error", onFailed);
  sender.on("close", onFailed);
  listener.on("error", onFailed);
  listener.listen(0, "127.0.0.1", () => {
    sender.connect((listener.address() as AddressInfo).port, "127.0.0.1");
    sender.setNoDelay(true);
    sender.unref();
  });
  listener.unref();
}
