// Which cluster writes to a store. Two that are called the same would remove each other's backups; one that was made
// anew after a disaster must be able to go on. So the first writer signs, others read, and people who know that the
// signer is gone remove its signature. docs/operate/backup-restore.md, "Backup repositories".

import { BACKUP_VERSION, type BackupStoreOwner } from "../../src/schema/backup_records.ts";
import { isMissingOrCorrupt, type ObjectStore, StoreProblem } from "./object_store.ts";
import { readRecord, recordText, sha256Hex } from "./record_text.ts";

/** Name of the signature; `rm` of it lets another cluster take over. */
export const OWNER = "store.json";

/**
 * Signs a store that is not signed. To be called before anything is written or removed in a run.
 *
 * @param identity Of meta's store. @param former Identities it had before.
 * @param force Replaces the signature of another cluster.
 * @returns `own` if the signature was already this cluster's, or that of a clone
 */
export async function claimStore(
  store: ObjectStore,
  cluster: string,
  { store: identity, former }: { readonly store: string; readonly former: readonly string[] },
  force = false,
): Promise<"own" | "claimed" | "foreign"> {
  const owner = await ownerOf(store);
  if (owner === "corrupt" && !force) {
    throw new StoreProblem("wrong", `"${OWNER}" is unreadable: claim_backup_store replaces it`);
  }
  if (owner !== undefined) {
    if (isAmong(owner, [identity, ...former])) return "own";
    if (!force) return "foreign";
    await store.remove([OWNER]);
  }
  const record: BackupStoreOwner = { version: BACKUP_VERSION, requires: [], cluster, identity };
  const text = recordText(record);
  await store.put(OWNER, text, sha256Hex(text));
  // Of two that sign at the same time the last one has signed.
  return isAmong(await ownerOf(store) ?? record, [identity]) ? "claimed" : "foreign";
}

/** Whether the cluster with this identity has claimed a repository. */
export async function isOwnStore(
  store: ObjectStore,
  { store: identity, former }: { readonly store: string; readonly former: readonly string[] },
): Promise<boolean> {
  return isAmong(await ownerOf(store), [identity, ...former]);
}

type Owner = BackupStoreOwner | "corrupt" | undefined;

function isAmong(owner: Owner, identities: readonly string[]): boolean {
  return typeof owner === "object" && identities.includes(owner.identity);
}

async function ownerOf(store: ObjectStore): Promise<Owner> {
  try {
    return readRecord<BackupStoreOwner>(await store.get(OWNER), OWNER);
  } catch (error) {
    if (isMissingOrCorrupt(error)) return error.kind === "absent" ? undefined : "corrupt";
    throw error;
  }
}
