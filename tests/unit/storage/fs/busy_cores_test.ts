// What tells busy cores from a slow disk.

import assert from "node:assert/strict";
import nodeProcess from "node:process";
import { BusyCores, coreTimes } from "../../../../storage/fs/busy_cores.ts";

Deno.test("Cores are busy if they worked nearly all the time between two looks", () => {
  let now = 5000;
  let busyMs = 1e6;
  let looks = 0;
  const cores = new BusyCores(() => {
    looks++;
    return { busyMs, count: 2 };
  }, () => now);
  const pass = (ms: number, share: number) => {
    now += ms;
    busyMs += 2 * ms * share;
    return cores.areBusy();
  };
  assert.equal(cores.areBusy(), false, "nothing to compare with");
  assert.equal(pass(1000, 0.97), true);
  assert.equal(pass(500, 0), true, "the last look is good for a while");
  assert.equal(looks, 2);
  assert.equal(pass(500, 0.5), false);
  assert.equal(pass(2000, 0.95), true);
});

Deno.test("The times of the system are in ms, and of all cores", () => {
  const begin = performance.now();
  const before = coreTimes();
  // What this process uses the cores have worked.
  const used = nodeProcess.cpuUsage();
  for (let ms = 0; ms < 200;) {
    const { user, system } = nodeProcess.cpuUsage(used);
    ms = (user + system) / 1000;
  }
  const { busyMs, count } = coreTimes();
  assert(count >= navigator.hardwareConcurrency);
  // The system counts in steps of 10 ms.
  const possibleMs = count * (performance.now() - begin + 50);
  assert(busyMs - before.busyMs >= 100 && busyMs - before.busyMs <= possibleMs);
});
