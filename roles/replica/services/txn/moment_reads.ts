// Rows of hash keys for a snapshot read, and whether a mutation has touched each hash key since an earlier answer. Only what
// certainly did not change counts as the same. docs/internals/transactions.md, "Snapshot reads".

import { EMPTY, latin } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import type { Decree } from "../../../../src/base/ids.ts";
import { type Engine, EngineError } from "../../../../storage/engine/engine.ts";
import { reportFailure } from "../../../../src/observe/background.ts";
import type { ReplicaMachine } from "../../../../src/replication/io.ts";
import type { IncomingCall } from "../../../../src/rpc/contract.ts";
import { ingestIn } from "../../../../src/schema/ingest_body.ts";
import { encodeKey, HASH_KEY_BYTES_MAX, hashKeyOf } from "../../../../src/schema/key_format.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import {
  type TransactionBatchRead,
  TransactionRead,
} from "../../../../src/schema/messages/transaction_rpc.ts";
import { MUTATION_HEAD_BYTES } from "../../../../src/schema/mutation.ts";
import { opsOf } from "../../../../src/schema/mutation_body.ts";
import {
  expireTsOf,
  isExpired,
  secondsSince2016,
  timestampUsOf,
} from "../../../../src/schema/value_format.ts";
import { type Admission, type ReadNeeds, refusable } from "../../requests/admission.ts";
import { readFailureDetail } from "../../requests/read_failure.ts";
import {
  checkMiss,
  UnreadableKey,
  wholeValue,
} from "../../../../storage/rows/redis/native_reads.ts";
import type { RedisLayout } from "../../../../src/schema/redis_layout.ts";

type BatchRequest = RequestOf<typeof TransactionBatchRead>;
type Query = BatchRequest["queries"][number];
type Result = ResponseOf<typeof TransactionRead>;

interface Host {
  readonly admission: Admission;
}

/** More mutations are not looked through: the hash key counts as changed. */
const LOOKED_MAX = 1000;
/** A batch ends with the hash key at which its values exceed this size. */
const BATCH_BYTES = 4 * 1024 * 1024;

const NO_ROW = { expireTs: 0, version: 0 };

/** `keys` has the raw key of each hash key, whose locks admission waits for. */
const NEEDS: ReadNeeds<BatchRequest & { readonly keys: readonly Uint8Array[] }> = {
  rpc: TransactionRead,
  keys: ({ queries }) =>
    queries.flatMap(({ hashKey, sortKeys }) =>
      sortKeys.map((sortKey) => encodeKey(hashKey, sortKey))
    ),
  owns: (guard, { keys }) => keys.every((key) => guard.ownsKey(key)),
};

/** Responds to a request for one hash key. */
export function readMoment(
  host: Host,
  { hashKey, sortKeys, since, ...head }: RequestOf<typeof TransactionRead>,
  call: IncomingCall<Result>,
): void {
  const request = { ...head, queries: [{ hashKey, sortKeys, since }] };
  read(host, request, refusable(call), ([result]) => call.reply(result!));
}

/** Responds to a request for several hash keys. */
export function readBatch(
  host: Host,
  request: BatchRequest,
  call: IncomingCall<ResponseOf<typeof TransactionBatchRead>>,
): void {
  read(host, request, refusable(call), (results) => call.reply({ results }));
}

function read(
  { admission }: Host,
  request: BatchRequest,
  call: IncomingCall<never>,
  respond: (results: Result[]) => void,
): void {
  const { partition, queries } = request;
  if (queries.some(({ hashKey: { length } }) => length === 0 || length > HASH_KEY_BYTES_MAX)) {
    return call.fail(Err.INVALID_ARGUMENT, "A transaction needs hash keys");
  }
  const keys = queries.map(({ hashKey }) => encodeKey(hashKey, EMPTY));
  admission.read({ ...request, keys }, call, NEEDS, ({ engine, guard }, now) => {
    const { core } = admission.driverOf(partition)!;
    const history = new RecentWrites(core);
    try {
      const results: Result[] = [];
      for (let i = 0, bytes = 0; i < queries.length && bytes < BATCH_BYTES; i++) {
        const query = queries[i]!;
        const rows = rowsOf(engine, query, secondsSince2016(now.wall), guard.envs.redis);
        for (const value of rows.values) bytes += value?.length ?? 0;
        results.push({ ...rows, applied: core.applied, isSame: history.isSameSince(query) });
      }
      respond(results);
    } catch (error) {
      if (error instanceof UnreadableKey) return call.fail(error.code, error.detail);
      // The engine reports its own failures, and a corrupt replica is about to be replaced.
      reportFailure("transaction_read", error, [(one) => one instanceof EngineError]);
      call.fail(Err.INVALID_STATE, readFailureDetail(error));
    }
  });
}

function rowsOf(
  engine: Engine,
  { hashKey, sortKeys }: Query,
  nowSeconds: number,
  redis: RedisLayout | undefined,
): Pick<Result, "values" | "headers"> {
  const keys = sortKeys.map((sortKey) => encodeKey(hashKey, sortKey));
  const isNative = sortKeys.some(({ length }) => length > 0);
  const rows = keys.map((key) => {
    const stored = engine.get(key);
    if (stored !== undefined && !isExpired(stored, nowSeconds)) return stored;
    return void checkMiss(redis, key, () => isNative);
  });
  return {
    values: rows.map((row, i) => row && wholeValue(redis, engine, keys[i]!, row)),
    headers: rows.map((row) =>
      row === undefined ? NO_ROW : { expireTs: expireTsOf(row), version: timestampUsOf(row) }
    ),
  };
}

/** The hash keys that the last applied mutations have touched. Each mutation is examined once, the newest first. */
class RecentWrites {
  readonly #core: Pick<ReplicaMachine, "applied" | "mutation">;
  /** The last mutation that touched each hash key. */
  readonly #touchedAt = new Map<string, Decree>();
  /** All mutations after this one have been examined. */
  #knownAfter: Decree;

  constructor(core: Pick<ReplicaMachine, "applied" | "mutation">) {
    this.#core = core;
    this.#knownAfter = core.applied;
  }

  /** Whether certainly no mutation after `since` has touched the hash key. */
  isSameSince({ hashKey, since }: Query): boolean {
    const { applied } = this.#core;
    if (since === 0 || since > applied || applied - since > LOOKED_MAX) return false;
    for (; this.#knownAfter > since; this.#knownAfter--) {
      if (!this.#examine(this.#knownAfter)) return false;
    }
    return (this.#touchedAt.get(latin(hashKey)) ?? 0) <= since;
  }

  /** @returns False if the mutation is no longer in memory, or may have touched any row. */
  #examine(decree: Decree): boolean {
    const body = this.#core.mutation?.(decree)?.subarray(MUTATION_HEAD_BYTES);
    if (body === undefined || ingestIn(body) !== undefined) return false;
    const op = opsOf(body);
    while (op.next()) {
      const hashKey = hashKeyOf(op.key());
      const id = hashKey && latin(hashKey);
      if (id !== undefined && !this.#touchedAt.has(id)) this.#touchedAt.set(id, decree);
    }
    return op.isComplete;
  }
}
