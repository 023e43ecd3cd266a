// One key as commands see it: what it is now, and the ways to change it that keep head and members together. Invariant:
// a head is written by every change of its structure, so a comparison of heads sees each of them.

import { concatBytes, EMPTY, equalBytes } from "../../../base/bytes.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import { BYTES_PER_STEP, STEPS_PER_ROW } from "../values/limits.ts";
import type { CommandContext, KeyView } from "../view/context.ts";
import type { RankedRows, Row } from "../formats/rows.ts";
import { Refusal } from "../values/reply.ts";
import { WRONG_TYPE } from "../values/arguments.ts";
import {
  behind,
  type CollectionHead,
  type CollectionType,
  decodeHead,
  effectiveExpiryMs,
  encodeHead,
  hasExpired,
  hashKeyFor,
  type Head,
  type InlineHead,
  isInline,
  isPlainString,
  kindEnd,
  LIST_MIDDLE,
  type ListHead,
  memberKey,
  type MemberKind,
  restOf,
  rowExpiryOf,
  type StreamHead,
  withoutRankIndex,
} from "../formats/heads.ts";
import { inlineFields } from "../formats/inline_fields.ts";
import { InlineView } from "../view/inline_view.ts";
import { INLINE_NAME_BYTES, LongNames, mayBeLong } from "./long_names.ts";
import { isHolding, KeyBusy, markOf, refuseEdited } from "../formats/marks.ts";

/** What may be stored together with an element, such as the field names of a stream entry. */
const VALUE_OVERHEAD_BYTES = 64 * 1024;
/** Members that are read first where their bytes are counted, and how many times as many then. */
const FIRST_PAGE = 64;
const PAGE_GROWTH = 8;

export const NOT_ENABLED =
  "ERR this table holds strings only: set its variable redis.types to all to have other types";

/** The first `count` members between two names, from either end. */
interface MemberRange {
  readonly from?: Uint8Array | undefined;
  readonly to?: Uint8Array | undefined;
  readonly reverse?: boolean;
  readonly count?: number;
}

/** The sort keys that enclose a range. A long bound cannot be compared with stored names directly. */
function boundsOf(
  generation: bigint,
  kind: MemberKind,
  { from = EMPTY, to }: MemberRange,
): { start: Uint8Array; end: Uint8Array; hasLongBound: boolean } {
  const start = memberKey(generation, kind, from);
  const end = to === undefined ? kindEnd(generation, kind) : memberKey(generation, kind, to);
  return { start, end, hasLongBound: Math.max(start.length, end.length) > INLINE_NAME_BYTES };
}

type HeadOf<T> = T extends CollectionType ? CollectionHead : Extract<Head, { readonly type: T }>;

/** See the file comment. */
export class StructureKey {
  readonly #context: CommandContext;
  readonly #name: Uint8Array;
  /** Whether the head had a hold when it was read. */
  #wasHeld = false;
  /** It includes the fields of an inline hash once {@link head} has read them. */
  #view: KeyView;
  /** The member that was read or written last. */
  #last: { generation: bigint; kind: MemberKind; rest: Uint8Array; key: Uint8Array } | undefined;

  constructor(context: CommandContext, key: Uint8Array) {
    this.#context = context;
    this.#name = key;
    this.#view = context.view(hashKeyFor(key, context.rules));
  }

  get context(): CommandContext {
    return this.#context;
  }

  /** Of its name. */
  get nameBytes(): number {
    return this.#name.length;
  }

