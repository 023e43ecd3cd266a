// The separate clients of one store. Each has its own connections, so that a server cannot read the operations of
// several clients from one frame.

import { inParallel } from "../../../src/base/async.ts";

/** What every client of a benchmark can do. */
export interface Closable {
  close(): Promise<void> | void;
}

/** At least one client. The first also loads the records and queries the servers. */
export type Clients<T> = readonly [T, ...T[]];

/** The number of clients that connect at a time. */
const OPENING_MAX = 16;

/**
 * Opens `count` clients. The first opens alone, because it may create the table.
 *
 * @throws The first error of `open`, after closing the clients that were opened.
 */
export async function openClients<T extends Closable>(
  count: number,
  open: (index: number) => Promise<T> | T,
): Promise<Clients<T>> {
  const clients: [T, ...T[]] = [await open(0)];
  const errors: unknown[] = [];
  const indexes = Array.from({ length: count - 1 }, (_, i) => i + 1);
  await inParallel(indexes, OPENING_MAX, async (index) => {
    try {
      if (errors.length === 0) clients.push(await open(index));
    } catch (error) {
      errors.push(error);
    }
  });
  if (errors.length === 0) return clients;
  await closeClients(clients);
  throw errors[0];
}

/** Closes all clients concurrently. */
export async function closeClients(clients: readonly Closable[]): Promise<void> {
  await Promise.all(clients.map((client) => client.close()));
}
