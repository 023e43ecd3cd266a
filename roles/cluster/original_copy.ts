// Copies a table of a cluster that speaks the protocol of Apache Pegasus: partitions side by side, no faster than told. What is
// next and how far it is, src/duplication/copying.ts decides.

import { BytePace } from "../../src/base/byte_pace.ts";
import { adviceOf, Err, StoreError } from "../../src/base/errors.ts";
import type { Table } from "../../src/client/mod.ts";
import type { Copying } from "../../src/duplication/copying.ts";
import type {
  OriginalCluster,
  OriginalRow,
  RowBatch,
} from "../../src/thrift/clusters/original_cluster.ts";

/** What is copied, and how. */
export interface CopyOptions {
  readonly source: OriginalCluster;
  /** Name of the table there. */
  readonly name: string;
  readonly target: Table;
  /** Id of the other cluster. */
  readonly cluster: number;
  /** Partitions read at the same time. */
  readonly width: number;
  /** Bounds what is read there and written here together. */
  readonly rowsPerSecond: number;
  readonly batchRows: number;
  /** Others are for another process. */
  readonly isWanted: (index: number) => boolean;
  readonly signal: AbortSignal;
  readonly onProgress: () => void;
  readonly onWait: OnWait;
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
    await pause(pace.take(rows.length, performance.now()), signal);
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
  for (;;) {
    const place = next;
    // Each place is good for once, and the server may be another one now.
    next = undefined;
    const open = () => source.scan(name, index, last, batchRows);
    const batch: RowBatch | undefined = await patiently(signal, () => {
      return place === undefined ? open() : source.next(name, index, place).catch(open);
    }, onWait);
    if (batch === undefined) return;
    yield batch;
    if (batch.isLast) return;
    last = batch.rows.at(-1)?.key ?? last;
    next = batch.next;
  }
}

/** @returns `undefined` if the signal says stop before it is done. @throws {StoreError} What waiting does not mend */
export async function patiently<T>(
  signal: AbortSignal,
  run: () => Promise<T>,
  onWait: OnWait,
): Promise<T | undefined> {
  const until = performance.now() + PATIENCE_MS;
  for (let refusals = 1; !signal.aborted; refusals++) {
    try {
      return await run();
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      const isFinal = adviceOf(error.code) === "never" || error.code === Err.HANDLER_NOT_FOUND;
      if (isFinal || performance.now() >= until) throw error;
      if (refusals >= QUIET_REFUSALS) onWait(error);
      await pause(PAUSE_MS, signal);
    }
  }
  return undefined;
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

/** Ends early when the signal says stop. */
export function pause(ms: number, signal: AbortSignal): Promise<void> {
  if (ms <= 0 || signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, ms);
    signal.addEventListener("abort", end, { once: true });
  });
}
