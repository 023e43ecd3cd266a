// Rows that are on the disk only, for requests that look rows up by their keys: they are fetched beside the event loop,
// and then the request is served as if it had just come, behind all of its checks. Invariant: a request waits for this
// once, so that rows which leave memory again at once do not hold it for ever. docs/internals/storage.md, "Reads beyond
// memory".

import type { WriteOp } from "../../../storage/rows/write_op.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import type { ReplicaDriver } from "./replica_driver.ts";
import { specOf } from "../../../storage/rows/ops.ts";

/**
 * @param keys Of the rows that are looked up; not asked for while rows are in memory.
 * @returns What ends when the rows are in memory; `undefined`: they probably are.
 */
export function fetchCold(
  engine: Engine,
  keys: () => readonly Uint8Array[],
): Promise<void> | undefined {
  if (engine.isCold?.() !== true) return undefined;
  const cold = keys().filter((key) => engine.isCold!(key));
  return cold.length === 0 ? undefined : engine.fetch!(cold);
}

/** The same for the rows that a write looks up before it changes anything. */
export function fetchForWrite(driver: ReplicaDriver, op: WriteOp): Promise<void> | undefined {
  const { engine, guard, versions } = driver;
  if (engine === undefined) return undefined;
  const readsOld = versions?.isPlain === false || guard.envs.changes.keepsOld;
  return fetchCold(engine, () => specOf(op).reads(op, readsOld));
}
