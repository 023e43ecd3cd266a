// Chooses the sessions that a primary ends: those that their clients have closed, and idle ones while the window exceeds its share
// of memory. Nothing here is replicated, because only a committed mutation ends a session. A wrong choice can therefore make an
// outcome unknown, but cannot apply a write twice. docs/internals/replication.md, "Exactly once" (§16.8).

import type { Decree } from "../../base/ids.ts";
import { SESSION_IDLE_MS } from "../../schema/session_lifetime.ts";
import type { SessionWindow } from "./session_window.ts";

/** The number of sessions that one mutation ends at most. */
const ENDED_MAX = 1000;
/** Within the share, fewer closed sessions are not worth a mutation. */
const CLOSED_MIN = 100;
/** Idle times are measured in this many steps. */
const STEPS = 30;

const NONE: readonly number[] = [];

/** Every replica has one, so that a failover does not restart the idle times. Times are monotonic ms. */
export class SessionExpiry {
  readonly #window: SessionWindow;
  readonly #idleMs: number;
  /** The applied decree at recent times, oldest first. */
  readonly #marks: { readonly at: number; readonly decree: Decree }[] = [];
  /** Sessions that have not been used after this decree are idle. */
  #idleThrough: Decree = 0;
  readonly #closed = new Set<number>();

  constructor(window: SessionWindow, idleMs: number = SESSION_IDLE_MS) {
    this.#window = window;
    this.#idleMs = idleMs;
  }

  /** Ages the sessions. */
  tick(now: number): void {
    const marks = this.#marks;
    if (now - (marks.at(-1)?.at ?? -Infinity) < this.#idleMs / STEPS) return;
    marks.push({ at: now, decree: this.#window.decree });
    while (now - marks[0]!.at >= this.#idleMs) this.#idleThrough = marks.shift()!.decree;
    for (const id of this.#closed) if (this.#window.bytesOf(id) === 0) this.#closed.delete(id);
  }

  /** The client will not use this session again. */
  close(session: number, user: string): void {
    if (this.#window.isOpenTo(session, user)) this.#closed.add(session);
  }

  /** The sessions to end now. @param busy Those with writes in flight, which stay. */
  due(shareBytes: number, busy: ReadonlyMap<number, unknown>): readonly number[] {
    let excess = this.#window.heldBytes - shareBytes;
    if (excess <= 0 && this.#closed.size < CLOSED_MIN) return NONE;
    const due: number[] = [];
    const take = (id: number): void => {
      if (busy.has(id)) return;
      due.push(id);
      excess -= this.#window.bytesOf(id);
    };
    for (const id of this.#closed) {
      if (due.length === ENDED_MAX) break;
      if (this.#window.bytesOf(id) === 0) this.#closed.delete(id);
      else take(id);
    }
    for (const id of this.#window.unusedAfter(this.#idleThrough)) {
      if (excess <= 0 || due.length === ENDED_MAX) break;
      if (!this.#closed.has(id)) take(id);
    }
    return due;
  }
}
