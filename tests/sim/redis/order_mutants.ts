// Planted bugs that each remove one rule of atomic commands and ordered pipelines; see ../mutants.ts.

import type { Mutant } from "../mutant.ts";

const EXECUTION = "src/redis/gateway/execution";
const RETENTION = "src/replication/writes/result_retention.ts";
const AGES = "roles/replica/services/redis/key_ages.ts";

const checker = (filter: string) => ({
  test: "tests/integration/redis_single_server_test.ts",
  filter,
});

export const ORDER_MUTANTS: readonly Mutant[] = [
  {
    name: "M601 MGET does not validate its keys",
    file: `${EXECUTION}/scatter.ts`,
    ...checker("multi-key"),
    edits: [["this.#hasChanged ||= hasChanged;", ""]],
  },
  {
    name: "M602 DEL runs key by key",
    file: `${EXECUTION}/transaction.ts`,
    ...checker("multi-key"),
    edits: [[
      "    let replies: readonly Reply[];",
      'if (commands[0].command.name === "del") return runKeyByKey(this.#target, commands[0]); let replies;',
    ]],
  },
  {
    name: "M603 an ordered table runs pipelines concurrently",
    file: `${EXECUTION}/pipeline.ts`,
    ...checker("server: ordered"),
    edits: [["if (this.#isOrdered) return true;", ""]],
  },
  {
    name: "M604 reads after a changed key are not repeated",
    file: `${EXECUTION}/snapshot_reads.ts`,
    ...checker("server: ordered"),
    edits: [["? at + 1 : at", "? end : at"]],
  },
  {
    name: "M605 a script runs concurrently with its neighbors",
    file: "src/redis/evaluator/commands/scripts/scripts.ts",
    ...checker("scripts"),
    edits: [["computesKeys: () => true", "computesKeys: () => false"]],
  },
  {
    name: "M606 a write does not reset the age of its key",
    file: "storage/engine/row_watchers.ts",
    ...checker("multi-key"),
    edits: [["this.observer?.applied(batch);", ""]],
  },
  {
    name: "M607 expiry does not reset the age of a key",
    file: AGES,
    ...checker("expiry"),
    edits: [["return wallMs - expiresAtMs;", "return Infinity;"]],
  },
  {
    name: "M608 a blocking pop ignores the keys that it saw empty",
    file: "src/redis/gateway/commands/blocking.ts",
    ...checker("blocking"),
    edits: [["open.slice(0, open.findIndex(isFull) + 1)", "[open.find(isFull)]"]],
  },
  {
    name: "M609 a new table is not ordered",
    file: "src/meta/tables/tables.ts",
    ...checker("server: ordered"),
    edits: [["envs: withDefaults(envs)", "envs: new Map(envs)"]],
  },
  {
    name: "M610 ages survive a failover",
    file: AGES,
    ...checker("clock is ahead"),
    edits: [[" && known.ballot === ballot", ""]],
  },
  {
    name: "M611 the keys of a new primary count as old",
    file: AGES,
    ...checker("a crash"),
    edits: [["Math.max(this.#knownSince, ", "Math.max(-Infinity, "]],
  },
  {
    name: "M612 a field's expiry does not reset the age of its hash",
    file: AGES,
    ...checker("field's TTL"),
    edits: [["if (!hasFieldTtls(stored)) return", "return"]],
  },
  {
    name: "M613 commands that a split divides run concurrently",
    file: `${EXECUTION}/partition.ts`,
    ...checker("is divided"),
    edits: [['this.#mode === "sequential" &&', "false &&"]],
  },
  {
    name: "M614 a pipeline that may have committed runs again",
    file: `${EXECUTION}/pipeline_commits.ts`,
    ...checker("no response"),
    edits: [["if (hadNoEffect(error)) return", "return"]],
  },
  {
    name: "M615 an oversized MSETNX runs key by key",
    file: `${EXECUTION}/transaction.ts`,
    test: "tests/unit/redis/gateway/order_test.ts",
    edits: [['command.joining === "never" || ', ""]],
  },
  {
    name: "M616 a table that is only read is not validated",
    file: "src/client/redis/cross_partition.ts",
    ...checker("may not lock"),
    edits: [["unlocked.map((key)", "[].map((key)"]],
  },
  {
    name: "M617 writes ignore read holds",
    file: "roles/replica/requests/read_holds.ts",
    ...checker("may not lock"),
    edits: [["return until - now;", "return 0;"]],
  },
  {
    name: "M861 the keys of a bulk load count as old",
    file: AGES,
    ...checker("ingestion"),
    edits: [["this.#knownSince = monoOf(clock);", "this.#knownSince = -Infinity;"]],
  },
  {
    name: "M862 a reply above 16 KiB is not kept for retries",
    file: RETENTION,
    ...checker("large replies"),
    edits: [["if (error !== Err.OK)", "if (error !== Err.OK || result.length > 16_384)"]],
  },
  {
    name: "M863 a reply beyond the session window is not stored",
    file: RETENTION,
    ...checker("large replies"),
    edits: [["batch.put(resultKey(record), result);", ""]],
  },
  {
    name: "M864 a small flush deletes key by key",
    file: "roles/redis/flush.ts",
    ...checker("flushes"),
    edits: [["hasBegun || isLarge", "true"]],
  },
  {
    name: "M801 the snapshots of several partitions are not validated",
    file: "src/client/redis/table_snapshot.ts",
    test: "tests/integration/redis_large_reads_test.ts",
    filter: "atomic",
    edits: [["if (named.size <= 1) return true;", "return true;"]],
  },
];
