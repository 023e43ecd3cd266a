// The data commands that a connection sends in a row. Each is planned and handed to the executor of its plan. Invariant: one
// batch runs at a time, and a command that does not fit into it waits for the next, so commands on a key keep their order.

import type { Client } from "../client.ts";
import { failureReply } from "../errors.ts";
import { PartitionBatch } from "./partition.ts";
import { type PendingCommand, type Placement, placementOf, planOf, type Target } from "./plan.ts";
import { isChunked, scatterByKey, scatterInChunks } from "./scatter.ts";
import { TransactionBatch } from "./transaction.ts";

/** See the file comment. */
export class Pipeline {
  readonly #client: Pick<Client, "keyspace" | "account">;
  /** Collected and not sent yet. */
  #batch: { run(): Promise<unknown> } | undefined;
  /** The same for all commands of a batch, even if the routes change. */
  #placement: Placement = "tag";

  constructor(client: Pick<Client, "keyspace" | "account">) {
    this.#client = client;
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
    const { keyspace } = this.#client;
    const isFirst = this.#batch === undefined;
    if (isFirst) this.#placement = placementOf(keyspace);
    const plan = planOf(command, args, this.#placement);
    switch (plan.kind) {
      case "local":
        onReply(plan.reply);
        return true;
      case "partition": {
        const mayBeLocal = isFirst && command.access === "read" && command.group !== "scripting";
        const replies = mayBeLocal && keyspace.tryLocal?.(plan.key, [{ name: command.name, args }]);
        if (!replies) return this.#partitionBatch()?.add(plan.key, pending) === true;
        onReply(replies[0]!);
        return true;
      }
      case "scatter": {
        if (isChunked(command, plan.keys, keyspace)) {
          this.#batch ??= { run: () => scatterInChunks(keyspace, pending, plan.keys) };
          return isFirst;
        }
        const batch = this.#partitionBatch();
        if (batch === undefined || !batch.hasRoom(plan.keys, args)) return false;
        scatterByKey(batch, pending, plan.keys);
        return true;
      }
      case "transaction": {
        const batch = this.#batch ??= new TransactionBatch(this.#target());
        return batch instanceof TransactionBatch && batch.add(pending, plan.keys.length);
      }
    }
  }

  /** `undefined` if a batch of another kind is being collected. */
  #partitionBatch(): PartitionBatch | undefined {
    const batch = this.#batch ??= new PartitionBatch(this.#target(), this.#placement);
    return batch instanceof PartitionBatch ? batch : undefined;
  }

  #target(): Target {
    const { keyspace, account } = this.#client;
    return { keyspace, messages: account!.database(0)! };
  }
}
