// Transfers between accounts in two tables, while everything else goes on. The sum is the same in every read of one moment; each
// acknowledged transfer counts once, and a plain read after it sees it. The sum is also the same in every restore.

import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { StoreError } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { Cluster } from "../../../src/client/cluster.ts";
import type { Transaction } from "../../../src/client/transactions/transaction.ts";
import { between } from "../chance.ts";
import type { RestoreOptions } from "../../../src/client/restores.ts";
import { type Env, Violation } from "../env.ts";
import { ISOLATION_TABLES } from "./isolation.ts";
import { STORE } from "./sides.ts";
import { openProgram } from "./users.ts";

const BANK_TABLES: readonly string[] = ["bank1", "bank2"];
/** One of them has it for a while. */
const AWAY = "bank_away";
/** No operator touches them. */
export const BANK_NAMES: readonly string[] = [...BANK_TABLES, AWAY, ...ISOLATION_TABLES];

const TIMEOUT_MS = 4000;
/** A name that is given up earlier could be free while a late `create_table` for it still counts. */
const RENAME_FROM_MS = TIMEOUT_MS / 2;
const CLERKS = 3;
const ACCOUNTS = 6;
const FIRST = 100;
/** It is looked so often whether a table was split, every 100 ms. */
const SPLIT_LOOKS = 50;
/** Restores to exact times after the faults have ended. */
const LATE_RESTORES = 4;

const accounts = Array.from({ length: ACCOUNTS }, (_, i) => {
  return { table: BANK_TABLES[i % BANK_TABLES.length]!, hashKey: `account ${i}` };
});

/** Large transfers also count up all of these, so they are always equal. There are more than a small transaction may have. */
const stamps = Array.from({ length: 120 }, (_, i) => {
  return { table: BANK_TABLES[i % BANK_TABLES.length]!, hashKey: `stamp ${i * 7919}` };
});

const numberOf = (value: Uint8Array | undefined) => Number(value && fromUtf8(value));

async function stamp(tx: Transaction, isBlind: boolean): Promise<void> {
  await Promise.all(stamps.map(async ({ table, hashKey }) => {
    if (isBlind) return tx.table(table).incr(hashKey, "count");
    const count = numberOf(await tx.table(table).get(hashKey, "count")) || 0;
    tx.table(table).set(hashKey, "count", String(count + 1));
  }));
}

/** See the file comment. */
export class Bank {
  /** Clerks who wait for an answer. */
  running = 0;
  readonly #env: Env;
  readonly #draw: Prng;
  readonly #client: Cluster;
  readonly #addresses: string[] = [];
  #done = 0;
  #largeDone = 0;
  #unknown = 0;
  #names = 0;
  #isOver = false;
  readonly #isArchived: boolean;
  /** When transfers were acknowledged, in Unix ms. */
  readonly #transferTimes: number[] = [];

  /** @param isArchived Whether the tables have an archive, and can be restored to any time. */
  constructor(env: Env, isArchived: boolean) {
    this.#isArchived = isArchived;
    this.#env = env;
    this.#draw = env.chance.stream("clerks");
    this.#client = this.#open();
  }

