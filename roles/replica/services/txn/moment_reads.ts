// Rows of one hash key for a read of one moment, and whether a mutation has touched the hash key since an earlier answer. Only what
// certainly did not change counts as the same. docs/internals/transactions.md, "Snapshot reads".

import { EMPTY, equalBytes } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import type { Decree } from "../../../../src/base/ids.ts";
import { EngineError } from "../../../../storage/engine/engine.ts";
import { reportFailure } from "../../../../src/observe/background.ts";
import type { ReplicaMachine } from "../../../../src/replication/io.ts";
import type { IncomingCall } from "../../../../src/rpc/contract.ts";
import { ingestIn } from "../../../../src/schema/ingest_body.ts";
import { encodeKey, HASH_KEY_BYTES_MAX } from "../../../../src/schema/key_format.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import { TransactionRead } from "../../../../src/schema/messages/transaction_rpc.ts";
import { MUTATION_HEAD_BYTES } from "../../../../src/schema/mutation.ts";
import { readPlaces } from "../../../../src/schema/mutation_body.ts";
import {
  expireTsOf,
  isExpired,
  secondsSince2016,
  timestampUsOf,
  userDataOf,
} from "../../../../src/schema/value_format.ts";
import { type Admission, type ReadNeeds, refusable } from "../../requests/admission.ts";

type Request = RequestOf<typeof TransactionRead>;

/** More mutations are not looked through: the hash key counts as changed. */
const LOOKED_MAX = 1000;

const NO_ROW = { expireTs: 0, version: 0 };

const NEEDS: ReadNeeds<Pick<Request, "partition" | "hashKey" | "sortKeys">> = {
  rpc: TransactionRead,
  keys: ({ hashKey, sortKeys }) => sortKeys.map((sortKey) => encodeKey(hashKey, sortKey)),
  owns: (guard, { hashKey }) => guard.owns(hashKey, EMPTY),
};

/** Answers a request. */
export function readMoment(
  host: { readonly admission: Admission },
  request: Request,
  call: IncomingCall<ResponseOf<typeof TransactionRead>>,
): void {
  const { admission } = host;
  const { partition, hashKey, sortKeys, since } = request;
  if (hashKey.length === 0 || hashKey.length > HASH_KEY_BYTES_MAX) {
    return call.fail(Err.INVALID_ARGUMENT, "A transaction needs hash keys");
  }
  admission.read(request, refusable(call), NEEDS, ({ engine }, now) => {
    const { core } = admission.driverOf(partition)!;
    const nowSeconds = secondsSince2016(now.wall);
    try {
      const rows = sortKeys.map((sortKey) => {
        const stored = engine.get(encodeKey(hashKey, sortKey));
        return stored === undefined || isExpired(stored, nowSeconds) ? undefined : stored;
      });
      call.reply({
        values: rows.map((row) => row && userDataOf(row)),
        applied: core.applied,
        isSame: isSameSince(core, hashKey, since),
        headers: rows.map((row) =>
          row === undefined ? NO_ROW : { expireTs: expireTsOf(row), version: timestampUsOf(row) }
        ),
      });
    } catch (error) {
      // The engine reports its own failures, and a corrupt replica is about to be replaced.
      reportFailure("transaction_read", error, [(one) => one instanceof EngineError]);
      call.fail(Err.INVALID_STATE);
    }
  });
}

/** Whether certainly no mutation behind `since` has touched a hash key. */
function isSameSince(
  core: Pick<ReplicaMachine, "applied" | "mutation">,
  hashKey: Uint8Array,
  since: Decree,
): boolean {
  const { applied } = core;
  if (since === 0 || since > applied || applied - since > LOOKED_MAX) return false;
  const start = encodeKey(hashKey, EMPTY);
  for (let decree = since + 1; decree <= applied; decree++) {
    const body = core.mutation?.(decree)?.subarray(MUTATION_HEAD_BYTES);
    const places: number[] = [];
    if (body === undefined || ingestIn(body) !== undefined || !readPlaces(body, places)) {
      return false;
    }
    for (let i = 0; i < places.length; i += 4) {
      const [at, length] = [places[i]!, places[i + 1]!];
      if (length < start.length) continue;
      if (equalBytes(body.subarray(at, at + start.length), start)) return false;
    }
  }
  return true;
}
