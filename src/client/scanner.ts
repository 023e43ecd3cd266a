// Scans: rows of one hash key or of the whole table as async iterators. Invariant: every row that existed during
// the whole scan comes exactly once, also when servers fail meanwhile: a scan whose server-side context is lost
// opens again behind the last row it has handed out. Such a scan is no longer a view of one moment. A table that is
// dropped and created again is another one: no scan goes on in it. One that moves to another cluster is read to the end
// where the scan began.
// At most one batch per partition is fetched ahead. See docs/develop/client-typescript.md, "Scans".

import { sleep } from "../base/async.ts";
import { EMPTY } from "../base/bytes.ts";
import { backoffMs } from "../base/clock.ts";
import { adviceOf, Err, StoreError } from "../base/errors.ts";
import { indexOf, tableOf } from "../base/ids.ts";
import { ClearScanner, Scan as ScanNext } from "../schema/messages/client_rpc.ts";
import { decodeKey } from "../schema/key_format.ts";
import type { Row } from "../schema/codec/row_block.ts";
import {
  changeVersion,
  clusterIdOf,
  expireTsOf,
  timestampUsOf,
  userDataOf,
} from "../schema/value_format.ts";
import { abortable, throwIfAborted, toSignal } from "./abort.ts";
import { withCurrentStack } from "./failures.ts";
import { GET_SCANNER } from "./calls/call_specs.ts";
import { Call, type Pin, type TableState } from "./calls/call.ts";
import type { Executor } from "./calls/execute.ts";
import { BACKOFF_MAX_MS, BACKOFF_MIN_MS } from "./calls/operation.ts";
import { type TableRow, toStaleHead, toTimeoutMs, toUnixMs, toWhole } from "./options.ts";
import { isEmptyPart, type ScanOptions, type ScanPart } from "./scan_plan.ts";
import type { ZstdValues } from "./zstd_values.ts";

const BATCH_SIZE = 500;
const PATIENCE_MS = 30_000;
/** A batch that takes longer than this, or than the scan's patience, counts as a lost server. */
const BATCH_MS = 10_000;
/** Times a part is opened again without a new row in between before the scan fails. */
const REOPENS_MAX = 8;

type PatientOptions = ScanOptions & { readonly timeoutMs: number; readonly batchSize: number };

/** A scan. Iterate it once, by row (`for await (const row of scan)`) or by batch. */
export class Scan implements AsyncIterable<TableRow> {
  readonly #executor: Executor;
  readonly #state: TableState;
  readonly #options: PatientOptions;
  readonly #plan: (partitionCount: number) => ScanPart[];
  readonly #parallel: number;
  readonly #refreshesRoutes: boolean;
  readonly #zstd: ZstdValues | undefined;
  #pin: Pin | undefined;
  #hasResumed = false;

