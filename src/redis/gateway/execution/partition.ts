// The executor of single-partition commands. It works in rounds, and each round sends one request to each partition. A server
// may execute only the first commands of a request, and the others are sent again in the next round.
// Invariants: the commands for a partition are executed in order, and at most once; the replies that wait for an earlier one
// are bounded. docs/internals/redis-gateway.md, "Rounds".

import { Semaphore } from "../../../base/async.ts";
import { adviceOf, Err, StoreError } from "../../../base/errors.ts";
import type { Command } from "../../evaluator/commands/command.ts";
import { SpaceNeed } from "../../evaluator/values/disk_space.ts";
import { refusal, type Reply, replyBytesOf } from "../../evaluator/values/reply.ts";
import { failureReply } from "../errors.ts";
import type { KeyedCall, Parts, Suspend } from "../host.ts";
import { sendPublished } from "../messages.ts";
import { ABANDONED, completeListing, type PendingCommand, type Step, type Target } from "./plan.ts";
import { hasLongList, isTooLarge } from "./route.ts";
import { REQUEST_BYTES_MAX, REQUEST_COMMANDS_MAX, runShared } from "./shared_requests.ts";
import { NEEDS_PAGING, needsPaging } from "../../evaluator/view/row_budget.ts";
import { StreamedReply } from "../streamed_reply.ts";
import { spaceCostOf } from "../../evaluator/commands/command_table.ts";

/** The commands that a round chooses from. A DEL may have 400,000 keys. */
export const WINDOW_MAX = 8192;
const ROUND_REQUESTS_MAX = 64;
/** The size at which requests start again after a shared one was cut short. It doubles with each complete response. */
const RESTART_COMMANDS = 4;
/** With more bytes of replies waiting for an earlier command, only that command's partition gets a request. */
const WAITING_BYTES_MAX = 4 * 1024 * 1024;
/** A batch that has received so many bytes needs a slot for its further rounds. */
const LARGE_BYTES = 128 * 1024;
/** Shared by the connections of a thread, so that large replies are gathered a few at a time. */
const largeSlots = new Semaphore(4);

/** The clocks of the gateway and a server are assumed to differ in rate by less than this factor. */
const CLOCK_RATE_MAX = 1.01;

const UNAVAILABLE = refusal(
  "TRYAGAIN not executed, because the partition did not respond to an earlier command of this pipeline",
);

/**
 * How the commands of different partitions relate: they run concurrently, one partition after another, or concurrently with a
 * report of whether their keys have changed since the batch started.
 */
type Mode = "concurrent" | "sequential" | "snapshot";

/** A command, or one key's part of a scattered command. */
export class KeyedCommand implements KeyedCall {
  readonly name: string;
  reply: Reply | undefined = undefined;
  wantsAge = false;
  rowsMax: number | undefined = undefined;

  /** @param key Any of its keys. @param whole The scattered command that it is a part of. */
  constructor(
    readonly key: Uint8Array,
    readonly command: Command,
    readonly args: readonly Uint8Array[],
    readonly onReply: PendingCommand["onReply"],
    readonly whole?: { readonly hasFailed: boolean; end(): void },
  ) {
    this.name = command.name;
  }

  get isOpen(): boolean {
    return this.reply === undefined && this.whole?.hasFailed !== true;
  }

  answer(reply: Reply, hasChanged = false): void {
    this.onReply(this.reply = reply, hasChanged);
  }
}

/** The commands of one round for one partition. */
interface Request {
  readonly partition: number;
  readonly commands: KeyedCommand[];
  /** Of the arguments. The text of a repeated script counts once. */
  bytes: number;
  isFull: boolean;
  isWrite: boolean;
  /** Its only command has too many arguments to be sent. */
  isLarge: boolean;
}

/** See the file comment. */
export class PartitionBatch {
  readonly #target: Target;
  /** From the first command without a reply on. */
  #window: KeyedCommand[] = [];
  /** The commands after the window. */
  #rest: Iterator<KeyedCommand> | undefined;
  /** By partition: how many commands its next request may have. Absent in the first round. */
  #limits: Map<number, number> | undefined;
  #isCheap = true;
  #receivedBytes = 0;
  #waitingBytes = 0;
  readonly #mode: Mode;
  /** The start of a snapshot, in monotonic and in Unix ms. */
  readonly #start: { readonly mono: number; readonly wall: number } | undefined;
  /** The partitions of the first round. */
  #firstParts: Parts | undefined;
  /** Present while the batch has one of the {@link largeSlots}. */
  #releaseSlot: (() => void) | undefined;

  constructor(target: Target, mode: Mode = "concurrent") {
    this.#target = target;
    this.#mode = mode;
    this.#start = mode === "snapshot" ? { mono: performance.now(), wall: Date.now() } : undefined;
  }

  /** Sends no further request. */
  stop(): void {
    this.#window = [];
    this.#rest = undefined;
  }

  get isFull(): boolean {
    return this.#window.length >= WINDOW_MAX;
  }

