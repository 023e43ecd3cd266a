// One replica server towards meta, step by step, for its tests.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { NodeCore } from "../../../../src/replication/node/node.ts";
import {
  NODE_DEFAULTS,
  type NodeEffect,
  type NodeEvent,
} from "../../../../src/replication/node/node_io.ts";
import {
  NO_MARK,
  type NodeAddress,
  type PartitionConfig,
  type ReplicaReport,
} from "../../../../src/schema/types.ts";

/** A server under test with its clocks and the effects of the last step. */
export class Story {
  readonly core: NodeCore;
  mono = 0;
  wall = 1_000_000;
  effects: NodeEffect[] = [];
  /** Of the last lease that the core has announced. */
  leaseDeadlineMono = NaN;

  constructor(metas = ["m1", "m2"], settings = NODE_DEFAULTS) {
    this.core = new NodeCore({ self: "r1", incarnation: 7, metas, settings });
  }

  step(event: NodeEvent): NodeEffect[] {
    this.effects = [];
    this.core.step(event, { mono: this.mono, wall: this.wall }, this.effects);
    for (const { deadlineMono } of this.of("lease")) this.leaseDeadlineMono = deadlineMono;
    return this.effects;
  }

  pass(ms: number): NodeEffect[] {
    this.mono += ms;
    this.wall += ms;
    return this.step({ kind: "tick" });
  }

  of<K extends NodeEffect["kind"]>(kind: K): Extract<NodeEffect, { kind: K }>[] {
    return this.effects.filter((e): e is Extract<NodeEffect, { kind: K }> => e.kind === kind);
  }

  beacon() {
    const [sent] = this.of("beacon");
    assert.ok(sent, "A beacon was due");
    return sent;
  }

  ack(
    attempt: number,
    reply: Partial<
      {
        leader: string;
        isLeader: boolean;
        allowed: boolean;
        syncHint: number;
        wantsStored: boolean;
        stamp: { reign: string; at: number };
        newest: number;
      }
    > = {},
  ) {
    const always = {
      sentAt: 0,
      allowed: true,
      store: "",
      wantsStored: false,
      mark: NO_MARK,
      newest: 0,
    };
    const full = { ...always, isLeader: true, leader: "", syncHint: 0, ...reply };
    return this.step({ kind: "beaconReply", attempt, error: Err.OK, reply: full });
  }

  sync(
    reported: ReplicaReport[] = [],
    answer: Partial<
      {
        configs: PartitionConfig[];
        garbage: number[];
        handOver: number;
        nodes: NodeAddress[];
        voters: string[];
      }
    > = {},
  ) {
    const [started] = this.of("configSync");
    assert.ok(started, "A config sync was due");
    const full = {
      configs: [],
      tables: [],
      garbage: [],
      nodes: [],
      handOver: 0,
      spareHalves: [],
      clusters: [],
      ...answer,
    };
    const { attempt } = started;
    return this.step({ kind: "syncReply", attempt, error: Err.OK, reported, answer: full });
  }

  connect(): this {
    this.pass(0);
    this.ack(this.beacon().attempt);
    this.sync();
    assert.equal(this.core.state, "connected");
    return this;
  }

  /** Lives on with every beacon answered at once. */
  live(ms: number): void {
    const end = this.mono + ms;
    while (this.mono < end) {
      this.pass(100);
      const [beacon] = this.of("beacon");
      if (beacon !== undefined) this.ack(beacon.attempt);
    }
  }
}
