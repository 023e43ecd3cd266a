// Some weeks of a cluster that makes backups: policies, operators, writes, and everything that dies, hangs or lies
// meanwhile. Then it is quiet, and everything must have come to a good end. docs/internals/testing.md, "Simulator".

import { Err } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { BACKUP_DEFAULTS, type BackupAnswer } from "../../../src/backup/io.ts";
import { backupsOf } from "../../../src/backup/shelf.ts";
import { between, Chance, integerBetween } from "../chance.ts";
import { checkMoment, Needs, uselessOf, Violation } from "./checks.ts";
import { SimArchive } from "./archive.ts";
import { SimClocks } from "./clocks.ts";
import { SimLeader, SimTree } from "./leader.ts";
import { SimObjects } from "./objects.ts";
import { SimPins } from "./pins.ts";
import { SimServers } from "./servers.ts";
import { Timeline } from "./timeline.ts";

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
/** Days with faults, and without. */
const LOUD_DAYS = 8;
const QUIET_DAYS = 6;
const RUN_MAX_MS = 6 * HOUR;

/** What a seed reached. */
export interface Outcome {
  readonly events: number;
  readonly notes: ReadonlyMap<string, number>;
}

/** See the file comment. */
export class BackupWorld {
  readonly time = new Timeline();
  readonly store: SimObjects;
  readonly servers: SimServers;
  readonly notes = new Map<string, number>();
  /** What happened, for people. */
  readonly trace: string[] = [];
  readonly #chance: Chance;
  readonly #what: Prng;
  readonly #moves: Prng;
  readonly #clocks = new SimClocks(this.time);
  readonly #tree = new SimTree();
  readonly #needs: Needs;
  readonly #archive: SimArchive;
  readonly #pins: SimPins;
  /** The window of the policy "nightly". */
  readonly #windowDays: number;
  readonly #losses: number;
  /** Clocks are right, and what is stored is listed at once. */
  readonly #isExact: boolean;
  /** Clocks step. The cluster time is then right between the steps. */
  readonly #hasSteps: boolean;
  #isQuiet = false;
  #busyUntil = 0;
  #leader: SimLeader;