  /** What the key holds now. @throws {Refusal} If that cannot be read */
  head(): Head | undefined {
    const row = this.#view.get(EMPTY);
    if (row === undefined) return undefined;
    this.#context.pay(row.value.length / BYTES_PER_STEP);
    this.#wasHeld = markOf(row.value) !== undefined;
    if (this.#wasHeld) refuseEdited(row.value, this.#name);
    const head = decodeHead(row.value, row.expireTs);
    if (typeof head === "string") throw new Refusal(`ERR the value cannot be read: ${head}`);
    if (isInline(head)) this.#view = new InlineView(this.#view, head);
    return hasExpired(head, this.#context.nowMs) ? undefined : head;
  }

  /** The head, if the key has this type. @throws {Refusal} If it is of another type */
  of<T extends Head["type"]>(type: T): HeadOf<T> | undefined {
    const head = this.head();
    if (head === undefined || head.type === type) return head as HeadOf<T> | undefined;
    throw new Refusal(WRONG_TYPE);
  }

  /** The stream, or an empty one that is not stored yet. */
  streamToFill(): StreamHead {
    const empty = { length: 0, last: 0n, deleted: 0n, added: 0n, groups: [] };
    return this.of("stream") ?? { type: "stream", ...this.newGeneration(), ...empty };
  }

  /** The collection, or an empty one that is not stored yet. */
  collectionToFill(type: CollectionType): CollectionHead {
    return this.of(type) ?? { type, ...this.newGeneration(), members: 0 };
  }

  /** The list, or an empty one that is not stored yet. */
  listToFill(): ListHead {
    return this.of("list") ??
      { type: "list", ...this.newGeneration(), first: LIST_MIDDLE, next: LIST_MIDDLE };
  }

  /** The expiry time and the generation of a new collection. */
  newGeneration(): { readonly expireMs: number; readonly generation: bigint } {
    if (!this.#context.rules.hasCollections) throw new Refusal(NOT_ENABLED);
    return { expireMs: this.newExpiry(), generation: this.#context.nextGeneration() };
  }

  /** When a key ends that is made now, if the command does not say it. */
  newExpiry(): number {
    const { nowMs, rules: { defaultTtlSeconds } } = this.#context;
    return defaultTtlSeconds === 0 ? 0 : nowMs + defaultTtlSeconds * 1000;
  }

  /** Precedes every write: it waits for a hold, or removes one that has expired. @throws {KeyBusy} */
  #passHold(): void {
    if (!this.#wasHeld) return;
    const row = this.#view.get(EMPTY);
    const mark = row && markOf(row.value);
    if (mark === undefined) return;
    if (isHolding(mark, this.#context.nowMs)) throw new KeyBusy();
    this.#view.put(EMPTY, mark.plain, row!.expireTs);
  }

  /** Stores the head; an empty collection, or what is over, ends. A stream may be empty. */
  put(head: Head): void {
    this.#passHold();
    const isEmpty = head.type === "list"
      ? head.first === head.next
      : "members" in head && head.members === 0;
    if (isEmpty || hasExpired(head, this.#context.nowMs)) return this.remove();
    if (isPlainString(head)) this.checkLength(head.value.length);
    if (isInline(head) && !this.#context.rules.formats?.mayReencode) head = this.expand(head);
    if (this.#context.rules.formats?.isMultiMaster) head = withoutRankIndex(head);
    const stored = encodeHead(head, this.#context.rules.hasPlainExpiry);
    this.#context.pay(stored.length / BYTES_PER_STEP);
    this.#view.put(EMPTY, stored, rowExpiryOf(effectiveExpiryMs(head)));
  }

  /**
   * Writes the fields of an inline hash as rows, and returns the head for them. They get a new generation, so that they are not
   * merged with a concurrent conversion by another master.
   */
  expand({ inline, ...head }: InlineHead): CollectionHead {
    const generation = this.#context.nextGeneration();
    for (const { name, value } of inlineFields(inline)) {
      this.putMember(generation, "field", name, value);
    }
    return { ...head, generation };
  }

  /** Stores a string. @param expireMs Absent if it expires as a new key does */
  putString(value: Uint8Array, expireMs = this.newExpiry()): void {
    this.put({ type: "string", value, expireMs });
  }

  /** @throws {Refusal} If a string cannot be this long */
  checkLength(bytes: number): void {
    if (bytes <= REDIS_VALUE_BYTES_MAX) return;
    throw new Refusal(`ERR string exceeds maximum allowed size (${REDIS_VALUE_BYTES_MAX} bytes)`);
  }

  /** Ends the key, however large it is: the rows of its members belong to no key from now on. */
  remove(): void {
    this.#passHold();
    this.#view.remove(EMPTY);
  }

  /**
   * Asks the primary to run reorganize.ts on this key in the background. The request is the read of a row, so that it also
   * arrives from a transaction that a gateway evaluates.
   *
   * @param mustWait While the primary is making progress, the evaluation ends here, and its client retries.
   */
  requestReorganization(position: Uint8Array, mustWait: boolean): void {
    // A paged evaluation follows an ordinary one, which has asked already.
    if (this.#context.mode.kind === "paged") return;
    this.#view.get(memberKey(0n, "request", concatBytes([Uint8Array.of(+mustWait), position])));
  }

  getMember(generation: bigint, kind: MemberKind, rest: Uint8Array): Uint8Array | undefined {
    const value = this.#view.get(this.#memberKey(generation, kind, rest))?.value;
    if (value !== undefined) this.#context.pay(value.length / BYTES_PER_STEP);
    return value;
  }

  /** @throws {Refusal} If the name or the value is too large */
  putMember(generation: bigint, kind: MemberKind, rest: Uint8Array, value: Uint8Array): void {
    this.#passHold();
    const tailKey = this.#tailKey(generation, kind, rest);
    if (tailKey !== undefined) {
      if (rest.length > REDIS_VALUE_BYTES_MAX) {
        throw new Refusal(
          `ERR a field name or member exceeds the size limit (${REDIS_VALUE_BYTES_MAX} bytes)`,
        );
      }
      this.#view.put(tailKey, rest.subarray(INLINE_NAME_BYTES), 0);
    }
    if (value.length > REDIS_VALUE_BYTES_MAX + VALUE_OVERHEAD_BYTES) {
      throw new Refusal(`ERR an element exceeds the size limit (${REDIS_VALUE_BYTES_MAX} bytes)`);
    }
    this.#context.pay(value.length / BYTES_PER_STEP);
    this.#view.put(this.#memberKey(generation, kind, rest), value, 0);
  }

  removeMember(generation: bigint, kind: MemberKind, rest: Uint8Array): void {
    this.#passHold();
    this.#view.remove(this.#memberKey(generation, kind, rest));
    const tailKey = this.#tailKey(generation, kind, rest);
    if (tailKey !== undefined) this.#view.remove(tailKey);
  }

  #longNames(generation: bigint, kind: MemberKind): LongNames {
    return new LongNames(this.#context, this.#view, generation, kind);
  }

  /** The sort key of the tail row that is written and removed together with a member, if it has one. */
  #tailKey(generation: bigint, kind: MemberKind, rest: Uint8Array): Uint8Array | undefined {
    if (rest.length <= INLINE_NAME_BYTES) return undefined;
    const names = this.#longNames(generation, kind);
    const stored = this.#memberKey(generation, kind, rest);
    return names.ownsTail && !equalBytes(restOf(stored), rest) ? names.tailKey(stored) : undefined;
  }

  /** A name in its stored form, which is short enough for a cursor. */
  storedName(generation: bigint, kind: MemberKind, name: Uint8Array): Uint8Array {
    return restOf(this.#memberKey(generation, kind, name));
  }

  /** The reverse of {@link storedName}. For a long name that has been removed, it returns a prefix. */
  completeName(generation: bigint, kind: MemberKind, stored: Uint8Array): Uint8Array {
    return restOf(this.#longNames(generation, kind).expand(memberKey(generation, kind, stored)));
  }

  /** The same object again for who writes what he has just read. */
  #memberKey(generation: bigint, kind: MemberKind, rest: Uint8Array): Uint8Array {
    const last = this.#last;
    if (rest === last?.rest && kind === last.kind && generation === last.generation) {
      return last.key;
    }
    const key = rest.length > INLINE_NAME_BYTES
      ? this.#longNames(generation, kind).sortKey(rest)
      : memberKey(generation, kind, rest);
    this.#last = { generation, kind, rest, key };
    return key;
  }

  /**
   * Members from a place on, as far as they have not more than so many bytes; one, if there is one. Large ones are not all
   * read to find out.
   *
   * @returns `goesOn`: there may be more.
   */
  membersWithin(
    generation: bigint,
    kind: MemberKind,
    range: { readonly from: Uint8Array; readonly count: number },
    bytesMax: number,
  ): { readonly rows: readonly Row[]; readonly goesOn: boolean } {
    const rows: Row[] = [];
    let [bytes, from] = [0, range.from];
    for (let page = FIRST_PAGE; rows.length < range.count; page *= PAGE_GROWTH) {
      const count = Math.min(page, range.count - rows.length);
      const more = this.members(generation, kind, { from, count });
      for (const row of more) {
        bytes += row.sortKey.length + row.value.length;
        if (bytes > bytesMax && rows.length > 0) return { rows, goesOn: true };
        rows.push(row);
      }
      if (more.length < count) return { rows, goesOn: false };
      from = behind(restOf(more.at(-1)!.sortKey));
    }
    return { rows, goesOn: true };
  }

  /**
   * Members of a kind, in the order of what names them.
   *
   * @param range `from` inclusive, `to` exclusive; absent = up to the end of the kind.
   */
  members(
    generation: bigint,
    kind: MemberKind,
    range: MemberRange & {
      /** See {@link KeyView.range}. */
      readonly having?: Uint8Array;
    } = {},
  ): readonly Row[] {
    const { reverse = false, count = Infinity, having } = range;
    const { start, end, hasLongBound } = boundsOf(generation, kind, range);
    if (count <= 0) return [];
    let rows = hasLongBound ? undefined : this.#view.range(start, end, reverse, count, having);
    if (rows === undefined || rows.some(mayBeLong)) {
      rows = this.#longNames(generation, kind).range(start, end, reverse, count);
    }
    this.#context.pay(rows.length * STEPS_PER_ROW);
    return rows;
  }

  /** As {@link members}, for counts, offsets and random draws. The result is valid until the next write. */
  rankedMembers(generation: bigint, kind: MemberKind, range: MemberRange = {}): RankedRows {
    const { reverse = false, count = Infinity } = range;
    const { start, end, hasLongBound } = boundsOf(generation, kind, range);
    const isPlain = count > 0 && !hasLongBound;
    const ranked = isPlain ? this.#view.ranked?.(start, end, reverse, count) : undefined;
    if (ranked === undefined) return this.members(generation, kind, range);
    let complete: readonly Row[] | undefined;
    const slice = (first: number, last?: number): readonly Row[] => {
      const rows = ranked.slice(first, last);
      this.#context.pay(rows.length * STEPS_PER_ROW);
      // Long names are out of order only among themselves.
      return rows.some(mayBeLong)
        ? (complete ??= this.members(generation, kind, range)).slice(first, last)
        : rows;
    };
    return { length: ranked.length, slice };
  }
}
