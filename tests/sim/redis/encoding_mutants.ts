// Planted bugs in rank indexes and chunked strings; see ../mutants.ts.

import type { Mutant } from "../mutant.ts";

const EVALUATOR = "src/redis/evaluator";
const SIMULATED = "tests/integration/redis_reorganization_test.ts";

export const ENCODING_MUTANTS: readonly Mutant[] = [
  {
    name: "M781 a transaction overwrites the counts of a leaf that was split meanwhile",
    file: `${EVALUATOR}/evaluation/fetched_rows.ts`,
    test: SIMULATED,
    filter: "WATCH",
    edits: [["isRankRow(sortKey)", "false"]],
  },
  {
    name: "M881 a transaction that only reads ranks conflicts with every split of a leaf",
    file: `${EVALUATOR}/evaluation/fetched_rows.ts`,
    test: SIMULATED,
    filter: "slow transaction",
    edits: [["sortKeys.some(needsCurrentIndex)", "true"]],
  },
  {
    name: "M782 a split counts the changes in the head twice",
    file: `${EVALUATOR}/types/rank_index.ts`,
    test: "tests/unit/redis/evaluator/types/rank_index_test.ts",
    filter: "Single writes",
    edits: [["this.#withoutUncounted(children, leaf.to)", "[...children]"]],
  },
  {
    name: "M783 concurrent masters change chunks in place",
    file: `${EVALUATOR}/types/string_value.ts`,
    test: "tests/unit/redis/evaluator/types/chunked_strings_test.ts",
    filter: "several masters",
    edits: [[" || key.context.rules.formats?.isMultiMaster === true", ""]],
  },
];
