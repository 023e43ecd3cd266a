// The executor of commands that must take effect in order. It divides them into segments, each of which keeps its own order.
// Invariant: a segment starts when the one before it has all its replies. docs/internals/redis-gateway.md, "Order".

import { latin } from "../../../base/bytes.ts";
import { failureReply } from "../errors.ts";
import type { Parts } from "../host.ts";
import { runSteps, WINDOW_MAX } from "./partition.ts";
import { tryCommit } from "./pipeline_commits.ts";
import { keyCountOf, mayComputeKeys, type Step, type Target } from "./plan.ts";
import { runKeyByKey } from "./scatter.ts";
import { REQUEST_BYTES_MAX, REQUEST_COMMANDS_MAX } from "./shared_requests.ts";
import { readInOrder } from "./snapshot_reads.ts";
import { TransactionBatch } from "./transaction.ts";

/** A transaction keeps its keys locked for three replication rounds, so it must replace clearly more than that. */
const SAVED_ROUNDS_MIN = 6;
/** It also reads and locks every key, which does not pay if few of them need a round of their own. */
const KEYS_PER_SAVED_ROUND_MAX = 16;
/** After so many attempts in which a key has changed, a scattered read becomes a transaction. */
const SNAPSHOT_ATTEMPTS = 3;

const SEVERAL = -1;

/** Runs a batch of one connection's commands segment by segment, so that they take effect in the order sent. */
export class OrderedBatch {
  readonly #target: Target;
  readonly #steps: readonly Step[];
  /** The first step without a reply. */
  #at = 0;
  /** The steps before this one have been considered for a pipeline transaction. */
  #considered: number;
  /** The length of the next read segment. It shrinks while keys change, so that few reads are sent in vain. */
  #readsMax = WINDOW_MAX;
  #failedSnapshots = 0;

  constructor(target: Target, steps: readonly Step[]) {
    this.#target = target;
    this.#steps = steps;
    this.#considered = steps.some(({ command }) => command.access === "write") ? 0 : steps.length;
  }

  /** Resolves when every command has its reply. */
  async run(): Promise<void> {
    const target = this.#target;
    while (this.#at < this.#steps.length) {
      if (this.#at > 0) await target.writeReplies();
      let parts = target.keyspace.parts();
      try {
        if (parts instanceof Promise) parts = await parts;
      } catch (error) {
        const failure = failureReply(error, false);
        return this.#steps.slice(this.#at).forEach(({ onReply }) => onReply(failure));
      }
      const writes = this.#worthCommitting(parts);
      this.#at += writes !== undefined && await tryCommit(target, writes)
        ? writes.length
        : await this.#runSegment(parts);
    }
  }

  /** The next steps, as long as they pass a test. */
  #takeWhile(test: (step: Step) => boolean, most = Infinity): Step[] {
    const limit = Math.min(this.#steps.length, this.#at + most);
    let end = this.#at;
    while (end < limit && test(this.#steps[end]!)) end++;
    return this.#steps.slice(this.#at, end);
  }

  /** The next steps, if one transaction is expected to be faster than their segments. */
  #worthCommitting(parts: Parts): Step[] | undefined {
    const { unavailable, sender } = this.#target;
    if (this.#at < this.#considered || unavailable !== undefined || sender.hasAbandoned) {
      return undefined;
    }
    // On a port for cluster clients, a transaction would let a script use the keys of other slots.
    const isConfined = this.#target.keyspace.slots?.movedTo !== undefined;
    let [keys, bytes, rounds] = [0, 0, 0];
    let written: number | undefined;
    const steps = this.#takeWhile((step) => {
      const { command, args, plan } = step;
      keys += keyCountOf(plan);
      for (const { length } of args) bytes += length;
      if (keys > REQUEST_COMMANDS_MAX || bytes > REQUEST_BYTES_MAX) return false;
      if (isConfined && mayComputeKeys(command, args)) return false;
      const partition = partitionOf(step, parts);
      if (partition === written) return true;
      written = command.access === "write" ? partition : undefined;
      if (written !== undefined) rounds++;
      return true;
    });
    this.#considered = this.#at + steps.length;
    return rounds >= Math.max(SAVED_ROUNDS_MIN, keys / KEYS_PER_SAVED_ROUND_MAX) ||
        hasTemporaryResult(steps)
      ? steps
      : undefined;
  }

  /** @returns The number of steps that it has completed. */
  #runSegment(parts: Parts): Promise<number> {
    const first = this.#steps[this.#at]!;
    if (first.plan.kind === "transaction") return this.#runTransaction("transaction");
    if (this.#failedSnapshots === SNAPSHOT_ATTEMPTS) {
      this.#failedSnapshots = 0;
      return parts.policy.hasTransactions
        ? this.#runTransaction("scatter")
        : runKeyByKey(this.#target, first).then(() => 1);
    }
    const partition = partitionOf(first, parts);
    const local = partition === SEVERAL
      ? []
      : this.#takeWhile((step) => partitionOf(step, parts) === partition);
    const reads = this.#takeWhile(isPlainRead, this.#readsMax);
    if (reads.length > local.length) return this.#runReads(reads);
    this.#readsMax++;
    return runSteps(this.#target, local, "sequential").then(() => local.length);
  }

  async #runReads(steps: readonly Step[]): Promise<number> {
    const done = await readInOrder(this.#target, steps);
    this.#failedSnapshots = done === 0 ? this.#failedSnapshots + 1 : 0;
    this.#readsMax = done === steps.length
      ? Math.max(this.#readsMax, 2 * done)
      : Math.max(1, 2 * done - 2);
    return done;
  }

  async #runTransaction(kind: Step["plan"]["kind"]): Promise<number> {
    const batch = new TransactionBatch(this.#target);
    const { length } = this.#takeWhile((step) =>
      step.plan.kind === kind && batch.add(step, keyCountOf(step.plan))
    );
    await batch.run();
    return length;
  }
}

/** Whether a command stores a result that a later one deletes. One transaction for both does not write that result at all. */
function hasTemporaryResult(steps: readonly Step[]): boolean {
  let stored: Set<string> | undefined;
  return steps.some(({ command: { name }, args, plan }) => {
    if (plan.kind === "transaction" && name.endsWith("store")) {
      (stored ??= new Set()).add(latin(args[0]!));
    }
    return (name === "del" || name === "unlink") && args.some((key) => stored?.has(latin(key)));
  });
}

function partitionOf({ plan }: Step, parts: Parts): number {
  return plan.kind === "partition" ? parts.of(plan.key) : SEVERAL;
}

/** Whether a command may be evaluated early and its reply discarded. Even a read-only script may publish. */
function isPlainRead({ command, plan }: Step): boolean {
  return command.access === "read" && plan.kind !== "transaction" && command.group !== "scripting";
}
