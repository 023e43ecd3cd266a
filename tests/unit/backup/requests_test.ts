// What operators ask of backups, against simulated servers and a store on which nothing fails by itself.

import assert from "node:assert/strict";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { partitionId } from "../../../src/base/ids.ts";
import {
  BACKUP_DEFAULTS,
  type BackupAnswer,
  type BackupBody,
  type BackupRequestName,
} from "../../../src/backup/io.ts";
import { SimArchive } from "../../sim/backups/archive.ts";
import { Needs } from "../../sim/backups/checks.ts";
import { SimLeader, SimTree } from "../../sim/backups/leader.ts";
import { SimObjects } from "../../sim/backups/objects.ts";
import { SimServers } from "../../sim/backups/servers.ts";
import { Timeline } from "../../sim/backups/timeline.ts";
import { coded } from "../../support/errors.ts";
import { seeded } from "../../support/seed.ts";

const MINUTE = 60_000;
/** Some looks of a leader that has nothing to do: here it looks every 30 s. */
const SOON = 3 * MINUTE;

/** A quiet cluster with two tables. */
class Lab {
  readonly time = new Timeline();
  readonly store: SimObjects;
  readonly servers: SimServers;
  readonly notes: string[] = [];
  readonly #tree = new SimTree();
  leader: SimLeader;
  /** By how much all clocks have stepped ahead while deletion is delayed. */
  aheadMs = 0;

  /** @param variant Selects other delays. */
  constructor(readonly variant = 0) {
    this.store = new SimObjects(this.time, seeded(`store ${variant}`));
    this.servers = new SimServers(this.time, seeded(`servers ${variant}`), this.store, 3);
    this.servers.createTable(2);
    this.servers.createTable(1);
    for (let i = 0; i < 100; i++) this.servers.write();
    this.leader = this.elect();
  }

  elect(): SimLeader {
    return this.leader = new SimLeader({
      time: this.time,
      chance: seeded(`leader ${this.variant}`),
      tree: this.#tree,
      store: this.store,
      servers: this.servers,
      settings: BACKUP_DEFAULTS,
      now: () => ({
        mono: this.time.now,
        wall: this.time.now + this.aheadMs,
        deletion: this.time.now,
      }),
      zoneMinutes: () => 0,
      losses: 0,
      onStep: () => {},
      onHold: () => {},
      onNote: (event) => this.notes.push(event),
    });
  }

  pass(ms: number): void {
    this.time.runUntil(this.time.now + ms);
  }

  /** The answer, or the error with its text. */
  ask<Name extends BackupRequestName>(name: Name, body: BackupBody<Name>): BackupAnswer<Name> {
    let found: { error: number; answer: unknown } | undefined;
    this.leader.ask(name, body, (error, answer) => found = { error, answer });
    this.pass(MINUTE);
    assert(found !== undefined, `${name} is answered`);
    if (found.error !== Err.OK) throw new StoreError(found.error, String(found.answer));
    return found.answer as BackupAnswer<Name>;
  }

  backup(tables: string[] = [], allowInconsistent = false): number {
    const request = { tables, store: "store", consistent: false, allowInconsistent };
    return this.ask("startBackup", request).backup;
  }

  list(all = false): BackupAnswer<"listBackups">["backups"] {
    return this.ask("listBackups", { store: "store", table: "", all }).backups;
  }
}

const CHANGE = {
  store: undefined,
  tables: undefined,
  addTables: [],
  removeTables: [],
  intervalSeconds: undefined,
  startMinute: undefined,
  keepCount: undefined,
  keepDaily: undefined,
  keepMonthly: undefined,
  archiveSeconds: undefined,
  verify: undefined,
};

Deno.test("A part that an earlier leader had finished is not taken for that of the next cut", () => {
  const lab = new Lab();
  lab.servers.createTable(12);
  for (let i = 0; i < 300; i++) lab.servers.write();
  const needs = new Needs(lab.store);
  lab.store.onChange = (name) => needs.changed(name);
  lab.leader.ask("startBackup", { tables: [], store: "store", consistent: false });
  const unfinished = () => {
    const run = [...lab.leader.core.reign!.runs.values()][0];
    const parts = [...run?.parts.values() ?? []];
    return run?.phase === "finishing" ? parts.filter(({ state }) => state !== "finished") : parts;
  };
  // The last two parts can finish almost together.
  for (const end = lab.time.now + 10 * MINUTE; unfinished().length !== 1;) {
    assert(lab.time.now < end, "no part was the only unfinished one");
    lab.pass([2, 3, 4].includes(unfinished().length) ? 0.05 : 1);
  }
  const { node } = unfinished()[0]!;
  lab.leader.end();
  lab.servers.kill(node);
  for (let i = 0; i < 300; i++) lab.servers.write();
  lab.elect();
  lab.pass(30 * MINUTE);
  assert.equal(lab.list().length, 1);
});

