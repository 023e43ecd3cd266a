// Cuts a stream of bytes into frames, whatever chunks the network made of it. What a frame looks like is its
// subclass's business. Invariant: after the first fault it delivers nothing more.

import { EMPTY } from "../base/bytes.ts";

// A tail starts small and grows to four times what has come: a peer that only announces a large frame makes no receiver
// allocate it, and one of up to 256 KiB, of which the first read brings 64, is allocated once.
const TAIL_BYTES_MIN = 4096;
const TAIL_GROWTH = 4;

/** Result of {@link Cutter.next}. */
export type Parsed = "frame" | "more" | "broken";

/**
 * Give it chunks with `push`, take frames with `next` until it says "more". A frame that lies inside one chunk is a view
 * of that chunk; only a frame that straddles chunks is copied, once.
 */
export abstract class Cutter {
  /** Why the stream is broken; "" while it is not. */
  fault = "";
  /** So many bytes are waited for before a frame's length is known. */
  protected readonly headBytes: number;

  // Chunks pushed and not yet begun; more than one only while the connection is paused.
  readonly #chunks: Uint8Array[] = [];
  #chunk: Uint8Array = EMPTY;
  #at = 0;
  // The head of a frame that straddles chunks: #tail[0 .. #have).
  #tail: Uint8Array = EMPTY;
  #have = 0;
  #want = 0;

  constructor(headBytes: number) {
    this.headBytes = headBytes;
  }

  /**
   * Size of the frame whose first `have` bytes stand at `at`: 0 = not known yet, -1 = {@link break} was called.
   */
  protected abstract measure(bytes: Uint8Array, at: number, have: number): number;

  /** Takes a whole frame. @returns "broken" after {@link break}. */
  protected abstract deliver(bytes: Uint8Array, at: number, total: number): Parsed;

  /**
   * Takes a chunk. It must not change afterwards: frames and what is decoded from them are views of
   * it.
   */
  push(chunk: Uint8Array): void {
    if (chunk.length === 0 || this.fault !== "") return;
    if (this.#at === this.#chunk.length && this.#chunks.length === 0) {
      this.#chunk = chunk;
      this.#at = 0;
    } else this.#chunks.push(chunk);
  }

  /** Whether a frame has begun and is not complete. Meaningful after `next` said "more". */
  get partial(): boolean {
    return this.#have > 0;
  }

  /** The size of the frame that has begun, as far as it is known; 0 if there is none. */
  get partialFrameBytes(): number {
    return this.#have > 0 ? this.#want : 0;
  }

  /** Bytes held: not yet parsed, or of a frame that is not complete. */
  get heldBytes(): number {
    let bytes = this.#have + this.#chunk.length - this.#at;
    for (const chunk of this.#chunks) bytes += chunk.length;
    return bytes;
  }

  /** Advances to the next frame. "broken" is final and says why in `fault`. */
  next(): Parsed {
    if (this.fault !== "") return "broken";
    while (true) {
      if (this.#have > 0) {
        const parsed = this.#nextFromTail();
        if (parsed !== "more") return parsed;
      } else {
        const left = this.#chunk.length - this.#at;
        const total = left === 0 ? 0 : this.measure(this.#chunk, this.#at, left);
        if (total < 0) return "broken";
        if (total > 0 && total <= left) {
          const at = this.#at;
          this.#at += total;
          return this.deliver(this.#chunk, at, total);
        }
        if (left > 0) this.#take(left, total === 0 ? this.headBytes : total);
      }
      const chunk = this.#chunks.shift();
      if (chunk === undefined) {
        this.#chunk = EMPTY;
        this.#at = 0;
        return "more";
      }
      this.#chunk = chunk;
      this.#at = 0;
    }
  }

  // Completes the frame in the tail from the current chunk: first its header, then the rest.
  #nextFromTail(): Parsed {
    while (true) {
      const total = this.measure(this.#tail, 0, this.#have);
      if (total < 0) return "broken";
      if (total > 0 && this.#have === total) {
        const tail = this.#tail;
        this.#tail = EMPTY;
        this.#have = 0;
        return this.deliver(tail, 0, total);
      }
      const left = this.#chunk.length - this.#at;
      if (left === 0) return "more";
      const want = total === 0 ? this.headBytes : total;
      this.#take(Math.min(left, want - this.#have), want);
    }
  }

  // Moves bytes from the chunk to the tail; the tail never grows beyond the `want` bytes known to
  // come.
  #take(bytes: number, want: number): void {
    const end = this.#have + bytes;
    if (end > this.#tail.length) {
      const larger = new Uint8Array(Math.min(want, Math.max(TAIL_GROWTH * end, TAIL_BYTES_MIN)));
      larger.set(this.#tail.subarray(0, this.#have));
      this.#tail = larger;
    }
    this.#tail.set(this.#chunk.subarray(this.#at, this.#at + bytes), this.#have);
    this.#at += bytes;
    this.#have = end;
    this.#want = want;
  }

  /** Ends the stream for the peer's fault. */
  protected break(fault: string): -1 {
    this.fault = fault;
    this.#chunks.length = 0;
    this.#chunk = this.#tail = EMPTY;
    this.#at = this.#have = 0;
    return -1;
  }
}
