// The writes of one table that are on their way to one server. Their bytes are limited by a window, because socket buffers
// hold seconds of work for a starved server, which cannot see how long a request has waited there. Writes beyond the
// window wait here in order, where they can still fail as not done.

import { WriteWindow } from "../../base/write_window.ts";
import type { Sleeper } from "./wakeups.ts";

const WINDOW_MS = 500;
const WINDOW_BYTES_MIN = 512 * 1024;

/** A write that may hold a place in a lane. The fields belong to {@link WriteLane}. */
export interface LaneMember extends Sleeper {
  /** The lane in whose window it has a place. */
  lane: object | undefined;
  laneBytes: number;
}

/** See the file comment. */
export class WriteLane<W extends LaneMember> {
  readonly #window = new WriteWindow(WINDOW_MS, WINDOW_BYTES_MIN);
  #flyingBytes = 0;
  /** Completed since the window was last consulted: a response does not read the clock. */
  #completedBytes = 0;
  #waiting: { readonly write: W; readonly waitId: number }[] = [];
  #head = 0;

  get hasWaiting(): boolean {
    return this.#head < this.#waiting.length;
  }

  /** Gives the write a place if there is one and no other write waits for it. @param now Monotonic ms. */
  enter(write: W, now: number): boolean {
    if (this.#first() !== undefined || !this.#hasRoom(now)) return false;
    this.#place(write);
    return true;
  }

  /** Queues a write that found no place. It leaves the queue when its `waitId` changes. */
  wait(write: W): void {
    this.#waiting.push({ write, waitId: write.waitId });
  }

  /** Frees the place of a write. @param isDone The server has executed it. */
  leave(write: W, isDone: boolean): void {
    write.lane = undefined;
    this.#flyingBytes -= write.laneBytes;
    if (isDone) this.#completedBytes += write.laneBytes;
  }

  /** The waiting write that gets a place now, if any. @param now Monotonic ms. */
  next(now: number): W | undefined {
    const write = this.#first();
    if (write === undefined || !this.#hasRoom(now)) return undefined;
    this.#head++;
    this.#place(write);
    return write;
  }

  #place(write: W): void {
    write.lane = this;
    this.#flyingBytes += write.laneBytes;
  }

  #hasRoom(now: number): boolean {
    this.#window.completed(this.#completedBytes, now);
    this.#completedBytes = 0;
    return this.#flyingBytes < this.#window.bytes(now);
  }

  #first(): W | undefined {
    if (this.#waiting.length === 0) return undefined;
    let entry = this.#waiting[this.#head];
    while (entry !== undefined && entry.write.waitId !== entry.waitId) {
      entry = this.#waiting[++this.#head];
    }
    if (2 * this.#head >= this.#waiting.length) {
      this.#waiting = this.#waiting.slice(this.#head);
      this.#head = 0;
    }
    return entry?.write;
  }
}
