// Helpers for tests that fill a share of the memory budget.

import assert from "node:assert/strict";
import { threadMemory } from "../../src/runtime/thread_memory.ts";

export function smallBudget() {
  const { plan } = threadMemory;
  threadMemory.configure({ ...plan, limitBytes: 128 << 20 });
  return { [Symbol.dispose]: () => threadMemory.configure(plan) };
}

export function assertFull({ usedBytes, limitBytes }) {
  assert(usedBytes > 0.8 * limitBytes && usedBytes <= limitBytes, `${usedBytes} of ${limitBytes}`);
}
