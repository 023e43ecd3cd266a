// The manifest of a run whose parts are all stored: tables as they were at the cut, and what each partition consists of.

import {
  BACKUP_VERSION,
  type BackupManifest,
  type BackupPartRef,
  type BackupTable,
  type PointTable,
} from "../../schema/backup_records.ts";
import type { Part, Run } from "./run_state.ts";

/** See the file comment. */
export function manifestOf(cluster: string, run: Run): BackupManifest {
  const { backup, policy, cut, cutAt } = run.record;
  const parts = [...run.parts.values()];
  const tables = run.point.filter(({ id }) => !run.dropped.has(id))
    .map((table) => tableOf(table, parts.filter((part) => part.table === table.id)));
  const sum = (count: (part: Part) => number) =>
    parts.reduce((total, part) => total + count(part), 0);
  const dropped = [...run.dropped.values()];
  const manifest = {
    version: BACKUP_VERSION,
    requires: [],
    backup,
    cluster,
    policy,
    startedAt: backup,
    cut: cut === "all" ? "all" as const : "partition" as const,
    cutAt,
    tables,
    bytes: { all: sum(({ bytesAll }) => bytesAll), new: sum(({ bytesNew }) => bytesNew) },
  };
  return dropped.length === 0 ? manifest : { ...manifest, dropped };
}

function tableOf({ cuts, ...definition }: PointTable, parts: readonly Part[]): BackupTable {
  const refs = parts.toSorted((a, b) => a.index - b.index).map((part) => {
    const cut = cuts.find(({ index, decree }) => index === part.index && decree === part.decree);
    const timestampUs = cut?.timestampUs ?? 0;
    return { ...refOf(part), ...(timestampUs === 0 ? {} : { timestampUs }) };
  });
  return { ...definition, parts: refs };
}

function refOf(
  { index, decree, node: source, bytesAll: data, ref, partition }: Part,
): BackupPartRef {
  if (ref === undefined) throw new Error(`Partition ${partition} of a backup is not stored`);
  return { index, decree, ...ref, source, data };
}
