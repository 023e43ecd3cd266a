// Databases that have no table of their own. Their keys are stored in the first table under a prefix, and their commands are
// named "command@database", so that everything below the gateway routes and locks them like any other keys.
// docs/internals/redis-format.md, "Databases".

import { concatBytes, utf8 } from "../../../base/bytes.ts";
import type { CommandCall } from "./arguments.ts";

/** The databases that every gateway offers, as Redis does by default. */
export const DATABASES = 16;

const PREFIX = utf8("\u00ff\u0000db");
const FIRST_LETTER = 0x61;
const [OPEN, CLOSE, COLON] = utf8("{}:") as unknown as [number, number, number];
const CLOSING = Uint8Array.of(CLOSE);

/**
 * The name under which a key is stored. A key that could be another key's `{tag}` becomes the tag of its stored name, so the same
 * keys share a partition as in database 0.
 */
export function storedName(database: number, key: Uint8Array): Uint8Array {
  if (database === 0) return key;
  const letter = FIRST_LETTER + database;
  return key.length === 0 || key.includes(CLOSE)
    ? concatBytes([PREFIX, Uint8Array.of(letter, COLON), key])
    : concatBytes([PREFIX, Uint8Array.of(letter, OPEN), key, CLOSING]);
}

/** The database of a stored name; 0 for a key of the table itself. */
export function databaseOfName(name: Uint8Array): number {
  if (name[0] !== PREFIX[0] || name.length < PREFIX.length + 2) return 0;
  const database = name[PREFIX.length]! - FIRST_LETTER;
  const isPrefixed = database > 0 && database < DATABASES &&
    PREFIX.every((byte, i) => name[i] === byte);
  return isPrefixed ? database : 0;
}

/** The reverse of {@link storedName}. */
export function keyOfName(name: Uint8Array): Uint8Array {
  if (databaseOfName(name) === 0) return name;
  const start = PREFIX.length + 2;
  return name.subarray(start, name[start - 1] === OPEN ? -1 : undefined);
}

/** A call as it is sent for a database. Servers without databases refuse it as an unknown command. */
export function callIn(database: number, call: CommandCall): CommandCall {
  return database === 0 ? call : { ...call, name: `${call.name}@${database}` };
}

/** The parts of a name that {@link callIn} has made; `undefined` for any other name. */
export function splitName(name: string): { name: string; database: number } | undefined {
  const match = /^([^@]+)@([1-9]\d?)$/.exec(name);
  if (match === null || Number(match[2]) >= DATABASES) return undefined;
  return { name: match[1]!, database: Number(match[2]) };
}
