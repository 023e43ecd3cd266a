// Commits the writes of ordered pipelines as one transaction, which is faster than visiting their partitions one after another.
// Invariant: a transaction that certainly had no effect causes no error, because its commands then run without one.
// docs/internals/redis-gateway.md, "Writes".

import { StoreError } from "../../../base/errors.ts";
import { memoize } from "../../../base/memoize.ts";
import type { CommandCall } from "../../evaluator/values/arguments.ts";
import { Refusal } from "../../evaluator/values/reply.ts";
import { ListingsNeeded } from "../../evaluator/commands/scripts/listings.ts";
import { keysOfCall } from "../../evaluator/commands/command_table.ts";
import { failureReply } from "../errors.ts";
import type { Keyspace } from "../host.ts";
import { sendPublished } from "../messages.ts";
import { GroupCommit, type GroupReplies } from "./group_commit.ts";
import type { PendingCommand, Target } from "./plan.ts";
import { KeyBusy } from "../../evaluator/formats/marks.ts";

/** After a failure, no transaction is tried for a multiple of the time that it has wasted. */
const PAUSE_FACTOR_MIN = 2;
const PAUSE_FACTOR_MAX = 64;
const PAUSE_MS_MAX = 10_000;
/** A failure doubles the factor, and a success multiplies it by this. */
const RECOVERY = 0.8;

/** The pipeline transactions of one user and database. */
class PipelineCommits {
  readonly #keyspace: Keyspace;
  readonly #groups = new GroupCommit((calls) => this.#commit(calls));
  #pauseFactor = PAUSE_FACTOR_MIN;
  /** Monotonic ms. */
  #pausedUntil = -Infinity;

  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace;
  }

  /** Pipelines that need the same servers have one transaction at a time, and the next one takes all that have waited. */
  async run(calls: readonly CommandCall[]): Promise<GroupReplies> {
    const parts = await this.#keyspace.parts();
    return await this.#groups.run([parts.serversOf(calls.flatMap(keysOfCall), true)], calls);
  }

  async #commit(calls: readonly CommandCall[]): Promise<GroupReplies> {
    const startedAt = performance.now();
    if (startedAt < this.#pausedUntil) return undefined;
    try {
      const replies = await this.#keyspace.tryTransact(calls);
      this.#pauseFactor = Math.max(PAUSE_FACTOR_MIN, this.#pauseFactor * RECOVERY);
      return replies;
    } catch (error) {
      const now = performance.now();
      this.#pausedUntil = now + Math.min(PAUSE_MS_MAX, this.#pauseFactor * (now - startedAt));
      this.#pauseFactor = Math.min(PAUSE_FACTOR_MAX, 2 * this.#pauseFactor);
      if (hadNoEffect(error)) return undefined;
      throw error;
    }
  }
}

const commitsOf = memoize((keyspace: Keyspace) => new PipelineCommits(keyspace));

function hadNoEffect(error: unknown): boolean {
  if (error instanceof StoreError) return error.outcome === "not done";
  return error instanceof Refusal || error instanceof ListingsNeeded || error instanceof KeyBusy;
}

/** @returns Whether the commands have their replies. Otherwise nothing was done. */
export async function tryCommit(
  { keyspace, messages, rowsMax }: Target,
  commands: readonly PendingCommand[],
): Promise<boolean> {
  let replies: GroupReplies;
  try {
    replies = await commitsOf(keyspace).run(
      commands.map(({ command: { name }, args }) => ({ name, args, rowsMax })),
    );
    replies &&= await sendPublished(replies, messages);
  } catch (error) {
    replies = commands.map(({ command }) => failureReply(error, command.access === "write"));
  }
  replies?.forEach((reply, i) => commands[i]!.onReply(reply));
  return replies !== undefined;
}
