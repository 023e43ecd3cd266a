// One connection of a Redis client. Invariants: commands of one read are taken together, and the next ones when those are
// answered; commands and replies that wait in memory are bounded; a client that sends without reading is never left waiting; and
// the connection stays open while it owes replies, if it can, because clients resend the pipeline of a lost connection.

import { OutBuffer } from "../../base/out_buffer.ts";
import { FrameStream, type StreamOwner } from "../../rpc/frame_stream.ts";
import type { RpcContext } from "../../rpc/options.ts";
import type { Wire } from "../../rpc/tcp_transport.ts";
import { Client, type ClientList } from "./client.ts";
import { type CommandHolder, commandMemory } from "./command_memory.ts";
import { CommandParser } from "./command_parser.ts";
import { findWord } from "./commands/catalogue.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";
import { Conversation, type Said } from "./conversation.ts";
import type { Host, Suspend } from "./host.ts";
import { fitsArity } from "../evaluator/values/arguments.ts";
import { keysNamedBy } from "../evaluator/commands/command_table.ts";
import { refusal, type Reply, replyBytesOf } from "../evaluator/values/reply.ts";
import { BLOCKED_READ, replyMemory, type Requester, type Reservation } from "./reply_memory.ts";
import { SpoolingWire, type SpoolOwner } from "./reply_spool.ts";
import { raw, writeReply } from "./reply_writer.ts";
import { type StreamedReply, streamReply } from "./streamed_reply.ts";

/** Commands that wait, and their bytes; then reading stops. */
const WAITING_MAX = 10_000;
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
/** The part of the commands' share that one connection may read ahead. */
const WAITING_PART = 1 / 16;
const { redis_commands: commandShare } = threadMemory.accounts;
/** The approximate memory of a parsed command, without its arguments, and of a watched key. */
const ENTRY_BYTES = 100;
/** The output of a client that has read nothing for this long is spooled. */
const SPOOL_AFTER_MS = 200;
/** While unsent output delays other clients, a connection that has neither drained nor spooled its own for this long is closed. */
const STALLED_MS = 2000;
/** If the spool is full and the client has read nothing for this long, the rest of its pipeline is refused. */
const REFUSE_AFTER_MS = 5000;
const SPOOL_FULL = refusal(
  "ERR command not executed: too many unread replies (redis-spool-bytes-max); send shorter pipelines",
);
const REFUSALS_PER_WRITE = 1000;
/** The end of a refused pipeline may still be in the client's socket, so the connection waits this long for more commands. */
const REFUSED_LINGER_MS = 1000;
/** An incomplete command of up to this size may stay incomplete for any time, as in the buffer of a client that has not flushed. */
const PARTIAL_BYTES = 16 * 1024;
const EVICTED = "the gateway is short of memory, and this client took too long to send";
/** Commands that are done together: as many as answers of the size of late would fill so many bytes. */
const TOGETHER_MIN = 2;
const TOGETHER_FIRST = 4;
const TOGETHER_MAX = 4096;
const ANSWER_BYTES = 1024 * 1024;
/** A streamed reply pauses while this many bytes are unsent. */
const UNSENT_BYTES_MAX = 256 * 1024;
/** It counts as a reply of at most this size, which paces a burst of them. After a while it lets the next one start. */
const STREAM_BYTES = 3 * 1024 * 1024;
const STREAM_PACING_MS = 2000;

/** What a connection needs of its listener. */
export interface RedisListener extends ClientList {
  readonly host: Host;
  readonly context: RpcContext;
  /** A connection is gone. */
  forget(connection: RedisConnection): void;
}

/** A command, with the memory that it holds until it has its reply. */
interface Received extends Said {
  readonly bytes: number;
}

