// Restores decided step by step, over a cluster that is a few maps: leaders that change between any two steps, servers that
// die, damage, cancels. Whatever happens, a table appears whole under its name, or not at all.

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import type { BackupManifest } from "../../../src/schema/backup_records.ts";
import { RowBlock } from "../../../src/schema/codec/row_block.ts";
import { NOBODY_LISTED } from "../../../src/schema/access.ts";
import {
  advance,
  cancel,
  infoOfRecord,
  newRun,
  onAnswer,
  onDone,
  onFailed,
  onSilence,
  QUIET_MS,
  type RestoreAction,
  type RestoreRun,
  type RestoreView,
} from "../../../src/backup/restore.ts";
import { stageOf } from "../../../src/backup/restore_group.ts";
import type { Known } from "../../../src/backup/names.ts";
import {
  chooseBackup,
  entryOf,
  idAboveOf,
  mayHold,
  planRestore,
  pointProblem,
  restoredEnvs,
  type RestoreRecord,
  type RestoreRequest,
  type ShelfEntry,
  withCut,
} from "../../../src/backup/restore_plan.ts";

const PARTS = 5;
const table = (id: number, name: string, envs = {}) => ({
  id,
  name,
  partitionCount: PARTS,
  maxReplicaCount: 3,
  envs,
  parts: Array.from({ length: PARTS }, (_, index) => {
    return {
      index,
      decree: 9,
      object: `parts/1/${id}.${index}.1`,
      sha256: "00",
      bytes: 1,
      data: 10,
    };
  }),
});
const MANIFEST: BackupManifest = {
  version: 1,
  requires: [],
  backup: 1000,
  cluster: "east",
  policy: "",
  cut: "all",
  startedAt: 1000,
  cutAt: 1100,
  tables: [table(3, "orders"), table(7, "users")],
  bytes: { all: 1, new: 1 },
};
const REQUEST: RestoreRequest = {
  work: "restore",
  store: "here",
  cluster: "",
  backup: 0,
  untilMs: 0,
  point: "",
  table: "orders",
  target: "",
  partitionCount: 0,
  maxReplicaCount: 0,
  hashKeys: [],
  ttl: "keep",
  replace: false,
  skipDamaged: false,
  dryRun: false,
  exact: false,
  tableId: 0,
};
const stampOf = (wall: number) => `T${wall}`;

/** A cluster, meta's store, and one restore in it. */
class World {
  mono = 0;
  tables = new Map<string, number>();
  readonly nodes = new Set(["a", "b", "c"]);
  /** Parts of which each server has been asked so often. */
  readonly work = new Map<string, number>();
  readonly damaged = new Set<string>();
  /** Servers that cannot read the repository. */
  readonly cutOff = new Set<string>();
  /** Since when the archive lacks what was written to parts. */
  readonly lacking = new Map<string, number>();
  /** When each server was last asked to write something, by itself: it goes on for a while. */
  readonly writingUntil = new Map<string, number>();
  stored: RestoreRecord | undefined;
  run: RestoreRun;
  #chance = 1;
  /** Tables that cannot give their names away, and why. */
  readonly kept = new Map<string, string>();

  constructor(change: Partial<RestoreRequest>, seed: number) {
    this.#chance = seed;
    this.tables.set("other", 3);
    if (change.replace) this.tables.set("orders", 5);
    const record = planRestore(
      { ...REQUEST, ...change },
      change.table === "users" ? 51 : 50,
      { object: "m", point: "", idAbove: 107 },
      { manifest: MANIFEST },
      {
        cluster: "east",
        wall: 2000,
        aliveCount: 3,
        serverCount: 3,
        hasTable: (name) => this.tables.has(name),
        whyKept: () => undefined,
        stampOf,
      },
    );
    if (typeof record === "string") throw new Error(record);
    this.run = newRun(record, { manifest: MANIFEST }, this.mono, false);
    this.run.saved = this.stored = record;
  }

