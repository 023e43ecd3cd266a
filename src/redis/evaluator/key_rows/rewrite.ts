// Rewrites the rows of one Redis key for another table, or with other TTLs. It works row by row, and produces the head last,
// because the head summarizes the TTLs of hash fields.

import { EMPTY } from "../../../base/bytes.ts";
import { putBigU64BE } from "../../../base/integers.ts";
import type { Row } from "../formats/rows.ts";
import {
  generationOf,
  type Head,
  isPlainString,
  isRankRow,
  kindOf,
  MEMBER_HEAD_BYTES,
  rowExpiryOf,
  STAGING_EXPIRE_MS,
  timeBytes,
  timeFrom,
  withoutRankIndex,
} from "../formats/heads.ts";
import { headRow } from "../formats/head_row.ts";
import type { KeyRow, StoredKey } from "./stored_key.ts";
import { largeWriteId, leaseRow } from "../formats/leases.ts";

/** A change to the TTLs of a key and its fields. */
export interface TtlChange {
  /** Whatever had expired at this time stays expired. Unix ms. */
  readonly asOfMs: number;
  /** Added to all later expiry times. Infinity removes the TTLs. */
  readonly shiftMs: number;
}

export interface RewriteOptions {
  readonly ttl?: TtlChange | undefined;
  /**
   * 64 random bits, from which the key gets new generations. It needs them in any table that may hold another state of the same
   * key, whose rows would otherwise become a part of it.
   */
  readonly salt?: bigint;
  /** The target table's `redis.plain_expiry`. */
  readonly hasPlainExpiry?: boolean;
  /** The caller passes the rows of a rank index too, from the same snapshot as the members. */
  readonly keepsRankIndex?: boolean;
}

/** Produces the new rows of one key: first its members, and then the head that summarizes them. */
export class KeyRewriter {
  /** The number of rows of the new key so far, including the head. */
  rows = 1;
  readonly #key: StoredKey;
  readonly #options: RewriteOptions;
  /** The new generation for each old one. */
  readonly #generations = new Map<bigint, bigint>();
  readonly #ttls = { count: 0, firstMs: Infinity, lastMs: 0 };

  constructor(key: StoredKey, options: RewriteOptions) {
    this.#key = key;
    this.#options = options;
    if (key.head !== undefined && "generation" in key.head) this.#generation(key.head.generation);
  }

  /** The new form of a row that the key owns; `undefined` if it is no longer needed. */
  member(row: Row): KeyRow | undefined {
    if (!this.#options.keepsRankIndex && isRankRow(row.sortKey)) return undefined;
    let { value } = row;
    const sortKey = new Uint8Array(row.sortKey);
    putBigU64BE(sortKey, 1, this.#generation(generationOf(sortKey)!));
    const kind = this.#key.type === "hash" ? kindOf(sortKey) : undefined;
    if (kind === "deadline") {
      const ms = this.#time(timeFrom(sortKey, MEMBER_HEAD_BYTES));
      if (ms === 0) return undefined;
      sortKey.set(timeBytes(ms), MEMBER_HEAD_BYTES);
    } else if (kind === "expiry") {
      const ms = this.#time(timeFrom(value));
      if (ms === 0) return undefined;
      value = timeBytes(ms);
      const ttls = this.#ttls;
      ttls.count++;
      ttls.firstMs = Math.min(ttls.firstMs, ms);
      ttls.lastMs = Math.max(ttls.lastMs, ms);
    }
    this.rows++;
    return { sortKey, value, expireTs: 0 };
  }

  /** The new head row. Call it after {@link member} has seen all other rows. */
  head(): KeyRow {
    const { head, row } = this.#key;
    const { value, expireTs } = head === undefined
      ? row
      : headRow(this.#changed(head), row, this.#options.hasPlainExpiry);
    return { sortKey: EMPTY, value, expireTs };
  }

  /** The lease of the new members, which are a draft while the old value stays visible. */
  lease(nowMs: number): KeyRow {
    return leaseRow(largeWriteId(this.#options.salt!), nowMs);
  }

  /** A head that hides the key from clients, but keeps the sweeper away from its members until `untilMs`. */
  stagingHead(untilMs: number): KeyRow {
    const { head, row } = this.#key;
    const { unfinished: _, ...plain } = this.#changed(head!);
    const { value } = headRow({ ...plain, expireMs: STAGING_EXPIRE_MS }, row);
    return { sortKey: EMPTY, value, expireTs: rowExpiryOf(untilMs) };
  }

  #changed(head: Head): Head {
    const expireMs = this.#time(head.expireMs);
    if (isPlainString(head)) return { ...head, expireMs };
    // The ID of an edit is the generation of its input rows.
    const unfinished = head.unfinished &&
      { ...head.unfinished, id: this.#generation(head.unfinished.id) };
    const common = {
      expireMs,
      generation: this.#generation(head.generation),
      ...unfinished && { unfinished },
    };
    if (head.type === "list" || head.type === "string") return { ...head, ...common };
    if (head.type === "stream") {
      const groups = head.groups.map(({ name, life }) => ({ name, life: this.#generation(life) }));
      return { ...head, ...common, groups };
    }
    const { fieldTtls, ...plain } = this.#options.keepsRankIndex ? head : withoutRankIndex(head);
    if (fieldTtls === undefined || this.#ttls.count === 0) return { ...plain, ...common };
    return { ...plain, ...common, fieldTtls: this.#ttls };
  }

  /** The new generations are those of one draft, starting with that of the head. */
  #generation(old: bigint): bigint {
    const { salt } = this.#options;
    if (salt === undefined) return old;
    const known = this.#generations;
    if (!known.has(old)) known.set(old, largeWriteId(salt) + BigInt(known.size));
    return known.get(old)!;
  }

  #time(ms: number): number {
    const { ttl } = this.#options;
    if (ttl === undefined || ms === 0 || ms <= ttl.asOfMs) return ms;
    return ttl.shiftMs === Infinity ? 0 : ms + ttl.shiftMs;
  }
}
