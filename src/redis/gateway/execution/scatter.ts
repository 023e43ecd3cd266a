// Commands that are split by key, such as MGET and EXISTS. Each key becomes a command of a partition batch.
// Invariants: the combined reply is an error unless every part succeeded; after an error no further part is sent; the gathered
// values are bounded, and beyond that bound the reply is NEEDS_PAGING.

import { HASH_KEY_BYTES_MAX } from "../../../schema/key_format.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import { hashKeyFor } from "../../evaluator/formats/heads.ts";
import { storedName } from "../../evaluator/values/databases.ts";
import type { Keyspace } from "../host.ts";
import { BASE_LIMITS } from "../../evaluator/values/limits.ts";
import { keysOf } from "../../evaluator/commands/command_table.ts";
import { NEEDS_PAGING, needsPaging } from "../../evaluator/view/row_budget.ts";
import {
  array,
  integer,
  OK,
  refusal,
  type Reply,
  replyBytesOf,
} from "../../evaluator/values/reply.ts";
import { KeyedCommand, PartitionBatch } from "./partition.ts";
import type { PendingCommand, Target } from "./plan.ts";

/** Executes a command without atomicity, where no transaction is possible. */
export async function runKeyByKey(target: Target, pending: PendingCommand): Promise<void> {
  const { command, args } = pending;
  const problem = sizeRefusal(target.keyspace, pending);
  if (problem !== undefined) return pending.onReply(problem);
  target.onKeyByKey?.(command.name);
  let reply!: Reply;
  const onReply = (combined: Reply): void => void (reply = combined);
  const batch = new PartitionBatch(target);
  batch.addAll(new Scatter({ command, args, onReply }, keysOf(command, args)).parts());
  await batch.run();
  pending.onReply(needsPaging(reply) ? await target.runLarge(pending) : reply);
}

/** The error of a key or value that is too long. Its part would fail only after other keys had changed. */
export function sizeRefusal(
  keyspace: Keyspace,
  { command, args }: PendingCommand,
): Reply | undefined {
  const { isSlotted = false, colocation } = (keyspace.base ?? keyspace).slots ?? {};
  for (const key of keysOf(command, args)) {
    const hashKey = hashKeyFor(storedName(keyspace.number ?? 0, key), { isSlotted, colocation });
    if (hashKey.length <= HASH_KEY_BYTES_MAX) continue;
    return refusal(`ERR the key is longer than ${HASH_KEY_BYTES_MAX} bytes`);
  }
  if (args.every(({ length }) => length <= REDIS_VALUE_BYTES_MAX)) return undefined;
  return refusal(`ERR string exceeds maximum allowed size (${REDIS_VALUE_BYTES_MAX} bytes)`);
}

/** See the file comment. */
export class Scatter {
  readonly #pending: PendingCommand;
  readonly #keys: readonly Uint8Array[];
  #failure: Extract<Reply, { kind: "error" }> | undefined;
  /** The values of an MGET, in the order of its keys. */
  #items: Reply[];
  #bytes = 0;
  #sum = 0;
  #hasChanged = false;
  #succeeded = 0;

  constructor(pending: PendingCommand, keys: readonly Uint8Array[]) {
    this.#pending = pending;
    this.#keys = keys;
    this.#items = pending.command.joining === "concat" ? Array<Reply>(keys.length) : [];
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  *parts(): Generator<KeyedCommand> {
    const { command, args } = this.#pending;
    const { step } = command.keys;
    for (let i = 0; i < this.#keys.length && !this.hasFailed; i++) {
      const own = args.slice(i * step, (i + 1) * step);
      yield new KeyedCommand(
        this.#keys[i]!,
        command,
        own,
        (reply, hasChanged) => this.#take(i, reply, hasChanged),
        this,
      );
    }
  }

  #take(index: number, reply: Reply, hasChanged = false): void {
    this.#hasChanged ||= hasChanged;
    const hadFailed = this.hasFailed;
    const isTooLong = reply.kind === "array" &&
      (this.#bytes += replyBytesOf(reply.items[0]!)) > BASE_LIMITS.replyBytes;
    const result = isTooLong ? NEEDS_PAGING : reply;
    if (result.kind === "error") {
      this.#failure ??= result;
      this.#items = [];
    } else {
      this.#succeeded++;
      if (result.kind === "integer") this.#sum += Number(result.value);
      else if (result.kind === "array" && !hadFailed) this.#items[index] = result.items[0]!;
    }
    if (this.#succeeded === this.#keys.length) {
      this.#pending.onReply(this.#combined(), this.#hasChanged);
    }
  }

  /** Sends the error, if there is one. Call it when no part is in flight, so that the count in the message is final. */
  end(): void {
    const failure = this.#failure;
    if (failure === undefined || this.#succeeded < 0) return;
    const { command, onReply } = this.#pending;
    const progress = `(${this.#succeeded} of ${this.#keys.length} keys were processed)`;
    this.#succeeded = -1;
    onReply(command.access === "read" ? failure : refusal(`${failure.text} ${progress}`));
  }

  #combined(): Reply {
    const { joining } = this.#pending.command;
    return joining === "sum" ? integer(this.#sum) : joining === "concat" ? array(this.#items) : OK;
  }
}
