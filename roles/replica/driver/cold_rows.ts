// Fetches rows that are only on disk in a thread, so that looking them up afterwards does not block the event loop.
// docs/internals/storage.md, "Reads beyond memory".

import type { Engine } from "../../../storage/engine/engine.ts";

/**
 * @param keys Of the rows that are looked up; not asked for while rows are in memory.
 * @returns What ends when the rows are in memory; `undefined`: they probably are.
 */
export function fetchCold(
  engine: Engine,
  keys: () => readonly Uint8Array[],
): Promise<void> | undefined {
  if (!engine.isCold()) return undefined;
  const cold = keys().filter((key) => engine.isCold(key));
  return cold.length === 0 ? undefined : engine.fetch(cold);
}
