// The warning that every command prints when it lists or reads a backup with `cut: "partition"`.
// docs/reference/backups.md, "Consistency".

/** Explains that a backup is not a consistent snapshot. */
export function notASnapshot(backup: number): string {
  return `backup ${backup} is not a consistent snapshot: each partition has its own snapshot time`;
}
