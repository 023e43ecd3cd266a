// Checks of what an Apache Pegasus cluster does with writes, which its admin API does not report reliably. A probe is the
// delete of a key that never existed, so no client of either cluster sees a row come or go.
// docs/internals/duplication.md, "Probes".

import { backoffMs } from "../../src/base/clock.ts";
import { sleep } from "../../src/base/async.ts";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { decodeKey, encodeKey, partitionIndexOfKey } from "../../src/schema/key_format.ts";
import { CLOCK_SLACK_MS } from "../../src/duplication/copying.ts";
import { type DenyRule, parseDeny } from "../../src/schema/table_envs.ts";
import { RemoteError } from "../../src/thrift/clusters/link.ts";
import { isPermanent, patiently, type TablePair } from "./original_copy.ts";

/** An expiry time in 2016. Such a row has a version, but reads do not return it. */
export const LONG_EXPIRED = 1;

const POLL_MIN_MS = 25;
const POLL_MAX_MS = 1000;
/** A blocked write gets no response in some modes. A healthy server responds well within this time. */
const SILENCE_MS = 2000;

/** Returns an unused key for each partition. */
function probeKeys(partitionCount: number): Uint8Array[] {
  const sortKey = utf8(crypto.randomUUID());
  const keys = new Map<number, Uint8Array>();
  for (let n = 0; keys.size < partitionCount; n++) {
    const key = encodeKey(utf8(`pegasus-migration-probe-${n}`), sortKey);
    keys.set(partitionIndexOfKey(key, partitionCount)!, key);
  }
  return Array.from({ length: partitionCount }, (_, index) => keys.get(index)!);
}

/** A source partition whose probe did not arrive. */
export interface Stalled {
  readonly index: number;
  /** The error of the last attempt, or "" if the source accepted the probe. */
  readonly error: string;
}

/**
 * Waits until the source has shipped every write that it acknowledged before this call. That also
 * proves that each primary ships what follows.
 *
 * @param deadline In terms of `performance.now()`.
 * @returns The partitions that had not done so at the deadline, or when the signal was aborted.
 * @throws {StoreError}
 */
export async function drainSource(
  pair: TablePair,
  isWanted: (index: number) => boolean,
  deadline: number,
): Promise<Stalled[]> {
  const { source, name, signal, onWait } = pair;
  const readBallots = async () => await patiently(signal, () => source.ballots(name), onWait) ?? [];
  let ballots = await readBallots();
  let pending = [...ballots.keys()].filter(isWanted);
  while (pending.length > 0) {
    // The source sends the requests of one log batch concurrently, and reads the next batch when all
    // have succeeded. The second probe is in a later batch than everything before the first.
    for (let round = 0; round < 2; round++) {
      const keys = probeKeys(ballots.length);
      const results = await Promise.all(pending.map(async (index) => {
        const error = await probe(pair, keys[index]!, deadline);
        return error === undefined ? [] : [{ index, error }];
      }));
      if (results.flat().length > 0) return results.flat();
    }
    // A new primary starts over from an earlier position, so its batches prove nothing about the old one's.
    const before = ballots;
    ballots = await readBallots();
    pending = [...ballots.keys()].filter((i) => isWanted(i) && ballots[i] !== before[i]);
  }
  return [];
}

/** Returns `undefined` once the delete of the key has arrived, or {@link Stalled.error}. */
async function probe(
  { source, name, target, cluster, signal }: TablePair,
  key: Uint8Array,
  deadline: number,
): Promise<string | undefined> {
  // A row this old loses to any new write of the source, as copied rows do.
  let us = (Date.now() - CLOCK_SLACK_MS) * 1000;
  // An old version loses only to the tombstone of the probe.
  const loses = async () => {
    const row = { key, value: EMPTY, expireTs: LONG_EXPIRED };
    return (await target.takeRows({ cluster, us: us++ }, [row])).won === 0;
  };
  for (let round = 0;; round++) {
    let problem = "";
    try {
      // It is repeated because, up to 2.5, a write ships only when another one follows it.
      await source.remove(name, key);
      await sleep(POLL_MIN_MS, signal);
      // A request that the client retried can also lose to its own first attempt.
      if (await loses() && await loses()) return undefined;
    } catch (error) {
      if (!(error instanceof StoreError) || isPermanent(error)) throw error;
      problem = error.message;
    }
    if (signal.aborted || performance.now() >= deadline) return problem;
    await sleep(backoffMs(round, POLL_MIN_MS, POLL_MAX_MS), signal);
  }
}

/** How a table's settings block writes: with an error, without a response, or not at all. */
export function writeBlockOf(envs: ReadonlyMap<string, string>): DenyRule["mode"] | undefined {
  // The setting of Apache Pegasus 2.3.
  if (envs.get("replica.deny_client_write") === "true") return "timeout";
  const rule = parseDeny(envs.get("replica.deny_client_request"));
  return rule?.what === "write" || rule?.what === "all" ? rule.mode : undefined;
}

/** One of the two tables, as far as the check of a write block needs it. */
export interface Blockable {
  /** Returns the ballot of each partition. */
  ballots(): Promise<readonly number[]>;
  read(index: number, key: Uint8Array): Promise<unknown>;
  remove(key: Uint8Array): Promise<unknown>;
  /** Whether a blocked write fails with this error. */
  isBlock(error: StoreError): boolean;
}

export function blockableSource(
  { source, name }: TablePair,
  mode: DenyRule["mode"],
): Blockable {
  return {
    ballots: () => source.ballots(name),
    read: (index, key) => source.row(name, index, key),
    remove: (key) => source.remove(name, key, SILENCE_MS),
    isBlock: (error) =>
      mode === "timeout"
        ? error.code === Err.TIMEOUT
        : error instanceof RemoteError && error.remoteName === "ERR_INVALID_STATE",
  };
}

export function blockableTarget({ target }: TablePair, ballots: Blockable["ballots"]): Blockable {
  const options = { timeoutMs: SILENCE_MS };
  return {
    ballots,
    read(_, key) {
      const { hashKey, sortKey } = decodeKey(key)!;
      return target.get(hashKey, sortKey, options);
    },
    remove(key) {
      const { hashKey, sortKey } = decodeKey(key)!;
      return target.del(hashKey, sortKey, options);
    },
    // The client retries a blocked write until its timeout.
    isBlock: () => true,
  };
}

/** A partition that is not proven to block writes. */
export interface Unblocked {
  readonly index: number;
  /** It accepted the probe. Otherwise a request failed, which proves nothing. */
  readonly accepts: boolean;
}

/** A partition blocks writes if it serves reads before and after it refuses one, because a failover would refuse both. */
export async function unblockedPartitions(table: Blockable, count: number): Promise<Unblocked[]> {
  const isRefused = (key: Uint8Array) =>
    table.remove(key).then(() => false, (error) => {
      if (error instanceof StoreError && !isPermanent(error) && table.isBlock(error)) return true;
      throw error;
    });
  const results = await Promise.all(
    probeKeys(count).map(async (key, index) => {
      try {
        await table.read(index, key);
        if (!await isRefused(key)) return [{ index, accepts: true }];
        await table.read(index, key);
        return [];
      } catch (error) {
        if (!(error instanceof StoreError) || isPermanent(error)) throw error;
        return [{ index, accepts: false }];
      }
    }),
  );
  return results.flat();
}
