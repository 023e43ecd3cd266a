// Deliberate bugs of tables that live in several clusters (docs/internals/duplication.md); part of mutants.ts.

import type { Mutant } from "./mutant.ts";

/** What no seed of several clusters shows is found by a unit test. */
export const REGION_MUTANTS: readonly Mutant[] = [
  {
    name: "M92 images leave out what was heard of other clusters",
    file: "storage/rows/image.ts",
    regions: true,
    edits: [[
      "if (isCopiedMetaRow(key)) {",
      "if (isCopiedMetaRow(key) && !isDupRow(key)) {",
    ]],
  },
  {
    name: "M94 local writes ignore newer versions",
    file: "storage/rows/versions.ts",
    regions: true,
    edits: [[
      "    if (this.#aheadUs < timestampUs) return timestampUs;",
      "    if (this.#aheadUs >= 0) return timestampUs;",
    ]],
  },
  {
    name: "M98 what is older wins, too",
    file: "src/duplication/merge.ts",
    regions: true,
    edits: [[
      "return order === 0 ? compareBytes(incoming, stored) > 0 : order > 0;",
      "return order === 0 ? compareBytes(incoming, stored) > 0 : order !== 0;",
    ]],
  },
  {
    name: "M96 a stream goes on behind a hole in its log",
    file: "roles/replica/services/duplication/stream_link.ts",
    regions: true,
    edits: [[
      '      case "gone":\n        return {\n          kind: "lost",\n',
      '      case "gone":\n        if (changes.oldest !== undefined) {\n          const none = { isComparing: false, walk: 0, compared: EMPTY, wantsTime: false, isNew: false };\n          const target = { position: changes.oldest, isKnown: true, ...none };\n          return { kind: "stands", target, committed: this.#options.driver.core.committed };\n        }\n        return {\n          kind: "lost",\n',
    ]],
  },
  {
    name: "M97 a comparison keeps rows that the source has deleted",
    file: "src/duplication/target.ts",
    regions: true,
    edits: [[
      "return timestampUsOf(value) <= seenUs && ",
      "return timestampUsOf(value) < 0 * seenUs && ",
    ]],
  },
  {
    name: "M100 the position of a stream is written before its rows",
    file: "roles/replica/services/duplication/dup_receiver.ts",
    regions: true,
    edits: [[
      "const result = await this.#merge(driver, op);",
      "const result = await this.#merge(driver, { ...op, rows: [] });\n" +
      "    await this.#merge(driver, { ...op, after: upTo });",
    ]],
  },
  {
    name: "M101 what is only prepared leaves the cluster",
    file: "roles/replica/copies/changes.ts",
    regions: true,
    edits: [[
      "  const { committed } = core;\n",
      "  // deno-lint-ignore no-explicit-any\n  const committed = (core as any).report().maxPrepared;\n",
    ]],
    also: {
      file: "roles/replica/services/duplication/stream_link.ts",
      edits: [[
        'this.#take({ kind: "committed", decree: this.#options.driver.core.committed });',
        'this.#take({ kind: "committed", decree: this.#options.driver.core.report().maxPrepared });',
      ]],
    },
  },
  {
    name: "M102 only the primary keeps log for others",
    file: "src/replication/log_holds/kept_holds.ts",
    regions: true,
    edits: [["s.holds = heardHolds(s.holds, holds);", "s.holds = [];"]],
  },
  {
    name: "M103 deletes go although others may send what is older",
    file: "src/duplication/heard.ts",
    regions: true,
    edits: [["ownerOf(key, from)?.seenUs ?? 0;", "ownerOf(key, from)?.seenUs ?? 1e15;"]],
    also: {
      file: "src/duplication/heard.ts",
      edits: [["Math.max(seenUs, target.confirmedUs)", "1e15"]],
    },
  },
  {
    name: "M104 deletes go before the own clock has passed them",
    file: "storage/rows/versions.ts",
    test: "tests/unit/storage/rows/versions_test.ts",
    edits: [["if (versionUs > scope.timestampUs || !isUserKey(key)) continue;", ""]],
    also: {
      file: "roles/replica/services/duplication/forgetter.ts",
      edits: [["one.versionUs <= wall * 1000 && ", ""]],
    },
  },
  {
    name: "M105 a version that is there already is written again",
    file: "src/duplication/merge.ts",
    regions: true,
    edits: [[
      "compareBytes(incoming, stored) > 0 : order",
      "compareBytes(incoming, stored) >= 0 : order",
    ]],
  },
  {
    name: "M106 what has ended is deleted anew, with the time of now",
    file: "storage/rows/versions.ts",
    regions: true,
    edits: [[
      "if (isExpired(stored, now)) scope.batch.delete(key);",
      "const value = encodeTombstone(scope.timestampUs, 1);\n" +
      "      if (isExpired(stored, now)) scope.batch.put(key, value);",
    ]],
  },
  {
    name: "M107 rows of other clusters get an end of their own",
    file: "storage/rows/versions.ts",
    regions: true,
    edits: [[
      "      scope.batch.put(row.key, row.value);\n",
      "      const value = row.value.slice();\n      if (!isTombstone(value)) value[2]! ^= 1;\n" +
      "      scope.batch.put(row.key, value);\n",
    ]],
  },
  {
    name: "M108 a switch is taken back although the other cluster may lead",
    file: "src/meta/regions/handover.ts",
    test: "tests/unit/meta/regions/handover_test.ts",
    edits: [[
      'return isLed ? "end" : "ask";',
      'return isLed ? "end" : ageMs >= HAND_OVER_MS ? "back" : "ask";',
    ]],
  },
  {
    name: "M109 who may write is what the variables of the table say",
    file: "storage/rows/translate.ts",
    regions: true,
    edits: [[
      "if (role !== undefined && !takesWrites(role) && isUserWrite(op)) return WRONG_CLUSTER;",
      "",
    ]],
  },
  {
    name: "M110 a position is known by its decree alone",
    file: "storage/rows/versions.ts",
    test: "tests/unit/storage/rows/versions_test.ts",
    edits: [[
      'return from.timestampUs === after.timestampUs ? "taken" : "changed";',
      'return "taken";',
    ]],
  },
  {
    name: "M111 a source counts as seen while its rows are compared",
    file: "storage/rows/versions.ts",
    regions: true,
    edits: [["before.isComparing ? before.seenUs : timestampUs", "timestampUs"]],
  },
  {
    name: "M112 who learned from an image never gets the log from before it",
    file: "roles/replica/copies/changes.ts",
    regions: true,
    edits: [[
      "if (decree === 0 || isFirst || older.isWhole || core.holds === undefined) return [];",
      "if (decree >= 0) return [];",
    ]],
  },
  {
    name: "M113 what a partition had shipped and lost counts as deleted",
    file: "storage/rows/versions.ts",
    test: "tests/integration/duplication_stream_test.ts",
    edits: [["walk, walks: 0, seenUs: 0, ownCount };", "walk, ownCount };"]],
  },
  {
    name: "M114 what was heard before a split counts for ever",
    file: "src/duplication/heard.ts",
    test: "tests/unit/duplication/heard_test.ts",
    edits: [[
      "if (owner !== undefined && owner.count >= count) continue;",
      "if (owner !== undefined) continue;",
    ]],
  },
  {
    name: "M115 a comparison brings back what a third cluster wrote",
    file: "storage/rows/versions.ts",
    test: "tests/unit/storage/rows/versions_test.ts",
    edits: [["if (third !== undefined) return third.us;", ""]],
  },
  {
    name: "M116 two masters delete what they have not seen of a third one",
    file: "src/duplication/target.ts",
    test: "tests/unit/storage/rows/versions_test.ts",
    edits: [[
      "  return masters.every((master) =>\n",
      "  return masters.length > 0 || masters.every((master) =>\n",
    ]],
  },
  {
    name: "M117 a stream does not hear that its partition was split",
    file: "roles/replica/services/duplication/shipper.ts",
    regions: true,
    edits: [["now.ownCount !== ownCount || ", ""]],
    also: {
      file: "roles/replica/services/duplication/stream_link.ts",
      edits: [[
        "if (driver.guard.count !== ownCount) throw new StoreError(Err.INVALID_STATE);",
        "void ownCount;",
      ]],
    },
  },
  {
    name: "M118 two followers do not tell each other what was deleted",
    file: "src/duplication/target.ts",
    test: "tests/unit/duplication/trio_test.ts",
    edits: [[
      "  if (masters.length === 1) return seen;\n",
      "  if (!masters.includes(self) && !masters.includes(target)) return [];\n" +
      "  if (masters.length === 1) return seen;\n",
    ]],
  },
  {
    name: "M119 who lacks a row does not hear that it was deleted",
    file: "src/duplication/walk.ts",
    test: "tests/unit/duplication/trio_test.ts",
    edits: [["living.length + deleted.length;", "living.length;"]],
  },
  {
    name: "M120 half a first copy counts as a whole one",
    file: "src/duplication/target.ts",
    test: "tests/unit/duplication/trio_test.ts",
    edits: [['return isMaster && begin !== "log";', "return true;"]],
  },
  {
    name: "M121 streams leave out rows of partitions that a copy does not have yet",
    file: "src/client/routes/route_map.ts",
    test: "tests/unit/client/routes/route_map_test.ts",
    edits: [["isUnborn(routes[index + half]) ? half : partitionCount", "partitionCount"]],
  },
  {
    name: "M122 a switch does not see that partitions were split",
    file: "roles/meta/regions/own_servers.ts",
    test: "tests/integration/region_driver_test.ts",
    edits: [["areWhole([...spread.values()]);", "(areWhole([...spread.values()]) || true);"]],
  },
  {
    name: "M123 whatever was a copy once is one of this table",
    file: "roles/meta/regions/region_task.ts",
    test: "tests/integration/region_driver_test.ts",
    edits: [["(isUntold || isSameOrigin(known, origin));", "(isUntold || known !== origin);"]],
  },
  {
    name: "M124 a partition that is new since a split was never heard",
    file: "storage/rows/dup_rows.ts",
    test: "tests/unit/storage/rows/versions_test.ts",
    edits: [["if (row !== undefined && row.count <= count) return halfOf(row, from.count);", ""]],
  },
  {
    name: "M125 what is heard of one half is taken for all that was seen of both",
    file: "storage/rows/versions.ts",
    test: "tests/unit/storage/rows/versions_test.ts",
    edits: [["if (from !== undefined) keepHalves(op.source, from, next.count, scope);", ""]],
  },
  {
    name: "M126 deletes go while rows are compared",
    file: "src/duplication/stream.ts",
    test: "tests/unit/roles/replica/services/duplication/shipper_test.ts",
    edits: [["this.#walk.isRunning ? 0 : reachedUs", "reachedUs"]],
  },
  {
    name: "M127 a new partition takes log that it never had for lost, and forgets deletes",
    file: "roles/replica/services/duplication/shipper.ts",
    test: "tests/unit/roles/replica/services/duplication/shipper_test.ts",
    edits: [['dup.begin === "log" && committed < CHILD_DECREE_GAP', 'dup.begin === "log"']],
  },
  {
    name: "M128 a restarted member forgets what it had committed before its ballot",
    file: "src/replication/replica.ts",
    test: "tests/unit/replication/lost_history_test.ts",
    edits: [["mutationBallot > 0 && mutationBallot < ballot ? committed : 0", "0 * committed"]],
  },
];
