// Data commands that travel together: what one connection sent in a row, grouped by the keys that live together. Invariants:
// commands on one group are done in their order, at one moment; a command on several keys that do not live together is one answer in the
// end, and never OK unless all of it was done.

import { EMPTY, equalBytes, hashBytes } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { placingPart } from "../../schema/key_format.ts";
import { slotBytes, slotOf } from "../../schema/key_slots.ts";
import { WRITE_BYTES_MAX } from "../../schema/messages/write_size.ts";
import { type Command, type CommandCall, Refusal } from "../evaluator/command.ts";
import { COMMANDS, keysOf } from "../evaluator/command_table.ts";
import { hashKeyFor } from "../evaluator/heads.ts";
import { OK, type Reply } from "../evaluator/reply.ts";
import type { Client } from "./client.ts";
import { failureReply, wrongArity } from "./errors.ts";
import type { Asker, Keyspace } from "./host.ts";
import { sendPublished } from "./messages.ts";
import { ApartBatch, isWide, runWide } from "./wide_commands.ts";

/** Commands on one key in one request: more would keep the partition from everybody else for too long. */
const GROUP_COMMANDS_MAX = 1000;
/** A script costs as much as so many other commands. */
const SCRIPT_COMMANDS = 10;
/** Bytes of their arguments, if there are several. */
const GROUP_BYTES_MAX = WRITE_BYTES_MAX / 2;
/** Groups of a wave that wait for their answers at the same time: MSET may have 100,000. */
const OUTSTANDING_MAX = 2000;
const HASH_SEED = 0x811c9dc5 | 0;

/** Takes the answer of a command, or of a part of it. */
type Taker = (reply: Reply) => void;

/** Keys that live together, one key or all with the same tag, and what is to be done with them. */
class Group implements Asker {
  /** One of them. */
  readonly key: Uint8Array;
  /** What they have in common. */
  readonly place: Uint8Array;
  readonly calls: CommandCall[] = [];
  readonly takers: Taker[] = [];
  /** Of their arguments, without the text of a script that the one before has, too. */
  bytes = 0;
  /** In commands that take little. */
  weight = 0;
  isWrite = false;
  /** Another one with the same hash. */
  readonly next: Group | undefined;
  readonly #wave: Wave;

  constructor(wave: Wave, key: Uint8Array, place: Uint8Array, next: Group | undefined) {
    this.#wave = wave;
    this.key = key;
    this.place = place;
    this.next = next;
  }

  /** Its only command is answered. */
  answered(reply: Reply): void {
    this.takers[0]!(reply);
    this.#wave.served();
  }

  failed(error: unknown): void {
    const reply = failureReply(error, this.isWrite);
    for (const taker of this.takers) taker(reply);
    this.#wave.served();
  }
}

/** See the file comment. */
export class Wave {
  readonly #keyspace: Keyspace;
  readonly #messages: Keyspace;
  readonly #placing: Placing;
  readonly #all: Group[] = [];
  /** A command on many keys, which has the wave for itself: others may be about the same keys. */
  #wide: (() => Promise<void>) | undefined;
  /** Commands that need several groups at one moment: they have the wave for themselves, too. */
  #apart: ApartBatch | undefined;
  /** By hash; empty while there is one. */
  readonly #groups = new Map<number, Group>();
  /** Groups without their answers. */
  #open = 0;
  /** Groups that were sent. */
  #sent = 0;
  #isSending = false;
  #settled: (() => void) | undefined;
  #failed: ((error: unknown) => void) | undefined;

  /** Commands that may are done key by key. */
  readonly #isByKey: boolean;

  /** @param messages The table that has the messages of scripts. */
  constructor(keyspace: Keyspace, messages: Keyspace, isByKey = false) {
    this.#isByKey = isByKey;
    this.#keyspace = keyspace;
    this.#messages = messages;
    this.#placing = placingOf(keyspace);
  }

