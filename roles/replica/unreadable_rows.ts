// Keeps a row that cannot be read from stopping the server, and then each next primary of its partition. The engine reports
// such an error itself, which leads to a failover or a repair. docs/internals/storage.md, "I/O errors".

import { reportFailure } from "../../src/observe/background.ts";
import { EngineError, isClosedOrFull } from "../../storage/engine/engine.ts";

/** Runs periodic work that reads from engines. An engine error ends only this run of it. */
export function despiteReadErrors(work: () => void): void {
  try {
    work();
  } catch (error) {
    if (!(error instanceof EngineError)) throw error;
    reportFailure("replica_pass", error, [isClosedOrFull]);
  }
}
