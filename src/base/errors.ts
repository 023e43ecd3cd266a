// Every error code of the system, once. A separate code exists only if some caller reacts differently.
// Numbers are frozen: never reused, never renumbered; they travel in frames and files.

/**
 * What a caller may conclude and do.
 *
 * - `none`: success.
 * - `never`: definitely not done; the same request would fail again.
 * - `backoff`: definitely not done; try again after a pause.
 * - `refreshRoute`: definitely not done; ask meta for the route, then try again.
 * - `unknownOutcome`: it may have happened. Only an exactly-once retry or a read is safe.
 */
export type Advice = "none" | "never" | "backoff" | "refreshRoute" | "unknownOutcome";

interface Row {
  readonly code: number;
  readonly advice: Advice;
  readonly meaning: string;
}

const TABLE = {
  OK: { code: 0, advice: "none", meaning: "Success" },

  // Data requests that were refused before anything happened.
  INVALID_STATE: {
    code: 1,
    advice: "refreshRoute",
    meaning: "This server is not the serving primary of the partition",
  },
  OBJECT_NOT_FOUND: {
    code: 2,
    advice: "refreshRoute",
    meaning: "This server has no replica of the partition",
  },
  NOT_ENOUGH_MEMBER: {
    code: 3,
    advice: "backoff",
    meaning: "There are too few live replicas to accept a write",
  },
  BUSY: { code: 4, advice: "backoff", meaning: "A queue is full or a rate limit is reached" },
  CAPACITY_EXCEEDED: {
    code: 5,
    advice: "backoff",
    meaning: "The partition has too many writes in flight",
  },
  SPLITTING: { code: 6, advice: "backoff", meaning: "Reserved: the partition is being split" },
  PARENT_PARTITION_MISUSED: {
    code: 7,
    advice: "refreshRoute",
    meaning: "The key belongs to another partition",
  },
  INVALID_ARGUMENT: { code: 8, advice: "never", meaning: "The request has an invalid argument" },
  INVALID_DATA: {
    code: 9,
    advice: "never",
    meaning: "A key, value or request is larger than allowed, or cannot be decoded",
  },
  OPERATION_DISABLED: {
    code: 10,
    advice: "never",
    meaning: "The operation is disabled for this table",
  },
  ACL_DENY: {
    code: 11,
    advice: "never",
    meaning: "The user does not have permission for this operation",
  },
  HANDLER_NOT_FOUND: {
    code: 12,
    advice: "never",
    meaning: "The server does not support this request",
  },
  DISK_INSUFFICIENT: {
    code: 13,
    advice: "backoff",
    meaning: "A replica has too little disk space to accept writes",
  },
  DISK_IO_ERROR: {
    code: 14,
    advice: "refreshRoute",
    meaning:
      "The partition's data is corrupt: its last replica rejects writes, and a scan may miss rows",
  },
  SESSION_EXPIRED: {
    code: 15,
    advice: "unknownOutcome",
    meaning: "The client session has expired in this partition",
  },
  SCAN_CONTEXT_LOST: {
    code: 16,
    advice: "never",
    meaning: "The scan's server-side context was lost; restart the scan after the last row",
  },

  UNAUTHENTICATED: {
    code: 17,
    advice: "backoff",
    meaning: "The server rejected the credentials; a new user may not have reached it yet",
  },
  OUT_OF_ORDER: {
    code: 18,
    advice: "backoff",
    meaning: "An earlier write from the same client to this hash key has not arrived yet",
  },
  WRONG_CLUSTER: {
    code: 19,
    advice: "refreshRoute",
    meaning: "Another cluster accepts the writes for this table; the error detail names it",
  },

  // Outcomes that cannot be known.
  TIMEOUT: {
    code: 20,
    advice: "unknownOutcome",
    meaning: "No response arrived before the deadline",
  },
  CONNECTION_LOST: {
    code: 21,
    advice: "unknownOutcome",
    meaning: "The connection was lost before the response arrived",
  },
  OUTCOME_UNKNOWN: {
    code: 22,
    advice: "unknownOutcome",
    meaning: "The write was submitted for replication, and its outcome is unknown",
  },

  // Requests that certainly never left.
  CONNECT_FAILED: { code: 25, advice: "refreshRoute", meaning: "Could not connect to the server" },
  CLOSED: { code: 26, advice: "never", meaning: "The client or server is closed" },
  CANCELLED: {
    code: 27,
    advice: "never",
    meaning: "The call was aborted, or timed out before it was sent",
  },

  // Changes of a table.
  POSITION_LOST: {
    code: 28,
    advice: "never",
    meaning: "The changes after this position are no longer retained; start again with all rows",
  },

  CONFLICT: {
    code: 29,
    advice: "backoff",
    meaning: "Another transaction or write changed data that this one depends on",
  },

  // Meta.
  APP_NOT_EXIST: { code: 30, advice: "never", meaning: "No such table" },
  APP_EXIST: { code: 31, advice: "never", meaning: "A table with this name already exists" },
  BUSY_CREATING: { code: 32, advice: "backoff", meaning: "The table is being created" },
  BUSY_DROPPING: { code: 33, advice: "backoff", meaning: "The table is being dropped" },
  FORWARD_TO_OTHERS: {
    code: 34,
    advice: "refreshRoute",
    meaning: "This meta server is not the leader",
  },
  SERVICE_NOT_ACTIVE: { code: 35, advice: "backoff", meaning: "The meta leader is still starting" },
  UNDER_RECOVERY: {
    code: 36,
    advice: "backoff",
    meaning: "Metadata is being rebuilt from replica servers",
  },
  STATE_FREEZED: {
    code: 37,
    advice: "backoff",
    meaning: "The current function level does not allow this operation",
  },
  INVALID_VERSION: {
    code: 38,
    advice: "refreshRoute",
    meaning: "The request's ballot is not the next ballot",
  },
  STORE_FAILED: {
    code: 39,
    advice: "backoff",
    meaning: "The metadata store rejected the change",
  },

  // Between replicas.
  VERSION_OUTDATED: {
    code: 50,
    advice: "refreshRoute",
    meaning: "The sender's ballot is outdated",
  },
  TRY_AGAIN: {
    code: 51,
    advice: "backoff",
    meaning: "The receiver is not ready for this message yet",
  },
  INACTIVE_STATE: {
    code: 52,
    advice: "backoff",
    meaning: "The replica is being reconfigured",
  },
  GAP: { code: 53, advice: "backoff", meaning: "An earlier prepare message is missing" },
  WRONG_SIGNATURE: {
    code: 54,
    advice: "never",
    meaning: "The learner's signature is outdated",
  },
  INCONSISTENT_STATE: {
    code: 55,
    advice: "backoff",
    meaning: "The primary has not finished reconciliation",
  },
  LEARN_SOURCE_LOST: {
    code: 56,
    advice: "backoff",
    meaning: "The snapshot or log being transferred is no longer available",
  },

  // Transport and protocol.
  PROTOCOL_ERROR: {
    code: 60,
    advice: "unknownOutcome",
    meaning: "The peer sent data that violates the protocol",
  },
  PROTOCOL_VERSION: {
    code: 61,
    advice: "never",
    meaning: "The peer uses another protocol version or belongs to another cluster",
  },
  FRAME_TOO_LARGE: {
    code: 62,
    advice: "never",
    meaning: "The message exceeds the maximum frame size",
  },
  INTERNAL: {
    code: 63,
    advice: "unknownOutcome",
    meaning: "An internal error occurred, caused by a bug or the environment; see the server's log",
  },
  EVALUATION_FAILED: {
    code: 64,
    advice: "never",
    meaning: "The server could not evaluate the write because of a bug; see the server's log",
  },
  KEY_BUSY: {
    code: 70,
    advice: "never",
    meaning:
      "A large Redis command is changing or copying the key; the Redis gateway waits and retries",
  },
} as const satisfies Record<string, Row>;

