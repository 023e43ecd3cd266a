// Changes the fields of a hash together with their TTLs. Invariant: a field with a TTL has an "expiry" row and a "deadline" row,
// and the head counts these fields. An expired field stays stored and counted until a later write removes it.
// docs/internals/redis-format.md, "Hash field TTLs".

import { concatBytes, EMPTY } from "../../../base/bytes.ts";
import type { CommandContext } from "../view/context.ts";
import {
  type CollectionHead,
  type FieldTtls,
  restOf,
  timeBytes,
  timeFrom,
} from "../formats/heads.ts";
import { StructureKey } from "./structure_key.ts";
import {
  INLINE_FIELDS_MAX,
  inlineValue,
  withInlineField,
  withInlineFields,
} from "../formats/inline_fields.ts";
import type { CountChange } from "../formats/rank_nodes.ts";
import { RankIndex } from "./rank_index.ts";

/** A write also removes expired fields, up to this number and this total length of their names. */
const PURGED_MAX = 256;
const PURGED_BYTES_MAX = 64 * 1024;

const NO_TTLS: FieldTtls = { count: 0, firstMs: Infinity, lastMs: 0 };

export interface Field {
  readonly value: Uint8Array;
  /** Unix ms; 0 = never. */
  readonly expireMs: number;
}

/** The changes of one command to one hash. {@link save} stores the head. */
export class HashWriter {
  readonly #key: StructureKey;
  readonly #nowMs: number;
  #head: CollectionHead | undefined;
  /** The fields while the hash is inline. */
  #inline: Uint8Array | undefined;
  #members: number;
  #ttls: FieldTtls;
  #isChanged = false;
  /** The fields that were added or removed, if the hash has a rank index. */
  readonly #changes: CountChange[] = [];
  /** The field that expires last may have lost its TTL. */
  #isLastStale = false;

  /** @throws {Refusal} If the key has another type */
  constructor(context: CommandContext, key: StructureKey) {
    this.#key = key;
    this.#nowMs = context.nowMs;
    this.#head = key.of("hash");
    const startsInline = this.#head === undefined && context.rules.formats?.mayReencode;
    this.#inline = startsInline ? EMPTY : this.#head?.inline;
    this.#members = this.#head?.members ?? 0;
    this.#ttls = this.#head?.fieldTtls ?? NO_TTLS;
  }

  static of(context: CommandContext, name: Uint8Array): HashWriter {
    return new HashWriter(context, new StructureKey(context, name));
  }

  get exists(): boolean {
    return this.#members > 0;
  }

  /** A field that has not expired. */
  get(name: Uint8Array): Field | undefined {
    const field = this.#stored(name);
    return field === undefined || this.#isPast(field.expireMs) ? undefined : field;
  }

  /**
   * @param expireMs In the future, or 0 for never. "keep" leaves the TTL of an existing field unchanged.
   * @returns Whether the field is new.
   */
  set(name: Uint8Array, value: Uint8Array, expireMs: number | "keep" = 0): boolean {
    this.#head ??= this.#key.collectionToFill("hash");
    const old = this.#stored(name);
    const isNew = old === undefined || this.#isPast(old.expireMs);
    if (old === undefined) this.#count(name, 1);
    this.#store(name, value);
    if (expireMs !== "keep" || isNew) {
      this.#changeTtl(name, old?.expireMs ?? 0, expireMs === "keep" ? 0 : expireMs);
    }
    this.#isChanged = true;
    return isNew;
  }

  /** Calls {@link set} for names and values in turn, but rebuilds an inline hash only once. @returns The number of new fields. */
  setAll(pairs: readonly Uint8Array[], expireMs: 0 | "keep"): number {
    const isFew = pairs.length > 2 && pairs.length <= 2 * INLINE_FIELDS_MAX;
    const merged = isFew && this.#inline !== undefined && withInlineFields(this.#inline, pairs);
    if (merged && this.#members + merged.added <= INLINE_FIELDS_MAX) {
      this.#head ??= this.#key.collectionToFill("hash");
      this.#inline = merged.packed;
      this.#members += merged.added;
      this.#isChanged = true;
      return merged.added;
    }
    let added = 0;
    for (let i = 0; i < pairs.length; i += 2) {
      if (this.set(pairs[i]!, pairs[i + 1]!, expireMs)) added++;
    }
    return added;
  }

