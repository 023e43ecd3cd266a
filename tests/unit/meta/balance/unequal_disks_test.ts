// A seeded simulation of the meta server with replica servers whose disks differ in size. Their reports are up to ten seconds
// old, and a replica that has moved away keeps its space until the meta leader declares it garbage.

import assert from "node:assert/strict";
import * as fc from "fast-check";
import { tableOf } from "../../../../src/base/ids.ts";
import { isMember } from "../../../../src/meta/state/config_change.ts";
import { claimTableSpace } from "../../../../src/meta/state/disk_use.ts";
import { World } from "../world.ts";

const MIB = 1024 * 1024;

class Disks {
  readonly w = new World(0);
  /** The size of each partition in MiB, by table. */
  readonly sizes = new Map<number, number>();
  readonly #capacities = new Map<string, number>();
  readonly #stored = new Map<string, Set<number>>();
  #seconds = 0;

  constructor(capacities: readonly number[]) {
    for (const capacity of capacities) this.add(capacity);
  }

  add(capacity: number): string {
    const name = `n${this.w.nodes.size + 1}:1`;
    this.w.addNode(name);
    this.#capacities.set(name, capacity);
    this.#stored.set(name, new Set());
    this.#measure(name);
    this.w.run(1000);
    return name;
  }

  table(name: string, partitions: number, size: number): void {
    this.sizes.set(this.w.table(name, partitions), size);
    this.run(10);
  }

  used(name: string): number {
    return this.#stored.get(name)!.values().reduce((sum, id) => sum + this.#sizeOf(id), 0);
  }

  replicas(name: string): number {
    return this.w.core.reign!.cluster.held(name).replicas;
  }

  get warning(): string {
    return this.w.ok("clusterInfo", {}).details.get("warning") ?? "";
  }

  /** Lets time pass, and fails if a disk loses its reserve. */
  run(seconds: number): void {
    for (let left = seconds; left > 0; left--) {
      this.w.run(1000);
      this.#seconds++;
      for (const [i, node] of [...this.w.nodes.values()].entries()) {
        const { name } = node;
        this.#measure(name);
        const capacity = this.#capacities.get(name)!;
        assert(this.used(name) <= 0.9 * capacity, `${name}: ${this.used(name)} of ${capacity} MiB`);
        if (!node.up || (this.#seconds + 3 * i) % 10 !== 0) continue;
        for (const id of this.w.sync(node).response?.garbage ?? []) {
          this.#stored.get(name)!.delete(id);
        }
      }
    }
  }

  #sizeOf(partition: number): number {
    return this.sizes.get(tableOf(partition)) ?? 0;
  }

  #measure(name: string): void {
    const node = this.w.node(name);
    const stored = this.#stored.get(name)!;
    node.reports.clear();
    for (const { partitions } of this.w.core.reign!.cluster.tables.values()) {
      for (const { partition, config } of partitions) {
        if (isMember(config, name)) stored.add(partition);
        if (!stored.has(partition)) continue;
        const role = config.primary === name ? "primary" : "secondary";
        const status = isMember(config, name) ? role : "inactive";
        const bytes = this.#sizeOf(partition) * MIB;
        node.reports.set(partition, this.w.report(partition, config.ballot, { status, bytes }));
      }
    }
    const totalBytes = this.#capacities.get(name)! * MIB;
    const space = { totalBytes, freeBytes: totalBytes - this.used(name) * MIB };
    const rest = { replicas: 0, primaries: 0, reason: "", ahead: [] };
    node.disks = [{ tag: "d", path: "/d", state: "good", ...space, ...rest }];
  }
}

function threeLargeServers(): Disks {
  const disks = new Disks([1000, 1000, 1000]);
  disks.table("t", 12, 50);
  return disks;
}

