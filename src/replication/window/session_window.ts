// Exactly once: the outcomes of recent writes of each client session, as replicated state. It changes only when a
// mutation is applied, by what the mutation says, so every replica holds the same window at the same decree;
// checkpoints and images carry it. A write that is found here is answered from here and never applied again; one whose
// outcome has been forgotten is refused as "session expired", and so is one that is not its owner's, or another
// operation than the one that had the outcome. Rules: docs/internals/replication.md, "Exactly once".

import { decode } from "../../schema/codec/codec.ts";
import {
  bytes as bytesField,
  list,
  optional,
  str,
  struct,
  u32,
  u53,
  withDefault,
} from "../../schema/codec/field.ts";
import { mayContinue } from "../../schema/access.ts";
import { type Ingested, ingestIn, NOTHING_INGESTED } from "../../schema/ingest_body.ts";
import { readBody, type SessionRecord } from "../../schema/mutation_body.ts";
import { isInRow, isRowDeleted, ROW_DELETED, type WriteId } from "../../schema/result_rows.ts";
import { ALL_ANSWERED } from "../../schema/session_lifetime.ts";
import { Packer } from "../../schema/codec/pack.ts";
import { fromUtf8 } from "../../base/bytes.ts";
import type { Decree } from "../../base/ids.ts";

/** The outcome of one write. */
export interface Outcome {
  readonly decree: Decree;
  readonly error: number;
  readonly result: Uint8Array | undefined;
  /** Of the operation (fingerprint.ts); 0 = not known. */
  readonly fingerprint: number;
}

interface Session {
  readonly id: number;
  /** Name of the user who opened it; "" = without a name. */
  readonly owner: string;
  /** Sequences below this are answered or forgotten. */
  floor: number;
  /** The last mutation that used it, or the decree of the image that it was loaded from. Not replicated. */
  usedAt: Decree;
  /** Outcomes at or above the floor, ascending by time of execution. */
  readonly outcomes: Map<number, Outcome>;
}

const imageField = struct({
  decree: u53,
  sessions: list(struct({
    session: u53,
    floor: u53,
    outcomes: list(struct({
      sequence: u53,
      decree: u53,
      error: u53,
      result: optional(bytesField),
      fingerprint: withDefault(u32, 0),
    })),
    owner: withDefault(str, ""),
  })),
  ingested: withDefault(struct({ load: u53, decree: u53 }), NOTHING_INGESTED),
  orphans: withDefault(list(struct({ session: u53, sequence: u53 })), []),
});

const packer = new Packer();

/**
 * Bytes of results remembered, equal on all replicas, because an image of the window has to fit into a message. The primary
 * stays below it by storing results in rows (result_retention.ts).
 */
export const RESULT_BYTES_MAX = 4 << 20;

/** Approximate heap memory of a session and of an outcome, without its result. */
const [SESSION_BYTES, OUTCOME_BYTES] = [300, 200];

const NO_ROWS: readonly WriteId[] = [];

function nameOf({ session, sequence }: WriteId): string {
  return `${session} ${sequence}`;
}

/** What the window knows of a write. */
export type Known =
  | { readonly kind: "new" }
  | { readonly kind: "done"; readonly outcome: Outcome }
  | { readonly kind: "expired" };

const NEW: Known = { kind: "new" };
const EXPIRED: Known = { kind: "expired" };

/** See the file comment. */
export class SessionWindow {
  /** In order of last use: the first is the first to go. */
  readonly #sessions = new Map<number, Session>();
  /** The last entry of `#sessions`, if it is known. It need not be moved to the end again. */
  #newest: Session | undefined;
  readonly #sessionsMax: number;
  readonly #resultsMax: number;
  /** The outcomes whose results are in rows, by ascending decree. */
  #rows = new Map<Outcome, WriteId>();
  /** Result rows whose outcomes have been forgotten, until a mutation deletes them. */
  readonly #orphans = new Map<string, WriteId>();
  #results = 0;
  #resultBytes = 0;
  #decree: Decree = 0;
  #ingested = NOTHING_INGESTED;

  /**
   * @param sessionsMax Sessions remembered.
   * @param resultsMax Outcomes remembered, over all sessions. Both must be equal on all replicas of a cluster.
   */
  constructor(sessionsMax: number, resultsMax: number) {
    this.#sessionsMax = sessionsMax;
    this.#resultsMax = resultsMax;
  }

  /** Decree of the last applied mutation. */
  get decree(): Decree {
    return this.#decree;
  }

  /** The last load that was taken in: none is taken in twice (§20). */
  get ingested(): Ingested {
    return this.#ingested;
  }

  /** The size of the results that are not in rows. */
  get resultBytes(): number {
    return this.#resultBytes;
  }