  /**
   * @param plan The parts to read, once the partition count is known.
   * @param parallel Parts read at the same time; 0 = the plan is one part that follows a hash key.
   * @param zstd Present if values are compressed.
   * @param refreshesRoutes Whether it asks meta for the partition count even if that is known.
   * @throws {StoreError} INVALID_ARGUMENT if `timeoutMs` is no time, or `batchSize` no number of rows
   * @internal
   */
  constructor(
    executor: Executor,
    state: TableState,
    options: ScanOptions,
    plan: (partitionCount: number) => ScanPart[],
    parallel: number,
    zstd: ZstdValues | undefined,
    refreshesRoutes: boolean = parallel > 0,
  ) {
    this.#executor = executor;
    this.#state = state;
    this.#options = {
      ...options,
      timeoutMs: toTimeoutMs(options.timeoutMs ?? PATIENCE_MS),
      batchSize: toWhole("batchSize", options.batchSize ?? BATCH_SIZE, 1),
      signal: toSignal(options.signal),
    };
    this.#plan = plan;
    this.#parallel = Math.max(1, parallel);
    this.#refreshesRoutes = refreshesRoutes;
    this.#zstd = zstd;
  }

  /**
   * The partition of the last batch: what is done to its rows must not happen in another table.
   *
   * @internal
   */
  get pin(): Pin | undefined {
    return this.#pin;
  }

  /**
   * Whether a partition has been continued in another snapshot.
   *
   * @internal
   */
  get hasResumed(): boolean {
    return this.#hasResumed;
  }

  /** Row by row. @throws {StoreError} */
  async *[Symbol.asyncIterator](): AsyncGenerator<TableRow, void> {
    const { signal } = this.#options;
    for await (const rows of this.batches()) {
      for (const row of rows) {
        throwIfAborted(signal);
        yield row;
      }
    }
  }

  /** Yields batches of at least one row, which is cheaper than row by row. */
  batches(): AsyncGenerator<TableRow[], void> {
    return this.readBatches(true);
  }

  /** @internal @param readsAhead False for a caller that usually stops after the first batch. */
  async *readBatches(readsAhead: boolean): AsyncGenerator<TableRow[], void> {
    const parts = await this.#open(false);
    for await (const stored of this.#read(parts, readsAhead)) {
      const rows = stored.map((row) => tableRow(row, this.#options));
      if (rows.length > 0) yield this.#zstd === undefined ? rows : this.#zstd.unpackRows(rows);
    }
  }

  /** Lets the servers count the matching rows. */
  async count(): Promise<number> {
    const parts = await this.#open(true);
    for await (const _ of this.#read(parts)) {
      // Each part counts what it reads.
    }
    return parts.reduce((total, part) => total + part.count, 0);
  }

  /** The batches of all parts, several parts at a time; the first failure ends them all. */
  async *#read(
    parts: readonly PartReader[],
    readsAhead = true,
  ): AsyncGenerator<readonly Row[], void> {
    const waiting = parts.values();
    const ahead = new ReadAhead();
    let paused: PartReader | undefined;
    const startNext = () => {
      const { value } = waiting.next();
      if (value !== undefined) ahead.start(value);
    };
    try {
      for (let i = Math.min(this.#parallel, parts.length); i > 0; i--) startNext();
      while (!ahead.isEmpty) {
        const { reader, rows } = await abortable(this.#options.signal, () => ahead.take());
        // The server reads the next batch while this one is taken apart and used.
        const readNext = (): void => reader.isOver ? startNext() : ahead.start(reader);
        this.#pin = reader.pin;
        this.#hasResumed ||= reader.hasResumed;
        if (readsAhead) readNext();
        else paused = reader;
        yield rows;
        paused = undefined;
        if (!readsAhead) readNext();
      }
    } finally {
      paused?.close();
      ahead.end();
    }
  }

  async #open(countOnly: boolean): Promise<PartReader[]> {
    // Parts of the whole table belong to one shape of it, and an old shape would fail the scan: ask meta.
    const deadline = this.#executor.now() + this.#options.timeoutMs;
    const map = await abortable(
      this.#options.signal,
      () => this.#state.resolver.load(deadline, this.#refreshesRoutes),
    );
    const { moves, tableId, partitionCount } = map;
    return this.#plan(partitionCount).filter((part) => !isEmptyPart(part)).map((part) => {
      const pin = part.index === undefined
        ? undefined
        : { moves, tableId, partitionCount, index: part.index };
      return new PartReader(this.#executor, this.#state, part, pin, this.#options, countOnly);
    });
  }
}

/** A batch, or why there is none. */
interface Fetched {
  readonly reader: PartReader;
  readonly rows: readonly Row[];
  readonly failure?: { readonly error: unknown };
}

/**
 * Batches on their way from several parts; they are taken in the order in which they arrive. A failure waits to be
 * taken like a batch, so it is no unhandled rejection. Not a race of promises: each race would leave a
 * reaction at the promise of a part that hangs, and with it a batch.
 */
class ReadAhead {
  readonly #ready: Fetched[] = [];
  #running = 0;
  #wake: (() => void) | undefined;
  #isOver = false;

  /** Whether nothing is left to take. */
  get isEmpty(): boolean {
    return this.#running === 0 && this.#ready.length === 0;
  }

  /** Fetches the reader's next batch. */
  start(reader: PartReader): void {
    this.#running++;
    reader.next().then(
      (rows) => this.#put({ reader, rows }),
      (error: unknown) => this.#put({ reader, rows: [], failure: { error } }),
    );
  }

  /** The next batch; there must be one on its way, and no other reader that waits. @throws What its reader threw */
  async take(): Promise<Fetched> {
    if (this.#ready.length === 0) await new Promise<void>((wake) => this.#wake = wake);
    const fetched = this.#ready.shift()!;
    if (fetched.failure !== undefined) throw withCurrentStack(fetched.failure.error);
    return fetched;
  }

  /** No more is taken: every reader gives its context back, at once or when its batch is there. */
  end(): void {
    this.#isOver = true;
    for (const { reader } of this.#ready) reader.close();
  }

  #put(fetched: Fetched): void {
    this.#running--;
    if (this.#isOver) return fetched.reader.close();
    this.#ready.push(fetched);
    this.#wake?.();
    this.#wake = undefined;
  }
}

/** What ends a scan that has begun: nothing can be asked any more, or the rows it has had were not all. */
const FINAL: ReadonlySet<number> = new Set([Err.CLOSED, Err.CANCELLED, Err.DISK_IO_ERROR]);

/** Reads one part, batch by batch. */
class PartReader {
  /** Matching rows so far, when counting only. */
  count = 0;
  /** Where it reads. The first answer decides that for a part that follows its hash key. */
  pin: Pin | undefined;
  hasResumed = false;
  readonly #executor: Executor;
  readonly #state: TableState;
  readonly #part: ScanPart;
  readonly #options: PatientOptions;
  readonly #countOnly: boolean;
  // Where the server-side context is; 0 = there is none.
  #context = 0;
  #address = "";
  #partition = 0;
  #lastKey: Uint8Array | undefined;
  #opened = false;
  #reopens = 0;
  /** Partitions that this one has become meanwhile, and behind which row each is to be read. */
  #heirs: { readonly pin: Pin; readonly lastKey: Uint8Array | undefined }[] = [];

  constructor(
    executor: Executor,
    state: TableState,
    part: ScanPart,
    pin: Pin | undefined,
    options: PatientOptions,
    countOnly: boolean,
  ) {
    this.#executor = executor;
    this.#state = state;
    this.#part = part;
    this.pin = pin;
    this.#options = options;
    this.#countOnly = countOnly;
  }

  /** Whether the last batch has been read. */
  get isOver(): boolean {
    return this.#opened && this.#context === 0 && this.#heirs.length === 0;
  }

  /** The next rows, maybe none. */
  async next(): Promise<readonly Row[]> {
    const answer = this.#opened ? await this.#continue() : await this.#open();
    this.#opened = true;
    this.#context = answer.context;
    this.count += answer.count;
    const rows = answer.rows.toArray();
    if (rows.length > 0) {
      this.#reopens = 0;
      // A copy: the row would hold its whole batch.
      this.#lastKey = new Uint8Array(rows.at(-1)!.key);
    }
    if (this.#context === 0) this.#nextHeir();
    return rows;
  }

  /** The partition is read; goes on with the next one that came of it. */
  #nextHeir(): void {
    const heir = this.#heirs.shift();
    if (heir === undefined) return;
    this.pin = heir.pin;
    this.#lastKey = heir.lastKey;
    this.#opened = false;
  }

  /** Gives the server-side context back. */
  close(): void {
    if (this.#context === 0) return;
    const request = { partition: this.#partition, context: this.#context };
    this.#context = 0;
    // A context that is not released expires by itself.
    this.#executor.once(this.#address, ClearScanner, request, BATCH_MS).catch(() => {});
  }

  async #continue() {
    try {
      return await this.#ask();
    } catch (error) {
      this.close();
      const isLost = error instanceof StoreError && !FINAL.has(error.code) && !isRefusal(error);
      if (!isLost || ++this.#reopens > REOPENS_MAX) throw error;
      this.hasResumed = true;
      return await this.#open();
    }
  }

  /** Asks for the next batch until the server lets it in: the context is good still, and a new one would cost more. */
  async #ask() {
    const request = { partition: this.#partition, context: this.#context };
    const timeoutMs = Math.min(BATCH_MS, this.#options.timeoutMs);
    const deadline = this.#executor.now() + this.#options.timeoutMs;
    for (let retry = 0;; retry++) {
      try {
        return await this.#executor.once(this.#address, ScanNext, request, timeoutMs);
      } catch (error) {
        if (!isRefusal(error) || this.#executor.now() >= deadline) throw error;
      }
      await sleep(backoffMs(retry, BACKOFF_MIN_MS, BACKOFF_MAX_MS));
      throwIfAborted(this.#options.signal);
    }
  }

  /** Opens the part where it is now: its partition may have become several. */
  async #open() {
    for (;;) {
      try {
        return await this.#openHere();
      } catch (error) {
        if (!(error instanceof StoreError) || !await this.#followSplit(error)) throw error;
      }
    }
  }

  /** @returns Whether the error only means that the table has more partitions now. */
  async #followSplit({ code }: StoreError): Promise<boolean> {
    const { pin } = this;
    if (code !== Err.PARENT_PARTITION_MISUSED || pin === undefined) return false;
    const deadline = this.#executor.now() + this.#options.timeoutMs;
    const { moves, tableId, partitionCount } = await this.#state.resolver.load(deadline, true);
    const parts = partitionCount / pin.partitionCount;
    const isSame = moves === pin.moves && tableId === pin.tableId;
    if (!isSame || parts <= 1 || !Number.isInteger(parts)) return false;
    if (this.#part.index === undefined) {
      // Its hash key leads to the right one.
      this.pin = undefined;
      return true;
    }
    const lastKey = this.#lastKey;
    const heirs = Array.from({ length: parts }, (_, i) => {
      const index = pin.index + i * pin.partitionCount;
      return { pin: { moves, tableId, partitionCount, index }, lastKey };
    });
    this.pin = heirs[0]!.pin;
    this.#heirs.unshift(...heirs.slice(1));
    return true;
  }

  async #openHere() {
    const part = this.#part;
    const options = this.#options;
    const startedAt = this.#executor.now();
    const head = toStaleHead(options.stale);
    const request = {
      partition: 0,
      ...head,
      startKey: this.#lastKey ?? part.startKey,
      startInclusive: this.#lastKey === undefined && part.startInclusive,
      stopKey: part.stopKey,
      stopInclusive: part.stopInclusive,
      batchSize: options.batchSize,
      noValue: options.noValue ?? false,
      hashKeyFilter: part.hashKeyFilter,
      sortKeyFilter: part.sortKeyFilter,
      countOnly: this.#countOnly,
      // A server that knows no versions tells that at least.
      returnExpireTs: options.returnExpireTs ?? options.returnVersion ?? false,
      count: 0,
      returnWriteTs: options.returnWriteTs ?? false,
      returnVersion: options.returnVersion ?? false,
      returnPlace: this.#countOnly,
      stored: options.stored ?? false,
    };
    const target = {
      hashKey: part.hashKey,
      sortKey: EMPTY,
      head,
      ...(this.pin === undefined ? {} : { pin: this.pin }),
    };
    const timing = {
      kind: "read" as const,
      startedAt,
      timeoutMs: options.timeoutMs,
      signal: options.signal,
    };
    const call = new Call(this.#state, GET_SCANNER, request, target, timing);
    const answer = await this.#executor.run(call);
    this.#address = call.address;
    this.#partition = call.partition;
    this.pin ??= {
      moves: call.moves,
      tableId: tableOf(call.partition),
      // The routes may have changed since the request was sent, or be gone after a rename.
      partitionCount: request.count,
      index: indexOf(call.partition),
    };
    return answer;
  }
}

/** Whether a server turned a request away for the moment, before it did anything. */
function isRefusal(error: unknown): boolean {
  return error instanceof StoreError && adviceOf(error.code) === "backoff";
}

function tableRow(row: Row, { returnVersion, returnWriteTs }: ScanOptions): TableRow {
  // Rows of one answer share memory that is theirs alone (row_block.ts).
  const key = decodeKey(row.key);
  if (key === undefined) {
    throw new StoreError(Err.PROTOCOL_ERROR, "A server returned a row with an invalid key");
  }
  const value = row.value ?? EMPTY;
  const { hashKey, sortKey } = key;
  if (row.expireTs === undefined) {
    if (returnVersion !== true || value.length === 0) return { hashKey, sortKey, value };
    const cluster = clusterIdOf(value);
    const version = changeVersion(timestampUsOf(value), cluster, 0);
    const expireTs = expireTsOf(value);
    return withExpiresAt({
      hashKey,
      sortKey,
      value: userDataOf(value),
      expireTs,
      version,
      cluster,
    });
  }
  return returnWriteTs === true
    ? { hashKey, sortKey, value, writeTs: row.expireTs }
    : withExpiresAt({ hashKey, sortKey, value, expireTs: row.expireTs });
}

function withExpiresAt(row: TableRow & { readonly expireTs: number }): TableRow {
  return row.expireTs === 0 ? row : { ...row, expiresAt: toUnixMs(row.expireTs) };
}
