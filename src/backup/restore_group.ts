// Restores that replace several tables together. They write their rows one after another, and then all tables give up their
// names before any restored table takes one, so no client sees old and restored tables side by side. Pure.
// docs/internals/backup-format.md, "Restoring".

import type { RestoreRecord } from "./restore_plan.ts";

/** One restore of a group. */
export interface GroupMember {
  readonly record: RestoreRecord;
  /** What the next leader would find. */
  readonly saved: RestoreRecord | undefined;
}

/** How far a group is. */
export type GroupStage =
  /** `turn` is the restore that may write its rows. */
  | { readonly kind: "writing"; readonly turn: number }
  /** The existing tables give up their names. */
  | { readonly kind: "vacating" }
  /** The restored tables take the names. */
  | { readonly kind: "publishing" }
  | { readonly kind: "aborted"; readonly reason: string };

/** Derives the stage from the records and the table names, so that it survives a change of the leader. */
export function stageOf(
  members: readonly GroupMember[],
  hasTable: (name: string) => boolean,
): GroupStage {
  const isPublished = ({ record: { state, phase, hidden, target } }: GroupMember): boolean =>
    state === "done" || (phase === "naming" && !hasTable(hidden) && hasTable(target));
  if (members.some(isPublished)) return { kind: "publishing" };
  const ended = members.find(({ record }) => record.state !== "working")?.record;
  if (ended !== undefined) {
    const reason = `No table was replaced, because "${ended.target}" was not restored`;
    return { kind: "aborted", reason };
  }
  const writing = members.filter(({ saved }) => saved?.phase !== "naming");
  if (writing.length > 0) {
    return { kind: "writing", turn: Math.min(...writing.map(({ record }) => record.restore)) };
  }
  return {
    kind: members.some(({ record }) => hasTable(record.target)) ? "vacating" : "publishing",
  };
}
