// Commits the writes of ordered pipelines as one transaction, which is faster than visiting their partitions one after another.
// Invariant: a transaction that certainly had no effect causes no error, because its commands then run without one.
// docs/internals/redis-gateway.md, "Writes".

import { memoize } from "../../../base/memoize.ts";
import { failureReply } from "../errors.ts";
import type { Keyspace } from "../host.ts";
import { sendPublished } from "../messages.ts";
import { GroupCommit, type GroupReplies } from "./group_commit.ts";
import { OptionalCommits } from "./optional_commits.ts";
import type { PendingCommand, Target } from "./plan.ts";

/** All pipelines use the same name, so one transaction runs at a time, and the next one takes all that have waited. */
const NAMES: readonly string[] = [""];

/** The pipeline transactions of one user and database. */
const commitsOf = memoize((keyspace: Keyspace) => {
  const optional = new OptionalCommits();
  return new GroupCommit((calls) => optional.run(() => keyspace.tryTransact(calls)));
});

/** @returns Whether the commands have their replies. Otherwise nothing was done. */
export async function tryCommit(
  { keyspace, messages, rowsMax }: Target,
  commands: readonly PendingCommand[],
): Promise<boolean> {
  let replies: GroupReplies;
  try {
    replies = await commitsOf(keyspace).run(
      NAMES,
      commands.map(({ command: { name }, args }) => ({ name, args, rowsMax })),
    );
    replies &&= await sendPublished(replies, messages);
  } catch (error) {
    replies = commands.map(({ command }) => failureReply(error, command.access === "write"));
  }
  replies?.forEach((reply, i) => commands[i]!.onReply(reply));
  return replies !== undefined;
}
