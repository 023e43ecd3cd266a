// Randomized tests run a few rounds in every test run, and many in the nightly run, which sets TEST_SOAK.

const SOAK_FACTOR = 10;

/** Whether this is the nightly run, in which slow tests use their full sizes and all versions of outside programs. */
export const IS_SOAK: boolean = Deno.env.has("TEST_SOAK");

/** The number of rounds of a randomized test that normally runs `usual` of them. */
export function rounds(usual: number): number {
  return IS_SOAK ? usual * SOAK_FACTOR : usual;
}
