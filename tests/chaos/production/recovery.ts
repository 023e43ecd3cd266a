// The checks R2 to R7 of the suite "production": after a fault, everything returns to normal without an operator. See
// tests/chaos/README.md.

import { sleep } from "../../../src/base/async.ts";
import { formatPartition, tableOf } from "../../../src/base/ids.ts";
import { Prng } from "../../../src/base/prng.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { listReplicas, ReplicaDir } from "../../../storage/replicas/replica_dir.ts";
import { waitFor, waitForSuccess } from "../../support/wait.ts";
import { ACCOUNT_TABLES, TABLE } from "../cluster.ts";
import type { Recovery, StageOptions } from "../suites.ts";
import { balancesIn, TOTAL_BALANCE } from "../transfers.ts";
import { readWritten, type Verdict } from "../verify.ts";
import type { Workload } from "../workload.ts";
import { ProductionClients } from "./clients.ts";
import { POLICY, type ProductionCluster, REPOSITORY, TABLES, VETERANS } from "./cluster.ts";
import { FAULTS } from "./faults.ts";
import { Resources } from "./resources.ts";
import type { Warning } from "./site.ts";

/** A backup of these small tables takes a few seconds, unless something is stuck. */
const BACKUP_MS = 45_000;
/** How long a recovered cluster is watched for warnings after each fault of a run with `--minutes`. */
const QUIET_MS = 20_000;
/** The newest acknowledged rows, which are looked up in a follower or a restored table. */
const ROWS_CHECKED = 500;
/** The rate limits allow this many equal warnings of one server at once, and then this many per minute. */
const WARNINGS_BURST = 20;
const WARNINGS_PER_MINUTE = 6;
/** The bound of a read on a busy machine, before `patience` multiplies it. It equals the p99 bound of planned faults. */
const BUSY_READ_MS = 500;

/**
 * Whether a warning of a healthy cluster violates R6. Servers warn of every read that takes 100 ms, and on a busy machine a
 * thread can wait longer than that for the CPU.
 */
export function isUnexpected({ message, line }: Warning, patience: number): boolean {
  if (message !== "Slow read" || patience <= 1) return true;
  return JSON.parse(line).ms >= patience * BUSY_READ_MS;
}

export class ProductionRecovery implements Recovery {
  readonly #cluster: ProductionCluster;
  readonly #options: StageOptions;
  readonly #clients: ProductionClients;
  readonly #startedAt = performance.now();
  readonly #warnings = new Map<string, number>();
  /** These do not end the run, unlike those of the workload. */
  readonly #violations: string[] = [];
  #resources: Resources | undefined;
  #workload!: Workload;
  #stored = new Set<string>();
  /** The last backup and restore point, and the rows that had been acknowledged before them. */
  #saved!: { readonly backup: number; readonly point: string; readonly written: string[] };
  #checks = 0;
  #restores = 0;

  constructor(cluster: ProductionCluster, options: StageOptions) {
    this.#cluster = cluster;
    this.#options = options;
    const chance = new Prng(`${options.seed}/clients`);
    this.#clients = new ProductionClients(cluster, chance, options.pauseMs);
  }

  async start(workload: Workload): Promise<void> {
    this.#workload = workload;
    this.#resources = new Resources(this.#cluster.west, VETERANS);
    await this.#clients.start();
    await this.#backUp();
    this.#expectNoWarning("since its start");
  }

  async beforeFault(): Promise<void> {
    await this.#waitForBalancer();
    this.#stored = await this.#storedReplicas();
  }

