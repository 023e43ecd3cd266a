// Stories of meta servers that are cut off from replica servers: which one should lead.

import { OWN_VERSION } from "../../../../src/schema/cluster_version.ts";
import assert from "node:assert/strict";
import { MetaCore } from "../../../../src/meta/meta.ts";
import { META_DEFAULTS, type MetaEffect, type MetaEvent } from "../../../../src/meta/state/io.ts";
import { NO_MARK } from "../../../../src/schema/types.ts";

/** One meta server and what it wants done. */
class Meta {
  readonly core: MetaCore;
  readonly done: MetaEffect[] = [];
  #mono = 1000;

  constructor(leads: boolean) {
    this.core = new MetaCore({
      ...{ self: "m1:1", cluster: "test", metaServers: ["m1:1", "m2:1"], coordinator: "fake" },
      settings: META_DEFAULTS,
    });
    if (!leads) return;
    this.event({ kind: "leaderUntil", mono: Infinity });
    this.event({ kind: "elected", epoch: 1 });
  }

  event(event: MetaEvent): void {
    this.core.step(event, { mono: this.#mono, wall: this.#mono }, this.done);
  }

  /** A second with beacons of these servers, in ticks of 100 ms. */
  hear(names: string, touch: { hears?: boolean; misses?: boolean } = {}): void {
    this.beacons(names, touch);
    this.pass(1000);
  }

  beacons(names: string, touch: { hears?: boolean; misses?: boolean } = {}): void {
    for (const name of names) {
      const body = {
        ...{
          node: `${name}:1`,
          incarnation: 1,
          sentAt: 0,
          shardPorts: [1],
          version: OWN_VERSION,
          redisPorts: [],
          httpPort: 0,
        },
        ...{ labels: new Map<string, string>(), store: "", leaseMs: 5000, mark: NO_MARK },
        ...{ hears: true, misses: false, replicaCapacity: 0, ...touch },
      };
      this.event({ kind: "request", token: {}, request: { name: "beacon", body } });
    }
  }

  pass(ms: number, stepMs = 100): void {
    for (let passed = 0; passed < ms; passed += stepMs) {
      this.#mono += stepMs;
      this.event({ kind: "tick" });
    }
  }

  /** How often something was wanted since the last question. */
  count(kind: MetaEffect["kind"]): number {
    const all = this.done.splice(0);
    return all.filter((effect) => effect.kind === kind).length;
  }
}

Deno.test("MetaCore that is cut off from servers gives way to one that hears more of them", () => {
  const meta = new Meta(true);
  meta.hear("abc");
  meta.hear("abc");
  assert.equal(meta.count("askRivals"), 0, "as long as it hears all, no other is asked");
  meta.hear("a");
  meta.hear("a");
  assert.ok(meta.count("askRivals") > 0);
  // One of the others may have died, and be heard a moment longer elsewhere.
  for (let i = 0; i < 3; i++) meta.event({ kind: "rivals", servers: 3 });
  meta.hear("a");
  meta.event({ kind: "rivals", servers: 3 });
  assert.equal(meta.count("giveWay"), 0);
  meta.hear("a");
  meta.event({ kind: "rivals", servers: 3 });
  assert.equal(meta.count("giveWay"), 1);
});

Deno.test("MetaCore leads on where a few of many servers are late", () => {
  const names = String.fromCharCode(...Array.from({ length: 100 }, (_, i) => 0x100 + i));
  const meta = new Meta(true);
  const isGone = (missing: number) => {
    meta.hear(names);
    for (let i = 0; i < 6; i++) {
      meta.hear(names.slice(missing));
      meta.event({ kind: "rivals", servers: 100 });
    }
    return meta.count("giveWay") > 0;
  };
  assert.ok(!isGone(3));
  assert.ok(isGone(4));
});

Deno.test("MetaCore leads on while no other hears more servers", () => {
  const meta = new Meta(true);
  meta.hear("abcd");
  meta.hear("ab");
  meta.hear("ab");
  // Two others are heard elsewhere: a cut through the middle moves nothing.
  for (let i = 0; i < 5; i++) meta.event({ kind: "rivals", servers: 2 });
  assert.equal(meta.count("giveWay"), 0);
  for (let i = 0; i < 5; i++) {
    meta.event({ kind: "rivals", servers: 3 });
    meta.hear("ab");
    meta.event({ kind: "rivals", servers: i % 2 });
  }
  assert.equal(meta.count("giveWay"), 0, "not for long");
});

Deno.test("MetaCore does not count servers that do not hear it", () => {
  const meta = new Meta(true);
  meta.hear("abc");
  // Their beacons arrive, its answers do not.
  meta.hear("abc", { hears: false });
  meta.event({ kind: "rivals", servers: 2 });
  assert.equal(meta.count("giveWay"), 0, "once may be by chance");
  meta.event({ kind: "rivals", servers: 2 });
  assert.equal(meta.count("giveWay"), 1, "a leader that hears no server at all goes at once");
});

Deno.test("MetaCore does not pass the lead to and fro because the leader answers late", () => {
  const metas = [new Meta(true), new Meta(false)];
  let [leader, changes] = [0, 0];
  for (let second = 0; second < 120; second++) {
    const [leading, other] = [metas[leader]!, metas[1 - leader]!];
    leading.beacons("gh", { hears: false });
    leading.hear("abcdef");
    other.hear("abcdefgh", { misses: true });
    for (let i = 0; i < 4; i++) leading.event({ kind: "rivals", servers: 8 });
    if (leading.count("giveWay") === 0) continue;
    changes++;
    leading.event({ kind: "lost", reason: "It gave way" });
    other.event({ kind: "leaderUntil", mono: Infinity });
    other.event({ kind: "elected", epoch: 2 + changes });
    leader = 1 - leader;
  }
  assert.ok(changes > 0 && changes < 15, String(changes));
});

Deno.test("MetaCore leads on while others of its servers are late each time", () => {
  const names = String.fromCharCode(...Array.from({ length: 100 }, (_, i) => 0x100 + i));
  const meta = new Meta(true);
  meta.hear(names);
  for (let i = 0; i < 60; i++) {
    const first = (i * 20) % 100;
    const late = names.slice(first, first + 20);
    meta.beacons(late, { hears: false });
    meta.hear(names.replace(late, ""));
    meta.event({ kind: "rivals", servers: 100 });
  }
  assert.equal(meta.count("giveWay"), 0);
});

Deno.test("MetaCore that stood still does not take itself for cut off", () => {
  const meta = new Meta(true);
  meta.hear("abc");
  meta.pass(3000, 3000);
  const rivals = () => {
    for (let i = 0; i < 2; i++) meta.event({ kind: "rivals", servers: 3 });
    return meta.count("giveWay");
  };
  assert.equal(rivals(), 0);
  // It has answered no server meanwhile.
  meta.beacons("abc", { hears: false });
  assert.equal(rivals(), 0);
  meta.pass(1000);
  meta.beacons("abc", { hears: false });
  meta.pass(1000);
  meta.beacons("abc", { hears: false });
  assert.equal(rivals(), 1, "it is cut off all the same");
});

Deno.test("MetaCore tells the others what it hears only while a server misses the leader", () => {
  const meta = new Meta(false);
  const told = () =>
    meta.done.splice(0).flatMap((effect) => effect.kind === "tellRivals" ? [effect.servers] : []);
  meta.hear("abc");
  assert.deepEqual(told(), []);
  meta.hear("abc", { misses: true });
  assert.deepEqual(told(), [3]);
  meta.hear("abc");
  assert.deepEqual(told(), [0]);
});

Deno.test("MetaCore that has heard no server yet asks whether others hear any", () => {
  const meta = new Meta(true);
  meta.pass(1000);
  assert.ok(meta.count("askRivals") > 0);
});
