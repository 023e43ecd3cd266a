// A group of consumers of a stream: how far it has read, and which consumer has which entry and has not acknowledged it.
// Invariants: an entry is pending for one consumer at most; the counts in the rows of the group and of its consumers are those
// of the rows of pending entries. docs/internals/redis-format.md.

import { getBigU64BE, getU32BE, putBigU64BE, putU32BE } from "../../../base/integers.ts";
import { compareBytes, concatBytes, EMPTY, equalBytes, toHex } from "../../../base/bytes.ts";
import { checkRows } from "../values/limits.ts";
import { Refusal } from "../values/reply.ts";
import { type CommandContext, limitsOf } from "../view/context.ts";
import {
  behind,
  entryNameBytes,
  entryNameFrom,
  type GroupName,
  haveRoom,
  restOf,
  type StreamHead,
} from "../formats/heads.ts";
import { StructureKey } from "./structure_key.ts";
import { NAME_MAX, rowName } from "./stream_entries.ts";
import { collect, joinPages, mapPages, type Pages } from "../view/paging.ts";
import { memberPages } from "./member_pages.ts";

/** Rows name consumers, some of them twice. */
const NAME_BYTES_MAX = 4096;
/** Entries that were read cannot be told from the names when some were deleted between them. */
export const UNKNOWN = -1;

/** An entry that a consumer has got. */
export interface Delivery {
  readonly consumer: Uint8Array;
  /** Unix ms. */
  readonly atMs: number;
  readonly times: number;
}

export type PendingEntry = readonly [id: bigint, delivery: Delivery];

export interface Consumer {
  readonly name: Uint8Array;
  /** When it asked last, Unix ms. */
  readonly seenMs: number;
  /** When it got or claimed something last; 0 = never. */
  readonly activeMs: number;
  readonly pending: number;
}

export interface State {
  /** The newest entry that a consumer was given. */
  readonly last: bigint;
  /** No newer entry was ever pending: most need not be looked for. */
  readonly top: bigint;
  /** Entries up to there since the first one ever; or {@link UNKNOWN}. */
  readonly read: number;
  readonly pending: number;
  readonly consumers: number;
}

export const NEW: State = { last: 0n, top: 0n, read: UNKNOWN, pending: 0, consumers: 0 };

export function encodeState({ last, top, read, pending, consumers }: State): Uint8Array {
  const stored = new Uint8Array(48);
  stored.set(entryNameBytes(last));
  stored.set(entryNameBytes(top), 16);
  putBigU64BE(stored, 32, BigInt(read));
  putU32BE(stored, 40, pending);
  putU32BE(stored, 44, consumers);
  return stored;
}

export function decodeState(stored: Uint8Array): State {
  return {
    last: entryNameFrom(stored),
    top: entryNameFrom(stored, 16),
    read: Number(BigInt.asIntN(64, getBigU64BE(stored, 32))),
    pending: getU32BE(stored, 40),
    consumers: getU32BE(stored, 44),
  };
}

export function encodeConsumer({ seenMs, activeMs, pending }: Consumer): Uint8Array {
  const stored = new Uint8Array(20);
  putBigU64BE(stored, 0, BigInt(seenMs));
  putBigU64BE(stored, 8, BigInt(activeMs));
  putU32BE(stored, 16, pending);
  return stored;
}

export function decodeConsumer(name: Uint8Array, stored: Uint8Array): Consumer {
  const [seenMs, activeMs] = [0, 8].map((at) => Number(getBigU64BE(stored, at))) as [
    number,
    number,
  ];
  return { name, seenMs, activeMs, pending: getU32BE(stored, 16) };
}

function encodeDelivery({ atMs, times, consumer }: Delivery): Uint8Array {
  const stored = new Uint8Array(16 + consumer.length);
  putBigU64BE(stored, 0, BigInt(atMs));
  putBigU64BE(stored, 8, BigInt(times));
  stored.set(consumer, 16);
  return stored;
}

export function decodeDelivery(stored: Uint8Array): Delivery {
  const [atMs, times] = [0, 8].map((at) => Number(getBigU64BE(stored, at))) as [number, number];
  return { atMs, times, consumer: stored.subarray(16) };
}

