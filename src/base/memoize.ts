// A function that remembers its result for each object, for as long as that object lives.

/** Calls `make` once for each object. If it throws, nothing is remembered. */
export function memoize<K extends object, V>(make: (key: K) => V): (key: K) => V {
  const results = new WeakMap<K, V>();
  return (key) => {
    let result = results.get(key);
    if (result === undefined) results.set(key, result = make(key));
    return result;
  };
}
