// A client as CLIENT LIST and ACL LOG show it.

import type { Client } from "./client.ts";
import type { RefusedUse } from "./refusals.ts";
import { followerOf } from "./tracking.ts";

export function typeOf({ subscriptions }: Client): string {
  return subscriptions.isListening ? "pubsub" : "normal";
}

function flagsOf(client: Client): string {
  const { transaction, isMonitor, unblock } = client;
  const flags = [
    isMonitor ? "O" : "",
    typeOf(client) === "pubsub" ? "P" : "",
    transaction !== undefined ? "x" : "",
    client.isFollowing ? "t" : "",
    unblock !== undefined ? "b" : "",
  ].join("");
  return flags || "N";
}

/** Programs read them as numbers; what a single connection takes is not counted. */
const NO_MEMORY: Readonly<Record<string, number>> = {
  "qbuf": 0,
  "qbuf-free": 0,
  "argv-mem": 0,
  "multi-mem": 0,
  "obl": 0,
  "oll": 0,
  "omem": 0,
  "tot-mem": 0,
};

/** A client as CLIENT LIST shows it. */
export function describe(client: Client): string {
  const { transaction, subscriptions: { channels, patterns, shardChannels } } = client;
  const fields: Readonly<Record<string, string | number>> = {
    id: client.id,
    addr: client.remote,
    laddr: client.host.address,
    // Client libraries expect it and the one below; neither says anything about a connection here.
    fd: -1,
    name: client.name,
    age: Math.floor((client.host.now() - client.since) / 1000),
    idle: Math.max(0, Math.floor((performance.now() - client.activeAt) / 1000)),
    flags: flagsOf(client),
    db: client.database,
    sub: channels.size,
    psub: patterns.size,
    ssub: shardChannels.size,
    multi: transaction === undefined ? -1 : transaction.commands.length,
    watch: client.watched.length,
    ...NO_MEMORY,
    events: "r",
    cmd: client.lastCommand,
    user: client.account?.name ?? "default",
    redir: followerOf(client)?.mode.redirect ?? -1,
    resp: client.version,
    "lib-name": client.library,
    "lib-ver": client.libraryVersion,
  };
  return Object.entries(fields).map(([key, value]) => `${key}=${value}`).join(" ") + "\n";
}

/** Notes that a client was refused something. */
export function sawRefusal(
  client: Client,
  one: Pick<RefusedUse, "reason" | "object" | "user">,
): void {
  const { host, transaction } = client;
  const context = transaction === undefined ? "toplevel" : "multi";
  host.refusals.saw({ ...one, context, client: describe(client).trimEnd() }, host.now());
}
