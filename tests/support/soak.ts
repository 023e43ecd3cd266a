// Randomized tests run a few rounds in every test run, and many in the nightly run, which sets TEST_SOAK.

const SOAK_FACTOR = 10;

/** The number of rounds of a randomized test that normally runs `usual` of them. */
export function rounds(usual: number): number {
  return Deno.env.has("TEST_SOAK") ? usual * SOAK_FACTOR : usual;
}
