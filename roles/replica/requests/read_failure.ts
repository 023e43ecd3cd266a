// Reports a read that the storage engine could not complete.

import type { Logger } from "../../../src/observe/logger.ts";
import { EngineError, type EngineErrorKind } from "../../../storage/engine/engine.ts";

/** The engine's own messages contain the server's paths, so clients get only the kind of failure. */
const CAUSES: Partial<Record<EngineErrorKind, string>> = {
  noFile: "The server cannot read the data because it has too many open files",
  noSpace: "The server cannot read the data because its disk is full",
  io: "The server cannot read the data because of an I/O error",
};

/** The detail for the client's error, if the cause is a resource of the server. */
export function readFailureDetail(error: unknown): string | undefined {
  return error instanceof EngineError ? CAUSES[error.kind] : undefined;
}

/** Logs the failure, and returns its {@link readFailureDetail}. */
export function reportReadFailure(logger: Logger, rpc: string, error: unknown): string | undefined {
  logger.warn("Read failed", { rpc, error: String(error) });
  return readFailureDetail(error);
}
