// One connection of a Redis client. Invariants: commands of one read are taken together, and the next ones when those are
// answered; what waits, as commands or as answers, is bounded, and then nothing more is read; a write whose outcome is
// open is answered and the connection stays, because clients repeat what a lost connection leaves open.

import { threadMemory } from "../../base/memory_budget.ts";
import { OutBuffer } from "../../base/out_buffer.ts";
import { FrameStream, type StreamOwner } from "../../rpc/frame_stream.ts";
import type { RpcContext } from "../../rpc/options.ts";
import type { Wire } from "../../rpc/tcp_transport.ts";
import { Client, type ClientList } from "./client.ts";
import { CommandParser } from "./command_parser.ts";
import { Conversation, type Said } from "./conversation.ts";
import type { Host } from "./host.ts";
import { refusal } from "../evaluator/reply.ts";
import { writeReply } from "./reply_writer.ts";

/** Commands that wait, and their bytes; then reading stops. */
const WAITING_MAX = 10_000;
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
/** Where memory is short, one connection has this part of the share of requests. */
const WAITING_PART = 1 / 16;
const { requests } = threadMemory.accounts;
/** Commands that are done together: as many as answers of the size of late would fill so many bytes. */
const TOGETHER_MIN = 2;
const TOGETHER_FIRST = 4;
const TOGETHER_MAX = 4096;
const ANSWER_BYTES = 1024 * 1024;

/** What a connection needs of its listener. */
export interface RedisListener extends ClientList {
  readonly host: Host;
  readonly context: RpcContext;
  /** A connection is gone. */
  forget(connection: RedisConnection): void;
}

/** See the file comment. */
export class RedisConnection implements StreamOwner {
  readonly client: Client;
  readonly #listener: RedisListener;
  readonly #parser = new CommandParser();
  readonly #out = new OutBuffer();
  readonly #stream: FrameStream;
  readonly #conversation: Conversation;
  #waiting: Said[] = [];
  #waitingBytes = 0;
  #together = TOGETHER_FIRST;
  #isRunning = false;
  #isHeld = false;
  #isOpen = true;
  /** What ends the connection once all before it is answered. */
  #fault = "";
  #drained: (() => void) | undefined;

