// The time for which the machine was suspended.

import assert from "node:assert/strict";
import { suspendCounter } from "../../../../roles/process/suspend_clock.ts";
import { machineNow, sleptMs } from "../../../../src/base/clock.ts";
import { ClusterTime } from "../../../../src/base/cluster_time.ts";

Deno.test("The suspended time grows with a suspend, and not with a delay between readings", () => {
  const kernel = { mono: 5000, suspended: 70, delay: 0 };
  const suspendedAt = suspendCounter((id) =>
    (kernel.mono += kernel.delay) + (id === 7 ? kernel.suspended : 0)
  );
  assert.equal(suspendedAt(1), 70);
  kernel.delay = 30;
  assert.equal(suspendedAt(2), 70);
  Object.assign(kernel, { suspended: 9000, delay: 0 });
  assert.equal(suspendedAt(3), 9000);
});

Deno.test("A suspend that the system clock hides reaches the cluster time and the meta leader's lease", () => {
  const before = { mono: 10, wall: 1e12, suspended: 5 };
  const after = { ...before, suspended: 90_005 };
  const time = new ClusterTime();
  time.set(before, before.wall);
  assert.equal(sleptMs(machineNow(time.read(after)), before), 90_000);
  assert.equal(time.isConfirmed(after), false);
  time.catchUp(after, 2e12);
  assert.equal(time.read(after).wall, 1e12 + 90_000);
});

Deno.test("The system clock reports suspends on Linux, also after native code is forbidden", async () => {
  const url = (path) => JSON.stringify(import.meta.resolve(`../../../../${path}`));
  const code = `import { watchSuspends } from ${url("roles/process/suspend_clock.ts")};
    import { systemClock } from ${url("src/base/clock.ts")};
    watchSuspends();
    Deno.permissions.revokeSync({ name: "ffi" });
    console.log(String(Number.isFinite(systemClock.now().suspended)));`;
  const { stdout } = await new Deno.Command(Deno.execPath(), { args: ["eval", code] }).output();
  assert.equal(new TextDecoder().decode(stdout).trim(), String(Deno.build.os === "linux"));
});

Deno.test("The cluster time is right at once after a suspend that a lease outlasts", () => {
  const time = new ClusterTime();
  time.set({ mono: 10, wall: 1e12, suspended: 500 }, 1e12);
  const after = { mono: 10, wall: 1e12 + 3000, suspended: 3500 };
  for (let i = 0; i < 4; i++) {
    assert.equal(time.read(after).wall, after.wall);
    time.observe(after);
  }
  time.set(after, after.wall);
  assert.equal(time.read(after).wall, after.wall);
});
