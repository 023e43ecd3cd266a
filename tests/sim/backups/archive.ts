// The archive in a simulated world of backups: servers write bundles all the time, with a hole now and then. What policies and
// the sweep remove must leave the window restorable, and what is shown as restorable must be so. docs/internals/backup-format.md, "The archive".

import { partitionId } from "../../../src/base/ids.ts";
import type {
  ArchiveIndex,
  BackupManifest,
  BackupPoint,
  PointTable,
} from "../../../src/schema/backup_records.ts";
import type { Prng } from "../../../src/base/prng.ts";
import {
  chooseBackups,
  entryOf,
  lastWriteOf,
  pointProblem,
} from "../../../src/backup/restore_plan.ts";
import { nameOf } from "../../../src/backup/points/follow.ts";
import { between } from "../chance.ts";
import { Violation } from "./checks.ts";
import type { SimObjects } from "./objects.ts";
import type { SimServers } from "./servers.ts";
import type { Timeline } from "./timeline.ts";

const DAY = 86_400_000;

interface Known {
  readonly manifest: BackupManifest;
  /** When its cut was known. */
  cutAt: number;
  /** Names of its manifests: the next leader may store one again. */
  readonly manifests: Set<string>;
  byOperator: boolean;
}

/** What it works with. */
export interface SimArchiveOptions {
  readonly time: Timeline;
  readonly store: SimObjects;
  readonly servers: SimServers;
  readonly chance: Prng;
  readonly policy: string;
  readonly windowMs: number;
  /** How wrong the clock is by which a server names its bundles. */
  readonly skewMs: number;
  /** From one bundle to the next. */
  readonly pauseMs: number;
}

/** See the file comment. */
export class SimArchive {
  readonly #options: SimArchiveOptions;
  /** When each bundle was stored, by the true time. */
  readonly #storedAt = new Map<string, number>();
  readonly #cuts = new Map<number, number>();
  readonly #backups = new Map<number, Known>();
  readonly #archived = new Map<number, number>();
  /** Restore points that were made. */
  points = 0;
  isQuiet = false;
  #isLosing = false;

  constructor(options: SimArchiveOptions) {
    this.#options = options;
  }

  /** Bundles come from now on. */
  writeOn(): void {
    const { time, pauseMs } = this.#options;
    this.#write();
    time.in(pauseMs, () => this.writeOn());
  }

  /** One bundle more, as some are stored while a backup is between its cut and its manifest. */
  writeSoon(): void {
    const { time, chance } = this.#options;
    time.in(between(chance, 100, 20_000), () => this.#write());
  }

  #write(): void {
    const { time, store, skewMs } = this.#options;
    const at = time.now + skewMs;
    const { index, reached } = this.#collect();
    const [day = "", clock = ""] = new Date(at).toISOString().split("T");
    const name = `log/${day.replaceAll("-", "")}/${clock.slice(0, 2)}/${at}-s1-0`;
    store.run({ op: "put", name, record: index }, () => {
      for (const [id, decree] of reached) {
        this.#archived.set(id, Math.max(decree, this.#archived.get(id) ?? 0));
      }
    }, () => {});
  }

  #collect(): { index: ArchiveIndex; reached: Map<number, number> } {
    const { servers, chance } = this.#options;
    const reached = new Map<number, number>();
    const sections: ArchiveIndex["sections"][number][] = [];
    const holes: ArchiveIndex["holes"][number][] = [];
    for (const { tableId, envs } of servers.tables.values()) {
      if (!envs.has("backup.archive")) continue;
      for (let index = 0; index < 65536; index++) {
        const id = partitionId(tableId, index);
        const times = servers.partitions.get(id)?.times;
        if (times === undefined) break;
        const last = times.length;
        let first = (this.#archived.get(id) ?? 0) + 1;
        if (last < first) continue;
        const partition = nameOf(tableId, index);
        if (this.#isLosing || (!this.isQuiet && chance.chance(0.01))) {
          this.#isLosing = false;
          const lost = first + chance.below(last - first + 1);
          holes.push({ partition, first, last: lost });
          first = lost + 1;
        }
        const [afterUs = 0, firstUs = 0, lastUs = 0] = [first - 2, first - 1, last - 1]
          .map((at) => times[at] ?? 0);
        const rest = { firstUs, lastUs, afterUs, offset: 0, bytes: 0, sha256: "" };
        if (first <= last) sections.push({ partition, first, last, ...rest });
        reached.set(id, last);
      }
    }
    return { index: { version: 1, requires: [], sections, holes }, reached };
  }

