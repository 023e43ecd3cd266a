// What one client says, and the answers in its order. Data commands that come together travel together (execution/); what the
// front answers by itself waits for those before it. Invariant: every command has one answer, unless the client wants
// none; one that cannot be done is refused and never done in part or with an option left out.

import { fromUtf8 } from "../../base/bytes.ts";
import type { OutBuffer } from "../../base/out_buffer.ts";
import type { Command } from "../evaluator/commands/command.ts";
import { fitsArity } from "../evaluator/values/arguments.ts";
import { COMMANDS, keysNamedBy, unknownCommand } from "../evaluator/commands/command_table.ts";
import { cursorReply, placeArgs } from "../evaluator/types/member_cursors.ts";
import { isNothing, OK, refusal, type Reply, textReply } from "../evaluator/values/reply.ts";
import { findWord, useOf } from "./commands/catalogue.ts";
import { denial } from "./commands/users.ts";
import type { Client, QueuedCommand } from "./client.ts";
import type { CommandCount } from "./counts.ts";
import { ARGUMENT_COST, COMMAND_BYTES_MAX } from "./command_parser.ts";
import { redirection } from "./commands/cluster.ts";
import { Pipeline } from "./execution/pipeline.ts";
import { keysIn } from "./execution/plan.ts";
import { failureReply, NO_AUTH, wrongArity } from "./errors.ts";
import { type AtOnce, fullNameOf, type OwnCommand, wordOf } from "./commands/own_command.ts";
import type { Paused } from "./pause.ts";
import { type FrontReply, writeReply } from "./reply_writer.ts";
import { runListing } from "./script_listings.ts";
import { soloRunOf } from "./solo_commands.ts";
import { type Follower, followerOf, trackerOf, trackScript } from "./tracking.ts";
import { discard, StreamedReply, streamReply } from "./streamed_reply.ts";

/** A command as it came. */
export interface Said {
  readonly args: readonly Uint8Array[];
  /** Why it was not kept; "" if it was. */
  readonly problem: string;
}

/** What a browser says. */
const BROWSER = /^(post|host:)$/;

/** A queued command takes about so many bytes beside its arguments. */
const COMMAND_COST = 200;
const TOO_LARGE = refusal(
  `ERR the commands of a transaction exceed the size limit (${COMMAND_BYTES_MAX} bytes)`,
);
const NEXT_EXPIRY = COMMANDS.get("nextexpiretime")!;
const QUEUED: Reply = { kind: "simple", text: "QUEUED" };

/** What clients may say that listen, and cannot tell answers from messages. */
const LISTENING = /^(p?(un)?subscribe|s(un)?subscribe|ping|quit|reset)$/;

function onlyListening(name: string): Reply {
  return refusal(
    `ERR Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are ` +
      "allowed in this context",
  );
}

/** Commands that write with STORE only, and what they are called that cannot. */
const READING_FORMS: ReadonlyMap<string, Command> = new Map(
  ["sort", "georadius", "georadiusbymember"].map((name) => [name, COMMANDS.get(`${name}_ro`)!]),
);

/** What only reads is not kept for a second try, however long the answer is. */
function readingForm(command: Command, args: readonly Uint8Array[]): Command {
  const form = READING_FORMS.get(command.name);
  return form === undefined || args.some((arg) => /^store(dist)?$/.test(wordOf(arg)))
    ? command
    : form;
}

function firstKeyOf(command: Command, args: readonly Uint8Array[]): Uint8Array | undefined {
  const keys = keysIn(command, args);
  return "kind" in keys ? undefined : keys[0];
}

function isFailure(reply: FrontReply): boolean {
  return reply.kind === "error" && !(reply instanceof StreamedReply);
}

/** Never rejects: others of its transaction are done already. */
async function answerOf(
  own: OwnCommand,
  client: Client,
  args: readonly Uint8Array[],
  run = own.run,
): Promise<FrontReply> {
  try {
    return await run(client, args);
  } catch (error) {
    return failureReply(error, own.flags.includes("write"));
  }
}