/** Reads a client's commands, runs them in groups within the memory budget, and writes the replies. */
export class RedisConnection implements StreamOwner, SpoolOwner, CommandHolder, Requester {
  readonly client: Client;
  chargedBytes = 0;
  readonly #listener: RedisListener;
  readonly #parser = new CommandParser();
  readonly #out = new OutBuffer();
  readonly #wire: SpoolingWire;
  readonly #stream: FrameStream;
  readonly #conversation: Conversation;
  #waiting: Received[] = [];
  /** The memory of the waiting and the running commands. */
  #waitingBytes = 0;
  /** The size of the open transaction when the running commands started. EXEC holds that memory until it has its reply. */
  #executingBytes = 0;
  /** The memory of subscriptions and watched keys that is charged to the budget. */
  #retainedBytes = 0;
  /** The connection neither reads nor starts commands until the budget has room for them. */
  #isPaused = false;
  /** The memory for the replies to the running commands. */
  #reservation: Reservation | undefined;
  /** The first of the commands that run, or wait for that memory. */
  #first: Said | undefined;
  /** Since when output has been waiting for the client, in monotonic ms. */
  #stalledSince: number | undefined;
  /** When the socket last took output or had none to take, and when input last arrived, with the byte counts at those times. */
  readonly #lastSent = { at: 0, bytes: 0 };
  readonly #lastReceived = { at: 0, bytes: 0 };
  /** For how long the client had read nothing at the last tick. */
  #unreadMs = 0;
  /** Once the spool has overflowed, the number of commands that are owed {@link SPOOL_FULL}. */
  #refusals: number | undefined;
  /** When no such error was owed for the first time, in monotonic ms. */
  #refusedAllAt: number | undefined;
  /** The connection ends when the client has no pipeline under way. */
  #isFinishing = false;
  /** The connection ends when its output has been sent. */
  #isEnding = false;
  #hasSent = false;
  /** Whether commands have run since a tick last found all output sent. */
  #owesReplies = false;
  /** The messages that a subscriber or monitor has been sent since its spool was last empty. */
  #spooledPushBytes = 0;
  /** The bytes of replies that were sent before their group was complete. */
  #streamedBytes = 0;
  #together = TOGETHER_FIRST;
  #isRunning = false;
  #isHeld = false;
  #isOpen = true;
  /** What ends the connection once all before it is answered. */
  #fault = "";
  #drained: (() => void) | undefined;
  /** While a reply is being streamed, the pushes that wait for its end. */
  #pushes: OutBuffer | undefined;

