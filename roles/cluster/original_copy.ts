// Copies a table of a cluster that speaks the protocol of Apache Pegasus: partitions side by side, no faster than told. What is
// next and how far it is, src/duplication/copying.ts decides.

import { retry, sleep } from "../../src/base/async.ts";
import { BytePace } from "../../src/base/byte_pace.ts";
import { adviceOf, StoreError } from "../../src/base/errors.ts";
import type { Table } from "../../src/client/mod.ts";
import type { Copying } from "../../src/duplication/copying.ts";
import type {
  OriginalCluster,
  OriginalRow,
  RowBatch,
} from "../../src/thrift/clusters/original_cluster.ts";

/** A table of an Apache Pegasus cluster, and its copy in this one. */
export interface TablePair {
  readonly source: OriginalCluster;
  /** The name of the source table. */
  readonly name: string;
  readonly target: Table;
  /** The ID of the source cluster. */
  readonly cluster: number;
  readonly signal: AbortSignal;
  readonly onWait: OnWait;
}

/** What is copied, and how. */
export interface CopyOptions extends TablePair {
  /** Partitions read at the same time. */
  readonly width: number;
  /** Bounds what is read there and written here together. */
  readonly rowsPerSecond: number;
  readonly batchRows: number;
  /** Others are for another process. */
  readonly isWanted: (index: number) => boolean;
  readonly onProgress: () => void;
}

/** Hears why a call is repeated, each time, after some refusals. */
export type OnWait = (reason: StoreError) => void;

/** A server that is away has so long to come back, or to be replaced, ms. Ours refuse scans of such clients 10 min after a split. */
const PATIENCE_MS = 15 * 60_000;
const PAUSE_MS = 1000;
/** Refusals of a call, one after the other, that are no news: a server was restarted, or a partition changed its leader. */
const QUIET_REFUSALS = 5;
/** A message is smaller than what one write may have. */
const MESSAGE_BYTES = 512 * 1024;
/** The size that a scan response should have. The source limits only its number of rows. */
const BATCH_BYTES = 4 * 1024 * 1024;
const FIRST_BATCH_ROWS = 32;

/** Resolves when all wanted partitions are copied, or the signal says stop. @throws {StoreError} */
export async function copyTable(copying: Copying, options: CopyOptions): Promise<void> {
  const pace = new BytePace(options.rowsPerSecond);
  const stop = new AbortController();
  const signal = AbortSignal.any([options.signal, stop.signal]);
  const work = async () => {
    for (let part = copying.take(options.isWanted); part !== undefined;) {
      try {
        await copyPart(copying, part, { ...options, signal }, pace);
      } finally {
        copying.leave(part.index);
      }
      if (signal.aborted) return;
      part = copying.take(options.isWanted);
    }
  };
  const ends = await Promise.allSettled(
    Array.from({ length: options.width }, () =>
      work().catch((error) => {
        stop.abort();
        throw error;
      })),
  );
  for (const end of ends) if (end.status === "rejected") throw end.reason;
}

async function copyPart(
  copying: Copying,
  { index, after }: { readonly index: number; readonly after: Uint8Array },
  options: CopyOptions,
  pace: BytePace,
): Promise<void> {
  const { source, name, target, cluster, batchRows, signal, onProgress, onWait } = options;
  const place = { name, index, after, batchRows };
  for await (const { rows, isLast } of batchesOf(source, place, signal, onWait)) {
    for (const part of messagesOf(rows)) {
      const from = { cluster, us: copying.us };
      const taken = await patiently(signal, () => target.takeRows(from, part), onWait);
      if (taken === undefined) return;
    }
    copying.stored(index, rows.length, rows.at(-1)?.key.slice(), isLast);
    onProgress();
    const waitMs = pace.take(rows.length, performance.now());
    if (waitMs > 0) await sleep(waitMs, signal);
  }
}

/** The rows of a partition there, in the order of their keys: up to the last one, or until the signal says stop. */
export async function* batchesOf(
  source: OriginalCluster,
  { name, index, after, batchRows }: {
    readonly name: string;
    readonly index: number;
    readonly after: Uint8Array;
    readonly batchRows: number;
  },
  signal: AbortSignal,
  onWait: OnWait,
): AsyncGenerator<RowBatch, void> {
  let last = after;
  let next: bigint | undefined;
  let size = Math.min(batchRows, FIRST_BATCH_ROWS);
  const open = () =>
    source.scan(name, index, last, size).catch((error) => {
      // The response may have been too large to arrive.
      size = Math.ceil(size / 4);
      throw error;
    });
  const read = () => {
    const context = next;
    // A context is valid once, and only on the server that made it.
    next = undefined;
    return context === undefined ? open() : source.next(name, index, context).catch(open);
  };
  for (;;) {
    const batch = await patiently(signal, read, onWait);
    if (batch === undefined) return;
    yield batch;
    if (batch.isLast) return;
    const { rows } = batch;
    last = rows.at(-1)?.key ?? last;
    next = batch.next;
    if (rows.length === 0) continue;
    // A context keeps its batch size, so another size needs a new one.
    const bytes = rows.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    const fitting = Math.min(batchRows, Math.ceil(rows.length * BATCH_BYTES / bytes));
    if (fitting > 2 * size || fitting < size / 2) [size, next] = [fitting, undefined];
  }
}

/** @returns `undefined` if the signal says stop before it is done. @throws {StoreError} What waiting does not mend */
export async function patiently<T>(
  signal: AbortSignal,
  run: () => Promise<T>,
  onWait: OnWait,
): Promise<T | undefined> {
  const until = performance.now() + PATIENCE_MS;
  return await retry(() => signal.aborted ? undefined : run(), (error, refusals) => {
    const isTransient = error instanceof StoreError && !isPermanent(error);
    if (!isTransient || performance.now() >= until) return undefined;
    if (refusals >= QUIET_REFUSALS) onWait(error);
    return PAUSE_MS;
  }, signal);
}

export function isPermanent({ code }: StoreError): boolean {
  return adviceOf(code) === "never";
}

/** Rows in messages of a bounded size; a larger row goes alone. */
function messagesOf(rows: readonly OriginalRow[]): OriginalRow[][] {
  const messages: OriginalRow[][] = [];
  let bytes = Infinity;
  for (const row of rows) {
    const size = row.key.length + row.value.length;
    if (bytes + size > MESSAGE_BYTES) {
      messages.push([]);
      bytes = 0;
    }
    messages.at(-1)!.push(row);
    bytes += size;
  }
  return messages;
}
