// The client's side of a commit as a pure state machine. The outcome itself is stored by the coordinator partition, which is that
// of the first part. Invariants: a two-phase commit is sent only when every participant is locked; locks are released only when
// the transaction can no longer commit; a commit without a response has an unknown outcome, and resolver.ts finishes it.
// docs/internals/transactions.md.
//
//   one-phase, parallel:  reserving ---------------------------------------> approving -> committing
//   two-phase:            reserving -> preparing <-> building -------------> approving -> committing

import { Err, StoreError } from "../base/errors.ts";
import type {
  TransactionName,
  TransactionPart,
  TransactionParty,
  TransactionResult,
  TransactionVoter,
} from "../schema/messages/transaction_records.ts";

/**
 * After this number of attempts, the steps of a transaction wait for locks at the servers for {@link HOLD_MS}. Otherwise one that
 * covers many contended hash keys would never find all of them free.
 */
export const OPTIMISTIC_ATTEMPTS_MAX = 3;
export const HOLD_MS = 300;

/** The hash keys that one request locks or commits, and their location. */
export interface RoutedPart {
  /** Identifies its first hash key among those of all tables. */
  readonly id: string;
  /** The checks and changes of each hash key. */
  readonly parts: readonly TransactionPart[];
  readonly isBusy?: boolean;
  /** The routes of its table, and its partition's index in them. */
  readonly map: { readonly store: string; readonly tableId: number };
  readonly index: number;
}

/** The position of a write in its partition's exactly-once window. */
export type Slot = Pick<TransactionVoter, "session" | "sequence">;

/** The response to one request. */
export type Response = TransactionResult | Error;

/** The result of an attempt. For "failed" and "invalid", the other fields name the check or change that caused it. */
export interface Outcome<P> extends Pick<TransactionResult, "state" | "index"> {
  readonly part?: P;
  /** An index into `part.parts`. */
  readonly member?: number;
}

/** The fields of a reserved write that are known only when it is sent. */
export type CommitFields =
  | { readonly name: TransactionName; readonly parties: TransactionParty[] }
  | { readonly name: TransactionName; readonly place: Slot; readonly voters: TransactionVoter[] };

/** What the driver does next. Each action but the last two ends with one {@link CommitEvent}. */
export type CommitAction<P> =
  /** Take a slot for one commit of all these parts, or for one prepare of each, and send nothing yet. */
  | { readonly kind: "reserveCommit" | "reservePrepares"; readonly parts: readonly P[] }
  | { readonly kind: "prepare"; readonly parts: readonly P[] }
  /** Have the caller compute the final parts under the locks. */
  | { readonly kind: "build" }
  /** Ask the caller whether the commit may be sent. */
  | { readonly kind: "approve" }
  /** Send the reserved writes. */
  | { readonly kind: "send"; readonly fields: readonly CommitFields[] }
  | { readonly kind: "finish"; readonly outcome: Outcome<P> }
  | { readonly kind: "fail"; readonly error: unknown };

/** The result of an action. */
export type CommitEvent<P> =
  | { readonly kind: "start" | "approved" }
  | { readonly kind: "reserved"; readonly slots: readonly Slot[] }
  | { readonly kind: "prepared" | "responded"; readonly responses: readonly Response[] }
  | { readonly kind: "built"; readonly parts: readonly P[] }
  /** The caller declined in `build` or `approve`. */
  | { readonly kind: "declined" }
  | { readonly kind: "error"; readonly error: unknown };

/** A request whose response is not awaited. If it is lost, the servers reach the same result a second later. */
export interface Notice<P> {
  readonly kind: "release" | "confirm";
  readonly part: P;
}

/** Parameters of one attempt. */
export interface CommitOptions {
  /** See {@link TransactionName}. */
  readonly mark: number;
  /** Monotonic ms. */
  readonly deadline: number;
  /** 1 for the first attempt. */
  readonly attempt: number;
  /** The parts only lock their hash keys, and `build` supplies the final ones. */
  readonly locksFirst: boolean;
}

