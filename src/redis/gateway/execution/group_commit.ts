// Joins the transactions of several connections that would otherwise queue for the same keys.
// Invariant: the commands of each connection stay together and in order. docs/internals/redis-gateway.md, "Group commit".

import type { CommandCall } from "../../evaluator/values/arguments.ts";
import type { Reply } from "../../evaluator/values/reply.ts";

const GROUP_ARGUMENTS_MAX = 8000;
const GROUP_BYTES_MAX = 1024 * 1024;

/** The result of a transaction; `undefined` if nothing was done, and each connection has to run its commands itself. */
export type GroupReplies = readonly Reply[] | undefined;

/** One transaction. */
class Group {
  readonly calls: CommandCall[] = [];
  readonly names = new Set<string>();
  readonly replies = Promise.withResolvers<GroupReplies>();
  members = 0;
  arguments = 0;
  bytes = 0;
  isStarted = false;
  /** The group that waits for this one. */
  next: Group | undefined;

  get isOpen(): boolean {
    return !this.isStarted && this.arguments < GROUP_ARGUMENTS_MAX && this.bytes < GROUP_BYTES_MAX;
  }
}

/** The groups of one user and database. */
export class GroupCommit {
  readonly #commit: (calls: readonly CommandCall[], members: number) => Promise<GroupReplies>;
  /** The last group that has used each name. */
  readonly #groups = new Map<string, Group>();

  constructor(commit: (calls: readonly CommandCall[], members: number) => Promise<GroupReplies>) {
    this.#commit = commit;
  }

  /** Starts at once, unless a running group has one of the `names`. @throws What the commit throws */
  async run(names: readonly string[], calls: readonly CommandCall[]): Promise<GroupReplies> {
    const taken = names.find((name) => this.#groups.has(name));
    let group = taken === undefined ? new Group() : this.#groups.get(taken)!;
    while (!group.isOpen) group = group.next ??= new Group();
    const start = group.calls.length;
    group.members++;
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
      this.#commit(group.calls, group.members).finally(() => {
        for (const name of group.names) {
          if (this.#groups.get(name) === group) this.#groups.delete(name);
        }
        if (group.next !== undefined) this.#start(group.next);
      }),
    );
  }
}
