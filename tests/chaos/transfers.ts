// Transactions over accounts and lists in several tables, and what their clients remember. Each transfer notes itself in a journal, from
// which every balance can be counted again. An operation of which the store said that nothing was done is remembered so. Page: README.md.

import { fromUtf8 } from "../../src/base/bytes.ts";
import type { Prng } from "../../src/base/prng.ts";
import type { Cluster } from "../../src/client/mod.ts";
import { findAnomaly, type ListTransaction } from "../sim/serializability.ts";
import { ACCOUNT_TABLES, TABLE } from "./cluster.ts";

const ACCOUNTS = 16;
const FIRST = 1000;
const CLERKS = 3;
const WRITERS = 3;
const LISTS = 4;
/** Then the list is left alone and a new one begins. */
const LIST_MAX = 100;
const SORT = "s";
const BALANCE = "balance";
const MOVES = "moves";
/** At the end, when nothing is harmed any more. */
const LAST = { timeoutMs: 30_000 };

const accounts = Array.from({ length: ACCOUNTS }, (_, i) => {
  return { table: ACCOUNT_TABLES[i % ACCOUNT_TABLES.length]!, hashKey: `account ${i}` };
});

type Outcome = ListTransaction["outcome"];

/** Runs one operation and counts its outcome. */
type Attempt = <T>(
  work: () => Promise<T>,
) => Promise<{ outcome: "ok"; value: T } | { outcome: Exclude<Outcome, "ok"> }>;

const textOf = (value: Uint8Array | undefined): string =>
  value === undefined ? "" : fromUtf8(value);
const numberOf = (value: Uint8Array | undefined): number => Number(textOf(value));
const elementsOf = (text: string): string[] => text === "" ? [] : text.split(" ");

/** The sum of all balances in every snapshot. */
export const TOTAL_BALANCE = ACCOUNTS * FIRST;

/** The balance and the number of transfers of each account, in the tables whose names end in `suffix`. */
export async function balancesIn(
  cluster: Cluster,
  suffix: string,
  options?: { readonly timeoutMs: number },
): Promise<[number, number][]> {
  const rows = accounts.map(({ table, hashKey }) => ({
    table: table + suffix,
    hashKey,
    sortKeys: [BALANCE, MOVES],
  }));
  const found = await cluster.read(rows, options);
  return found.map(([balance, moves]) => [numberOf(balance), numberOf(moves)]);
}

/** See the file comment. */
export class Transfers {
  readonly #cluster: Cluster;
  readonly #chance: Prng;
  readonly #attempt: Attempt;
  readonly #violations: string[];
  /** By their names in the journal. */
  readonly #outcomes = new Map<string, Outcome>();
  readonly #lists: string[] = Array.from({ length: LISTS }, (_, i) => `list ${i} 0`);
  readonly #history: ListTransaction[] = [];
  #done = 0;
  #audits = 0;

  /** @param violations Takes what is wrong. */
  constructor(cluster: Cluster, chance: Prng, attempt: Attempt, violations: string[]) {
    this.#cluster = cluster;
    this.#chance = chance;
    this.#attempt = attempt;
    this.#violations = violations;
  }

  /** Opens the accounts. */
  async open(): Promise<void> {
    const changes = [{ put: BALANCE, value: String(FIRST) }, { put: MOVES, value: "0" }];
    await this.#cluster.write(accounts.map((one) => ({ ...one, changes })), LAST);
  }

  /** What its clients do, one step at a time. */
  loops(): (() => Promise<void>)[] {
    const clerks = Array.from({ length: CLERKS }, (_, i) => this.#clerk(i));
    const writers = Array.from({ length: WRITERS }, (_, i) => this.#writer(i));
    return [...clerks, () => this.#audit(), ...writers, () => this.#reader()];
  }

  #clerk(clerk: number): () => Promise<void> {
    let count = 0;
    return async () => {
      const from = this.#chance.below(ACCOUNTS);
      const to = (from + 1 + this.#chance.below(ACCOUNTS - 1)) % ACCOUNTS;
      const amount = 1 + this.#chance.below(10);
      const id = String(++count);
      const { outcome } = await this.#attempt(() =>
        this.#cluster.transact(async (tx) => {
          const [one, other] = [accounts[from]!, accounts[to]!];
          const before = numberOf(await tx.table(one.table).get(one.hashKey, BALANCE));
          tx.table(one.table).set(one.hashKey, BALANCE, String(before - amount));
          tx.table(one.table).incr(one.hashKey, MOVES);
          tx.table(other.table).incr(other.hashKey, BALANCE, amount);
          tx.table(TABLE).set(journalOf(clerk), id, [from, to, amount].join(" "));
        })
      );
      this.#outcomes.set(`${clerk} ${id}`, outcome);
      if (outcome === "ok") this.#done++;
    };
  }