/** The state of one attempt. Only {@link stepCommit} changes it. */
export class Commit<P extends RoutedPart> {
  readonly protocol: "onePhase" | "parallel" | "twoPhase";
  name: TransactionName;
  slots: readonly Slot[] = [];
  /** The participants that are or may be locked, by ID. */
  readonly locked: Map<string, P> = new Map();
  /** The rounds that remain before the commit. */
  readonly rounds: (readonly P[] | "build")[] = [];
  /** The parts of the current round that are not locked yet. */
  pending: readonly P[] = [];
  isSent = false;

  /** @param parts In lock order; the first belongs to the coordinator partition. */
  constructor(readonly parts: readonly P[], readonly options: CommitOptions) {
    const [first, ...others] = parts as [P, ...P[]];
    this.name = { ...keyOf(first), session: 0, sequence: 0, mark: options.mark };
    if (options.locksFirst) {
      this.protocol = "twoPhase";
      // The first lock precedes the others, so that only one of two transactions over the same hash keys gets any.
      this.rounds.push(others.slice(0, 1), others.slice(1), "build");
    } else if (others.length === 0) {
      this.protocol = "onePhase";
    } else if (options.attempt === 1 && first.isBusy !== true) {
      this.protocol = "parallel";
    } else {
      this.protocol = "twoPhase";
      this.rounds.push(others);
    }
  }
}

/** Takes one event and returns the next action. @param notices Receives requests to send first. */
export function stepCommit<P extends RoutedPart>(
  c: Commit<P>,
  event: CommitEvent<P>,
  notices: Notice<P>[],
): CommitAction<P> {
  switch (event.kind) {
    case "start":
      if (c.protocol === "parallel") return { kind: "reservePrepares", parts: c.parts };
      return { kind: "reserveCommit", parts: [c.parts[0]!] };
    case "reserved":
      c.slots = event.slots;
      if (c.protocol !== "onePhase") c.name = { ...c.name, ...event.slots[0]! };
      return nextRound(c);
    case "prepared":
      return onPrepared(c, event.responses, notices);
    case "built":
      return onBuilt(c, event.parts, notices);
    case "approved":
      c.isSent = true;
      return { kind: "send", fields: fieldsOf(c) };
    case "responded":
      return onResponded(c, event.responses, notices);
    case "declined":
      return abort(c, DECLINED, notices);
    case "error": {
      const failure = { kind: "fail", error: event.error } as const;
      return c.isSent ? failure : abort(c, failure, notices);
    }
  }
}

const DECLINED = { kind: "finish", outcome: { state: "failed", index: 0 } } as const;

function nextRound<P extends RoutedPart>(c: Commit<P>): CommitAction<P> {
  const round = c.rounds.shift();
  if (round === undefined) return { kind: "approve" };
  if (round === "build") return { kind: "build" };
  c.pending = round;
  return round.length === 0 ? nextRound(c) : { kind: "prepare", parts: round };
}

function onPrepared<P extends RoutedPart>(
  c: Commit<P>,
  responses: readonly Response[],
  notices: Notice<P>[],
): CommitAction<P> {
  noteLocks(c, c.pending, responses);
  const failures = responses.filter((response) => !isDone(response));
  c.pending = c.pending.filter((_, i) => !isDone(responses[i]!));
  const [first] = failures;
  if (first === undefined) return nextRound(c);
  if (first instanceof Error) return abort(c, { kind: "fail", error: notDone(first) }, notices);
  return abort(c, finish(first, c.pending[0]!), notices);
}

