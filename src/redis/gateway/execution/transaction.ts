// The executor of commands that must be atomic across partitions. Consecutive ones share a transaction while they fit into it.

import { latin } from "../../../base/bytes.ts";
import { adviceOf, Err, hasCode, StoreError } from "../../../base/errors.ts";
import { memoize } from "../../../base/memoize.ts";
import { SMALL_TRANSACTION_KEYS_MAX } from "../../../schema/messages/transaction_records.ts";
import { WRITE_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import type { CommandCall } from "../../evaluator/values/arguments.ts";
import { Refusal, refusal, type Reply } from "../../evaluator/values/reply.ts";
import { keysOf, keysOfCall } from "../../evaluator/commands/command_table.ts";
import { ListingsNeeded } from "../../evaluator/commands/scripts/listings.ts";
import { failureReply } from "../errors.ts";
import type { Keyspace, Suspend } from "../host.ts";
import { sendPublished } from "../messages.ts";
import { GroupCommit } from "./group_commit.ts";
import {
  ABANDONED,
  areColocated,
  completeListing,
  type PendingCommand,
  placementOf,
  type Target,
} from "./plan.ts";
import { isTooLarge, routeOf } from "./route.ts";
import { runKeyByKey, sizeRefusal } from "./scatter.ts";

/** A command with more arguments does not share a transaction with other connections. */
const SHARED_ARGUMENTS_MAX = 2000;

const DIVIDE_ADVICE = "divide the command, or set redis-multi=ordered to run it key by key";

/** Whether a transaction was rejected, so that nothing was done and a retry is useless. */
export function isRejected(error: unknown): error is StoreError {
  return error instanceof StoreError && adviceOf(error.code) === "never";
}

/** Whether the commands exceed the limits of a transaction, or the table has no transactions. */
function isBeyondTransaction(error: unknown): error is StoreError {
  return hasCode(error, Err.INVALID_DATA, Err.OPERATION_DISABLED);
}

/** The reply to a failure of {@link Keyspace.transact}. */
export function transactionFailure(error: unknown, isWrite: boolean): Reply {
  if (!isBeyondTransaction(error)) return failureReply(error, isWrite);
  return refusal(`CROSSSLOT ${error.detail}; keys with the same {tag} share a partition`);
}

/** Executes one command atomically, outside a pipeline. @param key Any of its keys @throws {StoreError} */
export async function runAtomically(
  keyspace: Keyspace,
  key: Uint8Array,
  call: CommandCall,
  suspend?: Suspend,
): Promise<Reply> {
  const keys = keysOfCall(call);
  const isColocated = areColocated(keys, placementOf(keyspace));
  return (await (isColocated
    ? keyspace.run(key, [call], [], suspend)
    : keyspace.transact([call], [], suspend)))![0]!;
}

/** Whether a transaction had no effect, and may have failed because of only one of its commands. */
function maySucceedApart(error: unknown): boolean {
  return isRejected(error) || error instanceof ListingsNeeded || error instanceof Refusal ||
    hasCode(error, Err.DISK_INSUFFICIENT);
}

/** Whether a command could give up its atomicity after this failure. docs/develop/redis-compatibility.md, "Without transactions". */
function runsKeyByKey({ command, args }: PendingCommand, error: unknown): error is StoreError {
  if (command.joining === "never" || !(error instanceof StoreError)) return false;
  // MGET stays atomic, because it can be read from a snapshot.
  if (error.code === Err.INVALID_DATA) return routeOf(command, args, true).route === "none";
  return error.code === Err.OPERATION_DISABLED;
}

/** A group does not wait for a busy key, because the commands on its other keys would queue behind it. */
const refuseToWait: Suspend = () => Promise.reject(new StoreError(Err.KEY_BUSY));

/** Reads do not join writes, so that they cannot fail with them. */
const groupsOf = memoize((keyspace: Keyspace) => {
  const newGroups = (): GroupCommit =>
    new GroupCommit((calls, members) =>
      keyspace.transact(calls, [], refuseToWait).catch((error) => {
        const isBusy = hasCode(error, Err.KEY_BUSY);
        if (isBusy || (members > 1 && maySucceedApart(error))) return undefined;
        throw error;
      })
    );
  return { reads: newGroups(), writes: newGroups() };
});

/** See the file comment. */
export class TransactionBatch {
  readonly #target: Target;
  readonly #commands: PendingCommand[] = [];
  #keys = 0;
  #bytes = 0;

  constructor(target: Target) {
    this.#target = target;
  }

  /** @returns False if the transaction is full. */
  add(pending: PendingCommand, keys: number): boolean {
    this.#keys += keys;
    for (const { length } of pending.args) this.#bytes += length;
    const isFull = this.#keys > SMALL_TRANSACTION_KEYS_MAX || this.#bytes > WRITE_BYTES_MAX / 2;
    if (isFull && this.#commands.length > 0) return false;
    this.#commands.push(pending);
    return true;
  }

  /** Resolves when every command has its reply. */
  async run(commands: readonly PendingCommand[] = this.#commands): Promise<void> {
    const { messages, sender } = this.#target;
    if (sender.hasAbandoned) return commands.forEach(({ onReply }) => onReply(ABANDONED));
    const isWrite = commands.some(({ command }) => command.access === "write");
    let replies: readonly Reply[];
    try {
      const received = await this.#transact(commands, isWrite);
      replies = await (completeListing(this.#target, commands, received) ??
        sendPublished(received, messages));
    } catch (error) {
      if (commands.length > 1 && maySucceedApart(error)) {
        // Only one of them may be the cause.
        for (const pending of commands) {
          await this.#target.writeReplies();
          await this.run([pending]);
        }
        return;
      }
      if (runsKeyByKey(commands[0]!, error)) {
        if (this.#target.mayDivide || error.code === Err.OPERATION_DISABLED) {
          return await runKeyByKey(this.#target, commands[0]!);
        }
        return commands[0]!.onReply(
          sizeRefusal(this.#target.keyspace, commands[0]!) ??
            refusal(`CROSSSLOT ${error.detail}; ${DIVIDE_ADVICE}`),
        );
      }
      if (isTooLarge(commands[0]!.command, error)) {
        return commands[0]!.onReply(await this.#target.runLarge(commands[0]!));
      }
      replies = Array<Reply>(commands.length).fill(transactionFailure(error, isWrite));
    }
    commands.forEach(({ onReply }, i) => onReply(replies[i]!));
  }

  /** MGET, MSET, DEL and the like take little work, so they may share a transaction with other connections. */
  async #transact(
    commands: readonly PendingCommand[],
    isWrite: boolean,
  ): Promise<readonly Reply[]> {
    const { keyspace, rowsMax, suspend } = this.#target;
    const calls = commands.map(({ command: { name }, args }) => ({ name, args, rowsMax }));
    if (
      commands.every(({ command, args }) =>
        command.joining !== "never" && args.length <= SHARED_ARGUMENTS_MAX
      )
    ) {
      const keys = commands.flatMap(({ command, args }) => keysOf(command, args));
      // A command must not fail because another one needs a server that does not respond.
      const servers = (await keyspace.parts()).serversOf(keys, isWrite);
      const names = keys.map((key) => `${servers} ${latin(key)}`);
      const replies = await groupsOf(keyspace)[isWrite ? "writes" : "reads"].run(names, calls);
      if (replies !== undefined) return replies;
    }
    return (await keyspace.transact(calls, [], suspend))!;
  }
}