/** Backs up on four servers, and calls `meddle` with the sources that have copied until the backup has ended. */
function backUpWhile(consistent, meddle) {
  const lab = new Lab();
  lab.servers.nodes.set("s4", { alive: true, copies: new Map() });
  lab.servers.createTable(24);
  for (let i = 0; i < 3000; i++) lab.servers.write();
  lab.pass(SOON);
  lab.leader.ask("startBackup", { tables: [], store: "store", allowInconsistent: !consistent });
  const end = lab.time.now + 30 * MINUTE;
  while (!lab.notes.includes("backupDone") && !lab.notes.includes("backupFailed")) {
    assert(lab.time.now < end, "the backup does not end");
    const [run] = lab.leader.core.reign.runs.values();
    const parts = run?.phase === "copying" ? [...run.parts.values()] : [];
    const copied = parts.filter(({ state }) => state === "copied");
    const move = ({ partition, node }) =>
      lab.servers.move(lab.servers.partitions.get(partition), node);
    if (copied.length < parts.length) meddle(copied, move, lab);
    lab.pass(5);
  }
  const restarts = lab.notes.filter((event) => event === "backupSource").length;
  return { cuts: lab.list().map(({ cut }) => cut), restarts };
}

Deno.test("A backup stays consistent if the balancer moves many of its sources before the cut", () => {
  for (const consistent of [true, false]) {
    const moved = new Set();
    const result = backUpWhile(consistent, (copied, move) => {
      for (const part of copied) {
        if (moved.size < 20 && !moved.has(part)) move(part), moved.add(part);
      }
    });
    assert.deepEqual(result, { cuts: ["all"], restarts: 20 });
  }
});

Deno.test("A source that leaves and rejoins during the uploads keeps its copy", () => {
  let [away, hasReturned] = [undefined, false];
  const result = backUpWhile(true, (copied, move, lab) => {
    if (away === undefined && copied.length > 0) {
      const partition = lab.servers.partitions.get(copied[0].partition);
      away = { partition, primary: partition.primary, secondaries: partition.secondaries };
      move(copied[0]);
    } else if (copied.length > 12 && !hasReturned) {
      const { partition, ...members } = away;
      Object.assign(partition, members);
      hasReturned = true;
    }
  });
  assert.deepEqual({ ...result, hasReturned }, { cuts: ["all"], restarts: 0, hasReturned: true });
});

Deno.test("A backup ends although the balancer moves another source before every cut", () => {
  const moved = [];
  const { cuts } = backUpWhile(false, (copied, move) => {
    if (moved.length > 0 && moved.at(-1).attempt === moved.at(-1).part.attempt) return;
    const part = copied.find((one) => !moved.some(({ part }) => part === one));
    if (part === undefined) return;
    moved.push({ part, attempt: part.attempt });
    move(part);
  });
  assert.deepEqual(cuts, ["partition"]);
  assert.ok(moved.length > 10 && moved.length < 20, `${moved.length} sources were moved`);
});

Deno.test("What cannot be backed up is refused before anything begins", () => {
  const lab = new Lab();
  assert.throws(() => lab.backup(["none"]), coded("OBJECT_NOT_FOUND", '"none"'));
  const other = { tables: [], store: "east", consistent: false };
  assert.throws(() => lab.ask("startBackup", other), coded("INVALID_ARGUMENT", '"east"', "store"));
  const { stores } = lab.ask("listBackups", { store: "", table: "", all: false });
  assert.deepEqual(stores, ["store"]);
  const add = { ...CHANGE, name: "p", action: "add" as const, store: "store", tables: [] };
  const wrong: [Partial<BackupBody<"changeBackupPolicy">>, RegExp][] = [
    [{ name: "a/b" }, /Policy name/],
    [{ store: undefined }, /repository is missing/],
    [{ tables: undefined }, /Name the tables/],
    [{ tables: ["9"] }, /no table "9"/],
    [{ intervalSeconds: 60 }, /at least 300/],
    [{ startMinute: 1440 }, /not a time of day/],
    [{ action: "modify" }, /no policy "p"/],
  ];
  for (const [change, reason] of wrong) {
    assert.throws(() => lab.ask("changeBackupPolicy", { ...add, ...change }), reason);
  }
  lab.servers.storeProblem = "it is not mounted";
  assert.throws(
    () => lab.ask("changeBackupPolicy", add),
    /s\d cannot use "store": it is not mounted/,
  );
  assert.deepEqual(lab.store.names(""), []);
});

