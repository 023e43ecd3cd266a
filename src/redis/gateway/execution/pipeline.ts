// The data commands that a connection sends in a row. Each is planned and handed to the executor of its plan. Invariant: one
// batch runs at a time, and a command that does not fit into it waits for the next, so commands on a key keep their order.

import type { Client } from "../client.ts";
import { failureReply } from "../errors.ts";
import { mayComputeKeys } from "./computed_keys.ts";
import { KeyedCommand, PartitionBatch } from "./partition.ts";
import {
  areColocated,
  type PendingCommand,
  type Placement,
  placementOf,
  planOf,
  type Target,
} from "./plan.ts";
import { Scatter } from "./scatter.ts";
import { TransactionBatch } from "./transaction.ts";

/** See the file comment. */
export class Pipeline {
  readonly #client: Pick<Client, "keyspace" | "account">;
  readonly #writeReplies: Target["writeReplies"];
  readonly #runListing: Target["runListing"];
  /** Collected and not sent yet. */
  #batch: PartitionBatch | TransactionBatch | undefined;
  /** The same for all commands of a batch, even if the routes change. */
  #placement: Placement = "tag";
  /** If the commands of the batch may use undeclared keys, a key of theirs. Only such commands with colocated keys join them. */
  #computingKey: Uint8Array | undefined;

  constructor(
    client: Pick<Client, "keyspace" | "account">,
    writeReplies: Target["writeReplies"] = () => undefined,
    runListing?: Target["runListing"],
  ) {
    this.#runListing = runListing;
    this.#client = client;
    this.#writeReplies = writeReplies;
  }

  /** @returns A promise if the command has to wait for the batch before it. The next call must wait for that promise. */
  add(pending: PendingCommand): Promise<void> | undefined {
    try {
      if (this.#tryAdd(pending)) return undefined;
    } catch (error) {
      // If the connection were closed instead, the client would send the earlier commands again.
      return void pending.onReply(failureReply(error, false));
    }
    return this.flush()!.then(() => this.add(pending));
  }

  /** Sends the batch. @returns Resolves when all commands have their replies; `undefined` if they have them already. */
  flush(): Promise<unknown> | undefined {
    const batch = this.#batch;
    this.#batch = undefined;
    return batch?.run();
  }

  /** Never false while there is no batch. */
  #tryAdd(pending: PendingCommand): boolean {
    const { command, args, onReply } = pending;
    if (this.#batch === undefined) this.#placement = placementOf(this.#client.keyspace);
    const plan = planOf(command, args, this.#placement);
    switch (plan.kind) {
      case "local":
        onReply(plan.reply);
        return true;
      case "partition":
      case "scatter": {
        if (!this.#keepsOrder(pending, plan.kind === "partition" ? plan.key : undefined)) {
          return false;
        }
        const batch = this.#batch ??= new PartitionBatch(this.#target());
        if (!(batch instanceof PartitionBatch) || batch.isFull) return false;
        if (plan.kind === "partition") {
          batch.add(new KeyedCommand(plan.key, command, args, onReply));
        } else batch.addAll(new Scatter(pending, plan.keys).parts());
        return true;
      }
      case "transaction": {
        const batch = this.#batch ??= new TransactionBatch(this.#target());
        return batch instanceof TransactionBatch && batch.add(pending, plan.keys.length);
      }
    }
  }

  /** Whether a command may join the batch although partitions execute their commands concurrently. */
  #keepsOrder({ command, args }: PendingCommand, key: Uint8Array | undefined): boolean {
    const isComputing = key !== undefined && this.#placement !== "table" &&
      mayComputeKeys(command, args) && this.#client.keyspace.slots?.movedTo === undefined;
    if (this.#batch === undefined) {
      this.#computingKey = isComputing ? key : undefined;
      return true;
    }
    if (this.#computingKey === undefined) return !isComputing;
    return isComputing && areColocated([this.#computingKey, key], this.#placement);
  }

  #target(): Target {
    const { keyspace, account } = this.#client;
    const messages = account!.database(0)!;
    return {
      keyspace,
      messages,
      connection: this,
      writeReplies: this.#writeReplies,
      runListing: this.#runListing,
    };
  }
}