  constructor(wire: Wire, listener: RedisListener) {
    this.#listener = listener;
    this.client = new Client(listener.host, listener, wire.remote);
    this.#conversation = new Conversation(
      this.client,
      this.#out,
      () => this.#beforeBlocking(),
      () => this.#betweenRounds(),
      (reply) => this.#sendStreamed(reply),
    );
    const { send } = this.client;
    this.client.send = (reply) => {
      if (!this.#isOpen || this.#isEnding) return;
      if (this.#wire.spooledBytes === 0) this.#spooledPushBytes = 0;
      // Messages do not wait for who does not read, and none is left out.
      if (this.#isTooFarBehind) {
        return this.#close("Closed a connection that does not read its messages");
      }
      if (this.#pushes !== undefined) return writeReply(this.#pushes, reply, this.client.version);
      const before = this.#out.end;
      send(reply);
      const { subscriptions, isMonitor } = this.client;
      if (subscriptions.isListening || isMonitor) this.#spooledPushBytes += this.#out.end - before;
      this.#stream.queued();
    };
    this.client.gather = (read) => this.#gather(read);
    this.client.suspend = (...pause) => this.#suspending(this.#reservation!)(...pause);
    this.client.hangUp = (reason) => this.hangUp(reason);
    this.#parser.isStranger = this.client.account === undefined;
    this.#wire = new SpoolingWire(wire, listener.host.spool, this);
    const { context } = listener;
    this.#stream = new FrameStream(this.#wire, this.#parser, this.#out, context, this, true);
    this.#lastSent.at = this.#lastReceived.at = this.#stream.now;
  }

  /** Subscribers and monitors get output without asking for it, so theirs is spooled only while it includes replies. */
  get #maySpool(): boolean {
    const { account, subscriptions, isMonitor } = this.client;
    return account !== undefined && (this.#owesReplies || !subscriptions.isListening && !isMonitor);
  }

  /** Whether another push would exceed the limits. Replies alone may fill the send buffer until they are spooled. */
  get #isTooFarBehind(): boolean {
    const { sendBufferBytesMax } = this.#listener.context.settings;
    if ((this.#pushes?.end ?? 0) + this.#spooledPushBytes > sendBufferBytesMax) return true;
    return this.#maySpool
      ? this.#stream.pendingBytes >= 2 * sendBufferBytesMax
      : this.#stream.congested;
  }

  /** Whether the gateway has stopped reading, so that the client may be blocked in sending. */
  get #isInputStopped(): boolean {
    return this.#isHeld || this.#isPaused || this.#stream.isPaused;
  }

  /** Whether no more replies should be produced. Beyond the send buffer, the spool grows only for a client that has stopped reading. */
  get #isBackedUp(): boolean {
    if (this.#stream.isBackedUp) return true;
    const { spooledBytes } = this.#wire;
    if (spooledBytes === 0) return false;
    if (this.#wire.isFull) return true;
    const { sendBufferBytesMax, keepAliveMs } = this.#listener.context.settings;
    if (spooledBytes < sendBufferBytesMax) return false;
    if (this.#isInputStopped) return this.#unreadMs < SPOOL_AFTER_MS;
    // Commands that wait hold memory, so they are eventually executed even if their client is not blocked.
    return this.#pushes !== undefined || this.#unreadMs < keepAliveMs;
  }

  /** Settles when more replies may be produced, or the connection is closed. */
  #drain(): Promise<void> {
    return new Promise((drained) => this.#drained = drained);
  }

  #wake(): void {
    if (this.#drained === undefined || (this.#isOpen && this.#isBackedUp)) return;
    this.#drained();
    this.#drained = undefined;
  }

  get receivedBytes(): number {
    return this.#parser.pushedBytes;
  }

  onRead(): void {}

  onSent(bytes: number): void {
    this.client.host.counts.bytesOut += bytes;
    this.#hasSent = true;
  }

  onFrame(): void {
    const { args, problem, bytes } = this.#parser;
    const held = ENTRY_BYTES + (problem === "" ? bytes : 0);
    this.#waiting.push({ args, problem, bytes: held });
    this.#waitingBytes += held;
    this.client.host.counts.bytesIn += bytes;
    // What a stranger may send next depends on whether this lets him in.
    if (this.#isFull(1) || this.#parser.isStranger) this.#hold();
  }

  /** Whether the connection has read ahead this part of what it may. */
  #isFull(part: number): boolean {
    const bytesMax = Math.min(WAITING_BYTES_MAX, WAITING_PART * commandShare.limitBytes);
    return this.#waiting.length >= part * WAITING_MAX || this.#waitingBytes >= part * bytesMax;
  }

  #hold(): void {
    this.#isHeld = true;
    this.#stream.hold();
  }

  onBatchEnd(): void {
    this.#charge();
    this.#wake();
    if (this.#isRunning || this.#isPaused || this.#isEnding) return;
    if (this.#waiting.length > 0) void this.#run();
    else this.#endIfOver();
  }

  /** The bytes of the transaction, from its first queued command until EXEC has its reply. */
  get #transactionBytes(): number {
    const { transaction } = this.client;
    const queued = transaction === undefined || transaction.commands.length === 0
      ? 0
      : transaction.bytes;
    return Math.max(queued, this.#executingBytes);
  }

  /** Reports the connection's memory to the budget, and pauses or resumes as the budget decides. */
  #charge(): void {
    const { subscriptions, watched } = this.client;
    let watchedBytes = 0;
    for (const { key, seen } of watched) {
      watchedBytes += ENTRY_BYTES + key.length + (seen?.length ?? 0);
    }
    const retained = this.#isOpen ? subscriptions.bytes + watchedBytes : 0;
    commandMemory.retain(retained - this.#retainedBytes);
    this.#retainedBytes = retained;
    const bytes = this.#isOpen
      ? this.#waitingBytes + this.#parser.partialBytes + this.#transactionBytes
      : 0;
    if (commandMemory.require(this, bytes)) return this.resume();
    this.#isPaused = true;
    this.#stream.hold();
  }

  resume(): void {
    if (!this.#isPaused || !this.#isOpen) return;
    this.#isPaused = false;
    const staysHeld = this.#isHeld || this.#fault !== "" || this.#refusals !== undefined;
    if (staysHeld || this.client.isLeaving) this.onBatchEnd();
    else this.#stream.release();
  }

  evict(): void {
    if (this.#isRunning) return;
    this.#parser.discard(`OOM command not executed: ${EVICTED} it`);
    const { transaction } = this.client;
    if (transaction !== undefined) {
      transaction.commands.length = transaction.bytes = 0;
      transaction.isBroken = true;
      transaction.eviction = refusal(`EXECABORT Transaction discarded: ${EVICTED} EXEC`);
    }
    this.#charge();
  }

  /** A blocked command must not keep the memory for a reply. */
  #beforeBlocking(): void {
    replyMemory.finish(this.#reservation!, this.#out.end);
    this.#stream.flush();
  }

  /** Sends the replies that a pipeline has so far, so that they do not pile up. */
  #betweenRounds(): Promise<void> | undefined {
    this.#streamedBytes += this.#out.end;
    if (!this.#isOpen) return void this.#out.take();
    this.#stream.flush();
    return this.#isBackedUp ? this.#drain() : undefined;
  }

  async #sendStreamed(reply: StreamedReply): Promise<void> {
    const finish = (): void => replyMemory.finish(this.#reservation!, STREAM_BYTES);
    const pacing = setTimeout(finish, STREAM_PACING_MS);
    let sent = 0;
    const pushes = this.#pushes = new OutBuffer();
    const failure = await streamReply(reply, this.client, this.#out, async () => {
      sent += this.#out.end;
      this.#stream.flush();
      while (this.#isOpen && (this.#stream.pendingBytes > UNSENT_BYTES_MAX || this.#isBackedUp)) {
        await this.#drain();
      }
      return this.#isOpen;
    });
    clearTimeout(pacing);
    this.#streamedBytes += Math.min(sent, STREAM_BYTES);
    this.#pushes = undefined;
    if (failure === undefined) return raw(this.#out, pushes.take());
    const fields = { peer: this.client.remote, reason: failure };
    this.#listener.context.log(
      "warn",
      "Closed a connection in the middle of a large reply",
      fields,
    );
    this.drop();
  }

  #suspending(reservation: Reservation): Suspend {
    return (work, waitedMs) =>
      this.client.whileConnected(() => replyMemory.suspend(reservation, work), waitedMs);
  }

  async #gather(read: (suspend: Suspend) => Promise<Reply>): Promise<Reply> {
    const reservation = await replyMemory.reserve(BLOCKED_READ, 1);
    let reply: Reply | undefined;
    try {
      return reply = await read(this.#suspending(reservation));
    } finally {
      replyMemory.finish(reservation, reply === undefined ? 0 : replyBytesOf(reply));
    }
  }

  partition(): number | undefined {
    const [word, ...args] = this.#first?.args ?? [];
    const command = word && findWord(word).command;
    if (command === undefined || !fitsArity(command.arity, args.length)) return undefined;
    const [key] = keysNamedBy(command, args);
    if (key === undefined || this.client.account === undefined) return undefined;
    const parts = this.client.keyspace.parts();
    if (!(parts instanceof Promise)) return parts.of(key);
    // Without routes, all keys count as one partition. The commands themselves report a failed lookup.
    parts.catch(() => {});
    return 0;
  }

  /** Grows by the memory of each reply while a group of commands runs. */
  get #replyBytes(): number {
    return this.#streamedBytes + this.#out.end;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    const { timers } = this.#listener.context;
    // Read when these commands came.
    let startedAt = this.#stream.now;
    try {
      while (this.#isOpen && this.#waiting.length > 0) {
        const some = this.#next();
        const name = nameOf(this.#first = some[0]!);
        const reserving = replyMemory.reserve(name, wordsOf(some), this);
        this.#reservation = reserving instanceof Promise ? await reserving : reserving;
        const before = this.#replyBytes;
        this.#executingBytes = this.#transactionBytes;
        this.#owesReplies = true;
        const work = this.#conversation.perform(some);
        // What is held goes on in a turn of its own.
        if (work !== undefined || this.#isHeld) await work;
        this.#executingBytes = 0;
        this.#first = undefined;
        const endedAt = timers.now();
        this.#conversation.took(some, startedAt, endedAt);
        const bytes = this.#replyBytes - before;
        replyMemory.finish(this.#reservation, bytes);
        if (!this.#isOpen) break;
        this.#adapt(some.length, bytes);
        this.#stream.flush(endedAt);
        for (const command of some) this.#waitingBytes -= command.bytes;
        this.#charge();
        if (this.#isBackedUp) await this.#drain();
        this.#readOn();
        if (this.#waiting.length > 0) startedAt = timers.now();
      }
    } catch (error) {
      this.#listener.context.log("error", "A command failed", { peer: this.client.remote, error });
      if (this.#reservation !== undefined) replyMemory.finish(this.#reservation, 0);
      this.drop();
    }
    this.#isRunning = false;
    if (this.#isOpen && this.client.hasAbandoned) {
      this.#logClose("it was closing while a command waited for a busy key");
    }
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
    if (this.#isRunning || this.#waiting.length > 0) return;
    if (this.#refusals !== undefined) return this.#sendRefusals();
    if (this.#isInputStopped) return;
    const isFinished = this.#isFinishing && !this.#parser.partial &&
      this.client.transaction === undefined;
    if (this.client.hasSaidAll || isFinished) this.end();
  }

  /**
   * Reads the rest of the input without executing it, so that the client can finish sending and read an error for each command.
   * The connection then ends, because a refused command may have been a MULTI or SELECT on which later ones depend.
   */
  #refuseRest(): void {
    this.#listener.context.log(
      "warn",
      "Refused the rest of a pipeline, because its unread replies exceed redis-spool-bytes-max or cannot be written to redis-spool-dir",
      { peer: this.client.remote, spooledBytes: this.#wire.spooledBytes },
    );
    this.#refusals = 0;
    this.#stream.hold();
    const count = (): void => {
      while (this.#parser.next() === "frame") this.#refusals!++;
      this.#parser.discard("refused");
      this.#endIfOver();
    };
    this.#wire.divert({
      onData: (chunk) => {
        this.#parser.push(chunk);
        count();
      },
      onEnd: () => this.#stream.onEnd(),
      onClose: (reason) => this.#stream.onClose(reason),
    });
    count();
  }

  #sendRefusals(): void {
    if (!this.#isOpen || this.#isEnding || !this.#wire.isDrained) return;
    const count = Math.min(this.#refusals!, REFUSALS_PER_WRITE);
    if (count === 0) {
      const now = this.#listener.context.timers.now();
      const isOver = now - (this.#refusedAllAt ??= now) >= REFUSED_LINGER_MS &&
        !this.#parser.partial;
      if (isOver || this.#parser.fault !== "" || this.client.hasSaidAll) this.end();
      return;
    }
    this.#refusals! -= count;
    for (let i = 0; i < count; i++) writeReply(this.#out, SPOOL_FULL, this.client.version);
    this.#stream.flush();
  }

  #next(): readonly Received[] {
    const all = this.#waiting;
    if (all.length <= this.#together) {
      this.#waiting = [];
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
    else if (this.#refusals !== undefined) return;
    else if (this.#isHeld && (this.#waiting.length === 0 || !this.#isFull(1 / 2))) {
      this.#isHeld = false;
      if (!this.#isPaused) this.#stream.release();
    }
  }

  #adapt(commands: number, bytes: number): void {
    const fitting = Math.floor(ANSWER_BYTES * commands / Math.max(1, bytes));
    const most = Math.min(TOGETHER_MAX, this.#together * 4);
    this.#together = Math.max(TOGETHER_MIN, Math.min(most, fitting));
  }

  onDrained(): void {
    this.#stalledSince = undefined;
    this.#wake();
    replyMemory.wake();
  }

  onProgress(): void {
    this.#unreadMs = 0;
    this.#wake();
    if (this.#isEnding) this.end();
    else if (this.#refusals !== undefined) this.#endIfOver();
  }

  onSpoolError(error: unknown, isLost: boolean): void {
    const message = "Cannot keep unread replies on disk; check redis-spool-dir";
    this.#listener.context.log("error", message, { peer: this.client.remote, error });
    if (isLost) this.drop();
  }

  /** What came before is answered first. */
  onFault(reason: string): void {
    this.#fault = reason;
    this.#stream.hold();
    if (this.#isRunning) return;
    // Commands that wait for memory precede the fault.
    if (this.#waiting.length > 0) void this.#run();
    else this.#endWith(reason);
  }

  #endWith(fault: string): void {
    if (!this.#isOpen || this.#isEnding) return;
    const { log } = this.#listener.context;
    // A connection that has executed nothing may be a port scanner.
    const level = this.#wire.sentBytes > 0 && !this.#parser.isStranger ? "info" : "debug";
    log(level, "Connection closed after a protocol error", {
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
    return idleSeconds > 0 && !this.#isRunning && !this.#isPaused && !subscriptions.isListening &&
      !isMonitor && this.#wire.isDrained &&
      now - activeAt > 1000 * idleSeconds;
  }

  /** Spools stalled output, and applies the timeouts. @param isOutputShort Unsent output delays other clients. */
  tick(now: number, isOutputShort: boolean): void {
    if (!this.#isOpen) return;
    if (!this.#hasSent) this.#out.trim();
    this.#hasSent = false;
    if (this.#isFinishing && this.client.unblock !== undefined) this.leave();
    if (!this.client.isLeaving && this.client.account?.hasEnded?.()) {
      this.leave("its user was dropped or has another password");
    }
    this.#checkInput(now);
    this.#checkOutput(now, isOutputShort);
    if (this.#refusedAllAt !== undefined) this.#endIfOver();
    const lateness = this.#parser.isStranger ? this.#stream.lateness(now) : undefined;
    const late = lateness ?? (this.#isIdle(now) ? "idle" : undefined);
    if (late === undefined || !this.#isOpen) return;
    const { log } = this.#listener.context;
    log("debug", "Connection closed", { peer: this.client.remote, reason: late });
    this.drop();
  }

  /** Discards a large command that has stopped arriving, if its memory may soon be needed. */
  #checkInput(now: number): void {
    const last = this.#lastReceived;
    if (last.bytes !== this.receivedBytes) {
      Object.assign(last, { at: now, bytes: this.receivedBytes });
    }
    const isLate = now - last.at >= this.#listener.context.settings.frameTimeoutMs;
    if (!isLate || this.#isInputStopped || this.#parser.partialBytes <= PARTIAL_BYTES) return;
    if (commandShare.usedBytes >= commandShare.limitBytes / 2) this.evict();
  }

  #checkOutput(now: number, isOutputShort: boolean): void {
    const [wire, last] = [this.#wire, this.#lastSent];
    if (wire.isDrained || last.bytes !== wire.sentBytes) {
      last.at = now;
      last.bytes = wire.sentBytes;
    }
    if (wire.isDrained) {
      this.#owesReplies &&= this.#isRunning;
      return void (this.#stalledSince = undefined);
    }
    const unreadMs = this.#unreadMs = now - last.at;
    const pendingMs = now - (this.#stalledSince ??= now);
    const isStalled = unreadMs >= SPOOL_AFTER_MS;
    const spools = this.#maySpool && wire.canSpool;
    if (spools && (isStalled || (isOutputShort && pendingMs >= SPOOL_AFTER_MS))) wire.spool();
    this.#wake();
    if (!spools && isOutputShort && pendingMs >= STALLED_MS) {
      return this.#close("Closed a slow reader, because memory for responses is short");
    }
    const { keepAliveMs } = this.#listener.context.settings;
    if (this.#maySpool) {
      // A streamed reply holds a snapshot, so it cannot wait forever.
      if (!wire.isFull && (this.#pushes === undefined || this.#isInputStopped)) return;
      const mayRefuse = this.#refusals === undefined && !this.#isEnding && this.#fault === "";
      const isDeadlocked = this.#isInputStopped && this.#isBackedUp &&
        unreadMs >= Math.min(REFUSE_AFTER_MS, keepAliveMs);
      if (mayRefuse && isDeadlocked) {
        this.#lastReceived.at = now;
        return this.#refuseRest();
      }
      if (now - this.#lastReceived.at < 2 * keepAliveMs) return;
    }
    if (unreadMs < 2 * keepAliveMs) return;
    this.#close(
      "Closed a connection that has read nothing for twice rpc-keep-alive, and whose output is streamed or exceeds redis-spool-bytes-max",
    );
  }

  /** Closes a connection that is still owed output. */
  #close(message: string): void {
    const pendingBytes = this.#stream.pendingBytes + this.#wire.spooledBytes;
    this.#listener.context.log("warn", message, { peer: this.client.remote, pendingBytes });
    this.drop();
  }

  /** Closes at once, and logs why. */
  hangUp(reason: string): void {
    if (!this.#isOpen) return;
    this.#logClose(reason);
    this.drop();
  }

  /** It is a warning if replies are owed, because the client may then resend commands that were executed. */
  #logClose(reason: string): void {
    const isOwed = this.#isRunning || this.#waiting.length > 0 || !this.#wire.isDrained;
    const fields = { peer: this.client.remote, reason };
    this.#listener.context.log(isOwed ? "warn" : "info", "Closed a connection", fields);
  }

  /** Ends the connection after the pipeline or transaction that is under way, so that the client does not resend a part of it. */
  finish(): void {
    this.#isFinishing = true;
    if (this.client.unblock !== undefined) this.leave();
    else this.#endIfOver();
  }

  /** Nothing more is read; ends when what runs is answered. @param reason Is logged, unless the gateway stops */
  leave(reason?: string): void {
    // A blocked command has had no effect.
    const isCutShort = this.client.unblock === undefined || this.#waiting.length > 0;
    if ((isCutShort || reason !== undefined) && !this.client.isLeaving) {
      this.#logClose(reason ?? "the gateway stops during its pipeline");
    }
    this.client.isLeaving = true;
    this.#stream.hold();
    if (!this.#isRunning) this.end();
  }

  /** Closes when the client has been sent all replies. */
  end(): void {
    if (!this.#isOpen) return;
    this.#isEnding = this.client.isLeaving = true;
    this.#stream.flush();
    if (!this.#wire.isDrained) {
      // Input is discarded meanwhile, because a client that is still sending would never read.
      const onClose = (reason: string): void => this.#stream.onClose(reason);
      this.#stream.hold();
      return this.#wire.divert({ onData() {}, onEnd: () => true, onClose });
    }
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
    this.#wire.release();
    this.#charge();
    this.onDrained();
    this.#conversation.close();
    this.#listener.forget(this);
  }
}

/** The name of a command, or "" if it is unknown. */
function nameOf({ args: [first] }: Said): string {
  const word = first && findWord(first);
  return (word?.own ?? word?.command)?.name ?? "";
}

function wordsOf(commands: readonly Said[]): number {
  let words = 1;
  for (const { args } of commands) words += args.length;
  return words;
}
