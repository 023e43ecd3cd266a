// XREAD and XREADGROUP: at once they are commands like others; with BLOCK they read again whenever one of their streams is
// another than it was. All clients that wait with XREAD get every entry, and one consumer of each group does. docs/develop/redis-compatibility.md,
// "Blocking commands".

import { equalIfAny, fromUtf8, toHex, utf8 } from "../../../base/bytes.ts";
import { memoize } from "../../../base/memoize.ts";
import { threadScheduler } from "../../../runtime/scheduler.ts";
import { type Args, type CommandCall, WRONG_TYPE } from "../../evaluator/values/arguments.ts";
import {
  NIL_ARRAY,
  orRefusal,
  refusal,
  type Reply,
  replyBytesOf,
} from "../../evaluator/values/reply.ts";
import { COMMANDS } from "../../evaluator/commands/command_table.ts";
import { isNew, type Reading, readingOf } from "../../evaluator/commands/streams/reads.ts";
import type { Waiter } from "../arrivals.ts";
import type { Client } from "../client.ts";
import { areColocated, placementOf } from "../execution/plan.ts";
import { transactionFailure } from "../execution/transaction.ts";
import type { Keyspace, Suspend } from "../host.ts";
import { replyMemory } from "../reply_memory.ts";
import { LOOK_MS, whileBlocked } from "./blocking.ts";
import { integerOf, type OwnCommand } from "./own_command.ts";
import { fieldOf } from "../messages.ts";
import { runSingle } from "../execution/large.ts";
import { keySpecOf } from "../../evaluator/commands/key_specs.ts";

/** A wait that ends at once without a change is repeated after this pause, ms. */
const PAUSE_MS = 50;
const AT_ONCE_MS = 5;

const GONE = refusal("UNBLOCKED the stream key no longer exists");

/** The name of the last entry, for "$". */
async function lastOf({ keyspace, gather }: Client, key: Uint8Array): Promise<Uint8Array> {
  // The reply includes the first and the last entry, so clients share it. A request that is already running may be outdated.
  const call = { name: "xinfo", args: [utf8("stream"), key] };
  const read = async (): Promise<
    Replies
  > => [await gather(async (suspend) => (await keyspace.run(key, [call], [], suspend))![0]!)];
  await requestsIn(keyspace).get(nameOfRequest([call.args]))?.catch(() => {});
  const [info] = (await shared(keyspace, [call.args], read))!;
  const last = info?.kind === "map" ? fieldOf(info.items, "last-generated-id") : undefined;
  // A view would keep the whole reply in memory for as long as the client is blocked.
  return last?.kind === "bytes" ? new Uint8Array(last.value) : utf8("0-0");
}

/** The command that does not wait, for some of the streams. */
function callFor({ count, keys, places, group }: Reading, some: readonly number[]): CommandCall {
  const limit = Number.isFinite(count) ? [utf8("count"), utf8(String(count))] : [];
  const members = group === undefined ? [] : [utf8("group"), group.name, group.consumer];
  const silent = group?.isAcknowledged === true ? [utf8("noack")] : [];
  const streams = [...some.map((i) => keys[i]!), ...some.map((i) => places[i]!)];
  return {
    name: group === undefined ? "xread" : "xreadgroup",
    args: [...members, ...silent, ...limit, utf8("streams"), ...streams],
  };
}

/** What is there at once: all streams as of one moment, as without BLOCK. */
async function readAll(
  { keyspace, host: { rowsMax } }: Client,
  reading: Reading,
  suspend?: Suspend,
): Promise<Reply> {
  const { keys, group } = reading;
  const { name, args } = callFor(reading, [...keys.keys()]);
  try {
    return await runSingle(keyspace, { name, args }, rowsMax, suspend);
  } catch (error) {
    if (areColocated(keys, placementOf(keyspace))) throw error;
    return transactionFailure(error, group !== undefined);
  }
}

type Seen = Uint8Array | undefined;

