// Servers of one machine on its cores.

import assert from "node:assert/strict";
import { coresOf, spread } from "../../../../../roles/tools/onebox/cores.ts";

Deno.test("coresOf() reads lists and ranges, and nothing from other texts", () => {
  assert.deepEqual(coresOf("pid 7's current affinity list: 0\n"), [0]);
  assert.deepEqual(coresOf("pid 7's current affinity list: 0,4-6,9\n"), [0, 4, 5, 6, 9]);
  assert.deepEqual(coresOf("taskset: failed to get pid 7's affinity: No such process\n"), []);
  assert.deepEqual(coresOf(""), []);
});

Deno.test({
  name: "spread() gives processes their cores in turns, or all where the system knows its caches",
  ignore: Deno.build.os !== "linux",
  async fn() {
    const text = (program: string, ...args: string[]) =>
      new TextDecoder().decode(new Deno.Command(program, { args }).outputSync().stdout);
    const listOf = (pid: number) => coresOf(text("taskset", "-c", "-p", String(pid)));
    const all = listOf(Deno.pid);
    const isKnown = text("ls", "/sys/devices/system/cpu/cpu0").split("\n").includes("cache");
    for (const index of [0, 1, 2]) {
      const child = new Deno.Command("sleep", { args: ["60"] }).spawn();
      try {
        spread(child.pid, index);
        assert.deepEqual(listOf(child.pid), isKnown ? all : [all[index % all.length]]);
      } finally {
        child.kill("SIGKILL");
        await child.status;
      }
    }
    // Of no server: nothing happens.
    spread(2 ** 30, 0);
  },
});
