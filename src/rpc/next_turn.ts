// Where a long work goes on with its next piece: in a later turn of the event loop, when sockets have been read. Deno reads them
// when it has nothing else to do, or after 61 turns, unless it was started with other variables (runtime_flags.ts). Pieces that follow each other as immediates leave a whole second of work
// unread, in which neither beacons nor the answers of ZooKeeper come through; so do timers, if several works take turns or
// the machine is busy, because one has always run out already. So once in a while all pieces wait for a byte that this thread
// sends to itself: it comes with whatever else has arrived.

import { type AddressInfo, createServer, Socket } from "node:net";
import { setImmediate } from "node:timers";

/** Sockets are not read for so long, and one piece, ms. */
const UNREAD_MS = 20;
const BYTE = new Uint8Array(1);

let readAt = -Infinity;
let waiting: (() => void)[] = [];
/** Both ends; `undefined` while this thread has no connection to itself. */
let line: { readonly sender: Socket; readonly receiver: Socket } | undefined;
let wasDialed = false;

/** Runs a piece of work later. */
export function nextTurn(work: () => void): void {
  const isRead = waiting.length === 0 && performance.now() - readAt < UNREAD_MS;
  if (isRead) return void setImmediate(work);
  waiting.push(work);
  if (waiting.length > 1) return;
  if (line === undefined) {
    setTimeout(onRead, 0);
    if (!wasDialed) dial();
    return;
  }
  // The process must not end meanwhile.
  line.receiver.ref();
  line.sender.write(BYTE);
}

function onRead(): void {
  line?.receiver.unref();
  readAt = performance.now();
  for (const work of waiting) setImmediate(work);
  waiting = [];
}

/** Without the connection, timers have to do. */
function dial(): void {
  wasDialed = true;
  const { state } = Deno.permissions.querySync({ name: "net", host: "127.0.0.1" });
  if (state !== "granted") return;
  const onFailed = () => {
    line = undefined;
    // The byte may be lost.
    setTimeout(onRead, 0);
  };
  const listener = createServer((receiver) => {
    listener.close();
    receiver.unref();
    receiver.on("error", () => {});
    receiver.on("data", onRead);
    line = { sender, receiver };
  });
  const sender = new Socket();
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