  /** Makes tables and accounts. */
  async open(): Promise<void> {
    const { replicaCount } = this.#env.swarm;
    // The policy would enable the archive only after the first mutations have left the log.
    const envs = this.#isArchived ? { "backup.archive": STORE } : {};
    for (const table of BANK_TABLES) {
      await this.#until(() =>
        this.#client.admin.createTable(table, { partitionCount: 2, replicaCount, envs })
      );
    }
    const row = (sortKey: string, value: number) => ({ put: sortKey, value: String(value) });
    await this.#until(() =>
      this.#client.write(accounts.map((one) => {
        const checks = [{ sortKey: "balance", type: "not_exist" }] as const;
        return { ...one, checks, changes: [row("balance", FIRST), row("moves", 0)] };
      }))
    );
    if (this.#isArchived) {
      await this.#backUp();
      this.#later(() => this.#restoreRecent(), 6000);
    }
    for (let i = 0; i < CLERKS; i++) this.#later(() => this.#serve(`clerk ${i}`, this.#open()));
    this.#later(() => this.#audit());
    if (this.#draw.chance(0.6)) this.#later(() => this.#split(), 8000);
    if (this.#draw.chance(0.5)) this.#later(() => this.#rename(), 12_000, RENAME_FROM_MS);
  }

  stop(): void {
    this.#isOver = true;
  }

  /** In the end. */
  async judge(): Promise<void> {
    await this.#until(async () => {
      await this.#bringBack();
      this.#check(await this.#read(this.#client));
      await this.#auditStamps();
    });
    if (!this.#isArchived || this.#done === 0) return;
    await Promise.all(Array.from({ length: LATE_RESTORES }, () => {
      // A transfer is most likely to be open just before one ends.
      const untilMs = this.#draw.pick(this.#transferTimes) - this.#draw.below(8);
      return this.#judgeRestore("exact", { exact: true, untilMs });
    }));
  }

  async #backUp(): Promise<void> {
    const { backups } = this.#client.admin;
    await this.#until(async () => {
      const backup = await backups.start({ store: STORE, tables: [...BANK_TABLES] });
      while (!/done|failed|cancelled/.test((await backups.status(backup)).info.state)) {
        await this.#pause(300);
      }
    });
  }

  /** While faults go on: to a recent time, or to a new restore point. */
  async #restoreRecent(): Promise<void> {
    this.running++;
    if (this.#draw.chance(0.5)) {
      await this.#judgeRestore("exact", {
        exact: true,
        untilMs: Date.now() - this.#draw.below(3000),
      });
    } else {
      const point = `bank-${++this.#names}`;
      const made = await this.#client.admin.backups.restorePoint(point, STORE).catch(() => {});
      if (made !== undefined) await this.#judgeRestore("point", { point });
    }
    this.running--;
    this.#later(() => this.#restoreRecent(), 6000);
  }

  /** Reads the accounts of both tables from the archive. Their sum is right unless a restore warns that it may not be. */
  async #judgeRestore(kind: string, when: Partial<RestoreOptions>): Promise<void> {
    const { coverage } = this.#env;
    const ends = await Promise.all(BANK_TABLES.map((table) => this.#restore(table, when)));
    if (ends.some((end) => end?.info.state !== "done")) return coverage.hit(`bank.${kind}.failed`);
    if (ends.some((end) => end!.info.partialTransactions)) {
      return coverage.hit(`bank.${kind}.warned`);
    }
    const [first, second] = ends.map((end) => end!.info).sort((a, b) => a.startedAt - b.startedAt);
    if (first!.lacksSince > 0 && second!.startedAt > first!.endedAt) {
      // The first restore reported that the archive ended early, and it may have grown before the second began.
      return await this.#judgeRestore(kind, when);
    }
    const rowsOf = (name: string) =>
      ends.flatMap((end) => end!.found).filter(({ sortKey }) => fromUtf8(sortKey) === name);
    const balances = rowsOf("balance");
    const counts = rowsOf("count").map(({ value }) => numberOf(value));
    if (counts.length > 0 && (counts.length < stamps.length || new Set(counts).size > 1)) {
      this.#fail("A restore has part of a large transfer", { counts, when });
    }
    const sum = balances.reduce((all, { value }) => all + numberOf(value), 0);
    coverage.hit(`bank.${kind}.restored`);
    const infos = ends.map((end) => end!.info);
    if (kind === "exact" && infos.some(({ at }) => at < when.untilMs!)) {
      coverage.hit("bank.exact.shortened");
    }
    if (kind === "point" && infos.some(({ parts, partitionCount }) => parts < partitionCount)) {
      coverage.hit("bank.point.afterSplit");
    }
    if (sum !== ACCOUNTS * FIRST) {
      this.#fail("A restore has part of a transfer", { sum, when, infos });
    }
  }

  async #restore(table: string, when: Partial<RestoreOptions>) {
    const { restores } = this.#client.admin;
    const hashKeys = [...accounts, ...stamps].filter((one) => one.table === table).map((one) =>
      utf8(one.hashKey)
    );
    try {
      const { restore } = await restores.start({
        store: STORE,
        work: "read",
        table,
        hashKeys,
        allowInconsistent: true,
        ...when,
      });
      for (;;) {
        const status = await restores.status(restore);
        if (status?.info.state !== "working") return status;
        await this.#pause(200);
      }
    } catch (error) {
      if (!(error instanceof StoreError)) this.#env.fatal ??= error;
      return undefined;
    }
  }

  #open(): Cluster {
    const address = `bank-c${++this.#names}:1`;
    this.#addresses.push(address);
    return openProgram(this.#env, address, TIMEOUT_MS);
  }

  #later(run: () => void | Promise<void>, ms = 200, leastMs = 0): void {
    const after = Math.max(leastMs, between(this.#draw, 0, ms));
    this.#env.scheduler.after(after, "bank", undefined, () => {
      if (!this.#isOver) void run();
    });
  }

  async #serve(clerk: string, client: Cluster): Promise<void> {
    const { coverage } = this.#env;
    const from = this.#draw.pick(accounts);
    const count = 1 + this.#draw.below(3);
    const to = [...new Set(Array.from({ length: count }, () => this.#draw.pick(accounts)))]
      .filter((one) => one !== from);
    const amount = 1 + this.#draw.below(20);
    // Without a read the commit is the first that servers hear of; of a single hash key it is the only one.
    const isBlind = this.#draw.chance(0.4);
    if (isBlind && this.#draw.chance(0.5)) to.length = 0;
    const isLarge = this.#draw.chance(0.1);
    const serial = String(++this.#names);
    this.running++;
    // Some clerks vanish in the middle of a transfer.
    const vanishes = this.#draw.chance(0.1);
    let isNew = vanishes;
    const after = between(this.#draw, 0, 20);
    if (vanishes) {
      this.#env.scheduler.after(after, "bank", undefined, () => {
        coverage.hit("bank.vanished");
        void client.close();
      });
    }
    try {
      await client.transact(async (tx) => {
        if (isBlind) tx.table(from.table).incr(from.hashKey, "balance", -to.length * amount);
        else {
          const before = numberOf(await tx.table(from.table).get(from.hashKey, "balance"));
          tx.table(from.table).set(from.hashKey, "balance", String(before - to.length * amount));
        }
        tx.table(from.table).incr(from.hashKey, "moves");
        for (const { table, hashKey } of to) tx.table(table).incr(hashKey, "balance", amount);
        for (const { table, hashKey } of [from, ...to]) {
          tx.table(table).set(hashKey, clerk, serial);
        }
        if (isLarge) await stamp(tx, isBlind);
      });
      this.#done++;
      this.#transferTimes.push(Date.now());
      coverage.hit("bank.done");
      if (isLarge) {
        this.#largeDone++;
        coverage.hit("bank.large");
      }
      for (const { table, hashKey } of vanishes ? [] : [from, ...to]) {
        const seen = await client.table(table).get(hashKey, clerk);
        if (seen && fromUtf8(seen) === serial) continue;
        this.#fail("A read after a transaction does not see it", { clerk, serial, hashKey });
      }
    } catch (error) {
      if (!(error instanceof StoreError)) this.#env.fatal ??= error;
      else if (error.outcome === "unknown") {
        this.#unknown++;
        // It may still be done, after the next one.
        isNew = true;
      }
      coverage.hit(`bank.${(error as StoreError).outcome === "unknown" ? "unknown" : "notDone"}`);
    } finally {
      this.running--;
    }
    // A client that was closed leaves its name to no other.
    const next = vanishes ? this.#open() : client;
    this.#later(() => this.#serve(isNew ? `clerk ${++this.#names}` : clerk, next));
  }

  async #read(client: Cluster) {
    const rows = accounts.map((one) => ({ ...one, sortKeys: ["balance", "moves"] }));
    return await client.read(rows);
  }

  async #audit(): Promise<void> {
    this.running++;
    try {
      const [done, unknown] = [this.#done, this.#unknown];
      const found = await this.#read(this.#client);
      this.#env.coverage.hit("bank.audited");
      this.#check(found, done, unknown);
      if (this.#draw.chance(0.1)) await this.#auditStamps();
    } catch (error) {
      if (!(error instanceof StoreError)) this.#env.fatal ??= error;
    } finally {
      this.running--;
    }
    this.#later(() => this.#audit());
  }

  async #auditStamps(): Promise<void> {
    const least = this.#largeDone;
    const found = await this.#client.read(stamps.map((one) => ({ ...one, sortKeys: ["count"] })));
    const counts = new Set(found.map(([value]) => numberOf(value) || 0));
    if (counts.size > 1 || Math.min(...counts) < least) {
      this.#fail("A large transfer is partial or lost", { counts: [...counts], least });
    }
  }

  /** @param least Transfers that had been acknowledged when the read began. */
  #check(found: (Uint8Array | undefined)[][], least = this.#done, unknown = this.#unknown): void {
    const sum = (i: number) => found.reduce((all, row) => all + numberOf(row[i]), 0);
    const [balance, moves] = [sum(0), sum(1)];
    if (balance !== ACCOUNTS * FIRST) this.#fail("The sum has changed", { balance });
    if (moves < least) this.#fail("A transfer is lost", { moves, least });
    if (this.running === 0 && moves > least + unknown) {
      this.#fail("A transfer was done twice", { moves, least, unknown });
    }
  }

  #fail(text: string, details: unknown): void {
    this.#env.fatal ??= new Violation("transaction", text, details);
  }

  /** Mostly no clerk hears a server meanwhile: what was asked for is done, and must not count as not done. */
  async #split(): Promise<void> {
    const { admin } = this.#client;
    const table = this.#draw.pick(BANK_TABLES);
    const hearAgain = this.#draw.chance(0.7) ? this.#silence() : undefined;
    await admin.splitTable(table, "start", 4).then(
      () => this.#env.coverage.hit("bank.split"),
      () => {},
    );
    for (let looks = 0; hearAgain !== undefined && looks < SPLIT_LOOKS; looks++) {
      const config = await admin.tableConfig(table).catch(() => undefined);
      if (config?.partitionCount === 4) break;
      await this.#pause(100);
    }
    this.#env.scheduler.after(between(this.#draw, 0, 1500), "bank", undefined, () => hearAgain?.());
  }

  /** Servers hear the clerks, and no clerk hears a server. @returns Ends that */
  #silence(): () => void {
    const { network, watch: { machines } } = this.#env;
    const clerks = [...this.#addresses];
    const setCut = (isCut: boolean) => {
      for (const server of machines.keys()) {
        for (const clerk of clerks) network.setCut(server, clerk, isCut);
      }
    };
    setCut(true);
    return () => setCut(false);
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#env.scheduler.after(ms, "bank", undefined, () => resolve());
    });
  }

  /** A table loses its name for a while: of a transaction over both nothing is done then. */
  async #rename(): Promise<void> {
    this.running++;
    await this.#client.admin.renameTable(this.#draw.pick(BANK_TABLES), AWAY).then(
      () => this.#env.coverage.hit("bank.renamed"),
      () => {},
    );
    await this.#pause(between(this.#draw, 0, 5000));
    await this.#until(() => this.#bringBack());
    this.running--;
  }

  async #bringBack(): Promise<void> {
    const { admin } = this.#client;
    const { tables } = await admin.listTables("available");
    const missing = BANK_TABLES.find((name) => tables.every((one) => one.name !== name));
    if (missing !== undefined) await admin.renameTable(AWAY, missing);
  }

  async #until(act: () => Promise<unknown>): Promise<void> {
    for (;;) {
      try {
        await act();
        return;
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
        // It was made, and the answer was lost.
        if (/exists|did not hold/.test(error.detail)) return;
        await this.#pause(300);
      }
    }
  }
}
