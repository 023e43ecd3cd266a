// Joins the transactions of several connections that would otherwise queue for the same keys or partitions.
// Invariant: the commands of each connection stay together and in order. docs/internals/redis-gateway.md, "Group commit".

import type { CommandCall } from "../../evaluator/values/arguments.ts";
import type { Reply } from "../../evaluator/values/reply.ts";

const GROUP_ARGUMENTS_MAX = 8000;
const GROUP_BYTES_MAX = 1024 * 1024;

/** The result of a transaction; `undefined` if nothing was done, and each connection has to run its commands itself. */
export type GroupReplies = readonly Reply[] | undefined;

/** What the members of a group have in common: a name such as a key, or only their coordinator partition. */
export type GroupKind = "name" | "coordinator";

type Commit = (
  calls: readonly CommandCall[],
  members: number,
  kind: GroupKind,
) => Promise<GroupReplies>;

/** One transaction. */
class Group {
  readonly kind: GroupKind;
  readonly calls: CommandCall[] = [];
  readonly names = new Set<string>();
  readonly replies = Promise.withResolvers<GroupReplies>();
  /** The groups that wait for this one. The kinds never mix, because a member with a common key may not need the coordinator. */
  readonly next: Record<GroupKind, Group | undefined> = { name: undefined, coordinator: undefined };
  members = 0;
  arguments = 0;
  bytes = 0;
  isStarted = false;

  constructor(kind: GroupKind) {
    this.kind = kind;
  }

  get isOpen(): boolean {
    return !this.isStarted && this.arguments < GROUP_ARGUMENTS_MAX && this.bytes < GROUP_BYTES_MAX;
  }
}

/** The groups of one user and database. */
export class GroupCommit {
  readonly #commit: Commit;
  /** The last group that has used each name. */
  readonly #groups = new Map<string, Group>();
  #members = 0;

  constructor(commit: Commit) {
    this.#commit = commit;
  }

  /** The members of all running and waiting groups. */
  get members(): number {
    return this.#members;
  }

  /** The distinct names of all running and waiting groups. */
  get names(): number {
    return this.#groups.size;
  }

  /**
   * Starts at once, unless a running group has one of the `names`.
   *
   * @param coordinator The name of a partition that the commands need. It counts as a further name if no other one is in use.
   * @throws What the commit throws
   */
  async run(
    names: readonly string[],
    calls: readonly CommandCall[],
    coordinator?: string,
  ): Promise<GroupReplies> {
    let taken = names.find((name) => this.#groups.has(name));
    let kind: GroupKind = "name";
    if (taken === undefined && coordinator !== undefined) {
      kind = "coordinator";
      names = [...names, coordinator];
      if (this.#groups.has(coordinator)) taken = coordinator;
    }
    let group = taken === undefined ? new Group(kind) : this.#groups.get(taken)!;
    while (!group.isOpen || group.kind !== kind) group = group.next[kind] ??= new Group(kind);
    const start = group.calls.length;
    group.members++;
    this.#members++;
    for (const call of calls) {
      group.calls.push(call);
      group.arguments += call.args.length;
      for (const { length } of call.args) group.bytes += length;
    }
    for (const name of names) {
      group.names.add(name);
      this.#groups.set(name, group);
    }
    if (taken === undefined) this.#start(group);
    return (await group.replies.promise)?.slice(start, start + calls.length);
  }

  #start(group: Group): void {
    group.isStarted = true;
    group.replies.resolve(
      this.#commit(group.calls, group.members, group.kind).finally(() => {
        this.#members -= group.members;
        for (const name of group.names) {
          if (this.#groups.get(name) === group) this.#groups.delete(name);
        }
        for (const next of Object.values(group.next)) if (next !== undefined) this.#start(next);
      }),
    );
  }
}
