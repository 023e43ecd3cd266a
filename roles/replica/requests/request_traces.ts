// The requests of a shard that took long, and some of the others, with what they waited for. Invariants: a request that is
// not kept costs a comparison and nothing is made for it; what is kept is bounded, in memory and per second; keys and
// clients are told only to who may read the table. docs/operate/tracing.md.

import type { Clock } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import { type PartitionId, tableOf } from "../../../src/base/ids.ts";
import { longTurns } from "../../../src/observe/long_turns.ts";
import { addStage, type Stage, wholeUs } from "../../../src/observe/trace/stage.ts";
import { isSampled } from "../../../src/observe/trace/trace_context.ts";
import type { Timing } from "../../../src/replication/io.ts";
import { turnOn, writeStages } from "../../../src/replication/writes/write_stages.ts";
import type { IncomingCall, RpcServer } from "../../../src/rpc/contract.ts";
import { Rank, Right } from "../../../src/schema/access.ts";
import { decodeKey, type RowKey } from "../../../src/schema/key_format.ts";
import {
  GetScanner,
  MultiGet,
  Scan,
  SortKeyCount,
} from "../../../src/schema/messages/client_rpc.ts";
import { type RequestTrace, SlowRequests } from "../../../src/schema/messages/load_rpc.ts";
import type { RequestOf } from "../../../src/schema/messages/rpc.ts";
import { withoutContents } from "../../cluster/slow_requests.ts";
import type { ExportSpans } from "../../server/spans.ts";
import type { PartitionGuard } from "../driver/partition_guard.ts";
import type { WriteTraces } from "../driver/write_calls.ts";
import type { TraceSettings } from "../link/shard_link.ts";

/** Requests kept of each kind, slow and others. */
const KEPT_MAX = 500;
/** Kept for so long. */
const KEPT_MS = 24 * 3_600_000;
/** When everything is slow, the reasons of a few are enough. */
const PER_SECOND_MAX = 100;
/** Threads of a busy machine stand still for less all the time. */
const PAUSE_MS_MIN = 500;
/** Bytes kept of each part of a key. */
const KEY_BYTES_MAX = 256;

/** What traces are made from. */
export interface RequestTracesOptions {
  readonly clock: Clock;
  /** Name of this server. */
  readonly node: string;
  readonly settings: TraceSettings;
  /** From 0 to below 1. @default Math.random */
  readonly chance?: () => number;
  /** Gets everything that is kept, and the context that it came with. @default not told */
  readonly exportSpans?: ExportSpans | undefined;
}

/** Reads that take turns with others of their kind (range_queue.ts). */
const RANGE_READS: ReadonlySet<string> = new Set(
  [MultiGet, SortKeyCount, GetScanner, Scan].map(({ name }) => name),
);

/** See the file comment. One per shard. */
export class RequestTraces implements WriteTraces, Timing {
  isOn = false;
  readonly #options: RequestTracesOptions;
  #slowMs = Infinity;
  #oneIn = 0;
  /** Requests until the next that is kept whatever it took. */
  #left = 0;
  readonly #slow: RequestTrace[] = [];
  readonly #others: RequestTrace[] = [];
  #second = -1;
  #inSecond = 0;
  #missed = 0;
  #tickedAt = -1;

  constructor(options: RequestTracesOptions) {
    this.#options = options;
    this.configure(options.settings);
  }

  /** Takes new settings. */
  configure({ slowRequestMs, traceOneIn }: TraceSettings): void {
    this.#slowMs = slowRequestMs === 0 ? Infinity : slowRequestMs;
    this.#oneIn = traceOneIn;
    this.#left = this.#gap();
    this.isOn = slowRequestMs > 0 || traceOneIn > 0;
  }