  /** The next bundle that would have something has a hole. */
  loseNext(): void {
    this.#isLosing = true;
  }

  /** An operator does not want a backup any more, also if it is needed. */
  unwanted(backup: number): void {
    const known = this.#backups.get(backup);
    if (known !== undefined) known.byOperator = true;
  }

  /** Something came or went. @throws {Violation} */
  changed(name: string, change: "put" | "remove"): void {
    const { time, store } = this.#options;
    if (name.startsWith("log/")) {
      if (change === "put") this.#storedAt.set(name, time.now);
      else this.#checkBundle(name);
    }
    const cut = /^parts\/(\d+)\/cut\./.exec(name);
    if (cut !== null && change === "put") this.#cuts.set(Number(cut[1]), time.now);
    if (name.startsWith("backups/")) this.#onManifest(name, change);
    if (name.startsWith("points/") && change === "put") {
      this.points++;
      const { at, tables } = store.peek(name)!.record as BackupPoint;
      if (at > time.now + DAY) throw new Violation(`T11: ${name} is dated in the future`);
      const all = [...this.#backups.values()].map(({ manifest }) => manifest);
      for (const table of tables) this.#checkReached(name, at, table, all);
    }
  }

  /** Nothing stays for ever. @throws {Violation} */
  checkEnd(): void {
    const { time, store, windowMs } = this.#options;
    const oldest = Math.min(
      ...store.names("log/").filter((name) => !store.isPostdated(name)).map((name) =>
        this.#storedAt.get(name) ?? Infinity
      ),
    );
    if (time.now - oldest > windowMs + 7 * DAY) {
      const days = Math.floor((time.now - oldest) / DAY);
      throw new Violation(`T13: bundles stay for ${days} days, though they are not needed`);
    }
  }

  /** A moment that is shown as restorable is. @throws {Violation} */
  checkMoment(table: number, moment: number): void {
    const { store } = this.#options;
    const manifests = store.names("backups/")
      .map((name) => store.peek(name)!.record as BackupManifest)
      .filter(({ tables }) => tables.some(({ id }) => id === table));
    const bases = manifests.map(({ cutAt }) => cutAt).filter((at) => at <= moment);
    const what = `${new Date(moment).toISOString()} of table ${table}`;
    if (bases.length === 0) throw new Violation(`T11: ${what} has no backup`);
    const points = store.names("points/").map((name) => store.peek(name)!.record as BackupPoint)
      .filter(({ at }) => at <= moment && at > Math.max(...bases))
      .sort((a, b) => b.at - a.at);
    for (const { at, tables } of points) {
      const then = tables.find(({ id }) => id === table);
      if (then !== undefined) return this.#checkReached(what, at, then, manifests);
    }
  }

  /** Meta says that a table cannot be restored after a moment. @throws {Violation} If everything is there */
  checkGap(table: string, from: number): void {
    const { store, servers } = this.#options;
    const info = [...servers.tables.values()].find(({ name }) => name === table);
    const bases = [...this.#backups.values()].filter(({ manifest, manifests }) =>
      manifests.size > 0 && manifest.cutAt <= from &&
      manifest.tables.some(({ id }) => id === info?.tableId)
    );
    const newest = bases.sort((a, b) => a.manifest.cutAt - b.manifest.cutAt).at(-1)?.manifest;
    if (info === undefined || newest === undefined) return;
    const indexes = store.names("log/").map((name) => store.peek(name)!.record as ArchiveIndex);
    const { parts } = newest.tables.find(({ id }) => id === info.tableId)!;
    const isWhole = parts.every(({ index, decree }) => {
      const name = nameOf(info.tableId, index);
      // A bundle that arrives late may have what another one calls lost.
      const isLost = indexes.some(({ holes }) =>
        holes.some(({ partition, last }) => partition === name && last > decree)
      );
      if (isLost) return false;
      const own = indexes.flatMap(({ sections }) => sections)
        .filter(({ partition }) => partition === name).sort((a, b) => a.first - b.first);
      let next = decree + 1;
      for (const { first, last } of own) {
        if (first > next) return false;
        next = Math.max(next, last + 1);
      }
      return true;
    });
    if (isWhole) throw new Violation(`T14: a gap is told of ${table}, whose archive is whole`);
  }

  /** The newest backup that is old enough, and the archive since, bring a table to a point. */
  #checkReached(
    who: string,
    pointAt: number,
    then: PointTable,
    manifests: readonly BackupManifest[],
  ): void {
    const { id, cuts } = then;
    const byObject = new Map(manifests.map((manifest, i) => [`backups/${i}.0`, manifest]));
    const shelf = [...byObject].map(([object, manifest]) => entryOf(object, manifest));
    const wish = { backup: 0, table: "", store: "", known: { id }, isOfWrites: true };
    const untilMs = lastWriteOf(then, pointAt);
    const chosen = chooseBackups(shelf, { ...wish, untilMs }, String);
    const reached = typeof chosen === "string" ? [] : chosen
      .map(({ object }) => byObject.get(object)!)
      .filter((manifest) => pointProblem(then, manifest) === undefined);
    const base = reached[0]?.tables.find((table) => table.id === id);
    if (base === undefined) throw new Violation(`T11: ${who} has no base for table ${id}`);
    const { store } = this.#options;
    const indexes = store.names("log/").map((name) => store.peek(name)!.record as ArchiveIndex);
    for (const { index, decree } of cuts) {
      const name = nameOf(id, index);
      const sections = indexes.flatMap((one) => one.sections)
        .filter(({ partition }) => partition === name);
      let next = base.parts[index]!.decree + 1;
      while (next <= decree) {
        const found = sections.find(({ first, last }) => first <= next && next <= last);
        if (found === undefined) throw new Violation(`T11: ${who} lacks ${next} of ${name}`);
        next = found.last + 1;
      }
    }
  }