function onBuilt<P extends RoutedPart>(
  c: Commit<P>,
  parts: readonly P[],
  notices: Notice<P>[],
): CommitAction<P> {
  // If a table name now belongs to another table or cluster, a second lock would leave the first one behind.
  const hasMoved = parts.some(({ id, map }) => {
    const before = c.locked.get(id)?.map ?? map;
    return before.store !== map.store || before.tableId !== map.tableId;
  });
  if (hasMoved) return abort(c, DECLINED, notices);
  const needed = new Set(parts.map(({ id }) => id));
  for (const [id, part] of c.locked) {
    if (needed.has(id)) continue;
    c.locked.delete(id);
    notices.push({ kind: "release", part });
  }
  c.rounds.push(parts.filter(({ id, parts }) =>
    parts.length !== c.locked.get(id)?.parts.length ||
    parts.some(({ checks, changes }) => checks.length + changes.length > 0)
  ));
  return nextRound(c);
}

function fieldsOf(c: Commit<RoutedPart>): CommitFields[] {
  const { name, parts, slots } = c;
  if (c.protocol !== "parallel") return [{ name, parties: Array.from(c.locked.values(), keyOf) }];
  const voters = parts.map((part, i) => ({ ...keyOf(part), ...slots[i]! })).slice(1);
  return slots.map((place, i) => ({ name, place, voters: i === 0 ? voters : [] }));
}

function onResponded<P extends RoutedPart>(
  c: Commit<P>,
  responses: readonly Response[],
  notices: Notice<P>[],
): CommitAction<P> {
  const isParallel = c.protocol === "parallel";
  if (responses.every(isDone)) {
    if (isParallel) notices.push({ kind: "confirm", part: c.parts[0]! });
    return { kind: "finish", outcome: { state: "done", index: 0 } };
  }
  const refused = responses.findIndex(isRefused);
  // Without a refusal the transaction may be committed, so its locks stay.
  if (refused < 0) return { kind: "fail", error: responses.find((one) => one instanceof Error) };
  if (isParallel) noteLocks(c, c.parts, responses);
  const response = responses[refused]!;
  if (response instanceof Error) return abort(c, { kind: "fail", error: response }, notices);
  return abort(c, finish(response, c.parts[refused]!), notices);
}

/** Releases all locks. The caller has made sure that the transaction cannot commit. */
function abort<P extends RoutedPart>(
  c: Commit<P>,
  last: CommitAction<P>,
  notices: Notice<P>[],
): CommitAction<P> {
  for (const part of c.locked.values()) notices.push({ kind: "release", part });
  return last;
}

function noteLocks<P extends RoutedPart>(
  c: Commit<P>,
  parts: readonly P[],
  responses: readonly Response[],
): void {
  for (const [i, part] of parts.entries()) {
    if (!isRefused(responses[i]!)) c.locked.set(part.id, part);
  }
}

function finish<P>({ state, index, part: member }: TransactionResult, part: P): CommitAction<P> {
  return { kind: "finish", outcome: { state, index, part, member } };
}

function keyOf({ map, parts }: RoutedPart): TransactionParty {
  return { table: map.tableId, hashKey: parts[0]!.hashKey };
}

function isDone(response: Response): boolean {
  return !(response instanceof Error) && response.state === "done";
}

/** Whether a request has certainly not taken effect, and never will. */
function isRefused(response: Response): boolean {
  if (!(response instanceof Error)) return response.state !== "done";
  return response instanceof StoreError && response.outcome === "not done";
}

/** A request before the commit got no response. Its code is CANCELLED, because the commit has not been sent and never will be. */
class Unconfirmed extends StoreError {}

/** Turns the unknown outcome of a request that precedes the commit into "not done". */
export function notDone(error: unknown): unknown {
  if (!(error instanceof StoreError) || error.outcome === "not done") return error;
  const text = `Nothing was written, because a server did not respond (${error.message})`;
  return new Unconfirmed(Err.CANCELLED, text, { cause: error });
}

/** Whether a split, a switch of clusters or a lost response has interrupted an attempt that may simply be repeated. */
export function isInterrupted(error: unknown): boolean {
  return error instanceof Unconfirmed ||
    (error instanceof StoreError && error.code === Err.PARENT_PARTITION_MISUSED);
}