/** The reply of a queued command. Confirmations of subscriptions, which are otherwise pushed, become that reply. */
async function answerInExec(
  own: OwnCommand,
  client: Client,
  args: readonly Uint8Array[],
): Promise<Reply> {
  const items: Reply[] = client.confirmations = [];
  const reply = await answerOf(own, client, args);
  client.confirmations = undefined;
  if (items.length > 0) return items.length === 1 ? items[0]! : { kind: "array", items };
  if (reply.kind === "push" || reply.kind === "nothing") return OK;
  return reply.kind === "verbatim" ? textReply(reply.text) : reply;
}

/** See the file comment. */
export class Conversation {
  readonly #client: Client;
  readonly #out: OutBuffer;
  readonly #flush: () => void;
  readonly #stream: (reply: StreamedReply) => Promise<void>;
  /** Answers that are not written yet; absent: on its way, or not wanted. */
  #answers: (FrontReply | undefined)[] = [];
  /** So many of them have been written. */
  #written = 0;
  readonly #pipeline: Pipeline;
  /** The pipeline has commands that are no messages. */
  #hasData = false;
  /** Of the commands since {@link took}, in their order; `undefined`: it is unknown. */
  #counts: (CommandCount | undefined)[] = [];
  /** The last of them. */
  #count: CommandCount | undefined;
  /** One of them has waited for something on purpose. */
  #hasWaited = false;