  chance(): number {
    this.#chance = (this.#chance * 48271) % 2147483647;
    return this.#chance / 2147483647;
  }

  get view(): RestoreView {
    return {
      mono: this.mono,
      wall: 2000 + this.mono,
      nodes: [...this.nodes],
      tableId: (name) => this.tables.get(name),
      partitions: () => [],
      whyKept: (name) => this.kept.get(name),
      accessTo: () => "ada may use it",
    };
  }

  /** Another leader: it knows what is stored. */
  elect(): void {
    this.run = newRun(this.stored!, { manifest: MANIFEST }, this.mono, true);
  }

  step(stage?): void {
    this.mono += 500;
    for (const action of advance(this.run, this.view, stage)) this.#perform(action);
  }

  #perform(action: RestoreAction): void {
    const { run, tables } = this;
    if (action.kind === "ask") return this.#ask(action);
    if (this.chance() < 0.1) {
      return onFailed(run, action, { code: Err.BUSY, detail: "busy" }, this.view);
    }
    const { hidden } = run.record;
    if (action.kind === "save") this.stored = action.record;
    if (action.kind === "create") tables.set(hidden, 200);
    if (action.kind === "drop") tables.delete(hidden);
    if (action.kind === "rename") {
      assert(!tables.has(action.to) && tables.has(action.from));
      if (action.from === hidden) {
        const late = [...this.writingUntil].filter(([, until]) => until > this.mono);
        assert.deepEqual(late, [], "No thread writes any more when the table gets its name");
      }
      tables.set(action.to, tables.get(action.from)!);
      tables.delete(action.from);
    }
    // A leader may be gone before it hears of it.
    if (this.chance() < 0.1) return this.elect();
    onDone(run, action, 0);
  }

  #ask({ part, node, step }: Extract<RestoreAction, { kind: "ask" }>): void {
    const key = `${node} ${part.name}`;
    const isThere = this.nodes.has(node);
    if (!isThere) {
      return step === "start" ? onSilence(this.run, part, node, "gone", this.view) : undefined;
    }
    if (step === "cancel") {
      this.work.delete(key);
      this.writingUntil.delete(key);
      return;
    }
    if (this.cutOff.has(node)) {
      const answer = {
        state: "failed",
        detail: "refused",
        lacksAccess: true,
        rows: 0,
        bytesAll: 0,
        bytesDone: 0,
      };
      return onAnswer(this.run, part, node, answer, this.view);
    }
    const asked = (this.work.get(key) ?? 0) + 1;
    this.work.set(key, asked);
    const isDamaged = this.damaged.has(part.name);
    const state = asked < 4 ? "working" : isDamaged ? "failed" : "finished";
    if (state === "working") this.writingUntil.set(key, this.mono + 30_000);
    else this.writingUntil.delete(key);
    const progress = {
      rows: asked,
      bytesAll: 20,
      bytesDone: 5 * asked,
      found: new RowBlock(),
      lacksSince: this.lacking.get(part.name) ?? 0,
      undecided: 0,
    };
    onAnswer(this.run, part, node, {
      state,
      detail: isDamaged ? `"${part.object}"` : "",
      ...progress,
    }, this.view);
  }

  /** Until it is over; `disturb` runs before each step. */
  play(disturb: (step: number) => void = () => {}): RestoreRecord {
    for (let i = 0; i < 2000; i++) {
      disturb(i);
      this.step();
      if (this.stored?.phase === "over") return this.stored;
    }
    throw new Error(`It never ends: ${JSON.stringify(this.run.record)}`);
  }
}

Deno.test("A restore ends with a whole table, whichever leader and server dies", () => {
  for (let seed = 1; seed <= 200; seed++) {
    const replace = seed % 2 === 0;
    const world = new World({ replace }, seed);
    const { state, skipped, former } = world.play(() => {
      const name = ["a", "b", "c"][Math.floor(world.chance() * 3)]!;
      if (world.chance() < 0.02) world.nodes.delete(name);
      if (world.chance() < 0.1) world.nodes.add(name);
      if (world.chance() < 0.02) world.elect();
      const isNamed = world.tables.get("orders") === 200;
      assert(!isNamed || world.run.record.phase !== "writing");
    });
    assert.deepEqual([state, skipped], ["done", []]);
    const expected = [["orders", 200], ["other", 3], ...replace ? [[former, 5]] : []];
    assert.deepEqual([...world.tables].sort(), expected.sort());
  }
});

