// How meta's leader leads a load: which server it asks for what, and when a step is over.

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import { Load, type LoadOrder, type StoredLoad } from "../../../../src/meta/loads/load.ts";
import type { ClusterView } from "../../../../src/meta/cluster_view.ts";
import { ROLE_ENV } from "../../../../src/schema/dup_records.ts";
import { emptyConfig } from "../../../../src/schema/partition_config.ts";
import type { PartitionConfig, TableInfo } from "../../../../src/schema/types.ts";
import { tableInfo } from "../../../support/table_info.ts";

const STORED: StoredLoad = {
  load: 7,
  tableId: 1,
  store: "shelf",
  folder: "monday",
  sha256: "00",
  parts: 2,
  rows: 100,
  replace: false,
  state: "copying",
  detail: "",
  startedAt: 1,
  endedAt: 0,
};
type State = "working" | "ready" | "taken" | "failed";

/** Servers that answer, and meta's view of them. */
class World {
  readonly members = new Map<string, State>();
  readonly asked: string[] = [];
  readonly dead = new Set<string>();
  isDropped = false;
  /** A dropped table that can be recalled. */
  readonly dropped: TableInfo[] = [];
  /** Who writes the table, if it lives in several clusters. */
  role = "";
  /** What members say of the rows that they have taken in. */
  logged: "unknown" | "some" | "all" = "unknown";
  configs: PartitionConfig[] = [0, 1].map((index) => ({
    ...emptyConfig(partitionId(1, index), 3, 1),
    primary: index === 0 ? "A" : "B",
    secondaries: index === 0 ? ["B", "C"] : ["A", "C"],
  }));
  load: Load;
  now = 0;

  constructor(stored = STORED) {
    this.load = new Load(stored, 0);
  }

  readonly view = {
    dropped: this.dropped,
    table: () => {
      const envs = new Map(this.role === "" ? [] : [[ROLE_ENV, this.role]]);
      return this.isDropped ? undefined : tableInfo({ partitionCount: 2, envs });
    },
    partitions: () => this.isDropped ? [] : this.configs,
    isAlive: (node: string) => !this.dead.has(node),
  } as unknown as ClusterView;

  /** A partition becomes two: its members refuse parts that were made for the former number. */
  halve(index: number): void {
    const config = { ...this.configs[index]!, count: 4 };
    const partition = partitionId(1, index + 2);
    this.configs = [...this.configs, { ...config, partition }];
    this.configs[index] = config;
    for (const node of "ABC") {
      if (this.members.get(`${node}${index}`) !== "taken") this.set("failed", `${node}${index}`);
      this.set(this.members.get(`${node}${index}`)!, `${node}${index + 2}`);
    }
  }

  set(state: State, ...names: string[]): void {
    for (const name of names) this.members.set(name, state);
  }

  #answer(order: LoadOrder): void {
    const name = `${order.node}${order.partition % 65536}`;
    this.asked.push(`${order.step} ${name}`);
    if (order.step === "take") {
      for (const node of "ABC") this.set("taken", `${node}${order.partition % 65536}`);
    }
    const state = this.members.get(name) ?? "working";
    const detail = state === "failed" ? "wrong checksum" : "";
    const { logged } = this;
    this.load.answered(order, { state, detail, bytesAll: 10, bytesDone: 5, logged });
  }

  /** Time passes; what is decided is stored at once. */
  pass(ms: number, step = 100): void {
    for (const end = this.now + ms; this.now < end;) {
      this.now += step;
      const next = this.load.next(this.view, this.now);
      if (next !== undefined) this.load.stored = { ...this.load.stored, ...next };
      else for (const order of this.load.orders(this.view, this.now)) this.#answer(order);
    }
  }
}

const ALL = ["A0", "B0", "C0", "A1", "B1", "C1"];

Deno.test("Load takes nothing in before every member of every partition is ready", () => {
  const world = new World();
  world.set("ready", ...ALL.slice(1));
  world.pass(5000);
  assert.deepEqual([world.load.stored.state, world.load.status(world.view).ready], ["copying", 1]);
  assert.match(world.load.status(world.view).detail, /^1\.0 on A: working/);
  assert.ok(!world.asked.some((order) => order.startsWith("take")));
  world.set("ready", "A0");
  world.pass(2000);
  assert.equal(world.load.stored.state, "succeeded");
  const taken = world.asked.filter((order) => order.startsWith("take"));
  assert.deepEqual(new Set(taken), new Set(["take A0", "take B1"]), "primaries alone are asked");
});