Deno.test("A backup begins although a server dies while it is asked for the store", () => {
  const lab = new Lab();
  const [dying, ...others] = [...lab.servers.nodes.keys()];
  const start = () => {
    const request = { tables: [], store: "store", consistent: false };
    const found: { error?: number; answer?: unknown } = {};
    lab.leader.ask(
      "startBackup",
      request,
      (error, answer) => Object.assign(found, { error, answer }),
    );
    return found;
  };
  const begun = start();
  lab.servers.kill(dying!);
  lab.pass(MINUTE);
  assert.equal(begun.error, Err.OK, String(begun.answer));
  const refused = start();
  for (const node of others) lab.servers.kill(node);
  lab.pass(MINUTE);
  assert.match(String(refused.answer), /did not report whether it can use "store"/);
});

Deno.test("A policy makes backups at its times, of its tables, unless it is disabled", () => {
  const lab = new Lab();
  const add = { ...CHANGE, name: "p", action: "add" as const, store: "store", tables: ["t1"] };
  lab.ask("changeBackupPolicy", { ...add, intervalSeconds: 3600, startMinute: 30, keepCount: 2 });
  assert.throws(() => lab.ask("changeBackupPolicy", add), /exists/);
  const modify = { ...CHANGE, name: "p", action: "modify" as const };
  assert.throws(
    () => lab.ask("changeBackupPolicy", { ...modify, removeTables: ["t1"] }),
    coded("INVALID_ARGUMENT"),
  );
  const { policy } = lab.ask("changeBackupPolicy", {
    ...modify,
    addTables: ["2"],
    removeTables: ["t1"],
  });
  assert.deepEqual(policy.tables, ["t2"]);
  lab.pass(5 * 60 * MINUTE);
  const made = lab.list();
  assert.deepEqual([...new Set(made.map((info) => info.tables.map(({ name }) => name).join()))], [
    "t2",
  ]);
  assert(made.length >= 2 && made.length <= 3, `${made.length} are kept`);
  assert(made.every(({ startedAt }) => new Date(startedAt).getUTCMinutes() === 30));
  const [told] = lab.ask("listBackupPolicies", { names: ["p"], backups: 5 }).policies;
  assert.equal(told!.healthy, true);
  assert.equal(told!.newestAt, made[0]!.cutAt);
  lab.ask("changeBackupPolicy", { ...CHANGE, name: "p", action: "disable" });
  lab.pass(5 * 60 * MINUTE);
  assert.equal(lab.list()[0]!.backup, made[0]!.backup);
  // What was missed meanwhile is not made up for.
  lab.ask("changeBackupPolicy", { ...CHANGE, name: "p", action: "enable" });
  assert.equal(lab.list()[0]!.backup, made[0]!.backup);
  lab.pass(60 * MINUTE);
  assert(lab.list()[0]!.backup > made[0]!.backup);
});

Deno.test("A policy makes no backup while a step of all clocks is in doubt", () => {
  const lab = new Lab();
  const add = { ...CHANGE, name: "p", action: "add" as const, store: "store", tables: [] };
  lab.ask("changeBackupPolicy", { ...add, intervalSeconds: 3600, keepCount: 10 });
  lab.pass(90 * MINUTE);
  const before = lab.list().length;
  lab.aheadMs = 365 * 24 * 60 * MINUTE;
  lab.pass(30 * MINUTE);
  assert.equal(lab.list().length, before);
  lab.aheadMs = 0;
  lab.pass(90 * MINUTE);
  assert.ok(lab.list().length > before);
});

Deno.test("A policy with an archive has the variable set on its tables, and takes it away", () => {
  const lab = new Lab();
  const archives = () =>
    [...lab.servers.tables.values()].map(({ envs }) => envs.get("backup.archive") ?? "").join();
  const add = { ...CHANGE, name: "p", action: "add" as const, store: "store", tables: ["t1"] };
  lab.servers.setEnv("t2", "backup.archive", "hand");
  const { policy } = lab.ask("changeBackupPolicy", { ...add, archiveSeconds: 86_400 });
  assert.equal(policy.archiveSeconds, 86_400);
  assert.equal(archives(), "store,hand");
  const modify = { ...CHANGE, name: "p", action: "modify" as const };
  lab.ask("changeBackupPolicy", { ...modify, keepCount: 3 });
  lab.leader.end();
  lab.elect();
  lab.pass(MINUTE);
  assert.equal(archives(), "store,hand", "also under the next leader");
  assert.equal(
    lab.ask("changeBackupPolicy", { ...modify, archiveSeconds: 0 }).policy.archiveSeconds,
    0,
  );
  assert.equal(archives(), ",hand");
  lab.ask("changeBackupPolicy", { ...modify, archiveSeconds: 7200 });
  assert.equal(archives(), "store,hand");
  lab.ask("changeBackupPolicy", { ...CHANGE, name: "p", action: "remove" });
  assert.equal(archives(), ",hand");
});

