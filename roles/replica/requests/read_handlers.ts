// Client reads at the border of a replica server. A read is checked (role, lease, key) and its engine view is
// taken in the same turn of the event loop, so nothing can change in between; point reads are answered
// without a promise, range reads go on asynchronously with what they took. Semantics: docs/reference/data-operations.md.

import { EMPTY } from "../../../src/base/bytes.ts";
import { type Clock, monoOf, type Now } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import { indexOf } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { IncomingCall, RpcServer } from "../../../src/rpc/contract.ts";
import type { CallObserver } from "../../../src/rpc/options.ts";
import {
  BatchGet,
  ClearScanner,
  COUNT_KEPT,
  Get,
  GetScanner,
  MultiGet,
  Scan,
  SortKeyCount,
  Ttl,
} from "../../../src/schema/messages/client_rpc.ts";
import type { RowBlock } from "../../../src/schema/codec/row_block.ts";
import type { RequestOf, ResponseOf, Rpc } from "../../../src/schema/messages/rpc.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import { secondsSince2016 } from "../../../src/schema/value_format.ts";
import { type Caller, CallerLeft } from "../driver/long_work.ts";
import { POINTS_AT_ONCE } from "../driver/point_reads.ts";
import {
  type Admission,
  type Readable,
  type ReadHead,
  type ReadNeeds,
  refusable,
  userOf,
} from "./admission.ts";
import { reportReadFailure } from "./read_failure.ts";
import { registerGets } from "./gets_handler.ts";
import type { PendingRequest } from "./pending_request.ts";
import { DEFERRED } from "./range_turns.ts";
import type { RangeBudget } from "../../../storage/engine/engine.ts";
import { type ReadSizeMarks, ReadWatch } from "./read_watch.ts";
import type { RequestTraces } from "./request_traces.ts";
import {
  readBatchGet,
  readGet,
  readMultiGetKeys,
  readMultiGetRange,
  type ReadScope,
  readSortKeyCount,
  readTtl,
} from "../driver/reads.ts";
import { UnreadableKey } from "../../../storage/rows/redis/native_reads.ts";
import type { ScanClient } from "../driver/scans.ts";
import { schedulerOf } from "../../../src/runtime/scheduler.ts";

/** What the handlers need of their shard. */
export interface ReadHost {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly admission: Admission;
  /** Counts the operations of a `gets` request. */
  readonly observer?: CallObserver | undefined;
  /** Runs work at the end of the turn of the event loop; absent where that takes too long. */
  readonly endOfTurn?: ((work: () => void) => void) | undefined;
  /** Keeps what requests waited for. @default it is not kept */
  readonly traces?: Pick<RequestTraces, "isOn" | "read" | "failed"> | undefined;
}

/** How one kind of read is served. */
interface ReadKind<Q, A> extends ReadNeeds<Q> {
  readonly rpc: Rpc<Q, A>;
  /** Whether it reads a range, which may prove long. @default never */
  readonly isRange?: (request: Q) => boolean;
  /** Whether it is known to go over many rows, and so takes turns from the start. @default never */
  readonly isLong?: (request: Q) => boolean;
  /** It may go over any number of rows, and takes turns with its like only. @default false */
  readonly isUnbounded?: boolean;
  readonly read: (
    scope: ReadScope,
    request: Q,
    replica: Readable,
    user: string,
    client: ScanClient,
  ) => A | number | Promise<A | number>;
  /** Rows and bytes of an answer, if it has any. */
  readonly size?: AnswerSize<A>;
  /** What is logged as slow or large; absent = nothing is. */
  readonly watch?: { readonly marks: ReadSizeMarks; readonly key: (request: Q) => Uint8Array };
}

interface AnswerSize<A> {
  readonly rows: (answer: A) => number;
  readonly bytes: (answer: A) => number;
}

const LISTED: AnswerSize<{ readonly rows: RowBlock }> = {
  rows: ({ rows }) => rows.count,
  bytes: ({ rows }) => rows.dataBytes,
};

/** The original's marks; for bytes half of what an answer may have, or no answer would reach it. */
const GET_MARKS: ReadSizeMarks = { bytes: 1_000_000, rows: Infinity };
const MULTI_GET_MARKS: ReadSizeMarks = { bytes: 4 * 1024 * 1024, rows: 1000 };
const BATCH_GET_MARKS: ReadSizeMarks = { bytes: 4 * 1024 * 1024, rows: 2000 };

/** Registers the handlers of all client reads. @returns What watches them. */
export function registerReads(server: RpcServer, host: ReadHost): ReadWatch {
  const desk = new ReadDesk(host);
  const handle: Handle = (kind) =>
    server.handle(kind.rpc, (request, call) => desk.serve(kind, request, call));
  registerPoints(handle);
  registerRanges(handle);
  registerClear(server, host);
  registerGets(server, host, (request, call) => desk.serve(GET, request, call));
  return desk.watch;
}

