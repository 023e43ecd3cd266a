// Checks that the rows of a collection agree with its head and with each other. The rows may come in any order, and the memory
// does not depend on their number, because index rows are compared by a sum of checksums.

import { concatBytes, EMPTY } from "../../../base/bytes.ts";
import { crc32 } from "../../../base/crc.ts";
import { counted } from "../../../base/format.ts";
import type { Row } from "../formats/rows.ts";
import {
  entryNameFrom,
  generationOf,
  type Head,
  isInline,
  kindOf,
  memberKey,
  type MemberKind,
  restOf,
  scoreIndex,
  scoreOf,
  type StringHead,
  timeFrom,
} from "../formats/heads.ts";
import { tailKeyOf } from "../types/long_names.ts";
import { decodeConsumer, decodeDelivery, decodeState, ownerOf } from "../types/stream_groups.ts";
import { countOnes, endOf, isValidChunk, segmentOf } from "../formats/chunks.ts";
import { inputRowsOf } from "../formats/stored_edit.ts";

export type Collection = Exclude<Head, StringHead>;

/** The kind of row that holds one element of each type. */
export const ELEMENT_KINDS: Readonly<Record<Collection["type"], MemberKind>> = {
  string: "chunk",
  hash: "field",
  set: "member",
  zset: "member",
  list: "element",
  stream: "entry",
};

/** The number of elements, or bytes of a string, that a head declares. */
export function declaredSize(head: Collection): number {
  if (head.type === "list") return Number(head.next - head.first);
  return "length" in head ? head.length : head.members;
}

/** Whether a row only repeats another one in a different order. */
export function isIndex(kind: MemberKind | undefined): boolean {
  return kind === "score" || kind === "deadline" || kind === "owned";
}

/** The sort key of the index row that a row needs, if any. */
export function indexKeyOf(head: Collection, { sortKey, value }: Row): Uint8Array | undefined {
  const kind = kindOf(sortKey);
  if (kind === "member" && head.type === "zset") {
    return memberKey(head.generation, "score", scoreIndex(scoreOf(value), restOf(sortKey)));
  }
  if (kind === "expiry") {
    return memberKey(head.generation, "deadline", concatBytes([value, restOf(sortKey)]));
  }
  if (kind !== "pending") return undefined;
  const owner = ownerOf(decodeDelivery(value).consumer);
  return memberKey(generationOf(sortKey)!, "owned", concatBytes([owner, restOf(sortKey)]));
}

/** Whether a row has the length that its kind requires, so that it can be decoded. */
export function isWellFormed(head: Collection, { sortKey, value }: Row): boolean {
  switch (kindOf(sortKey)) {
    case "member":
      return head.type !== "zset" || value.length === 8;
    case "chunk":
      return isValidChunk({ sortKey, value });
    case "expiry":
      return value.length === 8;
    case "element":
      return restOf(sortKey).length === 8;
    case "entry":
      return restOf(sortKey).length === 16;
    case "group":
      return value.length === 48;
    case "consumer":
      return value.length === 20;
    case "pending":
      return restOf(sortKey).length === 16 && value.length >= 16;
    default:
      return true;
  }
}

/** Compares the sort keys that other rows call for with those that exist. */
class Balance {
  #count = 0;
  #sum = 0;

  expect(sortKey: Uint8Array | undefined, times = 1): void {
    if (sortKey === undefined) return;
    this.#count += times;
    this.#sum = (this.#sum + Math.imul(crc32(sortKey), times)) | 0;
  }

  find(sortKey: Uint8Array): void {
    this.expect(sortKey, -1);
  }

  get isEven(): boolean {
    return this.#count === 0 && this.#sum === 0;
  }
}

/** Accumulates the counts and checksums of one collection row by row, and reports where they disagree. */
export class Audit {
  readonly #head: Collection;
  readonly #indexes = new Balance();
  readonly #tails = new Balance();
  readonly #groups = new Balance();
  readonly #ttls = { count: 0, firstMs: Infinity, lastMs: 0 };
  #elements = 0;
  #inputRows = 0;
  #ones = 0;
  #chunksEnd = 0;
  #malformed = 0;
  #hasFutureEntry = false;

