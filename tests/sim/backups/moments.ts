// A table that is archived while its partitions are split, get other leaders, and lose mutations for good, and while its archive
// is switched off and on: real archivers write, and real readers restore it to moments. What comes back is exactly what was
// acknowledged before the moment, or the restore says since when it lacks something, or refuses. docs/operate/point-in-time-recovery.md, "Choosing the restore time".

import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { type Decree, formatPartition, partitionId } from "../../../src/base/ids.ts";
import {
  type BackupWish,
  chooseBackup,
  entryOf,
  type ShelfEntry,
} from "../../../src/backup/restore_plan.ts";
import { SILENT } from "../../../src/observe/logger.ts";
import type { BackupManifest, BackupPart } from "../../../src/schema/backup_records.ts";
import { decodeKey, encodeKey, ownsKey } from "../../../src/schema/key_format.ts";
import { archivedIn, type LogHold, withHold } from "../../../src/schema/log_hold.ts";
import { LOG_BEGIN, type LogBase } from "../../../src/schema/log_position.ts";
import { encodeMutation, type Mutation } from "../../../src/schema/mutation.ts";
import { encodeBody } from "../../../src/schema/mutation_body.ts";
import { CHILD_DECREE_GAP } from "../../../src/schema/partition_config.ts";
import { ARCHIVE_ENV } from "../../../src/schema/table_envs.ts";
import { encodeValue } from "../../../src/schema/value_format.ts";
import { Archiver } from "../../../roles/replica/services/backup/archiver.ts";
import type { UploadThread } from "../../../roles/replica/services/backup/uploads.ts";
import type { ReplicaDriver } from "../../../roles/replica/driver/replica_driver.ts";
import { ArchiveReader } from "../../../storage/objects/archive_reader.ts";
import { StoreProblem } from "../../../storage/objects/object_store.ts";
import { rebuildPart } from "../../../storage/objects/part_reader.ts";
import { recordText, sha256Hex } from "../../../storage/objects/record_text.ts";
import { appliedOp, applyOps } from "../../../storage/rows/apply.ts";
import { tableInfo } from "../../support/table_info.ts";
import { Chance, integerBetween } from "../chance.ts";
import { MemoryEngine } from "../memory_engine.ts";
import { SimObjectStore } from "../sim_object_store.ts";
import { Violation } from "./checks.ts";

const STEPS = 250;
const KEYS = 40;
const COUNT_MAX = 16;
const NODES = 2;

/** One partition, as its group has it. */
interface Log {
  readonly index: number;
  readonly base: LogBase;
  count: number;
  leader: number;
  ballot: number;
  /** What the leader took over. */
  taken: Decree;
  mutations: Mutation[];
  holds: readonly LogHold[];
  /** Rows as of `base`, and mutations that are in both halves. */
  readonly before: MemoryEngine;
  /** Nothing up to there can be lost any more: the partition became two. */
  kept: Decree;
}

/** A row as a client wrote it. */
interface Write {
  readonly us: number;
  readonly key: string;
  readonly value: string;
  readonly log: Log;
  readonly decree: Decree;
  lostUs: number;
  /** It was lost before it was archived: it cannot be known that it ever was. */
  isGone: boolean;
}

/** See the file comment. */
export class MomentWorld {
  /** How restores ended. */
  readonly notes = { whole: 0, short: 0, refused: 0 };
  readonly #chance: Chance;
  #wall = Date.UTC(2026, 2, 20, 12);
  readonly #store: SimObjectStore;
  readonly #archivers: Archiver[] = [];
  readonly #logs: Log[] = [];
  readonly #writes: Write[] = [];
  readonly #drivers = Array.from({ length: NODES }, () => new Map<number, ReplicaDriver>());
  readonly #backups = new Map<string, BackupManifest>();
  readonly #rows = new Map<string, MemoryEngine>();
  #isArchived = true;
  /** Since then a restore may be refused: mutations were lost, or not archived. */
  #holeUs = 0;

