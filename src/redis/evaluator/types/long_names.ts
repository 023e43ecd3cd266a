// Field names and members of more than 1 MiB. The engine keeps sort keys in its indexes, so such a name is stored as its first MiB
// and its SHA-256 digest, and the remainder is the value of a "tail" row. Invariant: commands see complete names, in byte order.
// docs/internals/redis-format.md, "Long names".

import { compareBytes, concatBytes, equalBytes } from "../../../base/bytes.ts";
import { memoize } from "../../../base/memoize.ts";
import { sha256 } from "../../../base/sha256.ts";
import { BYTES_PER_STEP } from "../values/limits.ts";
import type { CommandContext, KeyView } from "../view/context.ts";
import type { Row } from "../formats/rows.ts";
import { MEMBER_HEAD_BYTES, memberKey, type MemberKind } from "../formats/heads.ts";

/** A name of up to this length is stored in its sort key. Changing it changes the storage format. */
export const INLINE_NAME_BYTES: number = 1024 * 1024;
/** In the format of commit f7ebad0e, a script could store a name of up to this length whole. Such a name stays whole. */
const LEGACY_NAME_BYTES_MAX = 4 * 1024 * 1024;
const DIGEST_BYTES = 32;
const AFTER_ALL_DIGESTS = new Uint8Array(DIGEST_BYTES + 1).fill(0xff);
/** The score or expiry time that precedes the name in an index row. */
const INDEX_BYTES = 8;

const digestOf = memoize(sha256);

/** Whether a row may have a shortened name. It does not allocate the sort key of a row that reports its length. */
export function mayBeLong(row: Row): boolean {
  return (row.sortKeyBytes ?? row.sortKey.length) > INLINE_NAME_BYTES;
}

/** The sort key of the tail row that a field or member needs; `undefined` if its name is stored whole. */
export function tailKeyOf(generation: bigint, sortKey: Uint8Array): Uint8Array | undefined {
  if (sortKey.length !== MEMBER_HEAD_BYTES + INLINE_NAME_BYTES + DIGEST_BYTES) return undefined;
  return memberKey(generation, "tail", sortKey.subarray(-DIGEST_BYTES));
}

/** Converts between complete and stored names for the rows of one kind in a collection. Shorter names pass through unchanged. */
export class LongNames {
  readonly #context: CommandContext;
  readonly #view: KeyView;
  readonly #generation: bigint;
  readonly #kind: MemberKind;
  /** The offset of the name in the part of a sort key that follows the kind. */
  readonly #nameAt: number;
  /** The length of a shortened sort key without its digest. */
  readonly #prefixBytes: number;

  constructor(context: CommandContext, view: KeyView, generation: bigint, kind: MemberKind) {
    this.#context = context;
    this.#view = view;
    this.#generation = generation;
    this.#kind = kind;
    this.#nameAt = kind === "score" || kind === "deadline" ? INDEX_BYTES : 0;
    this.#prefixBytes = MEMBER_HEAD_BYTES + this.#nameAt + INLINE_NAME_BYTES;
  }

  /** Whether rows of this kind create and delete the tail row. Index rows only refer to it. */
  get ownsTail(): boolean {
    return this.#kind === "field" || this.#kind === "member";
  }

