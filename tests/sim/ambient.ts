// What simulated code may not use: clocks, timers and chance of the runtime. While a run lasts they throw, and
// random bytes come from the seed, so that a run depends on nothing else (docs/internals/testing.md, "Simulator").

import "../support/global_time.ts";
import { Prng } from "../../src/base/prng.ts";
import { withoutHiddenBugs } from "./hidden_bugs.ts";

const FORBIDDEN = [
  [Date, "now"],
  [Math, "random"],
  [performance, "now"],
  [globalThis, "setTimeout"],
  [globalThis, "setInterval"],
] as const;

/** Runs `work` in a world without clocks, timers and chance of its own. */
export async function withoutAmbient<T>(seed: string, work: () => Promise<T>): Promise<T> {
  const chance = new Prng(`${seed}/crypto`);
  const fill = (bytes: ArrayBufferView) => {
    const view = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    for (let i = 0; i < view.length; i++) view[i] = chance.below(256);
    return bytes;
  };
  const restore = FORBIDDEN.map(([holder, name]) =>
    replace(holder, name, () => {
      throw new Error(`Simulated code used ${name}(), which no seed decides`);
    })
  );
  restore.push(replace(crypto, "getRandomValues", fill));
  try {
    return await withoutHiddenBugs(work);
  } finally {
    for (const undo of restore) undo();
  }
}

/**
 * Replaces a function of the runtime. It assigns, because redefining a property would make V8 discard the optimized code that
 * uses it, with every seed.
 *
 * @returns What puts the old value back.
 */
export function replace(holder: object, name: string, value: unknown): () => void {
  const own = holder as { [name: string]: unknown };
  const before = own[name];
  own[name] = value;
  return () => void (own[name] = before);
}
