// Commands on data structures as requests: which keys they name, whether they change anything, and what their answers are.
// docs/internals/redis-format.md.

import { ByteSlab } from "../../base/byte_slab.ts";
import { EMPTY, equalBytes } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import {
  encodeKey,
  HASH_KEY_BYTES_MAX,
  slotOfHashKey,
  slottedHeadKey,
} from "../../schema/key_format.ts";
import type { RequestOf, ResponseOf } from "../../schema/messages/rpc.ts";
import {
  PLAIN_READ,
  Structure,
  StructureRead,
  StructureWait,
} from "../../schema/messages/structure_rpc.ts";
import { STRUCTURE_BYTES_MAX, structureBytes } from "../../schema/messages/write_size.ts";
import type { CommandCall } from "../../redis/evaluator/values/arguments.ts";
import { commandOf, keysNamedBy } from "../../redis/evaluator/commands/command_table.ts";
import { hashKeyFor } from "../../redis/evaluator/formats/heads.ts";
import { type AgedReplies, decodeReply, type Reply } from "../../redis/evaluator/values/reply.ts";
import type { RequestForm } from "../../redis/evaluator/commands/scripts/texts.ts";
import type { CallSpec } from "../calls/call.ts";
import type { KeyPlacement } from "../../schema/redis_colocation.ts";

export { PLAIN_READ };
export type { AgedReplies, CommandCall, Reply };

/** A key as it was seen, for a write that depends on it. */
export interface WatchedKey {
  readonly key: Uint8Array;
  /** What {@link VERSION} gave; absent = there was none. */
  readonly seen: Uint8Array | undefined;
}

/** Stands for the replies if nothing was done because a command needs a key of another partition. Only with `mayLeave`. */
export const NEEDS_TRANSACTION: readonly Reply[] = Object.freeze([]);

type Replies = AgedReplies | undefined;

/** Raw keys and replies, which live about as long as their request. */
const slab = new ByteSlab();

/** @param count Of commands. @param isPipeline There may be fewer replies. */
function repliesOf(encoded: Uint8Array | undefined, count: number, isPipeline = false): Replies {
  // Byte strings of a reply are views, and the frame will be another's.
  const reply = encoded && decodeReply(slab.copy(encoded));
  if (reply?.kind === "nilArray") return undefined;
  if (reply?.kind === "nil") return NEEDS_TRANSACTION;
  if (reply?.kind === "error") return Array<Reply>(count).fill(reply);
  if (reply?.kind === "array") {
    const { length } = reply.items;
    if (length === count || (isPipeline && length < count)) return reply.items;
  }
  throw new StoreError(Err.INTERNAL, "The replies to commands cannot be decoded");
}

/** Of so many commands that change something. @param form How their scripts travel */
export function writeSpec(
  count: number,
  isPipeline: boolean,
  form: RequestForm | undefined,
): CallSpec<RequestOf<typeof Structure>, ResponseOf<typeof Structure>, Replies> {
  return {
    rpc: Structure,
    result: ({ result }) => repliesOf(result, count, isPipeline),
    bytes: structureBytes,
    bytesMax: STRUCTURE_BYTES_MAX,
    form,
  };
}

type ReadSpec<T> = CallSpec<RequestOf<typeof StructureRead>, ResponseOf<typeof StructureRead>, T>;

/** Of so many commands that only read. */
export function readSpec(count: number, isPipeline: boolean): ReadSpec<Replies> {
  return {
    rpc: StructureRead,
    result: ({ replies, agesUs }) => {
      const decoded = repliesOf(replies, count, isPipeline);
      if (decoded !== undefined && agesUs !== undefined) decoded.agesUs = agesUs;
      return decoded;
    },
  };
}

/** What a key is now, as 8 bytes to compare; `undefined` = there is none. */
export const VERSION: ReadSpec<Uint8Array | undefined> = {
  rpc: StructureRead,
  result: ({ versions }) => versions[0] === 0 ? undefined : versionBytes(versions[0]!),
};

