// The part of a shard in transactions over several hash keys: requests become steps in the logs of its partitions, and open
// transactions are brought to their end. docs/internals/transactions.md.

import type { Clock } from "../../../../src/base/clock.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import type { TransactionStep } from "../../../../storage/rows/write_op.ts";
import { reportFailure } from "../../../../src/observe/background.ts";
import type { IncomingCall, RpcServer } from "../../../../src/rpc/contract.ts";
import { HASH_KEY_BYTES_MAX } from "../../../../src/schema/key_format.ts";
import type { RequestOf } from "../../../../src/schema/messages/rpc.ts";
import { CHECK_TYPES } from "../../../../src/schema/messages/client_rpc.ts";
import {
  TransactionAsk,
  TransactionBatchRead,
  TransactionCommit,
  TransactionConfirm,
  TransactionDrain,
  TransactionLock,
  TransactionPrepare,
  TransactionRead,
  TransactionRelease,
  transactionRights,
  TransactionSettle,
  TransactionStage,
  TransactionVote,
} from "../../../../src/schema/messages/transaction_rpc.ts";
import {
  TRANSACTION_BYTES_MAX,
  transactionBytes,
  transactionSizeProblem,
} from "../../../../src/schema/messages/write_size.ts";
import {
  type LockWait,
  REPORTS_EXISTENCE,
  type TransactionPart,
  type TransactionResult,
  transactionResult,
  WRITTEN_AT,
} from "../../../../src/schema/messages/transaction_records.ts";
import { decode, encode } from "../../../../src/schema/codec/codec.ts";
import { EXPIRE_TS_MAX } from "../../../../src/schema/value_format.ts";
import type { WriteCall } from "../../driver/write_calls.ts";
import { type Admission, refusable, userOf } from "../../requests/admission.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { keySetOf } from "../../../../storage/rows/locks.ts";
import { waitForLocks } from "./lock_queue.ts";
import { readBatch, readMoment } from "./moment_reads.ts";
import { OpenTransactions } from "./open_transactions.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { withReply } from "../../../../src/rpc/with_reply.ts";

/** Estimated bytes that a step costs beyond its keys and values. */
const OVERHEAD_BYTES = 256;

/** The longest extension of a lock's timeout, whatever a client asks for, ms. */
const EXTRA_MS_MAX = 10_000;

/** Decoding and evaluating more changes than this in one turn of the event loop would delay heartbeats for too long. */
const TURN_CHANGES_MAX = 20_000;
/** The pause between the two, in which the thread runs its timers and serves its connections, ms. */
const PAUSE_MS = 20;

const SEVERAL_CLUSTERS =
  "A table that is writable in several clusters does not support transactions across partitions";

/** Starts the one of a shard. */
export function startTransactions(host: ShardHost): ShardService {
  const { server, settings: { replicaServer: { meta: metas } } } = host;
  const open = new OpenTransactions({ ...host, metas });
  registerTransactions(server, { ...host, open });
  return open;
}

/** What the handlers need of their shard. */
export interface TransactionDeskHost {
  readonly clock: Clock;
  readonly admission: Admission;
  readonly open: OpenTransactions;
}