  constructor(seed: string) {
    this.#chance = new Chance(seed);
    const clock = { now: () => this.#wall, wait: () => Promise.resolve() };
    this.#store = new SimObjectStore(this.#chance.stream("store"), clock);
    for (let index = 0; index < 2; index++) this.#add(index, 2, LOG_BEGIN, new MemoryEngine(), 0);
    for (let node = 0; node < NODES; node++) this.#archivers.push(this.#archiver(node));
  }

  /** Lets all of it happen. @throws {Violation} */
  async run(): Promise<void> {
    const what = this.#chance.stream("what");
    await this.#backUp();
    for (let step = 0; step < STEPS; step++) {
      this.#wall += integerBetween(what, 50, 20_000);
      const dice = what.float();
      const log = this.#logs[what.below(this.#logs.length)]!;
      if (dice < 0.55) this.#write(integerBetween(what, 1, 6));
      else if (dice < 0.75) await this.#archive();
      else if (dice < 0.8) this.#lead(log, what.chance(0.3));
      else if (dice < 0.84) this.#split(log);
      else if (dice < 0.86) this.#lose(log, what.float());
      else if (dice < 0.88) this.#switch();
      else if (dice < 0.92) await this.#backUp();
      else await this.#check(what.chance(0.5) ? 0 : integerBetween(what, 1, 200_000));
    }
    for (const archiver of this.#archivers) await archiver.close();
  }

  #add(index: number, count: number, base: LogBase, before: MemoryEngine, leader: number): Log {
    const log: Log = {
      ...{ index, count, base, before, leader, ballot: 1, taken: base.decree },
      ...{ mutations: [], holds: [], kept: base.decree },
    };
    this.#logs.push(log);
    const partition = partitionId(1, index);
    this.#drivers.forEach((drivers, node) => {
      const core = {
        get status() {
          return log.leader === node ? "primary" : "secondary";
        },
        get committed() {
          return endOf(log).decree;
        },
        get holds() {
          return log.holds;
        },
        get ballot() {
          return log.ballot;
        },
        get count() {
          return log.count;
        },
        get reconcileEnd() {
          return log.taken;
        },
        readable: true,
        timestampOf: (decree: Decree) => log.mutations[decree - base.decree - 1]?.timestampUs,
      };
      const store = {
        base,
        older: { until: base },
        checkpoints: [],
        firstDecree: base.decree + 1,
        logBytes: 0,
        readMutations: (first: Decree, last: Decree) =>
          Promise.resolve(
            log.mutations.slice(first - base.decree - 1, last - base.decree).map(encodeMutation),
          ),
      };
      const deliver = ({ hold }: { hold?: LogHold }) => {
        log.holds = hold === undefined ? [] : withHold(log.holds, hold);
      };
      drivers.set(partition, { partition, core, store, deliver } as unknown as ReplicaDriver);
    });
    return log;
  }

  #archiver(node: number): Archiver {
    const run: UploadThread["program"]["run"] = async (job) => {
      if (job.kind !== "bytes") throw new Error("An archiver stores bundles only");
      await this.#store.put(job.object, job.body, sha256Hex(job.body));
      return undefined;
    };
    return new Archiver({
      ...{ logger: SILENT, node: `n${node}:1`, shard: 0, intervalMs: 1000, logBytesMax: 2 ** 30 },
      clock: { now: () => ({ mono: this.#wall, wall: this.#wall }) },
      drivers: this.#drivers[node]!,
      tableOf: () =>
        tableInfo({
          partitionCount: 2,
          envs: new Map(this.#isArchived ? [[ARCHIVE_ENV, "here"]] : []),
        }),
      uploads: { program: { run }, close: () => Promise.resolve() },
      isLeased: () => true,
    });
  }

  #write(count: number): void {
    const chance = this.#chance.stream("writes");
    for (let i = 0; i < count; i++) {
      const name = `k${chance.below(KEYS)}`;
      const key = encodeKey(utf8(name), new Uint8Array(0));
      const log = this.#logs.find(({ index, count }) => ownsKey(key, index, count))!;
      const end = endOf(log);
      const us = Math.max(end.timestampUs + 1, this.#wall * 1000);
      const value = `${this.#writes.length}`;
      const body = encodeBody([], [{ key, value: encodeValue(utf8(value), 0, us) }]);
      const decree = end.decree + 1;
      log.mutations.push({ ballot: 1, decree, lastCommitted: end.decree, timestampUs: us, body });
      this.#writes.push({ us, key: name, value, log, decree, lostUs: Infinity, isGone: false });
    }
  }

  /** Both servers. */
  async #archive(): Promise<void> {
    const all = this.#logs.map(({ index }) => partitionId(1, index));
    // As a restore: what is not whole yet is asked for again.
    for (let times = 0; times < 2; times++) {
      for (const archiver of this.#archivers) await archiver.flush(all, this.#wall);
    }
  }

  /** @param isBehind The next leader has not heard how far the archive is */
  #lead(log: Log, isBehind: boolean): void {
    log.leader = (log.leader + 1) % NODES;
    log.ballot++;
    log.taken = endOf(log).decree;
    const [hold] = log.holds;
    if (isBehind && hold !== undefined) {
      log.holds = [{ ...hold, from: Math.max(log.base.decree + 1, hold.from - 5) }];
    }
  }

  #split(log: Log): void {
    if (log.count >= COUNT_MAX) return;
    const { decree, timestampUs } = endOf(log);
    const base = { decree: decree + CHILD_DECREE_GAP, timestampUs, isFirst: true };
    const child = log.index + log.count;
    log.count *= 2;
    log.ballot++;
    log.taken = log.kept = decree;
    this.#add(child, log.count, base, rowsOf(log), log.leader);
  }

  /** An operator goes on with a copy that has less; clients write at once. */
  #lose(log: Log, share: number): void {
    const end = endOf(log).decree;
    const last = log.kept + Math.floor(share * (end - log.kept));
    if (last >= end) return;
    for (const write of this.#writes) {
      if (write.log === log && write.decree > last) {
        if (write.lostUs === Infinity) write.isGone = write.decree > archivedIn(log.holds);
        write.lostUs = Math.min(write.lostUs, this.#wall * 1000);
      }
    }
    log.mutations = log.mutations.slice(0, last - log.base.decree);
    this.#lead(log, share < 0.3);
    log.taken = last;
    this.#holeUs = this.#wall * 1000;
    // An operator needs some time.
    this.#wall += 15_000;
    while (endOf(log).decree === last) this.#write(1);
  }

  #switch(): void {
    this.#isArchived = !this.#isArchived;
  }

  async #backUp(): Promise<void> {
    const backup = this.#wall;
    const parts = await Promise.all(this.#logs.map(async (log) => {
      const { decree, timestampUs } = endOf(log);
      const part: BackupPart = {
        ...{ version: 1, requires: [], partition: formatPartition(partitionId(1, log.index)) },
        ...{ count: log.count, engine: "leveldb", lastSequence: 1, nextFile: 1, files: [] },
        ...{ tablesDecree: decree, decree, timestampUs },
      };
      const text = recordText(part);
      const object = `parts/${backup}/1.${log.index}.1`;
      await this.#store.put(object, text, sha256Hex(text));
      this.#rows.set(object, rowsOf(log));
      return { index: log.index, decree, timestampUs, object, sha256: sha256Hex(text), bytes: 1 };
    }));
    this.#backups.set(`backups/${backup}.1`, {
      ...{ version: 1, requires: [], backup, cluster: "sim", policy: "", cut: "all" },
      ...{ startedAt: backup, cutAt: backup, bytes: { all: 1, new: 1 } },
      tables: [{ id: 1, name: "t", partitionCount: 2, maxReplicaCount: 3, envs: {}, parts }],
    });
  }

  /** Restores the table as it was some time ago. */
  async #check(agoMs: number): Promise<void> {
    if (agoMs === 0) await this.#archive();
    const at = this.#wall - agoMs;
    const shelf = [...this.#backups].map(([object, manifest]) => entryOf(object, manifest));
    const wish: BackupWish = { backup: 0, untilMs: at, table: "t", store: "", isOfWrites: true };
    const chosen = chooseBackup(shelf, wish, String);
    if (typeof chosen === "string") return;
    try {
      const { rows, wholeUntil } = await this.#restore(chosen, at);
      this.#compare(rows, at, Math.max(wholeUntil, chosen.cutAt));
      const isShort = wholeUntil < at && chosen.cutAt < at;
      if (isShort && agoMs === 0 && this.#isArchived) {
        throw new Violation(
          `B3: everything is archived, and until ${wholeUntil} is told, not ${at}`,
        );
      }
      this.notes[isShort ? "short" : "whole"]++;
    } catch (error) {
      if (!(error instanceof StoreProblem)) throw error;
      if (this.#holeUs === 0) throw new Violation(`B3: nothing was lost: ${error.message}`);
      this.notes.refused++;
    }
  }

  async #restore(
    { object }: ShelfEntry,
    at: number,
  ): Promise<{ rows: Map<string, string>; wholeUntil: number }> {
    const rows = new Map<string, string>();
    let wholeUntil = Infinity;
    const archive = new ArchiveReader(this.#store);
    for (const ref of this.#backups.get(object)!.tables[0]!.parts) {
      const part = await rebuildPart({
        ...{ store: this.#store, ref, dir: "", archive, untilUs: at * 1000 },
        openTables: () => Promise.resolve(this.#rows.get(ref.object)!.survivor("process")),
      });
      wholeUntil = Math.min(wholeUntil, part.wholeUntil);
      for await (const block of part.rows(1)) {
        for (const { key, value } of block) {
          rows.set(fromUtf8(decodeKey(key)!.hashKey), fromUtf8(value));
        }
      }
      await part.close();
    }
    return { rows, wholeUntil };
  }

  /** Each row is what it was at the moment, or at one between the end of the archive and it. */
  #compare(rows: ReadonlyMap<string, string>, at: number, wholeUntil: number): void {
    const until = Math.min(at, wholeUntil);
    for (let i = 0; i < KEYS; i++) {
      const key = `k${i}`;
      const own = this.#writes.filter((write) => write.key === key && write.us <= at * 1000);
      const valueAt = (ms: number) =>
        own.findLast(({ us, lostUs }) => us <= ms * 1000 && lostUs > ms * 1000)?.value;
      const later = own.filter(({ us }) => us > until * 1000).map(({ value }) => value);
      const found = rows.get(key);
      if (found === valueAt(at) || found === valueAt(until)) continue;
      const known = own.filter(({ isGone }) => !isGone);
      if (found === known.findLast(({ lostUs }) => lostUs > at * 1000)?.value) continue;
      if (found !== undefined && until < at && later.includes(found)) continue;
      const moments = `${new Date(at).toISOString()}, whole until ${new Date(until).toISOString()}`;
      throw new Violation(`B3: as of ${moments}: ${key} is ${found}, not ${valueAt(at)}`);
    }
  }
}

/** Behind its last mutation. */
function endOf({ mutations, base }: Log): LogBase {
  return mutations.at(-1) ?? base;
}

/** Its rows as they are now. */
function rowsOf(log: Log): MemoryEngine {
  const rows = log.before.survivor("process");
  const { base, mutations } = log;
  rows.writeNow([appliedOp(base.decree, base.timestampUs)]);
  if (mutations.length > 0) rows.writeNow([...applyOps(mutations, base.decree)]);
  return rows;
}
