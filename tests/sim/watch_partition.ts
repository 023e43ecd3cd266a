// What the judge knows of one partition: stored configurations, every payload ever proposed, the one
// committed history with its contents by decree, and what clients were told.

import { equalBytes, fromUtf8 } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import type { NodeId } from "../../src/base/ids.ts";
import type { ReplicaEvent, Translation } from "../../src/replication/io.ts";
import type { WriteOp } from "../../storage/rows/write_op.ts";
import { ALL_ANSWERED } from "../../src/schema/session_lifetime.ts";
import { isRowDeleted } from "../../src/schema/result_rows.ts";
import { ingestIn } from "../../src/schema/ingest_body.ts";
import type { Mutation } from "../../src/schema/mutation.ts";
import { type BodyOp, readBody } from "../../src/schema/mutation_body.ts";
import { CHILD_DECREE_GAP } from "../../src/schema/partition_config.ts";
import type { PartitionConfig } from "../../src/schema/types.ts";
import { expireTsOf, isTombstone, userDataOf } from "../../src/schema/value_format.ts";
import { isLockRow } from "../../storage/rows/transaction_rows.ts";
import { Violation } from "./env.ts";
import { isOfPartition } from "./hashed_engine.ts";
import { keyBytes, keyText, ModelRows, rowHash } from "./model_rows.ts";
import { takenIn } from "./taken_in.ts";
import { bodyOps } from "./watched_translator.ts";
import type { WatchedReplica } from "./watched.ts";
import { payloadId } from "./watch_log.ts";
import { checkReclamation } from "./watch_reclaim.ts";
import { ownsKey } from "../../src/schema/key_format.ts";

interface Proposal {
  readonly mutation: Mutation;
  /** Ballot under which the payload was proposed first. */
  readonly firstBallot: number;
  /** What was asked for in it, in order of evaluation. */
  readonly writes: readonly TranslatedWrite[];
}

/** A write, and what became of it. */
export interface TranslatedWrite {
  readonly op: WriteOp;
  readonly translation: Translation;
  /** Its part of the mutation. */
  readonly ops: readonly BodyOp[];
}

/** A mutation that is committed, and the rows before it. */
export interface Committed {
  readonly mutation: Mutation;
  readonly ops: readonly BodyOp[];
  readonly writes: readonly TranslatedWrite[];
  readonly rows: ReadonlyMap<string, Uint8Array>;
}

interface Commit {
  readonly payload: string;
  readonly ballot: number;
}

/** See the file comment. */
export class PartitionGhost {
  readonly configs = new Map<number, PartitionConfig>();
  newestConfig: PartitionConfig | undefined;
  readonly commits = new Map<number, Commit>();
  committedMax = 0;
  /** Its only copy is gone: it must stay away until an operator decides (meta.md, "Cure"). */
  isLost = false;
  /** Largest decree any client was told is done; largest decree at which a read was served. */
  ackedMax = 0;
  servedMax = 0;
  /** Up to here the rows of some replica were ahead of what it had applied again: its images are as well. */
  engineAhead = 0;
  /**
   * Up to where each server's rows ever were. A replay that a crash ends writes a lower decree over theirs, and leaves
   * them as they are.
   */
  readonly reached = new Map<NodeId, number>();
  #newestServedBallot = 0;
  #newestCommitBallot = 0;
  readonly #payloads = new Map<string, string>();
  readonly #proposals = new Map<string, Proposal>();
  readonly #primaries = new Map<number, { node: NodeId; incarnation: number }>();
  /** Up to which decree the primary of a ballot had to commit again before it knew what was promised. */
  readonly #ends = new Map<number, number>();
  /** Timestamp of the newest committed write, microseconds. */
  #newestWriteUs = 0;
  /** Reconcile end of every ballot that became readable. */
  readonly #readable = new Map<number, number>();
  /** Shared with the partition it became two with. */
  #notDone = new Set<WriteOp>();
  #doneOps = new Set<WriteOp>();
  readonly #sequences = new Map<string, number>();
  /** Sessions that were opened here, by number. */
  readonly #opened = new Set<number>();
  /** Partitions that this one was a part of, or that were a part of it: clients carry sessions from one to the other. */
  readonly #ancestors: PartitionGhost[] = [];
  readonly #descendants: PartitionGhost[] = [];
  /** The committed history applied to an empty engine, and what it held after each decree. */
  readonly #model = new ModelRows();
  readonly #hashes = new Map<number, number>([[0, 0]]);
  /** The part of locks in these hashes. */
  readonly #lockHashes = new Map<number, number>();
  /** Rows of locks, with their hashes. */
  readonly #locks = new Map<string, number>();
  /** The own count since a split; 0 = it never became two. */
  count = 0;
  /** Its history begins behind this decree. */
  first = 0;
  readonly #versions = new Map<string, { decree: number; value: Uint8Array | undefined }[]>();
  readonly #count: (name: string) => void;
  /** Hears of every mutation, in order. */
  onCommitted: (committed: Committed) => void = () => {};

