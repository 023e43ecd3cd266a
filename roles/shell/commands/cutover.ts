// check_cutover and finish_cutover: the steps before and after clients move between an Apache Pegasus cluster and this one.
// docs/migrate/from-apache-pegasus.md, and docs/internals/duplication.md, "Cutover".

import { counted } from "../../../src/base/format.ts";
import { sleep } from "../../../src/base/async.ts";
import {
  type Compared,
  type DifferingRow,
  type Recheck,
  recheckLive,
  recheckOnce,
  repairRows,
} from "../../cluster/original_comparison.ts";
import {
  type Blockable,
  blockableSource,
  blockableTarget,
  type Unblocked,
  unblockedPartitions,
  writeBlockOf,
} from "../../cluster/original_probes.ts";
import { argument, type Command, option, type Positional } from "../declare.ts";
import type { Json } from "../render.ts";
import { UsageProblem } from "../words.ts";
import {
  cannot,
  type MigratedTable,
  Migration,
  NAME_THERE_FLAG,
  partitionsText,
  POLL_MS,
  WAIT_FLAG,
  WIDTH_FLAG,
} from "./migration.ts";

/** A write that the blocked old cluster has not confirmed within this time was made by a client here. */
const LOCAL_WRITES_MS = 15_000;

/** A comparison is repeated after a failover in the blocked cluster, but runs at most this many times. */
const COMPARISONS_MAX = 3;

const POSITIONALS: readonly Positional[] = [
  argument("<table>", "table", "Table that import_cluster has copied"),
  argument("<cluster>", "text", "Apache Pegasus cluster, as registered with add_cluster"),
];

/** The result of a check. The reason is "" if the clients may move. */
interface Verdict {
  readonly reason:
    | ""
    | "accepts_writes"
    | "rows_differ"
    | "no_reverse"
    | "reverse_behind"
    | "reverse_running"
    | "interrupted";
  /** What to do next, for people. */
  readonly advice: string;
  readonly compared?: Compared;
  readonly repaired?: number;
}

const checkCutover: Command = {
  name: "check_cutover",
  changes: true,
  isLong: true,
  group: "bulk",
  brief: "Check whether clients can move from Apache Pegasus to this cluster, or back",
  details: [
    "Block writes first in the cluster that the clients leave. The command proves that every",
    "partition refuses writes, and compares all rows and TTLs. It exits with 0 if the clients can",
    "move, and with 1 and the reason if not.",
    "On success, it pauses the duplication to Apache Pegasus until finish_cutover.",
    "See docs/migrate/from-apache-pegasus.md.",
  ],
  examples: [
    "check_cutover orders old",
    "check_cutover orders old --repair --yes",
    "check_cutover orders old --rollback",
  ],
  positionals: POSITIONALS,
  flags: [
    option("--repair", "bool", "Make rows that differ equal to those of Apache Pegasus"),
    option("--rollback", "bool", "Check the move back to Apache Pegasus instead"),
    WIDTH_FLAG,
    WAIT_FLAG,
    NAME_THERE_FLAG,
  ],
  confirm: (args) =>
    args.has("repair") && !args.has("rollback")
      ? `Overwrite or delete the rows of "${args.needText("table")}" that differ from ` +
        `${args.needText("cluster")}, including any that clients have written here?`
      : undefined,
  async run(context, args) {
    const isRollback = args.has("rollback");
    if (isRollback && args.has("repair")) {
      throw new UsageProblem("Choose one of --repair and --rollback");
    }
    await Migration.run(context, args, async (migration) => {
      const table = await tableOf(migration);
      const verdict = await (isRollback ? checkRollback(table) : checkForward(table));
      const { reason, advice, compared, repaired = 0 }: Verdict = context.signal.aborted
        ? { reason: "interrupted", advice: "The check was interrupted." }
        : verdict;
      const rows = compared && table.describe(compared);
      const { name } = table.info;
      const value: Json = {
        table: name,
        cluster: migration.other.name,
        safe: reason === "",
        reason,
        ...rows?.value ?? { compared: 0, differing: 0, rows_that_differ: [] },
        repaired,
      };
      const fixed = repaired === 0 ? "" : `, ${repaired} repaired`;
      const result = `${isRollback ? "Rollback" : "Cutover"} is ${
        reason === "" ? "" : "NOT "
      }safe.`;
      context.isNegative = reason !== "";
      const lines = [...rows ? [`${name}: ${rows.text}${fixed}`] : [], `${result} ${advice}`];
      context.answer(value, lines.join("\n"));
    });
  },
};

async function tableOf(migration: Migration): Promise<MigratedTable> {
  const { context, args } = migration;
  const name = args.needText("table");
  // Fails at once if the table was never copied.
  await context.admin.tableConfig(name);
  return (await migration.tables([name]))[0]!;
}

