// One open socket as frames that come and bytes that go, whatever protocol they are of. Invariants: what waits to be
// sent is bounded (the accepting end stops reading, the dialing end sees `congested`); a frame that has begun ends in
// time, and so does a peer that reads nothing.

import type { OutBuffer } from "../base/out_buffer.ts";
import type { Cutter } from "./cutter.ts";
import type { RpcContext } from "./options.ts";
import { threadMemory } from "../runtime/thread_memory.ts";
import { atTurnEnd, type Sender, soon } from "./outbox.ts";
import type { Wire, WireEvents } from "./tcp_transport.ts";

// Output above this leaves before the turn ends: larger socket writes gain nothing and grow the
// buffer.
const FLUSH_BYTES = 128 * 1024;
// The clock (90 ns) is read once per socket read and once per so many frames.
const FRAMES_PER_CLOCK_READ = 32;
// One write of so many is timed, because a look at the clock costs a tenth of a small one; it counts for so much of the mean.
const TIMED_WRITES = 8;
const WRITE_MS_PART = 1 / 4;

/** Unsent responses of all accepted connections of this thread. */
const responses = threadMemory.accounts.responses;
/** While those exceed their share, a connection with so many unsent bytes is not read. */
const BACKLOG_BYTES = 64 * 1024;
/** While they overrun it, such a connection is closed if its peer has read nothing for so long. */
const STALLED_MS = 2000;

/** The frame timeout starts again after this many bytes, so it sets a minimum rate and not a maximum size. */
const PROGRESS_BYTES = 1024 * 1024;

/** Finds frames in what comes. */
type Parser =
  & Pick<Cutter, "push" | "next" | "partial" | "fault">
  & Partial<Pick<Cutter, "partialFrameBytes">>;

/** What a stream tells the connection that it is of. */
export interface StreamOwner {
  /** Something came; it is not parsed yet. */
  onRead(): void;
  /** The parser has a frame; read it before returning. */
  onFrame(): void;
  /** Everything of one socket read was delivered. */
  onBatchEnd(): void;
  /** The output buffer is about to be handed to the socket. */
  onFlush?(): void;
  /** So many bytes were given to the socket. */
  onSent?(bytes: number): void;
  /** It is no longer congested. */
  onDrained?(): void;
  /** The peer sends nothing more: end the stream when it has its answers. Absent: those under way are lost. */
  onEnd?(): void;
  /** The peer sent what is no frame. */
  onFault(reason: string): void;
  /** The socket is gone; not after {@link FrameStream.end} or {@link FrameStream.destroy}. */
  onGone(reason: string): void;
}

/** See the file comment. */
export class FrameStream implements WireEvents, Sender {
  /** Monotonic ms of the last socket read, from which deadlines of its requests count. */
  readAt: number;
  /** Monotonic ms, at most some frames old while frames are delivered. */
  now: number;
  writeMs = 0;
  isClosed = false;
  /** Reading is stopped because the peer does not drain its answers. */
  isPaused = false;
  /** What leaves next; call {@link queued} after writing there. */
  readonly out: OutBuffer;

  readonly #wire: Wire;
  readonly #parser: Parser;
  readonly #context: RpcContext;
  readonly #owner: StreamOwner;
  readonly #mayPause: boolean;
  #delivering = false;
  // The owner takes its time with a frame: what comes meanwhile waits.
  #isHeld = false;
  // When the partial frame at the end of the input began; -1 = there is none.
  #partialSince = -1;
  // Bytes received since then.
  #partialBytes = 0;
  // Bytes the socket has not taken, and when it last took some.
  #writingBytes = 0;
  #progressAt: number;
  #flushPending = false;
  #writes = 0;
  // The part of `#writingBytes` that is counted in `responses`.
  #accountedBytes = 0;

  /** @param mayPause Of an accepting end. */
  constructor(
    wire: Wire,
    parser: Parser,
    out: OutBuffer,
    context: RpcContext,
    owner: StreamOwner,
    mayPause: boolean,
  ) {
    this.#wire = wire;
    this.#parser = parser;
    this.out = out;
    this.#context = context;
    this.#owner = owner;
    this.#mayPause = mayPause;
    this.now = this.readAt = this.#progressAt = context.timers.now();
    wire.open(this);
  }

  /** "host:port" of the other end's socket, as it is seen here. */
  get remote(): string {
    return this.#wire.remote;
  }

  /** How long the socket has not been drained, ms. */
  get backlogMs(): number {
    return this.#wire.backlog?.ageMs ?? 0;
  }

  get partialFrameBytes(): number {
    return this.#parser.partialFrameBytes ?? 0;
  }

  get queuedBytes(): number {
    return this.out.end;
  }

  /** Bytes that wait to be sent. */
  get pendingBytes(): number {
    return this.#writingBytes + this.out.end;
  }

  /** Whether so much waits to be sent that no more should be added. */
  get congested(): boolean {
    return this.pendingBytes >= this.#context.settings.sendBufferBytesMax;
  }

  /** Whether no further request should be served: the connection is congested, or holds memory that is short. */
  get isBackedUp(): boolean {
    return this.congested || (this.pendingBytes >= BACKLOG_BYTES && responses.isExceeded);
  }

