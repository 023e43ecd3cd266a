// One Redis key, assembled from its rows. docs/internals/redis-gateway.md, "Row tools".

import { RowBlock } from "../../../schema/codec/row_block.ts";
import type { Row, StoredRow } from "../formats/rows.ts";
import {
  generationOf,
  hasExpired,
  type Head,
  isMemberOf,
  isPlainString,
  isRankRow,
  withoutRankIndex,
} from "../formats/heads.ts";
import { Audit, declaredSize } from "./audit.ts";
import { hasExpiryConflict, headRow, storedHead, visibleHead } from "../formats/head_row.ts";
import { hashKeyIn, headName, type KeyName } from "./names.ts";
import { equalBytes } from "../../../base/bytes.ts";
import type { RedisLayout } from "../../../schema/redis_layout.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import { assemble, segmentOf } from "../formats/chunks.ts";
import { RankAudit } from "./rank_audit.ts";
import { slotOfHashKey } from "../../../schema/key_format.ts";

/** A row of a known hash key. */
export type KeyRow = Row & StoredRow;

/** A row of a table or a file. */
export type FullRow = KeyRow & { readonly hashKey: Uint8Array };

const BLOCK_ROWS = 1024;

/** Rows in the order in which they were added. They are packed, because the objects for a row take about 250 bytes of heap. */
export class RowBuffer implements Iterable<KeyRow> {
  length = 0;
  /** The size of the rows that are in memory. */
  heldBytes = 0;
  readonly #spilled: (() => Uint8Array)[] = [];
  readonly #blocks: Uint8Array[] = [];
  #recent: KeyRow[] = [];

