// Backpressure for node:net sockets. It uses a private member of the runtime, because Deno 2.9 has no public way to stop
// reading a TLS socket. Without the member nothing is called, and tests/unit/rpc/paused_wire_test.ts fails if that matters.
// The one public alternative, TLS over a Duplex whose source is paused, also bounds the input, but takes 1.4 to 1.6 times the CPU
// time per small round trip on Deno 2.9.6.

import type net from "node:net";
import tls from "node:tls";

const isDeno = "Deno" in globalThis;

/** What can be told to read or not. */
interface TcpHandle {
  readStop(): void;
  readStart(): void;
}

/** The TCP handle below an encrypted socket of Deno; `undefined` for all others. */
export function tcpHandleOf(socket: net.Socket): TcpHandle | undefined {
  if (!isDeno || !(socket instanceof tls.TLSSocket)) return undefined;
  const { _handle } = socket as unknown as { _handle?: { _parent?: TcpHandle } | null };
  const below = _handle?._parent;
  return below !== _handle && typeof below?.readStop === "function" ? below : undefined;
}

/**
 * Lets what comes wait in the kernel. A paused TLS socket of Deno 2.9 takes from its TCP connection what it can get
 * and keeps it, 70 MB/s, unless that one is stopped too; Node and Deno 2.4 do that themselves.
 */
export function stopReading(socket: net.Socket): void {
  socket.pause();
  tcpHandleOf(socket)?.readStop();
}

export function resumeReading(socket: net.Socket): void {
  tcpHandleOf(socket)?.readStart();
  socket.resume();
}
