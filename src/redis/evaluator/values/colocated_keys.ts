// The hash keys of Redis keys that `redis.colocate` places by a prefix. They are ordinary tagged hash keys, so routing, splits and
// backups do not depend on the setting. docs/internals/redis-format.md, "Keys".

import { slab } from "../../../base/byte_slab.ts";
import { startsWithBytes, utf8 } from "../../../base/bytes.ts";
import { placingPart, taggedHashKey } from "../../../schema/key_format.ts";
import { matchedPrefixBytes } from "../../../schema/redis_colocation.ts";
import { keyOfName } from "./databases.ts";

const OPEN = 0x7b;
const CLOSE = 0x7d;
/** It precedes the prefix. A Redis key that starts like this has no hash tag, so its hash key is different. */
const LEAD = utf8("{}{");

/** The hash key of a stored name; `undefined` if no pattern matches its key, or the key has a hash tag. */
export function colocatedHashKey(name: Uint8Array, patterns: string): Uint8Array | undefined {
  const key = keyOfName(name);
  const length = matchedPrefixBytes(patterns, key);
  if (length === 0) return undefined;
  const open = key.indexOf(OPEN);
  if (open >= 0 && key.indexOf(CLOSE, open) > open + 1) return undefined;
  const end = LEAD.length + length;
  const tagged = slab.take(end + 1 + name.length);
  tagged.set(LEAD);
  for (let i = 0; i < length; i++) tagged[LEAD.length + i] = key[i]!;
  tagged[end] = CLOSE;
  tagged.set(name, end + 1);
  return taggedHashKey(tagged, LEAD.length, end, slab);
}

/** The start of every such hash key, up to the length of the prefix. */
const HEADER = Uint8Array.of(0xff, OPEN, 0, LEAD.length);
const LEAD_AT = HEADER.length + 2;

/** The reverse of {@link colocatedHashKey}; `undefined` for any other hash key. */
export function colocatedName(hashKey: Uint8Array): Uint8Array | undefined {
  if (!startsWithBytes(hashKey, HEADER) || !startsWithBytes(hashKey.subarray(LEAD_AT), LEAD)) {
    return undefined;
  }
  const prefix = placingPart(hashKey);
  return prefix === hashKey
    ? undefined
    : hashKey.subarray(LEAD_AT + LEAD.length + prefix.length + 1);
}
