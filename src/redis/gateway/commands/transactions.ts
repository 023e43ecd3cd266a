// MULTI, EXEC and WATCH. Invariant: a transaction is done at one moment or not at all. One request does it if all keys live together,
// else a transaction of the cluster; what is too much for that is refused before anything is done, unless the front was told to run
// such commands one by one.
// docs/develop/redis-compatibility.md, "Transactions".

import { EMPTY, equalBytes, equalIfAny } from "../../../base/bytes.ts";
import type { Args, CommandCall } from "../../evaluator/values/arguments.ts";
import { NIL_ARRAY, OK, refusal, type Reply } from "../../evaluator/values/reply.ts";
import { ListingsNeeded, wantedListing } from "../../evaluator/commands/scripts/listings.ts";
import type { Client, DataCommand } from "../client.ts";
import { failureReply } from "../errors.ts";
import type { DatabaseWatch, Keyspace } from "../host.ts";
import { sendPublished } from "../messages.ts";
import { ListingRounds } from "../script_listings.ts";
import { NOW_IN_MULTI, type OwnCommand, ownCommandsOf } from "./own_command.ts";
import { type MultiPlan, planMulti } from "./multi_plan.ts";
import { type Follower, followerOf, trackerOf, trackScript } from "../tracking.ts";
import { Pipeline } from "../execution/pipeline.ts";
import { areColocated, keysIn, placementOf } from "../execution/plan.ts";
import { isRejected, transactionFailure } from "../execution/transaction.ts";
import { allKeys } from "../../evaluator/commands/key_specs.ts";
import { SMALL_TRANSACTION_KEYS_MAX } from "../../../schema/messages/transaction_records.ts";

/** EXEC names each of them in one request. */
const WATCHED_MAX = 10_000;
const TOO_MANY = refusal(`ERR more than ${WATCHED_MAX} keys are watched`);
const ABORTED = refusal("EXECABORT Transaction discarded because of previous errors.");
const NO_MULTI = (name: string) => refusal(`ERR ${name} without MULTI`);

/** All keys of commands and of WATCH. */
function keysOfAll(
  commands: readonly DataCommand[],
  watched: readonly DatabaseWatch[],
): Uint8Array[] {
  const named = commands.flatMap(({ command, args }) => {
    const keys = keysIn(command, args);
    return "kind" in keys ? [] : [...keys];
  });
  return [...named, ...watched.map(({ key }) => key)];
}

/** Commands one by one, in their order for each key. */
async function inOrder({ account }: Client, commands: readonly DataCommand[]): Promise<Reply[]> {
  const replies: Reply[] = [];
  let current: { readonly keyspace: Keyspace; readonly pipeline: Pipeline } | undefined;
  for (const [i, { keyspace, command, args, transfer, isFlush }] of commands.entries()) {
    if (current?.keyspace !== keyspace || transfer !== undefined || isFlush) {
      await current?.pipeline.flush();
      current = { keyspace, pipeline: new Pipeline({ keyspace, account }) };
    }
    if (isFlush) {
      replies[i] = await keyspace.clear().then(() => OK, (error) => failureReply(error, true));
    } else if (transfer === undefined) {
      await current.pipeline.add({ command, args, onReply: (reply) => replies[i] = reply });
    } else {
      replies[i] = await keyspace.transactAcross([{ keyspace, name: command.name, args, transfer }])
        .then((done) => done![0]!, (error) => transactionFailure(error, true));
    }
  }
  await current?.pipeline.flush();
  return replies;
}

/** Whether a key is still what WATCH saw. */
async function isSame({ keyspace, key, seen }: DatabaseWatch): Promise<boolean> {
  return equalIfAny((await keyspace.watch(key, seen !== undefined)).seen, seen);
}

/** Takes the answers to the commands of a transaction; none if it was not done. */
type Ended = (replies: readonly Reply[]) => void | Promise<void>;

/** Registers what a client with copies reads and writes. @param ends Gets what waits for the answers */
async function follow(
  follower: Follower,
  keyspace: Keyspace,
  commands: readonly DataCommand[],
  ends: Ended[],
): Promise<void> {
  const tracker = trackerOf(keyspace);
  const scriptKeys: Uint8Array[] = [];
  const fresh = commands.flatMap(({ keyspace: own, command, args }, i) => {
    const keys = keysIn(command, args);
    if (own !== keyspace || "kind" in keys) return [];
    if (command.access === "read") return tracker.reads(follower, keys);
    if (command.group === "scripting") scriptKeys.push(...keys);
    else {
      const ended = tracker.writes(follower, command.name, keys);
      ends.push((replies) => ended(replies[i]));
    }
    return [];
  });
  ends.push(await trackScript(follower, keyspace, scriptKeys));
  await Promise.all(fresh.map(async (key) => {
    const [reply] = (await keyspace.run(key, [{ name: "nextexpiretime", args: [key] }]))!;
    tracker.ends(key, reply!);
  }));
}

