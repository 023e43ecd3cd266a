// What the commands of a migration from Apache Pegasus share: the checks of the old cluster, the waits for both directions
// of duplication, and the report of a comparison. docs/migrate/from-apache-pegasus.md.

import { counted } from "../../../src/base/format.ts";
import { sleep, withTimeout } from "../../../src/base/async.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { type DupStatusOfTable, Err, StoreError } from "../../../src/client/mod.ts";
import { indexOf } from "../../../src/base/ids.ts";
import type { ClusterRecord } from "../../../src/schema/dup_records.ts";
import { parseDeny } from "../../../src/schema/table_envs.ts";
import { decodeKey } from "../../../src/schema/key_format.ts";
import {
  isBefore,
  OriginalCluster,
  type OriginalDuplication,
  type OriginalTableInfo,
  type OriginalVersion,
} from "../../../src/thrift/clusters/original_cluster.ts";
import { type Compared, compareTables, type Recheck } from "../../cluster/original_comparison.ts";
import { patiently, type TablePair } from "../../cluster/original_copy.ts";
import { drainSource, type Stalled, writeBlockOf } from "../../cluster/original_probes.ts";
import type { Context } from "../context.ts";
import { type Args, type Flag, option } from "../declare.ts";
import { type Json, jsonKeys } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { boundedInt } from "./scan_flags.ts";

const WIDTH = 8;
/** Longer than the 3 minutes by which Apache Pegasus 2.5 can delay the last write of a partition. */
const WAIT_SECONDS = 300;
export const POLL_MS = 250;
/** How long add_dup waits for the version of the old cluster. */
const VERSION_MS = 5000;
/** A wait is reported once it has lasted this long. */
const QUIET_MS = 3000;
/** The number of differing rows that are listed. */
const NAMED_MAX = 100;

export const WIDTH_FLAG: Flag = option(
  "--width",
  "int",
  "Number of partitions to read in parallel",
  { default: `${WIDTH}` },
);
export const WAIT_FLAG: Flag = option(
  "--wait_seconds",
  "int",
  "Timeout for each wait for one of the clusters, such as for writes in transit",
  { default: `${WAIT_SECONDS}` },
);
export const NAME_THERE_FLAG: Flag = option(
  "--name_there",
  "text",
  "Name of this cluster in the Apache Pegasus cluster",
  { default: "its local name" },
);

/** The connection to the old cluster for one command. */
export class Migration {
  readonly context: Context;
  readonly args: Args;
  readonly source: OriginalCluster;
  readonly other: ClusterRecord;
  /** The name of this cluster in the old one. */
  readonly nameThere: string;
  readonly width: number;
  readonly #waitMs: number;

  private constructor(context: Context, args: Args, self: ClusterRecord, other: ClusterRecord) {
    this.context = context;
    this.args = args;
    this.other = other;
    this.nameThere = args.text("name_there") ?? self.name;
    this.width = boundedInt(args, "width", 1, 1000) ?? WIDTH;
    this.#waitMs = 1000 * (boundedInt(args, "wait_seconds", 0, 1e6) ?? WAIT_SECONDS);
    this.source = new OriginalCluster(other.metas);
  }

  /** Runs a command against the cluster of its "cluster" argument. */
  static async run(
    context: Context,
    args: Args,
    body: (migration: Migration) => Promise<void>,
  ): Promise<void> {
    const name = args.needText("cluster");
    const known = await context.admin.regions.list();
    const self = known.find((one) => one.self);
    if (self === undefined) {
      throw new UsageProblem("This cluster has no ID yet. Run: add_cluster NAME ID --self");
    }
    const other = known.find((one) => one.name === name && !one.self);
    if (other === undefined) {
      throw new UsageProblem(
        `Cluster "${name}" is not registered. Run: add_cluster ${name} ID -m META_SERVERS, ` +
          "with the ID that its [duplication-group] section gives it",
      );
    }
    const migration = new Migration(context, args, self, other);
    try {
      await body(migration);
    } finally {
      await migration.source.close();
    }
  }