Deno.test("What a policy does not archive any more is switched off by the next leader, too", () => {
  for (const action of ["modify", "remove"] as const) {
    const lab = new Lab();
    const archived = () =>
      [...lab.servers.tables.values()].filter(({ envs }) => envs.has("backup.archive"))
        .map(({ name, envs }) => `${name} ${envs.get("backup.archive")}`).join();
    lab.servers.setEnv("t2", "backup.archive", "hand");
    const policy = { ...CHANGE, name: "p", archiveSeconds: 86_400 };
    lab.ask("changeBackupPolicy", { ...policy, action: "add", store: "store", tables: ["t1"] });
    assert.equal(archived(), "t1 store,t2 hand");
    let isAnswered = false;
    lab.leader.ask("changeBackupPolicy", { ...policy, action, archiveSeconds: 0 }, (error) => {
      assert.equal(error, Err.OK);
      isAnswered = true;
    });
    while (!isAnswered) lab.pass(1);
    lab.leader.end();
    assert.equal(archived(), "t1 store,t2 hand", "it had no time for that");
    lab.elect();
    lab.pass(MINUTE);
    assert.equal(archived(), "t2 hand", action);
    lab.servers.setEnv("t1", "backup.archive", "store");
    lab.leader.end();
    lab.elect();
    lab.pass(MINUTE);
    assert.equal(archived(), "t1 store,t2 hand", "set by hand");
  }
});

Deno.test("A dropped table that is recalled is archived only for a policy that still wants it", () => {
  for (const isWanted of [false, true]) {
    const lab = new Lab();
    const archived = () =>
      [...lab.servers.tables.values()].filter(({ envs }) => envs.has("backup.archive"))
        .map(({ name }) => name).join();
    const policy = { ...CHANGE, name: "p", archiveSeconds: 86_400 };
    lab.ask("changeBackupPolicy", { ...policy, action: "add", store: "store", tables: [] });
    assert.equal(archived(), "t1,t2");
    lab.servers.dropTable(1);
    if (!isWanted) lab.ask("changeBackupPolicy", { ...policy, action: "remove" });
    lab.leader.end();
    lab.elect();
    lab.pass(24 * 60 * MINUTE);
    assert.equal(archived(), isWanted ? "t2" : "");
    lab.servers.setEnv("t2", "backup.archive", "store");
    lab.pass(MINUTE);
    assert.equal(archived(), "t2", "set by hand, it stays");
    lab.servers.recallTable(1);
    assert.equal(archived(), "t2,t1");
    lab.pass(MINUTE);
    assert.equal(archived(), isWanted ? "t2,t1" : "t2");
  }
});

/** Gives a table another name, as `rename` does. */
function rename({ servers }: Lab, from: string, to: string): void {
  const info = [...servers.tables.values()].find(({ name }) => name === from)!;
  servers.tables.set(info.tableId, { ...info, name: to });
}

Deno.test("A policy follows the name of its table: to another one, and back to none", () => {
  const lab = new Lab();
  const add = { ...CHANGE, name: "p", action: "add" as const, store: "store", tables: ["t1"] };
  lab.ask("changeBackupPolicy", { ...add, intervalSeconds: 3600, archiveSeconds: 86_400 });
  lab.pass(10 * MINUTE);
  const archived = () =>
    [...lab.servers.tables.values()].filter(({ envs }) => envs.has("backup.archive"))
      .map(({ name }) => name).join();
  const policyTables = () =>
    lab.ask("listBackupPolicies", { names: ["p"], backups: 0 }).policies[0]!.policy.tables;
  const newestIds = () => lab.list()[0]!.tables.map(({ id }) => id);
  assert.deepEqual([archived(), newestIds()], ["t1", [1]]);
  // As `restore_app t1 --replace` ends; another leader of meta comes between the two steps.
  rename(lab, "t1", "t1__20261224T");
  lab.pass(MINUTE);
  assert.deepEqual(policyTables(), ["t1__20261224T"], "it was only renamed");
  lab.leader.end();
  lab.elect();
  lab.pass(MINUTE);
  lab.servers.createTable(2);
  rename(lab, "t3", "t1");
  lab.pass(SOON);
  assert.deepEqual([policyTables(), archived()], [["t1"], "t1"]);
  assert.deepEqual(newestIds(), [3], "the first backup comes at once");
  lab.pass(2 * 60 * MINUTE);
  assert.deepEqual(newestIds(), [3]);
  // Dropped and made anew.
  lab.servers.dropTable(3);
  lab.pass(3 * 60 * MINUTE);
  assert.deepEqual(policyTables(), ["t1"]);
  lab.servers.createTable(1);
  rename(lab, "t4", "t1");
  lab.pass(SOON);
  assert.deepEqual([newestIds(), archived()], [[4], "t1"]);
  // Renamed for good: the table stays in the policy, under its new name.
  rename(lab, "t1", "purchases");
  lab.pass(2 * 60 * MINUTE);
  lab.servers.createTable(1);
  rename(lab, "t5", "t1");
  lab.pass(60 * MINUTE);
  assert.deepEqual([policyTables(), newestIds()], [["purchases"], [4]]);
  const modify = { ...CHANGE, name: "p", action: "modify" as const };
  lab.servers.dropTable(4);
  const { policy } = lab.ask("changeBackupPolicy", {
    ...modify,
    addTables: ["t1"],
    removeTables: ["purchases"],
  });
  assert.deepEqual(policy.tables, ["t1"]);
});

