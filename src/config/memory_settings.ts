// The memory limit, load shedding, and the builder of sizes whose default is derived from it.

import { bytes, duration, type Setting } from "./field.ts";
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
    doc: "Memory limit of the process, from which caches and buffers are sized; auto uses the " +
      "cgroup limit, or half of the machine's memory if there is none",
  }),
}, "memory");

/** Load shedding (roles/replica/requests/load_shedder.ts). */
export const OVERLOAD = group("Overload", ["replica"], {
  queueDelayMaxMs: duration({
    default: "1s",
    min: "0",
    max: "1h",
    doc: "Maximum queueing delay; new requests get BUSY while queued ones have waited longer " +
      "than this, or longer than a third of the request's timeout. 0 disables the check",
  }),
});