  constructor(head: Collection) {
    this.#head = head;
    if (isInline(head)) this.#elements = head.members;
    if (head.type !== "stream") return;
    for (const { life } of head.groups) this.#groups.expect(memberKey(life, "group", EMPTY));
  }

  /** @param row A member of the collection. */
  add(row: Row): void {
    const head = this.#head;
    if (!isWellFormed(head, row)) return void this.#malformed++;
    const { sortKey, value } = row;
    const kind = kindOf(sortKey);
    this.#indexes.expect(indexKeyOf(head, row));
    if (isIndex(kind)) this.#indexes.find(sortKey);
    else if (kind === "tail") this.#tails.find(sortKey);
    else if (kind === "input") this.#inputRows++;
    else if (kind === "chunk") {
      const segment = segmentOf(row);
      this.#ones += countOnes(segment.bytes);
      this.#chunksEnd = Math.max(this.#chunksEnd, endOf(segment));
    } else if (kind === ELEMENT_KINDS[head.type]) {
      this.#elements++;
      this.#tails.expect(tailKeyOf(head.generation, sortKey));
      this.#hasFutureEntry ||= head.type === "stream" && entryNameFrom(restOf(sortKey)) > head.last;
    } else if (kind === "expiry") {
      const ttls = this.#ttls;
      ttls.count++;
      ttls.firstMs = Math.min(ttls.firstMs, timeFrom(value));
      ttls.lastMs = Math.max(ttls.lastMs, timeFrom(value));
    } else this.#addGroupRow(kind, row);
  }

  /** Each count is balanced under the common prefix of the rows that it counts. */
  #addGroupRow(kind: MemberKind | undefined, { sortKey, value }: Row): void {
    const groups = this.#groups;
    const prefix = (kind: MemberKind, rest = EMPTY): Uint8Array =>
      memberKey(generationOf(sortKey)!, kind, rest);
    if (kind === "group") {
      const { pending, consumers } = decodeState(value);
      groups.find(sortKey);
      groups.expect(prefix("pending"), pending);
      groups.expect(prefix("consumer"), consumers);
    } else if (kind === "consumer") {
      const { name, pending } = decodeConsumer(restOf(sortKey), value);
      groups.find(prefix("consumer"));
      groups.expect(prefix("owned", ownerOf(name)), pending);
    } else if (kind === "pending") {
      groups.find(prefix("pending"));
      groups.find(prefix("owned", ownerOf(decodeDelivery(value).consumer)));
    }
  }

  /** The first inconsistency among the rows so far, as a clause; `undefined` if they form the whole collection. */
  get problem(): string | undefined {
    const head = this.#head;
    if (this.#malformed > 0) return `it has ${counted(this.#malformed, "malformed row")}`;
    if (head.type === "string") {
      if (this.#chunksEnd > head.length) return "it has chunks beyond its length";
      if (this.#ones === head.ones) return undefined;
      return `its bit count is recorded as ${head.ones}, but its chunks have ${this.#ones}`;
    }
    if (this.#inputRows !== inputRowsOf(head.unfinished)) {
      return "the arguments of its unfinished command are incomplete";
    }
    const size = declaredSize(head);
    if (size !== this.#elements) {
      return `its size is recorded as ${size}, but it has ${counted(this.#elements, "element")}`;
    }
    if (this.#hasFutureEntry) return "it has entries after its last ID";
    if (!this.#tails.isEven) return "a long name is incomplete";
    if (!this.#groups.isEven) return "the counts of a consumer group do not match its rows";
    if (head.type === "hash") {
      const { count = 0, firstMs = 0, lastMs = 0 } = head.fieldTtls ?? {};
      const found = this.#ttls;
      if (count !== found.count || firstMs > found.firstMs || lastMs !== found.lastMs) {
        return "the summary of its field TTLs does not match the fields";
      }
    }
    return this.#indexes.isEven ? undefined : "its index does not match its elements";
  }
}