Deno.test("Every new table of a policy with an archive gets a backup soon", () => {
  const lab = new Lab();
  const add = { ...CHANGE, name: "p", action: "add" as const, store: "store", tables: [] };
  lab.ask("changeBackupPolicy", { ...add, archiveSeconds: 86_400, keepCount: 2 });
  lab.pass(SOON);
  for (let i = 3; i < 8; i++) {
    lab.servers.createTable(1);
    lab.pass(SOON);
    const [newest] = lab.list();
    assert(newest!.tables.some(({ id }) => id === i), `table ${i} is in a backup`);
  }
  const made = lab.list().length;
  lab.pass(60 * MINUTE);
  assert.equal(lab.list().length, made, "and no more than that");
});

Deno.test("A policy verifies each of its backups, and says what is wrong and which table has none", () => {
  const lab = new Lab();
  const add = {
    ...CHANGE,
    name: "p",
    action: "add" as const,
    store: "store",
    tables: ["t1", "t2"],
  };
  lab.ask("changeBackupPolicy", { ...add, intervalSeconds: 3600, verify: "bytes" });
  const told = () => lab.ask("listBackupPolicies", { names: ["p"], backups: 1 }).policies[0]!;
  assert.deepEqual([told().unsaved, told().verified.backup], [["t1", "t2"], 0]);
  lab.pass(65 * MINUTE);
  const [first] = lab.list();
  assert.deepEqual(
    [told().unsaved, told().verified, told().healthy],
    [[], { backup: first!.backup, problem: "" }, true],
  );
  lab.servers.verifyProblem = "tables/00/1 is missing";
  lab.pass(60 * MINUTE);
  const [second] = lab.list();
  assert.deepEqual(told().verified, { backup: second!.backup, problem: "tables/00/1 is missing" });
  assert.equal(told().healthy, false);
  assert.equal(lab.notes.filter((note) => note === "backupVerified").length, 1);
  assert.equal(lab.notes.filter((note) => note === "backupDamaged").length, 1);
  lab.servers.verifyProblem = "";
  lab.pass(60 * MINUTE);
  assert.equal(told().healthy, true);
  lab.ask("changeBackupPolicy", { ...CHANGE, name: "p", action: "modify", verify: "no" });
  lab.servers.createTable(1);
  lab.ask("changeBackupPolicy", { ...CHANGE, name: "p", action: "modify", addTables: ["t3"] });
  assert.deepEqual(told().unsaved, ["t3"]);
});

/** A cluster in which the policy "p" archives the table "t1". */
function archivingLab(variant = 0) {
  const lab = new Lab(variant);
  const archive = new SimArchive({
    ...{
      time: lab.time,
      store: lab.store,
      servers: lab.servers,
      chance: seeded(`archive ${variant}`),
    },
    ...{ policy: "p", windowMs: 0, skewMs: 0, pauseMs: 10_000 },
  });
  lab.store.onChange = (name, change) => archive.changed(name, change);
  archive.isQuiet = true;
  archive.writeOn();
  const add = { ...CHANGE, name: "p", action: "add" as const, store: "store", tables: ["t1"] };
  lab.ask("changeBackupPolicy", { ...add, archiveSeconds: 86_400 });
  const writeFor = (minutes: number) => {
    for (let i = 0; i < minutes * 6; i++) {
      lab.servers.write();
      lab.pass(MINUTE / 6);
    }
  };
  const spans = () => {
    const asked = lab.ask("listBackupPolicies", { names: ["p"], backups: 1 });
    return asked.policies[0]!.moments[0]!.spans;
  };
  return { lab, archive, writeFor, spans };
}

Deno.test("An archived table gets restore points that the archive has passed, and a base after a hole", () => {
  const { lab, archive, writeFor, spans } = archivingLab();
  writeFor(30);
  assert.equal(lab.list().length, 1, "the first base comes at once");
  const made = archive.points;
  assert(made >= 12 && made <= 30, `${made} points in half an hour`);
  assert.equal(spans().length, 1);
  assert(lab.time.now - spans()[0]!.until < 3 * MINUTE, "it is shown up to now");
  lab.pass(60 * MINUTE);
  assert(archive.points <= made + 2, "nothing is written: no more points");
  archive.loseNext();
  writeFor(30);
  assert.equal(lab.list().length, 2, "a hole is ended by a new base");
  assert.equal(spans().length, 2);
  for (const { from, until } of spans()) {
    for (const at of [from, (from + until) / 2, until]) archive.checkMoment(1, at);
  }
  for (const { backup } of lab.list()) {
    archive.unwanted(backup);
    lab.ask("removeBackup", { backup, store: "store" });
  }
  assert.deepEqual(spans(), [], "mutations alone restore nothing");
  writeFor(30);
  assert.equal(lab.list().length, 1, "the next base comes by itself");
  assert.equal(spans().length, 1);
});