  add(row: KeyRow): void {
    this.length++;
    this.heldBytes += row.sortKey.length + row.value.length;
    if (this.#recent.push(row) === BLOCK_ROWS) this.#pack();
  }

  /** Moves the rows out of memory. @param store Saves a block, and returns the function that loads it. */
  spill(store: (block: Uint8Array) => () => Uint8Array): void {
    if (this.#recent.length > 0) this.#pack();
    for (const block of this.#blocks.splice(0)) this.#spilled.push(store(block));
    this.heldBytes = 0;
  }

  #pack(): void {
    const block = new RowBlock();
    for (const { sortKey, value, expireTs } of this.#recent) block.add(sortKey, value, expireTs);
    this.#blocks.push(block.bytes());
    this.#recent = [];
  }

  *[Symbol.iterator](): Generator<KeyRow, void> {
    for (const kept of [...this.#spilled, ...this.#blocks]) {
      const block = typeof kept === "function" ? kept() : kept;
      for (const { key, value, expireTs } of RowBlock.received(block, "rows").toArray()) {
        yield { sortKey: key, value: value!, expireTs: expireTs! };
      }
    }
    yield* this.#recent;
  }
}

/** A key starts with its head row, which alone gives its type, size and TTL. {@link add} takes the other rows in any order. */
export class StoredKey {
  /** Only for the files of this directory; `undefined` if this version cannot read it. */
  readonly head: Head | undefined;
  /** The rows besides the head and the rank index; empty unless they are kept. */
  readonly members = new RowBuffer();
  /** The number of its rows, including the head. */
  rows = 1;
  /** The total size of its sort keys and values. */
  bytes: number;
  readonly #audit: Audit | undefined;
  readonly #rankAudit: RankAudit | undefined;
  readonly #keepsMembers: boolean;
  #hasExpiringMembers = false;

  /** The key that starts with a row; `undefined` if it is not a head row. */
  static of(row: FullRow, keepsMembers = true): StoredKey | undefined {
    const name = headName(row);
    return name && new StoredKey(row.hashKey, name, row, keepsMembers);
  }

  constructor(
    readonly hashKey: Uint8Array,
    readonly name: KeyName,
    readonly row: StoredRow,
    keepsMembers = true,
  ) {
    const head = this.head = visibleHead(row);
    this.bytes = row.value.length;
    this.#audit = head === undefined || isPlainString(head) ? undefined : new Audit(head);
    if (head !== undefined && "members" in head && head.rankIndex !== undefined) {
      this.#rankAudit = new RankAudit(head);
    }
    this.#keepsMembers = keepsMembers;
  }

  get type(): Head["type"] | "unknown" {
    return this.head?.type ?? "unknown";
  }

  /** The bytes of a string, or the elements of a collection, including expired hash fields that are still stored. */
  get size(): number {
    const { head } = this;
    if (head === undefined) return this.row.value.length;
    return isPlainString(head) ? head.value.length : declaredSize(head);
  }

  /** What GET returns; `undefined` for other types, and for a chunked string that is incomplete or too long for one row. */
  get stringValue(): Uint8Array | undefined {
    const { head } = this;
    if (head?.type !== "string") return undefined;
    if (isPlainString(head)) return head.value;
    const isWhole = this.#keepsMembers && this.problem === undefined;
    if (!isWhole || head.length > REDIS_VALUE_BYTES_MAX) return undefined;
    return assemble(Array.from(this.members, segmentOf), 0, head.length);
  }

  /** Unix ms; 0 = never. */
  get expireMs(): number {
    return this.head?.expireMs ?? 0;
  }

  /** The head row that goes with {@link members}, without an {@link expiryProblem}. */
  get visibleRow(): StoredRow {
    const { head, row } = this;
    const isUnchanged = this.expiryProblem === undefined && this.#rankAudit === undefined;
    return head === undefined || isUnchanged ? row : headRow(withoutRankIndex(head), row);
  }

  /** Whether the key cannot have further rows. */
  get isSingleRow(): boolean {
    return (this.head !== undefined && isPlainString(this.head));
  }

  /** Whether Redis clients see the key. */
  existsAt(nowMs: number): boolean {
    return this.head === undefined || !hasExpired(this.head, nowMs);
  }

  /** Whether a row of the same hash key is a part of this key, and not an orphan or the row of another client. */
  owns(sortKey: Uint8Array): boolean {
    const { head } = this;
    return head === undefined ? generationOf(sortKey) !== undefined : isMemberOf(head, sortKey);
  }

  /** Takes a row of the same hash key if it {@link owns} it, and returns whether it does. */
  add(row: KeyRow): boolean {
    if (!this.owns(row.sortKey)) return false;
    this.#rankAudit?.add(row);
    if (this.#rankAudit !== undefined && isRankRow(row.sortKey)) return true;
    this.rows++;
    this.bytes += row.sortKey.length + row.value.length;
    this.#hasExpiringMembers ||= row.expireTs !== 0;
    this.#audit?.add(row);
    if (this.#keepsMembers) this.members.add(row);
    return true;
  }

  /** Why the rows so far do not form a whole key, as a clause; `undefined` if they do. */
  get problem(): string | undefined {
    if (this.head !== undefined || this.rows === 1) return this.#audit?.problem;
    return "its first row is corrupt, or was written by a later version";
  }

  /** Whatever a repair in place corrects, if the rows were added in key order. */
  get repairableProblem(): string | undefined {
    return this.problem ?? this.expiryProblem ??
      (this.#rankAudit?.isExact === false
        ? "its rank index does not match its members"
        : undefined);
  }

  /** Why Redis clients do not find the key in a table; `undefined` if they do. */
  placementProblem(layout: RedisLayout): string | undefined {
    if (equalBytes(hashKeyIn(layout, this.name), this.hashKey)) return undefined;
    if (layout.isSlotted === (slotOfHashKey(this.hashKey) !== undefined)) {
      return "it is placed for a table with another value of redis.colocate";
    }
    return `it is placed for a table ${layout.isSlotted ? "without" : "with"} redis.slots`;
  }

  /** What is wrong with the expiry of its rows. A rewritten key does not inherit this. */
  get expiryProblem(): string | undefined {
    const head = storedHead(this.row);
    if (head !== undefined && hasExpiryConflict(head, this.row.expireTs)) {
      return "it has two different expiry times";
    }
    return this.#hasExpiringMembers ? "its elements expire independently of it" : undefined;
  }
}
