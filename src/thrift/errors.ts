// Our error codes as clients of Apache Pegasus read them: the name in an answer's frame, the storage status in the
// body of a data answer, the name in the `err` of an admin answer. Only names that every released client knows may
// leave: one unknown name ends a session of the Go client and a connection of the Java client. docs/develop/pegasus-clients.md, "Errors".

import { adviceOf, Err, TABLE_LIMIT_REACHED } from "../base/errors.ts";

/** Outcome of a data request that was served, in the field `error` of its answer. */
export const Status = {
  OK: 0,
  /** No such row, or no such scan. */
  NOT_FOUND: 1,
  INVALID_ARGUMENT: 4,
  IO_ERROR: 5,
  /** A limit stopped the read; the rows are valid. */
  INCOMPLETE: 7,
  ABORTED: 10,
  /** The check of a conditional write did not pass. */
  TRY_AGAIN: 13,
} as const;

/** Names that clients repeat a data request after: with a new route, or at the same server. */
const WITH_ROUTE = "ERR_INVALID_STATE";
const AFTER_PAUSE = "ERR_CAPACITY_EXCEEDED";

// What does not follow from the advice of a code.
const FRAME_ERRORS: ReadonlyMap<number, string> = new Map<number, string>([
  [Err.OK, "ERR_OK"],
  [Err.NOT_ENOUGH_MEMBER, "ERR_NOT_ENOUGH_MEMBER"],
  [Err.SPLITTING, "ERR_SPLITTING"],
  [Err.PARENT_PARTITION_MISUSED, "ERR_PARENT_PARTITION_MISUSED"],
  [Err.INVALID_DATA, "ERR_INVALID_DATA"],
  [Err.OPERATION_DISABLED, "ERR_OPERATION_DISABLED"],
  [Err.ACL_DENY, "ERR_ACL_DENY"],
  [Err.UNAUTHENTICATED, "ERR_ACL_DENY"],
  [Err.HANDLER_NOT_FOUND, "ERR_HANDLER_NOT_FOUND"],
  [Err.DISK_INSUFFICIENT, "ERR_DISK_INSUFFICIENT"],
  [Err.INACTIVE_STATE, WITH_ROUTE],
  // The server is closing.
  [Err.CLOSED, WITH_ROUTE],
]);

/**
 * The name in the frame that refuses a data request.
 *
 * @param detail What came with the code: a client that is told BUSY because of its table gives up, and one that met a
 * queue of the server comes back.
 * @returns `undefined`: nothing may be answered. Clients repeat a write after any answer that leaves its outcome open,
 * and have no way to say that it is the same one.
 */
export function frameError(code: number, isWrite: boolean, detail = ""): string | undefined {
  const name = FRAME_ERRORS.get(code);
  if (name !== undefined) return name;
  // Of an answer: what it is about was done.
  if (code === Err.FRAME_TOO_LARGE) return isWrite ? undefined : "ERR_INVALID_DATA";
  if (code === Err.BUSY) return detail === TABLE_LIMIT_REACHED ? "ERR_BUSY" : AFTER_PAUSE;
  switch (adviceOf(code)) {
    case "refreshRoute":
      return WITH_ROUTE;
    case "never":
      return "ERR_INVALID_PARAMETERS";
    case "unknownOutcome":
      return isWrite ? undefined : AFTER_PAUSE;
    default:
      return AFTER_PAUSE;
  }
}

const REPEATED_AT_ONCE: ReadonlySet<string> = new Set([
  WITH_ROUTE,
  AFTER_PAUSE,
  "ERR_NOT_ENOUGH_MEMBER",
  "ERR_PARENT_PARTITION_MISUSED",
]);

/** Whether clients answer this refusal with the same request, without a pause worth the name. */
export function isRepeatedAtOnce(name: string): boolean {
  return REPEATED_AT_ONCE.has(name);
}

/** Behind a proxy, new routes lead to another cluster by then, ms. */
const ROUTES_MS = 1500;
/** A client that writes to a copy is remembered for so long, ms. */
const WRITER_MS = 10_000;

/**
 * Refusals of writes to tables that follow another cluster, on one connection. Clients cannot be told that cluster: the
 * first refusal sends them for new routes. Who has had the time for that and comes here again would come for ever.
 */
