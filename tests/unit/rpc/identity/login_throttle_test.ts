// Who waits how long after wrong passwords, and that neither strangers nor made-up names change it for others.

import assert from "node:assert/strict";
import { LoginThrottle } from "../../../../src/rpc/identity/login_throttle.ts";

const HERE = "10.0.0.1:4000";
const THERE = "10.0.0.2:5000";

/** One try after the other. @returns How long the last one waited, ms. */
function tries(
  throttle: LoginThrottle,
  count: number,
  claim: { user: string; remote: string },
  now: number,
  isRight = false,
): number {
  let ms = 0;
  for (let i = 0; i < count; i++) {
    ms = throttle.begin(claim, now) ?? Infinity;
    throttle.end(claim, isRight, now);
  }
  return ms;
}

Deno.test("LoginThrottle: wrong passwords are looked at later and later, up to a second", () => {
  const throttle = new LoginThrottle();
  const ada = { user: "ada", remote: HERE };
  const waits = Array.from({ length: 12 }, () => tries(throttle, 1, ada, 0));
  assert.deepEqual(waits, [0, 0, 0, 50, 100, 200, 400, 800, 1000, 1000, 1000, 1000]);
  // The right one waits as well, or a quick answer would tell; and it is let in.
  assert.equal(tries(throttle, 1, ada, 0, true), 1000);
  assert.equal(tries(throttle, 1, ada, 5 * 60_000), 0, "it is over some minutes later");
});

Deno.test("LoginThrottle: guesses count for the user everywhere, and for the address whatever the name", () => {
  const throttle = new LoginThrottle();
  tries(throttle, 5, { user: "ada", remote: HERE }, 0);
  assert.equal(tries(throttle, 1, { user: "ada", remote: THERE }, 0), 200);
  assert.equal(tries(throttle, 1, { user: "bob", remote: "10.0.0.1:4001" }, 0), 200);
  assert.equal(tries(throttle, 1, { user: "bob", remote: THERE }, 0), 0);
  // A machine with an IPv6 address has all those beside it.
  tries(throttle, 5, { user: "eve", remote: "[2001:db8::1]:1" }, 0);
  assert.equal(tries(throttle, 1, { user: "x", remote: "[2001:db8:0:0:5:6:7:8]:2" }, 0), 200);
  assert.equal(tries(throttle, 1, { user: "x", remote: "[2001:db8:0:1::1]:2" }, 0), 0);
  tries(throttle, 5, { user: "eve", remote: "[::ffff:10.9.0.1]:1" }, 0);
  assert.equal(tries(throttle, 1, { user: "y", remote: "[::ffff:10.9.0.2]:1" }, 0), 0);
  assert.equal(tries(throttle, 1, { user: "y", remote: "10.9.0.1:1" }, 0), 200);
});

Deno.test("LoginThrottle: a stranger does not slow down who was there before", () => {
  const throttle = new LoginThrottle();
  const ada = { user: "ada", remote: HERE };
  tries(throttle, 1, ada, 0, true);
  tries(throttle, 50, { user: "ada", remote: THERE }, 0);
  tries(throttle, 50, { user: "bob", remote: HERE }, 0);
  assert.equal(tries(throttle, 1, ada, 0, true), 0);
  assert.equal(tries(throttle, 1, { user: "ada", remote: "10.0.0.3:1" }, 0), 1000);
  // Guesses at her password from her own address are another matter.
  tries(throttle, 50, ada, 0);
  assert.equal(tries(throttle, 1, ada, 0), 1000);
});

Deno.test("LoginThrottle: many at a time have no more tries than few", () => {
  const throttle = new LoginThrottle();
  const ada = { user: "ada", remote: HERE };
  tries(throttle, 5, ada, 0);
  const waits = Array.from({ length: 100 }, () => throttle.begin(ada, 0));
  assert.equal(waits.filter((ms) => ms !== undefined).length, 4);
  // Others are not concerned: he has her name, not theirs.
  assert.notEqual(throttle.begin({ user: "ada", remote: THERE }, 0), undefined);
  assert.notEqual(throttle.begin({ user: "bob", remote: HERE }, 0), undefined);
  throttle.end(ada, false, 0);
  assert.notEqual(throttle.begin(ada, 0), undefined);
});

Deno.test("LoginThrottle: names that are made up take no memory and lock no user out", () => {
  const throttle = new LoginThrottle();
  for (let i = 0; i < 20_000; i++) {
    tries(throttle, 1, { user: `made up ${i}`, remote: `10.1.${i >> 8}.${i & 255}:1` }, 0);
  }
  // Every place is taken by now; the wait has its bound all the same.
  assert.ok(tries(throttle, 1, { user: "ada", remote: THERE }, 0, true) <= 1000);
  assert.equal(tries(throttle, 1, { user: "ada", remote: THERE }, 0), 0);
  assert.equal(tries(throttle, 1, { user: "bob", remote: THERE }, 10 * 60_000), 0);
});

Deno.test("LoginThrottle: logins that no server could check cause no delay", () => {
  const throttle = new LoginThrottle();
  const ada = { user: "ada", remote: HERE };
  for (let i = 0; i < 20; i++) {
    assert.equal(throttle.begin(ada, 0), 0);
    throttle.end(ada, undefined, 0);
  }
});