Deno.test("Damage ends a restore without a table, and is named; or the part is left out", () => {
  const world = new World({}, 5);
  world.damaged.add("3.2");
  const ended = world.play();
  assert.deepEqual([ended.state, ended.detail], ["failed", 'Partition 3.2: "parts/1/3.2.1"']);
  assert.deepEqual([...world.tables.keys()], ["other"]);
  const lenient = new World({ skipDamaged: true }, 5);
  lenient.damaged.add("3.2");
  const { state, skipped } = lenient.play();
  assert.deepEqual([state, skipped, lenient.tables.has("orders")], ["done", ["3.2"], true]);
});

Deno.test("An unreachable repository skips no part, and ends a restore only if no server reads it for ten minutes", () => {
  for (const [cutOff, expected] of [["ab", "done"], ["abc", "failed"]]) {
    const world = new World({ skipDamaged: true }, 5);
    for (const node of cutOff) world.cutOff.add(node);
    const { state, skipped, detail } = world.play(() => world.mono += 1000);
    assert.deepEqual([state, skipped], [expected, []]);
    if (state === "done") continue;
    assert.match(detail, /^\w, \w, \w cannot read the repository: refused$/);
    assert(world.mono > 600_000);
  }
});

Deno.test("A cancel takes the table along, until it gets its name", () => {
  for (let at = 0; at < 40; at++) {
    const world = new World({}, at + 1);
    let isCancelled = false;
    const { state } = world.play((step) => {
      if (step === at) isCancelled = cancel(world.run);
      // What an operator wanted may be forgotten with the leader; then it is done.
      if (step > at && world.run.record.state !== "cancelled") isCancelled = false;
    });
    assert.equal(state, isCancelled ? "cancelled" : "done");
    assert.equal(world.tables.has("orders"), !isCancelled);
    assert.equal(world.tables.has(world.run.record.hidden), false);
  }
});

Deno.test("A table that gave up its name for one that cannot take it gets the name back", () => {
  const world = new World({ replace: true }, 4);
  const { hidden } = world.run.record;
  const { state } = world.play(() => {
    // A leader of an earlier version reserved no names.
    if (!world.tables.has("orders")) world.tables.delete(hidden);
  });
  assert.equal(state, "failed");
  assert.deepEqual([...world.tables].sort(), [["orders", 5], ["other", 3]]);
});

Deno.test("A restore whose backup cannot be read any more can be cancelled", () => {
  const world = new World({}, 3);
  for (let i = 0; i < 8; i++) world.step();
  assert(world.tables.has(world.run.record.hidden));
  world.run = newRun(world.stored!, undefined, world.mono, true);
  assert(cancel(world.run));
  assert.equal(world.play().state, "cancelled");
  assert.deepEqual([...world.tables.keys()], ["other"]);
});

Deno.test("A server that was lost gets time to stop before the table has its name", () => {
  const world = new World({}, 77);
  let lostAt = 0;
  world.play(() => {
    const isBusy = world.run.parts.some(({ state, node }) => state === "working" && node === "a");
    if (lostAt === 0 && isBusy) {
      lostAt = world.mono;
      world.nodes.delete("a");
    }
  });
  assert(lostAt > 0 && world.mono >= lostAt + QUIET_MS);
});

