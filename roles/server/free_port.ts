// The default ports lie in Linux's range of ephemeral ports, so an outgoing connection of any program may hold one when a
// server starts. Such a port becomes free by itself, and the server waits for it instead of failing.

import type { Logger } from "../../src/observe/logger.ts";
import { parseAddress, probe } from "../../src/rpc/tcp_transport.ts";

/** The kernel keeps the port of a closed connection for 60 s (TIME_WAIT). */
const WAIT_MS = 65_000;
const RETRY_MS = 250;
const PROBE_MS = 1000;

/** Waits while a connection holds the port. Any other obstacle is left for the caller's own attempt to report. */
export async function awaitFreePort(address: string, logger: Pick<Logger, "warn">): Promise<void> {
  const { host, port } = parseAddress(address);
  if (port === 0 || !isInUse(host, port) || await probe(address, PROBE_MS) !== "refused") return;
  logger.warn(
    "An outgoing connection holds the port; waiting for it. Reserve it with net.ipv4.ip_local_reserved_ports",
    { address },
  );
  const deadline = performance.now() + WAIT_MS;
  while (isInUse(host, port) && performance.now() < deadline) {
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

function isInUse(hostname: string, port: number): boolean {
  try {
    Deno.listen({ hostname, port }).close();
    return false;
  } catch (error) {
    return error instanceof Deno.errors.AddrInUse;
  }
}
