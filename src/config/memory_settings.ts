// The memory limit, and the builder of sizes whose default is derived from it.

import { bytes, type Setting } from "./field.ts";
import { EVERY, group } from "./group.ts";

/** The value of a size that is set to `auto`. */
export const AUTO = 0;

/** A number of bytes, or `auto` (the default), which leaves the choice to the server. */
export function bytesOrAuto(options: { min: string; max: string; doc: string }): Setting<number> {
  const fixed = bytes({ ...options, default: options.min });
  return {
    ...fixed,
    default: AUTO,
    bounds: `auto, or ${fixed.bounds}`,
    parse(input) {
      if (input === "auto") return { ok: true, value: AUTO };
      const parsed = fixed.parse(input);
      return parsed.ok ? parsed : { ok: false, expected: `auto or ${parsed.expected}` };
    },
    format: (value) => value === AUTO ? "auto" : fixed.format(value),
  };
}

/** The memory budget (src/base/memory_budget.ts). */
export const MEMORY = group("Memory", EVERY, {
  limit: bytesOrAuto({
    min: "128MiB",
    max: "64TiB",
    doc: "Memory that the process may use; caches and buffers are sized from it. auto is the " +
      "limit of the cgroup, or half of the machine's memory if there is none",
  }),
}, "memory");
