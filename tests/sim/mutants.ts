// Deliberate bugs: does the simulator find them? Each mutant is an exact replacement in a source file, done
// in a copy of the tree, so that the product carries no switches for them. A mutant whose text is not found
// is out of date and an error. Run by mutants_main.ts; the results are in README.md.

import { BACKUP_MUTANTS } from "./backups/mutants.ts";
import { LIVENESS_MUTANTS } from "./liveness_mutants.ts";
import { IO_ERROR_MUTANTS } from "./io_error_mutants.ts";
import { OUTAGE_MUTANTS } from "./outage_mutants.ts";
import { RETRY_MUTANTS } from "./retry_mutants.ts";
import { CLOCK_MUTANTS } from "./clock_mutants.ts";
import { COLD_MUTANTS } from "./cold_mutants.ts";
import { CORE_MUTANTS } from "./core_mutants.ts";
import { FIRST_MUTANTS } from "./first_mutants.ts";
import { FEED_MUTANTS } from "./feed_mutants.ts";
import { LATE_MUTANTS } from "./late_mutants.ts";
import { LOAD_MUTANTS } from "./load_mutants.ts";
import type { Mutant } from "./mutant.ts";
import { RECLAIM_MUTANTS } from "./reclaim_mutants.ts";
import { REGION_MUTANTS } from "./region_mutants.ts";
import { REDIS_MUTANTS } from "./redis/mutants.ts";
import { TOGETHER_MUTANTS } from "./together/mutants.ts";
import { WIRING_MUTANTS } from "./wiring_mutants.ts";

