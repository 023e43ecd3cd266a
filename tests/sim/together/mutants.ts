// Deliberate bugs where two features meet, for the world in which everything runs at once; see ../mutants.ts.

import type { Mutant } from "../mutant.ts";

/** Most are found by `deno task sim:together`. */
export const TOGETHER_MUTANTS: readonly Mutant[] = [
  {
    name: "M130 a name is given away while clients may use it",
    file: "src/meta/tables/names.ts",
    together: true,
    edits: [["until: s.now.mono + NAME_LEASE_MS", "until: s.now.mono"]],
  },
  {
    name: "M233 a restore goes on behind its moment",
    file: "storage/objects/part_reader.ts",
    backups: true,
    edits: [["mutation.timestampUs > untilUs", "mutation.timestampUs < 0"]],
  },
  {
    name: "M191 the archive counts what its store did not take",
    file: "roles/replica/services/backup/archiver.ts",
    test: "tests/unit/roles/replica/services/backup/archiver_test.ts",
    edits: [[
      "      this.#failed((error as Error).message);\n      return NOTHING;",
      "      this.#failed((error as Error).message);",
    ]],
  },
  {
    name: "M206 a partition that has lost its leader is at its end",
    file: "roles/replica/services/backup/archiver.ts",
    test: "tests/unit/roles/replica/services/backup/archive_end_test.ts",
    edits: [["ended.has(partition) === isOver", "this.#left.has(partition) === isOver"]],
  },
  {
    name: "M200 a question about a transaction does not give it up",
    file: "src/txn/resolver.ts",
    together: true,
    edits: [['{ ...task, state: "fenceCommit" }', "done(false)"]],
  },
  {
    name: "M201 a partition answers for locks that are its other half's",
    transactions: true,
    file: "roles/replica/services/txn/open_transactions.ts",
    together: true,
    edits: [[
      "    if (!owns(driver, hashKey)) throw new StoreError(Err.PARENT_PARTITION_MISUSED);\n",
      "",
    ]],
    also: {
      file: "storage/rows/transaction_steps.ts",
      edits: [["      return [step.hashKey];", "      return [];"]],
    },
  },
  {
    name: "M202 the next primary knows no locks",
    file: "storage/rows/locks.ts",
    together: true,
    edits: [[
      "for (const { hasOthers, ...lock } of locks) {",
      "for (const { hasOthers, ...lock } of locks.slice(0, 0)) {",
    ]],
  },
  {
    name: "M203 a record goes although a party has not settled",
    file: "src/txn/resolver.ts",
    together: true,
    edits: [[
      "if (error !== undefined && !isForgotten)",
      'if (error !== undefined && !isForgotten && task.state !== "notify")',
    ]],
  },
  {
    name: "M250 a staged transaction is committed although a party has refused it",
    file: "src/txn/resolver.ts",
    together: true,
    edits: [["replies.some(isRefusal)", "replies.some(isRefusal) && false"]],
  },
  {
    name: "M251 a party's vote leaves the place of its prepare free",
    file: "src/txn/resolver.ts",
    together: true,
    transactions: true,
    edits: [[
      'if (task.state === "checkLock") return { kind: "propose", step };',
      'if (task.voter.sequence >= 0) return { kind: "propose", step };',
    ]],
  },
  {
    name: "M252 a party votes for a prepare that its window has forgotten",
    file: "src/txn/resolver.ts",
    together: true,
    edits: [[
      "      // Only the lock itself counts, because it outlives what the window remembers.\n",
      "      if (isForgotten) return done(true);\n",
    ]],
  },
  {
    name: "M253 the home's rows are read while its transaction is staged",
    file: "storage/rows/locks.ts",
    together: true,
    edits: [[
      "return lock.sinceUs <= appliedUs ||",
      "return (lock.voters.length === 0 && lock.sinceUs <= appliedUs) ||",
    ]],
  },
  {
    name: "M254 a client says that a transaction is committed before all parties have answered",
    file: "src/txn/coordinator.ts",
    together: true,
    edits: [["if (responses.every(isDone)) {", "if (isDone(responses[0]!)) {"]],
  },
  {
    name: "M204 a read does not wait for a transaction",
    file: "roles/replica/driver/replica_driver.ts",
    together: true,
    edits: [["return this.locks?.hides(key, appliedUs) === true ||", "return false ||"]],
  },
  {
    name: "M270 the sweeper removes rows of a locked hash key",
    file: "storage/rows/evaluate.ts",
    together: true,
    transactions: true,
    edits: [["if (context.state.locks.isLocked(key)) return false;", ""]],
  },
  {
    name: "M271 all absent keys have the same version",
    file: "src/client/redis/cross_partition.ts",
    together: true,
    transactions: true,
    edits: [["!mayLock(own, place.table) || own.tracksAbsence || key.isWatched;", "false;"]],
  },
  {
    name: "M272 a scan waits only for the locks that it finds on arrival",
    file: "roles/replica/requests/lock_waits.ts",
    together: true,
    transactions: true,
    edits: [["isWide ? Infinity : -1", "-1"]],
  },
  {
    name: "M273 a snapshot does not notice that a row has expired",
    file: "src/client/transactions/snapshot.ts",
    together: true,
    transactions: true,
    edits: [[" && !result.rows.includes(undefined)", ""]],
  },
  {
    name: "M274 a read does not wait for a write that renews an expiring row",
    file: "storage/rows/translate.ts",
    together: true,
    transactions: true,
    edits: [["if (batch.count > first) this.expiringRows.commit();", ""]],
  },
  {
    name: "M275 a version check sees expiry only in whole seconds",
    file: "storage/rows/write_context.ts",
    together: true,
    transactions: true,
    edits: [["expiresAtMs > this.nowMs", "!isExpired(stored, this.nowSeconds)"]],
  },
  {
    name: "M276 a restore discards the open locks of committed transactions",
    file: "storage/objects/open_locks.ts",
    together: true,
    transactions: true,
    edits: [["if (ops.count > 0) await this.#engine.write(ops);", ""]],
  },
  {
    name: "M277 a restore cuts every log by its own clock",
    file: "storage/objects/transaction_cut.ts",
    together: true,
    transactions: true,
    edits: [["if (!has(partition, us)) return;", "if (us > 0) return;"]],
  },
  {
    name: "M370 a split divides a lock on several hash keys",
    file: "src/replication/split.ts",
    together: true,
    transactions: true,
    edits: [["if (waitsForLocks(s)) return;", ""]],
  },
  {
    name: "M371 the next primary knows only the first hash key of a lock",
    file: "storage/rows/locks.ts",
    together: true,
    transactions: true,
    edits: [["hasOthers: keys.size > 1", "hasOthers: keys.size < 0"]],
  },
  {
    name: "M278 WATCH overlooks a key that was created and deleted",
    file: "src/redis/gateway/commands/transactions.ts",
    together: true,
    transactions: true,
    edits: [["client.keyspace.watch(key, true)", "client.keyspace.watch(key)"]],
  },
];