/** After a split, scans are refused for so long whose clients may still go through the partitions of before, ms. */
const KEPT_SCANS_MS = 600_000;

/** Serves reads of all kinds. */
class ReadDesk {
  readonly watch: ReadWatch;
  readonly #host: ReadHost;

  constructor(host: ReadHost) {
    this.#host = host;
    this.watch = new ReadWatch(host.logger);
  }

  serve<Q extends ReadHead, A extends object>(
    kind: ReadKind<Q, A>,
    request: Q,
    call: IncomingCall<A>,
  ): void {
    this.#host.admission.read(
      request,
      refusable(call),
      kind,
      (replica, now, pending) => this.#evaluate(kind, request, call, replica, now, pending),
    );
  }

  #evaluate<Q extends ReadHead, A extends object>(
    kind: ReadKind<Q, A>,
    request: Q,
    call: IncomingCall<A>,
    replica: Readable,
    now: Now,
    pending: PendingRequest,
  ): void {
    const read = (budget?: RangeBudget): Promise<void> | undefined =>
      this.#read(kind, request, call, replica, now, pending, budget);
    pending.isLongRead ||= kind.isLong?.(request) === true;
    if (!pending.isLongRead && kind.isRange?.(request) !== true) return void read();
    const { admission } = this.#host;
    const rangeKind = kind.isUnbounded === true ? "count" : "read";
    const turns = admission.ranges.queueOf(rangeKind, pending);
    // A scan that is under way is not refused: its progress would be lost, and it waits for each response anyway.
    const isNew = request.stale !== undefined && kind.isUnbounded !== true;
    if (isNew && admission.shedsRangeRead(request.partition, refusable(call), turns.delayMs)) {
      return;
    }
    const late = () => {
      const { clock, traces } = this.#host;
      const cause = "its turn among other range reads";
      traces?.failed(refusable(call), request.partition, clock.now().mono, Err.TIMEOUT, cause);
    };
    const turn = turns.take(call.deadline, pending.retry, late);
    if (turn === "full") return call.fail(Err.BUSY, "Too many range reads are queued");
    if (turn === "run") admission.ranges.hold(rangeKind, pending, read);
  }

  /** @returns A promise while the read goes on. */
  #read<Q extends ReadHead, A extends object>(
    kind: ReadKind<Q, A>,
    request: Q,
    call: IncomingCall<A>,
    replica: Readable,
    now: Now,
    pending: PendingRequest,
    budget: RangeBudget | undefined,
  ): Promise<void> | undefined {
    const startedAt = pending.loadedFrom ?? now.mono;
    let result;
    try {
      const scope = scopeOf(this.#host, replica, now, call, budget);
      result = kind.read(scope, request, replica, userOf(call), call);
    } catch (error) {
      return this.#fail(kind, call, error);
    }
    if (!(result instanceof Promise)) {
      this.#finish(kind, request, call, replica, startedAt, result);
      return undefined;
    }
    const { guard } = replica;
    const { count } = guard;
    return result.then(
      (answer) => {
        // What it read last may be another partition's already, with newer rows there (§18.4).
        const isOurs = guard.count === count ||
          kind.owns(guard, request, now.mono, refusable(call));
        if (!isOurs) return call.fail(Err.PARENT_PARTITION_MISUSED);
        this.#finish(kind, request, call, replica, startedAt, answer);
      },
      (error) => error === DEFERRED ? pending.retry() : this.#fail(kind, call, error),
    );
  }

  /** The client asks again: a damaged replica is about to be replaced, and one that was closed already is. */
  #fail<Q, A>({ rpc }: ReadKind<Q, A>, call: IncomingCall<A>, error: unknown): undefined {
    if (error instanceof CallerLeft) return call.fail(Err.TIMEOUT) as undefined;
    if (error instanceof UnreadableKey) return call.fail(error.code, error.detail) as undefined;
    call.fail(Err.INVALID_STATE, reportReadFailure(this.#host.logger, rpc.name, error));
  }

  #finish<Q extends ReadHead, A extends object>(
    kind: ReadKind<Q, A>,
    request: Q,
    call: IncomingCall<A>,
    { guard }: Readable,
    startedAt: number,
    answer: A | number,
  ): void {
    if (typeof answer === "number") return call.fail(answer);
    call.reply(answer);
    const { size } = kind;
    const { clock, traces } = this.#host;
    const isTraced = traces?.isOn === true;
    if (size === undefined && !isTraced) return;
    const bytes = size?.bytes(answer) ?? 0;
    guard.readBytes.charge(bytes);
    if (kind.watch === undefined && !isTraced) return;
    const rows = size?.rows(answer) ?? 1;
    const end = monoOf(clock);
    if (isTraced) {
      traces.read(refusable(call), request, guard.envs.slowReadMs, startedAt, end, rows);
    }
    if (kind.watch === undefined) return;
    const ms = end - startedAt;
    const { marks, key } = kind.watch;
    // Nothing is built for reads that are not noted.
    if (ms < guard.slowReadMs && bytes < marks.bytes && rows < marks.rows) return;
    const { partition } = request;
    const facts = { rpc: kind.rpc.name, partition, ms, rows, bytes };
    this.watch.note({ ...facts, key: key(request) }, guard.slowReadMs, marks, end);
  }
}