  /** Sets the expiry time of a field that {@link get} has returned. 0 removes its TTL, and a past time removes the field. */
  expire(name: Uint8Array, field: Field, expireMs: number): void {
    if (this.#isPast(expireMs)) this.#remove(name, field.expireMs);
    else this.#changeTtl(name, field.expireMs, expireMs);
  }

  /** @returns The value that the field had. */
  remove(name: Uint8Array): Uint8Array | undefined {
    const field = this.get(name);
    if (field !== undefined) this.#remove(name, field.expireMs);
    return field?.value;
  }

  /** @param expireMs Replaces the expiry time of the key. */
  save(expireMs?: number): void {
    if (!this.#isChanged) return;
    if (this.#ttls.firstMs <= this.#nowMs) this.#purge();
    const { type, generation, expireMs: ownMs, rankIndex } = this.#head!;
    let head: CollectionHead = {
      type,
      generation,
      expireMs: expireMs ?? ownMs,
      members: this.#members,
    };
    if (rankIndex !== undefined) {
      const { fieldTtls: _, ...before } = this.#head!;
      const index = new RankIndex(this.#key, before);
      head = { ...index.update(this.#changes, this.#members), expireMs: head.expireMs };
    }
    if (this.#inline !== undefined) return this.#key.put({ ...head, inline: this.#inline });
    if (this.#ttls.count === 0) return this.#key.put(head);
    const [last] = this.#isLastStale
      ? this.#key.members(generation, "deadline", { reverse: true, count: 1 })
      : [];
    const lastMs = last === undefined ? this.#ttls.lastMs : timeFrom(restOf(last.sortKey));
    this.#key.put({ ...head, fieldTtls: { ...this.#ttls, lastMs } });
  }

  #count(position: Uint8Array, delta: CountChange["delta"]): void {
    this.#members += delta;
    if (this.#head?.rankIndex !== undefined) this.#changes.push({ position, delta });
  }

  #isPast(expireMs: number): boolean {
    return expireMs !== 0 && expireMs <= this.#nowMs;
  }

  #stored(name: Uint8Array): Field | undefined {
    const head = this.#head;
    const value = this.#inline
      ? inlineValue(this.#inline, name)
      : head && this.#key.getMember(head.generation, "field", name);
    if (value === undefined) return undefined;
    const time = this.#ttls.count > 0 && this.#key.getMember(head!.generation, "expiry", name);
    return { value, expireMs: time ? timeFrom(time) : 0 };
  }

  /** Writes or removes the value of a field. */
  #store(name: Uint8Array, value: Uint8Array | undefined): void {
    const packed = this.#inline && withInlineField(this.#inline, name, value);
    if (packed !== undefined && this.#members <= INLINE_FIELDS_MAX) this.#inline = packed;
    else if (value === undefined) this.#key.removeMember(this.#inRows().generation, "field", name);
    else this.#key.putMember(this.#inRows().generation, "field", name, value);
  }

  /** Converts an inline hash to rows. As in Redis, it does not convert back when it shrinks. */
  #inRows(): CollectionHead {
    if (this.#inline !== undefined) {
      this.#head = this.#key.expand({ ...this.#head!, inline: this.#inline });
    }
    this.#inline = undefined;
    return this.#head!;
  }

  #remove(name: Uint8Array, expireMs: number): void {
    this.#store(name, undefined);
    this.#count(name, -1);
    this.#changeTtl(name, expireMs, 0);
    this.#isChanged = true;
  }

  #changeTtl(name: Uint8Array, oldMs: number, newMs: number): void {
    // Setting the same expiry time again is a write, as in Redis: it causes the event "hexpire" and aborts a WATCH.
    if (oldMs === 0 && newMs === 0) return;
    const [key, { generation }] = [this.#key, this.#inRows()];
    let { count, firstMs, lastMs } = this.#ttls;
    if (oldMs !== 0) {
      key.removeMember(generation, "deadline", concatBytes([timeBytes(oldMs), name]));
      this.#isLastStale ||= oldMs === lastMs;
      count--;
    }
    if (newMs === 0) key.removeMember(generation, "expiry", name);
    else {
      key.putMember(generation, "expiry", name, timeBytes(newMs));
      key.putMember(generation, "deadline", concatBytes([timeBytes(newMs), name]), EMPTY);
      if (newMs >= lastMs) this.#isLastStale = false;
      [count, firstMs, lastMs] = [count + 1, Math.min(firstMs, newMs), Math.max(lastMs, newMs)];
    }
    this.#ttls = count <= 0 ? NO_TTLS : { count, firstMs, lastMs };
    this.#isChanged = true;
  }

  #purge(): void {
    const range = { from: timeBytes(this.#ttls.firstMs), count: PURGED_MAX };
    let bytes = 0;
    for (const { sortKey } of this.#key.members(this.#head!.generation, "deadline", range)) {
      const rest = restOf(sortKey);
      const firstMs = timeFrom(rest);
      this.#ttls = { ...this.#ttls, firstMs };
      if (firstMs > this.#nowMs || bytes > PURGED_BYTES_MAX) return;
      this.#remove(rest.subarray(8), firstMs);
      bytes += rest.length;
    }
  }
}
