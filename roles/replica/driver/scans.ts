// Scans that last longer than one answer: the iterators a replica keeps open between batches, so that a scan
// sees one moment. Invariant: every context is either in the map or in the hands of exactly one running
// batch; its name is used once, so a repeated request never skips rows. docs/reference/data-operations.md, "Scans".

import { compareBytes, concatBytes, EMPTY } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import type {
  GetScanner,
  GetScannerRequest,
  Scan,
} from "../../../src/schema/messages/client_rpc.ts";
import {
  decodeKey,
  encodeKey,
  HASH_KEY_BYTES_MAX,
  nextHashKey,
  USER_KEYS_END,
  USER_KEYS_START,
} from "../../../src/schema/key_format.ts";
import { mayContinue } from "../../../src/schema/access.ts";
import { RowBlock } from "../../../src/schema/codec/row_block.ts";
import type { Rows } from "../../../src/schema/row_page.ts";
import type { RequestOf, ResponseOf } from "../../../src/schema/messages/rpc.ts";
import {
  hasPassed,
  secondsSince2016,
  timestampUsOf,
  VALUE_HEADER_BYTES,
} from "../../../src/schema/value_format.ts";
import { EngineError, type Entry, type RangeOptions } from "../../../storage/engine/engine.ts";
import { MEMTABLE_BYTES_MAX } from "../../../storage/engine/engine_memory.ts";
import { BLOCK, type BlockSize, RangeReader } from "./range_reader.ts";
import {
  type Answer,
  type Bound,
  earlierBound,
  isOver,
  laterBound,
  matchesFilter,
  narrow,
  rangeValues,
  type ReadScope,
  shownRows,
} from "./reads.ts";
import {
  formOf,
  type RangeForm,
  type RangeValues,
} from "../../../storage/rows/redis/native_reads.ts";

/** Whose scan it is, as far as it ends with a connection. */
export interface ScanClient {
  readonly peer: string;
  readonly isGone?: boolean;
}

const ANYBODY: ScanClient = { peer: "" };

/** Blocks beside short requests: gets wait half as long as with the usual ones, and the scan takes a third longer. */
const SHARED_BLOCK: BlockSize = { ...BLOCK, rows: 64 };
/** Blocks of a scan that goes on in a shard which serves nothing else: a sixth more rows of 1 KB per second. */
const LONE_BLOCK: BlockSize = { rows: 512, bytes: 512 * 1024 };
/** Each open scan holds two blocks: only so many scans of a replica get large ones. */
const LONE_SCANS_MAX = 4;

interface OpenScan {
  /** Name of the user who opened it; "" = without a name. */
  readonly owner: string;
  /** Who asked for it last. */
  client: ScanClient;
  readonly reader: RangeReader;
  readonly values: RangeValues | undefined;
  readonly request: GetScannerRequest;
  /** Time of the snapshot, in seconds since 2016. A later time would drop rows whose TTL has been extended since. */
  readonly nowSeconds: number;
  /** Monotonic ms from which on the scan may be given up; 0 during its first batch. */
  idleUntil: number;
  /** Since when it waits for its client, monotonic ms, and the memory of its reader meanwhile. */
  idleSince: number;
  heldBytes: number;
  /** {@link ScanContexts.writtenBytes} when it was opened. */
  readonly writtenBefore: number;
}

type Batch = ResponseOf<typeof Scan>;

/** See the file comment. One per replica and engine. */
export class ScanContexts {
  /** Bytes that were applied to the engine; its driver counts them. */
  writtenBytes = 0;
  readonly #idle = new Map<number, OpenScan>();
  readonly #running = new Set<Promise<unknown>>();
  readonly #prefix: number;
  #counter = 0;
  #closed = false;

  /**
   * @param chance 32 random bits that tell the contexts of this object from those of its predecessors, whose names
   * clients may still hold.
   */
  constructor(chance: number) {
    // A name is 21 random bits, not all 0, and a 32-bit counter: a safe integer.
    this.#prefix = (1 + (chance >>> 0) % 0x1f_ffff) * 0x1_0000_0000;
  }

  /** Scans that are open, between or inside batches. */
  get size(): number {
    return this.#idle.size + this.#running.size;
  }

  /** Since when the scan that has waited longest for its client has done so, monotonic ms; Infinity if none waits. */
  get idleSince(): number {
    return this.#idle.size === 0 ? Infinity : this.#idle.values().next().value!.idleSince;
  }