function registerClear(server: RpcServer, host: ReadHost): void {
  server.handle(ClearScanner, (request, call) => {
    const replica = host.admission.find(
      request.partition,
      refusable(call),
      ClearScanner.rights,
    );
    if (replica === undefined) return;
    call.reply({ released: replica.scans.clear(request.context, userOf(call)) });
  });
}

type Handle = <Q extends ReadHead, A extends object>(kind: ReadKind<Q, A>) => void;

const GET: ReadKind<RequestOf<typeof Get>, ResponseOf<typeof Get>> = {
  rpc: Get,
  followsKey: true,
  keys: ({ key }) => [key],
  owns: (guard, { key }) => guard.ownsKey(key),
  read: readGet,
  size: {
    rows: ({ value }) => value === undefined ? 0 : 1,
    bytes: ({ value }) => value?.length ?? 0,
  },
  watch: { marks: GET_MARKS, key: ({ key }) => key },
};

function registerPoints(handle: Handle): void {
  handle(GET);
  handle({
    rpc: Ttl,
    followsKey: true,
    keys: ({ key }) => [key],
    owns: (guard, { key }) => guard.ownsKey(key),
    read: readTtl,
  });
  handle({
    rpc: BatchGet,
    followsKey: true,
    keys: ({ keys }) => keys,
    owns: (guard, { keys }) => keys.every((key) => guard.ownsKey(key)),
    isLong: ({ keys }) => keys.length > POINTS_AT_ONCE,
    read: readBatchGet,
    size: LISTED,
    watch: { marks: BATCH_GET_MARKS, key: ({ keys }) => keys[0]! },
  });
}

function registerRanges(handle: Handle): void {
  handle({
    rpc: MultiGet,
    followsKey: true,
    keys: ({ hashKey, sortKeys }) => sortKeys.map((sortKey) => encodeKey(hashKey, sortKey)),
    owns: (guard, { hashKey, sortKeys }) =>
      // Without hash key the rows are spread by sort key, and a range over them concerns every partition.
      hashKey.length > 0
        ? guard.owns(hashKey, EMPTY)
        : sortKeys.every((sortKey) => guard.owns(hashKey, sortKey)),
    // By few sort keys it is a point read, by range it is not.
    isRange: ({ sortKeys }) => sortKeys.length === 0,
    isLong: ({ sortKeys }) => sortKeys.length > POINTS_AT_ONCE,
    read: (scope, request) =>
      request.sortKeys.length > 0
        ? readMultiGetKeys(scope, request)
        : readMultiGetRange(scope, request),
    size: LISTED,
    watch: { marks: MULTI_GET_MARKS, key: ({ hashKey }) => hashKey },
  });
  handle({
    rpc: SortKeyCount,
    followsKey: true,
    isRange: () => true,
    isUnbounded: true,
    owns: (guard, { hashKey }) => hashKey.length === 0 || guard.owns(hashKey, EMPTY),
    read: readSortKeyCount,
  });
  handle({
    rpc: GetScanner,
    isRange: () => true,
    owns: (guard, request, nowMs) => {
      const knows = (splitAt: number): boolean =>
        request.count === COUNT_KEPT && nowMs - splitAt > KEPT_SCANS_MS;
      return guard.servesRange(request, indexOf(request.partition), toldCount(request), knows);
    },
    read: (scope, request, { scans, guard }, user, client) => {
      const shows = guard.shownRows(indexOf(request.partition), toldCount(request));
      return scans.open({ ...scope, shows }, request, user, client);
    },
    size: LISTED,
  });
  handle({
    rpc: Scan,
    isLong: () => true,
    owns: () => true,
    read: (scope, request, { scans }, user, client) => scans.next(scope, request, user, client),
    size: LISTED,
  });
}

/** How many partitions the client of a scan knows; 0 = it does not tell. */
function toldCount({ count }: { readonly count: number }): number {
  return count === COUNT_KEPT ? 0 : count;
}

function scopeOf(
  { clock, endOfTurn, admission: { isShared } }: ReadHost,
  { engine, guard, skipped }: Readable,
  now: Now,
  caller: Caller,
  budget: RangeBudget | undefined,
): ReadScope {
  const { limits } = guard;
  const nowSeconds = secondsSince2016(now.wall);
  const shows = guard.hasForeignRows ? guard.shownRows() : undefined;
  return {
    engine,
    limits,
    nowSeconds,
    skipped,
    now: () => monoOf(clock),
    endOfTurn,
    scheduler: schedulerOf(clock),
    isShared,
    shows,
    redis: guard.envs.redis,
    caller,
    budget,
  };
}
