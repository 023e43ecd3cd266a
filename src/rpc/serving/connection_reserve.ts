// The connections that a listener accepts beyond `rpc-connections-max`, so that servers and administrators can connect when
// clients have used up that limit. Nobody's identity is known in advance, so everyone may enter, and clients leave first.

import { Rank } from "../../schema/access.ts";
import type { ServedConnection } from "./server_connection.ts";

/** The size of the reserve for a connection limit. */
export function reserveFor(connectionsMax: number): number {
  return Math.floor(connectionsMax / 10);
}

/**
 * The connection that is closed for a new one: that of a client before that of an administrator, an idle one before a busy one,
 * and then the oldest. It is never that of a server.
 *
 * @param reserve Oldest first
 */
export function leastNeeded(reserve: Iterable<ServedConnection>): ServedConnection | undefined {
  let found: ServedConnection | undefined;
  let least = 2 * Rank.SERVER;
  for (const connection of reserve) {
    const need = 2 * (connection.provenRank ?? Rank.USER) + Math.min(1, connection.runningCount);
    if (need < least) [found, least] = [connection, need];
    if (least === 2 * Rank.USER) break;
  }
  return found;
}
