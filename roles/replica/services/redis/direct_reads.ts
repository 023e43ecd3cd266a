// Reads for a front that stands in this shard: no message, one look at the clock, straight into the database. Invariant: only
// what succeeds is answered here, behind the same checks as a read of anybody; whatever is in the way - no replica, no lease,
// rights, limits, rows that are not in memory - makes the front ask as others do, and there it hears why.

import { ByteSlab } from "../../../../src/base/byte_slab.ts";
import { type Clock, monoOf, type Now } from "../../../../src/base/clock.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import { headsOf } from "../../../../src/client/redis/structures.ts";
import type { CallObserver } from "../../../../src/rpc/options.ts";
import type { Principal } from "../../../../src/schema/access.ts";
import { encodeKey, HASH_KEY_BYTES_MAX } from "../../../../src/schema/key_format.ts";
import { Get } from "../../../../src/schema/messages/client_rpc.ts";
import type { AnyRpc } from "../../../../src/schema/messages/rpc.ts";
import { StructureRead } from "../../../../src/schema/messages/structure_rpc.ts";
import {
  EXPIRE_TS_MAX,
  expireTsOf,
  isExpired,
  secondsSince2016,
  userDataOf,
} from "../../../../src/schema/value_format.ts";
import type { CommandCall } from "../../../../src/redis/evaluator/command.ts";
import { evaluate } from "../../../../src/redis/evaluator/command_table.ts";
import { decodeReply, encodeReply, type Reply } from "../../../../src/redis/evaluator/reply.ts";
import type { Admission } from "../../requests/admission.ts";
import { readContext } from "./structure_handlers.ts";

/** What the reads need of their shard. */
export interface DirectReadsHost {
  readonly clock: Clock;
  readonly admission: Admission;
  /** Counts them as if they had come in messages; absent = they are not counted. */
  readonly observer?: CallObserver | undefined;
}

/** Keys and questions, which go with their answers. */
const slab = new ByteSlab();

/**
 * Commands on one key, their first argument, whose answers are kept until the key changes: they read many rows, and ask neither
 * chance nor the clock. Numbers name them.
 */
const KEPT_ANSWERS: ReadonlyMap<string, number> = new Map(
  [
    "hgetall",
    "hkeys",
    "hvals",
    "hmget",
    "smembers",
    "lrange",
    "zrange",
    "zrevrange",
    "zrangebyscore",
    "zrevrangebyscore",
  ].map((name, number) => [name, number]),
);
/** Longer questions are seldom asked again. */
const QUESTION_BYTES_MAX = 256;
const LENGTH_MAX = 0xff;

/** The head's raw key, the command, and its other arguments, each behind its length; `undefined`: its answer is not kept. */
function questionOf(head: Uint8Array, { name, args }: CommandCall): Uint8Array | undefined {
  const number = KEPT_ANSWERS.get(name);
  if (number === undefined) return undefined;
  let bytes = head.length + 1;
  for (let i = 1; i < args.length; i++) {
    if (args[i]!.length > LENGTH_MAX) return undefined;
    bytes += 1 + args[i]!.length;
  }
  if (bytes > QUESTION_BYTES_MAX) return undefined;
  const question = slab.take(bytes);
  question.set(head);
  let at = head.length;
  question[at++] = number;
  for (let i = 1; i < args.length; i++) {
    const arg = args[i]!;
    question[at++] = arg.length;
    question.set(arg, at);
    at += arg.length;
  }
  return question;
}

/** Others are not kept: they would drive out many. */
const SHORT = { items: 256, bytes: 8 * 1024 };

function isShort(reply: Reply): boolean {
  if (!("items" in reply)) return true;
  if (reply.items.length > SHORT.items) return false;
  let bytes = 0;
  for (const item of reply.items) if (item.kind === "bytes") bytes += item.value.length;
  return bytes <= SHORT.bytes;
}

const END_BYTES = 4;

