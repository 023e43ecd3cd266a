// The memory budget of this thread. It is above the pure layers, which can therefore only receive a budget as an argument.

import { MemoryBudget } from "../base/memory_budget.ts";

/** A server configures it at startup. */
export const threadMemory: MemoryBudget = new MemoryBudget();