Deno.test("balancing gives a small server a share that matches its disk, and says why", () => {
  const disks = threeLargeServers();
  const small = disks.add(250);
  disks.w.ok("balance", { action: "start" });
  disks.run(60);
  assert.equal(disks.replicas(small), 3);
  const { running, spaceLimits } = disks.w.ok("balance", { action: "status" });
  assert.deepEqual([running, spaceLimits.length], [false, 1]);
  assert.match(spaceLimits[0]!, /^n4:1 /);
});

Deno.test("balancing relieves a small server that has as many replicas as the large ones", () => {
  const disks = new Disks([4000, 4000, 4000, 600]);
  disks.table("t", 12, 50);
  assert.equal(disks.replicas("n4:1"), 9);
  disks.w.ok("balance", { action: "start" });
  disks.run(60);
  assert.equal(disks.replicas("n4:1"), 3);
});

Deno.test("a drain, a single move and a repair leave what does not fit, and say why", () => {
  const disks = threeLargeServers();
  const small = disks.add(250);
  const reason = /n4:1 has disk space for 25(\.0)? MiB, but a replica needs 50/;
  disks.w.ok("drain", { node: "n1:1", drained: true });
  disks.run(60);
  assert.deepEqual([disks.replicas("n1:1"), disks.replicas(small)], [8, 4]);
  assert.match(disks.w.ok("balance", { action: "status" }).spaceLimits[0]!, reason);
  const [partition] = disks.w.core.reign!.cluster.partitionsOf("n1:1");
  const move = { partition: partition!, kind: "copySecondary", from: "n1:1", to: small } as const;
  assert.match(disks.w.ask("moveReplica", { move })!.detail, reason);

  disks.w.node("n1:1").up = false;
  disks.run(30);
  assert.match(disks.warning, reason);
  const large = disks.add(1000);
  disks.run(30);
  assert.deepEqual([disks.replicas(large), disks.warning], [8, ""]);
});

Deno.test("a restored table is placed by the size that it will have", () => {
  const disks = new Disks([1000, 1000, 1000, 150]);
  disks.w.core.reservations = { ...disks.w.core.reservations, expectedBytes: () => 50 * MIB };
  disks.table("restored", 12, 50);
  assert.equal(disks.replicas("n4:1"), 1);
  const uses = () =>
    [100, 100, 30].map((available) => ({ held: 0, released: 0, available, largest: 100 }));
  assert.equal(claimTableSpace(uses(), 4, 2, 25), undefined);
  assert.match(claimTableSpace(uses(), 4, 3, 25)!, /only 1 of its 4 partitions/);
});

Deno.test("no history of additions, drains, losses and new leaders fills a disk, and balancing ends", () => {
  const step = fc.tuple(
    fc.constantFrom("add", "add", "drain", "lose", "restartMeta", "balance"),
    fc.integer({ min: 60, max: 1500 }),
    fc.constantFrom(1, 4, 30, 400),
  );
  const sizes = fc.array(fc.integer({ min: 1, max: 35 }), { minLength: 1, maxLength: 3 });
  const history = fc.array(step, { minLength: 3, maxLength: 8 });
  fc.assert(
    fc.property(sizes, history, (sizes, history) => {
      const disks = new Disks([1000, 1000, 1000]);
      const { w } = disks;
      for (const [i, size] of sizes.entries()) disks.table(`t${i}`, 8, size);
      for (const [what, number, seconds] of history) {
        const node = `n${1 + number % w.nodes.size}:1`;
        if (what === "add") disks.add(number);
        else if (what === "drain") w.ask("drain", { node, drained: true });
        else if (what === "lose") w.node("n1:1").up = false;
        else if (what === "restartMeta") w.restartMeta();
        else w.ask("controlMeta", { level: "lively" });
        disks.run(seconds);
      }
      w.ask("controlMeta", { level: "lively" });
      disks.run(900);
      const { started } = w.ok("balance", { action: "status" });
      disks.run(100);
      assert.equal(w.ok("balance", { action: "status" }).started, started);
    }),
    { numRuns: 25 },
  );
});
