// What is counted over all partitions of a table, kept until something changes in it: a look at 100,000 partitions takes 5 to
// 20 ms.

import type { TableState } from "./cluster_state.ts";
import type { Reign } from "./meta_state.ts";

/** See the file comment. `count` looks at configurations, at what is stored of the table, and at which servers are alive or report obstacles. */
export class TableCounts<T> {
  readonly #count: (reign: Reign, table: TableState) => T;
  readonly #kept = new WeakMap<TableState, { readonly asOf: string; readonly value: T }>();

  constructor(count: (reign: Reign, table: TableState) => T) {
    this.#count = count;
  }

  /** Whether nothing has changed since it was counted. */
  has(reign: Reign, table: TableState): boolean {
    return this.#kept.get(table)?.asOf === versionOf(reign, table);
  }

  get(reign: Reign, table: TableState): T {
    const asOf = versionOf(reign, table);
    const kept = this.#kept.get(table);
    if (kept?.asOf === asOf) return kept.value;
    const value = this.#count(reign, table);
    this.#kept.set(table, { asOf, value });
    return value;
  }
}

function versionOf({ detector }: Reign, { changedAt, version }: TableState): string {
  return `${changedAt} ${version} ${detector.verdicts} ${detector.obstacleChanges}`;
}
