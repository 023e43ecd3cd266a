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
  /** Name of the user who opened it; "" = without a name. */
  readonly owner: string;
  /** Sequences below this are answered or forgotten. */
  floor: number;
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
});

const packer = new Packer();

/**
 * Bytes of results remembered, equal on all replicas. A conditional write may answer with a value of 1 MiB, and an
 * image of the window has to fit into a message.
 */
export const RESULT_BYTES_MAX = 4 << 20;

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
    if (record.sequence === 0) {
      if (session === undefined) {
        const owner = record.result === undefined ? "" : fromUtf8(record.result);
        this.#sessions.set(record.session, this.#newest = { owner, floor: 1, outcomes: new Map() });
      }
    } else {
      // A session evicted while its write was in flight: the write counts, but is not remembered.
      if (session === undefined) return;
      if (session !== this.#newest) {
        this.#sessions.delete(record.session);
        this.#sessions.set(record.session, this.#newest = session);
      }
      this.#forgetBelow(session, record.answeredBelow);
      if (record.sequence >= session.floor && !session.outcomes.has(record.sequence)) {
        // The result is a view into the mutation: copy it, the mutation will go.
        const result = record.result === undefined ? undefined : new Uint8Array(record.result);
        const { error, fingerprint } = record;
        this.#remember(session, record.sequence, { decree, error, result, fingerprint });
      }
    }
    while (this.#sessions.size > this.#sessionsMax) this.#evictSession();
    while (this.#results > this.#resultsMax || this.#resultBytes > RESULT_BYTES_MAX) {
      this.#evictOutcome();
    }
  }

  #remember(session: Session, sequence: number, outcome: Outcome): void {
    session.outcomes.set(sequence, outcome);
    this.#results++;
    this.#resultBytes += outcome.result?.length ?? 0;
  }

  #forgetBelow(session: Session, floor: number): void {
    if (floor <= session.floor) return;
    for (const [sequence, { result }] of session.outcomes) {
      if (sequence >= floor) continue;
      session.outcomes.delete(sequence);
      this.#results--;
      this.#resultBytes -= result?.length ?? 0;
    }
    session.floor = floor;
  }

  #evictSession(): void {
    const first = this.#sessions.entries().next().value;
    if (first === undefined) return;
    this.#forgetBelow(first[1], Infinity);
    this.#sessions.delete(first[0]);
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
    out.array(ingested.load === 0 ? 2 : 3);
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
    if (ingested.load !== 0) {
      out.array(2);
      out.uint(ingested.load);
      out.uint(ingested.decree);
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
    this.#results = 0;
    this.#resultBytes = 0;
    this.#decree = decree;
    this.#ingested = NOTHING_INGESTED;
    if (image.length === 0) return;
    const value = decode(imageField, image, "sessions");
    this.#decree = value.decree;
    this.#ingested = value.ingested;
    for (const { session, owner, floor, outcomes } of value.sessions) {
      const held: Session = { owner, floor, outcomes: new Map() };
      for (const { sequence, result, ...rest } of outcomes) {
        this.#remember(held, sequence, { ...rest, result: result && new Uint8Array(result) });
      }
      this.#sessions.set(session, held);
    }
  }
}