  add(command: KeyedCommand): void {
    this.#isCheap &&= isCheap(command.command);
    command.wantsAge = this.#mode === "snapshot";
    command.rowsMax = this.#target.rowsMax;
    this.#window.push(command);
  }

  /** The iterator is read only as far as the window has room. */
  addAll(commands: Iterator<KeyedCommand>): void {
    this.#rest = commands;
    while (!this.isFull) {
      const next = commands.next();
      if (next.done === true) return void (this.#rest = undefined);
      this.add(next.value);
    }
  }

  /** Resolves when every command has its reply. */
  async run(): Promise<void> {
    await this.#round();
    while (this.#advance()) {
      await this.#target.writeReplies();
      if (this.#receivedBytes < LARGE_BYTES) await this.#round();
      else await this.#largeRounds();
    }
  }

  /** Keeps the slot until a command is complete, because only then can memory be released, or until it waits for a large write. */
  async #largeRounds(): Promise<void> {
    const { whole } = this.#window[0]!;
    this.#releaseSlot = await largeSlots.acquire();
    try {
      do await this.#round(); while (
        whole !== undefined && this.#releaseSlot !== undefined && this.#advance() &&
        this.#window[0]!.whole === whole
      );
    } finally {
      this.#leaveSlot();
    }
  }

