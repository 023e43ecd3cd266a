// How primaries finish open transactions, as pure state machines. Invariants: a lock becomes rows only after the coordinator's
// log has the commit; "aborted" is reported only when no late request can commit any more; a commit record is removed only when
// every participant has resolved its lock, or its table is removed for good. docs/internals/transactions.md.
//
//   coordinator, commit record:  notify -> close
//   coordinator, old lock:       collectVotes -> resolve
//   participant, old lock:       query -> resolve
//   coordinator, when queried:   findRecord -> fenceCommit -> findRecordAgain
//   participant, asked to vote:  fencePrepare -> checkLock

import { Err, StoreError } from "../base/errors.ts";
import type {
  TransactionName,
  TransactionParty,
  TransactionVoter,
} from "../schema/messages/transaction_records.ts";

/** A transaction, and the user whose sessions it uses. */
interface Identity {
  readonly name: TransactionName;
  readonly user: string;
}

/** A lock. Only the coordinator's lock of a parallel commit has voters. */
export interface OpenLock extends Identity {
  readonly hashKey: Uint8Array;
  readonly voters: readonly TransactionVoter[];
}

/** A task that waits for the replies to its {@link Effect}. */
export type Task =
  | {
    readonly state: "notify";
    readonly name: TransactionName;
    readonly participants: readonly TransactionParty[];
  }
  | { readonly state: "close"; readonly name: TransactionName; readonly isLazy: boolean }
  | { readonly state: "collectVotes" | "query"; readonly lock: OpenLock }
  | { readonly state: "resolve"; readonly lock: OpenLock; readonly isCommitted: boolean }
  | { readonly state: "findRecord" | "fenceCommit" | "findRecordAgain" } & Identity
  | { readonly state: "fencePrepare" | "checkLock"; readonly voter: TransactionVoter } & Identity
  /** After a split, removes the locks and records of the other partition without resolving them. */
  | { readonly state: "discard"; readonly hashKeys: readonly Uint8Array[] };

/** The end of a task. */
export type Result =
  /** `answer` means that the transaction is committed or, for a vote, that the hash key is locked. */
  | { readonly state: "done"; readonly answer: boolean }
  /** The record is kept only for participants in a dropped table, whose locks ask for it after a recall. */
  | { readonly state: "parked" }
  /** The queried transaction still waits for votes. */
  | { readonly state: "undecided" }
  | { readonly state: "failed"; readonly error: Error };

/** A step for the log of the task's own partition. */
export type LogStep =
  | { readonly kind: "find" | "giveUp" | "close"; readonly name: TransactionName }
  | { readonly kind: "vote"; readonly name: TransactionName; readonly hashKey: Uint8Array }
  | { readonly kind: "shed"; readonly hashKeys: readonly Uint8Array[] }
  | {
    readonly kind: "settle";
    readonly name: TransactionName;
    readonly hashKey: Uint8Array;
    readonly isCommitted: boolean;
  };

/** A request to the primary of the hash key `to`. */
export type Request =
  | { readonly kind: "commit"; readonly to: TransactionParty; readonly name: TransactionName }
  | { readonly kind: "vote"; readonly to: TransactionVoter } & Identity
  | { readonly kind: "query"; readonly to: TransactionParty } & Identity;

/** What the driver does for a task. */
export type Effect =
  | { readonly kind: "send"; readonly requests: readonly Request[] }
  | { readonly kind: "propose"; readonly step: LogStep; readonly fence?: Fence }
  /** Lets the partition's next step remove a record, and proposes `close` only if none is to be expected. */
  | { readonly kind: "removeLazily"; readonly name: TransactionName };

/** A slot of the exactly-once window. A step takes it, or gets the result of the write that already has it. */
export interface Fence {
  readonly session: number;
  readonly sequence: number;
  readonly user: string;
}

/** The reply to a request or a step. A "dropped" table may be recalled, and a "removed" one is gone for good. */
export type Reply = "yes" | "no" | "undecided" | "dropped" | "removed" | Error;

/** The task for a lock whose client has been silent. */
export function recoveryOf(lock: OpenLock): Task {
  return { state: lock.voters.length > 0 ? "collectVotes" : "query", lock };
}

