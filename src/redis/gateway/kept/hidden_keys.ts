// Keys in which fronts keep what clients do not see as keys. They belong to the first table; KEYS, SCAN, DBSIZE and FLUSHALL
// pass over them.

import { equalBytes, utf8 } from "../../../base/bytes.ts";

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

const ALL = [MESSAGES, SHARD_MESSAGES, FUNCTIONS, USERS, APPROVALS];

export function isHidden(key: Uint8Array): boolean {
  return key[0] === MESSAGES[0] && ALL.some((one) => equalBytes(one, key));
}