Deno.test("The backup that is meant is found, or it is said what there is", () => {
  const shelf = [500, 1000, 1500].flatMap((backup) =>
    [1, 2].map((epoch) =>
      entryOf(`backups/${backup}.${epoch}`, { ...MANIFEST, backup, cutAt: backup + 100 })
    )
  );
  const choose = (change: Partial<RestoreRequest>, known?: Known) => {
    const chosen = chooseBackup(shelf, { ...REQUEST, ...change, known }, stampOf);
    return typeof chosen === "string" ? chosen : chosen.object;
  };
  assert.equal(choose({}), "backups/1500.2");
  assert.equal(choose({ untilMs: 1599 }), "backups/1000.2");
  assert.equal(choose({ backup: 500 }), "backups/500.2");
  assert.match(choose({ backup: 501 }), /has no backup 501/);
  assert.match(choose({ untilMs: 599 }), /oldest backup is from T600/);
  assert.match(choose({ backup: 1500, untilMs: 1599 }), /^Backup 1500 is from T1600.*: omit -t$/);
  assert.match(choose({ table: "order" }), /There is no table "order".*available: orders, users/);
  // At a restore point it had another name than in the backup.
  assert.equal(choose({ table: "renamed" }, { id: 3 }), "backups/1500.2");
  assert.match(choose({ table: "orders" }, { id: 4 }), /no table "orders"/);
  assert.equal(idAboveOf(shelf), 107);
  // The leader that made the later one had a clock that was behind.
  const [users] = MANIFEST.tables.filter(({ name }) => name === "users");
  const written = [[1000, 900_000], [700, 950_000]].map(([cutAt = 0, timestampUs = 0]) => {
    const parts = users!.parts.map((part) => ({ ...part, timestampUs }));
    return entryOf(`backups/${cutAt}.1`, { ...MANIFEST, cutAt, tables: [{ ...users!, parts }] });
  });
  const newest = (isOfWrites: boolean, untilMs = 0) => {
    const wish = { ...REQUEST, table: "users", isOfWrites, untilMs };
    return (chooseBackup(written, wish, stampOf) as ShelfEntry).cutAt;
  };
  assert.deepEqual([newest(false), newest(true), newest(true, 940)], [1000, 700, 1000]);
});

Deno.test("A backup of a table without writes is older than each of them, whatever its leader's clock said", () => {
  const [users] = MANIFEST.tables.filter(({ name }) => name === "users");
  const parts = users!.parts.map((part) => ({ ...part, decree: 0 }));
  const shelf = [
    entryOf("backups/1000.1", { ...MANIFEST, cutAt: 1000, tables: [{ ...users!, parts }] }),
  ];
  const wish = { ...REQUEST, table: "users", isOfWrites: true, untilMs: 940 };
  assert.equal((chooseBackup(shelf, wish, stampOf) as ShelfEntry).cutAt, 1000);
});

Deno.test("A restore that cannot be is refused before anything is made", () => {
  const plan = (
    change: Partial<RestoreRequest>,
    hasTable = false,
    kept?: string,
    serverCount = 3,
  ) =>
    planRestore({ ...REQUEST, ...change }, 50, { object: "m", point: "", idAbove: 107 }, {
      manifest: MANIFEST,
    }, {
      cluster: "east",
      wall: 2000,
      aliveCount: 2,
      serverCount,
      hasTable: () => hasTable,
      whyKept: () => kept,
      stampOf,
    });
  assert.match(plan({}, true) as string, /Table "orders" already exists.*--replace/);
  assert.equal(plan({ replace: true }, true, "It is duplicated"), "It is duplicated");
  assert.match(plan({ target: "a b" }) as string, /Table name "a b"/);
  assert.match(plan({ table: "" }) as string, /requires a table name/);
  assert.match(plan({ work: "read" }) as string, /hash keys/);
  assert.equal((plan({}) as RestoreRecord).maxReplicaCount, 3, "a server that is down counts");
  assert.match(plan({}, false, undefined, 2), /only 2 servers.*--replica_count 2/);
  assert.equal(plan({ maxReplicaCount: 2 }, false, undefined, 2).maxReplicaCount, 2);
  assert.match(plan({ maxReplicaCount: 5 }, false, undefined, 5) as string, /only 2 of 5 servers/);
});