  /** The end of a wait that starts now, in terms of `performance.now()`. */
  deadline(): number {
    return performance.now() + this.#waitMs;
  }

  /** Returns the named tables of the old cluster, or all of them, after checking that they can be migrated. */
  async tables(names: readonly string[]): Promise<MigratedTable[]> {
    try {
      const all = await this.source.tables();
      const missing = names.find((name) => all.every((table) => table.name !== name));
      if (missing !== undefined) {
        throw new UsageProblem(`Cluster "${this.other.name}" has no table "${missing}"`);
      }
      const tables: MigratedTable[] = [];
      for (const info of all.filter(({ name }) => names.length === 0 || names.includes(name))) {
        tables.push(new MigratedTable(this, info, await this.#check(info)));
      }
      return tables;
    } catch (error) {
      throw error instanceof StoreError ? await this.#explain(error) : error;
    }
  }

  async #check({ name, envs }: OriginalTableInfo): Promise<OriginalVersion | undefined> {
    const version = await this.source.version(name);
    if (isBefore(version, 3)) {
      throw cannot(
        `Cluster "${this.other.name}" has a server of Apache Pegasus ${versionText(version)}, ` +
          "whose scans do not return expiry times, so all TTLs would be lost. " +
          "Upgrade it to 2.3 or later, or migrate from backup files",
      );
    }
    const blocked = parseDeny(envs.get("replica.deny_client_request"))?.what;
    if (blocked === "read" || blocked === "all") {
      throw cannot(
        `Cluster "${this.other.name}" blocks reads of "${name}". ` +
          "Set its replica.deny_client_request to reconfig*write, or delete that setting",
      );
    }
    return version;
  }

  async #explain(error: StoreError): Promise<StoreError> {
    const { name } = this.other;
    const mayBeLogin = error.code === Err.CONNECTION_LOST || error.code === Err.ACL_DENY ||
      error.code === Err.TIMEOUT;
    if (!mayBeLogin || !await this.source.offersLogin()) return error;
    return new StoreError(
      Err.UNAUTHENTICATED,
      `Cluster "${name}" requires a Kerberos login, which a live migration does not support. ` +
        "Turn off its authentication for the migration, or migrate from backup files",
    );
  }
}

/** An error for a setup in which the command cannot work. */
export function cannot(reason: string): StoreError {
  return new StoreError(Err.OPERATION_DISABLED, reason);
}

function versionText(version: OriginalVersion | undefined): string {
  return `${version?.major}.${version?.minor}`;
}

/** "partition 3" or "partitions 1, 2, 3 and 9 more". */
export function partitionsText(indexes: readonly number[]): string {
  const more = indexes.length > 8 ? ` and ${indexes.length - 8} more` : "";
  return `partition${indexes.length === 1 ? "" : "s"} ${indexes.slice(0, 8).join(", ")}${more}`;
}

/** Refuses a duplication to an Apache Pegasus version that cannot apply it. @throws {StoreError} */
export async function checkReverseTarget(
  context: Context,
  cluster: string,
  table: string,
): Promise<void> {
  const known = await context.admin.regions.list();
  const metas = known.find(({ name, self }) => name === cluster && !self)?.metas ?? [];
  if (metas.length === 0) return;
  const source = new OriginalCluster(metas);
  try {
    const asked = source.version(table).then((version) => ({ version }), messageOf);
    const response = await withTimeout(asked, VERSION_MS) ?? "it did not respond";
    if (typeof response === "string") {
      return context.warn(`The version of ${cluster} was not checked: ${response}`);
    }
    const { version } = response;
    if (!isBefore(version, 4)) return;
    throw cannot(
      `Cluster "${cluster}" has a server of Apache Pegasus ${versionText(version)}, and writes ` +
        "can be shipped only to 2.4 or later. Upgrade it, or migrate without a rollback",
    );
  } finally {
    await source.close();
  }
}

const IN_WORDS = { missing: "missing here", extra: "only here", other: "different here" };