Deno.test("A restore point is listed only after it is stored, and is retried without further writes", () => {
  const { lab, writeFor, spans } = archivingLab();
  writeFor(10);
  lab.pass(10 * MINUTE);
  const run = lab.store.run.bind(lab.store);
  lab.store.run = (job, done, failed) =>
    job.op === "put" && job.name.startsWith("points/")
      ? lab.time.in(1, () => failed({ kind: "unreachable", detail: "no route" }))
      : run(job, done, failed);
  const before = spans();
  writeFor(5);
  const writtenAt = lab.time.now;
  lab.pass(30 * MINUTE);
  assert.deepEqual(spans(), before);

  lab.store.run = run;
  lab.pass(30 * MINUTE);
  const storedAt = Number(lab.store.names("points/").at(-1).split("/").at(-1));
  assert(storedAt > writtenAt);
  assert.equal(spans()[0].until, storedAt);
});

Deno.test("An older backup becomes the base of the archive when the first base is removed", () => {
  const { lab, archive, writeFor, spans } = archivingLab();
  writeFor(10);
  const [older] = lab.list();
  const newer = lab.backup(["t1"]);
  writeFor(10);
  // A leader that finds no restore point starts from the newest backup.
  lab.leader.end();
  lab.store.onChange = () => {};
  lab.store.run({ op: "remove", names: lab.store.names("points/") }, () => {}, assert.fail);
  lab.pass(MINUTE);
  lab.elect();
  writeFor(10);
  archive.unwanted(newer);
  lab.ask("removeBackup", { backup: newer, store: "store" });
  writeFor(30);
  assert.deepEqual(spans().map(({ from }) => from), [older!.cutAt]);
  assert(!lab.notes.includes("archiveGap"));
});

/** Returns false if the new leader found the older backup before its own was done, so that the gap did not end with the newer one. */
function removeBaseAfterHole(variant: number): boolean {
  const { lab, archive, writeFor, spans } = archivingLab(variant);
  writeFor(10);
  const before = lab.store.names("points/");
  archive.loseNext();
  writeFor(20);
  const [older, first] = lab.list().toSorted((a, b) => b.backup - a.backup);
  // A leader that finds no restore point after the hole ends the gap with a new backup.
  lab.leader.end();
  lab.store.onChange = () => {};
  const names = lab.store.names("points/").filter((name) => !before.includes(name));
  lab.store.run({ op: "remove", names }, () => {}, assert.fail);
  lab.pass(MINUTE);
  lab.elect();
  writeFor(10);
  const newer = lab.list().find(({ cutAt }) => cutAt === spans()[1]!.from)!;
  if (newer.cutAt === older!.cutAt) return false;
  assert(newer.cutAt > older!.cutAt);
  lab.notes.length = 0;
  lab.ask("removeBackup", { backup: newer.backup, store: "store" });
  writeFor(30);
  assert.deepEqual(spans().map(({ from }) => from), [first!.cutAt, older!.cutAt]);
  assert(lab.time.now - spans()[1]!.until < 3 * MINUTE);
  assert(!lab.notes.includes("archiveGap"));
  for (const { from, until } of spans()) {
    for (const at of [from, (from + until) / 2, until]) archive.checkMoment(1, at);
  }
  return true;
}

Deno.test("Another backup made after a hole becomes the base when the one that ended the gap is removed", () => {
  assert([...Array(30).keys()].some(removeBaseAfterHole));
});

Deno.test("A run that is cancelled, whenever that is, is no backup, and its sources forget it", () => {
  const phases = new Set<string>();
  for (let variant = 0; variant < 30 && phases.size < 3; variant++) {
    let hasStarted = false;
    for (let ms = 0; ms < 90_000; ms += Math.min(97, 1 + (ms >> 2))) {
      const lab = new Lab(variant);
      // A delayed order can arrive after its release. A real server drops that copy when the order is not repeated.
      const released = new Set<string>();
      for (const [node, { copies }] of lab.servers.nodes) {
        copies.delete = (
          key,
        ) => (released.add(`${node} ${key}`), Map.prototype.delete.call(copies, key));
      }
      lab.leader.ask("startBackup", { tables: [], store: "store", consistent: false });
      lab.pass(1 + ms);
      const [run] = [...lab.leader.core.reign!.runs.values()];
      if (run === undefined && !hasStarted) continue;
      hasStarted = true;
      if (run?.record.state !== "running") break;
      phases.add(run.phase);
      const { backup } = run.record;
      try {
        lab.ask("cancelBackup", { backup });
      } catch (error) {
        coded("INVALID_STATE")(error);
        continue;
      }
      assert.deepEqual(lab.list(), []);
      assert.deepEqual(lab.list(true).map(({ state }) => state), ["cancelled"]);
      for (const [node, { copies }] of lab.servers.nodes) {
        for (const key of copies.keys()) assert(released.has(`${node} ${key}`), key);
      }
    }
  }
  assert(phases.size >= 3, [...phases].join());
});