Deno.test("Only partitions that may hold a hash key are read, also while the table was split", () => {
  const orders = { ...MANIFEST.tables[0]!, partitionCount: 8 };
  const indexes = [...Array(16).keys()].filter((index) =>
    mayHold(orders, index, [new TextEncoder().encode("user:1")])
  );
  assert(
    indexes.length >= 1 && indexes.length <= 3 && indexes.every((i) => i % 4 === indexes[0]! % 4),
  );
  assert(mayHold(orders, 3, []) && mayHold(orders, 3, [new Uint8Array(0)]));
});

Deno.test("Rights are for those who are the same users as then, and a closed table stays closed", () => {
  const readers = "replica_access_controller.read_users";
  const grants = [{ user: "ada", createdAt: 5 }, { user: "bob", createdAt: 6 }];
  const orders = { ...table(3, "orders", { [readers]: "ada,bob", default_ttl: "5" }), grants };
  const now = new Map([["ada", 5], ["bob", 7]]);
  assert.deepEqual(
    [...restoredEnvs(orders, (user) => now.get(user))],
    [[readers, "ada"], ["default_ttl", "5"]],
  );
  assert.deepEqual([...restoredEnvs(orders, () => undefined)], [
    ["default_ttl", "5"],
    ["replica_access_controller.allowed_users", NOBODY_LISTED],
  ]);
});

Deno.test("What the archive lacks of a part is told with the restore, also by the next leader", () => {
  const world = new World({}, 9);
  world.run.record = world.stored = { ...world.stored!, at: 2000 };
  world.run.saved = world.stored;
  world.lacking.set("3.1", 1900).set("3.4", 1500);
  world.play((step) => {
    if (step === 20) world.elect();
  });
  assert.equal(infoOfRecord(world.stored!).lacksSince, 1500);
  // The backup itself has everything up to its cut.
  assert.equal(infoOfRecord({ ...world.stored!, lacksSince: 1 }).lacksSince, MANIFEST.cutAt);
  assert.equal(infoOfRecord(new World({}, 9).play()).lacksSince, 0);
});

/** A run whose first part has been reported as finished. */
function afterFirstPart(record, source, answer) {
  const run = newRun({ ...record, phase: "writing" }, source, 0, false);
  const [part] = run.parts;
  Object.assign(part, { state: "working", node: "a" });
  const progress = { rows: 0, bytesAll: 0, bytesDone: 0, lacksSince: 0 };
  onAnswer(run, part, "a", { state: "finished", ...progress, ...answer }, { mono: 0 });
  return run.record;
}

Deno.test("A restore reports when it cannot guarantee whole transactions", () => {
  const plain = new World({}, 9).stored;
  const isPartial = (record) => infoOfRecord(record).partialTransactions;
  assert.equal(isPartial(plain), false);
  assert.equal(isPartial({ ...plain, cut: "partition" }), true);

  const ends = [{ index: 1, untilUs: 8_990_500 }];
  const cut = { ends, committed: [], aborted: [], checkedFrom: 5000, isUncertain: false };
  const exact = withCut({ ...plain, cut: "partition", at: 9000 }, cut);
  assert.equal(exact.at, 8990);
  const after = (answer) => isPartial(afterFirstPart(exact, { manifest: MANIFEST }, answer));
  assert.equal(after({ undecided: 0 }), false);
  assert.equal(after({ undecided: 0, lacksSince: 6000 }), false);
  assert.equal(after({ undecided: 0, lacksSince: 4000 }), true, "it ends before what was examined");
  assert.equal(after({ undecided: 1 }), true);
  assert.equal(after({}), true, "an earlier server ignores the cut");
});