  constructor(seed: string) {
    this.#chance = new Chance(seed);
    this.#what = this.#chance.stream("what");
    this.#moves = this.#chance.stream("moves");
    this.#isExact = this.#chance.stream("exact").chance(0.5);
    this.#hasSteps = !this.#isExact && this.#chance.stream("steps").chance(0.6);
    const skew = () =>
      this.#isExact || !this.#what.chance(0.3) ? 0 : between(this.#what, -5 * HOUR, 5 * HOUR);
    const skewMs = skew();
    const aheadMs = () => skewMs + this.#clocks.aheadMs.repository;
    this.store = new SimObjects(this.time, this.#chance.stream("store"), aheadMs);
    this.store.faults.failures = this.#what.chance(0.5) ? 0.03 : 0;
    this.store.faults.listLag = !this.#isExact && this.#what.chance(0.5)
      ? between(this.#what, 1000, 2 * DAY)
      : 0;
    this.#losses = this.#what.chance(0.5) ? 0.02 : 0;
    const nodes = integerBetween(this.#what, 3, 5);
    this.servers = new SimServers(this.time, this.#chance.stream("servers"), this.store, nodes);
    for (let i = integerBetween(this.#what, 1, 3); i > 0; i--) {
      this.servers.createTable(integerBetween(this.#what, 1, 4));
    }
    this.#needs = new Needs(this.store);
    this.#windowDays = integerBetween(this.#what, 1, 3);
    this.#archive = new SimArchive({
      ...{ time: this.time, store: this.store, servers: this.servers, policy: "nightly" },
      chance: this.#chance.stream("archive"),
      windowMs: this.#windowDays * DAY,
      pauseMs: 2 * HOUR,
      skewMs: !this.#isExact && this.#what.chance(0.3)
        ? Math.floor(between(this.#what, -HOUR, HOUR))
        : 0,
    });
    this.#pins = new SimPins(this.time, this.store, this.#chance.stream("pins"));
    this.store.onChange = (name, change) => this.#onStored(name, change);
    this.#leader = this.#elect();
  }

  /** Lets all of it happen. @throws {Violation} */
  run(): Outcome {
    this.#policy("nightly", 86_400, integerBetween(this.#what, 1, 3), 0, this.#windowDays * 86_400);
    this.#archive.writeOn();
    if (this.#what.chance(0.5)) {
      this.#policy("often", 4 * 3600, 2, integerBetween(this.#what, 0, 3));
    }
    if (this.#hasSteps) {
      this.#clocks.stepOn(this.#chance.stream("clocks"), (event, step) => this.#count(event, step));
    }
    this.#act();
    this.#pins.readOn();
    this.#writeOn();
    this.time.runUntil(this.time.now + LOUD_DAYS * DAY);
    this.#calm();
    this.#checkRecovery();
    this.time.runUntil(this.time.now + QUIET_DAYS / 2 * DAY);
    const useless = new Set(uselessOf(this.store));
    this.time.runUntil(this.time.now + QUIET_DAYS / 2 * DAY);
    this.#checkEnd();
    this.#archive.checkEnd();
    this.#checkShown();
    const left = uselessOf(this.store).filter((name) =>
      useless.has(name) && !this.store.isPostdated(name)
    );
    if (left.length > 0) {
      throw new Violation(`T13: ${left.length} objects are not needed: ${left[0]}`);
    }
    return { events: this.time.events, notes: this.notes };
  }

  #elect(): SimLeader {
    // Leaders are on different machines.
    const skewMs = this.#isExact || this.#hasSteps || this.#isQuiet || !this.#what.chance(0.3)
      ? 0
      : between(this.#what, -2 * HOUR, 2 * HOUR);
    return new SimLeader({
      ...{ time: this.time, tree: this.#tree, store: this.store, servers: this.servers },
      chance: this.#chance.stream("leader"),
      settings: { ...BACKUP_DEFAULTS, runMaxMs: RUN_MAX_MS, pointMs: 3 * HOUR },
      now: () => this.#clocks.now(skewMs),
      zoneMinutes: () => 60,
      losses: this.#isQuiet ? 0 : this.#losses,
      onStep: () => this.#onStep(),
      onHold: () => this.#onHold(),
      onNote: (event, details) => {
        this.#count(event, details);
        if (event === "archiveGap" && this.#isExact) {
          this.#archive.checkGap(String(details.table), Number(details.from));
        }
      },
    });
  }

  #count(event: string, details: unknown): void {
    this.notes.set(event, (this.notes.get(event) ?? 0) + 1);
    this.note(event, details);
  }

  /** Remembers what happened. */
  note(event: string, details: unknown): void {
    this.trace.push(`${new Date(this.time.now).toISOString()} ${event} ${JSON.stringify(details)}`);
  }

  #policy(
    name: string,
    intervalSeconds: number,
    keepCount: number,
    keepDaily: number,
    archiveSeconds = 0,
  ): void {
    const body = {
      ...{ name, action: "add" as const, store: "store", tables: [], addTables: [] },
      ...{ removeTables: [], intervalSeconds, startMinute: 90, keepCount, keepDaily },
      keepMonthly: undefined,
      archiveSeconds,
      verify: undefined,
    };
    // A leader that is lost meanwhile may have stored it.
    this.#leader.ask("changeBackupPolicy", body, (error, answer) => {
      if (error !== Err.OK && !String(answer).includes("exists")) {
        this.time.in(5000, () => {
          this.#policy(name, intervalSeconds, keepCount, keepDaily, archiveSeconds);
        });
      }
    });
  }

  #writeOn(): void {
    this.servers.write();
    this.time.in(600_000, () => this.#writeOn());
  }

  /** Clients write a lot around cuts, and little otherwise: the rest would only take time. */
  #onHold(): void {
    const isBegun = this.time.now < this.#busyUntil;
    this.#busyUntil = this.time.now + 1000;
    if (isBegun) return;
    this.#writeFast();
    if (this.#what.chance(0.3)) this.#archive.writeSoon();
  }

  #writeFast(): void {
    this.servers.write();
    if (this.time.now >= this.#busyUntil) return;
    this.time.in(between(this.#what, 1, 40), () => this.#writeFast());
  }

  /** One thing after the other goes wrong, or is wanted by an operator. */
  #act(): void {
    if (this.#isQuiet) return;
    const runs = [...this.#leader.core.reign?.runs.values() ?? []];
    const isBusy = runs.some(({ nextAt }) => nextAt <= this.time.now);
    this.#actions[this.#what.below(this.#actions.length)]!();
    const pause = isBusy ? between(this.#what, 50, 20_000) : between(this.#what, 60_000, 3 * HOUR);
    this.time.in(pause, () => this.#act());
  }

  readonly #actions: readonly (() => void)[] = [
    () => this.#killLeader(),
    () => this.#killServer(),
    () => this.#killServer(),
    () => {
      const all = [...this.servers.partitions.values()];
      const some = all[this.#what.below(Math.max(1, all.length))];
      if (some !== undefined) this.servers.lead(some);
      for (const partition of all.filter(() => this.#moves.chance(0.3))) {
        this.servers.move(partition, this.#moves.pick(partition.secondaries));
      }
    },
    () => {
      if (!this.#what.chance(0.2)) return;
      this.store.faults.downUntil = this.time.now + between(this.#what, 1000, 8 * HOUR);
      this.note("store is away", {});
    },
    () => {
      if ((this.#leader.core.reign?.runs.size ?? 0) > 2) return;
      const tables = [...this.servers.tables.values()].filter(() => this.#what.chance(0.6));
      this.#leader.ask("startBackup", {
        ...{ tables: tables.map(({ name }) => name), store: "store", consistent: false },
        allowInconsistent: tables.length % 2 === 0,
      });
    },
    () => {
      const [backup] = [...this.#leader.core.reign?.runs.keys() ?? []];
      if (backup !== undefined && this.#what.chance(0.3)) {
        this.#leader.ask("cancelBackup", { backup });
      }
    },
    () => this.#removeSome(),
    () => {
      if (this.#what.chance(0.3)) this.servers.createTable(integerBetween(this.#what, 1, 3));
      const tables = [...this.servers.tables.keys()];
      if (tables.length > 1 && this.#what.chance(0.3)) {
        this.note("drop", tables[0]);
        this.servers.dropTable(tables[0]!);
      }
    },
  ];

  /** Anything may happen between any two steps. */
  #onStep(): void {
    if (this.#isQuiet || !this.#what.chance(0.004)) return;
    const kind = this.#what.below(4);
    if (kind === 0) this.#killLeader();
    else if (kind < 3) this.#killServer();
    else this.store.faults.downUntil = this.time.now + between(this.#what, 100, 100_000);
  }

  #killLeader(): void {
    this.note("leader dies", {});
    this.#leader.end();
    const old = this.#leader;
    this.time.in(between(this.#what, 10, 10_000), () => {
      if (this.#leader === old) this.#leader = this.#elect();
    });
  }

  #killServer(): void {
    const alive = [...this.servers.nodes].filter(([, { alive }]) => alive).map(([node]) => node);
    if (alive.length <= 2) return;
    const node = alive[this.#what.below(alive.length)]!;
    this.note("server dies", node);
    this.servers.kill(node);
    this.time.in(
      between(this.#what, 100, 60_000),
      () => this.servers.nodes.get(node)!.alive = true,
    );
  }

  #removeSome(): void {
    const shelf = this.#leader.core.reign?.shelves.get("store");
    const all = shelf === undefined ? [] : backupsOf(shelf);
    const some = all[this.#what.below(Math.max(1, all.length))];
    if (some === undefined || !this.#what.chance(0.3)) return;
    this.note("remove", some.info.backup);
    this.#archive.unwanted(some.info.backup);
    this.#leader.ask("removeBackup", { backup: some.info.backup, store: "store" });
  }

  #calm(): void {
    this.#isQuiet = true;
    this.#archive.isQuiet = true;
    this.#pins.isQuiet = true;
    this.#clocks.calm();
    Object.assign(this.store.faults, { failures: 0, listLag: 0, downUntil: -Infinity });
    for (const node of this.servers.nodes.values()) node.alive = true;
    this.#leader.end();
    this.#leader = this.#elect();
  }

  /** Once the faults have ended, a new leader can take a snapshot of all tables. */
  #checkRecovery(): void {
    for (let attempt = 0; attempt < 3; attempt++) {
      this.time.runUntil(this.time.now + 3_600_000);
      const tables = [...this.servers.tables.values()].map(({ name }) => name);
      let backup: number | undefined;
      this.#leader.ask(
        "startBackup",
        { tables, store: "store", consistent: true },
        (error, response) => {
          if (error === Err.OK) backup = (response as BackupAnswer<"startBackup">).backup;
        },
      );
      this.time.runUntil(this.time.now + 3_600_000);
      const shelf = this.#leader.core.reign?.shelves.get("store");
      if (shelf !== undefined && backupsOf(shelf).some(({ info }) => info.backup === backup)) {
        return;
      }
    }
    throw new Violation("No consistent backup succeeds after the faults");
  }

  #onStored(name: string, change: "put" | "remove"): void {
    this.#needs.changed(name);
    this.#archive.changed(name, change);
    if (change === "remove") this.#pins.removed(name);
    if (change !== "put" || !name.startsWith("backups/")) return;
    this.note("stored", name);
    checkMoment(this.store, name, (partition) => this.servers.partitions.get(partition)?.writes);
  }

  /** Every moment that a policy shows can be restored. */
  #checkShown(): void {
    let spans = 0;
    this.#leader.ask("listBackupPolicies", { names: ["nightly"], backups: 1 }, (error, answer) => {
      if (error !== Err.OK) throw new Violation(`T10: no server tells: ${answer}`);
      const [told] = (answer as BackupAnswer<"listBackupPolicies">).policies;
      for (const { table, spans: own } of told!.moments) {
        const id = [...this.servers.tables.values()].find(({ name }) => name === table)!.tableId;
        for (const { from, until } of own) {
          spans++;
          for (let i = 0; i < 5; i++) {
            this.#archive.checkMoment(id, between(this.#what, from, until));
          }
        }
      }
    });
    this.time.runUntil(this.time.now + 600_000);
    if (spans === 0) throw new Violation("T10: nothing is shown as restorable");
    this.notes.set("spans", spans);
  }

  #checkEnd(): void {
    const reign = this.#leader.core.reign!;
    for (const { record } of reign.runs.values()) {
      if (this.time.now - record.backup > RUN_MAX_MS + 3 * HOUR) {
        throw new Violation(`B6: run ${record.backup} does not end`);
      }
    }
    const shelf = reign.shelves.get("store");
    for (const { record } of reign.policies.values()) {
      const own = shelf === undefined
        ? []
        : backupsOf(shelf).filter(({ info }) => info.policy === record.name);
      const ageMs = this.time.now - (own[0]?.info.startedAt ?? 0);
      if (ageMs > 2 * record.intervalSeconds * 1000) {
        throw new Violation(`policy ${record.name} makes no backups any more`);
      }
      const inWindow = record.archiveSeconds / record.intervalSeconds + 2;
      if (own.length > Math.max(record.keepCount + record.keepDaily, inWindow) + 1) {
        throw new Violation(`policy ${record.name} keeps ${own.length} backups`);
      }
    }
  }
}
