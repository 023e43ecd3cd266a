// What stands in a store: its backups, as their manifests tell. A manifest never changes, so each is read once and only
// what listings show of it is remembered.

import type { BackupManifest } from "../schema/backup_records.ts";
import type { BackupInfo } from "../schema/messages/backup_admin_rpc.ts";
import type { DatedBackup } from "./archive_window.ts";
import { atStore, type BackupState, inTurn, type Shelf, type ShownBackup } from "./backup_state.ts";
import type { ListedName, Trouble } from "./io.ts";

/** Folder of manifests. */
const BACKUPS = "backups/";
/** Names in one listing. */
const PAGE = 1000;

/** Name of a manifest. @param epoch Reign of the leader that writes it */
export function manifestName(backup: number, epoch: number): string {
  return `${BACKUPS}${String(backup).padStart(13, "0")}.${epoch}`;
}

/** Everything below a prefix, page after page. */
export function listAll(
  s: BackupState,
  store: string,
  prefix: string,
  done: (names: readonly ListedName[]) => void,
  failed: (trouble: Trouble) => void,
): void {
  const all: ListedName[] = [];
  const next = (after: string) =>
    atStore(s, store, { op: "list", prefix, after, max: PAGE }, (page) => {
      all.push(...page);
      if (page.length < PAGE) done(all);
      else next(page.at(-1)!.name);
    }, failed);
  next("");
}

/** Looks at a store; callers that ask meanwhile get the same answer. */
export function lookAt(
  s: BackupState,
  store: string,
  done: (shelf: Shelf) => void,
  failed: (trouble: Trouble) => void,
): void {
  const { shelves } = s.reign!;
  let shelf = shelves.get(store);
  if (shelf === undefined) shelves.set(store, shelf = { backups: new Map(), waiting: [] });
  const known = shelf;
  known.waiting.push({ done, failed });
  if (known.waiting.length > 1) return;
  const end = (tell: (waiting: Shelf["waiting"][number]) => void) => {
    for (const waiting of known.waiting.splice(0)) tell(waiting);
  };
  const give = (trouble: Trouble) => end((waiting) => waiting.failed(trouble));
  listAll(s, store, BACKUPS, (listed) => {
    const dates = new Map(listed.map(({ name, modifiedAt }) => [name, modifiedAt]));
    for (const name of known.backups.keys()) if (!dates.has(name)) known.backups.delete(name);
    const unread = [...dates.keys()].filter((name) => !known.backups.has(name));
    // One after the other: each may be some megabytes.
    inTurn(unread, (name, next) => readManifest(s, store, known, name, next, give), () => {
      for (const shown of known.backups.values()) shown.storedAt = dates.get(shown.object) ?? 0;
      end((waiting) => waiting.done(known));
    });
  }, give);
}

function readManifest(
  s: BackupState,
  store: string,
  shelf: Shelf,
  name: string,
  next: () => void,
  failed: (trouble: Trouble) => void,
): void {
  atStore(s, store, { op: "get", name }, (record) => {
    shelf.backups.set(name, shownOf(record as BackupManifest, name, store));
    next();
  }, (trouble) => {
    // Removed since it was listed; a damaged one is no backup, but what it needs is not known.
    if (trouble.kind === "absent") return next();
    if (trouble.kind !== "wrong") return failed(trouble);
    shelf.backups.set(name, {
      object: name,
      info: undefined,
      problem: trouble.detail,
      storedAt: 0,
    });
    next();
  });
}

/** What is remembered of a manifest. */
export function shownOf(manifest: BackupManifest, object: string, store: string): ShownBackup {
  const { backup, policy, cut, startedAt, cutAt, bytes } = manifest;
  const tables = manifest.tables.map(({ id, name, partitionCount, parts }) => ({
    id,
    name,
    partitionCount,
    bytes: parts.reduce((sum, part) => sum + (part.data ?? 0), 0),
  }));
  const info: BackupInfo = {
    backup,
    policy,
    store,
    cut,
    // Earlier builds stored the backup's ID, which can be in the future.
    startedAt: Math.min(startedAt, cutAt),
    cutAt,
    tables,
    state: "done" as const,
    bytesAll: bytes.all,
    bytesNew: bytes.new,
    detail: "",
  };
  return { object, info, problem: "", storedAt: 0 };
}

/** The backups of a store, newest first, each once: several leaders may have written one. */
export function backupsOf({ backups }: Shelf): readonly (ShownBackup & { info: BackupInfo })[] {
  const byId = new Map<number, ShownBackup & { info: BackupInfo }>();
  for (const shown of [...backups.values()].sort((a, b) => epochOf(a) - epochOf(b))) {
    if (shown.info !== undefined) byId.set(shown.info.backup, { ...shown, info: shown.info });
  }
  return [...byId.values()].sort((a, b) => b.info.backup - a.info.backup);
}

/** The good backups of a policy, with their dates at the store. */
export function datedBackups(shelf: Shelf, policy: string): DatedBackup[] {
  return backupsOf(shelf).filter(({ info }) => info.policy === policy)
    .map(({ info: { backup, startedAt, cutAt }, storedAt }) => ({
      backup,
      startedAt,
      cutAt,
      storedAt,
    }));
}

function epochOf({ object }: ShownBackup): number {
  return Number(object.slice(object.lastIndexOf(".") + 1));
}