Deno.test("Only a backup that allows it gives each partition its own snapshot", () => {
  const lab = new Lab();
  lab.servers.holdProblem = "it is busy";
  const [loose, strict] = [lab.backup([], true), lab.backup()];
  lab.pass(2 * MINUTE);
  lab.servers.holdProblem = "";
  lab.pass(5 * MINUTE);
  const cuts = lab.list().map(({ backup, cut }) => [backup, cut]);
  assert.deepEqual(cuts, [[strict, "all"], [loose, "partition"]]);
});

Deno.test("A backup ends when the table that had no moment yet is dropped", () => {
  const lab = new Lab();
  // Its primary never holds.
  lab.servers.partitions.get(partitionId(2, 0))!.lastCut = Infinity;
  const backup = lab.backup([], true);
  lab.pass(5 * MINUTE);
  const state = () => lab.ask("backupStatus", { backup, table: "", parts: false }).info.state;
  assert.equal(state(), "running");
  lab.servers.dropTable(2);
  lab.pass(MINUTE);
  assert.equal(state(), "done");
  assert.deepEqual(lab.list().map(({ tables }) => tables.map(({ name }) => name)), [["t1"]]);
});

Deno.test("Nothing is removed while a restore reads, and a table of an old name is another one", () => {
  const lab = new Lab();
  const first = lab.backup(["t2"]);
  lab.pass(MINUTE);
  const old = lab.servers.tables.get(2)!;
  lab.servers.dropTable(2);
  lab.servers.createTable(1);
  const made = [...lab.servers.tables.values()].at(-1)!;
  lab.servers.tables.set(made.tableId, { ...made, name: old.name });
  const second = lab.backup(["t2"]);
  lab.pass(MINUTE);
  const tables = lab.list().map(({ backup, tables: [table] }) => [backup, table!.id]);
  assert.deepEqual(tables, [[second, made.tableId], [first, 2]]);
  const record = { version: 1, requires: [], until: lab.time.now + 10 * MINUTE };
  lab.store.run({ op: "put", name: "pins/1", record }, () => {}, assert.fail);
  lab.pass(MINUTE);
  const remove = () => lab.ask("removeBackup", { backup: first, store: "store" });
  assert.throws(
    remove,
    coded("INVALID_STATE", '"store"', "cancel_restore 1"),
  );
  lab.pass(10 * MINUTE);
  remove();
  assert.deepEqual(lab.list().map(({ backup }) => backup), [second]);
  assert.throws(remove, coded("OBJECT_NOT_FOUND"));
});

Deno.test("Retention waits for a restore without reporting a repository failure", () => {
  const lab = new Lab();
  const add = { ...CHANGE, name: "p", action: "add" as const, store: "store", tables: [] };
  lab.ask("changeBackupPolicy", { ...add, intervalSeconds: 3600, keepCount: 1 });
  lab.pass(90 * MINUTE);
  const record = { version: 1, requires: [], until: lab.time.now + 180 * MINUTE };
  lab.store.run({ op: "put", name: "pins/1", record }, () => {}, assert.fail);
  lab.pass(170 * MINUTE);
  assert.ok(lab.list().length >= 3);
  assert.ok(!lab.notes.includes("backupStoreFails"));
  assert.ok(lab.notes.includes("retentionDeferred"));
  lab.pass(80 * MINUTE);
  assert.equal(lab.list().length, 1);
});

Deno.test("A restore point is one moment of every partition", () => {
  const lab = new Lab();
  const { partitions } = lab.ask("makeRestorePoint", { name: "before", store: "store" });
  assert.equal(partitions, 3);
  const [name] = lab.store.names("points/");
  const day = new Date(lab.time.now).toISOString().slice(0, 10).replaceAll("-", "");
  assert.match(name!, new RegExp(`^points/${day}/\\d{13}-before$`));
  const { tables } = lab.store.peek(name!)!.record as { tables: { cuts: unknown[] }[] };
  assert.deepEqual(tables.map(({ cuts }) => cuts.length), [2, 1]);
  assert.throws(
    () => lab.ask("makeRestorePoint", { name: "a b", store: "store" }),
    coded("INVALID_ARGUMENT", '"a b"'),
  );
});

