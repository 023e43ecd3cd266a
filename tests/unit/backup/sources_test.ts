// Who copies a partition, and what the manifest says of it.

import assert from "node:assert/strict";
import { askSources, chooseSource, releaseSources } from "../../../src/backup/runs/copies.ts";
import { advance, manifestOf } from "../../../src/backup/runs/run.ts";
import type { BackupState } from "../../../src/backup/backup_state.ts";
import { BACKUP_DEFAULTS } from "../../../src/backup/io.ts";
import { newPart, newRun, startOver } from "../../../src/backup/runs/run_state.ts";
import type { RunRecord } from "../../../src/backup/records.ts";

const CONFIG = {
  partition: 65536,
  ballot: 1,
  primary: "a",
  secondaries: ["b", "c"],
  lastDrops: [],
  maxReplicaCount: 3,
  committedHint: 0,
  count: 0,
};

function choose(
  previousNode: string,
  { dead = "", spared = "", avoid = "", busy = "" } = {},
): string {
  const servers = {
    isAlive: (node: string) => !dead.includes(node),
    isSpared: (node: string) => spared.includes(node),
  };
  const load = new Map([...busy].map((node) => [node, 1]));
  return chooseSource(servers, CONFIG, { previousNode, avoid: [...avoid] }, load);
}

Deno.test("The source of last time, else the secondary with less to do, else the primary", () => {
  assert.equal(choose("a"), "a");
  assert.equal(choose(""), "b");
  assert.equal(choose("z", { busy: "b" }), "c");
  assert.equal(choose("b", { dead: "b" }), "c");
  assert.equal(choose("", { dead: "bc" }), "a");
  assert.equal(choose("b", { spared: "b" }), "c", "a server that is emptied has enough to do");
  assert.equal(choose("", { spared: "abc" }), "b", "better than none");
  assert.equal(choose("b", { avoid: "b" }), "c");
  assert.equal(choose("b", { avoid: "abc" }), "b", "all have failed: again");
  assert.equal(choose("", { dead: "abc" }), "");
});

const RECORD: RunRecord = {
  backup: 7,
  policy: "",
  store: "s",
  consistent: false,
  state: "running",
  phase: "finishing",
  detail: "",
  tables: [1, 2],
  nodes: [],
  sources: [],
  attempts: [],
  rounds: 0,
  cut: "all",
  cutAt: 9,
  point: "",
};

Deno.test("An answer to an earlier attempt says nothing of the next one", () => {
  const run = newRun(RECORD, 0, 0);
  const part = newPart(1, 0, 65536);
  run.parts.set(65536, part);
  const pending = new Map<number, { readonly done: (answer: unknown) => void }>();
  const state = {
    ...{ settings: BACKUP_DEFAULTS, now: { mono: 0, wall: 0 }, out: [], lastNumber: 0 },
    view: { isAlive: () => true, address: (node: string) => node },
    reign: { runs: new Map([[RECORD.backup, run]]), pending },
  } as unknown as BackupState;
  const answer = { state: "copied", detail: "", bytesAll: 1, bytesDone: 1, bytesNew: 1 };
  Object.assign(part, { node: "a", attempt: 1 });
  askSources(state, run);
  startOver(run, part);
  Object.assign(part, { node: "b", attempt: 2 });
  askSources(state, run);
  const [first, second] = [...pending.values()];
  first!.done(answer);
  assert.equal(part.state, "copying");
  second!.done(answer);
  assert.equal(part.state, "copied");
});

