// Collects what a command writes while it is evaluated over a snapshot: member rows of new generations, which leave in batches, and
// heads, which wait for the commit. docs/internals/redis-large-writes.md, "Drafts".

import { latin } from "../../../base/bytes.ts";
import { RowBlock } from "../../../schema/codec/row_block.ts";
import { type CommandContext, deriveContext, type KeyView } from "../view/context.ts";
import type { Row, StoredRow } from "../formats/rows.ts";
import { generationOf, keyFrom } from "../formats/heads.ts";
import { storedHead } from "../formats/head_row.ts";
import { largeWriteId } from "../formats/leases.ts";
import { markOf } from "../formats/marks.ts";
import { assert } from "../../../base/assert.ts";

const BATCH_BYTES = 256 * 1024;
/** Counted for each row besides its bytes, which bounds the rows of a batch. */
const ROW_OVERHEAD_BYTES = 64;

/** One key of the command. */
export class DraftKey {
  /** Whether the command depends on its old value. */
  isSource = false;
  /** Whether that value can change without a change of its head. */
  hasGroups = false;
  /** The new head; `null` if the key is removed, and `undefined` if it is unchanged. */
  head: StoredRow | null | undefined;
  /** The number of batches that have been taken. */
  batches = 0;
  /** Whether the command checks for repeated members. It sees only the current batch, so the server checks the others. */
  looksUpMembers = false;
  #rows: Row[] = [];
  #bytes = 0;
  /** The values of {@link #rows}, once one has been looked up. */
  #values: Map<string, Uint8Array> | undefined;

  constructor(readonly name: Uint8Array, readonly id: bigint) {}

  /** The key as the command sees it. @param old Its rows in the snapshot. */
  viewOver(old: KeyView): KeyView {
    return {
      get: (sortKey) => {
        if (sortKey.length > 0) return this.#isNew(sortKey) ? this.#get(sortKey) : old.get(sortKey);
        if (this.head !== undefined) return this.head ?? undefined;
        const row = old.get(sortKey);
        const head = row && storedHead(row);
        this.isSource = true;
        this.hasGroups = head?.type === "stream" && head.groups.length > 0;
        // Holds are checked by the commit.
        const mark = row && markOf(row.value);
        return mark?.edit.length === 0 ? { ...row!, value: mark.plain } : row;
      },
      range: (from, ...rest) => this.#isNew(from) ? [] : old.range(from, ...rest),
      put: (sortKey, value, expireTs) => {
        if (sortKey.length === 0) return void (this.head = { value, expireTs });
        assert(
          this.#isNew(sortKey),
          "A draft writes a row that clients could see before its commit",
        );
        this.#bytes += this.#cost(this.#rows[this.#rows.length] = { sortKey, value });
        this.#values?.set(latin(sortKey), value);
      },
      remove: (sortKey) => {
        assert(sortKey.length === 0, "A draft cannot remove members");
        this.head = null;
      },
    };
  }

  #isNew(sortKey: Uint8Array): boolean {
    return largeWriteId(generationOf(sortKey) ?? 0n) === this.id;
  }

  #get(sortKey: Uint8Array): StoredRow | undefined {
    this.looksUpMembers = true;
    this.#values ??= new Map(this.#rows.map((row) => [latin(row.sortKey), row.value]));
    const value = this.#values.get(latin(sortKey));
    return value && { value, expireTs: 0 };
  }

  #cost({ sortKey, value }: Row): number {
    return this.name.length + sortKey.length + value.length + ROW_OVERHEAD_BYTES;
  }

  /** The next encoded batch; `undefined` if none is full, or after the last one. */
  takeBatch(isComplete: boolean): Uint8Array | undefined {
    if (this.#bytes < (isComplete ? 1 : BATCH_BYTES)) return undefined;
    const block = new RowBlock();
    for (const left = Math.max(0, this.#bytes - BATCH_BYTES); this.#bytes > left;) {
      const row = this.#rows[block.count]!;
      block.add(row.sortKey, row.value);
      this.#bytes -= this.#cost(row);
    }
    this.#rows = this.#rows.slice(block.count);
    this.#values = undefined;
    this.batches++;
    return block.bytes();
  }
}

/** A context whose writes go to `keys`, which belong to one draft. The commit records the keyspace events. */
export function draftContext(snapshot: CommandContext, keys: readonly DraftKey[]): CommandContext {
  const byName = new Map(keys.map((key) => [latin(key.name), key]));
  let generation = keys[0]!.id;
  return deriveContext(snapshot, {
    rules: { ...snapshot.rules, keyspaceEvents: "" },
    nextGeneration: () => generation++,
    view(hashKey) {
      const old = snapshot.view(hashKey);
      return byName.get(latin(keyFrom(hashKey)))?.viewOver(old) ?? old;
    },
  });
}
