// The errors of calls to ZooKeeper, and what its error codes mean for the caller.

import { CoordinatorError, failedWith, type StoreErrorKind } from "./coordinator.ts";

/** Whether a call failed because of a lost connection or a race with another candidate, so that a retry may succeed. */
export function isZkTransient(error: unknown): boolean {
  return error instanceof CoordinatorError && error.kind !== "refused";
}

/** Turns one kind of failure into a result. */
export function resultIf<T>(kind: StoreErrorKind, result: T): (error: unknown) => T {
  return (error) => {
    if (failedWith(kind, error)) return result;
    throw error;
  };
}

/** Codes that are not listed leave the outcome unknown. */
const ERRORS: Readonly<Record<number, readonly [StoreErrorKind, string]>> = {
  [-4]: ["unknown", "the connection was lost"],
  [-5]: ["refused", "the request is malformed"],
  [-6]: ["refused", "the request is not supported"],
  [-8]: ["refused", "the arguments are invalid"],
  [-101]: ["noNode", "the node does not exist"],
  [-102]: ["refused", "the node's ACL denies access"],
  [-103]: ["badVersion", "the node has another version"],
  [-108]: ["refused", "an ephemeral node cannot have children"],
  [-110]: ["nodeExists", "the node already exists"],
  [-111]: ["notEmpty", "the node has children"],
  [-112]: ["unknown", "the session has expired"],
  [-114]: ["refused", "the ACL is invalid"],
  [-115]: ["refused", "authentication failed"],
  [-118]: ["unknown", "the session has moved to another server"],
  [-119]: ["refused", "the server is read-only"],
  [-122]: ["unknown", "the request timed out"],
  [-125]: [
    "refused",
    "the quota of the root, or of a node above it, is exceeded (listquota, setquota)",
  ],
  [-127]: ["refused", "the server is overloaded"],
};

/** The error for one of ZooKeeper's codes. @param failed The operation of a group that it belongs to. */
export function errorOf(
  number: number,
  failed?: { readonly path: string; readonly opIndex: number },
): CoordinatorError {
  const [kind, text] = ERRORS[number] ?? ["unknown", "unknown error"];
  const subject = failed === undefined ? "" : `Cannot change "${failed.path}": `;
  return new CoordinatorError(kind, `${subject}ZooKeeper error ${number}: ${text}`, failed);
}
