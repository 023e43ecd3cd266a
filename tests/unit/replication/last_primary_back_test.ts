// The last primary of a partition was cut off and removed, its process went on, and meta takes it back because no other
// server holds as much. docs/internals/replication.md, "Restart" (§12.4).

import assert from "node:assert/strict";
import { formed, type Group } from "./group.ts";

/** Stores a configuration without a primary, and tells those it reaches. */
function store(group: Group, secondaries: string[], told: string[]): void {
  const { ballot } = group.config;
  group.config = { ...group.config, ballot: ballot + 1, primary: "", secondaries };
  for (const name of told) group.step(name, { kind: "config", config: group.config });
  group.run();
}

/** All have w2 when B and C end. A was cut off from meta meanwhile, is removed, and hears of that. */
function removed(): Group {
  const group = formed();
  group.put("A", "w1", "k", "1");
  group.pass(600);
  group.put("A", "w2", "k", "2");
  group.run();
  assert.equal(group.row("A", "k"), "2");
  group.crash("C");
  group.crash("B");
  group.step("A", { kind: "metaContact", connected: false });
  store(group, ["B", "C"], []);
  group.step("A", { kind: "metaContact", connected: true });
  group.step("A", { kind: "config", config: group.config });
  group.run();
  assert.deepEqual([group.core("A").status, group.core("A").transient], ["inactive", false]);
  return group;
}

Deno.test("ReplicaCore that led last and never ended leads again when meta takes it back", () => {
  const group = removed();
  group.member("B").log.splice(-1);
  group.restart("B");
  store(group, ["A", "B"], ["A", "B"]);
  group.propose("A", "UPGRADE_TO_PRIMARY", "A");
  group.pass(1000);
  group.notify();
  group.pass(5000);
  assert.equal(group.config.primary, "A");
  assert.equal(group.row("A", "k"), "2");
});

Deno.test("ReplicaCore that is taken back lets those lead who wrote since it led", () => {
  const group = removed();
  group.restart("B");
  group.restart("C");
  group.propose("B", "UPGRADE_TO_PRIMARY", "B");
  group.pass(1000);
  group.put("B", "w3", "k", "3");
  group.run();
  assert.deepEqual([group.config.primary, group.row("B", "k")], ["B", "3"]);
  group.crash("C");
  store(group, ["A", "B"], ["A", "B"]);
  group.propose("A", "UPGRADE_TO_PRIMARY", "A");
  group.pass(1000);
  assert.equal(group.config.primary, "");
  group.propose("B", "UPGRADE_TO_PRIMARY", "B");
  group.pass(5000);
  assert.deepEqual([group.config.primary, group.row("B", "k")], ["B", "3"]);
});
