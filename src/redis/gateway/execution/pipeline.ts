// The data commands that a connection sends in a row. They are planned and collected into a batch, which is either ordered or
// concurrent. Invariant: one batch runs at a time, and a command that does not fit into it waits for the next.

import type { Reply } from "../../evaluator/values/reply.ts";
import type { Client } from "../client.ts";
import { failureReply } from "../errors.ts";
import type { Parts, Suspend } from "../host.ts";
import { OrderedBatch } from "./ordered.ts";
import { runSteps, WINDOW_MAX } from "./partition.ts";
import {
  mayComputeKeys,
  type PendingCommand,
  type Placement,
  placementOf,
  type Plan,
  planOf,
  type Step,
  type Target,
} from "./plan.ts";
import { runLarge } from "./large.ts";
import { type KeyedRead, readUnchanged } from "./snapshot_reads.ts";

/** In a table with concurrent pipelines, so many commands in a row that need no order get a batch of their own. */
const CONCURRENT_MIN = 16;

/** Without a host, commands have no row budget, and no reply is streamed. */
type Sender =
  & Pick<Client, "keyspace" | "account">
  & Partial<Pick<Client, "host" | "suspend" | "whileConnected" | "hasAbandoned">>;

/** See the file comment. */
export class Pipeline {
  readonly #client: Sender;
  readonly #writeReplies: Target["writeReplies"];
  readonly #runListing: Target["runListing"];
  /** Collected and not sent yet. */
  #steps: Step[] = [];
  /** How many of the last steps may run concurrently. */
  #concurrent = 0;
  /** The same for all commands of a batch, even if the routes change. */
  #placement: Placement = "tag";
  #isOrdered = true;
  /** The plan of all commands until the next flush, if the routes could not be loaded. */
  #failure: Plan | undefined;

  constructor(
    client: Sender,
    writeReplies: Target["writeReplies"] = () => undefined,
    runListing?: Target["runListing"],
  ) {
    this.#runListing = runListing;
    this.#client = client;
    this.#writeReplies = writeReplies;
  }

  /** @returns A promise if the command has to wait for the routes or the batch before it. The next call must wait for that promise. */
  add(pending: PendingCommand): Promise<void> | undefined {
    if (this.#steps.length > 0 || this.#failure !== undefined) return this.#add(pending);
    const begin = ({ policy }: Parts): Promise<void> | undefined => {
      this.#placement = placementOf(this.#client.keyspace);
      this.#isOrdered = policy.pipelines !== "concurrent";
      return this.#add(pending);
    };
    const parts = this.#client.keyspace.parts();
    if (!(parts instanceof Promise)) return begin(parts);
    return parts.then(begin, (error) => {
      this.#failure = { kind: "local", reply: failureReply(error, false) };
      return this.#add(pending);
    });
  }

  #add(pending: PendingCommand): Promise<void> | undefined {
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
    const steps = this.#steps;
    const isConcurrent = this.#concurrent === steps.length;
    this.#failure = undefined;
    if (steps.length === 0) return undefined;
    this.#steps = [];
    this.#concurrent = 0;
    const needsOneRequest = steps.length === 1 && steps[0]!.plan.kind === "partition";
    return isConcurrent || needsOneRequest
      ? runSteps(this.#target(), steps, "concurrent")
      : new OrderedBatch(this.#target(), steps).run();
  }

  /** Tries to execute reads atomically without a transaction. @returns `undefined` if they need one. @throws {StoreError} */
  async readTogether(
    commands: readonly Pick<PendingCommand, "command" | "args">[],
  ): Promise<Reply[] | undefined> {
    const { keyspace } = this.#client;
    const { policy } = await keyspace.parts();
    // A rate limit would count each command instead of one transaction.
    if (policy.limitsRequests) return undefined;
    const placement = placementOf(keyspace);
    const reads: KeyedRead[] = [];
    for (const { command, args } of commands) {
      if (command.access !== "read" || mayComputeKeys(command, args)) return undefined;
      const plan = planOf(command, args, placement);
      if (plan.kind !== "partition") return undefined;
      reads.push({ key: plan.key, command, args });
    }
    return await readUnchanged(this.#target(), reads);
  }

  /** Never false while there is no batch. */
  #tryAdd(pending: PendingCommand): boolean {
    const { command, args, onReply } = pending;
    const plan: Plan = this.#failure ?? planOf(command, args, this.#placement);
    if (plan.kind === "local") {
      onReply(plan.reply);
      return true;
    }
    const needsOrder = plan.kind !== "partition" || this.#needsOrder(pending);
    const { length } = this.#steps;
    const isMixed = needsOrder || this.#concurrent < length;
    if (length >= WINDOW_MAX || (isMixed && this.#concurrent >= CONCURRENT_MIN)) return false;
    this.#concurrent = needsOrder ? 0 : this.#concurrent + 1;
    this.#steps.push({ command, args, onReply, plan });
    return true;
  }

  /** Whether a command of one partition belongs into an ordered batch. */
  #needsOrder({ command, args }: PendingCommand): boolean {
    if (this.#isOrdered) return true;
    // Even a concurrent pipeline keeps the order for each key, and this command may use any key of its neighbors.
    return this.#placement !== "table" && mayComputeKeys(command, args) &&
      this.#client.keyspace.slots?.movedTo === undefined;
  }

  #target(): Target {
    const { keyspace, account, host, whileConnected } = this.#client;
    const suspend: Suspend = this.#client.suspend ?? ((work) => work());
    const rowsMax = host?.rowsMax;
    const messages = account!.database(0)!;
    return {
      keyspace,
      messages,
      connection: this,
      sender: this.#client,
      unavailable: undefined,
      writeReplies: this.#writeReplies,
      rowsMax,
      runLarge: (pending) => {
        const isWrite = pending.command.access === "write";
        const run = (): Promise<Reply> => runLarge(keyspace, pending, rowsMax, whileConnected);
        return (isWrite ? suspend(run) : run()).catch((error) => failureReply(error, isWrite));
      },
      suspend,
      mayDivide: host?.multi === "ordered",
      onKeyByKey: host?.counts.ranKeyByKey,
      runListing: this.#runListing,
    };
  }
}
