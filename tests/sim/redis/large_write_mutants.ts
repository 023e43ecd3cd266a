// Planted bugs that each remove one rule of docs/internals/redis-large-writes.md; see ../mutants.ts.

import type { Mutant } from "../mutant.ts";

const EVALUATOR = "src/redis/evaluator";

const checker = (filter: string) => ({
  test: "tests/integration/redis_large_writes_test.ts",
  filter,
});

export const LARGE_WRITE_MUTANTS: readonly Mutant[] = [
  {
    name: "M821 the sweeper ignores the lease of a draft",
    file: `${EVALUATOR}/formats/leases.ts`,
    ...checker("sweeper"),
    edits: [["generation < CLIENT_BIT ||", "true ||"]],
  },
  {
    name: "M822 a draft is committed without its lease and holds",
    file: `${EVALUATOR}/commands/large_writes/draft_commands.ts`,
    ...checker("stalled"),
    edits: [["throw new DraftConflict();", "return OK;"]],
  },
  {
    name: "M823 a draft is committed although its source has changed",
    file: "src/redis/gateway/execution/drafted.ts",
    ...checker("all the time"),
    edits: [["this.#transact(calls, watched)", "this.#transact(calls)"]],
  },
  {
    name: "M824 a write to a consumer group leaves an expired hold in place",
    file: `${EVALUATOR}/types/structure_key.ts`,
    ...checker("stalled"),
    edits: [["this.#view.put(EMPTY, mark.plain, row!.expireTs);", ""]],
  },
  {
    name: "M825 commands see a key in the middle of an edit",
    file: `${EVALUATOR}/types/structure_key.ts`,
    ...checker("backup"),
    edits: [["if (this.#wasHeld) refuseEdited(row.value, this.#name);", ""]],
  },
  {
    name: "M826 a stored hold does not delay writes",
    file: `${EVALUATOR}/formats/marks.ts`,
    ...checker("stored hold"),
    edits: [["return nowMs < timeMs &&", "return false &&"]],
  },
  {
    name: "M901 both masters continue an edit",
    file: "roles/replica/services/redis/edit_runner.ts",
    ...checker("second master"),
    edits: [["if (belongsToPeer(replica, hashKey)) return;", ""]],
  },
  {
    name: "M921 an edit is committed without the lease of its input rows",
    file: `${EVALUATOR}/commands/large_writes/edit_commands.ts`,
    test: "tests/unit/redis/evaluator/commands/edits_test.ts",
    filter: "lease has expired",
    edits: [[" || view.get(leaseKey(id)) === undefined", ""]],
  },
  {
    name: "M922 the sweeper removes the input rows of a committed edit",
    file: `${EVALUATOR}/formats/heads.ts`,
    test: "tests/unit/redis/evaluator/commands/edits_test.ts",
    filter: "pass the sweeper",
    edits: [["head.unfinished?.id === generation || ", ""]],
  },
];
