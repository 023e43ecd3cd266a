// A migration from a running server, over one set of connections: snapshot, command stream, comparison, and the finish.

import { idOf, KeyFilter, type KeyName } from "./change_set.ts";
import { recordFinish, recordStart } from "./cluster_progress.ts";
import { type Difference, differences, expectedOf } from "./comparison.ts";
import { Follower } from "./follower.ts";
import { checkLibraries, moveLibraries } from "./libraries.ts";
import { RdbFile } from "./rdb_file.ts";
import { ReplicationLink } from "./replication.ts";
import type { Report } from "./report.ts";
import { compareSnapshot, loadSnapshot, noteModules, verifyChecksum } from "./snapshot.ts";
import { reshardingError } from "./slots.ts";
import type { Source } from "./source.ts";
import { Spool } from "../../process/spool.ts";
import type { Target } from "./target.ts";

/** The migration finishes when the source has had no write for this long. */
const QUIET_MS = 1000;
const IDLE_MS = 100;
const STILL_WRITING_MS = 5000;

export interface LiveOptions {
  /** A new snapshot may replace the data of another source. */
  readonly replaces: boolean;
  /** Whether the user has asked for the finish. */
  readonly shouldFinish: () => boolean;
  /** The instructions for asking. */
  readonly finishHint: string;
  /** Called when the source has been asked for a snapshot. */
  readonly onSnapshot: () => void;
}

/** Runs until the target equals a source that is no longer written to. */
export async function migrateLive(
  source: Source,
  target: Target,
  report: Report,
  options: LiveOptions,
): Promise<void> {
  // The source is spared a snapshot that could not be used.
  await checkTopology(source, target, options.replaces);
  await target.checkAll((await source.sizes()).keys(), (db) => source.hasCollections(db));
  if (target.checkpoint?.applied === undefined) {
    await checkLibraries(target, await source.libraries());
  }
  new Spool()[Symbol.dispose]();
  const { checkpoint } = target;
  const after = checkpoint?.applied &&
    { replicationId: checkpoint.origin, offset: checkpoint.applied.offset };
  using link = await ReplicationLink.open(source.endpoint, after);
  source.replicationId = link.replicationId;
  if (link.isFull) options.onSnapshot();
  const migration = new LiveMigration(source, target, link, report);
  if (link.isFull) await migration.copySnapshot(options.replaces);
  else migration.resume();
  if (source.cluster !== undefined) await recordStart(target, source.cluster);
  await migration.run(options);
  if (source.cluster !== undefined) await recordFinish(target, source.cluster, report);
}

/** Compares the source's slots and role with those in the checkpoint. @throws {Error} If the operator has to decide */
async function checkTopology(source: Source, target: Target, replaces: boolean): Promise<void> {
  const [{ checkpoint }, { isReplica, scope: { slots }, endpoint: { name } }] = [target, source];
  if (checkpoint === undefined) return;
  const isResharded = String(checkpoint.slots ?? slots) !== String(slots);
  if (isResharded && !replaces) throw reshardingError(name);
  await target.save({ ...checkpoint, slots, isReplica, ...isResharded && { applied: undefined } });
  // In a cluster the slots show that the application has followed a promotion.
  if (checkpoint.isReplica === true && !isReplica && slots === undefined && !replaces) {
    throw new Error(
      `The role of ${name} has changed from replica to primary. If the application writes to it, run the same command ` +
        "again to resume. Otherwise follow the server that the application uses",
    );
  }
}

class LiveMigration {
  readonly #source: Source;
  readonly #target: Target;
  readonly #link: ReplicationLink;
  readonly #report: Report;
  readonly #follower: Follower;
  /** Keys that changed while they were compared. They are compared again when the writers have stopped. */
  readonly #deferred = new Map<string, KeyName>();

  constructor(source: Source, target: Target, link: ReplicationLink, report: Report) {
    this.#source = source;
    this.#target = target;
    this.#link = link;
    this.#report = report;
    this.#follower = new Follower(source, target, link, report);
    report.lag = () => link.lag;
  }