/** The effect that a task waits for. */
export function effectOf(task: Task): Effect {
  switch (task.state) {
    case "notify":
      return send(task.participants.map((to) => ({ kind: "commit", to, name: task.name })));
    case "close":
      if (task.isLazy) return { kind: "removeLazily", name: task.name };
      return { kind: "propose", step: { kind: "close", name: task.name } };
    case "collectVotes": {
      const { name, user, voters } = task.lock;
      return send(voters.map((to) => ({ kind: "vote", to, name, user })));
    }
    case "query": {
      const { name, user } = task.lock;
      return send([{ kind: "query", to: name, name, user }]);
    }
    case "resolve": {
      const { lock: { name, hashKey }, isCommitted } = task;
      return { kind: "propose", step: { kind: "settle", name, hashKey, isCommitted } };
    }
    case "findRecord":
    case "findRecordAgain":
      return { kind: "propose", step: { kind: "find", name: task.name } };
    case "fenceCommit":
      return fenced({ kind: "giveUp", name: task.name }, task.name, task.user);
    case "fencePrepare":
    case "checkLock": {
      const step = { kind: "vote", name: task.name, hashKey: task.voter.hashKey } as const;
      if (task.state === "checkLock") return { kind: "propose", step };
      return fenced(step, task.voter, task.user);
    }
    case "discard":
      return { kind: "propose", step: { kind: "shed", hashKeys: task.hashKeys } };
  }
}

function send(requests: readonly Request[]): Effect {
  return { kind: "send", requests };
}

function fenced(step: LogStep, { session, sequence }: TransactionVoter, user: string): Effect {
  return { kind: "propose", step, fence: { session, sequence, user } };
}

/** Takes the replies to a task's effect, one for each request or step, and returns the next state. */
export function stepTask(task: Task, replies: readonly Reply[]): Task | Result {
  const [reply] = replies;
  const error = replies.find((one) => one instanceof Error);
  // One refusal decides, even if other voters are unreachable.
  if (task.state === "collectVotes" && replies.some(isRefusal)) {
    return { state: "resolve", lock: task.lock, isCommitted: false };
  }
  // A forgotten slot is refused forever, which is as good as a fence.
  const isForgotten = (task.state === "fenceCommit" || task.state === "fencePrepare") &&
    error instanceof StoreError && error.code === Err.SESSION_EXPIRED;
  if (error !== undefined && !isForgotten) return { state: "failed", error };
  if (reply === "undecided" && task.state.startsWith("findRecord")) return { state: "undecided" };
  switch (task.state) {
    case "notify":
      if (replies.includes("dropped")) return { state: "parked" };
      return { state: "close", name: task.name, isLazy: true };
    case "collectVotes":
      return { state: "resolve", lock: task.lock, isCommitted: true };
    case "query":
      return { state: "resolve", lock: task.lock, isCommitted: reply === "yes" };
    case "findRecord":
      return reply === "yes" ? done(true) : { ...task, state: "fenceCommit" };
    case "fenceCommit":
      // The commit may have come first. If its record is gone, all participants have resolved, so this lock is not one of them.
      return reply === "yes" || isForgotten ? { ...task, state: "findRecordAgain" } : done(false);
    case "fencePrepare":
      // Only the lock itself counts, because it outlives what the window remembers.
      return reply === "yes" || isForgotten ? { ...task, state: "checkLock" } : done(false);
    case "resolve":
      return done(task.isCommitted);
    case "findRecordAgain":
    case "checkLock":
    case "close":
    case "discard":
      return done(reply === "yes");
  }
}

/** A voter whose table is gone has no lock. */
function isRefusal(vote: Reply): boolean {
  return vote !== "yes" && !(vote instanceof Error);
}

function done(answer: boolean): Result {
  return { state: "done", answer };
}

/** Whether a task has ended. */
export function isResult(next: Task | Result): next is Result {
  return Object.hasOwn(PAUSE_MS, next.state);
}

/** The age at which a lock or a record gets a task, ms. */
const FIRST_MS = 1000;
/** The pause before the next task if the lock or record is still there, ms. */
const PAUSE_MS: Readonly<Record<Result["state"], number>> = {
  done: FIRST_MS,
  undecided: FIRST_MS,
  failed: 200,
  parked: 10_000,
};

/** A lock or a record, of which at most one task runs at a time. Times are monotonic ms, and affect no outcome. */
export interface Scheduled {
  /** When its next task starts; Infinity while one runs, and `undefined` until it is first examined. */
  dueAt: number | undefined;
}

/** Whether a task is to start now. If so, it counts as running until {@link finishTask}. @param extraMs Delays the first task. */
export function startTask(item: Scheduled, now: number, extraMs = 0): boolean {
  const dueAt = item.dueAt ?? now + FIRST_MS + extraMs;
  item.dueAt = dueAt <= now ? Infinity : dueAt;
  return dueAt <= now;
}

export function finishTask(item: Scheduled, { state }: Result, now: number): void {
  item.dueAt = now + PAUSE_MS[state];
}

/** Makes an item due at once, unless its task is running. */
export function expedite(item: Scheduled): void {
  if (item.dueAt !== Infinity) item.dueAt = -Infinity;
}