  constructor(wire: Wire, listener: RedisListener) {
    this.#listener = listener;
    this.client = new Client(listener.host, listener, wire.remote);
    this.#conversation = new Conversation(this.client, this.#out, () => this.#stream.flush());
    const { send } = this.client;
    this.client.send = (reply) => {
      if (!this.#isOpen) return;
      // Messages do not wait for who does not read, and none is left out.
      if (this.#stream.congested) return this.drop();
      send(reply);
      this.#stream.queued();
    };
    this.client.hangUp = () => this.drop();
    this.#parser.isStranger = this.client.account === undefined;
    this.#stream = new FrameStream(wire, this.#parser, this.#out, listener.context, this, true);
  }

  onRead(): void {}

  onSent(bytes: number): void {
    this.client.host.counts.bytesOut += bytes;
  }

  onFrame(): void {
    const { args, problem, bytes } = this.#parser;
    this.#waiting.push({ args, problem });
    this.#waitingBytes += bytes;
    this.client.host.counts.bytesIn += bytes;
    const isFull = this.#waiting.length >= WAITING_MAX ||
      this.#waitingBytes >= Math.min(WAITING_BYTES_MAX, WAITING_PART * requests.limitBytes);
    // What a stranger may send next depends on whether this lets him in.
    if (isFull || this.#parser.isStranger) this.#hold();
  }

  #hold(): void {
    this.#isHeld = true;
    this.#stream.hold();
  }

  onBatchEnd(): void {
    if (this.#isRunning) return;
    if (this.#waiting.length > 0) void this.#run();
    else this.#endIfOver();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    const { timers } = this.#listener.context;
    // Read when these commands came.
    let startedAt = this.#stream.now;
    try {
      while (this.#isOpen && this.#waiting.length > 0) {
        const some = this.#next();
        const before = this.#out.end;
        const work = this.#conversation.perform(some);
        // What is held goes on in a turn of its own.
        if (work !== undefined || this.#isHeld) await work;
        const endedAt = timers.now();
        this.#conversation.took(some, startedAt, endedAt);
        if (!this.#isOpen) break;
        this.#adapt(some.length, this.#out.end - before);
        this.#stream.flush(endedAt);
        if (this.#stream.isBackedUp) await new Promise<void>((drained) => this.#drained = drained);
        this.#readOn();
        if (this.#waiting.length > 0) startedAt = timers.now();
      }
    } catch (error) {
      this.#listener.context.log("error", "A command failed", { peer: this.client.remote, error });
      this.drop();
    }
    this.#isRunning = false;
    if (this.#fault !== "") this.#endWith(this.#fault);
    else if (this.client.isLeaving) this.end();
    else this.#endIfOver();
  }

  /** As `printf "GET a\r\n" | nc HOST PORT` does. */
  onEnd(): void {
    // What it waits for would be lost if it has gone.
    if (this.client.unblock !== undefined) return this.drop();
    this.client.hasSaidAll = true;
    if (!this.#isRunning) this.#endIfOver();
  }

  #endIfOver(): void {
    const hasMore = this.#waiting.length > 0 || this.#isHeld || this.#stream.isPaused;
    if (this.client.hasSaidAll && !hasMore) this.end();
  }

  #next(): readonly Said[] {
    const all = this.#waiting;
    if (all.length <= this.#together) {
      this.#waiting = [];
      this.#waitingBytes = 0;
      return all;
    }
    this.#waiting = all.slice(this.#together);
    return all.slice(0, this.#together);
  }

  /** What was said together is answered. */
  #readOn(): void {
    const { client } = this;
    if (client.isBrowser) {
      const { log } = this.#listener.context;
      log("warn", "Closed a connection that sent an HTTP request", { peer: client.remote });
      return this.drop();
    }
    this.#parser.isStranger = client.account === undefined;
    if (client.isLeaving) this.#waiting = [];
    else if (this.#isHeld && this.#waiting.length < WAITING_MAX / 2) {
      this.#isHeld = false;
      this.#stream.release();
    }
  }

  #adapt(commands: number, bytes: number): void {
    const fitting = Math.floor(ANSWER_BYTES * commands / Math.max(1, bytes));
    const most = Math.min(TOGETHER_MAX, this.#together * 4);
    this.#together = Math.max(TOGETHER_MIN, Math.min(most, fitting));
  }

  onDrained(): void {
    this.#drained?.();
    this.#drained = undefined;
  }

  /** What came before is answered first. */
  onFault(reason: string): void {
    this.#fault = reason;
    this.#stream.hold();
    if (!this.#isRunning) this.#endWith(reason);
  }

  #endWith(fault: string): void {
    if (!this.#isOpen) return;
    const { log } = this.#listener.context;
    log("debug", "Connection closed after a protocol error", {
      peer: this.client.remote,
      reason: fault,
    });
    writeReply(this.#out, refusal(`ERR ${fault}`), this.client.version);
    this.end();
  }

  onGone(): void {
    this.#over();
  }

  /** Whether the client has said nothing for longer than CONFIG SET allows. */
  #isIdle(now: number): boolean {
    const { host, activeAt, subscriptions, isMonitor } = this.client;
    const { idleSeconds } = host.counts.settings;
    return idleSeconds > 0 && !this.#isRunning && !subscriptions.isListening && !isMonitor &&
      now - activeAt > 1000 * idleSeconds;
  }

  /** Looks at the clock. */
  tick(now: number): void {
    if (!this.#isOpen) return;
    const late = this.#stream.lateness(now) ?? (this.#isIdle(now) ? "idle" : undefined);
    if (late === undefined) return;
    const { log } = this.#listener.context;
    log("debug", "Connection closed", { peer: this.client.remote, reason: late });
    this.drop();
  }

  /** Nothing more is read; ends when what runs is answered. */
  leave(): void {
    this.client.isLeaving = true;
    this.#stream.hold();
    if (!this.#isRunning) this.end();
  }

  /** Sends what is answered, and closes. */
  end(): void {
    if (!this.#isOpen) return;
    this.#stream.end();
    this.#over();
  }

  /** Closes at once. */
  drop(): void {
    if (!this.#isOpen) return;
    this.#stream.destroy();
    this.#over();
  }

  #over(): void {
    this.#isOpen = false;
    // What the client waits for is not wanted any more, and would be lost.
    this.client.isLeaving = true;
    this.client.unblock?.("timeout");
    this.#waiting = [];
    this.onDrained();
    this.#listener.forget(this);
  }
}
