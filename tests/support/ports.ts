// Ports for test servers that are restarted at the same address. A kernel-chosen port does not do: while its server is down,
// the kernel can give it to a connection or listener of another test. These lie below the ephemeral range.

import { randomInt } from "node:crypto";

const FIRST_PORT = 10_000;
const PAIRS = 4500;

const reservations: Deno.Listener[] = [];
const listen = (port: number) => Deno.listen({ hostname: "127.0.0.1", port });

/** Returns an address that no other test process gets until this one exits. */
export function reserveAddress(): string {
  return `127.0.0.1:${reservePort()}`;
}

/** Returns a port that no other test process gets until this one exits. */
export function reservePort(): number {
  for (;;) {
    // A seeded choice would make all jobs compete for the same ports.
    const port = FIRST_PORT + 2 * randomInt(PAIRS);
    try {
      // Listening on the next port tells other test processes that this one is taken.
      reservations.push(listen(port + 1));
      listen(port).close();
      return port;
    } catch (error) {
      if (!(error instanceof Deno.errors.AddrInUse)) throw error;
    }
  }
}
