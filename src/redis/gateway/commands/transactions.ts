// MULTI, EXEC and WATCH. Invariant: a transaction is done at one moment or not at all. One request does it if all keys live together,
// else a transaction of the cluster; what is too much for that is refused before anything is done, unless the front was told to run
// such commands one by one.
// docs/develop/redis-compatibility.md, "Transactions".

import { EMPTY, equalBytes, equalIfAny } from "../../../base/bytes.ts";
import { ALL_KEYS, type Args, type Command, type CommandCall } from "../../evaluator/command.ts";
import { NIL_ARRAY, OK, refusal, type Reply } from "../../evaluator/reply.ts";
import type { Client, QueuedCommand } from "../client.ts";
import { failureReply } from "../errors.ts";
import type { WatchedKey } from "../host.ts";
import { sendPublished } from "../messages.ts";
import { NOW_IN_MULTI, type OwnCommand, ownCommandsOf, QUEUED_IN_MULTI } from "./own_command.ts";
import { cursorReply } from "../../evaluator/members.ts";
import { followerOf, trackerOf, trackScript } from "../tracking.ts";
import { Pipeline } from "../execution/pipeline.ts";
import { areColocated, keysIn, placementOf } from "../execution/plan.ts";
import { isRejected, transactionFailure } from "../execution/transaction.ts";

/** EXEC names each of them in one request. */
const WATCHED_MAX = 10_000;
const TOO_MANY = refusal(`ERR more than ${WATCHED_MAX} keys are watched`);
const ABORTED = refusal("EXECABORT Transaction discarded because of previous errors.");
const NO_MULTI = (name: string) => refusal(`ERR ${name} without MULTI`);

type DataCommand = Extract<QueuedCommand, { readonly command: Command }>;

function isData(queued: QueuedCommand): queued is DataCommand {
  return "command" in queued;
}

/** All keys of commands and of WATCH. */
function keysOfAll(
  commands: readonly DataCommand[],
  watched: readonly WatchedKey[],
): Uint8Array[] {
  const named = commands.flatMap(({ command, args }) => {
    const keys = keysIn(command, args);
    return "kind" in keys ? [] : [...keys];
  });
  return [...named, ...watched.map(({ key }) => key)];
}

/** Commands one by one, in their order for each key. */
async function inOrder(client: Client, commands: readonly DataCommand[]): Promise<Reply[]> {
  const replies: Reply[] = [];
  const pipeline = new Pipeline(client);
  for (const [i, { command, args }] of commands.entries()) {
    const waiting = pipeline.add({ command, args, onReply: (reply) => replies[i] = reply });
    if (waiting !== undefined) await waiting;
  }
  await pipeline.flush();
  return replies;
}

/** Whether a key is still what WATCH saw. */
async function isSame({ keyspace }: Client, { key, seen }: WatchedKey): Promise<boolean> {
  return equalIfAny((await keyspace.watch(key, seen !== undefined)).seen, seen);
}

/** Takes the answers to the commands of a transaction; none if it was not done. */
type Ended = (replies: readonly Reply[]) => void | Promise<void>;

/** Registers what a client with copies reads and writes. @param ends Gets what waits for the answers */
async function follow(
  client: Client,
  commands: readonly DataCommand[],
  ends: Ended[],
): Promise<void> {
  const { keyspace } = client;
  const follower = followerOf(client);
  if (follower === undefined) return;
  const tracker = trackerOf(keyspace);
  const scriptKeys: Uint8Array[] = [];
  const fresh = commands.flatMap(({ command, args }, i) => {
    const keys = keysIn(command, args);
    if ("kind" in keys) return [];
    if (command.access === "read") return tracker.reads(follower, keys);
    if (command.group === "scripting") scriptKeys.push(...keys);
    else {
      const ended = tracker.writes(follower, command.name, keys);
      ends.push((replies) => ended(replies[i]));
    }
    return [];
  });
  ends.push(await trackScript(follower, keyspace, scriptKeys));
  follower.caching = undefined;
  await Promise.all(fresh.map(async (key) => {
    const [reply] = (await keyspace.run(key, [{ name: "pexpiretime", args: [key] }]))!;
    tracker.ends(key, reply!);
  }));
}