  /**
   * @param out Takes the answers.
   * @param flush Sends them before something that takes long.
   * @param drain Sends them between two rounds of a pipeline. It returns a promise while the client has too much to read.
   * @param stream Sends a large reply, and closes it.
   */
  constructor(
    client: Client,
    out: OutBuffer,
    flush: () => void = () => {},
    drain: () => Promise<void> | undefined = () => undefined,
    stream = async (reply: StreamedReply): Promise<void> => {
      if (await streamReply(reply, client, out, () => !client.isLeaving) !== undefined) {
        client.hangUp("a large reply failed");
      }
    },
  ) {
    this.#stream = stream;
    this.#client = client;
    this.#pipeline = new Pipeline(
      client,
      () => this.#writeComplete()?.then(drain) ?? drain(),
      ({ command, args }) => runListing(client, command, args),
    );
    this.#out = out;
    this.#flush = flush;
    client.runGatewayCommand = (word, args) => findWord(word).own!.run(client, args);
    client.send = (reply) => writeReply(out, reply, client.version);
  }

  /** Does what was said, in its order. @returns Settles when all of it is answered; `undefined`: it is. */
  perform(all: readonly Said[]): Promise<void> | undefined {
    this.#client.batch++;
    const { opening } = this.#client;
    if (opening !== undefined) return opening.then(() => this.#goOn(all, 0));
    for (let i = 0; i < all.length; i++) {
      if (this.#client.isLeaving) break;
      const work = this.#begin(all[i]!);
      if (work !== undefined) return work.then(() => this.#goOn(all, i + 1));
    }
    const work = this.#settle();
    if (work !== undefined) return work.then(this.#write);
    return this.#write();
  }

  /** What was said is answered. @param startedAt Monotonic ms, as `endedAt` */
  took(all: readonly Said[], startedAt: number, endedAt: number): void {
    const [client, counts] = [this.#client, this.#counts];
    const wordsOf = (i: number) => all[i]!.args;
    client.activeAt = endedAt;
    const ms = endedAt - startedAt;
    client.host.counts.took(counts, wordsOf, client, ms, endedAt, this.#hasWaited);
    this.#counts = [];
    this.#hasWaited = false;
    if (client.unseen.length > 0) client.host.monitors.show(client);
  }

  /** The rest of what was said, after something that took its time. */
  async #goOn(all: readonly Said[], from: number): Promise<void> {
    for (let i = from; i < all.length && !this.#client.isLeaving; i++) {
      // It may use another table now.
      await this.#client.opening;
      await this.#begin(all[i]!);
    }
    await this.#settle();
    await this.#write();
  }

  /** @returns What has to be waited for before the next command. */
  #begin(said: Said): Promise<void> | undefined {
    const { args: words, problem } = said;
    const client = this.#client;
    if (problem !== "") {
      this.#counts.push(this.#count = undefined);
      return void this.#refuse(refusal(problem));
    }
    const { pause } = client.host;
    if (pause.paused !== undefined && this.#mustWait(words[0]!, pause.paused)) {
      this.#hasWaited = true;
      return pause.over().then(() => client.isLeaving ? undefined : this.#begin(said));
    }
    const { name, own, command } = findWord(words[0]!);
    const args = words.slice(1);
    const isKnown = own !== undefined || command !== undefined;
    this.#see(name, words, isKnown, own === undefined ? name : fullNameOf(name, words[1]));
    if (command === undefined && BROWSER.test(name)) {
      client.isBrowser = client.isLeaving = true;
      return undefined;
    }
    if (client.account === undefined && !own?.flags.includes("no_auth")) {
      return void this.#answer(NO_AUTH);
    }
    if (
      client.subscriptions.isListening && client.version === 2 && isKnown && !LISTENING.test(name)
    ) {
      return void this.#refuse(onlyListening(name));
    }
    if (client.account?.limits !== undefined) {
      const denied = denial(client, useOf(words));
      if (denied !== undefined) return void this.#refuse(denied);
    }
    if (own !== undefined) return this.#beginOwn(own, args);
    if (command === undefined) {
      return void this.#refuse(refusal(unknownCommand(fromUtf8(words[0]!), args)));
    }
    if (!fitsArity(command.arity, args.length)) return void this.#refuse(wrongArity(name));
    return this.#beginData(command, args);
  }

  #beginOwn(own: OwnCommand, args: readonly Uint8Array[]): Promise<void> | undefined {
    const client = this.#client;
    if (!fitsArity(own.arity, args.length)) return void this.#refuse(wrongArity(own.name));
    const preparing = own.prepare?.(client, args);
    if (preparing !== undefined) return preparing.then(() => this.#beginOwn(own, args));
    const data = own.asData?.(args, client);
    if (data !== undefined) {
      if ("kind" in data) {
        if (client.transaction === undefined) return void this.#refuse(data);
        // As in a Redis, the other commands are done.
        return void this.#queue({
          keyspace: client.keyspace,
          name: "",
          args,
          answer: async () => data,
        });
      }
      return this.#beginData(COMMANDS.get(data.name)!, data.args);
    }
    const doIt = () => {
      const message = client.transaction === undefined ? own.asMessage?.(client, args) : undefined;
      return message === undefined ? this.#doOwn(own, args) : this.#sendMessage(message);
    };
    const { keySpec } = own;
    // MIGRATE is refused wherever its keys are.
    if (keySpec === undefined || own.name === "migrate") return doIt();
    return this.#doHere(redirection(client, keySpec, args), doIt);
  }

  /** What CLIENT LIST, INFO and MONITOR tell of a command. */
  #see(name: string, words: readonly Uint8Array[], isKnown: boolean, fullName: string): void {
    const client = this.#client;
    const count = isKnown ? client.host.counts.begun(fullName) : undefined;
    this.#counts.push(this.#count = count);
    if (count === undefined) return;
    client.lastCommand = name;
    const { monitors } = client.host;
    if (monitors.size > 0 && count.isShown) client.unseen.push({ words, isOfScript: false });
  }

  /** CLIENT can always be said: it ends the pause. */
  #mustWait(word: Uint8Array, paused: Paused): boolean {
    const { name, own, command } = findWord(word);
    if (name === "client") return false;
    return paused === "all" || command?.access === "write" ||
      own?.flags.includes("write") === true ||
      /^(exec|publish|spublish|eval|evalsha|fcall)$/.test(name);
  }

  /** Does something, unless its keys are elsewhere. */
  #doHere(
    moved: ReturnType<typeof redirection>,
    run: () => Promise<void> | undefined,
  ): Promise<void> | undefined {
    if (moved instanceof Promise) return moved.then((found) => this.#doHere(found, run));
    return moved === undefined ? run() : void this.#refuse(moved);
  }

  #doOwn(own: OwnCommand, args: readonly Uint8Array[]): Promise<void> | undefined {
    if (this.#client.transaction !== undefined && own.inMulti !== "now") {
      return void this.#queueOwn(own, args);
    }
    return this.#runOwn(own, args);
  }

  #beginData(asked: Command, args: readonly Uint8Array[]): Promise<void> | undefined {
    const command = readingForm(asked, args);
    const moved = redirection(this.#client, command, args);
    return moved === undefined
      ? this.#doData(command, args)
      : this.#doHere(moved, () => this.#doData(command, args));
  }

  #doData(command: Command, args: readonly Uint8Array[]): Promise<void> | undefined {
    const client = this.#client;
    const placed = placeArgs(command.name, args, client.host.cursors);
    if (client.transaction !== undefined) {
      return void this.#queue({ keyspace: client.keyspace, command, args: placed });
    }
    this.#hasData = true;
    const follower = followerOf(client);
    return follower === undefined
      ? this.#send(command, placed)
      : this.#sendFollowed(follower, command, placed);
  }

  /** Of a client that keeps copies. */
  async #sendFollowed(
    follower: Follower,
    command: Command,
    args: readonly Uint8Array[],
  ): Promise<void> {
    const tracker = trackerOf(this.#client.keyspace);
    const named = keysIn(command, args);
    const keys = "kind" in named ? [] : named;
    if (command.access === "write" && command.group === "scripting") {
      await this.#settle();
      const ended = await trackScript(follower, this.#client.keyspace, keys);
      follower.caching = undefined;
      await this.#send(command, args);
      await this.#settle();
      return await ended();
    }
    if (command.access === "write") {
      const ended = tracker.writes(follower, command.name, keys);
      follower.caching = undefined;
      return await this.#send(command, args, (reply) => {
        ended(reply);
        return reply;
      });
    }
    const fresh = tracker.reads(follower, keys);
    follower.caching = undefined;
    // Asked for in the same request, or before.
    for (const key of fresh) {
      const onReply = (reply: Reply) => tracker.ends(key, reply);
      await this.#pipeline.add({ command: NEXT_EXPIRY, args: [key], onReply });
    }
    await this.#send(command, args);
  }

  /** A client that hears it finds everything done that was said before. */
  #sendMessage({ name, args, shape }: AtOnce): Promise<void> | undefined {
    const send = () => this.#send(COMMANDS.get(name)!, args, shape);
    const before = this.#hasData ? this.#settle() : undefined;
    return before === undefined ? send() : before.then(send);
  }

  /** A data command joins those before it. */
  #send(
    command: Command,
    args: readonly Uint8Array[],
    shape?: (reply: Reply) => Reply,
  ): Promise<void> | undefined {
    const answers = this.#answers;
    const isWanted = this.#isWanted();
    const place = isWanted ? answers.push(undefined) - 1 : -1;
    const client = this.#client;
    const { host: { cursors, arrivals, counts, monitors }, keyspace: { table } } = client;
    const count = this.#count;
    const take = (given: Reply) => {
      const reply = monitors.answerOf(given, client);
      if (isFailure(reply)) {
        count!.failed++;
        counts.checkLimit(reply, command.name, client, () => firstKeyOf(command, args));
      } else if (command.access === "read") counts.found(!isNothing(reply));
      arrivals.done(table, command, args);
      const shown = cursorReply(command.name, reply, cursors);
      const answer = shape?.(shown) ?? shown;
      if (isWanted) answers[place] = answer;
      else discard(reply);
    };
    const solo = soloRunOf(command, args);
    if (solo !== undefined) {
      const failed = (error: unknown) => failureReply(error, command.access === "write");
      return Promise.resolve(this.#settle()).then(() => solo(client).catch(failed)).then(take);
    }
    const put = this.#pipeline.add({ command, args, onReply: take });
    if (put === undefined) arrivals.sent(table, command, args);
    return put;
  }

  /** @returns Settles when the data commands so far have their answers; `undefined`: they have. */
  #settle(): Promise<unknown> | undefined {
    this.#hasData = false;
    return this.#pipeline.flush();
  }

  /** What the front answers by itself comes after all that was said before. */
  async #runOwn(own: OwnCommand, args: readonly Uint8Array[]): Promise<void> {
    await this.#settle();
    // The protocol's version may change now, and counts from this answer on.
    await this.#write();
    if (own.flags.includes("blocking")) {
      this.#hasWaited = true;
      this.#client.host.monitors.show(this.#client);
      this.#flush();
    }
    const { silence } = this.#client;
    const count = this.#count;
    const { transaction } = this.#client;
    const reply = await answerOf(own, this.#client, args, own.runAlone);
    if (isFailure(reply)) count!.failed++;
    this.#checkLimits(own.name, reply, transaction);
    this.#outdateCopies(own, args);
    // CLIENT REPLY speaks of the answers after its own, except that it is silent when it says so.
    const isSwitch = this.#client.silence !== silence;
    if (isSwitch && this.#client.silence !== "off") return;
    if (isSwitch || this.#isWanted()) this.#answers.push(reply);
    else discard(reply);
    await this.#write();
  }

  /** A command inside EXEC may have been refused alone. */
  #checkLimits(name: string, reply: FrontReply, transaction: Client["transaction"]): void {
    const client = this.#client;
    const isExec = name === "exec" && reply.kind === "array";
    for (const [i, one] of (isExec ? reply.items : [reply]).entries()) {
      if (one.kind !== "error") continue;
      client.host.counts.checkLimit(one, name, client, () => {
        const queued = transaction?.commands[i];
        return queued && "command" in queued ? firstKeyOf(queued.command, queued.args) : undefined;
      });
    }
  }

  /** A write of the front's own has ended. */
  #outdateCopies({ flags, keySpec }: OwnCommand, args: readonly Uint8Array[]): void {
    const follower = followerOf(this.#client);
    if (follower === undefined || keySpec === undefined || !flags.includes("write")) return;
    trackerOf(this.#client.keyspace).wrote(follower, keysNamedBy(keySpec, args));
  }

  #queueOwn(own: OwnCommand, args: readonly Uint8Array[]): void {
    const client = this.#client;
    const { keyspace } = client;
    if (own.inMulti === "refused") {
      return this.#refuse(refusal("ERR Command not allowed inside a transaction"));
    }
    const instead = own.atOnce?.(args, client);
    if (instead !== undefined) {
      if ("kind" in instead) return this.#refuse(instead);
      return this.#queue({ ...instead, keyspace, command: COMMANDS.get(instead.name)! });
    }
    this.#queue({ keyspace, name: own.name, args, answer: () => answerInExec(own, client, args) });
    own.onQueued?.(client, args);
  }

  /** Keeps a command until EXEC. */
  #queue(queued: QueuedCommand): void {
    const transaction = this.#client.transaction!;
    const { args } = queued;
    for (const { length } of args) transaction.bytes += length + ARGUMENT_COST;
    transaction.bytes += COMMAND_COST;
    if (transaction.bytes > COMMAND_BYTES_MAX) {
      transaction.commands.length = 0;
      return this.#refuse(TOO_LARGE);
    }
    transaction.commands.push(queued);
    this.#answer(QUEUED);
  }

  /** A command that is not done ends the transaction that it is in. */
  #refuse(reply: Reply): void {
    const { transaction } = this.#client;
    if (transaction !== undefined) transaction.isBroken = true;
    const count = this.#count;
    if (count !== undefined) count.rejected++;
    // It took no time.
    this.#counts[this.#counts.length - 1] = undefined;
    this.#answer(reply);
  }

  #answer(reply: Reply): void {
    if (this.#isWanted()) this.#answers.push(reply);
  }

  /** Whether the client wants the answer to the next command. */
  #isWanted(): boolean {
    const { silence } = this.#client;
    if (silence === "next") this.#client.silence = "off";
    return silence === "off";
  }

  /** Writes the answers up to the first one that is missing. @returns A promise while one is being streamed. */
  #writeComplete(): Promise<void> | undefined {
    const { version, host: { counts } } = this.#client;
    const answers = this.#answers;
    for (let answer; (answer = answers[this.#written]) !== undefined;) {
      if (answer instanceof StreamedReply) {
        answers[this.#written++] = undefined;
        return this.#stream(answer).then(() => this.#writeComplete());
      }
      if (answer.kind === "error") counts.failed(answer.text);
      writeReply(this.#out, answer, version);
      answers[this.#written++] = undefined;
    }
    return undefined;
  }

  readonly #write = (): Promise<void> | undefined => {
    const streaming = this.#writeComplete();
    if (streaming !== undefined) return streaming.then(this.#write);
    this.#answers = [];
    this.#written = 0;
    return void followerOf(this.#client)?.answered();
  };

  /** Releases the replies that can no longer be sent. */
  close(): void {
    this.#answers.forEach(discard);
  }
}
