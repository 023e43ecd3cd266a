// When a replica makes its state durable: replication.md, §15. Told through group.ts.

import assert from "node:assert/strict";
import { partitionId } from "../../../src/base/ids.ts";
import { checkpointPhase } from "../../../src/replication/execution.ts";
import type { ReplicaEffect, ReplicaEvent } from "../../../src/replication/io.ts";
import { Err } from "../../../src/base/errors.ts";
import { Group, SETTINGS } from "./group.ts";
import { newest } from "./member.ts";

Deno.test("ReplicaCore takes a checkpoint when it is told to, and only if there is something to keep", () => {
  const group = new Group(["A", "B", "C"]);
  group.form();
  group.put("A", "v", "k", "v");
  group.pass(200);
  const durable = (name: string) => group.core(name).durable;
  const before = durable("B");
  group.step("A", { kind: "checkpointDue" });
  group.run();
  assert.equal(durable("A"), group.core("A").applied, "the first one is due anyway");
  group.put("A", "w", "k", "w");
  group.pass(200);
  assert.ok(durable("A") < group.core("A").applied, "the interval is long");
  group.step("A", { kind: "checkpointDue" });
  group.run();
  assert.equal(durable("A"), group.core("A").applied);
  assert.equal(durable("B"), before, "each replica by itself");
});

Deno.test("ReplicaCore takes one checkpoint at a time, also when an image came while one ran", () => {
  const group = new Group(["A", "B", "C"]);
  group.form();
  group.put("A", "v", "k", "v");
  group.pass(200);
  const core = group.core("A");
  /** Attempts of the checkpoints that an event makes it take. */
  const attempts = (event: ReplicaEvent): number[] => {
    const out: ReplicaEffect[] = [];
    core.step(event, { mono: group.now, wall: group.now }, out);
    return out.flatMap((effect) => effect.kind === "checkpoint" ? [effect.attempt] : []);
  };
  const due = (): number[] => attempts({ kind: "checkpointDue" });
  const [first] = due();
  const decree = core.applied;
  attempts({
    kind: "imageInstalled",
    signature: 1,
    decree,
    sessions: new Uint8Array(0),
    timestampUs: 0,
  });
  group.put("A", "w", "k", "w");
  group.pass(200);
  assert.ok(core.applied > decree);
  const [second] = due();
  assert.ok(first !== undefined && second !== undefined && second > first);
  attempts({ kind: "checkpointed", attempt: first, decree: 0 });
  assert.deepEqual(due(), [], "the second one still runs");
  attempts({ kind: "checkpointed", attempt: second, decree: core.applied });
  assert.equal(core.durable, core.applied);
});

Deno.test("ReplicaCore takes its checkpoints at its own moment of each interval, whatever was asked in between", () => {
  const group = new Group(["A", "B", "C"], { ...SETTINGS, checkpointIntervalMs: 10_000 });
  group.form();
  const durable = new Map<string, number>();
  const moments = new Map<string, number[]>(["A", "B", "C"].map((name) => [name, []]));
  for (let i = 0; i < 400; i++) {
    group.put("A", `v${i}`, "k", "v");
    group.pass(100);
    if (i === 150) {
      for (const name of moments.keys()) group.step(name, { kind: "checkpointDue" });
      group.run();
    }
    for (const [name, seen] of moments) {
      const now = group.core(name).durable;
      if (now !== durable.get(name) && i !== 150) seen.push(group.now % 10_000);
      durable.set(name, now);
    }
  }
  const phases = [...moments.values()].map((seen) => {
    const late = seen.slice(-2);
    assert.ok(seen.length >= 3 && Math.abs(late[0]! - late[1]!) <= 200, `${seen}`);
    return late[0]!;
  }).sort((a, b) => a - b);
  assert.ok(phases[1]! - phases[0]! > 300 && phases[2]! - phases[1]! > 300, `${phases}`);
});

/** A group whose wall clocks can be set back. */
class Reset extends Group {
  back = 0;
  override time() {
    const { mono, wall } = super.time();
    return { mono, wall: wall - this.back };
  }
}

Deno.test("ReplicaCore writes no mutation that is older than its checkpoint or its image, whatever the clock says", () => {
  const group = new Reset(["A", "B", "C"]);
  group.form();
  group.put("A", "v", "k", "v");
  group.pass(200);
  for (const name of ["A", "B", "C"]) group.step(name, { kind: "checkpointDue" });
  group.run();
  const timestamp = (name: string) => newest(group.member(name).log, group.core(name).applied);
  const before = Math.max(group.member("B").durableUs, group.member("C").durableUs);
  group.back = 3_600_000;
  for (const name of ["A", "B", "C"]) group.crash(name);
  for (const name of ["B", "C"]) {
    const member = group.member(name);
    // What was prepared after the checkpoint never reached the disk.
    member.log = member.log.filter((r) => r.kind === "ballot" || r.decree <= member.durable);
    group.restart(name);
  }
  group.failOver("A", "B");
  group.put("B", "w", "k", "w");
  group.pass(200);
  assert.equal(group.reply("w")?.error, Err.OK);
  assert(before > 0 && timestamp("B")!.timestampUs > before);
  const later = timestamp("B")!.timestampUs + 7_000_000;
  const image = { decree: group.core("B").applied, sessions: new Uint8Array(0) };
  group.step("B", { kind: "imageInstalled", signature: 1, ...image, timestampUs: later });
  group.put("B", "x", "k", "x");
  group.pass(200);
  assert.equal(group.reply("x")?.error, Err.OK);
  assert(timestamp("B")!.timestampUs > later);
});

Deno.test("checkpointPhase() keeps the partitions of a table apart", () => {
  const phases = Array.from({ length: 8 }, (_, i) => checkpointPhase(partitionId(3, i), "a:1"));
  phases.sort((a, b) => a - b);
  const gaps = phases.map((phase, i) => i === 0 ? phase + 1 - phases[7]! : phase - phases[i - 1]!);
  assert.ok(Math.min(...gaps) > 0.05, `${gaps}`);
});
