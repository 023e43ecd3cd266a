// Bugs in the removal of expired rows, orphans, tombstones and old log.

import type { Mutant } from "./mutant.ts";

export const RECLAIM_MUTANTS: readonly Mutant[] = [
  {
    name: "M330 a sweep trusts the clock of the sweeper",
    file: "storage/rows/evaluate.ts",
    together: true,
    transactions: true,
    edits: [[
      "const now = Math.min(op.nowSeconds, context.nowSeconds);",
      "const now = op.nowSeconds;",
    ]],
  },
  {
    name: "M331 the members of a live collection count as orphans",
    file: "storage/rows/redis/row_layout.ts",
    together: true,
    transactions: true,
    edits: [["hashKey.length > 0 && isGarbage(", "hashKey.length > 0 || isGarbage("]],
  },
  {
    name: "M332 tombstones are swept without asking the other clusters",
    file: "storage/rows/evaluate.ts",
    regions: true,
    edits: [[
      "if (isExpired(stored, now)) return role === undefined;",
      "if (isExpired(stored, now)) return true;",
    ]],
    also: {
      file: "roles/replica/services/space/sweep_steps.ts",
      edits: [[
        "else if (heardUntil === undefined) found.sweep.push(row);",
        "else if (row.key.length > 0) found.sweep.push(row);",
      ]],
    },
  },
  {
    name: "M334 a row that was written again is forgotten with its tombstone",
    file: "storage/rows/versions.ts",
    regions: true,
    edits: [[
      "if (stored === undefined || timestampUsOf(stored) !== versionUs) continue;",
      "if (stored === undefined) continue;\n" +
      "      if (!isExpired(stored, now)) scope.batch.delete(key);\n" +
      "      if (timestampUsOf(stored) !== versionUs) continue;",
    ]],
  },
  {
    name: "M335 the retention limits also apply to log that a subscription holds",
    file: "storage/replicas/retained_log.ts",
    follows: true,
    edits: [[
      "Math.max(others, ...reserves)",
      "Math.max(0, ...reserves)",
    ]],
  },
];