async function checkForward(table: MigratedTable): Promise<Verdict> {
  const { context, args, other } = table.migration;
  const { name } = table.info;
  const mode = await table.sourceBlock();
  if (mode === undefined) {
    const advice = `${other.name} accepts writes. In its shell, run ${
      table.blockCommand("block")
    }.`;
    return { reason: "accepts_writes", advice };
  }
  const reverse = await table.reverse();
  if (args.has("repair") && reverse !== undefined) await refuseRepairAfterCutover(table);
  const counts = { repaired: 0 };
  const recheck = recheckFrozen(table, counts);
  const verdict = await compareFrozen(
    table,
    other.name,
    blockableSource(table.pair, mode),
    recheck,
  );
  if (verdict.reason === "rows_differ") {
    const advice =
      `If no client has written here yet, --repair copies these rows from ${other.name}.`;
    return { ...verdict, ...counts, advice };
  }
  if (verdict.reason !== "" || context.signal.aborted) return { ...verdict, ...counts };
  // A write that is shipped back can make the old cluster drop writes of its own that are still in its log.
  if (reverse?.state === "running") await context.admin.regions.change(name, reverse.dup, "pause");
  if (reverse !== undefined && !await table.awaitReversePause()) {
    const advice = `A partition of "${name}" has not confirmed that it stopped shipping writes ` +
      `to ${other.name}. Check again when every partition here has a primary.`;
    return { ...verdict, ...counts, reason: "reverse_running", advice };
  }
  const warning = reverse !== undefined
    ? ""
    : "\nA rollback will not be possible, because writes " +
      `are not shipped back. To allow one, first run: add_dup ${name} ${other.name} --thrift both`;
  const advice = `Move the clients, unblock writes in ${other.name}, and run: ` +
    `finish_cutover ${name} ${other.name}${warning}`;
  return { ...verdict, ...counts, advice };
}

/** A repair would undo what clients have written here. @throws {StoreError} */
async function refuseRepairAfterCutover(table: MigratedTable): Promise<void> {
  const { migration, info: { name } } = table;
  const deadline = Math.min(migration.deadline(), performance.now() + LOCAL_WRITES_MS);
  const problem = await table.drainReverse(deadline);
  if (problem === "" || table.pair.signal.aborted) return;
  throw cannot(
    `--repair is refused because clients may have written to "${name}" here, and ` +
      `${migration.other.name} lacks those writes (${problem}). If the duplication is paused ` +
      `since an abandoned cutover, run: start_dup ${name} ${migration.other.name}`,
  );
}

/** While the old table cannot change, a row that differs either arrives late or needs a repair. */
function recheckFrozen(table: MigratedTable, counts: { repaired: number }): Recheck {
  const { migration, pair } = table;
  const repairs = migration.args.has("repair");
  return async (suspects) => {
    const deadline = migration.deadline();
    let rows: readonly DifferingRow[] = await recheckOnce(pair, suspects);
    const found = rows.length;
    const what = `${counted(found, "differing row")} can no longer be in transit ` +
      "(--repair copies them without waiting)";
    const settle = async () => {
      while (rows.length > 0 && !pair.signal.aborted) {
        if (repairs) await repairRows(pair, rows);
        rows = await recheckOnce(pair, rows);
        if (rows.length === 0 || performance.now() >= deadline) break;
        await sleep(4 * POLL_MS, pair.signal);
      }
    };
    await (repairs ? settle() : table.waiting(what, settle));
    if (repairs) counts.repaired += found - rows.length;
    return rows;
  };
}

async function checkRollback(table: MigratedTable): Promise<Verdict> {
  const { context, other } = table.migration;
  const { name } = table.info;
  const reverse = await table.reverse();
  if (reverse === undefined) {
    return { reason: "no_reverse", advice: `Writes are not shipped to ${other.name}.` };
  }
  if (reverse.state !== "running" || await table.sourceBlock() !== undefined) {
    const advice = `Unblock writes in ${other.name}, and run: finish_cutover ${name} ${other.name}`;
    return { reason: "reverse_behind", advice };
  }
  const { tables } = await context.admin.listTables("available");
  if (writeBlockOf(tables.find((one) => one.name === name)?.envs ?? new Map()) === undefined) {
    const advice = "This cluster accepts writes. " +
      `Run: use ${name}; set_app_envs replica.deny_client_request reconfig*write`;
    return { reason: "accepts_writes", advice };
  }
  const ballots = async () =>
    (await context.look(() => context.admin.tableConfig(name))).partitions.map((one) => one.ballot);
  // Clients that stayed with the old cluster may still write there.
  const recheck: Recheck = (rows) => recheckLive(table.pair, rows, () => table.drainBoth());
  const here = blockableTarget(table.pair, ballots);
  const verdict = await compareFrozen(table, "this cluster", here, recheck, async () => {
    const problem = await table.drainReverse();
    const advice = `${other.name} has not received all writes (${problem}).`;
    return problem === "" ? undefined : { reason: "reverse_behind", advice };
  });
  if (verdict.reason === "accepts_writes" || verdict.reason === "reverse_behind") return verdict;
  const advice = verdict.reason === ""
    ? `Move the clients to ${other.name}.`
    : `Correct these rows in ${other.name}, and check again.`;
  return { ...verdict, advice };
}

