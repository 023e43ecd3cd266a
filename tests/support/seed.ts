// The one seed from which all randomness in tests is derived. It is fixed unless TEST_SEED sets another one.

import { Prng } from "../../src/base/prng.ts";

/** The environment variable that holds the seed of a test run. */
export const SEED_VARIABLE = "TEST_SEED";

/** V8 and fast-check take 32-bit seeds. */
export const SEED_MAX = 2 ** 31 - 1;

/** The seed of this run. The runner refuses an invalid one. */
export const SEED: number = Number(Deno.env.get(SEED_VARIABLE) || 1);

/** Returns a generator that depends only on the seed and the name, and therefore not on which other tests have run. */
export function seeded(name: string | number): Prng {
  return new Prng(`${SEED}/${name}`);
}

/** Returns incompressible bytes from a generator. */
export function randomBytes(random: Prng, length: number): Uint8Array<ArrayBuffer> {
  const words = new Uint32Array(Math.ceil(length / 4));
  for (let i = 0; i < words.length; i++) words[i] = random.uint32();
  return new Uint8Array(words.buffer, 0, length);
}
