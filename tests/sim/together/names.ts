// Which table had which name when, as meta's leader showed it: what users mean by a name is the table that has it.

import type { TableId } from "../../../src/base/ids.ts";
import type { MetaCore } from "../../../src/meta/meta.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import { Violation } from "../env.ts";

/** The variable that gives an end to rows without one. */
export const DEFAULT_TTL = "default_ttl";

/** A program waits so long for meta before it uses the routes that it knows, and a question to a dead leader lasts so long, ms. */
const SILENCE_MS = 300;
const QUESTION_MS = 2500;

interface Spell {
  readonly table: TableId;
  readonly name: string;
  readonly from: number;
  until: number;
  /** When it could be used; `Infinity` = it is being made. */
  readyAt: number;
}

/** See the file comment. */
export class NameBook {
  readonly #spells: Spell[] = [];
  readonly #seen = new Map<TableId, TableInfo>();
  readonly #open = new Map<TableId, Spell>();
  /** Since when rows of a table may have got an end that nothing but the table gave them. */
  readonly #limited = new Map<TableId, number>();
  /** When no meta server led. */
  readonly #silences: { readonly from: number; readonly until: number }[] = [];
  #heardAt = 0;

  /** A meta server leads now. */
  noteLeader(now: number): void {
    if (now > this.#heardAt + SILENCE_MS) this.#silences.push({ from: this.#heardAt, until: now });
    this.#heardAt = now;
  }

  /** Looks at the tables of now. @returns Whether anything has changed */
  look(now: number, { reign }: MetaCore): boolean {
    if (reign?.started !== true) return false;
    let hasChanged = false;
    for (const [id, open] of this.#open) {
      // Its maker lost the lead before the table was stored.
      if (reign.cluster.tables.has(id)) continue;
      open.until = now;
      this.#open.delete(id);
      hasChanged = true;
    }
    for (const [id, { info }] of reign.cluster.tables) {
      if (this.#seen.get(id) === info) continue;
      this.#seen.set(id, info);
      if (info.envs.has(DEFAULT_TTL) && !this.#limited.has(id)) this.#limited.set(id, now);
      const name = info.status === "available" || info.status === "creating" ? info.name : "";
      const open = this.#open.get(id);
      const readyAt = info.status === "available" ? now : Infinity;
      if (open !== undefined) open.readyAt = Math.min(open.readyAt, readyAt);
      if (open?.name === name) continue;
      hasChanged = true;
      if (open !== undefined) open.until = now;
      this.#open.delete(id);
      if (name === "") continue;
      const spell = { table: id, name, from: now, until: Infinity, readyAt };
      this.#spells.push(spell);
      this.#open.set(id, spell);
    }
    if (hasChanged && this.now.size < this.#open.size) {
      throw new Violation("name", "Two tables have one name", [...this.#open.values()]);
    }
    return hasChanged;
  }

  /** Tables that had a name at some moment; where it was free meanwhile, also who had it before. */
  owners(name: string, from: number, to: number): Set<TableId> {
    const own = this.#spells.filter((spell) => spell.name === name && spell.from <= to)
      .sort((a, b) => a.from - b.from);
    const during = own.filter(({ until }) => until >= from);
    const before = own.findLast(({ until }) => until < from);
    const isFree = (during[0]?.from ?? Infinity) > from;
    return new Set(
      [...during, ...(isFree && before !== undefined ? [before] : [])].map((one) => one.table),
    );
  }

  /**
   * Tables that a program may mean by a name: while meta is silent, any that had it before.
   *
   * @param isGuess Meta was silent for this program.
   */
  meant(name: string, from: number, to: number, isGuess = false): Set<TableId> {
    const found = this.owners(name, from, to);
    const isSilent = this.#silences.some((one) =>
      one.from <= to && from <= one.until + QUESTION_MS
    );
    if (!isSilent && !isGuess) return found;
    const before = this.#spells.filter((spell) => spell.name === name && spell.until < from);
    return new Set([...found, ...before.map(({ table }) => table)]);
  }

  /** Whether a table was being made about then that was to have the name: the one that had it before may be meant. */
  isBeingMade(name: string, from: number, to: number): boolean {
    return this.#spells.some((one) =>
      one.name === name && one.from <= to && from < Math.min(one.readyAt, one.until)
    );
  }

  /** The table that had a name at a moment. */
  at(name: string, moment: number): TableId | undefined {
    return this.#spells.find((one) => one.name === name && one.from <= moment && moment < one.until)
      ?.table;
  }

  /** The table that had a name last. An earlier one may never have been stored, and another table has its number. */
  named(name: string): TableId | undefined {
    return this.#spells.findLast((one) => one.name === name)?.table;
  }

  /** From this moment on a table may have given an end to rows that were written without one; `Infinity` = never. */
  limitedSince(table: TableId): number {
    return this.#limited.get(table) ?? Infinity;
  }

  /** Names of now, with their tables. */
  get now(): ReadonlyMap<string, TableId> {
    return new Map([...this.#open.values()].map(({ name, table }) => [name, table]));
  }

  /** When a name changed hands last. */
  changedAt(name: string): number {
    const times = this.#spells.filter((one) => one.name === name)
      .flatMap(({ from, until }) => until === Infinity ? [from] : [from, until]);
    return Math.max(-Infinity, ...times);
  }
}