/** Of a request that waits for a key. */
export type WaitSpec<T> = CallSpec<
  RequestOf<typeof StructureWait>,
  ResponseOf<typeof StructureWait>,
  T
>;

/** Whether a key is there that was waited for. */
export const PRESENCE: WaitSpec<boolean> = { rpc: StructureWait, result: ({ isThere }) => isThere };

/** The same, with what so many commands read then; `true`: the server has read nothing. */
export function changeSpec(count: number): WaitSpec<readonly Reply[] | boolean> {
  return {
    rpc: StructureWait,
    result: ({ isThere, replies }) => (replies && repliesOf(replies, count)) ?? isThere,
  };
}

function versionBytes(version: number): Uint8Array {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setFloat64(0, version);
  return bytes;
}

/** What {@link VERSION} gave, as requests have it. */
export function versionFrom(seen: Uint8Array | undefined): number {
  return seen === undefined ? 0 : new DataView(seen.buffer, seen.byteOffset).getFloat64(0);
}

/** The raw key of a head. @throws {StoreError} If the key is too long */
export function headKey(hashKey: Uint8Array): Uint8Array {
  if (hashKey.length > HASH_KEY_BYTES_MAX) {
    const text = `The key has ${hashKey.length} bytes, at most ${HASH_KEY_BYTES_MAX} are allowed`;
    throw new StoreError(Err.INVALID_DATA, text);
  }
  return encodeKey(hashKey, EMPTY, slab);
}

/** The raw key of the head of a Redis key. @throws {StoreError} If the key is too long */
export function headKeyFor(key: Uint8Array, placement: KeyPlacement): Uint8Array {
  return (placement.isSlotted ? slottedHeadKey(key, slab) : undefined) ??
    headKey(hashKeyFor(key, placement));
}

/** What a request says of some commands. */
export interface StructureBody {
  readonly isWrite: boolean;
  readonly isPipeline: boolean;
  readonly rowsMax: number | undefined;
  readonly keys: Uint8Array[];
  readonly commands: RequestOf<typeof Structure>["commands"];
  readonly watched: RequestOf<typeof Structure>["watched"];
}

/**
 * @param keys The raw key of one head for all commands; in a pipeline, of one for each. Their other keys are appended.
 * @throws {StoreError} If a key is too long
 */
export function structureBody(
  keys: Uint8Array[],
  calls: readonly CommandCall[],
  watched: readonly WatchedKey[],
  isPipeline: boolean,
  colocation: string | undefined,
): StructureBody {
  const hasOwnKeys = keys.length === calls.length;
  const placement = { isSlotted: slotOfHashKey(keys[0]!, 2) !== undefined, colocation };
  let rowsMax: number | undefined;
  let isWrite = watched.length > 0;
  for (let i = 0; i < calls.length; i++) {
    const command = commandOf(calls[i]!);
    // The server says what is wrong with it.
    if (typeof command === "string") continue;
    if (command.isPaged) rowsMax = calls[i]!.rowsMax;
    isWrite ||= command.access === "write";
    const { keys: { first, last }, findKeys } = command;
    const hasOneKey = first === last || calls[i]!.args.length === 1;
    if (hasOwnKeys && hasOneKey && findKeys === undefined) continue;
    for (const key of keysNamedBy(command, calls[i]!.args)) {
      const other = headKeyFor(key, placement);
      if (!equalBytes(other, keys[hasOwnKeys ? i : 0]!)) keys.push(other);
    }
  }
  return {
    isWrite,
    isPipeline,
    rowsMax,
    keys,
    // A shard in this process may keep the list after the caller has reused its own. It only reads the arguments.
    commands: calls.map(({ name, args }) => ({ name, args: args as Uint8Array[] })),
    watched: watched.map(({ key, seen }) => ({
      key: headKeyFor(key, placement),
      version: versionFrom(seen),
    })),
  };
}