  /** What a load brings to this partition. @default its number says that */
  rowsOfLoad: ((load: number) => BodyOp[]) | undefined;

  /** Engines remember the time of their newest mutation; models of engines do not. */
  readonly #keepsTime: boolean;

  constructor(count: (name: string) => void, keepsTime = false) {
    this.#count = count;
    this.#keepsTime = keepsTime;
  }

  /**
   * Meta's store has it that the partition is two from now on: nothing that was committed may be missing in either half.
   *
   * @returns The other half.
   */
  divide(index: number, count: number): PartitionGhost {
    const child = new PartitionGhost(this.#count, this.#keepsTime);
    const first = this.committedMax + CHILD_DECREE_GAP;
    child.first =
      child.committedMax =
      child.ackedMax =
      child.servedMax =
        first;
    [child.#notDone, child.#doneOps] = [this.#notDone, this.#doneOps];
    child.#newestWriteUs = this.#newestWriteUs;
    child.#ancestors.push(this, ...this.#ancestors);
    for (const ancestor of child.#ancestors) ancestor.#descendants.push(child);
    for (const [key, decree] of this.#sequences) child.#sequences.set(key, decree);
    for (const [key, versions] of this.#versions) child.#versions.set(key, [...versions]);
    child.#keep(this.#model.rows, index + count / 2, count);
    this.#keep(this.#model.rows, index, count);
    return child;
  }

  #keep(rows: ReadonlyMap<string, Uint8Array>, index: number, count: number): void {
    const own = [...rows].filter(([key]) => ownsKey(keyBytes(key), index, count));
    this.count = count;
    this.#model.install(own);
    this.#hashes.clear();
    this.#locks.clear();
    for (const [key, value] of own) this.#noteLock(key, value);
    this.#noteHash(this.committedMax);
  }

  #noteHash(decree: number): void {
    this.#hashes.set(decree, this.#model.contentHash);
    const locks = [...this.#locks.values()];
    this.#lockHashes.set(decree, locks.reduce((all, one) => all ^ one, 0));
  }

  #noteLock(key: string, value: Uint8Array | undefined): void {
    if (!isLockRow(keyBytes(key))) return;
    if (value === undefined) this.#locks.delete(key);
    else this.#locks.set(key, rowHash(key, value));
  }

  /** Of the rows at a decree; `undefined`: that was before it became two, or is still to come. */
  hashAt(decree: number): number | undefined {
    return this.#hashes.get(decree);
  }

  /** What is committed. */
  get rows(): ReadonlyMap<string, Uint8Array> {
    return this.#model.rows;
  }

  /** Of a committed mutation, microseconds; of a partition that began behind a split, that of the parent's last one. */
  timestampAt(decree: number): number {
    const commit = this.commits.get(decree);
    if (commit !== undefined) return Number.parseInt(commit.payload);
    const [parent] = this.#ancestors;
    return parent?.timestampAt(decree - CHILD_DECREE_GAP) ?? 0;
  }

  /** Whether a replica knows of the newest split. */
  isOf({ core }: WatchedReplica): boolean {
    return this.count === 0 || core.count === this.count;
  }

  stored(config: PartitionConfig): void {
    this.configs.set(config.ballot, config);
    this.newestConfig = config;
  }

  /** S1: nothing is visible that the store has not accepted. */
  configSeen(config: PartitionConfig): void {
    const stored = this.configs.get(config.ballot);
    const same = stored !== undefined && stored.primary === config.primary &&
      stored.secondaries.length === config.secondaries.length &&
      stored.secondaries.every((node) => config.secondaries.includes(node));
    if (!same) {
      throw new Violation("S1", "A configuration is not what is stored", { stored, config });
    }
  }

  /** A mutation was appended by some replica; `fresh` are the writes translated for it in this step. */
  proposed(
    replica: WatchedReplica,
    mutation: Mutation,
    fresh: readonly TranslatedWrite[],
  ): void {
    this.payloadSeen(mutation);
    const id = proposalId(mutation);
    const known = this.#proposals.get(id);
    // Two primaries may form the same mutation on their own, with the same time when their wall clocks were set
    // back: opening a session is such a body. The later one is a new proposal, not the earlier one's ghost.
    // So may a barrier be what an earlier primary's write without effect was: it changes nothing, whichever primary formed it.
    const isOwn = this.configs.get(mutation.ballot)?.primary === replica.server.id;
    const isNew = fresh.length > 0 || (isOwn && mutation.body.length === 0);
    if (known !== undefined && !isNew) return;
    if (!isOwn) {
      throw new Violation("S6", "A replica logs what no primary proposed", {
        node: replica.server.id,
        decree: mutation.decree,
        ballot: mutation.ballot,
      });
    }
    this.#proposals.set(id, {
      mutation,
      firstBallot: mutation.ballot,
      writes: fresh,
    });
  }

  /** S6: (ballot, decree) names one payload for ever. */
  payloadSeen(mutation: Mutation): void {
    const key = `${mutation.ballot}/${mutation.decree}`;
    const payload = payloadId(mutation);
    const known = this.#payloads.get(key);
    if (known === undefined) this.#payloads.set(key, payload);
    else if (known !== payload) {
      throw new Violation("S6", "Two payloads for one ballot and decree", {
        ballot: mutation.ballot,
        decree: mutation.decree,
        known,
        payload,
      });
    }
  }

  /** S2: one primary per ballot, and never the same ballot in a second life. */
  statusSeen(replica: WatchedReplica): void {
    const { core, server } = replica;
    if (core.status !== "primary") return;
    const known = this.#primaries.get(core.ballot);
    if (known === undefined) {
      this.#primaries.set(core.ballot, { node: server.id, incarnation: server.incarnation });
    } else if (known.node !== server.id || known.incarnation !== server.incarnation) {
      throw new Violation("S2", "Two primaries in one ballot", {
        ballot: core.ballot,
        known,
        node: server.id,
        incarnation: server.incarnation,
      });
    }
    if (core.reconcileEnd !== undefined) this.#ends.set(core.ballot, core.reconcileEnd);
    if (!core.readable || this.#readable.has(core.ballot)) return;
    if (this.isLost) {
      const details = { node: server.id, ballot: core.ballot };
      throw new Violation("S7", "A partition without any copy is served again", details);
    }
    this.#readable.set(core.ballot, core.reconcileEnd ?? Infinity);
    // S7: a replica that may serve the newest ballot holds everything that was promised.
    if (core.ballot === this.newestConfig?.ballot && core.committed < this.ackedMax) {
      throw new Violation("S7", "A readable primary lacks acknowledged writes", {
        node: server.id,
        committed: core.committed,
        acked: this.ackedMax,
      });
    }
  }

  /**
   * S20: a follower's rows are complete only when they have all that its primary found after its takeover.
   *
   * @param before Up to when they were called complete before the step.
   */
  freshnessSeen({ core, server }: WatchedReplica, event: ReplicaEvent, before: number): void {
    const message = event.kind === "message" ? event.message : undefined;
    if (message?.kind !== "prepare" && message?.kind !== "groupCheck") return;
    // What was heard before, perhaps under another ballot, may have come true now.
    if (core.freshAt <= before || core.applied < message.body.committed) return;
    const end = this.#ends.get(core.ballot);
    // Not known of a primary that stopped leading in the step in which it began.
    if (end === undefined || core.applied >= end) return;
    const { ballot, applied } = core;
    const details = { node: server.id, ballot, applied, end };
    throw new Violation("S20", "A follower calls its rows complete too early", details);
  }

  /**
   * S3, S8, S9: a replica's commit point passed `decree`.
   *
   * @returns True for the first commit of the decree anywhere.
   */
  committing(replica: WatchedReplica, decree: number, own: string | undefined): boolean {
    const { ballot } = replica.core;
    const known = this.commits.get(decree);
    const details = { node: replica.server.id, decree, ballot };
    if (known !== undefined) {
      if (own !== undefined && own !== known.payload) {
        throw new Violation("S3", "Two payloads committed for one decree", {
          ...details,
          known,
          own,
        });
      }
      return false;
    }
    // By configuration, not by status: a primary may commit and step aside in one step.
    if (this.configs.get(ballot)?.primary !== replica.server.id) {
      throw new Violation("S3", "A follower commits what no primary committed", details);
    }
    if (own === undefined) {
      throw new Violation("S3", "A primary commits what its log does not hold", details);
    }
    if (decree !== this.committedMax + 1) {
      throw new Violation("S4", "Commits are not in order", { ...details, max: this.committedMax });
    }
    this.commits.set(decree, { payload: own, ballot });
    this.committedMax = decree;
    this.#newestCommitBallot = Math.max(this.#newestCommitBallot, ballot);
    this.#record(decree, own, details);
    return true;
  }

  #record(decree: number, payload: string, details: Record<string, unknown>): void {
    const proposal = this.#proposals.get(`${decree} ${payload}`);
    if (proposal === undefined) {
      throw new Violation("S6", "A commit of what was not proposed", details);
    }
    for (const [ballot, end] of this.#readable) {
      if (ballot > proposal.firstBallot && decree > end) {
        throw new Violation("S8", "A write of an earlier reign came back", {
          ...details,
          firstBallot: proposal.firstBallot,
          reign: ballot,
          end,
        });
      }
    }
    for (const { op, translation } of proposal.writes) {
      // Refused, beside others that were not.
      if (translation.error !== Err.OK) continue;
      if (this.#notDone.has(op)) {
        throw new Violation("S9", "A write reported as not done was committed", { ...details, op });
      }
      this.#doneOps.add(op);
    }
    readBody(proposal.mutation.body, {
      session: (record) => {
        const { session, sequence } = record;
        // Such a record is no write: it accompanies the deletion of an earlier write's result row.
        if (isRowDeleted(record)) return;
        if (record.answeredBelow === ALL_ANSWERED) this.#count("session.ended");
        const key = `${session}/${sequence}`;
        const earlier = this.#sequences.get(key);
        if (earlier !== undefined && sequence > 0) {
          throw new Violation("S9", "An exactly-once write was committed twice", {
            ...details,
            session,
            sequence,
            earlier,
          });
        }
        this.#sequences.set(key, decree);
        if (sequence === 0) this.#sessionOpened(decree, details);
      },
    });
    const { mutation, writes } = proposal;
    // Expiry and the exchange with other clusters rely on it. A barrier may have the time of the write before it.
    const isWrite = writes.length > 0 && mutation.body.length > 0;
    if (this.#keepsTime && isWrite && mutation.timestampUs <= this.#newestWriteUs) {
      const newest = this.#newestWriteUs;
      throw new Violation("S4", "A write is older than the one before it", { ...details, newest });
    }
    if (isWrite) this.#newestWriteUs = mutation.timestampUs;
    const ops = this.#opsOf(mutation);
    const committed = { mutation, ops, writes, rows: this.#model.rows };
    checkReclamation(committed, (name) => {
      this.#count(name);
      if (this.count > 0) this.#count("reclaim.afterSplit");
    });
    this.onCommitted(committed);
    this.#model.write(ops);
    for (const { key, value } of ops) this.#noteLock(keyText(key), value);
    this.#noteHash(decree);
    for (const { key, value } of ops) {
      const text = keyText(key);
      const versions = this.#versions.get(text) ?? [];
      // A tombstone is no row for who reads.
      versions.push({ decree, value: value && isTombstone(value) ? undefined : value });
      this.#versions.set(text, versions);
    }
  }

  /** What a mutation makes of the partition's rows. */
  #opsOf({ body, timestampUs }: Mutation): BodyOp[] {
    const ingest = ingestIn(body);
    const { rowsOfLoad } = this;
    if (ingest !== undefined && rowsOfLoad !== undefined) {
      return takenIn(this.#model, rowsOfLoad(ingest.load), ingest, timestampUs);
    }
    return bodyOps(body).filter(({ key }) => isOfPartition(key));
  }

  /** S9: a write that is repeated at a child must not meet the session of another client. */
  #sessionOpened(session: number, details: Record<string, unknown>): void {
    this.#opened.add(session);
    const others = [...this.#ancestors, ...this.#descendants];
    if (!others.some((other) => other.#opened.has(session))) return;
    const text = "Two halves of a partition opened sessions with one number";
    throw new Violation("S9", text, { ...details, session });
  }

  /** S4: applied in order, nothing but what is committed. */
  applying(replica: WatchedReplica, mutations: readonly Mutation[]): void {
    let expected = replica.core.applied + 1;
    for (const mutation of mutations) {
      const known = this.commits.get(mutation.decree);
      const details = { node: replica.server.id, decree: mutation.decree, expected };
      if (mutation.decree !== expected++) {
        throw new Violation("S4", "Applied out of order", details);
      }
      if (mutation.decree > replica.core.committed) {
        throw new Violation("S4", "Applied before it is committed", details);
      }
      if (known !== undefined && known.payload !== payloadId(mutation)) {
        throw new Violation("S4", "Applied another payload than the committed one", details);
      }
    }
  }

  /** S4: contents follow from the history. */
  appliedSeen(replica: WatchedReplica): void {
    const { applied } = replica.core;
    const { id } = replica.server;
    const reached = Math.max(this.reached.get(id) ?? 0, applied);
    this.reached.set(id, reached);
    // An engine that was ahead of its log when it was opened, or its source's, is compared once the log has caught up.
    if (applied < Math.max(replica.engineAhead, reached)) return;
    if (!this.isOf(replica)) return;
    const all = this.#hashes.get(applied);
    const locks = replica.hasForeignRows === true ? this.#lockHashes.get(applied) ?? 0 : 0;
    if (all !== undefined && (all ^ locks) >>> 0 !== replica.contentHash) {
      throw new Violation("S4", "The engine's content differs from the committed history", {
        node: replica.server.id,
        applied,
      });
    }
  }

  /** S2, S7: reads never go back, and see what was acknowledged. */
  readServed(replica: WatchedReplica, key: string, value: Uint8Array | undefined): void {
    const { core, server } = replica;
    const { applied, ballot } = core;
    const details = { node: server.id, ballot, applied };
    if (ballot < this.#newestServedBallot || ballot < this.#newestCommitBallot) {
      throw new Violation("S2", "A read was served in an old ballot", {
        ...details,
        served: this.#newestServedBallot,
        committed: this.#newestCommitBallot,
      });
    }
    if (applied < this.ackedMax || applied < this.servedMax) {
      throw new Violation("S7", "A stale read", {
        ...details,
        acked: this.ackedMax,
        served: this.servedMax,
      });
    }
    const expected = this.#versions.get(key)?.findLast((version) => version.decree <= applied);
    const stored = expected?.value && userDataOf(expected.value);
    const same = stored === undefined
      ? value === undefined
      // A row with a TTL may have expired.
      : value === undefined
      ? expireTsOf(expected!.value!) !== 0
      : equalBytes(value, stored);
    if (!same) {
      throw new Violation("S7", "A read saw another value than the history has", {
        ...details,
        key,
        value: value && fromUtf8(value),
        expected: stored && fromUtf8(stored),
      });
    }
    this.#newestServedBallot = ballot;
    this.servedMax = applied;
    this.#reads++;
    this.#count("read.served");
  }

  /** S9: what is answered as done is committed, and applied where it was answered. */
  answeredOk(replica: WatchedReplica, decree: number): void {
    if (decree > this.committedMax || decree > replica.core.applied) {
      throw new Violation("S9", "Answered before it was committed and applied", {
        node: replica.server.id,
        decree,
        committed: this.committedMax,
        applied: replica.core.applied,
      });
    }
    this.ackedMax = Math.max(this.ackedMax, decree);
    this.#count("write.done");
  }

  answeredNotDone(op: WriteOp, error: number): void {
    // Its server reads the rows that it lacks, and tries again.
    if (op.kind === "structure" && error === Err.TRY_AGAIN) return;
    this.#notDone.add(op);
    this.#count("write.refused");
    if (this.#doneOps.has(op)) {
      throw new Violation("S9", "A committed write was reported as not done", { op, error });
    }
  }

  /** From now on the partition owes a write and a read. */
  expectProgress(): void {
    this.#owed = this.ackedMax;
    this.#servedThen = this.#reads;
  }

  #owed = 0;
  #reads = 0;
  #servedThen = 0;

  /** Whether a write and a read were done since they were expected. */
  get hasProgress(): boolean {
    return this.ackedMax > this.#owed && this.#reads > this.#servedThen;
  }

  /** Rows of the committed history. */
  get contentHash(): number {
    return this.#model.contentHash;
  }
}

function proposalId(mutation: Mutation): string {
  return `${mutation.decree} ${payloadId(mutation)}`;
}
