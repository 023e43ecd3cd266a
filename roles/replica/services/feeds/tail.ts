// The end of one partition, and who waits there for changes. Each mutation is decoded once, when it can be read, and
// looked up once for each hash key. Invariants: everybody who waits here has everything up to `place`; who gets an answer
// waits no more.

import { latin } from "../../../../src/base/bytes.ts";
import type { LogPosition } from "../../../../src/schema/log_position.ts";
import type { FeedFilter } from "../../../../src/schema/messages/changes_rpc.ts";
import { decodeMutation } from "../../../../src/schema/mutation.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { type FeedMutation, feedMutation } from "./feed_mutation.ts";
import { Found } from "./found.ts";
import type { Replica } from "../../replica.ts";

/** Who has so much to hear is told before more is looked at. */
const TELL_BYTES = 1024 * 1024;
/** Mutations kept decoded for those who come back for the next ones. */
const RECENT_BYTES = 1024 * 1024;
const RECENT_MUTATIONS = 1000;

const memory = threadMemory.accounts.feeds;

/** Those with one filter. */
interface Group<Waiter> {
  readonly filter: FeedFilter;
  readonly waiters: Set<Waiter>;
  found: Found | undefined;
}

/** See the file comment. */
export class Tail<Waiter> {
  readonly driver: Replica;
  readonly #answer: (waiters: readonly Waiter[]) => void;
  readonly #groups = new FilterIndex<Group<Waiter>>((filter) => {
    return { filter, waiters: new Set(), found: undefined };
  });
  readonly #waiting = new Map<Waiter, Group<Waiter>>();
  #place: LogPosition;
  /** Consecutive, up to `place`. */
  #recent: FeedMutation[] = [];
  #recentBytes = 0;

  /** @param answer Called with who has news; it must take each of them out. */
  constructor(
    driver: Replica,
    place: LogPosition,
    answer: (waiters: readonly Waiter[]) => void,
  ) {
    this.driver = driver;
    this.#place = place;
    this.#answer = answer;
  }

  get place(): LogPosition {
    return this.#place;
  }

  get isIdle(): boolean {
    return this.#waiting.size === 0;
  }

  /** Who waits here. */
  get waiters(): Waiter[] {
    return [...this.#waiting.keys()];
  }

  /** Waits from `place` on. */
  enter(waiter: Waiter, filter: FeedFilter): void {
    const group = this.#groups.groupOf(filter);
    group.waiters.add(waiter);
    this.#waiting.set(waiter, group);
  }

  /** @returns What was found for it. */
  leave(waiter: Waiter): Found | undefined {
    const group = this.#waiting.get(waiter);
    if (group === undefined) return undefined;
    this.#waiting.delete(waiter);
    group.waiters.delete(waiter);
    if (group.waiters.size === 0) this.#groups.drop(group.filter);
    return group.found;
  }

  /** Takes in what can be read now. @returns False if memory has not all of it any more: this tail is over. */
  advance(): boolean {
    const { core } = this.driver;
    const groups = new Set<Group<Waiter>>();
    while (this.#place.decree < core.applied) {
      const encoded = core.mutation?.(this.#place.decree + 1);
      const mutation = encoded && feedMutation(decodeMutation(encoded)!);
      if (mutation === undefined || mutation.isLoad) {
        this.#tell(groups);
        // No follower gets past what is in no log without hearing of it.
        this.#answer(this.waiters);
        if (mutation === undefined) return false;
      }
      for (const change of mutation.changes) {
        this.#groups.match(change.hashKey, (group) => {
          group.found ??= new Found();
          group.found.addOne(mutation, change);
          groups.add(group);
        });
      }
      this.#keep(mutation);
      this.#place = { decree: mutation.decree, timestampUs: mutation.timestampUs };
      if (groups.values().some((group) => group.found!.bytes >= TELL_BYTES)) this.#tell(groups);
    }
    this.#tell(groups);
    return true;
  }

  #tell(groups: Set<Group<Waiter>>): void {
    if (groups.size === 0) return;
    this.#answer([...groups].flatMap(({ waiters }) => [...waiters]));
    for (const group of groups) group.found = undefined;
    groups.clear();
  }

  #keep(mutation: FeedMutation): void {
    this.#recent.push(mutation);
    this.#recentBytes += mutation.bytes;
    memory.usedBytes += mutation.bytes;
    // Half of them at once: one by one each would move all others.
    const isMuch = this.#recent.length > RECENT_MUTATIONS || this.#recentBytes > RECENT_BYTES;
    if (isMuch || memory.isExceeded) this.forget(Math.ceil(this.#recent.length / 2));
  }

  /** Releases the oldest recent mutations, all by default. Consumers that need them read the log instead. */
  forget(count = Infinity): void {
    const bytes = this.#recent.splice(0, count).reduce((sum, { bytes }) => sum + bytes, 0);
    this.#recentBytes -= bytes;
    memory.usedBytes -= bytes;
  }

  /** The mutations behind a position, if they are still here; none of them if it is `place`. */
  behind({ decree, timestampUs }: LogPosition): readonly FeedMutation[] | undefined {
    if (decree === this.#place.decree) {
      return timestampUs === this.#place.timestampUs ? [] : undefined;
    }
    const first = this.#recent[0]?.decree ?? Infinity;
    if (decree < first || decree > this.#place.decree) return undefined;
    if (this.#recent[decree - first]!.timestampUs !== timestampUs) return undefined;
    return this.#recent.slice(decree - first + 1);
  }
}

/**
 * Who wants to hear of a hash key: groups of followers by their filter, found with one look-up for each length that a
 * prefix has, whatever the number of followers. `Group` is whatever stands for those with one filter.
 */
export class FilterIndex<Group> {
  readonly #make: (filter: FeedFilter) => Group;
  #all: Group | undefined;
  readonly #hashKeys = new Map<string, Group>();
  /** By length of the prefix, then by the prefix. */
  readonly #prefixes = new Map<number, Map<string, Group>>();

  constructor(make: (filter: FeedFilter) => Group) {
    this.#make = make;
  }

  /** The group of a filter; made if it is the first. */
  groupOf(filter: FeedFilter): Group {
    if (filter.kind === "all") return this.#all ??= this.#make(filter);
    const groups = this.#groupsOf(filter);
    const name = latin(filter.key);
    let group = groups.get(name);
    if (group === undefined) groups.set(name, group = this.#make(filter));
    return group;
  }

  /** The group is empty. */
  drop(filter: FeedFilter): void {
    if (filter.kind === "all") {
      this.#all = undefined;
      return;
    }
    const groups = this.#groupsOf(filter);
    groups.delete(latin(filter.key));
    if (filter.kind === "prefix" && groups.size === 0) this.#prefixes.delete(filter.key.length);
  }

  /** Calls `see` with every group whose filter a hash key passes. */
  match(hashKey: Uint8Array, see: (group: Group) => void): void {
    if (this.#all !== undefined) see(this.#all);
    const exact = this.#hashKeys.size === 0 ? undefined : this.#hashKeys.get(latin(hashKey));
    if (exact !== undefined) see(exact);
    for (const [length, groups] of this.#prefixes) {
      if (length > hashKey.length) continue;
      const group = groups.get(latin(hashKey.subarray(0, length)));
      if (group !== undefined) see(group);
    }
  }

  #groupsOf({ kind, key }: FeedFilter): Map<string, Group> {
    if (kind === "hashKey") return this.#hashKeys;
    let groups = this.#prefixes.get(key.length);
    if (groups === undefined) this.#prefixes.set(key.length, groups = new Map());
    return groups;
  }
}