  /** An estimate of all the memory that the window holds. */
  get heldBytes(): number {
    return this.#resultBytes + this.#results * OUTCOME_BYTES + this.#sessions.size * SESSION_BYTES;
  }

  /** The part of {@link heldBytes} that one session holds; 0 if it is unknown. */
  bytesOf(session: number): number {
    const held = this.#sessions.get(session);
    if (held === undefined) return 0;
    let bytes = SESSION_BYTES;
    for (const { result } of held.outcomes.values()) bytes += OUTCOME_BYTES + (result?.length ?? 0);
    return bytes;
  }

  /** The sessions that no mutation after `decree` has used, least recently used first. */
  *unusedAfter(decree: Decree): Iterable<number> {
    for (const { id, usedAt } of this.#sessions.values()) {
      if (usedAt > decree) return;
      yield id;
    }
  }

  /** Whether the session exists and `user` may use it. */
  isOpenTo(session: number, user: string): boolean {
    const held = this.#sessions.get(session);
    return held !== undefined && mayContinue(held.owner, user);
  }

  /** At most `count` result rows that no retry can ask for, or that were written up to decree `expiredThrough`. */
  unneededRows(expiredThrough: Decree, count: number): readonly WriteId[] {
    if (this.#orphans.size + this.#rows.size === 0) return NO_ROWS;
    const found = this.#orphans.values().take(count).toArray();
    for (const [{ decree }, id] of this.#rows) {
      if (decree > expiredThrough || found.length === count) break;
      found.push(id);
    }
    return found;
  }

  /** What `user` hears of (session, sequence) when he asks for the operation of this fingerprint. */
  find(session: number, sequence: number, user: string, fingerprint: number): Known {
    const held = this.#sessions.get(session);
    if (held === undefined || !mayContinue(held.owner, user)) return EXPIRED;
    const outcome = held.outcomes.get(sequence);
    if (outcome === undefined) return sequence < held.floor ? EXPIRED : NEW;
    const isSame = outcome.fingerprint === fingerprint || outcome.fingerprint === 0;
    return isSame ? { kind: "done", outcome } : EXPIRED;
  }

  /** Whether the outcome of a write is here. */
  has(session: number, sequence: number): boolean {
    return this.#sessions.get(session)?.outcomes.has(sequence) === true;
  }

  /** Takes the session records of a mutation that is being applied; older ones than the image are skipped. */
  apply(decree: Decree, body: Uint8Array): void {
    if (decree <= this.#decree) return;
    this.#decree = decree;
    if (body.length === 0) return;
    if (body[0] === 0) {
      const ingest = ingestIn(body);
      if (ingest !== undefined) this.#ingested = { load: ingest.load, decree };
      return;
    }
    readBody(body, { session: (record) => this.#record(decree, record) });
  }

  #record(decree: Decree, record: SessionRecord): void {
    const session = this.#sessions.get(record.session);
    if (isRowDeleted(record)) return this.#onRowDeleted(session, record);
    if (record.sequence === 0) {
      if (session === undefined) {
        const owner = record.result === undefined ? "" : fromUtf8(record.result);
        this.#newest = { id: record.session, owner, floor: 1, usedAt: decree, outcomes: new Map() };
        this.#sessions.set(record.session, this.#newest);
      }
    } else {
      // A session evicted while its write was in flight: the write counts, but is not remembered.
      if (session === undefined) return this.#orphan(record.session, record.sequence, record);
      if (session !== this.#newest) {
        this.#sessions.delete(record.session);
        this.#sessions.set(record.session, this.#newest = session);
      }
      session.usedAt = decree;
      this.#forgetBelow(session, record.answeredBelow);
      if (record.sequence >= session.floor && !session.outcomes.has(record.sequence)) {
        // The result is a view into the mutation: copy it, the mutation will go.
        const result = record.result === undefined ? undefined : new Uint8Array(record.result);
        const { error, fingerprint } = record;
        this.#remember(session, record.sequence, { decree, error, result, fingerprint });
      } else this.#orphan(record.session, record.sequence, record);
      if (session.floor === ALL_ANSWERED) this.#remove(session);
    }
    while (this.#sessions.size > this.#sessionsMax) {
      this.#remove(this.#sessions.values().next().value!);
    }
    while (this.#results > this.#resultsMax || this.#resultBytes > RESULT_BYTES_MAX) {
      this.#evictOutcome();
    }
  }

  #onRowDeleted(session: Session | undefined, id: WriteId): void {
    this.#orphans.delete(nameOf(id));
    const outcome = session?.outcomes.get(id.sequence);
    if (outcome === undefined || !this.#rows.delete(outcome)) return;
    // The outcome stays, so that a late retry is not applied again.
    session!.outcomes.set(id.sequence, { ...outcome, ...ROW_DELETED });
  }

  /** Marks the result row of a forgotten outcome for deletion, if it has one. */
  #orphan(session: number, sequence: number, outcome: Outcome | SessionRecord): void {
    if (isInRow(outcome)) this.#orphans.set(nameOf({ session, sequence }), { session, sequence });
  }

  #remember(session: Session, sequence: number, outcome: Outcome): void {
    if (isInRow(outcome)) this.#rows.set(outcome, { session: session.id, sequence });
    session.outcomes.set(sequence, outcome);
    this.#results++;
    this.#resultBytes += outcome.result?.length ?? 0;
  }

  #forgetBelow(session: Session, floor: number): void {
    if (floor <= session.floor) return;
    for (const [sequence, outcome] of session.outcomes) {
      if (sequence >= floor) continue;
      session.outcomes.delete(sequence);
      this.#results--;
      this.#resultBytes -= outcome.result?.length ?? 0;
      if (isInRow(outcome)) this.#rows.delete(outcome);
      this.#orphan(session.id, sequence, outcome);
    }
    session.floor = floor;
  }

