// The executor of single-partition commands. Invariants: commands on colocated keys are executed in order, as one request
// unless that fails as a whole; different groups of keys are sent concurrently.

import { EMPTY, equalBytes, hashBytes } from "../../../base/bytes.ts";
import { Err, StoreError } from "../../../base/errors.ts";
import { WRITE_BYTES_MAX } from "../../../schema/messages/write_size.ts";
import type { CommandCall } from "../../evaluator/command.ts";
import { COMMANDS, keysOf } from "../../evaluator/command_table.ts";
import type { Reply } from "../../evaluator/reply.ts";
import { failureReply } from "../errors.ts";
import { sendPublished } from "../messages.ts";
import { colocationKey, type PendingCommand, type Placement, type Target } from "./plan.ts";

/** Commands in one request. More would block the partition for too long. */
const GROUP_COMMANDS_MAX = 1000;
/** A script counts as this many commands. */
const SCRIPT_WEIGHT = 10;
/** Bytes of the arguments of a request with several commands. */
const GROUP_BYTES_MAX = WRITE_BYTES_MAX / 2;
/** Concurrent requests of one batch. An MGET may have 100,000 keys. */
const IN_FLIGHT_MAX = 2000;
const HASH_SEED = 0x811c9dc5 | 0;

/** The commands of one request. */
interface Request {
  /** Any of their keys. */
  readonly key: Uint8Array;
  readonly calls: CommandCall[];
  readonly onReplies: PendingCommand["onReply"][];
  isWrite: boolean;
}

/** The request for a set of colocated keys. */
interface Group extends Request {
  readonly colocation: Uint8Array;
  /** Of the arguments. The text of a repeated script counts once. */
  bytes: number;
  weight: number;
  /** Another group with the same hash. */
  readonly next: Group | undefined;
}

/** See the file comment. */
export class PartitionBatch {
  readonly #target: Target;
  readonly #placement: Placement;
  readonly #groups: Group[] = [];
  /** Created with the second group, because most batches have one command. */
  #byHash: Map<number, Group> | undefined;

  constructor(target: Target, placement: Placement) {
    this.#target = target;
    this.#placement = placement;
  }

  /** Whether the request of each key can take these arguments too. */
  hasRoom(keys: readonly Uint8Array[], args: readonly Uint8Array[]): boolean {
    if (this.#groups.length === 0) return true;
    const bytes = bytesOf(args);
    return !keys.some((key) => isFull(this.#find(colocationKey(key, this.#placement)), bytes));
  }

  /** @returns False if the key's request is full, unless `isForced`. */
  add(key: Uint8Array, { command, args, onReply }: PendingCommand, isForced = false): boolean {
    const colocation = colocationKey(key, this.#placement);
    let group = this.#find(colocation);
    const isScript = command.group === "scripting";
    const isRepeated = isScript && group?.calls.at(-1)?.args[0] === args[0];
    const bytes = bytesOf(args) - (isRepeated ? args[0]!.length : 0);
    if (!isForced && isFull(group, bytes)) return false;
    group ??= this.#create(key, colocation);
    group.calls.push({ name: command.name, args });
    group.onReplies.push(onReply);
    group.bytes += bytes;
    group.weight += isScript ? SCRIPT_WEIGHT : 1;
    group.isWrite ||= command.access === "write";
    return true;
  }

  #find(colocation: Uint8Array): Group | undefined {
    const byHash = this.#byHash;
    let group = byHash === undefined ? this.#groups[0] : byHash.get(hashOf(colocation));
    while (group !== undefined && !equalBytes(group.colocation, colocation)) group = group.next;
    return group;
  }

  #create(key: Uint8Array, colocation: Uint8Array): Group {
    const first = this.#groups[0];
    if (first !== undefined) this.#byHash ??= new Map([[hashOf(first.colocation), first]]);
    const hash = first === undefined ? 0 : hashOf(colocation);
    const next = this.#byHash?.get(hash);
    const group: Group = {
      key,
      calls: [],
      onReplies: [],
      isWrite: false,
      colocation,
      bytes: 0,
      weight: 0,
      next,
    };
    this.#groups.push(group);
    this.#byHash?.set(hash, group);
    return group;
  }

  /** Resolves when every command has its reply. */
  run(): Promise<unknown> {
    const groups = this.#groups;
    if (groups.length === 1) return this.#send(groups[0]!);
    if (groups.length <= IN_FLIGHT_MAX) return Promise.all(groups.map((one) => this.#send(one)));
    const unsent = groups.values();
    return Promise.all(Array.from({ length: IN_FLIGHT_MAX }, async () => {
      for (const group of unsent) await this.#send(group);
    }));
  }

  async #send({ key, calls, onReplies, isWrite }: Request): Promise<void> {
    let replies: readonly Reply[];
    try {
      const { keyspace, messages } = this.#target;
      const published = sendPublished((await keyspace.run(key, calls))!, messages);
      replies = published instanceof Promise ? await published : published;
    } catch (error) {
      if (calls.length > 1 && maySucceedAlone(error, isWrite)) {
        for (const [i, call] of calls.entries()) {
          const [own = EMPTY] = keysOf(COMMANDS.get(call.name)!, call.args);
          await this.#send({ key: own, calls: [call], onReplies: [onReplies[i]!], isWrite });
        }
        return;
      }
      replies = Array<Reply>(calls.length).fill(failureReply(error, isWrite));
    }
    for (let i = 0; i < onReplies.length; i++) onReplies[i]!(replies[i]!);
  }
}

/** Whether a request changed nothing, and failed because of the sum of its commands or the permission for one of them. */
function maySucceedAlone(error: unknown, isWrite: boolean): boolean {
  const code = error instanceof StoreError ? error.code : Err.OK;
  return code === Err.INVALID_DATA || code === Err.ACL_DENY ||
    (code === Err.FRAME_TOO_LARGE && !isWrite);
}

function hashOf(colocation: Uint8Array): number {
  return hashBytes(colocation, 0, colocation.length, HASH_SEED);
}

function bytesOf(args: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const arg of args) bytes += arg.length;
  return bytes;
}

function isFull(group: Group | undefined, bytes: number): boolean {
  return group !== undefined &&
    (group.weight >= GROUP_COMMANDS_MAX || group.bytes + bytes > GROUP_BYTES_MAX);
}