  wrote(
    { guard, partition }: Parameters<WriteTraces["wrote"]>[0],
    { token, error, times }: Parameters<WriteTraces["wrote"]>[1],
    now: number,
  ): void {
    if (!this.isOn) return;
    const call = token as IncomingCall<never>;
    const { readAt } = call;
    if (readAt === undefined || call.isRetried === true) return;
    const isSlow = now - readAt >= this.#slowMsOf(guard.envs.slowReadMs);
    if (!isSlow && !this.#isChosen(call.trace)) return;
    const { throttledMs = 0, loadedMs, subject } = call;
    const preparedAt = times?.preparedAt ?? now;
    const loggedAt = preparedAt + (times?.loggedUs ?? 0) / 1000;
    const asked = {
      readAt,
      endAt: now,
      throttledMs,
      loadedMs,
      self: this.#options.node,
      busyWith: longTurns.between(readAt, preparedAt),
      loggedWith: longTurns.between(preparedAt, loggedAt),
    };
    const stages = writeStages(asked, times);
    this.#keep(call, { partition, ms: now - readAt, error, subject, stages, isSlow });
  }

  /**
   * A read was answered.
   *
   * @param request Names the partition, and what is read.
   * @param slowMs From so long on the table calls it slow; absent: as the server does.
   * @param startAt When the lookup began, monotonic ms; it ended at `now`.
   */
  read(
    call: IncomingCall<never>,
    request: { readonly partition: PartitionId },
    slowMs: number | undefined,
    startAt: number,
    now: number,
    rows: number,
  ): void {
    const { readAt = startAt } = call;
    const isSlow = now - readAt >= this.#slowMsOf(slowMs);
    if (!isSlow && !this.#isChosen(call.trace)) return;
    const { node } = this.#options;
    const { throttledMs = 0, rpc } = call;
    const stages: Stage[] = [];
    addStage(stages, "throttle", 0, throttledMs, "the table's rate limit");
    const busyWith = longTurns.between(readAt, startAt);
    const turn = RANGE_READS.has(rpc?.name ?? "") && busyWith === undefined
      ? `a slot in the range-read queue of ${node}`
      : turnOn(node, busyWith);
    addStage(stages, "queue", throttledMs, startAt - readAt - throttledMs, turn);
    addStage(stages, "engine", startAt - readAt, now - startAt, `the storage engine of ${node}`);
    const { partition } = request;
    const about = { partition, ms: now - readAt, error: Err.OK, rows, stages, isSlow };
    this.#keep(call, { ...about, subject: request });
  }

  /** A request failed that had waited for one thing only. @param now Monotonic ms */
  failed(
    call: IncomingCall<never>,
    partition: PartitionId,
    now: number,
    error: number,
    cause: string,
  ): void {
    const { readAt = now, subject } = call;
    const ms = now - readAt;
    if (!this.isOn || ms < this.#slowMs) return;
    const stages: Stage[] = [];
    addStage(stages, "queue", 0, ms, cause);
    this.#keep(call, { partition, ms, error, subject, stages, isSlow: true });
  }

  /** Time passes; called with every beat, `everyMs` apart. Who stands still hears requests late, and takes them for new. */
  tick(everyMs: number): void {
    const now = this.#options.clock.now().mono;
    const lateMs = this.#tickedAt < 0 ? 0 : now - this.#tickedAt - everyMs;
    this.#tickedAt = now;
    if (!this.isOn || lateMs < Math.max(PAUSE_MS_MIN, this.#slowMs)) return;
    const stages: Stage[] = [];
    const busyWith = longTurns.between(now - lateMs, now);
    const why = busyWith === undefined ? "was stalled" : `was busy with ${busyWith}`;
    const cause = `${this.#options.node}, which ${why}; requests of that time waited`;
    addStage(stages, "pause", 0, lateMs, cause);
    const about = { partition: 0, ms: lateMs, error: Err.OK, subject: undefined, stages };
    this.#keep({ peer: "", rpc: { name: "pause" } }, { ...about, isSlow: true });
  }

  /**
   * What is kept, newest first.
   *
   * @param mayRead Whether who asks may read a partition's table.
   */
  list(
    { countMax, tableId, msMin, all, trace }: RequestOf<typeof SlowRequests>,
    mayRead: (partition: PartitionId) => boolean,
  ): { readonly requests: RequestTrace[]; readonly missed: number } {
    const from = this.#options.clock.now().wall - KEPT_MS;
    const rows = all || trace !== "" ? [...this.#slow, ...this.#others] : this.#slow;
    const requests = rows.filter((row) =>
      row.at >= from && row.ms >= msMin && (trace === "" || row.trace === trace) &&
      (tableId === 0 || tableOf(row.partition) === tableId)
    ).toSorted((a, b) => b.at - a.at).slice(0, countMax);
    const shown = requests.map((row) => mayRead(row.partition) ? row : withoutContents(row));
    return { requests: shown, missed: this.#missed };
  }

  #slowMsOf(ofTable: number | undefined): number {
    return this.#slowMs === Infinity ? Infinity : ofTable ?? this.#slowMs;
  }

  /** Whether a request is kept that is not slow. */
  #isChosen(trace: Uint8Array | undefined): boolean {
    if (trace !== undefined && isSampled(trace)) return true;
    if (this.#oneIn === 0 || --this.#left > 0) return false;
    this.#left = this.#gap();
    return true;
  }

  /** By chance, or a client with a rhythm of its own would always, or never, be met. */
  #gap(): number {
    return this.#oneIn < 2
      ? 1
      : Math.ceil(2 * (this.#options.chance ?? Math.random)() * this.#oneIn);
  }

  #keep(
    call: Pick<IncomingCall<never>, "peer" | "who" | "rpc" | "trace" | "traceId">,
    { subject, ...about }:
      & Pick<RequestTrace, "partition" | "ms" | "error" | "stages" | "isSlow">
      & { readonly subject: unknown; readonly rows?: number },
  ): void {
    const { wall } = this.#options.clock.now();
    const second = Math.floor(wall / 1000);
    if (second !== this.#second) {
      this.#second = second;
      this.#inSecond = 0;
    }
    if (++this.#inSecond > PER_SECOND_MAX) {
      if (about.isSlow) this.#missed++;
      return;
    }
    const key = keyOf(subject);
    const request = {
      rows: 0,
      ...about,
      ms: wholeUs(about.ms),
      at: Math.floor(wall - about.ms),
      operation: commandOf(subject) ?? call.rpc?.name ?? "",
      hashKey: key?.hashKey.slice(0, KEY_BYTES_MAX),
      sortKey: key?.sortKey.slice(0, KEY_BYTES_MAX),
      client: call.peer,
      user: call.who?.name ?? "",
      trace: call.traceId ?? "",
    };
    const rows = about.isSlow ? this.#slow : this.#others;
    const { node, exportSpans } = this.#options;
    const trace = exportSpans?.(node, request, call.trace) ?? request.trace;
    if (rows.push({ ...request, trace }) > 2 * KEPT_MAX) rows.splice(0, KEPT_MAX);
  }
}

/** Registers the handler that tells them. */
export function registerTraces(
  server: RpcServer,
  traces: RequestTraces,
  guardOf: (partition: PartitionId) => PartitionGuard | undefined,
): void {
  server.handle(SlowRequests, (request, call) => {
    const mayRead = (partition: PartitionId) => {
      if (call.who === undefined || call.who.rank >= Rank.ADMIN) return true;
      const guard = guardOf(partition);
      return guard !== undefined && guard.forbids(call.who, Right.READ) === undefined;
    };
    call.reply(traces.list(request, mayRead));
  });
}

/** Where requests and writes keep the keys of rows. */
interface Keyed {
  readonly key?: Uint8Array;
  readonly keys?: readonly Uint8Array[];
  readonly row?: { readonly key: Uint8Array };
  readonly rows?: readonly { readonly key?: Uint8Array }[];
  readonly checkKey?: Uint8Array;
  readonly startKey?: Uint8Array;
  readonly hashKey?: Uint8Array;
  readonly sortKeys?: readonly Uint8Array[];
}

/** Characters kept of the name of a command, which a client may have made up. */
const COMMAND_LENGTH_MAX = 32;

/** What a Redis client calls it: the first of several commands. */
function commandOf(subject: unknown): string | undefined {
  const { commands } = (subject ?? {}) as { readonly commands?: readonly { name: string }[] };
  return commands?.[0]?.name.toLowerCase().slice(0, COMMAND_LENGTH_MAX);
}

const EMPTY = new Uint8Array(0);

/** The row that a request is about, or the first of several. */
function keyOf(subject: unknown): RowKey | undefined {
  if (subject === undefined) return undefined;
  const { key, keys, row, rows, checkKey, startKey, hashKey, sortKeys } = subject as Keyed;
  if (hashKey !== undefined) return { hashKey, sortKey: sortKeys?.[0] ?? EMPTY };
  const raw = key ?? row?.key ?? checkKey ?? keys?.[0] ?? rows?.[0]?.key ?? startKey;
  return raw === undefined ? undefined : decodeKey(raw);
}