/** @returns `undefined`: something that was watched has changed. */
async function perform(
  client: Client,
  commands: readonly DataCommand[],
  watched: readonly DatabaseWatch[],
): Promise<readonly Reply[] | Reply | undefined> {
  const keys = keysOfAll(commands, watched);
  if (keys.length === 0 && commands.length === 0) return [];
  // A script may name none.
  const [key = EMPTY] = keys;
  if (commands.length > 0) {
    const { keyspace } = commands[0]!;
    // Only a transaction can show a script the keys that earlier commands have written.
    const hasListings = commands.some(({ databases }) => databases !== undefined);
    const isOneDatabase = !hasListings && commands.every(({ transfer, isFlush }) =>
      transfer === undefined && !isFlush
    ) &&
      [...commands, ...watched].every((one) => one.keyspace === keyspace);
    const areOne = isOneDatabase && areColocated(keys, placementOf(keyspace));
    const calls = commands.map(({ command: { name }, args }): CommandCall => ({ name, args }));
    // The holder of a listing slot must not wait for reply memory, whose holders may be waiting for that slot.
    const suspend = hasListings ? client.whileConnected : client.suspend;
    // A transaction reads the heads, then the members, and then all versions again.
    const isWide = isOneDatabase && !areOne && keys.length > SMALL_TRANSACTION_KEYS_MAX;
    if (
      isWide && watched.length === 0 && commands.every(({ command }) => command.access === "read")
    ) {
      const replies = await new Pipeline({ keyspace, account: client.account, suspend })
        .readTogether(commands);
      if (replies !== undefined) return replies;
    }
    try {
      const replies = await (areOne
        ? keyspace.run(key, calls, watched, suspend)
        : isOneDatabase
        ? keyspace.transact(calls, watched, suspend)
        : keyspace.transactAcross(
          commands.map((one, i) => ({ ...one, ...calls[i]! })),
          watched,
          suspend,
        ));
      // A single command reports its call in its reply.
      const wanted = replies?.length === 1 ? wantedListing(replies[0]!) : undefined;
      if (wanted !== undefined) throw new ListingsNeeded([wanted]);
      return replies && await sendPublished(replies, client.account!.database(0)!);
    } catch (error) {
      if (areOne || !isRejected(error)) {
        throw error;
      }
      if (client.host.multi === "strict" || hasListings) {
        return transactionFailure(error, true);
      }
    }
  }
  for (const one of watched) if (!await isSame(one)) return undefined;
  return await inOrder(client, commands);
}

/** Repeats {@link perform} until the scripts have all the replies that they need from the gateway. */
async function performWithListings(
  client: Client,
  commands: readonly DataCommand[],
  watched: readonly DatabaseWatch[],
): ReturnType<typeof perform> {
  using rounds = new ListingRounds(client, commands);
  for (;;) {
    try {
      return await perform(client, rounds.commands, watched);
    } catch (error) {
      if (!(error instanceof ListingsNeeded)) throw error;
      await rounds.provide(error.wanted);
    }
  }
}

async function exec(client: Client): Promise<Reply> {
  const { transaction, watched } = client;
  if (transaction === undefined) return NO_MULTI("EXEC");
  client.endTransaction();
  if (transaction.isBroken) return transaction.eviction ?? ABORTED;
  let plan: MultiPlan | undefined;
  let done: readonly Reply[] | Reply | undefined;
  const ends: Ended[] = [];
  try {
    const { commands } = plan = await planMulti(client, transaction.commands);
    const follower = followerOf(client);
    if (follower !== undefined) {
      for (const keyspace of new Set(commands.map(({ keyspace }) => keyspace))) {
        await follow(follower, keyspace, commands, ends);
      }
      follower.caching = undefined;
    }
    done = await performWithListings(client, commands, watched);
  } catch (error) {
    const isWrite = plan?.commands.some(({ command }) => command.access === "write") === true;
    return failureReply(error, isWrite);
  } finally {
    for (const ended of ends) await ended(done === undefined || "kind" in done ? [] : done);
  }
  if (done === undefined) return NIL_ARRAY;
  if ("kind" in done) return done;
  const items: Reply[] = [];
  for (const answer of plan.answers) {
    const reply = answer(done);
    items.push(reply instanceof Promise ? await reply : reply);
  }
  return { kind: "array", items };
}

function multi(client: Client): Reply {
  if (client.transaction !== undefined) return refusal("ERR MULTI calls can not be nested");
  client.transaction = { commands: [], bytes: 0, isBroken: false, database: client.database };
  return OK;
}

function discard(client: Client): Reply {
  if (client.transaction === undefined) return NO_MULTI("DISCARD");
  client.endTransaction();
  return OK;
}

async function watch(client: Client, keys: Args): Promise<Reply> {
  if (client.transaction !== undefined) return refusal("ERR WATCH inside MULTI is not allowed");
  const { keyspace } = client;
  const isNew = (key: Uint8Array) =>
    !client.watched.some((one) => one.keyspace === keyspace && equalBytes(one.key, key));
  const fresh = keys.length > WATCHED_MAX ? keys : keys.filter(isNew);
  if (client.watched.length + fresh.length > WATCHED_MAX) return TOO_MANY;
  // They are parts of what was read from the client.
  const names = fresh.map((key) => new Uint8Array(key));
  const seen = await Promise.all(names.map((key) => client.keyspace.watch(key, true)));
  client.watched.push(...seen.map((one) => ({ ...one, keyspace })));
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
  command("watch", -2, FAST, watch, { keySpec: allKeys("RO"), ...NOW_IN_MULTI }),
  command("unwatch", 1, FAST, unwatch),
];