  #account(): void {
    const bytes = this.#mayPause && !this.isClosed ? this.#writingBytes : 0;
    responses.usedBytes += bytes - this.#accountedBytes;
    this.#accountedBytes = bytes;
  }

  /**
   * Something was added to {@link out}. What is added in one turn of the event loop leaves in one socket write.
   *
   * @param canWait Others are on their way: it leaves with what all sockets that are readable now bring about,
   *   not with what this one does. 5 % less processor time per get on both sides, at 32 outstanding.
   */
  queued(canWait = false): void {
    if (this.out.end >= FLUSH_BYTES) this.flush();
    else if (!this.#delivering && !this.#flushPending) {
      this.#flushPending = true;
      (canWait ? atTurnEnd : soon).add(this);
    }
  }

  /** Sends what is queued now. @param now Monotonic ms, if it was read just before */
  flush(now?: number): void {
    this.#flushPending = false;
    if (this.isClosed || this.out.end === 0) return;
    const { timers } = this.#context;
    this.#owner.onFlush?.();
    const bytes = this.out.take();
    if (this.#writingBytes === 0) this.#progressAt = now ?? timers.now();
    this.#writingBytes += bytes.length;
    this.#account();
    threadMemory.allocated(bytes.length);
    this.#owner.onSent?.(bytes.length);
    const isTimed = ++this.#writes % TIMED_WRITES === 0;
    const startedAt = isTimed ? timers.now() : 0;
    this.#wire.write(bytes, () => this.#onWritten(bytes));
    if (isTimed) this.writeMs += WRITE_MS_PART * (timers.now() - startedAt - this.writeMs);
  }

  /** The peer reports that it is reading. A large socket write shows no progress of its own until it is complete. */
  peerIsReading(): void {
    this.#progressAt = this.now;
  }

  /** What has taken too long; `undefined` if nothing has. */
  lateness(now: number): string | undefined {
    const { frameTimeoutMs, keepAliveMs } = this.#context.settings;
    if (this.#partialSince !== -1 && now - this.#partialSince >= frameTimeoutMs) {
      return `A frame was not complete after ${frameTimeoutMs} ms`;
    }
    if (this.#writingBytes > 0 && now - this.#progressAt >= 2 * keepAliveMs) {
      return `The peer has read nothing for ${2 * keepAliveMs} ms`;
    }
    const isStalled = this.#accountedBytes >= BACKLOG_BYTES && now - this.#progressAt >= STALLED_MS;
    if (isStalled && responses.isOverrun) {
      return `The peer has read nothing for ${STALLED_MS} ms, and memory for responses is short`;
    }
    return undefined;
  }

  /** Sends what is queued, and closes. */
  end(): void {
    this.flush();
    this.isClosed = true;
    this.#account();
    this.#wire.end();
  }

  /** Closes at once. */
  destroy(): void {
    this.isClosed = true;
    this.#account();
    this.#wire.destroy();
  }

  onData(chunk: Uint8Array): void {
    if (this.isClosed) return;
    this.readAt = this.now = this.#context.timers.now();
    threadMemory.allocated(chunk.length);
    this.#partialBytes += chunk.length;
    this.#owner.onRead();
    this.#parser.push(chunk);
    this.#deliver();
  }

  onEnd(): boolean {
    if (this.isClosed || this.#owner.onEnd === undefined) return false;
    this.#owner.onEnd();
    return true;
  }

  onClose(reason: string): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#account();
    this.#owner.onGone(reason);
  }

  // Delivers what is parsed. Stops, and stops reading, while the peer does not drain its answers: a
  // chunk of small requests can ask for a thousand times its size.
  #deliver(): void {
    if (this.#delivering || this.isPaused || this.#isHeld) return;
    this.#delivering = true;
    const parser = this.#parser;
    let frames = 0;
    let parsed = parser.next();
    while (parsed === "frame") {
      if (++frames % FRAMES_PER_CLOCK_READ === 0) this.now = this.#context.timers.now();
      this.#owner.onFrame();
      if (this.isClosed || this.#isHeld) break;
      if (this.#mayPause && this.isBackedUp) {
        this.#pause();
        break;
      }
      parsed = parser.next();
    }
    this.#owner.onBatchEnd();
    this.#delivering = false;
    this.flush();
    if (parsed === "broken") return this.#owner.onFault(parser.fault);
    if (frames > 0 || this.#partialSince === -1 || this.#partialBytes >= PROGRESS_BYTES) {
      this.#partialBytes = 0;
      const isReading = !this.isPaused && !this.#isHeld;
      this.#partialSince = parser.partial && isReading ? this.now : -1;
    }
  }

  /** Delivers nothing more until {@link release}. */
  hold(): void {
    this.#isHeld = true;
    this.#wire.pause();
  }

  /** Goes on after {@link hold}. */
  release(): void {
    this.#isHeld = false;
    if (this.isClosed) return;
    this.now = this.#context.timers.now();
    this.#deliver();
    if (!this.isClosed && !this.isPaused && !this.#isHeld) this.#wire.resume();
  }

  #pause(): void {
    this.isPaused = true;
    this.#wire.pause();
    this.#context.log("debug", "Reading paused: the peer is not reading its responses", {
      peer: this.remote,
      pendingBytes: this.pendingBytes,
    });
  }

  #onWritten(bytes: Uint8Array): void {
    this.#writingBytes -= bytes.length;
    this.#account();
    this.out.recycle(bytes);
    if (this.isClosed) return;
    if (this.#writingBytes > 0) this.#progressAt = this.#context.timers.now();
    if (this.#mayPause ? this.isBackedUp : this.congested) return;
    this.#owner.onDrained?.();
    if (!this.isPaused || this.pendingBytes > this.#context.settings.sendBufferBytesMax / 2) return;
    this.isPaused = false;
    this.now = this.#progressAt = this.#context.timers.now();
    this.#deliver();
    if (!this.isPaused && !this.isClosed) {
      // Silence counts from now on: before, there was no listener.
      this.readAt = this.#progressAt;
      this.#wire.resume();
    }
  }
}