  /** The sum never changes, and no acknowledged transfer is missing. */
  async #audit(): Promise<void> {
    const least = this.#done;
    const answer = await this.#attempt(() => this.#balances());
    if (answer.outcome === "ok") this.#check(answer.value, least);
  }

  #balances(options?: { readonly timeoutMs: number }): Promise<[number, number][]> {
    return balancesIn(this.#cluster, "", options);
  }

  #check(found: readonly (readonly [number, number])[], least: number): void {
    this.#audits++;
    const balance = found.reduce((sum, [one]) => sum + one, 0);
    const moves = found.reduce((sum, [, one]) => sum + one, 0);
    if (balance === ACCOUNTS * FIRST && moves >= least) return;
    this.#violations.push(
      `V7: the accounts have ${balance} together, expected ${
        ACCOUNTS * FIRST
      }, after ${moves} transfers ` +
        `of which ${least} had been acknowledged: ${JSON.stringify(found)}`,
    );
  }

  #writer(writer: number): () => Promise<void> {
    let count = 0;
    return async () => {
      const first = this.#chance.below(LISTS);
      const lists = [first, (first + 1 + this.#chance.below(LISTS - 1)) % LISTS]
        .map((i) => this.#lists[i]!);
      // One list is only read, half of the time: that is where skews come from.
      const isSkew = this.#chance.chance(0.5);
      const element = `${writer}.${++count}`;
      let reads = new Map<string, string[]>();
      const appends = new Map((isSkew ? lists.slice(1) : lists).map((name) => [name, element]));
      await this.#record(
        writer,
        () =>
          this.#cluster.transact(async (tx) => {
            reads = new Map();
            for (const name of lists) {
              const table = tx.table(tableOf(name));
              const before = textOf(await table.get(name, SORT));
              reads.set(name, elementsOf(before));
              if (appends.has(name)) table.set(name, SORT, `${before} ${element}`.trim());
            }
            return reads;
          }),
        () => reads,
        appends,
      );
      for (const [name, { length }] of reads) if (length >= LIST_MAX) this.#leave(name);
    };
  }

  #leave(name: string): void {
    const [, slot, generation] = name.split(" ");
    if (this.#lists[Number(slot)] !== name) return;
    this.#lists[Number(slot)] = `list ${slot} ${Number(generation) + 1}`;
  }

  /** Reads all lists as of one moment, or one of them. */
  async #reader(): Promise<void> {
    const isOne = this.#chance.chance(0.5);
    const names = isOne ? [this.#lists[this.#chance.below(LISTS)]!] : [...this.#lists];
    await this.#read(names, isOne);
  }

  async #read(names: readonly string[], isOne: boolean, options?: { timeoutMs: number }) {
    const reads = new Map<string, string[]>();
    await this.#record("reader", async () => {
      const values = isOne
        ? [[await this.#cluster.table(tableOf(names[0]!)).get(names[0]!, SORT, options)]]
        : await this.#cluster.read(
          names.map((name) => ({ table: tableOf(name), hashKey: name, sortKeys: [SORT] })),
          options,
        );
      names.forEach((name, i) => reads.set(name, elementsOf(textOf(values[i]![0]))));
    }, () => reads);
  }

  async #record(
    client: string | number,
    work: () => Promise<unknown>,
    reads: () => ReadonlyMap<string, readonly string[]>,
    appends: ReadonlyMap<string, string> = new Map(),
  ): Promise<void> {
    const invoke = performance.now();
    const { outcome } = await this.#attempt(work);
    const end = performance.now();
    this.#history.push({ client, invoke, return: end, outcome, reads: reads(), appends });
  }

  /** V7 and V8, at the end. */
  async judge(summary: string[]): Promise<void> {
    const found = await this.#balances(LAST);
    this.#check(found, this.#done);
    const counted = accounts.map((): [number, number] => [FIRST, 0]);
    let noted = 0;
    for (let clerk = 0; clerk < CLERKS; clerk++) {
      const ids = new Set<string>();
      for await (const row of this.#cluster.table(TABLE).scan(journalOf(clerk))) {
        const [from, to, amount] = fromUtf8(row.value).split(" ").map(Number);
        counted[from!]![0] -= amount!;
        counted[from!]![1]++;
        counted[to!]![0] += amount!;
        ids.add(`${clerk} ${fromUtf8(row.sortKey)}`);
      }
      noted += ids.size;
      for (const [id, outcome] of this.#outcomes) {
        if (!id.startsWith(`${clerk} `) || outcome === "unknown") continue;
        if (ids.has(id) === (outcome === "ok")) continue;
        this.#violations.push(
          `V7: transfer ${id} was "${outcome}", and the journal ${
            ids.has(id) ? "has" : "lacks"
          } it`,
        );
      }
    }
    if (JSON.stringify(counted) !== JSON.stringify(found)) {
      this.#violations.push(
        `V7: accounts (balance, transfers) are ${JSON.stringify(found)}, and by the journal ` +
          JSON.stringify(counted),
      );
    }
    summary.push(`V7 transfers: ${this.#done} acknowledged, ${noted} done, ${this.#audits} audits`);
    await this.#read(
      [...new Set(this.#history.flatMap(({ reads }) => [...reads.keys()]))],
      false,
      LAST,
    );
    const anomaly = findAnomaly(this.#history);
    if (anomaly !== undefined) this.#violations.push(`V8: ${anomaly}`);
    summary.push(`V8 lists: ${this.#history.length} transactions`);
  }
}

function journalOf(clerk: number): string {
  return `journal ${clerk}`;
}

/** Lists of one transaction are in different tables, or not. */
function tableOf(list: string): string {
  return ACCOUNT_TABLES[Number(list.split(" ")[1]) % ACCOUNT_TABLES.length]!;
}
