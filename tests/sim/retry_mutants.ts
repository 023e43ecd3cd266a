// Bugs in the results that are kept for retries, and in the memory of caches.

import type { Mutant } from "./mutant.ts";

const RETENTION = "src/replication/writes/result_retention.ts";
const test = "tests/unit/replication/writes/result_retention_test.ts";

export const RETRY_MUTANTS: readonly Mutant[] = [
  {
    name: "M621 a large result evicts other outcomes from the session window",
    file: RETENTION,
    test,
    edits: [["!this.#reserve(decree, result.length)", "false"]],
  },
  {
    name: "M622 a result row is deleted before its client has the response",
    file: "src/replication/window/session_window.ts",
    test,
    edits: [["decree > expiredThrough || ", ""]],
  },
  {
    name: "M623 an image of the session window forgets the rows to delete",
    file: "src/replication/window/session_window.ts",
    test,
    edits: [["const id of value.orphans", "const id of []"]],
  },
  {
    name: "M624 a learner gets no result rows",
    file: "roles/replica/copies/transfer_pull.ts",
    test: "tests/unit/roles/replica/copies/result_rows_test.ts",
    edits: [["takesResults: true", "takesResults: false"]],
  },
  {
    name: "M625 a replacing bulk load drops the result rows",
    file: "storage/replicas/part_dir.ts",
    test: "tests/unit/storage/replicas/take_in_test.ts",
    edits: [["await copyResults(engine, joined);", ";"]],
  },
  {
    name: "M626 a result row is never written",
    file: RETENTION,
    edits: [["batch.put(resultKey(record), result);", ""]],
  },
  {
    name: "M630 caches do not count against the memory budget",
    file: "src/base/cache_shares.ts",
    test: "tests/unit/redis/gateway/cache_memory_test.ts",
    edits: [["this.#account.usedBytes += bytes;", ""]],
  },
  {
    name: "M631 the text of a script keeps its evicted code",
    file: "src/redis/evaluator/commands/scripts/scripts.ts",
    test: "tests/unit/redis/gateway/cache_memory_test.ts",
    edits: [["scripts.set(name, script,", "scripts.set(name, text.script = script,"]],
  },
  {
    name: "M632 a large RESTORE removes the old value first",
    file: "src/redis/gateway/solo_commands.ts",
    test: "tests/unit/redis/gateway/partial_writes_test.ts",
    edits: [["args: creating", "args: first.args"]],
  },
];
