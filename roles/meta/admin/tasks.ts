// What HTTP has asked for and what became of it. An operation that takes long is answered with a place to ask how far it
// is; one that was asked for with a key of the caller's is done once, however often it is asked for. Invariants: only
// the user who asked for a task, and administrators, see it, and its answer only with the rights that it took; what is
// kept is bounded in number, bytes and time; a task
// ends with its meta server, and says so where the work goes on without it. docs/reference/admin-api.md, "Background tasks".

import { unlessAborted } from "../../../src/base/async.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { type Principal, Rank } from "../../../src/schema/access.ts";
import { endingOf, type TaskError, type TaskView } from "../../api/responses.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import type { Needs } from "./needs.ts";
import type { Listener, Outcome } from "../../api/operations.ts";

/** Running at a time: of all, and of one user. */
const RUNNING_MAX = 64;
const OF_USER_MAX = 16;
/** Finished ones are kept for so long, and so many of them. */
const KEPT_MS = 3_600_000;
const KEPT_MAX = 1000;
/** Characters of the results that are kept. */
const memory = threadMemory.caches.adminResults;
const NOTES_MAX = 100;
/** An operation that is told to stop has so long to end in good order, ms. */
const STOP_MS = 5000;

/** Runs an operation. */
export type Work = (signal: AbortSignal, listener: Listener) => Promise<Outcome>;

/** What a task knows of its making. */
export interface Origin {
  readonly operation: string;
  readonly user: string;
  /** {@link ownerKey} of the user. */
  readonly owner: string;
  /** Digest of what was asked for, for a request that comes again with the same key. */
  readonly request: string;
  /** What its answer was made with. */
  readonly needs: Needs;
}

/** Tells a user from a later one of the same name, who must not see what the first one has left. */
export function ownerKey({ name, madeAt = 0 }: Principal): string {
  return `${name} ${madeAt}`;
}

/** One operation on its way, or over. */
export class Task {
  readonly id = crypto.randomUUID();
  readonly origin: Origin;
  readonly ended: Promise<void>;
  readonly #startedAt = Date.now();
  readonly #abort = new AbortController();
  readonly #notes: string[] = [];
  /** Unix ms; 0 = it runs. */
  endedAt = 0;
  /** Until when its outcome is kept, in monotonic ms. */
  keptUntil = Infinity;
  #progress = "";
  #outcome: Outcome | undefined;
  #error: TaskError | undefined;
  /** Characters of the result. */
  size = 0;

  /** @param explain Turns what was thrown into what is told. */
  constructor(origin: Origin, work: Work, explain: (error: unknown) => TaskError) {
    this.origin = origin;
    const listener: Listener = {
      progress: (text) => void (this.#progress = text),
      note: (text) => {
        // Warnings come first or last, with progress reports between them.
        if (this.#notes.push(text) > NOTES_MAX) this.#notes.splice(NOTES_MAX / 2, 1);
      },
    };
    const { signal } = this.#abort;
    const running = Promise.resolve().then(() => work(signal, listener));
    this.ended = unlessAborted(running, signal, STOP_MS, leftBehind).then((outcome) => {
      this.#outcome = outcome;
      this.size = JSON.stringify(outcome.result).length + outcome.summary.length;
    }, (error) => {
      this.#error = explain(error);
    }).then(() => {
      this.endedAt = Date.now();
      this.keptUntil = performance.now() + KEPT_MS;
    });
  }

  get isRunning(): boolean {
    return this.endedAt === 0;
  }

  /** As Ctrl-C at the prompt. */
  stop(): void {
    this.#abort.abort();
  }

  get view(): TaskView {
    return {
      id: this.id,
      operation: this.origin.operation,
      user: this.origin.user,
      started_at: this.#startedAt,
      ended_at: this.endedAt,
      progress: this.isRunning ? this.#progress : "",
      notes: [...this.#notes],
      ...this.isRunning ? endingOf(undefined, undefined) : endingOf(this.#outcome, this.#error),
    };
  }
}

/** The end of work that has not looked at its signal. */
function leftBehind(): Error {
  return new StoreError(
    Err.OUTCOME_UNKNOWN,
    "Cancelled; the operation may have been partly applied",
  );
}

/** See the file comment. */
export class Tasks {
  readonly #tasks = new Map<string, Task>();
  /** By user and key. */
  readonly #byKey = new Map<string, Task>();

  /** Why nothing more can begin for a user; `undefined` = it can. */
  fullFor(user: string): string | undefined {
    const running = [...this.#tasks.values()].filter(({ isRunning }) => isRunning);
    if (running.length >= RUNNING_MAX) return `${RUNNING_MAX} operations are already running`;
    const own = running.filter((task) => task.origin.user === user).length;
    return own < OF_USER_MAX ? undefined : `${own} of your operations are already running`;
  }

  /** The task that was begun with a key. */
  withKey(who: Principal, key: string): Task | undefined {
    this.#forgetOld();
    return this.#byKey.get(`${ownerKey(who)}\n${key}`);
  }

  /** @param key The caller's, "" = none. */
  add(task: Task, key: string): void {
    this.#forgetOld();
    this.#tasks.set(task.id, task);
    if (key !== "") this.#byKey.set(`${task.origin.owner}\n${key}`, task);
  }

  /** Its caller has heard the end, and cannot ask for it again. */
  forget(task: Task): void {
    this.#tasks.delete(task.id);
    for (const [key, kept] of this.#byKey) if (kept === task) this.#byKey.delete(key);
  }

  find(id: string, who: Principal): Task | undefined {
    const task = this.#tasks.get(id);
    return task !== undefined && maySee(task, who) ? task : undefined;
  }

  /** Newest first. */
  list(who: Principal): Task[] {
    this.#forgetOld();
    return [...this.#tasks.values()].filter((task) => maySee(task, who)).reverse();
  }

  stopAll(): void {
    for (const task of this.#tasks.values()) if (task.isRunning) task.stop();
  }

  #forgetOld(): void {
    const over = [...this.#tasks.values()].filter(({ isRunning }) => !isRunning);
    let characters = over.reduce((sum, { size }) => sum + size, 0);
    let count = over.length;
    for (const task of over) {
      const isOld = task.keptUntil < performance.now();
      if (!isOld && count <= KEPT_MAX && characters <= memory.limitBytes) break;
      characters -= task.size;
      count--;
      this.forget(task);
    }
    memory.charge(characters - memory.usedBytes);
  }
}

function maySee({ origin: { owner } }: Task, who: Principal): boolean {
  return who.rank >= Rank.ADMIN || ownerKey(who) === owner;
}