  /**
   * Adds a command.
   *
   * @param args Without the name; their number fits the arity.
   * @returns False: a key has as much to do as fits into one request; begin another wave after this one.
   */
  add(command: Command, args: readonly Uint8Array[], taker: Taker): boolean {
    if (this.#wide !== undefined) return false;
    const { first, last, step } = command.keys;
    if (first === last && command.findKeys === undefined) {
      return this.#apart === undefined && this.#put(args[first - 1]!, command, args, taker);
    }
    const keys = keysIn(command, args);
    if ("kind" in keys) {
      taker(keys);
      return true;
    }
    // A script may name none.
    const [key = EMPTY] = keys;
    if (step > 1 && args.length % step !== 0) {
      taker(wrongArity(command.name));
      return true;
    }
    const isApart = !areTogether(keys, this.#placing);
    if (isApart && this.#isForOneMoment(command)) {
      if (this.#all.length > 0) return false;
      return (this.#apart ??= new ApartBatch()).add(command, args, keys.length, taker);
    }
    if (this.#apart !== undefined) return false;
    if (!isApart) return this.#put(key, command, args, taker);
    if (isWide(command, keys, this.#keyspace)) {
      if (this.#all.length > 0) return false;
      this.#wide = async () => taker(await runWide(command, keys, this.#keyspace));
      return true;
    }
    if (this.#all.length > 0 && !keys.every((one) => this.#hasRoom(one, args))) return false;
    const joint = new Joint(command, keys.length, taker);
    for (let i = 0; i < keys.length; i++) {
      const part = args.slice(i * step, (i + 1) * step);
      this.#put(keys[i]!, command, part, (reply) => joint.take(i, reply), true);
    }
    return true;
  }

  /** Whether a command on keys that do not live together is done as a transaction. */
  #isForOneMoment({ joining }: Command): boolean {
    return joining === "never" || (joining === "ok" && !this.#isByKey);
  }

  #put(
    key: Uint8Array,
    command: Command,
    args: readonly Uint8Array[],
    taker: Taker,
    isForced = false,
  ): boolean {
    let bytes = 0;
    for (const arg of args) bytes += arg.length;
    const place = placeOf(key, this.#placing);
    let group = this.#groupAt(place);
    const isScript = command.group === "scripting";
    if (isScript && group?.calls.at(-1)?.args[0] === args[0]) bytes -= args[0]!.length;
    if (group === undefined) {
      group = this.#newGroup(key, place);
    } else if (!isForced && isFull(group, bytes)) return false;
    group.calls.push({ name: command.name, args });
    group.takers.push(taker);
    group.bytes += bytes;
    group.weight += isScript ? SCRIPT_COMMANDS : 1;
    if (command.access === "write") group.isWrite = true;
    return true;
  }

  #newGroup(key: Uint8Array, place: Uint8Array): Group {
    const groups = this.#groups;
    // Most waves are one command.
    if (this.#all.length === 1) groups.set(hashOf(this.#all[0]!.place), this.#all[0]!);
    const hash = this.#all.length === 0 ? 0 : hashOf(place);
    const group = new Group(this, key, place, groups.get(hash));
    if (this.#all.push(group) > 1) groups.set(hash, group);
    return group;
  }

  #groupAt(place: Uint8Array): Group | undefined {
    let group = this.#all.length < 2 ? this.#all[0] : this.#groups.get(hashOf(place));
    while (group !== undefined && !equalBytes(group.place, place)) group = group.next;
    return group;
  }

  #hasRoom(key: Uint8Array, args: readonly Uint8Array[]): boolean {
    const group = this.#groupAt(placeOf(key, this.#placing));
    return group === undefined || !isFull(group, args.reduce((sum, arg) => sum + arg.length, 0));
  }

  /** Sends everything, as much at once as may be. @returns Settles when all takers have their answers; `undefined`: they have. */
  run(): Promise<void> | undefined {
    if (this.#wide !== undefined) return this.#wide();
    if (this.#apart !== undefined) {
      const [keyspace, messages] = [this.#keyspace, this.#messages];
      return this.#apart.run({ keyspace, messages, byKey: (...call) => this.#runByKey(...call) });
    }
    this.#open = this.#all.length;
    this.#send();
    if (this.#open === 0) return undefined;
    return new Promise((settled, failed) => {
      this.#settled = settled;
      this.#failed = failed;
    });
  }

  async #runByKey(command: Command, args: readonly Uint8Array[]): Promise<Reply> {
    const wave = new Wave(this.#keyspace, this.#messages, true);
    let answer: Reply | undefined;
    wave.add(command, args, (reply) => answer = reply);
    await wave.run();
    return answer!;
  }

  #send(): void {
    const [all, keyspace] = [this.#all, this.#keyspace];
    // Some groups have their answers at once.
    if (this.#isSending) return;
    this.#isSending = true;
    while (this.#sent < all.length && this.#sent + this.#open - all.length < OUTSTANDING_MAX) {
      const group = all[this.#sent++]!;
      const isAsked = group.calls.length === 1 && keyspace.ask?.(group.calls[0]!, group) === true;
      if (!isAsked) this.#serve(group).then(() => this.served(), (error) => this.#failed?.(error));
    }
    this.#isSending = false;
  }

  /** A group has its answers. */
  served(): void {
    if (--this.#open === 0) this.#settled?.();
    else if (this.#sent < this.#all.length) this.#send();
  }

  async #serve({ key, calls, takers, isWrite }: Group): Promise<void> {
    let replies: readonly Reply[];
    try {
      const given = (await this.#keyspace.run(key, calls))!;
      const answers = sendPublished(given, this.#messages);
      replies = answers instanceof Promise ? await answers : answers;
    } catch (error) {
      const code = error instanceof StoreError ? error.code : Err.OK;
      // Nothing was done, or nothing was to be done.
      const isTooMuch = code === Err.INVALID_DATA || (code === Err.FRAME_TOO_LARGE && !isWrite);
      // The user may do some of them.
      const isApart = isTooMuch || code === Err.ACL_DENY;
      if (isApart && calls.length > 1) return await this.#serveSingly(calls, takers, isWrite);
      const reply = failureReply(error, isWrite);
      for (const taker of takers) taker(reply);
      return;
    }
    for (let i = 0; i < takers.length; i++) takers[i]!(replies[i]!);
  }

  /** They take too long together, need rights that not all of them need, or reads have too long answers for one message. */
  async #serveSingly(
    calls: readonly CommandCall[],
    takers: readonly Taker[],
    isWrite: boolean,
  ): Promise<void> {
    for (let i = 0; i < calls.length; i++) {
      const call = calls[i]!;
      const [key = EMPTY] = keysOf(COMMANDS.get(call.name)!, call.args);
      try {
        const given = (await this.#keyspace.run(key, [call]))!;
        takers[i]!((await sendPublished(given, this.#messages))[0]!);
      } catch (error) {
        takers[i]!(failureReply(error, isWrite));
      }
    }
  }
}

/** One for what a client says next. */
export function waveOf({ keyspace, account }: Pick<Client, "keyspace" | "account">): Wave {
  return new Wave(keyspace, account!.database(0)!);
}

/** The keys of a command, or the error that it is answered with if its arguments do not say where they are. */
export function keysIn(
  command: Command,
  args: readonly Uint8Array[],
): readonly Uint8Array[] | Reply {
  try {
    return keysOf(command, args);
  } catch (refusal) {
    if (!(refusal instanceof Refusal)) throw refusal;
    // The command itself may have other words for it; it looks at its arguments before it looks at rows.
    const untouched = () => {
      throw refusal;
    };
    const scene = {
      rules: NO_RULES,
      isWhole: false,
      nowMs: 0,
      view: untouched,
      nextGeneration: untouched,
      pay: untouched,
      chance: untouched,
      attempt: untouched,
    };
    try {
      return command.evaluate(scene, args);
    } catch (error) {
      if (error instanceof Refusal) return { kind: "error", text: error.message };
      throw error;
    }
  }
}

const NO_RULES = {
  hasCollections: false,
  hasPlainExpiry: false,
  isSlotted: false,
  defaultTtlSeconds: 0,
};

/** Which keys of a table live together: all of them, those of a slot, or those with the same tag. */
export type Placing = "table" | "slot" | "tag";

export function placingOf({ slots }: Keyspace): Placing {
  return slots?.isWhole === true ? "table" : slots?.isSlotted === true ? "slot" : "tag";
}

/** What keys that live together have in common: the table, a slot, a tag, or that they are the same. */
function placeOf(key: Uint8Array, placing: Placing): Uint8Array {
  if (placing === "table") return EMPTY;
  return placing === "slot" ? slotBytes(slotOf(key)) : placingPart(hashKeyFor(key));
}

/** Whether one request can be about all of these keys. */
export function areTogether(keys: readonly Uint8Array[], placing: Placing): boolean {
  const [first, ...others] = keys;
  if (first === undefined || others.every((key) => equalBytes(key, first))) return true;
  const place = placeOf(first, placing);
  return others.every((key) => equalBytes(placeOf(key, placing), place));
}

/** Does one command, wherever its keys are. @param key One of them @throws {StoreError} */
export async function runAnywhere(
  keyspace: Keyspace,
  key: Uint8Array,
  call: CommandCall,
): Promise<Reply> {
  const keys = keysOf(COMMANDS.get(call.name)!, call.args);
  const areOne = areTogether(keys, placingOf(keyspace));
  const replies = await (areOne ? keyspace.run(key, [call]) : keyspace.runApart([call]));
  return replies![0]!;
}

function hashOf(place: Uint8Array): number {
  return hashBytes(place, 0, place.length, HASH_SEED);
}

function isFull(group: Group, bytes: number): boolean {
  return group.weight >= GROUP_COMMANDS_MAX || group.bytes + bytes > GROUP_BYTES_MAX;
}

/** The answers for some keys on their way to become one. */
class Joint {
  readonly #command: Command;
  readonly #taker: Taker;
  readonly #replies: Reply[];
  #open: number;

  constructor(command: Command, count: number, taker: Taker) {
    this.#command = command;
    this.#taker = taker;
    this.#replies = Array<Reply>(count);
    this.#open = count;
  }

  take(index: number, reply: Reply): void {
    this.#replies[index] = reply;
    if (--this.#open === 0) this.#taker(this.#joined());
  }

  #joined(): Reply {
    const replies = this.#replies;
    const failed = replies.filter((reply) => reply.kind === "error");
    const [first] = failed;
    if (first !== undefined) {
      if (this.#command.access === "read") return first;
      const text = `${first.text} (${replies.length - failed.length} of ${replies.length} keys ` +
        "were done)";
      return { kind: "error", text };
    }
    switch (this.#command.joining) {
      case "sum": {
        let value = 0;
        for (const reply of replies) if (reply.kind === "integer") value += Number(reply.value);
        return { kind: "integer", value };
      }
      case "concat":
        return {
          kind: "array",
          items: replies.flatMap((reply) => reply.kind === "array" ? reply.items : [reply]),
        };
      default:
        return OK;
    }
  }
}