async function seenOf({ keyspace }: Client, keys: Args): Promise<Seen[]> {
  if (!threadScheduler.tryStart("poll")) {
    await new Promise<void>((resolve) => threadScheduler.defer("poll", resolve));
  }
  const watched = await Promise.all(keys.map((key) => keyspace.watch(key)));
  return watched.map(({ seen }) => seen && new Uint8Array(seen));
}

type Replies = readonly Reply[] | void;

/** The running requests of the blocked clients of one user's table. */
const requestsIn = memoize((_: Keyspace) => new Map<string, Promise<Replies>>());

function nameOfRequest(words: readonly (readonly Seen[])[]): string {
  return words.map((list) => list.map((word) => word && toHex(word)).join()).join(" ");
}

/** Lets clients that wait for the same entries share one request, and so one reply. @param words What identifies the request. */
function shared(
  keyspace: Keyspace,
  words: readonly (readonly Seen[])[],
  send: () => Promise<Replies>,
): Promise<Replies> {
  const requests = requestsIn(keyspace);
  const name = nameOfRequest(words);
  let request = requests.get(name);
  if (request === undefined) {
    requests.set(
      name,
      request = send().finally(() => requests.delete(name)),
    );
  }
  return request;
}

/** Reads one stream, which has changed to `seen`. Only clients of XREAD can share that read. */
async function readChanged(
  client: Client,
  reading: Reading,
  i: number,
  seen: Seen,
): Promise<Reply> {
  const { keyspace } = client;
  const call = callFor(reading, [i]);
  const read = async (suspend?: Suspend) =>
    (await keyspace.run(reading.keys[i]!, [call], [], suspend))![0]!;
  if (reading.group !== undefined) {
    return await client.gather(async (suspend) =>
      client.isLeaving ? NIL_ARRAY : await read(suspend)
    );
  }
  const [reply] =
    (await shared(keyspace, [call.args, [seen]], async () => [await client.gather(read)]))!;
  await replyMemory.awaitRoom(replyBytesOf(reply!));
  return reply!;
}

/**
 * Settles when one of some streams is another than it was seen, or after so long, ms.
 *
 * @returns What XREAD has read of them in that moment: the next command may trim it.
 */
async function changeOf(
  { keyspace }: Client,
  reading: Reading,
  some: readonly number[],
  seen: readonly Seen[],
  ms: number,
): Promise<readonly Reply[]> {
  const keysOf = (places: readonly number[]) => places.map((i) => reading.keys[i]!);
  const groups = areColocated(keysOf(some), placementOf(keyspace)) ? [some] : some.map((i) => [i]);
  const replies = await Promise.race(groups.map((places) => {
    const reads = reading.group === undefined ? places.map((i) => callFor(reading, [i])) : [];
    const [keys, versions] = [keysOf(places), places.map((i) => seen[i])];
    // A shared wait may end early, with another client's timeout. The caller then waits again.
    const words = [[], keys, versions, ...reads.map(({ args }) => args)];
    return shared(keyspace, words, () => keyspace.waitFor(keys, ms, versions, reads));
  }));
  return replies ?? [];
}

/** What a look at a stream means for a client that has waited for it; `undefined`: it waits on. */
type Judge = (reply: Reply, isGone: boolean) => Reply | undefined;

/**
 * Waits for entries. Of several streams a client that has waited gets those of the first that has some, as from a Redis, so
 * the streams may live anywhere.
 *
 * @param waiter Of a consumer: each look is a write, so at this front only the one that has waited longest for a stream and
 * group looks, and only if the stream is another than when it looked last. All clients of XREAD look.
 */