/** All mutants the simulator must find. */
export const MUTANTS: readonly Mutant[] = [
  {
    name: "M1 a restarted primary keeps its ballot",
    file: "src/replication/membership.ts",
    edits: [[
      "  if (s.restarted) {\n    // It may have sent prepares",
      "  if (Number(s.ballot) < 0) {\n    // It may have sent prepares",
    ]],
  },
  {
    name: "M2 a primary reads before its tail is committed again",
    file: "src/replication/primary.ts",
    edits: [["readableFrom: newReign ? end + 1 : end,", "readableFrom: 0 * end,"]],
  },
  {
    name: "M3 one member's acknowledgement is enough",
    file: "src/replication/primary.ts",
    edits: [[
      "for (const receiver of s.primary!.secondaries.values()) ready = Math.min(ready, receiver.acked);",
      "const acks = [...s.primary!.secondaries.values()].map((r) => r.acked);\n  if (acks.length > 0) ready = Math.min(ready, Math.max(...acks));",
    ]],
  },
  {
    name: "M4 acknowledged across a gap",
    file: "src/replication/secondary.ts",
    edits: [["if (held === undefined && decree > list.contiguousEnd + 1) {", "if (decree < 0) {"], [
      "    if (next === undefined || !next.logged || next.mutation.ballot !== s.ballot) break;\n    if (next.loggedUs",
      "    if (next === undefined && end < s.list.maxPrepared) {\n      end++;\n      continue;\n    }\n    if (next === undefined || !next.logged || next.mutation.ballot !== s.ballot) break;\n    if (next.loggedUs",
    ]],
  },
  {
    name: "M5 a new ballot without logging again",
    file: "src/replication/secondary.ts",
    edits: [[
      "  if (held?.mutation.ballot === mutation.ballot) {",
      "  if (held !== undefined) {\n    list.put(mutation, message.mutation, held.token, s.now).logged = held.logged;",
    ]],
  },
  // M6 needs a follower that misses the later decrees of a takeover's prepares while the new primary dies, M7 a ghost tail
  // of two or more decrees: the barrier of the next reign replaces a single one. plots.ts stages both.
  {
    name: "M6 a takeover cuts its tail where ballots fall",
    file: "src/replication/primary.ts",
    edits: [[
      "    s.reconcileEnd = s.list.maxPrepared;\n",
      "    s.reconcileEnd = s.list.lastPrepared;\n    s.list.truncate(s.reconcileEnd, s.ballot);\n",
    ]],
  },
  {
    name: "M7 no truncation at the end of reconciliation",
    file: "src/replication/standing.ts",
    often: "halfPreparedMs",
    edits: [[
      "const dropped = s.list.truncate(end, s.ballot);",
      "const dropped = s.list.truncate(NO_RECONCILE_END, s.ballot);",
    ]],
  },
  {
    name: "M8 the lease counts from the answer",
    file: "src/replication/node/node.ts",
    test: "tests/unit/replication/node/node_test.ts",
    edits: [[
      "if (!this.#lease.acknowledge(sent.now)) return;",
      "if (!this.#lease.acknowledge(now)) return;",
    ]],
  },
  {
    name: "M9 the lease is enforced by the timer only",
    file: "roles/replica/requests/admission.ts",
    edits: [[
      "if (!stale) return core.readable && this.#host.lease.covers(core, now);",
      "if (!stale) return core.readable;",
    ]],
  },
  {
    name: "M10 meta acknowledges beacons without proof of its reign",
    file: "src/meta/state/meta_state.ts",
    test: "tests/unit/meta/partitions/config_change_test.ts",
    filter: "cannot prove its lead",
    edits: [[
      "return s.reign !== undefined && s.now.mono < s.leaderUntil;",
      "return s.reign !== undefined;",
    ]],
  },
  {
    name: "M11 a configuration is visible before it is stored",
    file: "src/meta/partitions/update_config.ts",
    edits: [[
      "  const path = partitionPath(partition.partition);\n  const value = partitionValue(next);",
      "  if (token !== undefined) answer(s, token, Err.OK, next);\n  const path = partitionPath(partition.partition);\n  const value = partitionValue(next);",
    ]],
  },
  {
    name: "M12 learners get prepares one decree too late",
    file: "src/replication/teacher.ts",
    edits: [[
      "const prepareStart = list.committed + 1;",
      "const prepareStart = list.committed + 2;",
    ]],
  },
  {
    name: "M13 a learner takes prepares before the answer to its LEARN",
    file: "src/replication/secondary.ts",
    edits: [[
      "return isFollower(s) ? Err.OK : Err.TRY_AGAIN;",
      "return Err.OK;",
    ]],
  },
  {
    name: "M14 durable is claimed before the engine is flushed",
    file: "storage/replicas/stored_replica.ts",
    edits: [["    await engine.flush();\n", ""]],
  },
  {
    name: "M15 the log is collected beyond what is durable",
    file: "storage/replicas/stored_replica.ts",
    edits: [["retained.collect(at.decree,", "retained.collect(at.decree + 10,"]],
  },
  {
    name: "M16 acknowledged before the log is synced",
    file: "storage/wal/shared_log.ts",
    edits: [["      await this.#sync.sync(segment.file, bytes);\n", ""]],
  },
  {
    name: "M17 damage inside a log is taken for its end",
    often: "rotMs",
    file: "storage/wal/log_reader.ts",
    edits: [["    if (last && !proven) break;", "    if (last) break;"]],
  },
  {
    name: "M35 a torn tail leads without having compared itself",
    file: "src/replication/tail_check.ts",
    edits: [[
      "if (!s.restarted && !s.tailTorn) return lead(s);",
      "if (s.tailTorn) return lead(s);",
    ]],
  },
  {
    name: "M38 an older copy of a disk leads because its log is clean",
    file: "src/replication/tail_check.ts",
    edits: [[
      "if (!s.restarted && !s.tailTorn) return lead(s);",
      "if (!s.tailTorn) return lead(s);",
    ]],
  },
  {
    name: "M39 a primary that is cut off takes its members out",
    file: "src/meta/partitions/cut_off.ts",
    test: "tests/unit/meta/partitions/cut_off_test.ts",
    edits: [[
      'if (others.length > 1) return "passOn";',
      'if (others.length > 1) return "granted";',
    ]],
  },
  // Needs a ghost and what replaced it to be equally long when a member loses the end of its log, and another reign by the
  // time it asks: staged by plots.ts, and by whole servers only, because the models of logs have no bits to flip.
  {
    name: "M36 a restarted member counts by the length of its log alone",
    file: "src/replication/rejoin.ts",
    test: "tests/scenario/scenario_test.ts",
    edits: [[
      "return message.mutationBallot >= committedBallot;",
      "return committedBallot >= 0;",
    ]],
  },
  {
    name: "M188 an answer to an earlier process takes a member back",
    file: "src/replication/rejoin.ts",
    test: "tests/unit/replication/taken_back_test.ts",
    edits: [["message.asker !== 0 && ", "message.asker === -1 && "]],
  },
  {
    name: "M56 who is taken back counts as whole at once",
    file: "src/replication/secondary.ts",
    edits: [[
      'if (s.status === "secondary" && s.ackEnd >= s.reconcileEnd) vouched(s);',
      'if (s.status === "secondary") vouched(s);',
    ]],
  },
  {
    name: "M18 rows expire by the local clock",
    file: "storage/rows/write_context.ts",
    edits: [["secondsSince2016(this.nowMs);\n  }", "secondsSince2016(Date.now());\n  }"]],
  },
  {
    name: "M19 a write in replication is reported as not done",
    file: "src/replication/execution.ts",
    edits: [["      error: Err.OUTCOME_UNKNOWN,", "      error: Err.INVALID_STATE,"]],
  },
  // Needs a primary that is back while its removal is on its way to the store: staged by plots.ts.
  {
    name: "M20 config sync answers while a removal is being stored",
    file: "src/meta/servers/config_sync.ts",
    often: "returnMs",
    edits: [[
      "if (inFlight?.node === name || isLeaving) {",
      'if (inFlight?.node === name && isLeaving && name === "") {',
    ]],
  },
  // In a model: the fence is the store's, and no meta can go around it. What is tried here is the judge.
  {
    name: "M21 a leader of the past writes unconditionally",
    file: "tests/sim/sim_store.ts",
    edits: [[
      "if (session.expired || epoch !== this.#epoch) {",
      'changes = changes.map((change) => change.op === "set" ? { ...change, version: -1 } : change);\n    if (epoch < 0) {',
    ]],
  },
  {
    name: "M22 a primary goes on during its own reconfiguration",
    file: "src/replication/standing.ts",
    edits: [[
      '  note(s, "reconfigure", { change, node, ballot: config.ballot });\n  becomeTransient(s);',
      '  note(s, "reconfigure", { change, node, ballot: config.ballot });\n  if (change !== "DOWNGRADE_TO_INACTIVE" || node === s.self) becomeTransient(s);\n  else s.primary!.secondaries.delete(node);',
    ]],
  },
  {
    name: "M23 a client repeats a bare write",
    file: "src/client/calls/operation.ts",
    test: "tests/unit/client/calls/operation_test.ts",
    edits: [['  if (op.kind === "bare") return finish(op, code);\n', ""]],
  },
  {
    name: "M24 the engine's applied row is trusted after power loss",
    file: "storage/replicas/stored_replicas.ts",
    edits: [
      ["    applied: sessions.decree,\n", "    applied: proven,\n"],
      ["tail: mutations.slice(first.length)", "tail: mutations.slice(needed.length)"],
    ],
  },
  {
    name: "M25 a learner is promoted while it still executes",
    file: "src/replication/learner.ts",
    test: "tests/unit/replication/learn_test.ts",
    edits: [["  if (s.applied + 1 < learner.prepareStart) return;\n", ""]],
  },
  {
    name: "M26 a learner is promoted before reconciliation has ended",
    file: "src/replication/teacher.ts",
    edits: [["  if (s.list.committed < s.primary!.readableFrom) return;\n", ""]],
  },
  {
    name: "M28 exactly-once results are not remembered",
    file: "src/replication/window/session_window.ts",
    edits: [[
      "if (outcome === undefined) return sequence < held.floor ? EXPIRED : NEW;",
      "if (outcome === undefined || sequence > 0) return NEW;",
    ]],
  },
  {
    name: "M33 an expired session is replaced after an unsure attempt",
    file: "src/client/calls/operation.ts",
    test: "tests/unit/client/calls/operation_test.ts",
    edits: [["  if (op.maybeDone) return finish(op, Err.SESSION_EXPIRED);\n", ""]],
  },
  {
    name: "M33b a write of an ended session is applied",
    file: "src/replication/window/session_window.ts",
    edits: [[
      "if (session.floor === ALL_ANSWERED) this.#remove(session);",
      "if (session.floor === ALL_ANSWERED) session.floor = 1;",
    ]],
  },
  {
    name: "M40 a write is taken before the one it follows",
    file: "src/replication/writes/write_evaluation.ts",
    edits: [[
      "    !sessions.has(session, follows);\n",
      "    sessions.has(session, -follows);\n",
    ]],
  },
  {
    name: "M41 a client does not say which write comes before",
    file: "src/client/calls/write_order.ts",
    edits: [["    if (first === undefined) return 0;\n", "    if (first !== write) return 0;\n"]],
  },
  {
    name: "M42 a leader of the metas that hears no server stays",
    file: "src/meta/servers/contacts.ts",
    edits: [["const BEATEN_MAX = 2;", "const BEATEN_MAX = Infinity;"]],
  },
  {
    name: "M47 the end of an earlier process counts for the later one",
    file: "src/meta/state/failure_detector.ts",
    often: "crashMs",
    edits: [["if (!isNewest) return undefined;", ""]],
    ends: true,
  },
  {
    name: "M48 a refused connection alone takes a member out",
    file: "src/replication/primary.ts",
    test: "tests/unit/replication/give_way_test.ts",
    edits: [[
      "  refused.add(node);\n",
      '  return receiverFailed(s, secondaries.get(node)!, "process gone");\n',
    ]],
    ends: true,
  },
  {
    name: "M49 a successor that started again does not wait for the dead primary",
    file: "src/meta/partitions/successors.ts",
    test: "tests/unit/meta/partitions/cure_test.ts",
    edits: [["[...membersOf(config), lastLeader, leftLast]", "[...membersOf(config)]"]],
  },
  // Needs a partition whose only copy is gone for good: no server may lead it again before an operator has decided.
  {
    name: "M34 a replica that is gone is made anew, and leads",
    file: "roles/replica/shard/shard_inbox.ts",
    often: "lostCopyMs",
    edits: [[
      "if (empty || isNew || this.replicas.isClosed(partition)) {",
      "if (empty || isNew !== undefined || this.replicas.isClosed(partition)) {",
    ]],
    also: {
      file: "src/meta/partitions/guardian.ts",
      edits: [[
        "  const report = p.reports.get(last);\n",
        "  const report = p.reports.get(last);\n" +
        '  const change = "ASSIGN_PRIMARY";\n' +
        '  if (report === undefined) return { kind: "propose", change, target: last, node: last };\n',
      ]],
    },
  },
  {
    name: "M37 a damaged copy goes at once",
    file: "src/replication/membership.ts",
    edits: [[
      "  s.damage ??= reason;\n",
      '  s.damage ??= reason;\n  if (s.status !== "inactive") return condemn(s, reason);\n',
    ]],
  },
  {
    name: "M29 an image comes without its exactly-once window",
    file: "roles/replica/copies/transfer_source.ts",
    edits: [[
      "new ImageExport(engine, core.sessionsImage,",
      "new ImageExport(engine, new Uint8Array(0),",
    ]],
  },
  // Shows only in the eighth of the seeds that run without fsync.
  {
    name: "M31 a primary leads again whatever the power took",
    file: "storage/replicas/stored_replicas.ts",
    often: "powerLossMs",
    edits: [[
      'return wasUnsynced && (boot === "" || manifest.boot !== boot);',
      "return wasUnsynced && manifest.boot === boot && boot === manifest.tableName;",
      // Bytes that are no records often tell as well.
    ], ["const { tornTail } = recovery;", "const tornTail = recovery.lastSequence < 0;"]],
  },
  // Needs a leader of the metas that sleeps while a primary reaches no other: staged by plots.ts.
  {
    name: "M32 a meta leader that slept trusts its monotonic clock",
    file: "src/base/clock.ts",
    test: "tests/unit/roles/process/suspend_clock_test.ts",
    filter: "meta leader's lease",
    edits: [["  return ms < SLEEP_MS_MIN ? 0 : ms;", "  return ms < SLEEP_MS_MIN ? 0 : 0 * ms;"]],
  },
  {
    name: "M30 reads miss rows on their way to the database",
    file: "storage/engine/write_behind.ts",
    edits: [["[this.#active, batch]", "[this.#active]"]],
  },
  {
    name: "M44 meta's store is read from one of its two copies",
    file: "src/coordination/store_files.ts",
    edits: [["const used = isAlone ? [first] : copies;", "const used = [first];"]],
  },
  {
    name: "M45 a change of meta's store is told when one copy has it",
    file: "src/coordination/store_files.ts",
    edits: [["Promise.all(this.#logs.map((log)", "Promise.all(this.#logs.slice(1).map((log)"]],
  },
  {
    name: "M46 a new leader of meta takes its store for the newest",
    file: "src/meta/recovery/doubt.ts",
    often: "olderStoreMs",
    edits: [[
      "if (agreeing.size * 2 <= named.size) return false;",
      "if (agreeing.size >= 0) return true;",
    ]],
  },
  {
    name: "M43 it is not remembered how far meta's store was",
    file: "src/meta/state/history.ts",
    often: "olderStoreMs",
    edits: [[
      "if (mark.revision <= forgotten) return true;",
      "if (mark.revision >= forgotten) return true;",
    ]],
  },
  {
    name: "M50 writes are formed while the members cut",
    file: "src/replication/primary.ts",
    splits: true,
    edits: [[
      '  if (holdsWrites(s)) return noteWait(s, s.applied < s.primary!.ingest ? "ingest" : "cut");\n',
      "",
    ]],
    // Members notice, and would say so.
    also: {
      file: "src/replication/split.ts",
      edits: [[
        "    if (s.applied > cut.decree) return fail(",
        "    if (s.applied < 0) return fail(",
      ]],
    },
  },
  {
    name: "M51 writes that wait are not looked at again after a split",
    file: "src/replication/split.ts",
    splits: true,
    edits: [[
      "!traits.belongsTo(op, index, count);",
      "index < 0;",
    ]],
  },
  {
    name: "M52 a partition is split without one of its members",
    file: "src/replication/split.ts",
    splits: true,
    edits: [[
      "split!.ready.size === secondaries.size",
      "split!.ready.size >= secondaries.size - 1",
    ]],
  },
  {
    name: "M53 learners get rows of the other half",
    file: "src/replication/teacher.ts",
    splits: true,
    edits: [["isLogged && first > s.splitDecree;", "isLogged;"]],
  },
  {
    name: "M70 a hold counts without a valid lease",
    file: "src/replication/hold.ts",
    cuts: true,
    edits: [["isHeld && leased &&", "isHeld && leased !== undefined &&"]],
  },
  {
    name: "M71 a release counts after the hold has ended",
    file: "src/replication/hold.ts",
    cuts: true,
    edits: [
      ["s.now >= hold.until || !isSame(s)", "!isSame(s)"],
      ["&& s.now < hold.until;", ";"],
      ["hold.decree === s.list.maxPrepared;", "hold.decree > 0;"],
    ],
    also: {
      file: "src/replication/state.ts",
      edits: [
        ["hold, applied }: ReplicaState", "hold, applied, now }: ReplicaState"],
        [
          "if (hold?.drainsUntil === 0) return true;",
          "if (hold?.drainsUntil === 0) return now < hold.until;",
        ],
      ],
    },
  },
  {
    name: "M72 a primary holds before everything is committed",
    file: "src/replication/hold.ts",
    cuts: true,
    edits: [[
      "if (hold.decree !== 0 || committed < maxPrepared) return;\n  hold.decree = committed;",
      "if (hold.decree !== 0 || committed < 0) return;\n  hold.decree = maxPrepared;",
    ]],
  },
  {
    name: "M95 the other half is followed before everything from before the split",
    file: "src/client/feed/lines.ts",
    splits: true,
    edits: [["line.after.decree >= child.after.decree - CHILD_DECREE_GAP;", "true;"]],
  },
  {
    name: "M60 a child is opened as soon as its configuration comes",
    file: "roles/replica/shard/children.ts",
    test: "tests/unit/roles/replica/shard/children_test.ts",
    edits: [["if (isOurs && isDecided) ", "if (isOurs) "]],
  },
  {
    name: "M61 a partition's own count is what config sync says of its table",
    file: "roles/replica/driver/partition_guard.ts",
    splits: true,
    edits: [[
      "this.#partitionCount ||= partitionCount;",
      "this.#partitionCount = partitionCount || this.#partitionCount;",
    ]],
  },
  {
    name: "M62 parent and child are stored one after the other",
    file: "src/meta/partitions/update_config.ts",
    splits: true,
    edits: [[
      "  write(s, reign, changes, ([version, childVersion, tableVersion]) => {\n" +
      "    stored(s, reign, table, partition, version!);\n" +
      "    if (split !== undefined) born(s, reign, table, split, childVersion!, tableVersion);\n",
      "  const rest = changes.splice(1);\n" +
      "  write(s, reign, changes, ([version]) => {\n" +
      "    stored(s, reign, table, partition, version!);\n" +
      "    if (split !== undefined) {\n" +
      "      write(s, reign, rest, ([first, second]) => born(s, reign, table, split, first!, second));\n" +
      "    }\n",
    ]],
  },
  {
    name: "M63 the answer to one cut counts for the next one",
    file: "src/replication/split.ts",
    splits: true,
    edits: [["if (reply.cutReady !== split.cut) return;", "if (reply.cutReady === 0) return;"]],
  },
  {
    name: "M64 rows of the other half are removed at once",
    file: "src/meta/servers/config_sync.ts",
    splits: true,
    edits: [[
      "one.inFlight === undefined && isWholeForLong(s, one)",
      "one.inFlight !== undefined || s.reign !== undefined",
    ]],
  },
  {
    name: "M65 an image has rows of the other half",
    file: "roles/replica/copies/transfer_source.ts",
    splits: true,
    edits: [["guard.hasForeignRows ? guard.shownRows() : undefined", "undefined"]],
  },
  {
    name: "M66 a follower's rows are fresh before it knows which are its own",
    file: "src/replication/freshness.ts",
    splits: true,
    edits: [[" || s.countBallot !== s.ballot) return;", ") return;"]],
  },
  {
    name: "M67 a child's decrees follow those of its parent",
    file: "src/schema/partition_config.ts",
    splits: true,
    edits: [["CHILD_DECREE_GAP = 2 ** 44;", "CHILD_DECREE_GAP = 0;"]],
  },
  {
    name: "M68 a member counts its child before that survives power loss",
    file: "storage/replicas/child_dir.ts",
    splits: true,
    edits: [[
      "    await files.syncDir(replicasDir(parent.dataDir));\n    this.#stage",
      "    this.#stage",
    ]],
  },
  ...BACKUP_MUTANTS,
  ...CLOCK_MUTANTS,
  ...RETRY_MUTANTS,
  ...COLD_MUTANTS,
  ...OUTAGE_MUTANTS,
  ...LIVENESS_MUTANTS,
  ...IO_ERROR_MUTANTS,
  ...LOAD_MUTANTS,
  ...LATE_MUTANTS,
  ...REGION_MUTANTS,
  ...FEED_MUTANTS,
  ...RECLAIM_MUTANTS,
  ...TOGETHER_MUTANTS,
  ...WIRING_MUTANTS,
  ...REDIS_MUTANTS,
  ...CORE_MUTANTS,
  ...FIRST_MUTANTS,
];
