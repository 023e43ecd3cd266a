// Deliberate bugs in files that had none, one in each, written down before it was known whether a simulator finds them; part of
// mutants.ts. docs/internals/testing.md, "Mutants", has the share that was found.

import type { Mutant } from "./mutant.ts";

/** See the file comment. */
export const FIRST_MUTANTS: readonly Mutant[] = [
  {
    name: "M210 a version that was replaced makes its successor durable",
    file: "src/replication/replica.ts",
    edits: [["if (entry?.token === own) noteLogged", "if (entry !== undefined) noteLogged"]],
  },
  {
    name: "M211 a restart keeps the tail of the ballot before",
    file: "storage/replicas/replay.ts",
    test: "tests/unit/storage/replicas/replay_test.ts",
    edits: [["ballot < adopted.ballot)", "ballot < adopted.ballot - 1)"]],
  },
  {
    name: "M212 the log tells the first version of a mutation",
    file: "storage/wal/private_log_index.ts",
    test: "tests/unit/storage/wal/private_log_test.ts",
    edits: [[
      "held === undefined || ballot >= held.ballot || isDropped(decree, held, ballots)",
      "held === undefined",
    ]],
  },
  {
    name: "M213 what is written while the log is synced counts as synced",
    file: "storage/wal/private_log.ts",
    test: "tests/unit/storage/wal/private_log_test.ts",
    edits: [[
      "Math.max(this.#syncedSequence, sequence);",
      "Math.max(this.#syncedSequence, this.#writtenSequence);",
    ]],
  },
  {
    name: "M214 a row that was read lately outlives its next version",
    file: "storage/engine/row_cache.ts",
    edits: [["this.#rows.forget(hashOf(bytes, keyAt, keyLength));", ""]],
  },
  {
    name: "M215 a batch says that its first mutation is applied",
    file: "storage/rows/apply.ts",
    edits: [["stands ?? mutations[mutations.length - 1]!;", "stands ?? mutations[0]!;"]],
  },
  {
    name: "M216 the primary that died is not remembered",
    file: "src/meta/partitions/cure.ts",
    test: "tests/unit/meta/partitions/cure_test.ts",
    edits: [["    partition.lastLeader = primary;\n", ""]],
  },
  {
    name: "M217 a report takes the place of one with others behind it",
    file: "src/meta/state/reports.ts",
    test: "tests/unit/meta/state/reports_test.ts",
    edits: [["      this.#set(row, NEXT, NO_ROW);\n", ""]],
  },
  {
    name: "M218 a table that is dropped takes its name from the next one",
    file: "src/meta/state/cluster_state.ts",
    together: true,
    edits: [[
      "if (this.#byName.get(table.info.name) === table) this.#byName.delete(",
      "this.#byName.delete(",
    ]],
  },
  {
    name: "M219 what was read counts as confirmed",
    file: "src/duplication/stream.ts",
    test: "tests/integration/duplication_stream_test.ts",
    regions: true,
    edits: [["this.#confirmed = sent.upTo;", "this.#confirmed = this.#next.upTo;"]],
  },
  {
    name: "M220 a table is handed over before the next master has everything",
    file: "roles/meta/regions/region_driver.ts",
    test: "tests/integration/region_driver_test.ts",
    regions: true,
    edits: [["one.confirmed >= decree && one.count === count", "one.count === count"]],
  },
  {
    name: "M221 bundles of a later history go on with the archive",
    file: "src/backup/points/coverage.ts",
    test: "tests/unit/backup/coverage_test.ts",
    backups: true,
    edits: [[
      '  if (history === "later") line.isForked = true;\n  return history === "same";',
      '  return history !== "former";',
    ]],
  },
  {
    name: "M222 bundles from before a table was known are not read again",
    file: "src/backup/points/follow.ts",
    backups: true,
    edits: [
      ["  f.readUntil = Math.min(f.readUntil, startedAt);\n", ""],
      ["  f.seen.clear();\n", ""],
    ],
  },
  {
    name: "M223 a backup goes while a restore reads it",
    file: "src/backup/removal.ts",
    backups: true,
    edits: [[
      "(record as BackupPin).until <= deletionTime(s.now)",
      "(record as BackupPin).until > 0",
    ]],
  },
  {
    name: "M224 an answer to an earlier attempt counts for a backup",
    file: "src/backup/runs/copies.ts",
    test: "tests/unit/backup/sources_test.ts",
    backups: true,
    edits: [[
      "    part.attempt === attempt && part.node === node && part.state === state;",
      "    part.state === state;",
    ]],
  },
  {
    name: "M225 a lock without an answer counts as held",
    file: "src/txn/coordinator.ts",
    together: true,
    edits: [[
      'return !(response instanceof Error) && response.state === "done";',
      'return response instanceof Error || response.state === "done";',
    ]],
  },
  {
    name: "M226 an image is put together from two",
    file: "roles/replica/copies/transfer_pull.ts",
    test: "tests/unit/roles/replica/copies/transfer_pull_test.ts",
    edits: [["chunk.image !== name || chunk.decree !== decree", "chunk.decree < decree"]],
  },
  {
    name: "M227 a replica that was given up is forgotten at once",
    file: "roles/replica/shard/given_up.ts",
    test: "tests/unit/roles/replica/shard/shard_replicas_test.ts",
    edits: [["const isLed = config.primary !== NO_NODE;", "const isLed = true;"]],
  },
  {
    name: "M228 what a shared log should have is not compared",
    file: "storage/replicas/recover_shard.ts",
    test: "tests/unit/storage/replicas/recover_shard_test.ts",
    edits: [["(sequenceIn(head.table, dir));", "(Math.min(0, sequenceIn(head.table, dir)));"]],
  },
  {
    name: "M229 a write that may be done counts as not done after a split",
    file: "src/client/calls/execute.ts",
    test: "tests/unit/client/partly_done_test.ts",
    together: true,
    edits: [[
      "call.error = call.maybeDone ? Err.OUTCOME_UNKNOWN : Err.PARENT_PARTITION_MISUSED;",
      "call.error = Err.PARENT_PARTITION_MISUSED;",
    ]],
  },
  {
    name: "M240 a leader of meta reads what its store has not synced",
    file: "src/coordination/embedded.ts",
    test: "tests/conformance/coordinator_embedded_test.ts",
    edits: [["    while (this.#pumping !== undefined) await this.#pumping;\n", ""]],
  },
  {
    name: "M241 a new leader does not know the halves of a split that goes on",
    file: "src/meta/read_store.ts",
    test: "tests/unit/meta/tables/splits_test.ts",
    edits: [["index < Math.max(info.partitionCount, info.splitTo)", "index < info.partitionCount"]],
  },
  {
    name: "M242 a table that was changed keeps its revision",
    file: "src/meta/tables/tables.ts",
    test: "tests/unit/meta/tables/tables_test.ts",
    edits: [["revision: table.info.revision + 1 };", "revision: table.info.revision };"]],
  },
  {
    name: "M243 a scan reads the second half of a split from where the first one ended",
    file: "src/client/scanner.ts",
    test: "tests/unit/client/scanner_test.ts",
    edits: [["    this.#lastKey = heir.lastKey;\n", ""]],
  },
  {
    name: "M244 a row that lives for ever gets the end of the table that it is restored to",
    file: "src/client/batch_set.ts",
    test: "tests/unit/client/ttl_test.ts",
    edits: [["expireTs: expireTs === 0 ? EXPIRE_TS_MAX : expireTs };", "expireTs };"]],
  },
  {
    name: "M245 a policy keeps one backup less than it says",
    file: "src/backup/retention.ts",
    test: "tests/unit/backup/retention_test.ts",
    edits: [["if (slots.size > keepCount) break;", "if (slots.size >= keepCount) break;"]],
  },
  {
    name: "M246 a new leader takes a part that is finished for one that waits for its cut",
    file: "src/backup/runs/run.ts",
    test: "tests/unit/backup/requests_test.ts",
    edits: [['state: "copied", mayBeOver: true }', 'state: "copied" }']],
  },
  {
    name: "M247 a member that does not answer once has no older log",
    file: "src/replication/log_holds/older_log.ts",
    test: "tests/unit/replication/log_holds/older_log_test.ts",
    edits: [["if (count >= FAILURES_MAX)", "if (count > 0)"]],
  },
  {
    name: "M248 the last of the entries that are looked at ends a walk over them",
    file: "src/redis/evaluator/commands/streams/pending.ts",
    test: "tests/unit/redis/evaluator/commands/groups_test.ts",
    edits: [["NAME_MAX, attempts + 1);", "NAME_MAX, attempts);"]],
  },
  {
    name: "M249 all rows have come before the changes meanwhile",
    file: "src/client/feed/changes.ts",
    test: "tests/unit/client/feed/changes_test.ts",
    edits: [["this.#readyAt = await this.begin();", "this.#readyAt = places;"]],
  },
];