/** Registers the handlers. */
export function registerTransactions(server: RpcServer, host: TransactionDeskHost): void {
  const { admission, open } = host;
  const lock = (request: LockRequest, call: WriteCall) => {
    const { parts, name, place, voters, wait, extraMs } = request;
    if (parts.length === 0) return call.fail(Err.INVALID_ARGUMENT, "A lock needs a hash key");
    // The home asks for the prepare at this place: it must be at no other one.
    const isPlaced = place === undefined ||
      (request.session === place.session && request.sequence === place.sequence);
    if (!isPlaced) return call.reply({ decree: 0, result: GIVEN_UP });
    submit(host, request, call, {
      kind: "lock",
      parts,
      name,
      user: userOf(call),
      voters: place === undefined ? [] : voters,
      since: wait?.since,
      extraMs: Math.min(extraMs, EXTRA_MS_MAX),
    });
  };
  const single = { place: undefined, voters: [], wait: undefined, extraMs: 0 };
  server.handle(TransactionLock, lock);
  server.handle(TransactionPrepare, (request, call) => {
    lock({ ...single, ...request, parts: [request.part] }, call);
  });
  server.handle(TransactionStage, (request, call) => {
    lock({ ...single, ...request, parts: [request.part] }, call);
  });
  server.handle(TransactionConfirm, (request, call) => {
    const driver = admission.find(request.partition, refusable(call), TransactionConfirm.rights);
    if (driver === undefined) return;
    const { partition, hashKey, name } = request;
    const user = userOf(call);
    const resolved = open.resolve({ partition, hashKey, name, isCommitted: true, user });
    answer(call, resolved.then(() => open.committed(driver, name)), () => ({}));
  });
  server.handle(TransactionVote, (request, call) => {
    answer(call, open.vote(request), (isLocked) => ({ isLocked }));
  });
  server.handle(TransactionCommit, (request, call) => {
    const { parts, parties, name } = request;
    const isNamed = request.session === name.session && request.sequence === name.sequence;
    // Its locks name a commit that will not come: the session was forgotten meanwhile.
    if (parties.length > 0 && !isNamed) return call.reply({ decree: 0, result: GIVEN_UP });
    const step = { kind: "commit", parts, parties, name } as const;
    const token = parties.length === 0 ? call : hearing(call, (result) => {
      const driver = admission.driverOf(request.partition);
      if (result.state === "done" && driver !== undefined) open.committed(driver, name);
    });
    submit(host, request, token, step);
  });
  server.handle(TransactionRelease, (request, call) => {
    const driver = admission.find(request.partition, refusable(call), TransactionRelease.rights);
    if (driver === undefined) return;
    answer(call, open.resolve({ ...request, isCommitted: false, user: userOf(call) }), () => ({}));
  });
  server.handle(TransactionSettle, (request, call) => {
    answer(call, open.resolve(request), () => ({}));
  });
  server.handle(TransactionAsk, (request, call) => {
    answer(call, open.query(request), (isCommitted) => ({ isCommitted }));
  });
  server.handle(TransactionDrain, (request, call) => {
    open.drain(request, (response) => call.reply(response));
  });
  server.handle(TransactionRead, (request, call) => readMoment(host, request, call));
  server.handle(TransactionBatchRead, (request, call) => readBatch(host, request, call));
}

const GIVEN_UP = encode(transactionResult, {
  state: "givenUp",
  part: 0,
  index: 0,
  values: [],
});

function answer<T, A>(call: IncomingCall<A>, work: Promise<T>, reply: (found: T) => A): void {
  work.then((found) => call.reply(reply(found)), (error) => {
    if (error instanceof StoreError) return call.fail(error.code, error.detail);
    reportFailure("transaction_request", error);
    call.fail(Err.INTERNAL);
  });
}

interface WriteHead {
  readonly partition: number;
  readonly session: number;
  readonly sequence: number;
  readonly answeredBelow: number;
  readonly follows: number;
  readonly revision: number | undefined;
  readonly wait: LockWait | undefined;
}

type LockRequest = RequestOf<typeof TransactionLock>;

type ClientStep = Extract<TransactionStep, { kind: "lock" | "commit" }>;

/** Admits a client's step, after a pause if it is large. */
function submit(
  host: TransactionDeskHost,
  head: WriteHead,
  call: WriteCall,
  step: ClientStep,
): void {
  const changes = step.parts.reduce((sum, part) => sum + part.changes.length, 0);
  if (changes <= TURN_CHANGES_MAX) return admit(host, head, call, step);
  const resume = (): void => {
    try {
      admit(host, head, call, step);
      host.admission.flush();
    } catch (error) {
      reportFailure("transaction_request", error);
      call.fail(Err.INTERNAL);
    }
  };
  // A timer counts from the start of the current turn, so one that is set after decoding would already be due.
  setTimeout(() => setTimeout(resume, PAUSE_MS), 0);
}

