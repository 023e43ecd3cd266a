// Keys in which fronts keep what clients do not see as keys. They belong to the first table; KEYS, SCAN, DBSIZE and FLUSHALL
// pass over them.

import { equalBytes, utf8 } from "../../../base/bytes.ts";
import type { CommandCall } from "../../evaluator/values/arguments.ts";
import { keyFrom } from "../../evaluator/formats/heads.ts";
import { databaseOfName, keyOfName } from "../../evaluator/values/databases.ts";

/** The stream of messages. */
export const MESSAGES: Uint8Array = utf8("\u00ff\u0000messages");
/** The stream of messages that SPUBLISH sent. */
export const SHARD_MESSAGES: Uint8Array = utf8("\u00ff\u0000shard-messages");
/** The hash of libraries of functions, by their names. */
export const FUNCTIONS: Uint8Array = utf8("\u00ff\u0000functions");
/** The hash of users that ACL SETUSER has made, by their names. */
export const USERS: Uint8Array = utf8("\u00ff\u0000users");

/** In every table but the first: the digests of the libraries that may run there (libraries.ts). */
export const APPROVALS: Uint8Array = utf8("\u00ff\u0000approved-functions");

/** The primaries of a Redis Cluster that `pegasus migrate` has finished. */
export const MIGRATED: Uint8Array = utf8("\u00ff\u0000migrated");

const ALL = [MESSAGES, SHARD_MESSAGES, FUNCTIONS, USERS, APPROVALS, MIGRATED];

export function isHidden(key: Uint8Array): boolean {
  return key[0] === MESSAGES[0] && ALL.some((one) => equalBytes(one, key));
}

/** The most messages that a gateway reads at a time. */
export const PAGE = 100;
/** Entries that stay, for fronts that are behind: so many bytes of the size of the newest, and never less than a page. */
const KEPT_BYTES = 256 * 1024 * 1024;
const KEPT_MAX = 10_000;
const KEPT_MIN = 2 * PAGE;
/** What an entry takes beside the message. */
export const ENTRY_BYTES = 100;

/** The command that appends a message. Servers accept exactly this form from guests, so a change affects rolling upgrades. */
export function publishCall(
  stream: Uint8Array,
  channel: Uint8Array,
  message: Uint8Array,
): CommandCall {
  const fitting = Math.floor(KEPT_BYTES / (channel.length + message.length + ENTRY_BYTES));
  const kept = Math.max(KEPT_MIN, Math.min(KEPT_MAX, fitting));
  // No message has to wait until thousands of others are gone.
  const how = ["maxlen", "~", String(kept), "limit", "100", "*"].map(utf8);
  return { name: "xadd", args: [stream, ...how, channel, message] };
}

/** The key that users of a database see for a hash key; `undefined` if it is hidden or in another database. */
export function keyIn(database: number, hashKey: Uint8Array): Uint8Array | undefined {
  const name = keyFrom(hashKey);
  return !isHidden(name) && databaseOfName(name) === database ? keyOfName(name) : undefined;
}