/** What begins the rows of a consumer's entries. */
export function ownerOf(consumer: Uint8Array): Uint8Array {
  return concatBytes([new Uint8Array([consumer.length >> 8, consumer.length & 0xff]), consumer]);
}

function checkName(name: Uint8Array): void {
  if (name.length <= NAME_BYTES_MAX) return;
  throw new Refusal(`ERR the name of a group or consumer has at most ${NAME_BYTES_MAX} bytes`);
}

/** See the file comment. What is changed is stored by {@link save}, but for rows of pending entries. */
export class Group {
  readonly key: StructureKey;
  readonly head: StreamHead;
  readonly name: Uint8Array;
  state: State;
  readonly #life: bigint;
  readonly #context: CommandContext;
  /** What is in its row. */
  #stored: State | undefined;
  /** Consumers that were changed. */
  readonly #changed = new Map<string, Consumer>();

  constructor(
    context: CommandContext,
    key: StructureKey,
    head: StreamHead,
    { name, life }: GroupName,
  ) {
    this.key = key;
    this.head = head;
    this.name = name;
    this.#life = life;
    this.#context = context;
    const stored = key.getMember(life, "group", EMPTY);
    this.#stored = stored && decodeState(stored);
    this.state = this.#stored ?? NEW;
  }

  /** @returns `undefined`: there is no such stream, or no such group of it */
  static find(context: CommandContext, stream: Uint8Array, name: Uint8Array): Group | undefined {
    const key = new StructureKey(context, stream);
    const head = key.of("stream");
    const found = head?.groups.find((one) => equalBytes(one.name, name));
    return found && new Group(context, key, head!, found);
  }

  /** All groups of a stream. */
  static all(context: CommandContext, key: StructureKey, head: StreamHead): readonly Group[] {
    return head.groups.map((one) => new Group(context, key, head, one));
  }

  /** Adds a group to a stream. @returns The stream with it. @throws {Refusal} */
  static make(
    context: CommandContext,
    key: StructureKey,
    head: StreamHead,
    name: Uint8Array,
    from: Pick<State, "last" | "read">,
  ): StreamHead {
    checkName(name);
    const made = { name, life: context.nextGeneration() };
    const groups = [...head.groups, made].sort((a, b) => compareBytes(a.name, b.name));
    if (!haveRoom(groups)) {
      throw new Refusal("ERR the names of a stream's groups have at most 32 KiB together");
    }
    const group = new Group(context, key, head, made);
    group.state = { ...NEW, ...from };
    group.save();
    return { ...head, groups };
  }

