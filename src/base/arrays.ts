// Operations on arrays that hot paths reuse.

/**
 * Empties an array and keeps its storage. Assigning to `length` calls into the V8 runtime and frees the storage, so that the
 * next push allocates it again.
 */
export function clear(items: unknown[]): void {
  while (items.length > 0) items.pop();
}
