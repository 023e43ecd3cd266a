// Steps a clock of the test's own process.

/** Moves `Date.now()` or `performance.now()` by `ms` until the result is disposed of. */
export function shiftClock(clock: { now(): number }, ms: number): Disposable {
  const { now } = clock;
  clock.now = () => now.call(clock) + ms;
  return { [Symbol.dispose]: () => void (clock.now = now) };
}
