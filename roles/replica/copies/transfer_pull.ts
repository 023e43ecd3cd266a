// A learner's side of copying: pulls an image or a piece of the log from its primary, chunk by chunk, asking
// again for what got lost. Invariant: nothing is used before its checksum and its place in the order are
// right. The serving side is transfer_source.ts; rules: docs/internals/replication.md, "Learning" (§11).

import { Err } from "../../../src/base/errors.ts";
import type { Decree, NodeId } from "../../../src/base/ids.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import { decodeMutation, type Mutation } from "../../../src/schema/mutation.ts";
import { LearnFetch } from "../../../src/schema/messages/replica_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../src/schema/messages/rpc.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { ImageImport, type InstalledImage } from "../../../storage/rows/image.ts";
import { isInterruption, type Pull } from "../driver/learning.ts";
import type { CopyRate } from "./copy_rate.ts";
import type { FetchQueue } from "./fetch_queue.ts";

/** Where to pull from and in whose name. */
export interface PullOptions {
  readonly client: RpcClient;
  /** "host:port" of the primary's shard. */
  readonly address: string;
  /** Ourselves. */
  readonly node: NodeId;
  readonly pull: Pull;
  /** Shared by all pulls of a shard. */
  readonly turns: FetchQueue;
  readonly rate: CopyRate;
  /** Resolves after so many ms. */
  readonly pause: (ms: number) => Promise<void>;
  /** Sees the bytes that arrive. */
  readonly received?: (bytes: number) => void;
}

const FETCH_TIMEOUT_MS = 10_000;
/** After a timeout: one large row can take longer on a slow link, and would otherwise never arrive in time. */
const LARGE_FETCH_TIMEOUT_MS = 60_000;
const RETRY_PAUSE_MS = 200;
const BACKLOG_PAUSE_MS = 10;
/**
 * Between two looks whether the source has time for another image. No learner is woken for it: a copy that is cancelled must
 * end soon, though the image before it may take hours.
 */
const IMAGE_PAUSE_MS = 50;
/** A preempted copy fetches a chunk at this interval, so that its source keeps the snapshot. */
const KEEP_ALIVE_MS = 15_000;
/** Failed attempts in a row after which the copy is given up; the core starts another round later. */
const FAILURES_MAX = 10;

const CANCELLED = "The transfer was cancelled";

type Chunk = ResponseOf<typeof LearnFetch>;

/**
 * Copies an image, once no other one is copied from the same source.
 *
 * @param pullFiles Returns `undefined` if the rows have to be copied instead.
 * @returns What the engine holds then.
 * @throws {EngineError} If the own engine fails.
 * @throws {Error} If the source is lost, or the copy was cancelled.
 */
export async function pullImage(
  options: PullOptions,
  stage: () => Promise<Engine>,
  pullFiles?: () => Promise<InstalledImage | undefined>,
): Promise<InstalledImage> {
  const { turns, address, pull } = options;
  turns.beginImage(address, pull);
  try {
    await awaitTurn(options, Infinity);
    if (pull.cancelled) throw new Error(CANCELLED);
    return await pullFiles?.() ?? await copyImage(options, await stage());
  } finally {
    turns.endImage(address, pull);
  }
}

async function awaitTurn(
  { turns, address, pull, pause }: PullOptions,
  msMax: number,
): Promise<void> {
  for (
    let ms = 0;
    ms < msMax && !pull.cancelled && turns.mustWait(address, pull);
    ms += IMAGE_PAUSE_MS
  ) {
    pull.progress.queue();
    await pause(IMAGE_PAUSE_MS);
  }
}

async function copyImage(options: PullOptions, engine: Engine): Promise<InstalledImage> {
  const image = new ImageImport(engine);
  let name = 0;
  let decree = 0;
  let failures = 0;
  for (let position = 0;;) {
    const chunk = await fetchChunk(options, { source: "image", position, image: name });
    if (position === 0) {
      name = chunk.image;
      decree = chunk.decree;
    } else if (chunk.image !== name || chunk.decree !== decree) {
      throw new Error("The primary returned a chunk of another snapshot");
    }
    const problem = await image.add(chunk.rows, chunk.checksum);
    if (problem !== undefined) {
      failures++;
      if (failures >= FAILURES_MAX) throw new Error(problem);
      continue;
    }
    if (position === 0) options.pull.progress.begin(0, 0);
    options.pull.progress.add(bytesOf(chunk.rows));
    if (chunk.done) return await image.finish(decree, chunk.timestampUs);
    await throttle(options, bytesOf(chunk.rows));
    position++;
  }
}