Deno.test("A source that does not hear that it may forget is told again after a pause", () => {
  const run = newRun(RECORD, 0, 0);
  run.kept.push({ partition: 65536, node: "a", attempt: 1 });
  const pending = new Map<number, { readonly failed: (trouble: unknown) => void }>();
  const state = {
    ...{ now: { mono: 0, wall: 0 }, out: [], lastNumber: 0 },
    view: { isAlive: () => true, address: (node: string) => node },
    reign: { runs: new Map([[RECORD.backup, run]]), pending },
  };
  const release = () => releaseSources(state as unknown as BackupState, run);
  assert.equal(release(), false);
  const [first] = pending.values();
  first!.failed({ kind: "failed", detail: "refused" });
  release();
  assert.equal(state.out.length, 1);
  state.now.mono = 10_000;
  release();
  assert.equal(state.out.length, 2);
});

Deno.test("A manifest needs every part, and tells what was dropped", () => {
  const run = newRun(RECORD, 0, 0);
  const table = { partitionCount: 1, maxReplicaCount: 3, envs: {}, cuts: [] };
  run.point = [{ ...table, id: 1, name: "one" }, { ...table, id: 2, name: "two" }];
  run.dropped.set(2, "two");
  const part = newPart(1, 0, 65536);
  run.parts.set(65536, part);
  assert.throws(() => manifestOf("c", run), /not stored/);
  Object.assign(part, { decree: 5, node: "a", bytesAll: 10, bytesNew: 3 });
  part.ref = { object: "parts/7/1.0.1", sha256: "ab", bytes: 2 };
  const { tables, dropped, bytes, cut } = manifestOf("c", run);
  assert.deepEqual(tables.map(({ name }) => name), ["one"]);
  assert.deepEqual(tables[0]!.parts, [
    { index: 0, decree: 5, object: "parts/7/1.0.1", sha256: "ab", bytes: 2, source: "a", data: 10 },
  ]);
  assert.deepEqual({ dropped, bytes, cut }, {
    dropped: ["two"],
    bytes: { all: 10, new: 3 },
    cut: "all",
  });
});

Deno.test("A backup times out after a day without progress, or after a configured time", () => {
  const HOUR = 3_600_000;
  const hoursUntilTimeout = (runMaxMs) => {
    const [run, part, pending] = [newRun(RECORD, 0, 0), newPart(1, 0, 65536), new Map()];
    run.parts.set(65536, Object.assign(part, { node: "a", attempt: 1 }));
    run.nextAt = Infinity;
    const state = {
      ...{ settings: { ...BACKUP_DEFAULTS, stallMs: Infinity, runMaxMs }, out: [], lastNumber: 0 },
      view: { isAlive: () => true, address: (node) => node },
      reign: { runs: new Map([[RECORD.backup, run]]), pending },
    };
    for (let hour = 1; hour < 100; hour++) {
      state.now = { mono: hour * HOUR, wall: 0 };
      askSources(state, run);
      [...pending.values()].at(-1).done({
        state: "working",
        bytesAll: 99,
        bytesDone: Math.min(hour, 30),
      });
      advance(state, run);
      if (run.ending?.state === "failed") return hour;
    }
  };
  assert.deepEqual([BACKUP_DEFAULTS.runMaxMs, 5 * HOUR].map(hoursUntilTimeout), [55, 6]);
});

Deno.test("A backup fails if its repository stays full, so that the sweep can run", () => {
  const endingAfter = (kind: string, attempts: number) => {
    const run = newRun(RECORD, 0, 0);
    const pending = new Map<number, { readonly failed: (trouble: unknown) => void }>();
    const state = {
      ...{ settings: BACKUP_DEFAULTS, now: { mono: 0, wall: 0 }, out: [], lastNumber: 0 },
      view: { unsteady: "" },
      reign: { removals: new Map(), pending },
    } as unknown as BackupState;
    for (let i = 0; i < attempts; i++) {
      run.nextAt = -Infinity;
      advance(state, run);
      [...pending.values()].at(-1)!.failed({ kind, detail: "No space" });
    }
    return run.ending;
  };
  assert.equal(endingAfter("full", 4), undefined);
  assert.deepEqual(endingAfter("full", 5), { state: "failed", detail: "No space" });
  assert.equal(endingAfter("unreachable", 9), undefined);
});
