// The executor of commands that must be atomic across partitions. Consecutive ones share a transaction while they fit into it.

import { adviceOf, Err, StoreError } from "../../../base/errors.ts";
import { SMALL_TRANSACTION_KEYS_MAX } from "../../../schema/messages/transaction_records.ts";
import { WRITE_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import type { CommandCall } from "../../evaluator/command.ts";
import { COMMANDS, keysOf } from "../../evaluator/command_table.ts";
import { refusal, type Reply } from "../../evaluator/reply.ts";
import { ListingsNeeded } from "../../evaluator/scripts/listings.ts";
import { failureReply } from "../errors.ts";
import type { Keyspace } from "../host.ts";
import { sendPublished } from "../messages.ts";
import { PartitionBatch } from "./partition.ts";
import {
  areColocated,
  completeListing,
  type PendingCommand,
  placementOf,
  type Target,
} from "./plan.ts";
import { Scatter } from "./scatter.ts";

/** Whether a transaction was rejected, so that nothing was done and a retry is useless. */
export function isRejected(error: unknown): error is StoreError {
  return error instanceof StoreError && adviceOf(error.code) === "never";
}

/** Whether the commands exceed the limits of a transaction, or the table has no transactions. */
function isBeyondTransaction(error: unknown): error is StoreError {
  return error instanceof StoreError &&
    (error.code === Err.INVALID_DATA || error.code === Err.OPERATION_DISABLED);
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
): Promise<Reply> {
  const keys = keysOf(COMMANDS.get(call.name)!, call.args);
  const isColocated = areColocated(keys, placementOf(keyspace));
  return (await (isColocated ? keyspace.run(key, [call]) : keyspace.transact([call])))![0]!;
}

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
    const { keyspace, messages } = this.#target;
    let replies: readonly Reply[];
    try {
      const calls = commands.map(({ command: { name }, args }) => ({ name, args }));
      const received = (await keyspace.transact(calls))!;
      replies = await (completeListing(this.#target, commands, received) ??
        sendPublished(received, messages));
    } catch (error) {
      if (commands.length > 1 && (isRejected(error) || error instanceof ListingsNeeded)) {
        // Only one of them may be the cause.
        for (const pending of commands) await this.run([pending]);
        return;
      }
      const { command, args } = commands[0]!;
      if (isBeyondTransaction(error) && command.joining !== "never") {
        // MSET gives up its atomicity rather than fail.
        const batch = new PartitionBatch(this.#target);
        batch.addAll(new Scatter(commands[0]!, keysOf(command, args)).parts());
        return void await batch.run();
      }
      const isWrite = commands.some(({ command }) => command.access === "write");
      replies = Array<Reply>(commands.length).fill(transactionFailure(error, isWrite));
    }
    commands.forEach(({ onReply }, i) => onReply(replies[i]!));
  }
}