Deno.test("Load that one member cannot copy has failed, says where, and is forgotten everywhere", () => {
  const world = new World();
  world.set("ready", ...ALL);
  world.set("failed", "C1");
  world.pass(2000);
  assert.equal(world.load.stored.state, "failed");
  assert.match(world.load.stored.detail, /Partition 1\.1 on C: wrong checksum/);
  world.pass(5000);
  const released = world.asked.filter((order) => order.startsWith("release")).sort();
  // Each was asked once, as it has answered.
  assert.deepEqual(released, ALL.map((name) => `release ${name}`).sort());
});

Deno.test("Load goes on where the leader before was, by what the members say", () => {
  const world = new World({ ...STORED, state: "ingesting" });
  world.set("taken", "A0", "B0", "C0");
  world.set("ready", "A1", "B1");
  // One member was replaced meanwhile: its successor needs the part first.
  world.set("working", "C1");
  world.pass(2000);
  assert.equal(world.load.stored.state, "ingesting");
  assert.ok(!world.asked.some((order) => order.startsWith("take")));
  world.set("ready", "C1");
  world.pass(2000);
  assert.equal(world.load.stored.state, "succeeded");
});

Deno.test("Load ends with its table, and when nothing moves for an hour; not while it is paused", () => {
  const dropped = new World();
  dropped.pass(500);
  dropped.isDropped = true;
  dropped.pass(500);
  assert.equal(dropped.load.stored.state, "canceled");
  const stuck = new World();
  stuck.load.stored = { ...STORED, state: "paused" };
  stuck.pass(2 * 3_600_000, 10_000);
  assert.equal(stuck.load.stored.state, "paused");
  assert.ok(stuck.asked.every((order) => order.startsWith("pause")));
  stuck.load.stored = STORED;
  stuck.pass(3_500_000, 10_000);
  assert.equal(stuck.load.stored.state, "copying");
  stuck.pass(200_000, 10_000);
  assert.match(stuck.load.stored.detail, /No progress for an hour: 1\.0 on A/);
});

Deno.test("Load that takes rows in while its table is dropped goes on when that is recalled, and ends when it is gone", () => {
  for (const isRecalled of [true, false]) {
    const world = new World({ ...STORED, state: "ingesting" });
    world.set("taken", "A0", "B0", "C0");
    world.set("working", "A1", "B1", "C1");
    world.pass(1000);
    world.isDropped = true;
    world.dropped.push(tableInfo({ tableId: STORED.tableId, status: "dropped" }));
    const asked = world.asked.length;
    world.pass(5000);
    assert.deepEqual([world.load.stored.state, world.asked.length], ["ingesting", asked]);
    world.isDropped = !isRecalled;
    world.dropped.length = 0;
    world.set("ready", "A1", "B1", "C1");
    world.pass(2000);
    assert.equal(world.load.stored.state, isRecalled ? "succeeded" : "canceled");
  }
});

Deno.test("Load of a table in several clusters ends when the log has its rows, and with the right to write", () => {
  const master = { term: 1, self: 1, masters: [1] };
  const world = new World();
  world.role = JSON.stringify(master);
  world.set("ready", ...ALL);
  world.pass(2000);
  assert.equal(world.load.stored.state, "copying", "its servers would not bring the rows there");
  world.logged = "some";
  world.pass(2000);
  const { state, taken, detail } = world.load.status(world.view);
  assert.deepEqual([state, taken], ["ingesting", 2]);
  assert.match(detail, /are being shipped/);
  for (const replace of [false, true]) {
    const lost = new World({ ...world.load.stored, replace });
    lost.role = JSON.stringify({ ...master, term: 2, masters: [2] });
    lost.pass(200);
    assert.equal(lost.load.stored.state, "failed");
    assert.equal(/may be deleted in all clusters/.test(lost.load.stored.detail), replace);
  }
  world.logged = "all";
  world.pass(2000);
  assert.equal(world.load.stored.state, "succeeded");
});

Deno.test("Load counts the partitions it was made for, not what they have become since", () => {
  const world = new World({ ...STORED, state: "ingesting" });
  world.set("taken", "A0", "B0", "C0");
  world.set("ready", "A1", "B1");
  world.set("working", "C1");
  world.halve(0);
  world.pass(3000);
  const { state, taken } = world.load.status(world.view);
  assert.deepEqual([state, taken], ["ingesting", 1], "the new half is no partition of the load");
  world.set("ready", "C1");
  world.pass(2000);
  assert.equal(world.load.stored.state, "succeeded", "both halves have what was taken in before");
});

Deno.test("Load has failed when a partition became two before it had taken its rows in", () => {
  for (const state of ["copying", "ingesting"] as const) {
    const world = new World({ ...STORED, state });
    world.set("ready", ...ALL);
    world.set("taken", "A1", "B1", "C1");
    world.halve(0);
    world.pass(3000);
    assert.equal(world.load.stored.state, "failed", state);
    assert.match(world.load.stored.detail, /^Partition 1\.0 on A: /);
  }
});
