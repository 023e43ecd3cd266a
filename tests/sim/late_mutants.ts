// Deliberate bugs in what decides late: requests that were refused, knowledge that a new leader of meta lacks, windows,
// clocks and logs that are relied on long after they were written; part of mutants.ts.

import type { Mutant } from "./mutant.ts";

/** See the file comment. */
export const LATE_MUTANTS: readonly Mutant[] = [
  {
    name: "M150 a refused change leaves the ballot as it is",
    file: "src/meta/partitions/update_config.ts",
    edits: [[
      '  const change = "PRIMARY_FORCE_UPDATE_BALLOT";\n  const next = nextConfig(partition.config, change, node)!;\n',
      '  const change = "PRIMARY_FORCE_UPDATE_BALLOT";\n  const next = nextConfig(partition.config, change, node)!;\n' +
      "  if (Number(next.ballot) > 0) {\n    answer(s, token, Err.INVALID_VERSION, partition.config);\n    return then?.();\n  }\n",
    ]],
  },
  {
    name: "M151 a leader in doubt of its store begins splits",
    file: "src/meta/recovery/doubt.ts",
    test: "tests/unit/meta/recovery/held_back_test.ts",
    edits: [['return body.action === "query";', 'return body.action !== "cancel";']],
  },
  {
    name: "M152 a primary that was cut off leads before a drained server",
    file: "src/meta/partitions/guardian.ts",
    test: "tests/unit/meta/partitions/cut_off_test.ts",
    edits: [["c.complaints.convictionLeftMs(name, c.now, c.settings.graceMs),", ""]],
  },
  {
    name: "M153 a new leader splits a table before it knows the loads",
    file: "src/meta/meta.ts",
    test: "tests/unit/meta/tables/splits_test.ts",
    edits: [["loading: s.hasLoads ? undefined : new Set(),", "loading: new Set(),"]],
  },
  {
    name: "M154 new halves count as partitions of a load",
    file: "src/meta/loads/load.ts",
    test: "tests/unit/meta/loads/load_test.ts",
    edits: [[".slice(0, this.stored.parts);", ";"]],
  },
  {
    name: "M155 what was evicted from the window may be done again",
    file: "src/replication/window/session_window.ts",
    test: "tests/unit/replication/window/session_window_test.ts",
    edits: [[
      "      this.#forgetBelow(session, oldest + 1);",
      "      const { result } = session.outcomes.get(oldest)!;\n      session.outcomes.delete(oldest);\n" +
      "      this.#results--;\n      this.#resultBytes -= result?.length ?? 0;",
    ]],
  },
  {
    name: "M156 images of the window do not say what is over",
    file: "src/replication/window/session_window.ts",
    test: "tests/unit/replication/window/session_window_test.ts",
    edits: [["      out.uint(floor);\n", "      out.uint(Math.min(1, floor));\n"]],
  },
  {
    name: "M157 a follower's clock of mutations stands still",
    file: "src/replication/secondary.ts",
    edits: [["  s.timestampUs = Math.max(s.timestampUs, mutation.timestampUs);\n", ""]],
  },
  {
    name: "M158 log goes with a ballot that no manifest has",
    file: "storage/replicas/stored_replica.ts",
    test: "tests/unit/storage/replicas/stored_replica_test.ts",
    edits: [
      [
        "Math.max(at.ballot, this.#ballot, this.#dir.manifest.ballot);",
        "Math.max(at.ballot, this.#dir.manifest.ballot);",
      ],
      ["if (written && this.#ballot <= ballot &&", "if (written &&"],
    ],
  },
  {
    name: "M159 followers are complete before their new primary is",
    file: "src/replication/freshness.ts",
    edits: [["  if (committed < reconcileEnd || ", "  if (reconcileEnd < 0 || "]],
  },
  {
    name: "M160 the first prepare of a learner commits without it",
    file: "src/replication/primary.ts",
    edits: [["learner.prepareStart - 1));", "learner.prepareStart));"]],
  },
  {
    name: "M161 a row that was just read stays in its former place as well",
    file: "storage/engine/recent_rows.ts",
    test: "tests/unit/storage/engine/recent_rows_test.ts",
    edits: [["      if (hashes[slot] === hash) return slot;\n", ""], [
      "if (ring.hashes[slot] === hash) ring.places[slot] = NOTHING;",
      "if (ring.hashes[slot] === hash) return void (ring.places[slot] = NOTHING);",
    ]],
  },
  {
    name: "M162 one life of a replica decides for the shared log of all",
    file: "storage/wal/shared_log.ts",
    edits: [[
      "    for (const { partition, generation, sequence } of this.list()) {\n      if (covered(",
      "    const lives = new Map(this.list().map((life) => [life.partition, life]));\n" +
      "    for (const { partition, generation, sequence } of lives.values()) {\n      if (covered(",
    ]],
  },
  {
    name: "M163 half of the members are enough to lead after an outage",
    file: "src/meta/partitions/successors.ts",
    often: "olderDiskMs",
    edits: [[
      "if (2 * alive.length <= members.length) {",
      "if (2 * alive.length < members.length) {",
    ]],
  },
  {
    name: "M164 conditions overlook what is committed and not applied",
    file: "src/replication/writes/pending_writes.ts",
    test: "tests/unit/replication/writes/pending_writes_test.ts",
    edits: [[
      "for (let decree = list.maxPrepared; decree > applied; decree--) {",
      "for (let decree = list.maxPrepared; decree > Math.max(applied, list.committed); decree--) {",
    ]],
  },
  {
    name: "M165 what a member acknowledged before its restart still counts",
    file: "src/replication/rejoin.ts",
    often: "unsaidMs",
    edits: [[
      "newReceiver(s, message.from, committed);",
      "newReceiver(s, message.from, Math.max(committed, member.acked));",
    ]],
  },
  {
    name: "M166 ranges in memory keep rows that were deleted",
    file: "storage/engine/row_cache.ts",
    test: "tests/unit/storage/engine/row_cache_test.ts",
    edits: [[
      "cursorOver(positions)",
      "cursorOver(positions.filter((i) => batch.at(i).value()))",
    ]],
  },
];
