// Deliberate bugs of named subscriptions (docs/develop/change-data-capture.md); part of mutants.ts.

import type { Mutant } from "./mutant.ts";

/** What the simulator's follower does not show is found by a unit test. */
export const FEED_MUTANTS: readonly Mutant[] = [
  {
    name: "M131 a subscription that begins again stays where it was before",
    file: "src/schema/log_hold.ts",
    follows: true,
    edits: [["before === undefined || before.id !== hold.id || ", "before === undefined || "]],
    also: {
      file: "src/replication/log_holds/kept_holds.ts",
      // Members hear of an end with the next beginning.
      edits: [
        ["holdsSaved !== mark) return false;", "holdsSaved !== mark) return true;"],
        ["    member.holdsSaved === mark || ", "    member.holdsSaved !== 0.5 || "],
        ['if (s.status === "primary") group', 'if (hold && s.status === "primary") group'],
      ],
    },
  },
  {
    name: "M132 a subscription has begun before other members know it",
    file: "src/replication/log_holds/kept_holds.ts",
    follows: true,
    edits: [["holdsSaved !== mark) return false;", "holdsSaved !== mark) return true;"], [
      "    member.holdsSaved === mark || ",
      "    member.holdsSaved !== 0.5 || ",
    ]],
  },
  {
    name: "M360 a learner is promoted before its manifest has the holds",
    file: "src/replication/teacher.ts",
    test: "tests/unit/replication/log_holds/kept_holds_test.ts",
    edits: [["  if (!hasSavedHolds(s, learner)) return;\n", ""]],
  },
  {
    name: "M133 the half that a partition gives away does not know its subscriptions",
    file: "src/schema/log_hold.ts",
    splits: true,
    follows: true,
    edits: [[
      "return holds.filter(({ name }) => name.startsWith(SUBSCRIPTION)).map(",
      "return holds.filter(({ name }) => name === SUBSCRIPTION).map(",
    ]],
  },
  {
    name: "M167 a subscription has begun while a child is cut that does not know it",
    file: "src/replication/log_holds/kept_holds.ts",
    test: "tests/unit/replication/split_test.ts",
    edits: [['primary.split?.phase === "cutting"', 'primary.split?.phase === "preparing"']],
  },
  {
    name: "M522 a resumed initial scan takes a new starting point",
    file: "src/client/feed/changes.ts",
    together: true,
    edits: [[
      "if (position === undefined && !isResumed) await",
      "if (position === undefined || isResumed) await",
    ]],
  },
  {
    name: "M521 a resumed initial scan skips the changes from before a split",
    file: "src/client/feed/subscription.ts",
    test: "tests/unit/client/feed/subscription_test.ts",
    edits: [[' || state === "unborn" || isFirst)', ' || state === "unborn")'], [
      "    if (isFirst && !strange.delete(index)) return [];\n",
      "",
    ]],
  },
  {
    name: "M134 who follows an ended subscription moves the next one",
    file: "roles/replica/services/feeds/subscriptions.ts",
    test: "tests/unit/roles/replica/services/feeds/subscriptions_test.ts",
    edits: [["known.id !== id;", "known.id !== known.id;"]],
  },
  {
    name: "M135 changes are told to those who may not read any more",
    file: "roles/replica/services/feeds/feed_desk.ts",
    test: "tests/unit/roles/replica/services/feeds/subscriptions_test.ts",
    edits: [[
      "    if (refusal === undefined) call.reply({ places: reached });",
      "    if (reached.length > 0) call.reply({ places: reached });",
    ]],
  },
];