  resume(): void {
    const { offset, db } = this.#target.checkpoint!.applied!;
    this.#report.note(`Resuming at replication offset ${offset}`);
    this.#follower.changes.db = db;
    for (const [what, reason] of this.#target.checkpoint!.failures ?? []) {
      this.#report.failOther(what, reason);
    }
    this.#link.follow();
  }

  async copySnapshot(replaces: boolean): Promise<void> {
    const [target, link, report, { endpoint }] = [
      this.#target,
      this.#link,
      this.#report,
      this.#source,
    ];
    const { origin = "", databases = [], libraries = [], applied } = target.checkpoint ?? {};
    // A source that has restarted may be empty, and then the target has the only copy.
    if (databases.length > 0 && origin !== link.replicationId && !replaces) {
      throw new Error(
        `The data of an unfinished migration in ${target.endpoint.name} is from another server, or the source has ` +
          "restarted. Use --replace to delete that data and start again",
      );
    }
    if (applied !== undefined) {
      report.note("The source cannot resume; is its repl-backlog-size too small?");
    }
    report.enter("download", `Receiving a snapshot from ${endpoint.name}`);
    using file = new Spool();
    await link.download(
      endpoint,
      file,
      (bytes, total) => [report.done, report.total] = [bytes, total],
    );
    link.follow();
    const rdb = new RdbFile(file, "the snapshot");
    await verifyChecksum(rdb, report);
    const { isReplica, scope: { slots } } = this.#source;
    await target.save({ origin: link.replicationId, databases, libraries, slots, isReplica });
    report.counts.copied = 0;
    report.forget();
    report.others.clear();
    report.enter("copy", `Copying the snapshot to ${target.endpoint.name}`, rdb.size);
    for (const db of databases) await target.clear(db);
    await loadSnapshot(rdb, this.#follower.writer, report, link.offset);
    noteModules(rdb, report);
    const { changes } = this.#follower;
    changes.db = rdb.streamDb;
    if (!this.#source.countsReads) return;
    // Only the keys that change after this comparison have to be read from the source, so the others keep their idle times.
    report.note("Comparing the target with the snapshot");
    await compareSnapshot(
      rdb,
      target,
      report,
      ({ db, key }) => changes.copy({ db, key: key.slice() }),
    );
    changes.sent = new KeyFilter();
  }

  async run({ shouldFinish, finishHint }: LiveOptions): Promise<void> {
    const [follower, report] = [this.#follower, this.#report];
    report.enter("follow", "Applying the writes since the snapshot");
    await moveLibraries(this.#target, await this.#source.libraries(), report);
    await this.#catchUp();
    await this.#compareAll();
    await this.#catchUp();
    const failures = report.failures === 0 ? "" : `, except for ${report.failures} not moved`;
    if (!shouldFinish()) {
      report.enter(
        "ready",
        `Ready to switch: the target matches the source${failures}. ${finishHint}`,
      );
    }
    while (!shouldFinish()) await follower.step(IDLE_MS);
    report.enter("finish", "Finishing as soon as the source has no more writes");
    await this.#finish();
  }

  async #catchUp(): Promise<void> {
    await this.#follower.advanceTo((await this.#source.check()).offset);
  }

  async #finish(): Promise<void> {
    const [{ changes }, { isReplica }] = [this.#follower, this.#source];
    // A replica reports its link as up for a minute after it was cut off, so only data from its primary proves that it is current.
    if (isReplica) {
      this.#report.note(
        "Waiting for a heartbeat from the source's primary, which sends one every 10 s by default",
      );
    }
    let [writes, quietSince, quietOffset, notedAt] = [-1, 0, 0, performance.now()];
    for (let isCompared = false;;) {
      await this.#follower.step(IDLE_MS);
      const checkedAt = performance.now();
      await this.#catchUp();
      if (changes.writes !== writes) {
        [writes, quietSince, isCompared] = [changes.writes, performance.now(), false];
        quietOffset = this.#link.offset;
        if (quietSince - notedAt < STILL_WRITING_MS) continue;
        notedAt = quietSince;
        this.#report.note("The source is still receiving writes; stop its writers");
      } else if (!isCompared) {
        await this.#follower.copyReadCounters();
        await this.#follower.retryFailed();
        const deferred = Map.groupBy(this.#deferred.values(), ({ db }) => db);
        this.#deferred.clear();
        for (const names of deferred.values()) await this.#verify(names);
        isCompared = !await this.#copyLocalWrites() && this.#deferred.size === 0;
      } else if (isReplica && this.#link.offset === quietOffset) quietSince = performance.now();
      else if (checkedAt - quietSince >= QUIET_MS) return;
    }
  }

  /** Only a comparison finds the writes that a replica has accepted itself. @returns Whether there were any */
  async #copyLocalWrites(): Promise<boolean> {
    if (!this.#source.mayHaveLocalWrites) return false;
    const { repaired } = this.#report.counts;
    await moveLibraries(this.#target, await this.#source.libraries(), this.#report);
    await this.#compareAll();
    return this.#report.counts.repaired > repaired;
  }

  async #compareAll(): Promise<void> {
    const [source, target, report] = [this.#source, this.#target, this.#report];
    const sizes = await source.sizes();
    report.counts.compared = 0;
    report.enter("compare", "Comparing both sides", [...sizes.values()].reduce((a, b) => a + b, 0));
    const changed = source.mayHaveLocalWrites ? undefined : this.#follower.changes.sent;
    for (const db of sizes.keys()) {
      for await (const keys of source.scan(db)) {
        await this.#verify(
          keys.map((key) => ({ db, key })).filter((name) => changed?.has(name) ?? true),
        );
        report.done = report.counts.compared += keys.length;
      }
    }
    for (const db of target.checkpoint!.databases) {
      for await (const keys of target.keys(db)) {
        const exist = await source.ask(db, keys.map((key) => ["EXISTS", key]));
        await this.#verify(keys.filter((_, i) => exist[i] !== 1).map((key) => ({ db, key })));
        await this.#follower.step(0);
      }
    }
  }

  /** Compares keys of one database. A key that differs is copied again, and fails if it still differs. */
  async #verify(names: readonly KeyName[]): Promise<void> {
    const report = this.#report;
    const found = await this.#compare(names);
    if (found.length === 0) return;
    for (const one of found) this.#follower.changes.copy(one);
    await this.#catchUp();
    for (const one of await this.#compare(found)) {
      this.#follower.changes.untrack(one);
      await this.#follower.writer.reject(one, one.reason);
    }
    for (const one of found.filter((one) => !report.hasFailed(one))) {
      report.counts.repaired++;
      report.warn(one, `copied again, because ${one.reason}`);
    }
  }

  /** Reads each key from the source, applies the commands up to that read, and then reads it from the target. */
  async #compare(names: readonly KeyName[]): Promise<Difference[]> {
    const [{ changes }, report] = [this.#follower, this.#report];
    const found: Difference[] = [];
    for await (const group of this.#source.dump(names.filter((name) => !report.hasFailed(name)))) {
      const expected = [];
      for (const dumped of group) expected.push(await expectedOf(dumped, report));
      // An earlier process may have replayed reads of these streams.
      for (const one of expected) {
        if (one.digest.hasGroups && !this.#link.isFull) changes.noteRead(one);
      }
      const touched = changes.touched = new Set();
      const { flushes } = changes;
      await this.#follower.advanceTo(group.at(-1)!.offset);
      changes.touched = undefined;
      for (const one of await differences(this.#target, expected, report)) {
        // A key that was copied in between may be newer than what was read.
        if (touched.has(idOf(one)) || changes.flushes !== flushes) {
          this.#deferred.set(idOf(one), { db: one.db, key: one.key.slice() });
        } else found.push(one);
      }
    }
    return found;
  }
}