  save(): void {
    for (const one of this.#changed.values()) {
      this.key.putMember(this.#life, "consumer", one.name, encodeConsumer(one));
    }
    this.#changed.clear();
    if (this.state === this.#stored) return;
    this.key.putMember(this.#life, "group", EMPTY, encodeState(this.state));
    this.#stored = this.state;
  }

  consumer(name: Uint8Array): Consumer | undefined {
    const changed = this.#changed.get(toHex(name));
    if (changed !== undefined) return changed;
    const stored = this.key.getMember(this.#life, "consumer", name);
    return stored && decodeConsumer(name, stored);
  }

  /** A consumer that asks now; it is made if there is none. @param isActive It gets or claims something */
  see(name: Uint8Array, isActive: boolean): void {
    const { nowMs } = this.#context;
    let known = this.consumer(name);
    if (known === undefined) {
      checkName(name);
      known = { name, seenMs: nowMs, activeMs: 0, pending: 0 };
      this.state = { ...this.state, consumers: this.state.consumers + 1 };
    }
    this.#change({ ...known, seenMs: nowMs, activeMs: isActive ? nowMs : known.activeMs });
  }

  /** Adds a consumer without pending entries, which does not exist yet. */
  add(consumer: Omit<Consumer, "pending">): void {
    checkName(consumer.name);
    this.state = { ...this.state, consumers: this.state.consumers + 1 };
    this.#change({ ...consumer, pending: 0 });
  }

  #change(consumer: Consumer): void {
    this.#changed.set(toHex(consumer.name), consumer);
  }

  #count(consumer: Uint8Array, by: number): void {
    const known = this.consumer(consumer);
    if (known !== undefined) this.#change({ ...known, pending: known.pending + by });
  }

  /** By their names. */
  consumerPages(): Pages<Consumer> {
    return mapPages(
      memberPages(this.#context, this.key, this.#life, "consumer"),
      ({ sortKey, value }) => decodeConsumer(restOf(sortKey), value),
    );
  }

  /** Removes a consumer with everything that it has. @returns How much that was; `undefined`: there is none. @throws {Refusal} */
  dismiss(name: Uint8Array): number | undefined {
    const known = this.consumer(name);
    if (known === undefined) return undefined;
    checkRows(known.pending, limitsOf(this.key.context));
    for (const id of this.owned(name, 0n, NAME_MAX, Infinity)) this.acknowledge(id);
    this.#changed.delete(toHex(name));
    this.key.removeMember(this.#life, "consumer", name);
    this.state = { ...this.state, consumers: this.state.consumers - 1 };
    return known.pending;
  }

  delivery(id: bigint): Delivery | undefined {
    const stored = this.key.getMember(this.#life, "pending", entryNameBytes(id));
    return stored && decodeDelivery(stored);
  }

  /** Notes that a consumer, which there is, has an entry now, and no other one. */
  deliver(id: bigint, delivery: Delivery): void {
    const isNewest = id > this.state.top;
    const before = isNewest ? undefined : this.delivery(id);
    const isSame = before !== undefined && equalBytes(before.consumer, delivery.consumer);
    if (before !== undefined && !isSame) this.acknowledge(id);
    const name = entryNameBytes(id);
    this.key.putMember(this.#life, "pending", name, encodeDelivery(delivery));
    if (isSame) return;
    const { consumer } = delivery;
    this.key.putMember(this.#life, "owned", concatBytes([ownerOf(consumer), name]), EMPTY);
    this.#count(consumer, 1);
    const top = isNewest ? id : this.state.top;
    this.state = { ...this.state, top, pending: this.state.pending + 1 };
  }

  /** An entry belongs to no consumer any more. @returns Whether it was pending */
  acknowledge(id: bigint): boolean {
    const before = this.delivery(id);
    if (before === undefined) return false;
    const name = entryNameBytes(id);
    this.key.removeMember(this.#life, "pending", name);
    this.key.removeMember(this.#life, "owned", concatBytes([ownerOf(before.consumer), name]));
    this.#count(before.consumer, -1);
    this.state = { ...this.state, pending: this.state.pending - 1 };
    return true;
  }

  /** Pending entries between two names, both included. */
  pendingPages(from = 0n, to = NAME_MAX, count = Infinity, reverse = false): Pages<PendingEntry> {
    const range = { from: entryNameBytes(from), to: behind(entryNameBytes(to)), count, reverse };
    return mapPages(
      memberPages(this.#context, this.key, this.#life, "pending", range),
      (row) => [rowName(row), decodeDelivery(row.value)],
    );
  }

  /** The same for a bounded count. */
  pending(from: bigint, to: bigint, count: number, reverse = false): readonly PendingEntry[] {
    return collect(this.pendingPages(from, to, count, reverse));
  }

  /** Those of one consumer. */
  ownedPages(consumer: Uint8Array, from = 0n, to = NAME_MAX, count = Infinity): Pages<bigint> {
    const owner = ownerOf(consumer);
    const range = {
      from: concatBytes([owner, entryNameBytes(from)]),
      to: behind(concatBytes([owner, entryNameBytes(to)])),
      count,
    };
    return mapPages(
      memberPages(this.#context, this.key, this.#life, "owned", range),
      ({ sortKey }) => entryNameFrom(restOf(sortKey).subarray(owner.length)),
    );
  }

  /** The same for a bounded count. */
  owned(consumer: Uint8Array, from: bigint, to: bigint, count: number): readonly bigint[] {
    return collect(this.ownedPages(consumer, from, to, count));
  }

  withDeliveries(ids: Pages<bigint>): Pages<PendingEntry> {
    return joinPages(this.#context, ids, (page) => page.map((id) => [id, this.delivery(id)!]));
  }
}
