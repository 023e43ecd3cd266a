// Deliberate bugs in cores that had none when they were planted, each where another feature relies on what one remembers; part of
// mutants.ts.

import type { Mutant } from "./mutant.ts";

/** See the file comment. */
export const CORE_MUTANTS: readonly Mutant[] = [
  {
    name: "M168 a tail counts beyond a fall of ballots",
    file: "src/replication/window/prepare_list.ts",
    test: "tests/unit/replication/window/prepare_list_test.ts",
    edits: [[" || next.mutation.ballot < ballot) return decree;", ") return decree;"]],
  },
  {
    name: "M169 memory of mutations is used again while some are in it",
    file: "src/replication/window/mutation_cache.ts",
    edits: [["if (block !== this.#blocks[this.#head]) {", "if (block.length > 0) {"]],
  },
  {
    name: "M170 members hear that what they were sent is committed",
    file: "src/replication/group_check.ts",
    edits: [[
      "        committed: s.list.committed,\n        sent: to.sent,",
      "        committed: to.sent,\n        sent: to.sent,",
    ]],
  },
  {
    name: "M171 a member's disk stays full for its primary",
    file: "src/replication/full_members.ts",
    test: "tests/unit/replication/give_way_test.ts",
    edits: [["else fullMembers.delete(node);", "else fullMembers.set(node, { takesDeletes });"]],
  },
  {
    name: "M172 a lease outlives a suspended machine",
    file: "src/replication/node/lease.ts",
    edits: [[" && now.wall + aheadMs < this.#deadlineWall;", ";"]],
    also: {
      file: "roles/replica/link/control_link.ts",
      edits: [[
        " &&\n      machineWall(now) < this.#deadlines[offset + WALL]!;",
        ";",
      ]],
    },
  },
  {
    name: "M173 only the first member that left is remembered",
    file: "src/meta/state/config_change.ts",
    test: "tests/unit/meta/partitions/cure_test.ts",
    edits: [["...gone].slice(-LAST_DROPS_MAX)", "...gone].slice(0, 1)"]],
  },
  {
    name: "M174 a half is taken for one without rows",
    file: "src/meta/partitions/split.ts",
    test: "tests/unit/meta/tables/splits_test.ts",
    edits: [["committedHint: committedHint + CHILD_DECREE_GAP,", "committedHint: 0,"]],
  },
  {
    name: "M192 a learner counts as whole whatever its last question was",
    file: "src/replication/teacher.ts",
    test: "tests/unit/replication/learn_test.ts",
    edits: [[" || message.lastPrepared < learner.prepareStart - 1) {", ") {"]],
  },
  {
    name: "M193 an answer that was overtaken still counts",
    file: "src/replication/teacher.ts",
    test: "tests/unit/replication/log_holds/kept_holds_test.ts",
    edits: [[
      "(answersHeard.get(from) ?? 0)) return true;",
      "(answersHeard.get(from) ?? 0)) return false;",
    ]],
  },
  {
    name: "M194 a half deletes the rows that it gave away, in other clusters, too",
    file: "roles/replica/services/duplication/adopter.ts",
    test: "tests/unit/roles/replica/services/duplication/adopter_test.ts",
    edits: [["!guard.ownsKey(key) || ", ""]],
  },
  {
    name: "M195 a copy takes writes that no other cluster hears of",
    file: "storage/rows/translate.ts",
    test: "tests/unit/storage/rows/versions_test.ts",
    edits: [[
      "role === undefined && this.#needsRole &&",
      "role === undefined && !this.#needsRole &&",
    ]],
  },
  {
    name: "M196 what one half has shipped counts for the other one",
    file: "roles/replica/services/duplication/shipper.ts",
    test: "tests/unit/roles/replica/services/duplication/shipper_test.ts",
    edits: [["from.count > source.count;", "from.count < 0;"]],
  },
  {
    name: "M175 followers do not hear of other copies",
    file: "src/meta/regions/copies.ts",
    regions: true,
    edits: [[
      "clusters.has(cluster) || !isKnown) return;",
      "clusters.has(cluster) || isKnown) return;",
    ]],
  },
  {
    name: "M176 a switch passes over a partition that has heard of a later one",
    file: "roles/replica/services/duplication/role_keeper.ts",
    test: "tests/unit/roles/replica/services/duplication/role_keeper_test.ts",
    edits: [['isSame ? "" : `The', '!isSame || isSame ? "" : `The']],
  },
  {
    name: "M177 the backup before the window of an archive goes",
    file: "src/backup/archive_window.ts",
    backups: true,
    edits: [["newest.slice(0, before + 1);", "newest.slice(0, Math.max(1, before));"]],
  },
  {
    name: "M178 the halves of a partition are restored as they are found",
    file: "storage/objects/archive_reader.ts",
    backups: true,
    edits: [["[...this.#halves].sort(([a], [b]) => a - b)", "this.#halves"]],
  },
  {
    name: "M179 a client takes any table of the name for the one it knows",
    file: "src/client/routes/resolver.ts",
    together: true,
    edits: [["return answer.tableId === tableId && answer", "return answer"]],
  },
  {
    name: "M180 a restore means the table that has the name now",
    file: "src/backup/names.ts",
    test: "tests/unit/backup/names_test.ts",
    edits: [["if (now !== undefined && now.at <= wall) return", "if (now !== undefined) return"]],
  },
  {
    name: "M181 a policy stays with a table that gave its name away",
    file: "src/backup/policy_tables.ts",
    together: true,
    edits: [["s.view.tableNamed(name)?.tableId ?? id;", "id;"]],
  },
  {
    name: "M182 a table is dropped while a server still leads it",
    file: "src/meta/tables/drops.ts",
    test: "tests/unit/meta/tables/tables_test.ts",
    edits: [["!isLed(reign, drop, partition) && ", ""]],
  },
  {
    name: "M183 a backup is made of any later moment",
    file: "src/backup/restore_plan.ts",
    together: true,
    edits: [[
      "untilMs === 0 || momentOf(entry) <= untilMs);",
      "untilMs >= 0 || momentOf(entry) > 0);",
    ]],
  },
  {
    name: "M184 a subscription goes on although a partition has forgotten it",
    file: "src/client/feed/subscription.ts",
    test: "tests/unit/client/feed/subscription_test.ts",
    edits: [[
      'state === "unknown") ? undefined : places;',
      'state === "never") ? undefined : places;',
    ]],
  },
  {
    name: "M185 a restored table gets its name while a lost server writes into it",
    file: "src/backup/restore.ts",
    test: "tests/unit/backup/restore_test.ts",
    edits: [["view.mono < run.quietAt) return undefined;", "view.mono < 0) return undefined;"]],
  },
  {
    name: "M186 a row that was written again goes with the one that expired",
    file: "storage/rows/evaluate.ts",
    together: true,
    transactions: true,
    edits: [[
      "if (isExpired(stored, now)) return role === undefined;",
      "if (stored.length > 0) return role === undefined;",
    ]],
  },
  {
    name: "M187 a load ends when one partition has its rows",
    file: "src/meta/loads/load.ts",
    test: "tests/unit/meta/loads/load_test.ts",
    edits: [[
      "if (this.#taken.size === parts && isThrough)",
      "if (this.#taken.size > 0 && isThrough)",
    ]],
  },
];
