// A table moves to another cluster, and the name that it leaves behind is used again: who then duplicates the new table to where
// the old one lives must be refused, or that one loses rows, or the right to write.

import { fromUtf8 } from "../../../src/base/bytes.ts";
import { StoreError } from "../../../src/base/errors.ts";
import type { Cluster } from "../../../src/client/cluster.ts";
import { Violation } from "../env.ts";

/** The table; it is used here alone. */
export const MOVED = "moved";
const KEYS = ["a", "b", "c", "d", "e", "f"] as const;

/** What the story needs of its world. */
export interface Stage {
  readonly here: Cluster;
  readonly there: Cluster;
  readonly replicaCount: number;
  readonly pause: (ms: number) => Promise<void>;
  /** Does something again until it is done. */
  readonly until: (act: () => Promise<unknown>) => Promise<void>;
}

async function write({ until }: Stage, cluster: Cluster, value: string): Promise<void> {
  for (const key of KEYS) await until(() => cluster.table(MOVED).set(key, "", value));
}

async function removeDups({ admin: { regions } }: Cluster): Promise<void> {
  for (const { dup } of await regions.status(MOVED)) {
    await regions.change(MOVED, dup, "remove", { force: true });
  }
}

/** A `remove_dup` without an answer may have ended one side only: the refusal names the command for this side. */
async function drop(cluster: Cluster): Promise<void> {
  try {
    await cluster.admin.dropTable(MOVED, { ignoreMissing: true });
  } catch (error) {
    if (error instanceof StoreError && /remove_dup/.test(error.detail)) await removeDups(cluster);
    throw error;
  }
}

/** See the file comment. @throws {Violation} */
export async function reuseName(stage: Stage, to: string): Promise<void> {
  const { here, there, replicaCount, pause, until } = stage;
  const { regions } = here.admin;
  const create = () => here.admin.createTable(MOVED, { partitionCount: 1, replicaCount });
  await until(create);
  await write(stage, here, "before");
  await until(() => regions.share(MOVED, to, { remoteReplicas: replicaCount }));
  await until(() => regions.switchTo(MOVED, to));
  await until(() => removeDups(there));
  await until(() => drop(here));
  await write(stage, there, "moved");
  await until(create);
  await write(stage, here, "new");
  try {
    await regions.share(MOVED, to, { remoteReplicas: replicaCount });
  } catch (error) {
    if (error instanceof StoreError) return;
    throw error;
  }
  await pause(3000);
  for (const key of KEYS) {
    let value: Uint8Array | undefined;
    await until(async () => value = await there.table(MOVED).get(key, ""));
    if (value !== undefined && fromUtf8(value) === "moved") continue;
    const details = { key, value: value && fromUtf8(value) };
    throw new Violation("shared", "Another table overwrote one that had moved", details);
  }
}