  /** The stored sort key of a row. */
  sortKey(rest: Uint8Array): Uint8Array {
    const inline = rest.subarray(0, this.#nameAt + INLINE_NAME_BYTES);
    const prefix = memberKey(this.#generation, this.#kind, inline);
    if (inline.length === rest.length) return prefix;
    this.#context.pay(rest.length / BYTES_PER_STEP);
    const name = this.#nameAt === 0 ? rest : rest.subarray(this.#nameAt);
    return this.#isStoredWhole(rest, name)
      ? memberKey(this.#generation, this.#kind, rest)
      : concatBytes([prefix, digestOf(name)]);
  }

  /** Whether the row exists in the legacy format, or is an index row of a member that does. */
  #isStoredWhole(rest: Uint8Array, name: Uint8Array): boolean {
    if (name.length > LEGACY_NAME_BYTES_MAX) return false;
    const whole = memberKey(this.#generation, this.#kind, rest);
    // A name can equal the shortened form of another one.
    if (this.#tail(whole) !== undefined) return false;
    if (this.#view.get(whole) !== undefined) return true;
    const owner = this.#kind === "score" ? "member" : "field";
    return !this.ownsTail && this.#view.get(memberKey(this.#generation, owner, name)) !== undefined;
  }

  #tail(stored: Uint8Array): Uint8Array | undefined {
    if (stored.length !== this.#prefixBytes + DIGEST_BYTES) return undefined;
    return this.#view.get(this.tailKey(stored))?.value;
  }

  /** The sort key of the tail row that belongs to a shortened sort key. */
  tailKey(stored: Uint8Array): Uint8Array {
    return memberKey(this.#generation, "tail", stored.subarray(-DIGEST_BYTES));
  }

  /** The sort key with the complete name. If the row has been removed or is not loaded yet, it has only the first MiB. */
  expand(stored: Uint8Array): Uint8Array {
    if (!this.#isLong(stored)) return stored;
    const tail = this.#tail(stored);
    if (tail === undefined) return this.#view.get(stored) ? stored : this.#prefix(stored);
    this.#context.pay(tail.length / BYTES_PER_STEP);
    return concatBytes([this.#prefix(stored), tail]);
  }

  /** Like {@link KeyView.range}, with complete names in the bounds and in the result. */
  range(from: Uint8Array, to: Uint8Array, reverse: boolean, count: number): readonly Row[] {
    const high = this.#isLong(to) ? concatBytes([this.#prefix(to), AFTER_ALL_DIGESTS]) : to;
    for (let page = count + 1;; page *= 2) {
      const stored = this.#view.range(this.#prefix(from), high, reverse, page);
      const groups = this.#groupByPrefix(stored);
      const isComplete = stored.length < page;
      // The last group may continue on the next page.
      if (!isComplete) groups.pop();
      const rows = groups.flatMap((group) => {
        const prefix = this.#prefix(group[0]!.sortKey);
        const isAt = (bound: Uint8Array): boolean => equalBytes(prefix, this.#prefix(bound));
        return group.map((row) => this.#expandLazily(row))
          .filter((row) => !isAt(from) || compareBytes(row.sortKey, from) >= 0)
          .filter((row) => !isAt(to) || compareBytes(row.sortKey, to) < 0)
          .sort((a, b) => (reverse ? -1 : 1) * compareBytes(a.sortKey, b.sortKey));
      });
      if (isComplete || rows.length >= count) return rows.slice(0, count);
    }
  }

  /** Names that share their first MiB are adjacent, but stored in the order of their digests. */
  #groupByPrefix(rows: readonly Row[]): Row[][] {
    const groups: Row[][] = [];
    for (const row of rows) {
      const last = groups.at(-1);
      if (last && equalBytes(this.#prefix(last[0]!.sortKey), this.#prefix(row.sortKey))) {
        last.push(row);
      } else groups.push([row]);
    }
    return groups;
  }

  /** Commands such as SPOP and ZRANK use the names of few of the rows that they read. */
  #expandLazily(row: Row): Row {
    if (!this.#isLong(row.sortKey)) return row;
    let complete: Uint8Array | undefined;
    const expanded = (): Uint8Array => complete ??= this.expand(row.sortKey);
    return {
      value: row.value,
      get sortKey(): Uint8Array {
        return expanded();
      },
    };
  }

  #isLong(sortKey: Uint8Array): boolean {
    return sortKey.length > this.#prefixBytes;
  }

  #prefix(sortKey: Uint8Array): Uint8Array {
    return sortKey.subarray(0, this.#prefixBytes);
  }
}