  /**
   * An estimate of the memory of the scans that wait. Each may keep a memtable alive, and together those hold about what
   * was written since the oldest scan was opened.
   */
  get heldBytes(): number {
    let [blocks, written] = [0, 0];
    for (const scan of this.#idle.values()) {
      blocks += scan.heldBytes;
      written = Math.max(written, this.writtenBytes - scan.writtenBefore);
    }
    return blocks + Math.min(written, this.#idle.size * MEMTABLE_BYTES_MAX);
  }

  /** get_scanner: opens a scan and reads its first batch. @throws {EngineError} */
  async open(
    scope: ReadScope,
    request: GetScannerRequest,
    owner = "",
    client = ANYBODY,
  ): Promise<Answer<typeof GetScanner>> {
    if (this.#closed) return Err.INVALID_STATE;
    const { type, pattern } = request.hashKeyFilter;
    if (pattern.length > HASH_KEY_BYTES_MAX && type !== "none") return Err.INVALID_ARGUMENT;
    this.expire(scope.now());
    if (this.size >= scope.limits.scanContextsMax && !this.giveWay()) return Err.BUSY;
    const bounds = scanRange(request);
    if (bounds === undefined) return { context: 0, rows: new RowBlock(), count: 0 };
    const { engine, nowSeconds, skipped, endOfTurn, isShared, budget } = scope;
    const form = scanForm(scope, request);
    const head = form === "fitting" ? headAt(scope, request.startKey) : undefined;
    const shows = shownRows(scope, form);
    const range = { ...bounds, live: { nowSeconds, skipped }, budget };
    const atOnce = (): BlockSize => {
      if (isShared?.() === true) return SHARED_BLOCK;
      const goesOn = scan.idleUntil > 0;
      return goesOn && this.size <= LONE_SCANS_MAX ? LONE_BLOCK : BLOCK;
    };
    const skipTo = (key: Uint8Array): Uint8Array | undefined => nextCandidate(key, request);
    const options = { readsAhead: true, skipTo, atOnce, endOfTurn, shows, nowSeconds, budget };
    const reader = new RangeReader(engine.range(range), options);
    const idle = { idleUntil: 0, idleSince: 0, heldBytes: 0, writtenBefore: this.writtenBytes };
    const values = request.countOnly || request.noValue ? undefined : rangeValues(scope, form);
    if (head !== undefined) values?.shows(...head, nowSeconds);
    const scan: OpenScan = {
      owner,
      client,
      reader,
      values,
      request,
      nowSeconds,
      ...idle,
    };
    return await this.#run(scope, scan);
  }

  /** scan: the next batch, or that the ones before may lack rows. @throws {EngineError} */
  async next(
    scope: ReadScope,
    request: RequestOf<typeof Scan>,
    user = "",
    client = ANYBODY,
  ): Promise<Answer<typeof Scan>> {
    this.expire(scope.now());
    const scan = this.#idle.get(request.context);
    if (scan === undefined || !mayContinue(scan.owner, user)) return Err.SCAN_CONTEXT_LOST;
    this.#idle.delete(request.context);
    scan.client = client;
    try {
      return await this.#run(scope, scan);
    } catch (error) {
      if (error instanceof EngineError && error.kind === "skipped") return Err.DISK_IO_ERROR;
      throw error;
    }
  }

  /** clear_scanner: whether the context was held, for this user. */
  clear(context: number, user = ""): boolean {
    const scan = this.#idle.get(context);
    if (scan === undefined || !mayContinue(scan.owner, user)) return false;
    this.#idle.delete(context);
    this.#release(scan);
    return true;
  }

  /** Gives up the scans of a connection that has ended. */
  disconnected(peer: string): void {
    for (const [context, scan] of this.#idle) if (scan.client.peer === peer) this.clear(context);
  }

  /** Gives up the scan that has waited longest for its client, which goes on with another one. @returns Whether there is one */
  giveWay(): boolean {
    for (const context of this.#idle.keys()) return this.clear(context);
    return false;
  }

  /** Gives up scans that were not continued; call it from time to time with the monotonic clock. */
  expire(now: number): void {
    // Oldest first: every batch puts its scan at the end, and all have the same patience.
    for (const [context, scan] of this.#idle) {
      if (scan.idleUntil > now) return;
      this.clear(context);
    }
  }

  /** Gives up every scan, for good; waits for running batches. Call it before the engine closes. */
  async close(): Promise<void> {
    this.#closed = true;
    for (const context of [...this.#idle.keys()]) this.clear(context);
    // A batch that ends adds the closing of its iterator.
    while (this.#running.size > 0) await Promise.allSettled([...this.#running]);
  }

  async #run(scope: ReadScope, scan: OpenScan): Promise<Batch> {
    const reading = readBatch(scope, scan);
    this.#running.add(reading);
    let more = false;
    try {
      const batch = await reading;
      more = batch.more && !this.#closed && scan.client.isGone !== true;
      const context = more ? this.#keep(scope, scan) : 0;
      // A scan that was cut short by closing must not look finished.
      if (batch.more && !more) {
        return { context: this.#newName(), rows: batch.rows, count: batch.count };
      }
      return { context, rows: batch.rows, count: batch.count };
    } finally {
      this.#running.delete(reading);
      if (!more) this.#release(scan);
    }
  }

  #keep(scope: ReadScope, scan: OpenScan): number {
    const context = this.#newName();
    scan.idleSince = scope.now();
    scan.heldBytes = scan.reader.heldBytes;
    scan.idleUntil = scan.idleSince + scope.limits.scanIdleMsMax;
    this.#idle.set(context, scan);
    return context;
  }

  #newName(): number {
    this.#counter = (this.#counter + 1) >>> 0;
    return this.#prefix + this.#counter;
  }

  #release(scan: OpenScan): void {
    const closing = Promise.all([scan.reader.close(), scan.values?.close()]).catch(() => {
      // Closing an iterator frees memory; a closed engine has done so already.
    });
    this.#running.add(closing);
    closing.finally(() => this.#running.delete(closing));
  }
}

/** Whether the bounds of a scan may include more than one hash key. An empty bound means that there is none. */
export function spansHashKeys(startKey: Uint8Array, stopKey: Uint8Array): boolean {
  const hashKey = stopKey.length === 0 ? undefined : decodeKey(startKey)?.hashKey;
  return hashKey === undefined || compareBytes(stopKey, nextHashKey(hashKey)) > 0;
}

/** A string that is too long for a row fails only a scan that starts at it and is limited to its hash key. */
function scanForm({ redis }: ReadScope, request: GetScannerRequest): RangeForm {
  const { startKey, startInclusive, stopKey, hashKeyFilter, noValue, countOnly } = request;
  const form = formOf(redis, request);
  if (form !== "values" || noValue || countOnly || hashKeyFilter.type === "exact") return form;
  const startsAtHead = startInclusive && decodeKey(startKey)?.sortKey.length === 0;
  return startsAtHead && !spansHashKeys(startKey, stopKey) ? form : "fitting";
}

/** The head of the hash key in which a scan starts, because it may resume between the chunks of a string. */
function headAt({ engine }: ReadScope, startKey: Uint8Array): Entry | undefined {
  const hashKey = decodeKey(startKey)?.hashKey ?? EMPTY;
  if (hashKey.length === 0 || hashKey.length > HASH_KEY_BYTES_MAX) return undefined;
  const key = encodeKey(hashKey, EMPTY);
  const stored = engine.get(key);
  return stored && [key, stored];
}

async function readBatch(
  scope: ReadScope,
  scan: OpenScan,
): Promise<{ rows: RowBlock; count: number; more: boolean }> {
  const { limits } = scope;
  const { reader, values, request, nowSeconds } = scan;
  const rowsMax = Math.min(
    request.batchSize === 0 ? Infinity : request.batchSize,
    limits.scanRowsMax,
  );
  const deadline = scope.now() + limits.rangeTimeMsMax;
  const rows = new RowBlock();
  let matched = 0;
  let examined = 0;
  let stopped = false;
  let place: Uint8Array | undefined;
  // One row more than wanted shows whether the scan continues.
  while (!stopped && await reader.fill(Math.max(rowsMax - rows.count + 1, examined))) {
    let last = -1;
    const { block } = reader;
    for (let row = reader.take(); row >= 0; row = reader.take()) {
      examined++;
      last = row;
      const isShown = values?.shows(block.key(row), block.value(row), nowSeconds) !== false;
      if (isShown && !hasPassed(block.expireTs(row), nowSeconds) && matches(block, row, request)) {
        matched++;
        const value = values?.of(block.key(row), block.value(row));
        if (!request.countOnly) {
          addRow(rows, block, row, request, value instanceof Promise ? await value : value);
        }
      }
      stopped = rows.count >= rowsMax || rows.dataBytes >= limits.scanBytesMax ||
        examined >= limits.scanExaminedMax;
      if (stopped) break;
    }
    stopped ||= isOver(scope, deadline);
    // A copy: it is of this block.
    if (request.countOnly && request.returnPlace && last >= 0) place = block.key(last).slice();
  }
  if (place !== undefined) rows.add(place, undefined, undefined);
  return { rows, count: request.countOnly ? matched : 0, more: await reader.fill(rowsMax) };
}

/** Whether a row passes the filters. */
function matches(
  block: Rows,
  row: number,
  { hashKeyFilter, sortKeyFilter }: GetScannerRequest,
): boolean {
  if (hashKeyFilter.type === "none" && sortKeyFilter.type === "none") return true;
  // The length decides most rows of a listing of Redis keys, without taking the key apart.
  if (sortKeyFilter.type === "exact" && block.sortKeyLength(row) !== sortKeyFilter.pattern.length) {
    return false;
  }
  const parts = decodeKey(block.key(row));
  return parts !== undefined && matchesFilter(parts.hashKey, hashKeyFilter) &&
    matchesFilter(parts.sortKey, sortKeyFilter);
}

/** If the filters exclude a row and a run of rows after it, returns the first key that they may pass. */
function nextCandidate(
  key: Uint8Array,
  { hashKeyFilter, sortKeyFilter }: GetScannerRequest,
): Uint8Array | undefined {
  const parts = decodeKey(key);
  if (parts === undefined) return undefined;
  const { hashKey, sortKey } = parts;
  const { type, pattern } = hashKeyFilter;
  if (type === "prefix" && !matchesFilter(hashKey, hashKeyFilter)) {
    // Keys sort by the length of their hash key first, so a prefix has one range for each length.
    const length = Math.max(
      pattern.length,
      hashKey.length + Number(compareBytes(hashKey, pattern) > 0),
    );
    return concatBytes([Uint8Array.of(length >> 8, length), pattern]);
  }
  const isPast = sortKeyFilter.type === "exact" && compareBytes(sortKey, sortKeyFilter.pattern) > 0;
  return isPast ? nextHashKey(hashKey) : undefined;
}

/** @param shown The value to return, if it may differ from the stored one. */
function addRow(
  rows: RowBlock,
  block: Rows,
  row: number,
  request: GetScannerRequest,
  shown: Uint8Array | undefined,
): void {
  const hasHeader = request.returnVersion && !request.noValue;
  const time = hasHeader ? undefined : timeOf(block, row, request);
  if (shown === undefined) {
    const valueAt = request.noValue ? undefined : hasHeader ? 0 : VALUE_HEADER_BYTES;
    return rows.addFrom(block, row, 0, valueAt, time);
  }
  const header = block.value(row).subarray(0, VALUE_HEADER_BYTES);
  rows.add(block.key(row), hasHeader ? concatBytes([header, shown]) : shown, time);
}

/** The time that the request wants of a row, in seconds since 2016. */
function timeOf(block: Rows, row: number, request: GetScannerRequest): number | undefined {
  if (request.returnWriteTs) return secondsSince2016(timestampUsOf(block.value(row)) / 1000);
  return request.returnExpireTs ? block.expireTs(row) : undefined;
}

/** The raw keys to read; `undefined` if there are none. Rows of the replica itself are never inside. */
function scanRange(request: GetScannerRequest): RangeOptions | undefined {
  const { startKey, stopKey, hashKeyFilter } = request;
  let low: Bound = { key: USER_KEYS_START, inclusive: true };
  let high: Bound = { key: USER_KEYS_END, inclusive: false };
  if (startKey.length > 0) {
    low = laterBound(low, { key: startKey, inclusive: request.startInclusive });
  }
  if (stopKey.length > 0) {
    high = earlierBound(high, { key: stopKey, inclusive: request.stopInclusive });
  }
  const { type, pattern } = hashKeyFilter;
  if (type === "prefix" || type === "exact") {
    // Keys sort by the length of their hash key first: a prefix bounds them only from below.
    low = laterBound(low, { key: encodeKey(pattern, EMPTY), inclusive: true });
    if (type === "exact") {
      high = earlierBound(high, { key: nextHashKey(pattern), inclusive: false });
    }
  }
  return narrow(low, high);
}
