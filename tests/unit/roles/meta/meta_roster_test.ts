// Dead meta servers stay known across leaders until they are forgotten.

import assert from "node:assert/strict";
import type { TaskReign } from "../../../../roles/meta/leader_tasks.ts";
import { MetaRoster } from "../../../../roles/meta/meta_roster.ts";
import { problemsOf } from "../../../../roles/meta/pages/dashboard/problems.ts";
import { Err } from "../../../../src/base/errors.ts";
import type { StoredNode } from "../../../../src/coordination/coordinator.ts";

Deno.test("A new leader knows the meta servers that died before it, until they are forgotten", async () => {
  const stored: StoredNode[] = [];
  let [alive, dead] = [["a:1", "b:1", "c:1"], [] as readonly string[]];
  const reign = {
    mayAct: true,
    async write([change]: readonly StoredNode[]) {
      assert.equal(change!.version, stored[0]?.version);
      stored[0] = { ...change!, version: (change!.version ?? -1) + 1 };
      return [stored[0].version];
    },
  } as unknown as TaskReign;
  const lead = async () => {
    const roster = new MetaRoster({
      candidates: async () => alive,
      isLeading: () => true,
      publish: (_alive, names) => dead = names,
      logger: { info() {}, warn() {} },
    });
    roster.begin(reign, stored);
    await new Promise((resolve) => setTimeout(resolve));
    return async (address: string) => await roster.commands["forget-meta"]!.run([address]);
  };
  await lead();
  assert.deepEqual(dead, []);
  alive = ["b:1"];
  const forget = await lead();
  assert.deepEqual(dead, ["a:1", "c:1"]);
  await assert.rejects(forget("b:1"), { code: Err.INVALID_ARGUMENT });
  await Promise.all([forget("a:1"), forget("c:1")]);
  await lead();
  assert.deepEqual(dead, []);
});

Deno.test("A dead meta server is a warning, and critical when no standby is left", () => {
  const levels = (...states: ("leader" | "standby" | "dead")[]) => {
    const metas = states.map((state, i) => ({ address: `m:${i}`, state }));
    const cluster = { level: "steady", warning: "", nodes: [], tables: [], hotspots: [], metas };
    return problemsOf({ ...cluster, balance: {}, restores: [] }).map(({ level }) => level);
  };
  assert.deepEqual(levels("leader", "standby", "standby"), []);
  assert.deepEqual(levels("leader", "standby", "dead"), ["warning"]);
  assert.deepEqual(levels("leader", "dead", "dead"), ["critical", "critical"]);
});
