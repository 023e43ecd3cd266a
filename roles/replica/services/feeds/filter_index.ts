// Who wants to hear of a hash key: groups of followers by their filter, found with one look-up for each length that a
// prefix has, whatever the number of followers.

import { latin } from "../../../../src/base/bytes.ts";
import type { FeedFilter } from "../../../../src/schema/messages/changes_rpc.ts";

/** See the file comment. `Group` is whatever stands for those with one filter. */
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