  #remove(session: Session): void {
    this.#forgetBelow(session, Infinity);
    this.#sessions.delete(session.id);
  }

  /** Forgets the oldest outcome of the least recently used session that has any. */
  #evictOutcome(): void {
    for (const session of this.#sessions.values()) {
      const oldest = session.outcomes.keys().next().value;
      if (oldest === undefined) continue;
      // Everything up to it becomes unknown, also what never arrived: never a second application.
      this.#forgetBelow(session, oldest + 1);
      return;
    }
  }

  /** The window as bytes, for checkpoints and images. Equal windows give equal bytes. */
  image(): Uint8Array {
    return this.#imageOf(this.#decree, this.#ingested);
  }

  /** The image as it will be when the next mutation, `decree`, has taken a load in. */
  imageAfter(decree: Decree, load: number): Uint8Array {
    return this.#imageOf(decree, { load, decree });
  }

  #imageOf(decree: Decree, ingested: Ingested): Uint8Array {
    // Straight from the maps: a full window (10,000 sessions, 30,000 outcomes) takes 0.8 ms, as objects for the
    // general codec 6.7 ms when warm and 130 ms the first time, and the event loop waits for it.
    const out = packer;
    out.begin();
    const fields = this.#orphans.size > 0 ? 4 : ingested.load !== 0 ? 3 : 2;
    out.array(fields);
    out.uint(decree);
    out.array(this.#sessions.size);
    for (const [session, { owner, floor, outcomes }] of this.#sessions) {
      out.array(4);
      out.uint(session);
      out.uint(floor);
      out.array(outcomes.size);
      for (const [sequence, { decree, error, result, fingerprint }] of outcomes) {
        out.array(5);
        out.uint(sequence);
        out.uint(decree);
        out.uint(error);
        out.bin(result);
        out.uint(fingerprint);
      }
      out.text(owner);
    }
    if (fields >= 3) {
      out.array(2);
      out.uint(ingested.load);
      out.uint(ingested.decree);
    }
    if (fields === 4) {
      out.array(this.#orphans.size);
      for (const { session, sequence } of this.#orphans.values()) {
        out.array(2);
        out.uint(session);
        out.uint(sequence);
      }
    }
    return out.end().slice();
  }

  /**
   * Replaces the window by an image; empty bytes give an empty window as of `decree`.
   *
   * @throws {Error} If the bytes are not an image.
   */
  load(image: Uint8Array, decree: Decree): void {
    this.#sessions.clear();
    this.#rows.clear();
    this.#orphans.clear();
    this.#results = 0;
    this.#resultBytes = 0;
    this.#decree = decree;
    this.#ingested = NOTHING_INGESTED;
    if (image.length === 0) return;
    const value = decode(imageField, image, "sessions");
    this.#decree = value.decree;
    this.#ingested = value.ingested;
    for (const { session, owner, floor, outcomes } of value.sessions) {
      // An earlier build has applied the end of this session.
      if (floor === ALL_ANSWERED) continue;
      const held: Session = {
        id: session,
        owner,
        floor,
        usedAt: value.decree,
        outcomes: new Map(),
      };
      for (const { sequence, result, ...rest } of outcomes) {
        this.#remember(held, sequence, { ...rest, result: result && new Uint8Array(result) });
      }
      this.#sessions.set(session, held);
    }
    this.#rows = new Map([...this.#rows].sort(([a], [b]) => a.decree - b.decree));
    for (const id of value.orphans) this.#orphans.set(nameOf(id), id);
  }
}
