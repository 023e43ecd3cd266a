// The errors of calls to ZooKeeper, and what its error codes mean for the caller.

/**
 * Why a call failed: a condition did not hold; the store does not accept it (`refused`, nothing changed); or
 * it is not known whether it happened (`lost`).
 */
export type ZkErrorCode =
  | "noNode"
  | "nodeExists"
  | "badVersion"
  | "notEmpty"
  | "refused"
  | "lost";

/** A failed call. */
export class ZkError extends Error {
  override readonly name = "ZkError";
  readonly code: ZkErrorCode;
  /** The operation of a group that failed; -1 if unknown or no group. */
  readonly opIndex: number;

  constructor(code: ZkErrorCode, message: string, opIndex = -1) {
    super(message);
    this.code = code;
    this.opIndex = opIndex;
  }
}

/** Whether a call failed because of a lost connection or a race with another candidate, so that a retry may succeed. */
export function isZkTransient(error: unknown): boolean {
  return error instanceof ZkError && error.code !== "refused";
}

/** Codes that are not listed leave the outcome unknown. */
const ERRORS: Readonly<Record<number, readonly [ZkErrorCode, string]>> = {
  [-4]: ["lost", "the connection was lost"],
  [-5]: ["refused", "the request is malformed"],
  [-6]: ["refused", "the request is not supported"],
  [-8]: ["refused", "the arguments are invalid"],
  [-101]: ["noNode", "the node does not exist"],
  [-102]: ["refused", "the node's ACL denies access"],
  [-103]: ["badVersion", "the node has another version"],
  [-108]: ["refused", "an ephemeral node cannot have children"],
  [-110]: ["nodeExists", "the node already exists"],
  [-111]: ["notEmpty", "the node has children"],
  [-112]: ["lost", "the session has expired"],
  [-114]: ["refused", "the ACL is invalid"],
  [-115]: ["refused", "authentication failed"],
  [-118]: ["lost", "the session has moved to another server"],
  [-119]: ["refused", "the server is read-only"],
  [-122]: ["lost", "the request timed out"],
  [-125]: [
    "refused",
    "the quota of the root, or of a node above it, is exceeded (listquota, setquota)",
  ],
  [-127]: ["refused", "the server is overloaded"],
};

/** The error for one of ZooKeeper's codes. */
export function errorOf(number: number, opIndex = -1): ZkError {
  const [code, text] = ERRORS[number] ?? ["lost", "unknown error"];
  return new ZkError(code, `ZooKeeper error ${number}: ${text}`, opIndex);
}