  async afterFault(fault: string): Promise<void> {
    if (FAULTS[fault]?.isBrief) {
      const copied = [...(await this.#storedReplicas()).difference(this.#stored)];
      if (copied.length > 0) this.report(`R5: ${fault} caused copies of ${copied.join(", ")}`);
    }
    await this.#backUp();
    await this.#clients.check(this.#cluster.recoveryMs);
    await this.#expectFollower();
    await this.#waitForBalancer();
    this.#checks++;
    this.#workload.violations.push(...this.#clients.violations.splice(0));
    this.#takeWarnings();
    if (this.#options.minutes > 0) {
      await sleep(QUIET_MS);
      this.#expectNoWarning(`after it had recovered from ${fault}`);
    }
  }

  async afterRound(): Promise<void> {
    const { west, recoveryMs } = this.#cluster;
    const { backup, point } = this.#saved;
    await this.#expectRestore(`-t ${backup}`, [TABLE]);
    await this.#expectRestore(`--point ${point}`, [TABLE, ...ACCOUNT_TABLES]);
    const commands = `query_backup_policy -p ${POLICY}; compare_dup ${TABLE} 1`;
    const { code, text } = await west.shell(commands, recoveryMs);
    if (code !== 0) this.report(`R3: ${text}`);
    this.#expectNoWarning("during restores");
    if (this.#options.minutes > 0) {
      this.#options.print?.(this.#resources!.judge().summary.join("\n"));
    }
  }

  finish(): Verdict {
    const { violations, summary } = this.#resources!.judge();
    this.#takeWarnings();
    const allowed = WARNINGS_BURST +
      WARNINGS_PER_MINUTE * (performance.now() - this.#startedAt) / 60_000;
    const counts = [...this.#warnings].sort((a, b) => b[1] - a[1]);
    for (const [line, count] of counts) {
      // The limit starts anew with each process, so only those that never restart are judged.
      const isVeteran = VETERANS.some((name) => line.startsWith(`west/${name}:`));
      if (isVeteran && count > allowed) violations.push(`R6: ${count} times ${line}`);
    }
    const total = counts.reduce((sum, [, count]) => sum + count, 0);
    return {
      violations: [...this.#violations, ...violations],
      summary: [
        `R1 to R5: ${this.#checks} recoveries, ${this.#restores} restored tables`,
        `R3 clients: ${JSON.stringify(this.#clients.counts)}`,
        `R6 warnings during faults: ${total}, most often ${counts[0]?.join(", ") ?? "none"}`,
        ...summary,
      ],
    };
  }

  async stop(): Promise<void> {
    this.#resources?.stop();
    await this.#clients.stop();
  }

  report(violation: string): void {
    this.#violations.push(violation);
    this.#options.print?.(violation);
  }

  /** A readmission starts the balancer. */
  async #waitForBalancer(): Promise<void> {
    const { west, recoveryMs: timeoutMs } = this.#cluster;
    const isIdle = async () => !(await west.admin.balance("status")).running;
    await waitForSuccess("R1: the balancer to finish", isIdle, { timeoutMs, intervalMs: 500 });
  }

  /** Names each replica of the suite's tables with its server and generation. A copy gets a new generation. */
  async #storedReplicas(): Promise<Set<string>> {
    const { west } = this.#cluster;
    const configs = await Promise.all(TABLES.map((table) => this.#cluster.configs(table)));
    const tables = configs.map(([{ partition }]) => tableOf(partition));
    const list = async () =>
      new Set(
        west.replicas.flatMap((name) =>
          west.dataDirsOf(name).flatMap((dir) =>
            listReplicas(diskFiles, dir).filter((id) => tables.includes(tableOf(id))).map((id) => {
              const { generation } = ReplicaDir.open(diskFiles, dir, id).manifest;
              return `${formatPartition(id)} on ${name} (generation ${generation})`;
            })
          )
        ),
      );
    // A directory may vanish while it is read.
    return await waitForSuccess("the list of replicas", list);
  }

  /** R2, first half: both must succeed at the first attempt. */
  async #backUp(): Promise<void> {
    const { west } = this.#cluster;
    const written = this.#workload.written.slice(-ROWS_CHECKED);
    const point = `check${Date.now()}`;
    const commands = `backup_app ${
      TABLES.join(" ")
    } -b ${REPOSITORY} --consistent; restore_point ${point} -b ${REPOSITORY}`;
    const { code, text } = await west.shell(commands, BACKUP_MS * this.#options.patience);
    if (code !== 0) throw new Error(`R2: ${text}`);
    const [{ backup }] = (await west.admin.backups.list(REPOSITORY))
      .filter(({ tables }) => tables.length === TABLES.length).sort((a, b) => b.backup - a.backup);
    this.#saved = { backup, point, written };
  }

  /** R2, second half. */
  async #expectRestore(source: string, tables: readonly string[]): Promise<void> {
    const { west, recoveryMs } = this.#cluster;
    const suffix = `_${this.#restores += tables.length}`;
    const each = (command: (table: string) => string) =>
      west.must(tables.map(command).join("; "), recoveryMs)
        .catch((error) => Promise.reject(new Error(`R2: ${error.message}`)));
    await each((table) => `restore_app ${table} -b ${REPOSITORY} ${source} -n ${table}${suffix}`);
    await using client = west.openClient(10_000);
    const lost: string[] = [];
    await readWritten({ ...this.#saved, table: client.table(TABLE + suffix) }, lost, []);
    for (const line of lost) this.report(`R2: after restore_app ${source}: ${line}`);
    if (tables.length > 1) {
      const sum = (await balancesIn(client, suffix)).reduce((sum, [balance]) => sum + balance, 0);
      if (sum !== TOTAL_BALANCE) this.report(`R2: after restore_app ${source}, the sum is ${sum}`);
    }
    await each((table) => `drop ${table}${suffix} -r 1`);
  }

  /** R3. */
  async #expectFollower(): Promise<void> {
    const { east, recoveryMs: timeoutMs } = this.#cluster;
    await using client = east.openClient(10_000);
    const rows = {
      written: this.#workload.written.slice(-ROWS_CHECKED),
      table: client.table(TABLE),
    };
    let missing: string[] = [];
    await waitFor(() => `R3: the follower has not caught up: ${missing[0]}`, async () => {
      await readWritten(rows, missing = [], []);
      return missing.length === 0;
    }, { timeoutMs, intervalMs: 1000 });
  }

  #takeWarnings(): Warning[] {
    const warnings = [this.#cluster.west, this.#cluster.east].flatMap((site) =>
      site.takeWarnings()
    );
    for (const { server, message } of warnings) {
      const key = `${server}: ${message}`;
      this.#warnings.set(key, (this.#warnings.get(key) ?? 0) + 1);
    }
    return warnings;
  }

  /** R6. */
  #expectNoWarning(when: string): void {
    const { patience } = this.#options;
    const warnings = this.#takeWarnings().filter((one) => isUnexpected(one, patience));
    const byMessage = Map.groupBy(warnings, ({ message }) => message);
    for (const [first, ...others] of byMessage.values()) {
      const more = others.length === 0 ? "" : ` (and ${others.length} more)`;
      this.report(`R6: ${first.server} warned ${when}: ${first.line}${more}`);
    }
  }
}