/** The detail that comes with BUSY when a limit of the table is reached; with any other one a queue is full. */
export const TABLE_LIMIT_REACHED = "The table's limit is reached";

/** Name of an error, e.g. `"INVALID_STATE"`. */
export type ErrorName = keyof typeof TABLE;

/** Numeric error code as it travels; one of the values of {@link Err}. */
export type ErrorCode = (typeof TABLE)[ErrorName]["code"];

/** Error codes by name: `Err.TIMEOUT`. */
export const Err = Object.fromEntries(
  Object.entries(TABLE).map(([name, row]) => [name, row.code]),
) as { readonly [Name in ErrorName]: (typeof TABLE)[Name]["code"] };

const BY_CODE = new Map<number, { name: ErrorName } & Row>(
  (Object.entries(TABLE) as [ErrorName, Row][]).map(([name, row]) => [row.code, { name, ...row }]),
);

/** Returns the name of a numeric error code, or `"UNKNOWN_99"` for a code that only a newer version knows. */
export function errorName(code: number): string {
  return BY_CODE.get(code)?.name ?? `UNKNOWN_${code}`;
}

/** Meaning of a code in words. */
export function errorMeaning(code: number): string {
  return BY_CODE.get(code)?.meaning ?? "Unknown error code from a newer version";
}

