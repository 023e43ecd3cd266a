// Detects a read that would return nulls because the stored names are not those of the schema. One column that is found shows that
// the others may only be sparse. docs/develop/spark.md, "Values that do not fit".

import { fromUtf8 } from "../../../src/base/bytes.ts";
import { jsonObject, Mismatch, parseExactJson } from "./column_types.ts";

const NAMES_SHOWN_MAX = 5;
const NAME_CHARACTERS_MAX = 60;

/** Compares the data columns with the sort keys, hash fields or JSON fields of some records. */
export class NameCheck {
  readonly #columns: ReadonlySet<string>;
  readonly #byLowerCase: ReadonlyMap<string, string>;
  readonly #found = new Set<string>();
  readonly #others = new Set<string>();
  /** The stored name that differs from a column only in case. */
  readonly #variants = new Map<string, string>();
  #layout: "json" | "value" | undefined;

  /** @param keyColumn A record that has only nulls is stored under this name. */
  constructor(columns: readonly string[], readonly keyColumn: string | undefined) {
    this.#columns = new Set(columns);
    this.#byLowerCase = new Map(columns.map((name) => [name.toLowerCase(), name]));
  }

  /** Whether every column has been found, so that further names do not matter. */
  get isComplete(): boolean {
    return this.#found.size === this.#columns.size;
  }

  addName(name: string): void {
    if (this.#columns.has(name)) return void this.#found.add(name);
    if (name === this.keyColumn) return;
    const column = this.#byLowerCase.get(name.toLowerCase());
    if (column !== undefined) this.#variants.set(column, name);
    if (this.#others.size < NAMES_SHOWN_MAX) this.#others.add(name.slice(0, NAME_CHARACTERS_MAX));
  }

  /** Adds a cell of the layout "columns". A row without a sort key suggests another layout. */
  addCell(name: Uint8Array, value: Uint8Array | undefined): void {
    this.addName(fromUtf8(name));
    if (name.length > 0 || value === undefined || this.#layout === "json") return;
    this.#layout = "value";
    try {
      const fields = Object.keys(jsonObject(parseExactJson(value)));
      if (fields.some((field) => this.#byLowerCase.has(field.toLowerCase()))) this.#layout = "json";
    } catch (error) {
      if (!(error instanceof Mismatch)) throw error;
    }
  }

  /** Why columns are null, if the schema seems to be the cause. */
  get problem(): string | undefined {
    const variant = [...this.#variants].find(([column]) => !this.#found.has(column));
    if (variant !== undefined) {
      return `Column "${variant[0]}" is stored as "${variant[1]}", and names are ` +
        "case-sensitive: change the schema";
    }
    if (this.isComplete || this.#found.size > 0 || this.#others.size === 0) return undefined;
    const names = [...this.#others].map((name) => JSON.stringify(name)).join(", ");
    const advice = this.#layout === undefined
      ? `names such as ${names}: check the schema and the options "layout" and "key_prefix"`
      : `a value without a sort key: set layout="${this.#layout}"`;
    return `No stored name fits the schema. The first records of a partition have ${advice}`;
  }
}
