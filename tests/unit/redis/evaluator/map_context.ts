// A partition's rows as a plain sorted list, for evaluators: what they push is there at once, or not at all.

import { compareBytes, fromHex, toHex } from "../../../../src/base/bytes.ts";
import { Prng } from "../../../../src/base/prng.ts";
import { EPOCH_2016_SECONDS } from "../../../../src/schema/value_format.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { memoryOf } from "../../../../src/redis/evaluator/view/evaluation_memory.ts";
import type { CommandCall } from "../../../../src/redis/evaluator/values/arguments.ts";
import {
  ATOMIC,
  type CommandContext,
  type KeyView,
  type StructureRules,
} from "../../../../src/redis/evaluator/view/context.ts";
import type { Row, StoredRow } from "../../../../src/redis/evaluator/formats/rows.ts";
import { evaluate } from "../../../../src/redis/evaluator/commands/command_table.ts";
import type { Reply } from "../../../../src/redis/evaluator/values/reply.ts";

/** Rows by the hexadecimal text of their sort keys, which sorts as the bytes do. */
type Rows = Map<string, StoredRow>;

/** See the file comment. */
export class MapContext implements CommandContext {
  rules: StructureRules = {
    hasCollections: true,
    hasPlainExpiry: false,
    isSlotted: false,
    defaultTtlSeconds: 0,
  };
  mode = ATOMIC;
  memory = memoryOf(threadMemory);
  isWhole = false;
  mayPublish = true;
  nowMs = 1_800_000_000_000;
  /** By the hexadecimal text of the hash key. */
  rows = new Map<string, Rows>();
  #generations = 0n;
  readonly #prng = new Prng(7);

  view(hashKey: Uint8Array): KeyView {
    const name = toHex(hashKey);
    const rows = () => this.rows.get(name) ?? new Map<string, StoredRow>();
    const nowSeconds = Math.floor(this.nowMs / 1000) - EPOCH_2016_SECONDS;
    return {
      get: (sortKey) => {
        const row = rows().get(toHex(sortKey));
        return row === undefined || (row.expireTs !== 0 && row.expireTs <= nowSeconds)
          ? undefined
          : row;
      },
      range: (from, to, reverse, count) => {
        const all = [...rows()].map(([key, { value }]): Row => ({ sortKey: fromHex(key)!, value }))
          .filter(({ sortKey }) =>
            compareBytes(sortKey, from) >= 0 && compareBytes(sortKey, to) < 0
          )
          .sort((a, b) => compareBytes(a.sortKey, b.sortKey));
        return (reverse ? all.reverse() : all).slice(0, count);
      },
      put: (sortKey, value, expireTs) => {
        this.rows.set(name, new Map(rows()).set(toHex(sortKey), { value, expireTs }));
      },
      remove: (sortKey) => {
        const left = new Map(rows());
        left.delete(toHex(sortKey));
        this.rows.set(name, left);
      },
    };
  }

  nextGeneration(): bigint {
    return ++this.#generations;
  }

  chance(): number {
    return this.#prng.float();
  }

  database(): undefined {
    return undefined;
  }

  writtenKeys(): [] {
    return [];
  }

  lacksRows(): boolean {
    return false;
  }

  pay(_steps: number): void {}

  run(call: CommandCall): Reply {
    return this.attempt(() => evaluate(this, call));
  }

  get limits() {
    return this.memory.limits;
  }

  hasTime() {
    return false;
  }

  attempt(work: () => Reply): Reply {
    const before = new Map(this.rows);
    const reply = work();
    if (reply.kind === "error" && reply.isDone !== true) this.rows = before;
    return reply;
  }
}