/** What a caller may conclude from a code. A code we do not know proves nothing. */
export function adviceOf(code: number): Advice {
  return BY_CODE.get(code)?.advice ?? "unknownOutcome";
}

/** What is known about a failure besides its code. */
export interface StoreErrorOptions {
  readonly cause?: unknown;
  /** Name of the argument or option at fault. */
  readonly argument?: string | undefined;
  /** @default true if the code proves that nothing happened and its cause is temporary */
  readonly retryable?: boolean | undefined;
  /** Earlier steps of the call have taken effect, so the outcome is unknown whatever the code says. */
  readonly isPartlyDone?: boolean;
}

/** Refusals that the client retries in case they are stale. Once they are reported, they last until an operator acts. */
const LASTING: ReadonlySet<number> = new Set([Err.UNAUTHENTICATED, Err.WRONG_CLUSTER]);

/** Whether a call that failed with this code may succeed later, and is safe to repeat. */
export function isRetryable(code: number, isIdempotent: boolean): boolean {
  const advice = adviceOf(code);
  if (advice === "unknownOutcome") return isIdempotent;
  return (advice === "backoff" || advice === "refreshRoute") && !LASTING.has(code);
}

/**
 * The error of every call. Programs should test `codeName`, `outcome` or `retryable`, because messages may change.
 */
export class StoreError extends Error {
  override readonly name = "StoreError";
  /** The numeric code, one of the values of {@link Err}. */
  readonly code: number;
  /** The name of the code, such as `"APP_NOT_EXIST"`. */
  readonly codeName: ErrorName | `UNKNOWN_${number}`;
  /** Whether the same call may succeed later and is safe to repeat. It is false for a write whose outcome is unknown. */
  readonly retryable: boolean;
  /** Name of the argument or option at fault, if the client refused one. */
  declare readonly argument?: string;
  readonly #isPartlyDone: boolean;
  /** The message without the name of the code. */
  readonly detail: string;

  /** Creates an error, for example for a mock. */
  constructor(code: number, message?: string, options?: StoreErrorOptions) {
    const detail = message ?? errorMeaning(code);
    super(`${errorName(code)}: ${detail}`, options);
    this.code = code;
    this.codeName = errorName(code) as StoreError["codeName"];
    this.retryable = options?.retryable ?? isRetryable(code, false);
    if (options?.argument !== undefined) this.argument = options.argument;
    this.#isPartlyDone = options?.isPartlyDone === true;
    this.detail = detail;
  }

  /** `"not done"` guarantees that nothing was applied. With `"unknown"`, a write may have been applied, or may still be. */
  get outcome(): "not done" | "unknown" {
    return this.#isPartlyDone || adviceOf(this.code) === "unknownOutcome" ? "unknown" : "not done";
  }
}

shareAcrossCopies(StoreError, "StoreError");

/** Makes `instanceof` recognize the instances of another copy of the library, of which a bundler may load several. */
export function shareAcrossCopies(type: { readonly prototype: object }, name: string): void {
  const brand = Symbol.for(`pegasus.${name}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // Subclasses inherit this method.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && brand in value;
    },
  });
}

/** The message of a caught value, which need not be an Error. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Whether an error is a {@link StoreError} with one of these codes. */
export function hasCode(error: unknown, ...codes: readonly number[]): error is StoreError {
  return error instanceof StoreError && codes.includes(error.code);
}
