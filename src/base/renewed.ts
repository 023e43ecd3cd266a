// A Map or Set that entries pass through must not live long. V8 links each outgrown hash table to its successor, so once one
// table is in the old generation, all later ones and their entries survive until a full collection. docs/internals/memory.md.

/** Returns a new Map in place of an empty one, which ends that chain. */
export function renewedMap<K, V>(map: Map<K, V>): Map<K, V> {
  return map.size === 0 ? new Map() : map;
}

/** Returns a new Set in place of an empty one, which ends that chain. */
export function renewedSet<T>(set: Set<T>): Set<T> {
  return set.size === 0 ? new Set() : set;
}
