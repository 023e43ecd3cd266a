// Refusals in the words that Redis clients know: they look at the first word, some of them at whole texts.
// docs/develop/redis-compatibility.md, "Errors".

import { adviceOf, Err, hasCode, isRetryable, StoreError } from "../../base/errors.ts";
import { arityError } from "../evaluator/values/arguments.ts";
import { Refusal, refusal, type Reply } from "../evaluator/values/reply.ts";
import { KeyBusy } from "../evaluator/formats/marks.ts";

export const SYNTAX_ERROR = refusal("ERR syntax error");
export const NO_INTEGER = refusal("ERR value is not an integer or out of range");
export const NO_AUTH = refusal("NOAUTH Authentication required.");
export const CROSS_SLOT = refusal(
  "CROSSSLOT Keys in request don't hash to the same slot: give them the same {tag}",
);

export function wrongArity(name: string): Reply {
  return refusal(arityError(name));
}

const MAKE_TABLE = 'create it with "create NAME -e redis.types=all" in pegasus shell';

const CODES: ReadonlyMap<number, string> = new Map<number, string>([
  [Err.ACL_DENY, "NOPERM"],
  [Err.UNAUTHENTICATED, "NOAUTH"],
  [Err.DISK_INSUFFICIENT, "MISCONF"],
  [Err.KEY_BUSY, "TRYAGAIN"],
  [Err.INVALID_STATE, "TRYAGAIN"],
  [Err.OBJECT_NOT_FOUND, "TRYAGAIN"],
  [Err.CONNECT_FAILED, "TRYAGAIN"],
  // It was never sent: no server was found in time.
  [Err.CANCELLED, "TRYAGAIN"],
]);

/** Rethrows a failure of a channel or function command. A denial also names the remedy that opens none of the table's keys. */
export function suggestSharing(error: unknown): never {
  if (!hasCode(error, Err.ACL_DENY)) throw error;
  const hint =
    "To allow only Pub/Sub and functions, list the user's table in this table's redis.shared_with";
  throw new StoreError(error.code, `${error.detail}. ${hint}`);
}

let report: (fault: unknown) => void = () => {};

/** Has faults of this program written down; clients are only told that there was one. */
export function reportFaults(to: (fault: unknown) => void): void {
  report = to;
}

/**
 * What a failed call of the cluster is for a client. A write whose outcome is open is answered, and the connection stays:
 * clients send a command again whose connection ends, and would do it twice.
 */
export function failureReply(error: unknown, isWrite: boolean): Reply {
  if (error instanceof Refusal) return refusal(error.message);
  if (error instanceof KeyBusy) return refusal(`TRYAGAIN ${error.message}`);
  if (!(error instanceof StoreError)) {
    report(error);
    return refusal("ERR internal error; see the gateway's log");
  }
  const { code, detail } = error;
  const known = CODES.get(code);
  if (known !== undefined) return refusal(`${known} ${detail}`);
  // Clients know the first sentence.
  if (code === Err.WRONG_CLUSTER) {
    return refusal(`READONLY You can't write against a read only replica. ${detail}`);
  }
  if (code === Err.APP_NOT_EXIST) return refusal(`ERR ${detail}: ${MAKE_TABLE}`);
  switch (adviceOf(code)) {
    case "backoff":
    case "refreshRoute":
      return refusal(`TRYAGAIN ${detail}`);
    case "unknownOutcome":
      // A transaction whose read has timed out has not sent its commit.
      if (isWrite && error.outcome === "not done") return refusal(`TRYAGAIN ${detail}`);
      if (isWrite) return refusal(`UNKNOWN the write may have been applied: ${detail}`);
      return refusal(code === Err.TIMEOUT ? `TRYAGAIN timeout: ${detail}` : `ERR ${detail}`);
    default:
      return refusal(`ERR ${detail}`);
  }
}

/** The error for a command that has failed after some of its writes, whatever the outcome of the last one. */
export function partlyApplied(error: unknown): unknown {
  if (!(error instanceof StoreError || error instanceof Refusal)) return error;
  return new StoreError(Err.OUTCOME_UNKNOWN, `the command was interrupted: ${error.message}`);
}

/** Whether a step of a large command may succeed if it is repeated. CANCELLED means that it found no primary in time. */
export function isTransient(error: unknown): error is StoreError {
  return error instanceof StoreError && error.code !== Err.DISK_INSUFFICIENT &&
    (isRetryable(error.code, true) || error.code === Err.CANCELLED);
}

/** Whether it is of no use to try again: the user may not read any more, or there is nothing to read. */
export function isFinal(error: unknown): boolean {
  if (!(error instanceof StoreError)) return true;
  const { code } = error;
  return code === Err.UNAUTHENTICATED || code === Err.CLOSED || adviceOf(code) === "never";
}

/** The result of a request, or `undefined` if its table does not exist: `redis-tables` may name tables that are created later. */
export async function unlessMissing<T>(request: Promise<T>): Promise<T | undefined> {
  try {
    return await request;
  } catch (error) {
    if (hasCode(error, Err.APP_NOT_EXIST)) return undefined;
    throw error;
  }
}