/** Validates a step and passes it on as a write, once it has waited for any locks. */
function admit(
  { admission, clock }: TransactionDeskHost,
  head: WriteHead,
  call: WriteCall,
  step: ClientStep,
): void {
  const { parts } = step;
  const problem = parts.map(partProblem).find((one) => one !== undefined);
  if (problem !== undefined) return call.fail(Err.INVALID_ARGUMENT, problem);
  const bytes = transactionBytes(parts);
  // A step exists in several copies. Its evaluation checks that it fits into a mutation.
  const bytesMax = Math.max(TRANSACTION_BYTES_MAX, Math.floor(threadMemory.scriptBytesMax / 4));
  const tooLong = transactionSizeProblem(parts, bytesMax, true);
  if (tooLong !== undefined) return call.fail(Err.INVALID_DATA, tooLong);
  const { partition, session, sequence, answeredBelow, follows, revision } = head;
  const isAlone = step.kind === "commit" && step.parties.length === 0;
  const guard = admission.driverOf(partition)?.guard;
  // If writes go to another cluster, or are being switched, the step gets the same retryable error as any other write.
  if (!isAlone && guard?.isOneOfSeveral === true && guard.writesGoTo.length === 0) {
    return call.fail(Err.OPERATION_DISABLED, SEVERAL_CLUSTERS);
  }
  const user = userOf(call);
  const op = { kind: "transaction", step } as const;
  const rights = transactionRights(parts);
  const cost = bytes + OVERHEAD_BYTES;
  const write = (token: WriteCall) =>
    admission.write(
      partition,
      { token, op, session, sequence, answeredBelow, follows, revision, user, bytes: cost },
      token,
      rights,
    );
  if (head.wait === undefined) return write(call);
  const replica = admission.find(partition, refusable(call), rights);
  if (replica === undefined) return;
  const { locks } = replica;
  if (locks === undefined || !replica.core.readable || !locks.tryLoad()) return write(call);
  const leftMs = Math.max(0, call.deadline - clock.now().mono);
  const waitMs = Math.min(head.wait.waitMs, leftMs / 2);
  const waiting = { keys: keySetOf(parts), mark: step.name.mark, since: head.wait.since, waitMs };
  waitForLocks(replica, locks, waiting, (withdraw) => {
    write(ending(call, withdraw, leftMs));
    admission.flush();
  });
}

/** The same call, which runs `onEnd` with its response. Some requests get none, so it also runs after `timeoutMs`. */
function ending(call: WriteCall, onEnd: () => void, timeoutMs: number): WriteCall {
  const timer = setTimeout(onEnd, Math.min(timeoutMs, EXTRA_MS_MAX));
  const end = () => {
    clearTimeout(timer);
    onEnd();
  };
  return withReply(call, {
    reply: (response) => {
      end();
      call.reply(response);
    },
    fail: (code, detail) => {
      end();
      call.fail(code, detail);
    },
  });
}

function partProblem({ hashKey, checks, changes }: TransactionPart): string | undefined {
  if (hashKey.length === 0) return "A transaction cannot use an empty hash key";
  if (hashKey.length > HASH_KEY_BYTES_MAX) {
    return `A hash key is longer than ${HASH_KEY_BYTES_MAX} bytes`;
  }
  const isKnown = (type: number): boolean =>
    type < CHECK_TYPES.length || type === WRITTEN_AT || type === REPORTS_EXISTENCE;
  if (!checks.every(({ type }) => isKnown(type))) return "A check has an unknown type";
  const isOdd = changes.some(({ kind, expireTs }) =>
    expireTs > EXPIRE_TS_MAX || expireTs < (kind === "incr" ? -1 : 0)
  );
  return isOdd ? "A change has an invalid expiry time" : undefined;
}

/** The same call, whose answer is heard here first. */
function hearing(call: WriteCall, hear: (result: TransactionResult) => void): WriteCall {
  return withReply(call, {
    reply: (response) => {
      call.reply(response);
      if (response.result !== undefined) {
        hear(decode(transactionResult, response.result, "transaction"));
      }
    },
    fail: (code, detail) => call.fail(code, detail),
  });
}
