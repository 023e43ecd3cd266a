// The calls behind the tokens of writes.

import type { Now } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import { formatPartition, type PartitionId } from "../../../src/base/ids.ts";
import { shedCounts } from "../../../src/base/shed_counts.ts";
import { reportFailure } from "../../../src/observe/background.ts";
import type {
  ReplicaEffect,
  ReplicaEvent,
  ReplicaMachine,
  WriteRequest,
} from "../../../src/replication/io.ts";
import type { IncomingCall } from "../../../src/rpc/contract.ts";
import type { PartitionGuard } from "./partition_guard.ts";
import type { WriteOp } from "../../../storage/rows/write_op.ts";

/** The token of a write is the call to answer. */
export type WriteCall = IncomingCall<{ decree: number; result: Uint8Array | undefined }>;

type Reply = Extract<ReplicaEffect, { kind: "reply" }>;

/** Hears of every write that was answered. */
export interface WriteTraces {
  /** @param now Monotonic ms. */
  wrote(
    replica: { readonly partition: PartitionId; readonly guard: PartitionGuard },
    reply: Reply,
    now: number,
  ): void;
}

/** Writes behind the event that closed the replica were certainly not done. */
export function refuse(queue: ReplicaEvent[], from: number): void {
  for (let i = from; i < queue.length; i++) {
    const event = queue[i]!;
    if (event.kind === "write") (event.request.token as WriteCall).fail(Err.INVALID_STATE);
  }
  queue.length = from;
}

/** Answers every write that a core knows of: it has lost contact with meta, and does nothing else any more. */
export function answerAll(core: ReplicaMachine, now: Now): void {
  const effects: ReplicaEffect[] = [];
  try {
    core.step({ kind: "metaContact", connected: false }, now, effects);
  } catch (error) {
    reportFailure("fail_pending_writes", error);
  }
  for (const effect of effects) if (effect.kind === "reply") answer(effect);
}

/** A write, or what it became, that may hold the thread for long. */
export const HEAVY_BYTES = 16 * 1024;

/** Whether evaluating a write may take long: commands on data structures may touch any number of rows. */
export function isHeavy({ op, bytes }: WriteRequest<WriteOp>): boolean {
  return op.kind === "structure" || bytes > HEAVY_BYTES;
}

/** What a write is called: as it was asked for, or by its kind if the server has it of itself. */
export function nameOf({ op, token }: WriteRequest<WriteOp>, partition: PartitionId) {
  const rpc = (token as Partial<WriteCall>).rpc?.name ?? op.kind;
  const about = () => {
    const name = op.kind === "structure" ? op.commands[0]?.name.toLowerCase() : undefined;
    return `${name ?? rpc} of ${formatPartition(partition)}`;
  };
  return { rpc, about };
}

/** Answers a write. */
export function answer(effect: Reply): void {
  const call = effect.token as WriteCall;
  // The core responds with BUSY only to writes that it drops from, or keeps out of, a long queue.
  if (effect.error === Err.BUSY) shedCounts.queue_delay++;
  if (effect.error === Err.OK) call.reply({ decree: effect.decree, result: effect.result });
  else call.fail(effect.error, effect.detail);
}