Deno.test("A restore of the newest data fails if its archive may divide a transaction", () => {
  const stateWith = (lacksSince, more) => {
    const world = new World({}, 9);
    const cut = { ends: [], committed: [], aborted: [], checkedFrom: 5000, isUncertain: false };
    const record = withCut({ ...world.stored, at: 9000, isStrict: true, ...more }, cut);
    world.run.saved = world.run.record = world.stored = record;
    world.lacking.set("3.1", lacksSince);
    const { state, detail } = world.play();
    return `${state} ${detail}`.trim();
  };
  assert.equal(stateWith(6000, { isToEnd: true }), "done");
  assert.match(stateWith(4000, { isToEnd: true }), /^failed .*--allow_inconsistent/);
  assert.equal(stateWith(4000, { isToEnd: true, isStrict: false }), "done");
  assert.match(stateWith(6000, {}), /^failed .*complete only up to/);
});

Deno.test("A restore point that has a split parent without its child is refused", () => {
  const cuts = Array.from({ length: PARTS + 1 }, (_, index) => {
    return { index, decree: 20, timestampUs: 7, count: index % PARTS === 0 ? 2 * PARTS : PARTS };
  });
  const then = { ...table(3, "orders"), cuts };
  assert.equal(pointProblem(then, MANIFEST), undefined);
  assert.match(pointProblem({ ...then, cuts: cuts.slice(0, -1) }, MANIFEST), /split/);
});

Deno.test("A restore point after a split assigns the new partitions to their ancestors' parts", () => {
  const cuts = Array.from({ length: 4 * PARTS }, (_, index) => {
    return { index, decree: 20, timestampUs: 7, count: 4 * PARTS };
  });
  const then = { ...table(3, "orders"), partitionCount: 4 * PARTS, cuts };
  assert.equal(pointProblem(then, MANIFEST), undefined);
  const source = { manifest: MANIFEST, point: { tables: [then] } };
  const record = new World({}, 9).stored;
  const { parts } = newRun(record, source, 0, false);
  assert.deepEqual(parts[1].ends.map(({ index }) => index), [6, 11, 16]);
  assert.equal(afterFirstPart(record, source, { undecided: 0 }).state, "working");
});

Deno.test("A group replaces all of its tables together, or none if one is corrupt", () => {
  for (let seed = 1; seed <= 40; seed++) {
    const names = ["orders", "users"];
    const worlds = names.map((table, i) => new World({ table, replace: true }, seed * 7919 + i));
    const tables = worlds[1].tables = worlds[0].tables.set("users", 5);
    const isCorrupt = seed % 4 === 0;
    if (isCorrupt) worlds[1].damaged.add("7.2");
    const ids = () => names.map((name) => tables.get(name));
    let oldSeenAt = 0;
    for (let i = 0; i < 5000 && worlds.some(({ stored }) => stored.phase !== "over"); i++) {
      const stage = stageOf(worlds.map(({ run }) => run), (name) => tables.has(name));
      for (const world of worlds) world.step(stage);
      const { mono } = worlds[0];
      if (ids().includes(5)) oldSeenAt = mono;
      assert(!ids().includes(200) || mono - oldSeenAt >= 3000, `seed ${seed}: a mix is visible`);
    }
    assert.deepEqual(ids(), isCorrupt ? [5, 5] : [200, 200]);
    const states = worlds.map(({ stored }) => stored.state);
    assert.deepEqual(states, isCorrupt ? ["cancelled", "failed"] : ["done", "done"]);
  }
});

Deno.test("A restore to a time leaves no table if the archive ends earlier, unless that is accepted", () => {
  for (const allowInconsistent of [false, true]) {
    const world = new World({ untilMs: 1900, exact: true, target: "copy", allowInconsistent }, 3);
    world.lacking.set("3.4", 1500);
    for (let step = 0; step < 1000 && world.stored.phase !== "over"; step++) {
      if (step === 3) world.elect();
      world.step();
    }
    const { state, detail } = world.stored;
    assert.deepEqual(
      [state, [...world.tables.keys()]],
      allowInconsistent ? ["done", ["other", "copy"]] : ["failed", ["other"]],
    );
    if (!allowInconsistent) {
      assert.match(detail, /01\.500Z.*restore_app orders -b here -t 1000 -c east -n copy/);
    }
  }
});
