// The header If-Match: a change is made only if its table is still as the caller has seen it. Invariant: a request that was held up,
// or that a proxy repeats, changes neither another table of the name nor one that was changed since. docs/reference/admin-api.md,
// "Idempotency".

import { Err } from "../../../src/base/errors.ts";
import { type TableId, tableOf } from "../../../src/base/ids.ts";
import type { MetaCore } from "../../../src/meta/meta.ts";
import { RecallTable } from "../../../src/schema/messages/meta_rpc.ts";
import { type AnyRpc, partitionsOf } from "../../../src/schema/messages/rpc.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import { UsageProblem } from "../../shell/words.ts";
import type { TaskError } from "../../api/responses.ts";

type Reigning = Pick<MetaCore, "reign">;

/** The header ETag: number and revision of a table. */
export function tagOf({ tableId, revision }: TableInfo): string {
  return `"${tableId}.${revision}"`;
}

/** See the file comment. One for each operation. */
export class IfMatch {
  readonly #tableId: TableId;
  readonly #tag: string;
  /** The operation has changed the table itself: from then on only the number counts. */
  #hasChanged = false;
  /** Why the operation was refused; "" = it was not. */
  problem = "";

  /** @throws {UsageProblem} */
  constructor(header: string) {
    const id = /^"(\d{1,10})\.\d{1,16}"$/.exec(header.trim())?.[1];
    if (id === undefined) {
      throw new UsageProblem(`If-Match is ${header}, expected a table's ETag, such as "7.12"`);
    }
    this.#tableId = Number(id);
    this.#tag = header.trim();
  }

  /** The same for the caller. */
  get error(): TaskError {
    const outcome = this.#hasChanged ? "unknown" : "not done";
    return { code: "CHANGED", outcome, message: this.problem };
  }

  /** Why a request is not passed on; `undefined` = it is. */
  refusal({ reign }: Reigning, rpc: AnyRpc, request: unknown) {
    const isChange = rpc.audited && rpc.changes?.(request) !== false;
    const name = rpc.changedTable?.(request);
    const named = name === undefined ? undefined : reign?.cluster.byName(name)?.info.tableId;
    const ids = name !== undefined
      ? [named]
      : rpc === RecallTable
      ? [(request as { readonly tableId: TableId }).tableId]
      : partitionsOf(rpc, request).map(tableOf);
    if (ids.length === 0 && !isChange) return undefined;
    const info = reign?.cluster.tables.get(this.#tableId)?.info;
    const isSame = info !== undefined && (this.#hasChanged || tagOf(info) === this.#tag);
    if (ids.length === 0) {
      this.problem = "If-Match applies only to operations that change one " +
        "table";
    } else if (!isSame || ids.some((id) => id !== this.#tableId)) {
      this.problem = `The table's ETag is no longer ${this.#tag}: read the table again`;
    } else return undefined;
    return { error: Err.INVALID_ARGUMENT, detail: this.problem };
  }

  /** A request that was passed on has ended. */
  ended(rpc: AnyRpc, isDone: boolean): void {
    this.#hasChanged ||= isDone && (rpc.changedTable !== undefined || rpc === RecallTable);
  }
}