/** Splits the only partition of table 2 while a request to pause its writes is in flight. */
function splitDuringCut({ servers }: Lab, isDue = () => true): void {
  const [parent, child] = [partitionId(2, 0), partitionId(2, 1)];
  const hold = servers.hold.bind(servers);
  servers.hold = (node, request) => {
    if (isDue() && !servers.partitions.has(child)) {
      servers.holdProblem = "";
      const copy = structuredClone(servers.partitions.get(parent)!);
      servers.partitions.set(child, { ...copy, id: child });
      servers.tables.set(2, { ...servers.tables.get(2)!, partitionCount: 2 });
    }
    return { held: hold(node, request).held.map((one) => ({ ...one, count: 2 })) };
  };
}

function storedTables({ store }: Lab, prefix: string) {
  return store.peek(store.names(prefix).at(-1)).record.tables;
}

Deno.test("A restore point includes a partition that is split off while it is taken", () => {
  const lab = new Lab();
  splitDuringCut(lab);
  assert.equal(lab.ask("makeRestorePoint", { name: "split", store: "store" }).partitions, 4);
  assert.deepEqual(storedTables(lab, "points/").map(({ cuts }) => cuts.length), [2, 2]);
});

for (const snapshots of ["one snapshot", "a snapshot per partition"]) {
  Deno.test(`A backup with ${snapshots} includes a partition that is split off during the cut`, () => {
    const lab = new Lab();
    const isCommon = snapshots === "one snapshot";
    lab.servers.holdProblem = "busy";
    const runs = () => lab.leader.core.reign!.runs.values();
    splitDuringCut(lab, () => isCommon || runs().some(({ record }) => record.cut === "partition"));
    lab.backup(["t2"], !isCommon);
    lab.pass(30 * MINUTE);
    assert.deepEqual(storedTables(lab, "backups/")[0].parts.map(({ index }) => index), [0, 1]);
  });
}

Deno.test("A restored policy adopts a later table, and deletes nothing until it is enabled", () => {
  const lab = new Lab();
  const change = (action, more = {}) =>
    lab.ask("changeBackupPolicy", { ...CHANGE, name: "p", action, ...more });
  change("add", { store: "store", tables: [], intervalSeconds: 3600, keepCount: 1 });
  lab.leader.restorePolicy({ ...change("remove").policy, tables: ["t3"] });
  lab.pass(SOON);
  lab.leader.end();
  lab.elect();
  lab.servers.createTable(1);
  lab.pass(3 * 60 * MINUTE);
  assert.deepEqual(lab.list().map(({ tables }) => tables[0].name), ["t3", "t3", "t3"]);
  change("enable");
  lab.pass(70 * MINUTE);
  assert.equal(lab.list().length, 1);
});

Deno.test("A new leader takes a snapshot at once, whatever numbers the previous one has used", () => {
  const lab = new Lab();
  for (const partition of lab.servers.partitions.values()) {
    partition.lastCut = Math.floor(lab.time.now) + 365 * 24 * 60 * MINUTE;
  }
  assert.equal(lab.ask("makeRestorePoint", { name: "after", store: "store" }).partitions, 3);
});

Deno.test("Failed snapshots do not advance the numbers of cuts beyond the time", () => {
  const lab = new Lab();
  lab.servers.holdProblem = "busy";
  assert.throws(
    () => lab.ask("makeRestorePoint", { name: "void", store: "store" }),
    coded("BUSY"),
  );
  for (const { lastCut } of lab.servers.partitions.values()) assert.ok(lastCut <= lab.time.now);
});

Deno.test("A backup waits for a consistent snapshot, and fails at its timeout", () => {
  for (const starter of ["operator", "policy"]) {
    for (const [busyMinutes, expected] of [[20, "done all"], [140, "failed "]]) {
      const lab = new Lab();
      lab.servers.holdProblem = "busy";
      const policy = { ...CHANGE, name: "p", action: "add", store: "store", tables: ["t1"] };
      if (starter === "operator") lab.backup();
      else {lab.ask("changeBackupPolicy", {
          ...policy,
          intervalSeconds: 86_400,
          archiveSeconds: 86_400,
        });}
      // This leader looks only every 30 s, which can double the pauses.
      lab.pass(busyMinutes * MINUTE);
      assert.deepEqual(lab.list(), []);
      lab.servers.holdProblem = "";
      lab.pass(10 * MINUTE);
      const { state, cut, detail } = lab.list(true).at(-1);
      assert.equal(state === "done" ? `done ${cut}` : `${state} `, expected, starter);
      if (state === "failed") assert.match(detail, /^timed out: no snapshot.*--allow_inconsistent/);
    }
  }
});
