// Commands on keys that do not live together. Those that change several keys, or depend on several, are done at one moment, as far
// as a transaction of the cluster has room. EXISTS, DEL and their like are done key by key; as many requests at once are more than
// the front and the servers have room for, so each partition gets a part of the keys, in pieces, one after the other. Invariant: a
// piece is done once, also if its partition becomes two meanwhile.

import { adviceOf, Err, StoreError } from "../../base/errors.ts";
import { TRANSACTION_KEYS_MAX } from "../../schema/messages/transaction_records.ts";
import { WRITE_BYTES_MAX } from "../../schema/messages/write_size.ts";
import type { Command } from "../evaluator/command.ts";
import { integer, type Reply } from "../evaluator/reply.ts";
import { failureReply, refusal } from "./errors.ts";
import type { Keyspace, Parts } from "./host.ts";
import { sendPublished } from "./messages.ts";

/** Fewer keys are asked for one by one: their requests travel together. */
const KEYS_MIN = 64;
/** Of one request: it is done in one turn of a server's event loop. */
const KEYS_MAX = 1000;
const BYTES_MAX = 128 * 1024;

/** How a command goes on while it is sent. */
interface Progress {
  /** The sum of the answers. */
  sum: number;
  /** Keys that have one. */
  done: number;
  failure: (Reply & { readonly kind: "error" }) | undefined;
}

/** Whether a command is sent in parts. */
export function isWide({ joining }: Command, keys: readonly Uint8Array[], { parts }: Keyspace) {
  return joining === "sum" && keys.length >= KEYS_MIN && parts !== undefined;
}

/** @returns What the command answers to all keys together. */
export async function runWide(
  { name, access }: Command,
  keys: readonly Uint8Array[],
  keyspace: Keyspace,
): Promise<Reply> {
  const progress: Progress = { sum: 0, done: 0, failure: undefined };
  await runParts(name, keys, keyspace, progress).catch((error) => {
    const reply = failureReply(error, access === "write");
    if (reply.kind === "error") progress.failure ??= reply;
  });
  const { sum, done, failure } = progress;
  if (failure === undefined) return integer(sum);
  if (access === "read") return failure;
  return { kind: "error", text: `${failure.text} (${done} of ${keys.length} keys were done)` };
}

/** Returns when no request is on its way. */
async function runParts(
  name: string,
  keys: readonly Uint8Array[],
  keyspace: Keyspace,
  progress: Progress,
): Promise<void> {
  const parts = await keyspace.parts!();
  const byPartition = Map.groupBy(keys, (key) => parts.of(key));
  const ends = await Promise.allSettled(
    [...byPartition.values()].map(async (part) => {
      const rest = await runPart(name, part, parts, progress);
      if (rest.length > 0) await runParts(name, rest, keyspace, progress);
    }),
  );
  for (const end of ends) if (end.status === "rejected") throw end.reason;
}

/** @returns Keys that are in other partitions now, and for which nothing was done. */
async function runPart(
  name: string,
  keys: readonly Uint8Array[],
  parts: Parts,
  progress: Progress,
): Promise<readonly Uint8Array[]> {
  for (let at = 0; at < keys.length && progress.failure === undefined;) {
    const piece = pieceOf(keys, at);
    let reply: Reply;
    try {
      reply = await parts.run({ name, args: piece });
    } catch (error) {
      const isSplit = error instanceof StoreError && error.code === Err.PARENT_PARTITION_MISUSED;
      if (!isSplit) throw error;
      return keys.slice(at);
    }
    if (reply.kind === "error") {
      progress.failure ??= reply;
      break;
    }
    if (reply.kind === "integer") progress.sum += Number(reply.value);
    progress.done += piece.length;
    at += piece.length;
  }
  return [];
}

function pieceOf(keys: readonly Uint8Array[], from: number): readonly Uint8Array[] {
  let [to, bytes] = [from, 0];
  do bytes += keys[to++]!.length; while (
    to < keys.length && to - from < KEYS_MAX && bytes + keys[to]!.length <= BYTES_MAX
  );
  return keys.slice(from, to);
}

/** Whether commands on keys that do not live together were refused, and the same again is of no use: nothing was done. */
export function isRefusedApart(error: unknown): error is StoreError {
  return error instanceof StoreError && adviceOf(error.code) === "never";
}

/** Whether the commands exceed the limits of a transaction, or the table has no transactions. */
function isBeyondTransaction(error: unknown): error is StoreError {
  return error instanceof StoreError &&
    (error.code === Err.INVALID_DATA || error.code === Err.OPERATION_DISABLED);
}

/** What a client hears of a failure of {@link Keyspace.runApart}. */
export function apartFailure(error: unknown, isWrite: boolean): Reply {
  if (!isBeyondTransaction(error)) return failureReply(error, isWrite);
  return refusal(`CROSSSLOT ${error.detail}; keys with the same {tag} live together`);
}

/** Where {@link ApartBatch} does its commands. */
interface ApartPlace {
  readonly keyspace: Keyspace;
  /** The table that has the messages of scripts. */
  readonly messages: Keyspace;
  /** Does a command for each key by itself: it is one that may, if it cannot be done at one moment. */
  readonly byKey: (command: Command, args: readonly Uint8Array[]) => Promise<Reply>;
}

/** Commands that one connection has sent in a row, each on keys that do not live together: one transaction, if there is room. */
export class ApartBatch {
  readonly #all: {
    readonly command: Command;
    readonly args: readonly Uint8Array[];
    readonly taker: (reply: Reply) => void;
  }[] = [];
  #keys = 0;
  #bytes = 0;

  /** @returns False: it is for the next one. */
  add(
    command: Command,
    args: readonly Uint8Array[],
    keys: number,
    taker: (reply: Reply) => void,
  ): boolean {
    this.#keys += keys;
    for (const { length } of args) this.#bytes += length;
    const isFull = this.#keys > TRANSACTION_KEYS_MAX || this.#bytes > WRITE_BYTES_MAX / 2;
    if (isFull && this.#all.length > 0) return false;
    this.#all.push({ command, args, taker });
    return true;
  }

  /** Gives each command its answer. */
  async run(place: ApartPlace): Promise<void> {
    const all = this.#all;
    if (all.length > 1) {
      try {
        const replies = await runApart(place, all);
        return all.forEach(({ taker }, i) => taker(replies[i]!));
      } catch (error) {
        if (!isRefusedApart(error)) {
          const reply = failureReply(error, all.some(({ command }) => command.access === "write"));
          return all.forEach(({ taker }) => taker(reply));
        }
      }
    }
    // One of them may be too much, or not allowed.
    for (const one of all) one.taker(await runAlone(place, one.command, one.args));
  }
}

async function runApart(
  { keyspace, messages }: ApartPlace,
  all: readonly { readonly command: Command; readonly args: readonly Uint8Array[] }[],
): Promise<readonly Reply[]> {
  const calls = all.map(({ command: { name }, args }) => ({ name, args }));
  return await sendPublished((await keyspace.runApart(calls))!, messages);
}

async function runAlone(
  place: ApartPlace,
  command: Command,
  args: readonly Uint8Array[],
): Promise<Reply> {
  try {
    return (await runApart(place, [{ command, args }]))[0]!;
  } catch (error) {
    if (isBeyondTransaction(error) && command.joining !== "never") {
      return await place.byKey(command, args);
    }
    return apartFailure(error, command.access === "write");
  }
}
