// A server whose wall clock jumps: it must not serve on a lease that may be over, and it must not die of it.

import assert from "node:assert/strict";
import { LeaseGate } from "../../../../../roles/replica/link/control_link.ts";
import { NodeCore } from "../../../../../src/replication/node/node.ts";
import { NODE_DEFAULTS, type NodeEffect } from "../../../../../src/replication/node/node_io.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { NO_MARK } from "../../../../../src/schema/types.ts";

const HOUR_MS = 3_600_000;

/** A server core and its gate under clocks that move by hand. */
class Story {
  mono = 1000;
  wall = 1_700_000_000_000;
  suspended = 7000;
  readonly clock = { now: () => ({ mono: this.mono, wall: this.wall, suspended: this.suspended }) };
  readonly gate = new LeaseGate(this.clock);
  readonly core = new NodeCore({
    self: "r1",
    incarnation: 7,
    metas: ["m1"],
    settings: NODE_DEFAULTS,
  });
  readonly contacts: boolean[] = [];

  /** Lets time pass in ticks, with a meta that answers everything at once. */
  pass(ms: number): void {
    for (let passed = 0; passed < ms; passed += 50) {
      this.mono += 50;
      this.wall += 50;
      this.#step({ kind: "tick" });
    }
  }

  #step(event: Parameters<NodeCore["step"]>[0]): void {
    const effects: NodeEffect[] = [];
    this.core.step(event, this.clock.now(), effects);
    for (const effect of effects) this.#perform(effect);
  }

  #perform(effect: NodeEffect): void {
    if (effect.kind === "lease") this.gate.set(effect.deadlineMono, effect.deadlineWall);
    if (effect.kind === "contact") this.contacts.push(effect.connected);
    if (effect.kind === "beacon") {
      const reply = { sentAt: 0, isLeader: true, leader: "", allowed: true, syncHint: 0 };
      const full = { ...reply, store: "", wantsStored: false, mark: NO_MARK, newest: 0 };
      this.#step({ kind: "beaconReply", attempt: effect.attempt, error: Err.OK, reply: full });
    }
    if (effect.kind === "configSync") {
      const answer = {
        configs: [],
        tables: [],
        garbage: [],
        nodes: [],
        handOver: 0,
        spareHalves: [],
        clusters: [],
      };
      const { attempt } = effect;
      this.#step({ kind: "syncReply", attempt, error: Err.OK, reported: [], answer });
    }
  }
}

Deno.test("A server whose wall clock jumps ahead stops serving at once and is back with the next beacon", () => {
  const story = new Story();
  story.pass(2000);
  assert.equal(story.gate.held, true);
  story.wall += HOUR_MS;
  assert.equal(story.gate.held, false, "for every request, before any timer");
  story.pass(NODE_DEFAULTS.beaconIntervalMs + 100);
  assert.equal(story.gate.held, true);
  assert.deepEqual(story.contacts, [true, false, true]);
});

Deno.test("A server whose wall clock jumps back never serves longer for it", () => {
  const story = new Story();
  story.pass(2000);
  story.wall -= HOUR_MS;
  assert.equal(story.gate.held, true, "the monotonic clock still knows");
  story.mono += NODE_DEFAULTS.leaseMs;
  assert.equal(story.gate.held, false);
});

Deno.test("A suspend ends the lease even if the system clock is set back by its length", () => {
  const story = new Story();
  story.pass(2000);
  assert.equal(story.gate.held, true);
  story.suspended += NODE_DEFAULTS.leaseMs;
  assert.deepEqual([story.gate.held, story.gate.remainingMs], [false, 0]);
  story.pass(NODE_DEFAULTS.beaconIntervalMs + 100);
  assert.equal(story.gate.held, true);
  assert.deepEqual(story.contacts, [true, false, true]);
});