export class CopyRefusals {
  /** By table, monotonic ms. */
  readonly #writers = new Map<number, { readonly since: number; last: number }>();

  /** The table refused something else: it may be on its way from one cluster to another. */
  forget(tableId: number): void {
    this.#writers.delete(tableId);
  }

  /** One more. @returns Its name */
  next(tableId: number, now: number): string {
    let writer = this.#writers.get(tableId);
    if (writer === undefined || now - writer.last > WRITER_MS) {
      this.#writers.set(tableId, writer = { since: now, last: now });
    }
    writer.last = now;
    return now - writer.since < ROUTES_MS ? WITH_ROUTE : "ERR_OPERATION_DISABLED";
  }
}

/** The storage status that says this error in the body of a data answer; `undefined`: the frame says it. */
export function storageStatus(code: number, isScan = false): number | undefined {
  if (code === Err.INVALID_ARGUMENT) return Status.INVALID_ARGUMENT;
  if (code === Err.SCAN_CONTEXT_LOST) return Status.NOT_FOUND;
  return isScan && code === Err.DISK_IO_ERROR ? Status.IO_ERROR : undefined;
}

const META_ERRORS: ReadonlyMap<number, string> = new Map<number, string>([
  [Err.OK, "ERR_OK"],
  [Err.INVALID_ARGUMENT, "ERR_INVALID_PARAMETERS"],
  [Err.INVALID_DATA, "ERR_INVALID_DATA"],
  [Err.INVALID_STATE, "ERR_INVALID_STATE"],
  [Err.OBJECT_NOT_FOUND, "ERR_OBJECT_NOT_FOUND"],
  [Err.BUSY, "ERR_BUSY"],
  [Err.OPERATION_DISABLED, "ERR_OPERATION_DISABLED"],
  [Err.ACL_DENY, "ERR_ACL_DENY"],
  [Err.UNAUTHENTICATED, "ERR_ACL_DENY"],
  [Err.HANDLER_NOT_FOUND, "ERR_HANDLER_NOT_FOUND"],
  [Err.DISK_INSUFFICIENT, "ERR_DISK_INSUFFICIENT"],
  [Err.DISK_IO_ERROR, "ERR_FILE_OPERATION_FAILED"],
  [Err.CONNECT_FAILED, "ERR_NETWORK_FAILURE"],
  [Err.APP_NOT_EXIST, "ERR_APP_NOT_EXIST"],
  [Err.APP_EXIST, "ERR_APP_EXIST"],
  [Err.BUSY_CREATING, "ERR_BUSY_CREATING"],
  [Err.BUSY_DROPPING, "ERR_BUSY_DROPPING"],
  [Err.FORWARD_TO_OTHERS, "ERR_FORWARD_TO_OTHERS"],
  [Err.SERVICE_NOT_ACTIVE, "ERR_SERVICE_NOT_ACTIVE"],
  [Err.CLOSED, "ERR_SERVICE_NOT_ACTIVE"],
  [Err.UNDER_RECOVERY, "ERR_UNDER_RECOVERY"],
  [Err.STATE_FREEZED, "ERR_STATE_FREEZED"],
  [Err.INVALID_VERSION, "ERR_INVALID_VERSION"],
  [Err.STORE_FAILED, "ERR_ZOOKEEPER_OPERATION"],
  [Err.TRY_AGAIN, "ERR_TRY_AGAIN"],
  [Err.INTERNAL, "ERR_UNKNOWN"],
]);

/**
 * The name in `err` of an answer about routes, tables and servers. Clients end such a call with it and repeat nothing,
 * so that an open outcome can be told.
 *
 * @param isRoute Of a routing query, where a table that does not exist has another name.
 */
export function metaError(code: number, isRoute = false): string {
  if (isRoute && code === Err.APP_NOT_EXIST) return "ERR_OBJECT_NOT_FOUND";
  const name = META_ERRORS.get(code);
  if (name !== undefined) return name;
  return adviceOf(code) === "unknownOutcome" ? "ERR_TIMEOUT" : "ERR_INVALID_STATE";
}
