// Which cluster writes to a store. Two that are called the same would remove each other's backups; one that was made
// anew after a disaster must be able to go on. So the first writer signs, others read, and people who know that the
// signer is gone remove its signature. docs/operate/backup-restore.md, "Backup repositories".

import { BACKUP_VERSION, type BackupStoreOwner } from "../../src/schema/backup_records.ts";
import { type ObjectStore, StoreProblem } from "./object_store.ts";
import { readRecord, recordText, sha256Hex } from "./record_text.ts";

/** Name of the signature; `rm` of it lets another cluster take over. */
export const OWNER = "store.json";

/**
 * Signs a store that is not signed. To be called before anything is written or removed in a run.
 *
 * @param identity Of meta's store. @param former Identities it had before.
 * @throws {StoreProblem} `denied`: it belongs to another cluster.
 */
export async function claimStore(
  store: ObjectStore,
  cluster: string,
  { store: identity, former }: { readonly store: string; readonly former: readonly string[] },
): Promise<void> {
  let owner = await ownerOf(store);
  if (owner === undefined) {
    const record: BackupStoreOwner = { version: BACKUP_VERSION, requires: [], cluster, identity };
    const text = recordText(record);
    await store.put(OWNER, text, sha256Hex(text));
    // Of two that sign at the same time the last one has signed.
    owner = await ownerOf(store) ?? record;
  }
  if (owner.identity === identity || former.includes(owner.identity)) return;
  throw new StoreProblem(
    "denied",
    `Another cluster named "${owner.cluster}" writes its backups here, so this cluster has ` +
      `read-only access. If the other cluster is permanently gone, remove the object "${OWNER}" ` +
      `from the repository's directory "${cluster}"; otherwise use another repository`,
  );
}

/** Whether the cluster with this identity has claimed a repository. */
export async function isOwnStore(
  store: ObjectStore,
  { store: identity, former }: { readonly store: string; readonly former: readonly string[] },
): Promise<boolean> {
  const owner = await ownerOf(store);
  return owner !== undefined && [identity, ...former].includes(owner.identity);
}

async function ownerOf(store: ObjectStore): Promise<BackupStoreOwner | undefined> {
  try {
    return readRecord<BackupStoreOwner>(await store.get(OWNER), OWNER);
  } catch (error) {
    if (error instanceof StoreProblem && error.kind === "absent") return undefined;
    throw error;
  }
}
