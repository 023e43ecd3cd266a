// Deliberate bugs in the reactions to a second fault; part of mutants.ts.

import type { Mutant } from "./mutant.ts";

const GUARDIAN = "src/meta/partitions/guardian.ts";
const EXCLUSION = "src/meta/servers/exclusion.ts";
const PRIMARY = "src/replication/primary.ts";
const PAIRS_TEST = "tests/integration/sim_fault_pairs_test.ts";
const EXCLUSION_TEST = "tests/unit/meta/servers/exclusion_test.ts";
const TRAILING_TEST = "tests/unit/replication/trailing_test.ts";

/** Planted bugs in exclusion, failover and meta outages that the tests must detect. */
export const LIVENESS_MUTANTS: readonly Mutant[] = [
  {
    name: "M641 only members confirm the metadata store",
    file: "src/meta/recovery/doubt.ts",
    test: PAIRS_TEST,
    filter: "a slow disk and the loss",
    edits: [["  if (tieBreaker !== undefined) named.add(tieBreaker);\n", ""]],
  },
  {
    name: "M642 an absent tie-breaker does not count toward freezing",
    file: "src/meta/state/meta_state.ts",
    test: EXCLUSION_TEST,
    filter: "continue alone",
    edits: [[" + Number(isAbsent)", ""]],
  },
  {
    name: "M643 a primary that asked to remove a member waits for meta",
    file: "src/replication/group_lease.ts",
    test: PAIRS_TEST,
    filter: "a network outage",
    edits: [[" && !onlyRemovesOthers(s, open)", ""]],
  },
  {
    name: "M644 votes are compared by their age alone",
    file: "src/replication/node/outage.ts",
    test: PAIRS_TEST,
    filter: "steps ahead",
    edits: [["if (isSameReign && ", "if (false && "]],
  },
  {
    name: "M645 every vote of the same reign counts",
    file: "src/replication/node/outage.ts",
    test: "tests/unit/replication/node/outage_test.ts",
    edits: [[" && vote.stamp!.at - stamp.at <= leaseMs", ""]],
  },
  {
    name: "M646 an excluded server does not trail",
    file: "src/meta/partitions/cure.ts",
    test: "tests/integration/sim_degraded_test.ts",
    filter: "3 servers route around syncs",
    edits: [["shouldTrail(context, table, partition, node)", "false"]],
  },
  {
    name: "M647 a trailing learner receives prepares",
    file: "src/replication/teacher.ts",
    test: TRAILING_TEST,
    edits: [["if (trails || start", "if (start"]],
  },
  {
    name: "M648 a trailing learner may fall behind without limit",
    file: PRIMARY,
    test: TRAILING_TEST,
    edits: [["trail?.limit.isExceeded(now)", "false"]],
  },
  {
    name: "M649 writes wait for a trailing learner that has stalled",
    file: "src/replication/window/lag_limit.ts",
    test: TRAILING_TEST,
    edits: [[" && !this.#isStalled(now)", ""]],
  },
  {
    name: "M650 a slow server is readmitted because a peer is down",
    file: EXCLUSION,
    test: EXCLUSION_TEST,
    filter: "too few servers",
    edits: [["!awaitsPeers && ", ""]],
  },
  {
    name: "M651 a full disk is not reported",
    file: "roles/replica/control/health_probes.ts",
    test: PAIRS_TEST,
    filter: "a full disk and a full disk",
    edits: [["this.#spaceByShard[shard] = space;", ""]],
  },
  {
    name: "M652 a full member counts as one that accepts writes",
    file: GUARDIAN,
    test: PAIRS_TEST,
    filter: "a slow disk and a full disk",
    edits: [[".filter((node) => !blocksWrites(c, node)).length", ".length"]],
  },
  {
    name: "M653 a slow server keeps a stalled one from being excluded",
    file: EXCLUSION,
    test: PAIRS_TEST,
    filter: "a slow disk and a stalled disk",
    edits: [["findStalledServers(reign, servers)", "[]"]],
  },
  {
    name: "M654 a member is timed out during a transfer",
    file: PRIMARY,
    test: TRAILING_TEST,
    edits: [["receiver.transferAt = s.now", "receiver.transferAt = -Infinity"]],
  },
  {
    name: "M655 the receiver of a long transfer sends no receipts",
    file: "src/rpc/connection.ts",
    test: "tests/unit/rpc/slow_transfer_test.ts",
    edits: [["    this.#pong(partialFrameBytes);\n", ""]],
  },
  {
    name: "M656 an isolated primary removes its last secondary",
    file: "src/meta/partitions/cut_off.ts",
    test: PAIRS_TEST,
    filter: "a lost host and a server cut off",
    edits: [["health.reachesPeer(from)", "true"]],
  },
  {
    name: "M657 a partition waits for a new member that its primary cannot reach",
    file: GUARDIAN,
    test: EXCLUSION_TEST,
    filter: "primary cannot reach",
    edits: [["c.health.isLinkDown(target, node)", "false"], [
      "!c.health.isLinkDown(config.primary, node);",
      "true;",
    ]],
  },
  {
    name: "M658 writes wait for the removal of a last secondary that responds again",
    file: "src/meta/partitions/cut_off.ts",
    test: "tests/integration/sim_degraded_test.ts",
    filter: "as soon as its link recovers",
    edits: [["stopsWrites && withdrawn", "false"]],
  },
  {
    name: "M941 a returning member waits for a running copy",
    file: GUARDIAN,
    test: "tests/integration/sim_long_copies_test.ts",
    filter: "During moves",
    edits: [["node !== learner && needsOnlyLog(p, node)", "false"]],
  },
  {
    name: "M942 a repair waits for the place of a move",
    file: "src/meta/partitions/places.ts",
    test: "tests/unit/meta/partitions/cure_test.ts",
    filter: "takes the place",
    edits: [["one.priority <= priority", "true"]],
  },
  {
    name: "M943 a new leader dismisses the running copies",
    file: "src/meta/partitions/learners.ts",
    test: "tests/unit/meta/partitions/cure_test.ts",
    filter: "adopts a running",
    edits: [["isFirst && isFree", "false"]],
  },
  {
    name: "M944 the copy of a stopped move continues",
    file: "src/meta/balance/balance.ts",
    test: "tests/integration/sim_long_copies_test.ts",
    filter: "A stopped move",
    edits: [["dismissLearners(s, reign, partition, actions);", ""]],
  },
];