  #leaveSlot(): void {
    this.#releaseSlot?.();
    this.#releaseSlot = undefined;
  }

  readonly #suspend: Suspend = (work, waitedMs) => {
    this.#leaveSlot();
    return this.#target.suspend(work, waitedMs);
  };

  /** Drops the finished commands at the start of the window, and refills it. @returns Whether any are left. */
  #advance(): boolean {
    for (const { whole } of this.#window) whole?.end();
    const window = this.#window;
    const first = window.findIndex(({ isOpen }) => isOpen);
    if (first < 0 && this.#rest === undefined) return (this.#window = [], false);
    this.#limits ??= new Map();
    this.#waitingBytes = 0;
    for (const [i, { reply }] of window.entries()) {
      const bytes = reply === undefined ? 0 : replyBytesOf(reply);
      if (first >= 0 && i > first) {
        this.#waitingBytes += reply instanceof StreamedReply ? Infinity : bytes;
      } else this.#receivedBytes += bytes;
    }
    this.#window = first < 0 ? [] : window.slice(first);
    if (this.#rest !== undefined) this.addAll(this.#rest);
    return this.#window.some(({ isOpen }) => isOpen);
  }

  #round(): Promise<unknown> {
    const parts = this.#target.keyspace.parts();
    if (!(parts instanceof Promise)) return this.#sendAll(parts);
    return parts.then((known) => this.#sendAll(known), (error) => {
      for (const one of this.#window) if (one.isOpen) one.answer(failureReply(error, false));
    });
  }

  #sendAll(parts: Parts): Promise<unknown> {
    this.#firstParts ??= parts;
    const requestsMax = this.#waitingBytes > WAITING_BYTES_MAX ? 1 : ROUND_REQUESTS_MAX;
    const requests = new Map<number, Request>();
    for (const command of this.#window) {
      if (!command.isOpen) continue;
      const partition = parts.of(command.key);
      let request = requests.get(partition);
      if (request === undefined) {
        // A split may have divided the commands of one partition.
        if (this.#mode === "sequential" && requests.size > 0) break;
        if (requests.size === requestsMax) continue;
        request = {
          partition,
          commands: [],
          bytes: 0,
          isFull: false,
          isWrite: false,
          isLarge: false,
        };
        requests.set(partition, request);
      }
      if (!request.isFull) this.#fill(request, command);
    }
    const sent: Promise<void>[] = [];
    for (const request of requests.values()) sent.push(this.#send(request, parts));
    return sent.length === 1 ? sent[0]! : Promise.all(sent);
  }

  /** Adds a command to a request, or marks the request as full. */
  #fill(request: Request, next: KeyedCommand): void {
    const { commands, partition } = request;
    const { command, args } = next;
    const isScript = command.group === "scripting";
    let bytes = isScript && commands.at(-1)?.args[0] === args[0] ? -args[0]!.length : 0;
    for (const arg of args) bytes += arg.length;
    const isLarge = next.rowsMax !== undefined && hasLongList(next, bytes, next.rowsMax);
    request.isFull = commands.length > 0 &&
      (isLarge || request.bytes + bytes > REQUEST_BYTES_MAX);
    if (request.isFull) return;
    request.bytes += bytes;
    request.isWrite ||= command.access === "write";
    request.isFull =
      commands.push(next) >= (this.#limits?.get(partition) ?? REQUEST_COMMANDS_MAX) || isLarge;
    request.isLarge = isLarge;
  }

  async #send(request: Request, parts: Parts): Promise<void> {
    const { partition, commands, isWrite } = request;
    if (this.#target.sender.hasAbandoned) return commands.forEach((one) => one.answer(ABANDONED));
    if (this.#target.unavailable?.has(partition) === true) {
      return commands.forEach((one) => one.answer(UNAVAILABLE));
    }
    if (request.isLarge) return await this.#runLarge(commands[0]!);
    const isShared = this.#limits === undefined && this.#isCheap;
    // A single command that shares nothing is an ordinary request, which waits for locks.
    const isPipeline = commands.length > 1;
    try {
      const received = await (isShared
        ? runShared(parts, request, this.#target.connection, this.#suspend)
        : parts.run(commands, isPipeline, this.#suspend));
      if (commands[0]!.command.isPaged && needsPaging(received[0])) {
        return await this.#runLarge(commands[0]!);
      }
      const published = completeListing(this.#target, commands, received) ??
        sendPublished(received, this.#target.messages);
      const replies = published instanceof Promise ? await published : published;
      const elapsedUs = this.#elapsedUs();
      for (let i = 0; i < replies.length; i++) {
        commands[i]!.answer(replies[i]!, (received.agesUs?.[i] ?? 0) <= elapsedUs);
      }
      if (replies.length < commands.length) {
        // A shared request may have stopped because of another connection.
        this.#limit(partition, Math.max(replies.length, isShared ? RESTART_COMMANDS : 0));
      } else if (this.#limits?.has(partition)) {
        this.#limit(partition, 2 * replies.length);
      }
    } catch (error) {
      const code = error instanceof StoreError ? error.code : Err.OK;
      if (code === Err.PARENT_PARTITION_MISUSED && parts.isOutdated()) return;
      if ((isShared || isPipeline) && maySucceedApart(code, isWrite)) {
        return this.#limit(partition, commands.length >> 1);
      }
      if (isTooLarge(commands[0]!.command, error) && !isPipeline) {
        return await this.#runLarge(commands[0]!);
      }
      if (this.#mode !== "concurrent" && isOutage(code)) {
        (this.#target.unavailable ??= new Set()).add(partition);
      }
      // A read need not fail with a write that certainly had no effect.
      const keepsReads = isWrite && code !== Err.OK && adviceOf(code) !== "unknownOutcome";
      // A full disk may accept the writes that need less space in a request without the others.
      const refusedNeed = code !== Err.DISK_INSUFFICIENT
        ? SpaceNeed.DELETE
        : isShared
        ? SpaceNeed.STORE
        : Math.max(...commands.map((one) => spaceCostOf(one).need));
      for (const one of commands) {
        if (spaceCostOf(one).need < refusedNeed) continue;
        const writes = one.command.access === "write";
        if (writes || !keepsReads) one.answer(failureReply(error, writes));
      }
    }
  }

  async #runLarge(command: KeyedCommand): Promise<void> {
    // A scattered command is paged as a whole.
    if (command.whole !== undefined) return command.answer(NEEDS_PAGING);
    if (command.command.access === "write") this.#leaveSlot();
    // Its snapshot is newer than the start of the batch.
    command.answer(await this.#target.runLarge(command), true);
  }

  /** An upper bound of the time since the start of the snapshot, as any server measures it. */
  #elapsedUs(): number {
    if (this.#start === undefined) return -Infinity;
    // The reply may come from a table that has taken the name since the start, and its ages prove nothing.
    if (this.#firstParts!.isOutdated()) return Infinity;
    // The monotonic clock does not count a suspend. The wall clock does, in whole milliseconds.
    const ms = Math.max(performance.now() - this.#start.mono, Date.now() - this.#start.wall - 1);
    return 1000 * ms * CLOCK_RATE_MAX;
  }

  #limit(partition: number, commands: number): void {
    (this.#limits ??= new Map()).set(partition, Math.min(commands, REQUEST_COMMANDS_MAX));
  }
}

/** Executes commands whose plan is "partition". */
export function runSteps(target: Target, steps: readonly Step[], mode: Mode): Promise<void> {
  const batch = new PartitionBatch(target, mode);
  for (const { command, args, onReply, plan } of steps) {
    if (plan.kind === "partition") batch.add(new KeyedCommand(plan.key, command, args, onReply));
  }
  return batch.run();
}

/** Whether a command may share a request with those of other connections: it reads no ranges, and wakes no blocked client. */
function isCheap({ name, group, flags }: Command): boolean {
  if (group === "string" || name === "del") return true;
  return (group === "generic" || group === "hash" || group === "set") && flags.includes("fast");
}

/** Whether the client library has retried a request until its timeout. */
function isOutage(code: number): boolean {
  return code === Err.TIMEOUT || code === Err.CANCELLED ||
    (code !== Err.OK && adviceOf(code) === "refreshRoute");
}

/** Whether a request changed nothing, and may have failed because of one command, or because of their sum. */
function maySucceedApart(code: number, isWrite: boolean): boolean {
  return code === Err.INVALID_DATA || code === Err.ACL_DENY || code === Err.EVALUATION_FAILED ||
    (code === Err.FRAME_TOO_LARGE && !isWrite);
}
