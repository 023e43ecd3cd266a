// The tables of one cross-partition Redis transaction. Its commands are evaluated in one context, in which a hash key of any table
// but the first has an alias.

import { concatBytes } from "../../base/bytes.ts";
import type { CommandCall } from "../../redis/evaluator/values/arguments.ts";
import { orRefusal, type Reply } from "../../redis/evaluator/values/reply.ts";
import {
  type CommandContext,
  deriveContext,
  type StructureRules,
} from "../../redis/evaluator/view/context.ts";
import { TooManyRows } from "../../redis/evaluator/values/limits.ts";
import { evaluate, keysOfCall } from "../../redis/evaluator/commands/command_table.ts";
import type { FetchedRows } from "../../redis/evaluator/evaluation/fetched_rows.ts";
import { contextIn } from "../../redis/evaluator/view/database_context.ts";
import { hashKeyFor } from "../../redis/evaluator/formats/heads.ts";
import { type KeyTransfer, transferKey } from "../../redis/evaluator/commands/keys.ts";
import type { TableState } from "../calls/call.ts";
import type { TableKey } from "../transactions/steps.ts";
import type { WatchedKey } from "./structures.ts";
import type { KeyPlacement } from "../../schema/redis_colocation.ts";
import { NEEDS_PAGING, withRowBudget } from "../../redis/evaluator/view/row_budget.ts";

/** A command of a transaction. Without `table`, it uses the first table. */
export interface TableCall<T = TableState> extends CommandCall {
  readonly table?: T | undefined;
  /** MOVE, or COPY to another database, which is done instead of the command. */
  readonly transfer?: KeyTransfer & { readonly table: T } | undefined;
  /** Gets each hash key of its table that the transaction uses, and may return a further argument for the command. */
  readonly adds?: ((hashKey: Uint8Array) => Uint8Array | undefined) | undefined;
  /** The other databases that a script may select. `database` is the number within the table. */
  readonly databases?:
    | readonly { readonly number: number; readonly table: T; readonly database: number }[]
    | undefined;
}

/** A watched key. Without `table`, it is in the first table. */
export interface TableWatch<T = TableState> extends WatchedKey {
  readonly table?: T | undefined;
}

/** The start of an alias, which the table's number follows. No hash key of a Redis key starts like this. */
const ALIAS = Uint8Array.of(0xff, 0x01);
const ALIAS_BYTES = ALIAS.length + 2;

/** See the file comment. */
export class TableSet {
  private constructor(
    readonly all: readonly TableState[],
    private readonly placements: readonly KeyPlacement[],
  ) {}

  /** @param deadline Monotonic ms. @throws {StoreError} */
  static async load(
    first: TableState,
    users: readonly Pick<TableCall, "table" | "transfer" | "databases">[],
    deadline: number,
  ): Promise<TableSet> {
    const all = new Set([first]);
    for (const { table = first, transfer, databases } of users) {
      all.add(table).add(transfer?.table ?? first);
      databases?.forEach((other) => all.add(other.table));
    }
    const maps = await Promise.all([...all].map((table) => table.resolver.load(deadline)));
    return new TableSet([...all], maps);
  }

  #alias(index: number, hashKey: Uint8Array): Uint8Array {
    return index === 0 ? hashKey : concatBytes([ALIAS, Uint8Array.of(index >> 8, index), hashKey]);
  }

  /** The hash key or alias of a Redis key. */
  idOf(key: Uint8Array, table: TableState = this.all[0]!): Uint8Array {
    const index = this.all.indexOf(table);
    return this.#alias(index, hashKeyFor(key, this.placements[index]));
  }

  /** The same for all keys that a call names. */
  idsOf(call: TableCall): Uint8Array[] {
    const { table, transfer } = call;
    if (transfer === undefined) return keysOfCall(call).map((key) => this.idOf(key, table));
    return [this.idOf(transfer.from, table), this.idOf(transfer.to, transfer.table)];
  }

  /** The reverse of {@link idOf}. */
  placeOf(id: Uint8Array): TableKey {
    if (id[0] !== ALIAS[0] || id[1] !== ALIAS[1]) return { table: this.all[0]!, hashKey: id };
    return { table: this.all[id[2]! << 8 | id[3]!]!, hashKey: id.subarray(ALIAS_BYTES) };
  }

  /** A call with the arguments that it adds for the keys which are in use so far. */
  completed(call: TableCall, rows: FetchedRows): TableCall {
    const { adds, table = this.all[0]! } = call;
    if (adds === undefined) return call;
    const more = rows.keys.flatMap((key) => {
      const place = this.placeOf(key.hashKey);
      const arg = place.table === table ? adds(place.hashKey) : undefined;
      return arg === undefined ? [] : [arg];
    });
    return { ...call, args: [...call.args, ...more] };
  }

  /** Evaluates a call in its table. @param context The context of the first table */
  evaluate(
    context: CommandContext,
    call: TableCall,
    rulesOf: (table: TableState) => StructureRules,
  ): Reply {
    const contextOf = (table = this.all[0]!): CommandContext => {
      const index = this.all.indexOf(table);
      if (this.all.length === 1) return context;
      return deriveContext(context, {
        rules: rulesOf(table),
        view: (hashKey) => context.view(this.#alias(index, hashKey)),
        writtenKeys: () =>
          context.writtenKeys()
            .map(({ hashKey, existed }) => ({ ...this.placeOf(hashKey), existed }))
            .filter((key) => key.table === table),
      });
    };
    const { table, transfer, databases } = call;
    if (databases !== undefined) {
      const database = (number: number): CommandContext | undefined => {
        const place = databases.find((one) => one.number === number);
        return place && contextIn(place.database, contextOf(place.table));
      };
      return evaluate(deriveContext(contextOf(table), { database }), call);
    }
    if (transfer === undefined) return evaluate(contextOf(table), call);
    const [here, there] = [contextOf(table), contextOf(transfer.table)];
    const { rowsMax } = call;
    return orRefusal(() => {
      try {
        return transferKey(
          rowsMax === undefined ? here : withRowBudget(here, rowsMax),
          there,
          transfer,
        );
      } catch (error) {
        if (error instanceof TooManyRows && rowsMax !== undefined) return NEEDS_PAGING;
        throw error;
      }
    });
  }
}