/** @returns `undefined`: something that was watched has changed. */
async function perform(
  client: Client,
  commands: readonly DataCommand[],
  watched: readonly WatchedKey[],
): Promise<readonly Reply[] | Reply | undefined> {
  const keys = keysOfAll(commands, watched);
  if (keys.length === 0 && commands.length === 0) return [];
  // A script may name none.
  const [key = EMPTY] = keys;
  const { keyspace, host: { multi } } = client;
  if (commands.length > 0) {
    const areOne = areColocated(keys, placementOf(keyspace));
    const calls = commands.map(({ command: { name }, args }): CommandCall => ({ name, args }));
    try {
      const replies =
        await (areOne ? keyspace.run(key, calls, watched) : keyspace.transact(calls, watched));
      return replies && await sendPublished(replies, client.account!.database(0)!);
    } catch (error) {
      if (areOne || !isRejected(error)) throw error;
      if (multi === "strict") return transactionFailure(error, true);
    }
  }
  for (const one of watched) if (!await isSame(client, one)) return undefined;
  return await inOrder(client, commands);
}

async function exec(client: Client): Promise<Reply> {
  const { transaction, watched } = client;
  if (transaction === undefined) return NO_MULTI("EXEC");
  client.endTransaction();
  if (transaction.isBroken) return transaction.eviction ?? ABORTED;
  const commands = transaction.commands.filter(isData);
  let done: readonly Reply[] | Reply | undefined;
  const ends: Ended[] = [];
  try {
    await follow(client, commands, ends);
    done = await perform(client, commands, watched);
  } catch (error) {
    return failureReply(error, commands.some(({ command }) => command.access === "write"));
  } finally {
    for (const ended of ends) await ended(done === undefined || "kind" in done ? [] : done);
  }
  if (done === undefined) return NIL_ARRAY;
  if ("kind" in done) return done;
  const replies = done.values();
  const items: Reply[] = [];
  for (const queued of transaction.commands) {
    if (!isData(queued)) items.push(await queued.answer());
    else {
      const { host: { cursors, arrivals, monitors }, keyspace: { table } } = client;
      arrivals.done(table, queued.command.name, queued.args);
      const given = monitors.answerOf(replies.next().value!, client);
      const reply = cursorReply(queued.command.name, given, cursors);
      items.push(queued.shape?.(reply) ?? reply);
    }
  }
  return { kind: "array", items };
}

function multi(client: Client): Reply {
  if (client.transaction !== undefined) return refusal("ERR MULTI calls can not be nested");
  client.transaction = { commands: [], bytes: 0, isBroken: false, isElsewhere: false };
  return OK;
}

function discard(client: Client): Reply {
  if (client.transaction === undefined) return NO_MULTI("DISCARD");
  client.endTransaction();
  return OK;
}

async function watch(client: Client, keys: Args): Promise<Reply> {
  if (client.transaction !== undefined) return refusal("ERR WATCH inside MULTI is not allowed");
  const isNew = (key: Uint8Array) => !client.watched.some((one) => equalBytes(one.key, key));
  const fresh = keys.length > WATCHED_MAX ? keys : keys.filter(isNew);
  if (client.watched.length + fresh.length > WATCHED_MAX) return TOO_MANY;
  // They are parts of what was read from the client.
  const names = fresh.map((key) => new Uint8Array(key));
  client.watched.push(...await Promise.all(names.map((key) => client.keyspace.watch(key, true))));
  return OK;
}

function unwatch(client: Client): Reply {
  client.watched = [];
  return OK;
}

const command = ownCommandsOf("transactions");
const FAST = "noscript loading stale fast";

export const TRANSACTION_COMMANDS: readonly OwnCommand[] = [
  command("multi", 1, FAST, multi, NOW_IN_MULTI),
  command("exec", 1, "noscript loading stale", exec, NOW_IN_MULTI),
  command("discard", 1, FAST, discard, NOW_IN_MULTI),
  command("watch", -2, FAST, watch, { ...ALL_KEYS, ...NOW_IN_MULTI }),
  command("unwatch", 1, FAST, unwatch, QUEUED_IN_MULTI),
];