/** @param endsAt Seconds since 2016; 0 = it stays true until the key changes */
function answerBytes(reply: Reply, endsAt: number): Uint8Array {
  const encoded = encodeReply(reply);
  const bytes = new Uint8Array(END_BYTES + encoded.length);
  new DataView(bytes.buffer).setUint32(0, endsAt || EXPIRE_TS_MAX);
  bytes.set(encoded, END_BYTES);
  return bytes;
}

/** What {@link answerBytes} was given, while it is true. A key ends within the second before its row does. */
function repliesFrom(bytes: Uint8Array, nowSeconds: number): readonly Reply[] | undefined {
  if (nowSeconds + 1 >= expireTsOf(bytes)) return undefined;
  const reply = decodeReply(bytes.subarray(END_BYTES));
  return reply && [reply];
}

/** See the file comment. */
export class DirectReads {
  readonly #host: DirectReadsHost;

  constructor(host: DirectReadsHost) {
    this.#host = host;
  }

  /** The row with the empty sort key: its value, or `null` if there is none; `undefined`: ask as others do. */
  get(
    who: Principal,
    partition: PartitionId,
    hashKey: Uint8Array,
  ): Uint8Array | null | undefined {
    if (hashKey.length > HASH_KEY_BYTES_MAX) return undefined;
    const { clock, admission } = this.#host;
    const now = clock.now();
    const key = encodeKey(hashKey, EMPTY, slab);
    const replica = admission.serving(partition, key, who, Get.rights, now);
    if (replica === undefined || replica.engine.isCold?.(key) === true) return undefined;
    let stored: Uint8Array | undefined;
    try {
      stored = replica.engine.get(key);
    } catch {
      return undefined;
    }
    const isThere = stored !== undefined && !isExpired(stored, secondsSince2016(now.wall));
    const value = isThere ? userDataOf(stored!) : null;
    this.#count(Get, { partition, key }, key.length, value?.length ?? 0, now);
    return value;
  }

  /** Commands on keys that live together; `undefined`: ask as others do. */
  run(
    who: Principal,
    partition: PartitionId,
    hashKey: Uint8Array,
    calls: readonly CommandCall[],
  ): readonly Reply[] | undefined {
    if (hashKey.length > HASH_KEY_BYTES_MAX) return undefined;
    const { isWrite, keys } = headsOf(hashKey, calls, slab);
    if (isWrite) return undefined;
    const { clock, admission } = this.#host;
    const now = clock.now();
    const replica = admission.leading(partition, who, StructureRead.rights);
    if (replica === undefined) return undefined;
    for (const key of keys) if (!admission.mayGet(replica, key, now)) return undefined;
    const { engine } = replica;
    const question = calls.length === 1 ? questionOf(keys[0]!, calls[0]!) : undefined;
    const known = question && engine.kept?.recall(question);
    let replies = known && repliesFrom(known, secondsSince2016(now.wall));
    if (replies === undefined) {
      for (const key of keys) if (engine.isCold?.(key) === true) return undefined;
      const context = readContext(keys, replica, now);
      try {
        replies = context.run(calls, evaluate);
      } catch {
        // The request that follows meets the same lock, limit or error, and waits or reports it.
      }
      if (replies === undefined) return undefined;
      if (question !== undefined && isShort(replies[0]!)) {
        engine.kept?.remember(question, answerBytes(replies[0]!, context.expiresAt));
      }
    }
    this.#count(StructureRead, { partition, keys }, 0, 0, now);
    return replies;
  }

  /** How many others have every write to a partition that is led here; `undefined`: it is not. */
  copies(partition: PartitionId): number | undefined {
    const { clock, admission } = this.#host;
    return admission.copies(partition, clock.now());
  }

  #count(rpc: AnyRpc, request: unknown, bytes: number, answered: number, start: Now): void {
    const { observer, clock } = this.#host;
    if (observer === undefined) return;
    const tag = observer.started(rpc, request, bytes);
    observer.answered(tag, Err.OK, answered);
    observer.took(tag, monoOf(clock) - start.mono);
  }
}