/** A table in both clusters. */
export class MigratedTable {
  readonly migration: Migration;
  /** The table in the old cluster, as it was when the command started. */
  readonly info: OriginalTableInfo;
  readonly version: OriginalVersion | undefined;
  readonly pair: TablePair;
  readonly #reported = new Set<string>();

  constructor(migration: Migration, info: OriginalTableInfo, version: OriginalVersion | undefined) {
    this.migration = migration;
    this.info = info;
    this.version = version;
    const { context, source, other } = migration;
    const timeoutMs = Math.max(30_000, context.state.timeoutMs);
    this.pair = {
      source,
      name: info.name,
      target: context.cluster.table(info.name, { timeoutMs }),
      cluster: other.id,
      signal: context.signal,
      onWait: ({ message }) => this.report(`retrying: ${message}`),
    };
  }

  /** Prints a message about a wait, unless it has been printed before. */
  report(message: string): void {
    if (!this.#reported.has(message)) this.migration.context.warn(`${this.info.name}: ${message}`);
    this.#reported.add(message);
  }

  /** Runs `wait`, and reports what it waits for if that takes a while. */
  async waiting<T>(what: string, wait: () => Promise<T>): Promise<T> {
    const timer = setTimeout(() => this.report(`waiting until ${what}`), QUIET_MS);
    try {
      return await wait();
    } finally {
      clearTimeout(timer);
    }
  }

  /** Retries a request to the old cluster during a failover. Returns `undefined` after Ctrl-C. */
  retrying<T>(run: () => Promise<T>): Promise<T | undefined> {
    return patiently(this.pair.signal, run, this.pair.onWait);
  }

  /** How the current settings of the old table block writes. */
  async sourceBlock(): Promise<ReturnType<typeof writeBlockOf>> {
    const tables = await this.retrying(() => this.pair.source.tables());
    return writeBlockOf(tables?.find(({ name }) => name === this.info.name)?.envs ?? new Map());
  }

  /** The commands of the old cluster's shell that block or unblock writes. */
  blockCommand(action: "block" | "unblock"): string {
    const [setting, value] = isBefore(this.version, 4)
      ? ["replica.deny_client_write", "true"]
      : ["replica.deny_client_request", "reconfig*write"];
    const command = action === "block"
      ? `set_app_envs ${setting} ${value}`
      : `del_app_envs ${setting}`;
    return `"use ${this.info.name}" and "${command}"`;
  }

  /** The old cluster's duplication of the table to this cluster. */
  async forward(): Promise<OriginalDuplication | undefined> {
    const { source, name } = this.pair;
    const all = await this.retrying(() => source.duplications(name));
    return all?.find((one) => one.cluster === this.migration.nameThere && one.table === name);
  }

  /** This cluster's duplication of the table to the old cluster. */
  async reverse(): Promise<DupStatusOfTable | undefined> {
    const { context, other } = this.migration;
    const all = await context.look(() => context.admin.regions.status(this.info.name));
    return all.find(({ cluster, thrift }) => cluster === other.name && thrift === "both");
  }

  /** Waits until the old cluster has shipped all writes so far. @throws {StoreError} After the timeout */
  async drainForward(isWanted: (index: number) => boolean = () => true): Promise<void> {
    const { other: { name, id } } = this.migration;
    const stalled = await this.waiting(
      `a probe write has arrived from every partition of ${name}`,
      () => drainSource(this.pair, isWanted, this.migration.deadline()),
    );
    if (stalled.length === 0 || this.pair.signal.aborted) return;
    const { error }: Stalled = stalled.find((one) => one.error !== "") ?? stalled[0]!;
    const cause = error !== "" ? `The last error was ${error}` : "Check that its replica servers " +
      `can reach this cluster, that this cluster runs with thrift = true, and that ${name} has ` +
      `the ID ${id} in its [duplication-group]. The logs of this cluster name refused writes. ` +
      "A backlog may need a larger --wait_seconds";
    throw new StoreError(
      Err.TRY_AGAIN,
      `Writes of "${this.info.name}" do not arrive from ` +
        `${partitionsText(stalled.map(({ index }) => index))} of ${name}. ${cause}`,
    );
  }

  /**
   * Waits until the old cluster has confirmed all writes that were committed here so far.
   *
   * @returns What is in the way at the deadline or after a permanent refusal, or "" on success.
   */
  drainReverse(deadline = this.migration.deadline()): Promise<string> {
    const { signal } = this.pair;
    const goals = new Map<number, number>();
    return this.waiting(`${this.migration.other.name} has received all writes`, async () => {
      for (;; await sleep(POLL_MS, signal)) {
        const status = await this.reverse();
        if (status?.state !== "running") return "the duplication is not running";
        const { streams, partitions } = status;
        for (const { partition, committed } of streams) {
          if (!goals.has(partition)) goals.set(partition, committed);
        }
        const behind = streams.filter(({ partition, state, confirmed }) =>
          state !== "following" || confirmed < goals.get(partition)!
        );
        if (behind.length === 0 && streams.length >= partitions) return "";
        const refused = behind.find(({ state }) => state === "refused");
        if (refused === undefined && performance.now() < deadline && !signal.aborted) continue;
        const worst = refused ?? behind.find(({ detail }) => detail !== "") ?? behind[0];
        if (worst === undefined) return "a partition has no primary";
        return `partition ${indexOf(worst.partition)}: ${worst.detail || "writes are in transit"}`;
      }
    });
  }

  /**
   * Waits until every primary has applied a pause of the reverse duplication, which the meta server
   * acknowledges before it has notified them.
   *
   * @returns Whether they had done so at the deadline.
   */
  awaitReversePause(): Promise<boolean> {
    const { signal } = this.pair;
    const deadline = this.migration.deadline();
    return this.waiting(`no partition ships to ${this.migration.other.name}`, async () => {
      for (;; await sleep(POLL_MS, signal)) {
        const { streams, partitions } = await this.reverse() ?? { streams: [], partitions: 0 };
        const isPaused = streams.every(({ state }) => state === "paused");
        if (isPaused && streams.length >= partitions) return true;
        if (performance.now() >= deadline || signal.aborted) return false;
      }
    });
  }

  /** Waits for the writes in transit in each direction that is running. */
  async drainBoth(isWanted?: (index: number) => boolean): Promise<void> {
    const isShipping = (await this.forward())?.state === "shipping";
    if (await this.sourceBlock() !== undefined) return;
    if (isShipping) await this.drainForward(isWanted);
    if ((await this.reverse())?.state !== "running") return;
    const problem = await this.drainReverse();
    if (problem !== "") this.report(`writes do not reach ${this.migration.other.name}: ${problem}`);
  }

  async compare(
    recheck: Recheck,
    isWanted: (index: number) => boolean = () => true,
  ): Promise<Compared> {
    const { context, width } = this.migration;
    const { name } = this.info;
    const progress = context.progress(0);
    const targetTable = async () => {
      const { tableId, partitions } = await context.look(() => context.admin.tableConfig(name));
      return { id: tableId, count: partitions.length };
    };
    const onProgress = (rows: number) => progress.update(rows, rows);
    return await compareTables({ ...this.pair, targetTable, isWanted, width, recheck, onProgress });
  }

  /** Lists the first differing rows for people, and returns the result for both kinds of output. */
  describe(
    { rows, differing, isComplete }: Compared,
  ): { value: Record<string, Json>; text: string } {
    const { context } = this.migration;
    const named = differing.slice(0, NAMED_MAX).map(({ key, kind }) => {
      const row = decodeKey(key)!;
      context.note(`${this.info.name}: ${context.showKeys(row)}  ${IN_WORDS[kind]}`);
      return { ...jsonKeys(row), here: kind };
    });
    const verb = differing.length === 1 ? "differs" : "differ";
    return {
      value: { compared: rows, differing: differing.length, rows_that_differ: named },
      text: `${counted(rows, "row")} compared: ${differing.length} ${verb}` +
        (isComplete ? "" : " (the comparison stopped early)"),
    };
  }
}