async function waitForEntries(
  client: Client,
  reading: Reading,
  waiter: Waiter,
  judge: Judge,
): Promise<Reply> {
  const { keys, group } = reading;
  const { host: { arrivals } } = client;
  const timeoutMs = integerOf(reading.block, 0);
  if (timeoutMs === undefined) return refusal("ERR timeout is not an integer or out of range");
  const until = timeoutMs === 0 ? Infinity : performance.now() + timeoutMs;
  const seen = await seenOf(client, keys);
  // It makes the consumer, and finds mistakes.
  const first = await client.gather((suspend) => readAll(client, reading, suspend));
  if (first.kind !== "nilArray") return first;
  for (;;) {
    const left = until - performance.now();
    if (waiter.end !== undefined) return waiter.end;
    if (left <= 0 || client.hasSaidAll) return NIL_ARRAY;
    const own = [...keys.keys()].filter((i) => group === undefined || arrivals.isFirst(waiter, i));
    const ownKeys = own.map((i) => keys[i]!);
    const ms = Math.min(LOOK_MS, left);
    const startedAt = performance.now();
    const told = await Promise.race([
      waiter.woken(ms),
      ...own.length === 0 ? [] : [changeOf(client, reading, own, seen, ms)],
    ]);
    const entries = told?.find(({ kind }) => kind === "entries");
    if (entries !== undefined) {
      await replyMemory.awaitRoom(replyBytesOf(entries));
      return entries;
    }
    const now = await seenOf(client, ownKeys);
    const changed = own.filter((i, at) => !equalIfAny(seen[i], now[at]));
    const isInVain = told !== undefined && changed.length === 0;
    if (isInVain && performance.now() - startedAt < AT_ONCE_MS) await waiter.woken(PAUSE_MS);
    for (const i of changed) {
      // What it got now would wait for it in vain.
      if (client.isLeaving) return NIL_ARRAY;
      seen[i] = now[own.indexOf(i)];
      const reply = await readChanged(client, reading, i, seen[i]);
      const answer = judge(reply, seen[i] === undefined);
      if (answer !== undefined) return answer;
    }
    if (client.isLeaving) return NIL_ARRAY;
  }
}

function isOtherType(reply: Reply): boolean {
  return reply.kind === "error" && reply.text === WRONG_TYPE;
}

async function waitAsReader(client: Client, args: Args): Promise<Reply> {
  const reading = readingOf(args);
  const { keys } = reading;
  const places = await Promise.all(
    reading.places.map((one, i) => fromUtf8(one) === "$" ? lastOf(client, keys[i]!) : one),
  );
  // What a key became while a client waits for it is no mistake of the client.
  const judge: Judge = (reply) =>
    reply.kind === "nilArray" || isOtherType(reply) ? undefined : reply;
  const wait = (waiter: Waiter) => waitForEntries(client, { ...reading, places }, waiter, judge);
  // These clients do not take turns.
  return await whileBlocked(client, "", [], wait);
}

async function waitAsConsumer(client: Client, args: Args): Promise<Reply> {
  const reading = readingOf(args, true);
  const queue = `${client.keyspace.table} ${toHex(reading.group!.name)}`;
  const judge: Judge = (reply, isGone) => {
    if (isGone || isOtherType(reply)) return GONE;
    return reply.kind === "nilArray" ? undefined : reply;
  };
  const wait = (waiter: Waiter) => waitForEntries(client, reading, waiter, judge);
  return await whileBlocked(client, queue, reading.keys, wait);
}

function reads(name: "xread" | "xreadgroup", access: string, run: OwnCommand["run"]): OwnCommand {
  const isGrouped = name === "xreadgroup";
  const data = COMMANDS.get(name)!;
  // Between MULTI and EXEC nothing waits.
  const atOnce = (args: Args) => ({ name, args });
  const asData = (args: Args) => {
    const reading = orRefusal(() => readingOf(args, isGrouped));
    if ("kind" in reading) return reading;
    // What a consumer has already is given at once, also if that is nothing.
    const waits = reading.block !== undefined && (!isGrouped || reading.places.every(isNew));
    return waits ? undefined : atOnce(args);
  };
  const flags = [access, "blocking", "movablekeys"];
  return {
    name,
    arity: data.arity,
    flags,
    keySpec: keySpecOf(data),
    group: "stream",
    atOnce,
    asData,
    run,
  };
}

export const STREAM_READS: readonly OwnCommand[] = [
  reads("xread", "readonly", waitAsReader),
  reads("xreadgroup", "write", waitAsConsumer),
];