/**
 * Compares the tables while one of them provably refuses writes, from before the first row is read
 * until after the last. @param prepare Runs once writes are blocked, and may end the check.
 */
async function compareFrozen(
  table: MigratedTable,
  cluster: string,
  frozen: Blockable,
  recheck: Recheck,
  prepare: () => Promise<Verdict | undefined> = () => Promise.resolve(undefined),
): Promise<Verdict> {
  const { signal } = table.pair;
  const readBallots = async () => await table.retrying(() => frozen.ballots()) ?? [];
  const notBlocked = (open: readonly Unblocked[]): Verdict => ({
    reason: "accepts_writes",
    advice: `Writes are not provably blocked in ${
      partitionsText(open.map(({ index }) => index))
    } of ${cluster}.`,
  });
  /** Probes until every partition refuses writes, or one accepts a write although it must not. */
  const probe = (mayAccept: boolean) =>
    table.waiting(`${cluster} refuses writes`, async () => {
      for (const deadline = table.migration.deadline();; await sleep(POLL_MS, signal)) {
        const ballots = await readBallots();
        const open = await unblockedPartitions(frozen, ballots.length);
        const isDecided = open.length === 0 || (!mayAccept && open.some(({ accepts }) => accepts));
        if (isDecided || performance.now() >= deadline || signal.aborted) return { ballots, open };
      }
    });
  for (let comparisons = 1;; comparisons++) {
    const before = await probe(true);
    if (before.open.length > 0) return notBlocked(before.open);
    const refusal = await prepare();
    if (refusal !== undefined) return refusal;
    const compared = await table.compare(recheck);
    if (compared.differing.length > 0) return { reason: "rows_differ", advice: "", compared };
    const after = await probe(false);
    if (signal.aborted || `${await readBallots()}` === `${before.ballots}`) {
      return after.open.length > 0 ? notBlocked(after.open) : { reason: "", advice: "", compared };
    }
    // A new primary may have accepted writes before it learned of the block.
    if (comparisons === COMPARISONS_MAX) {
      const advice =
        `Writes are not provably blocked, because the replicas of a partition changed in ${cluster} ` +
        `during each of ${comparisons} comparisons. Check again when its servers are stable.`;
      return { reason: "accepts_writes", advice };
    }
    table.report(`the replicas of a partition changed in ${cluster}; comparing again`);
  }
}

const finishCutover: Command = {
  name: "finish_cutover",
  changes: true,
  isLong: true,
  group: "bulk",
  brief: "Receive the last writes from Apache Pegasus, then start shipping writes back",
  details: [
    "Run it after the clients have moved and writes are unblocked in Apache Pegasus. It waits until",
    "every partition there has shipped its whole log. It then resumes the duplication to Apache",
    "Pegasus, if there is one, and waits until that has caught up.",
    "See docs/migrate/from-apache-pegasus.md.",
  ],
  examples: ["finish_cutover orders old"],
  positionals: POSITIONALS,
  flags: [WAIT_FLAG, NAME_THERE_FLAG],
  run: (context, args) =>
    Migration.run(context, args, async (migration) => {
      const table = await tableOf(migration);
      const { name } = table.info;
      const cluster = migration.other.name;
      if (await table.sourceBlock() !== undefined) {
        throw cannot(
          `${cluster} blocks writes. In its shell, run ${table.blockCommand("unblock")}`,
        );
      }
      const forward = await table.forward();
      if (context.signal.aborted) throw new Error("Interrupted");
      if (forward?.state !== "shipping") {
        throw cannot(
          `${cluster} does not ship the writes of "${name}" to "${migration.nameThere}". If it ` +
            `never did, only resume the duplication to it: start_dup ${name} ${cluster}`,
        );
      }
      await table.drainForward();
      const reverse = await table.reverse();
      if (context.signal.aborted) throw new Error("Interrupted");
      if (reverse?.state === "paused") {
        await context.admin.regions.change(name, reverse.dup, "start");
      }
      const problem = reverse === undefined ? "" : await table.drainReverse();
      const back = reverse === undefined
        ? "Writes are not shipped back."
        : problem === ""
        ? "Writes are shipped back, so a rollback is possible."
        : `Writes do not reach ${cluster} (${problem}).`;
      context.isNegative = problem !== "";
      context.answer(
        { table: name, cluster, ships_back: reverse !== undefined && problem === "", problem },
        `${name}: ${cluster} has shipped all of its writes. ${back}`,
      );
    }),
};

export const CUTOVER_COMMANDS: readonly Command[] = [checkCutover, finishCutover];