  #onManifest(name: string, change: "put" | "remove"): void {
    const backup = Number(name.split(/[/.]/)[1]);
    const known = this.#backups.get(backup);
    if (change === "remove") {
      if (known?.manifests.delete(name) && known.manifests.size === 0) {
        this.#checkBackup(backup, known);
      }
      return;
    }
    const manifest = this.#options.store.peek(name)!.record as BackupManifest;
    const cutAt = this.#cuts.get(backup)!;
    const manifests = new Set(known?.manifests).add(name);
    this.#backups.set(backup, { manifest, cutAt, byOperator: false, manifests });
  }

  #own(): Known[] {
    return [...this.#backups.values()]
      .filter(({ manifest }) => manifest.policy === this.#options.policy);
  }

  /** Whatever a policy removes, there is a newer base from before the window. */
  #checkBackup(backup: number, gone: Known): void {
    const { time, policy, windowMs } = this.#options;
    if (gone.byOperator || gone.manifest.policy !== policy) return;
    const start = time.now - windowMs;
    if (this.#own().some(({ cutAt }) => cutAt > gone.cutAt && cutAt <= start)) return;
    throw new Violation(`B7: the window needs backup ${backup}, which a policy removed`);
  }

  #checkBundle(name: string): void {
    const start = this.#options.time.now - this.#options.windowMs;
    const cuts = this.#own().filter(({ manifests }) => manifests.size > 0)
      .map(({ cutAt }) => cutAt).sort((a, b) => a - b);
    const base = cuts.findLast((cutAt) => cutAt <= start) ?? cuts[0] ?? 0;
    if (this.#storedAt.get(name)! < base) return;
    throw new Violation(`B7: the window needs ${name}, which the sweep removed`);
  }
}