/**
 * Copies logged mutations first..last.
 *
 * @param onChunk Gets consecutive mutations; `done` with the last ones.
 * @throws {Error} If the source is lost, or the copy was cancelled.
 */
export async function pullLog(
  options: PullOptions,
  range: { readonly first: Decree; readonly last: Decree },
  onChunk: (mutations: readonly Mutation[], done: boolean) => void | Promise<void>,
): Promise<void> {
  let position = range.first;
  while (position <= range.last) {
    while (options.pull.isBacklogged() && !options.pull.cancelled) {
      await options.pause(BACKLOG_PAUSE_MS);
    }
    const chunk = await fetchChunk(options, { source: "log", position, image: 0 });
    const mutations: Mutation[] = [];
    for (const bytes of chunk.mutations) {
      const mutation = decodeMutation(bytes);
      if (mutation === undefined || mutation.decree !== position) {
        throw new Error(`The primary's log does not continue at decree ${position}`);
      }
      if (position > range.last) break;
      mutations.push(mutation);
      position++;
    }
    if (mutations.length === 0) throw new Error(`The primary's log ends before ${position}`);
    const bytes = bytesOf(chunk.mutations);
    const left = Math.max(0, chunk.decree + 1 - position);
    options.pull.progress.addLog(bytes, left * bytes / chunk.mutations.length);
    await onChunk(mutations, position > range.last);
  }
}

async function fetchChunk(
  options: PullOptions,
  what: Pick<RequestOf<typeof LearnFetch>, "source" | "position" | "image">,
): Promise<Chunk> {
  const { client, address, node: from, pull, turns, received } = options;
  const { partition, signature } = pull;
  const request = {
    partition,
    from,
    signature,
    takesResults: true,
    takesRestoreTime: true,
    ...what,
  };
  const chunk = await withRetries(options, (timeoutMs) =>
    turns.run(address, async () => {
      if (pull.cancelled) return undefined;
      return await client.call(address, LearnFetch, request, timeoutMs);
    }, pull.priority()));
  received?.(bytesOf(chunk.rows) + bytesOf(chunk.mutations));
  return chunk;
}

/**
 * Repeats one request of a copy while it is interrupted. A copy has no other time limit, so it fails only for lack of progress.
 *
 * @param send Returns `undefined` if the request is no longer wanted.
 */
export async function withRetries<T>(
  { pull, pause }: PullOptions,
  send: (timeoutMs: number) => Promise<T | undefined>,
): Promise<T> {
  let failures = 0;
  let timeoutMs = FETCH_TIMEOUT_MS;
  while (!pull.cancelled) {
    try {
      const response = await send(timeoutMs);
      if (response === undefined || pull.cancelled) break;
      return response;
    } catch (error) {
      if (!isInterruption(error)) throw error;
      if (error.code === Err.TIMEOUT) timeoutMs = LARGE_FETCH_TIMEOUT_MS;
      failures++;
      if (failures >= FAILURES_MAX) throw error;
    }
    await pause(RETRY_PAUSE_MS);
  }
  throw new Error(CANCELLED);
}

/** Waits after a chunk for this server's rate limit, at least `sourceMs`, and for its turn, unless the copy is cancelled. */
export async function throttle(
  options: PullOptions,
  bytes: number,
  sourceMs = 0,
): Promise<void> {
  const { rate, pull, pause } = options;
  let leftMs = Math.max(rate.take(bytes, pull.priority()), sourceMs);
  for (; leftMs > 0 && !pull.cancelled; leftMs -= RETRY_PAUSE_MS) {
    pull.progress.keepAlive();
    await pause(Math.min(leftMs, RETRY_PAUSE_MS));
  }
  await awaitTurn(options, KEEP_ALIVE_MS);
}

function bytesOf(items: readonly Uint8Array[]): number {
  return items.reduce((sum, { length }) => sum + length, 0);
}
