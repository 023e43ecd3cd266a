// Deliberate bugs in serving without a meta leader (docs/internals/replication.md, §21); part of mutants.ts.

import type { Mutant, Planting } from "./mutant.ts";

const OUTAGE = "src/replication/node/outage.ts";
const GROUP = "src/replication/group_lease.ts";
const STANDING = "src/replication/standing.ts";
const GATE = "roles/replica/link/control_link.ts";
const GROUP_TEST = "tests/unit/replication/group_lease_test.ts";
const META_TEST = "tests/unit/meta/servers/outage_test.ts";
const often = "metaOutageMs";

const ANY_VOTE_COUNTS = [
  "if (this.#hasMissedLeader(vote, now)) return;",
  "",
] as const;

/** The longer grace period after an outage is there for availability, but it usually outlasts votes and promises too. */
const NO_REPRIEVE: Planting = {
  file: "src/meta/state/failure_detector.ts",
  edits: [["if (outage?.isActive !== true) return;", "if (outage !== null) return;"]],
};

/** See the file comment. */
export const OUTAGE_MUTANTS: readonly Mutant[] = [
  {
    name: "M401 a server that missed a running leader joins a later outage",
    file: OUTAGE,
    often,
    edits: [ANY_VOTE_COUNTS],
  },
  {
    name: "M402 the age of the last contact ignores a suspend",
    file: OUTAGE,
    often,
    edits: [["Math.max(uptime(now) - uptime(sent), now.wall - sent.wall)", "now.mono - sent.mono"]],
  },
  {
    name: "M403 a minority of voters grants the outage lease",
    file: OUTAGE,
    often,
    edits: [["2 * votes.size <= this.#voters.length || ", ""]],
  },
  {
    name: "M404 a voter is a witness while its vote is valid",
    file: OUTAGE,
    often,
    edits: [["const contactAt = isBound ? 0 : ", "const contactAt = "]],
    also: NO_REPRIEVE,
  },
  {
    name: "M405 a dead server counts as stopped without witnesses",
    file: "src/meta/state/witnesses.ts",
    often,
    edits: [["return 2 * witnesses.length >= voters.length;", "return true;"]],
  },
  {
    name: "M406 a secondary asks to lead in spite of its promise",
    file: STANDING,
    often,
    edits: [["  if (now < (outage.promise?.until ?? -Infinity)) return true;\n", ""]],
    also: NO_REPRIEVE,
  },
  {
    name: "M407 a restart ends a secondary's promises",
    file: STANDING,
    test: "tests/unit/replication/group_lease_test.ts",
    often,
    edits: [["return hadOthers && now < outage.forgottenUntil;", "return false;"]],
    also: NO_REPRIEVE,
  },
  {
    name: "M408 the outage lease alone lets a primary serve",
    file: GROUP,
    often,
    also: NO_REPRIEVE,
    edits: [["  sendRequest(s, round, Math.floor(outage.leaseMs));\n", ""], [
      "  outage.until = { mono, wall };",
      "  outage.until = { mono: Infinity, wall: Infinity };",
    ]],
  },
  {
    name: "M409 a replica of any role and ballot grants the group lease",
    file: GROUP,
    test: GROUP_TEST,
    edits: [
      ['ballot !== s.ballot || s.status !== "secondary" || !outage.isActive', "!outage.isActive"],
      ["body: { ...head(s), round, leaseMs } }", "body: { ...head(s), ballot, round, leaseMs } }"],
    ],
  },
  {
    name: "M410 the leases of an outage are enforced by the timer only",
    file: GATE,
    often,
    edits: [[
      "this.#holds(OUTAGE, now) && replica.holdsGroupLease?.(now) === true",
      "replica.isUnconfirmed === true",
    ]],
  },
  {
    name: "M411 a primary with an open request to meta resumes",
    file: GROUP,
    often,
    splits: true,
    edits: [["transient && reconfiguration === undefined &&", "transient &&"]],
  },
  {
    name: "M420 a request is withdrawn although meta may have received it",
    file: GROUP,
    test: GROUP_TEST,
    edits: [["  if (open.inDoubt !== 0 && !onlyRemovesOthers(s, open)) return;\n", ""]],
  },
  {
    name: "M412 a new lease from meta covers a role that no config sync has confirmed",
    file: GATE,
    test: "tests/unit/roles/replica/shard/replica_parts_test.ts",
    edits: [["replica.isUnconfirmed !== true && ", ""]],
  },
  {
    name: "M413 a primary keeps its grants when a member rejoins",
    file: "src/replication/rejoin.ts",
    test: GROUP_TEST,
    edits: [["  if (accepted) discardGrants(s);\n", ""]],
  },
  {
    name: "M414 a delayed release ends a newer promise",
    file: GROUP,
    test: GROUP_TEST,
    edits: [[" && promise.round < round", ""]],
  },
  {
    name: "M415 a refused server keeps its outage lease",
    file: "src/replication/node/node.ts",
    test: "tests/unit/replication/node/outage_test.ts",
    edits: [["      this.#outage.onRefused(out);\n", ""]],
  },
  {
    name: "M416 a table is dropped while a dead primary may serve it",
    file: "src/meta/tables/drops.ts",
    test: META_TEST,
    edits: [[" && !mayBeServed(s, reign, drop, partition)", ""]],
  },
  {
    name: "M417 a primary is forced while the dead one may serve",
    file: "src/meta/operator.ts",
    test: META_TEST,
    edits: [["if (serving !== undefined) return", "if (serving === NO_NODE) return"]],
  },
  {
    name: "M418 a leader that is cut off replaces the first server to fall silent",
    file: "src/meta/state/failure_detector.ts",
    test: META_TEST,
    edits: [[" && !this.#isLosingContact(now)", ""]],
  },
  {
    name: "M419 a leader that was cut off replaces the last server to return",
    ...NO_REPRIEVE,
    test: META_TEST,
  },
];
