// Pops that wait until there is something: BLPOP and its like. Each looks whether a key has something, and takes it by the
// command that does not wait; so an element is given to one client, once. docs/develop/redis-compatibility.md, "Blocking commands".

import { withTimeout } from "../../../base/async.ts";
import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import { Err, hasCode, StoreError } from "../../../base/errors.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import { keysAt, NO_KEYS } from "../../evaluator/commands/key_specs.ts";
import { argumentProblem, COMMANDS, keysOf } from "../../evaluator/commands/command_table.ts";
import { isNothing, NIL_ARRAY, refusal, type Reply } from "../../evaluator/values/reply.ts";
import { BLOCKING_POPS, popStandIn, timeoutOf } from "../../evaluator/commands/stand_ins.ts";
import type { Waiter } from "../arrivals.ts";
import type { Client } from "../client.ts";
import { SYNTAX_ERROR } from "../errors.ts";
import type { Keyspace } from "../host.ts";
import type { AtOnce, OwnCommand } from "./own_command.ts";
import { areColocated, placementOf } from "../execution/plan.ts";
import { runAtomically } from "../execution/transaction.ts";
import { runSingle } from "../execution/large.ts";

/** A client that has left, and a server that has not told of a key, are noticed after so long, ms. */
export const LOOK_MS = 1500;

/** Who is told again and again that something is there, and gets nothing, looks only so often, ms. */
const PAUSE_MS = 50;
const AT_ONCE_MS = 10;

/** A user who may take from a table is asked about again after so long, ms (docs/SECURITY.md). */
const SURE_MS = 1000;
/** When that was found out. */
const mayTakeAt = new WeakMap<Keyspace, number>();

const UNBLOCKED = refusal("UNBLOCKED client unblocked via CLIENT UNBLOCK");

/** What is waited for. */
interface Wanted {
  readonly size: "llen" | "zcard";
  /** In the order in which they are served. */
  readonly keys: Args;
  /** Takes from the first of some keys that has something. */
  readonly take: (keys: Args) => AtOnce;
  readonly timeout: Uint8Array;
}

/** How much there is in each key, at one moment if they live together. */
async function sizesOf(
  { keyspace, whileConnected }: Client,
  { size, keys }: Wanted,
  areOne: boolean,
): Promise<readonly Reply[]> {
  const calls = keys.map((key) => ({ name: size, args: [key] }));
  if (areOne) return (await keyspace.run(keys[0]!, calls, [], whileConnected))!;
  return await Promise.all(calls.map(async (call, i) => {
    return (await keyspace.run(keys[i]!, [call], [], whileConnected))![0]!;
  }));
}

/**
 * The keys that a client may take from, up to the first that has something for another one.
 *
 * @returns An error if the client has to hear of a key that is no list; nothing if nothing is there.
 */
function openKeys(
  { keys }: Wanted,
  sizes: readonly Reply[],
  isFirst: (place: number) => boolean,
  hasWaited: boolean,
): Args | Reply {
  const open: Uint8Array[] = [];
  let hasSome = false;
  for (const [i, key] of keys.entries()) {
    const size = sizes[i]!;
    if (size.kind !== "integer") {
      // What a key became while a client waits for it is no mistake of the client.
      if (hasWaited) continue;
      if (!hasSome) return size;
      break;
    }
    if (isFirst(i)) open.push(key);
    // The client that has waited longer takes it and wakes this one, for which it comes before all later keys.
    else if (size.value !== 0) break;
    hasSome ||= isFirst(i) && size.value !== 0;
  }
  return hasSome ? open : [];
}

/** Takes without a look, if no other client comes first for any key; `undefined` = nothing was taken. */
async function takeBlindly(
  client: Client,
  wanted: Wanted,
  waiter: Waiter,
): Promise<Reply | undefined> {
  const { keyspace, host: { arrivals, rowsMax } } = client;
  const isFirst = wanted.keys.every((_, place) => arrivals.isFirst(waiter, place));
  if (!isFirst || client.isLeaving || !areColocated(wanted.keys, placementOf(keyspace))) {
    return undefined;
  }
  const { shape, ...call } = wanted.take(wanted.keys);
  const reply = await runAtomically(
    keyspace,
    wanted.keys[0]!,
    { ...call, rowsMax },
    client.whileConnected,
  );
  return reply.kind === "error" || isNothing(reply) ? undefined : shape?.(reply) ?? reply;
}

/**
 * Until some work ends, a pop follows each write of this front that may fill a key. Both are then mostly one mutation, so the
 * client has its element when the writer has its answer, as with Redis.
 *
 * @returns `undefined`: the work has ended, and nothing was taken.
 */
async function takeBehindWrites(
  client: Client,
  wanted: Wanted,
  waiter: Waiter,
  work: Promise<unknown>,
): Promise<Reply | undefined> {
  let isOver = false;
  work.then(() => isOver = true, () => isOver = true);
  while (!isOver && await waiter.expectsBefore(work)) {
    const found = await takeBlindly(client, wanted, waiter).catch((error) => {
      // The writer may be refused as well: that is no reason to stop waiting.
      if (!(error instanceof StoreError) || error.outcome !== "not done") throw error;
      return undefined;
    });
    if (found !== undefined) return found;
  }
  await work;
  return undefined;
}

/**
 * Takes from the first key that has something; `undefined` = nothing was there.
 *
 * @param isTold Something is there, or on its way: a look would come too early, or take as long as the pop.
 */
async function takeFirst(
  client: Client,
  wanted: Wanted,
  waiter: Waiter,
  hasWaited: boolean,
  isTold: boolean,
): Promise<Reply | undefined> {
  const { keyspace, host: { arrivals } } = client;
  const areOne = areColocated(wanted.keys, placementOf(keyspace));
  const told = isTold ? await takeBlindly(client, wanted, waiter) : undefined;
  if (told !== undefined) return told;
  const look = sizesOf(client, wanted, areOne);
  const written = await takeBehindWrites(client, wanted, waiter, look);
  if (written !== undefined) return written;
  const sizes = await look;
  // What is taken for a client that has left would be lost.
  if (client.isLeaving) return undefined;
  const open = openKeys(wanted, sizes, (place) => arrivals.isFirst(waiter, place), hasWaited);
  if ("kind" in open) return open;
  if (open.length === 0) return undefined;
  // The keys before the first one with elements must still be empty at the pop. The later ones need not join its transaction.
  const isFull = (key: Uint8Array) => {
    const size = sizes[wanted.keys.indexOf(key)]!;
    return size.kind === "integer" && size.value !== 0;
  };
  const from = areOne ? open : open.slice(0, open.findIndex(isFull) + 1);
  return await takeFrom(client, wanted, from).catch((error) => {
    if (areOne || from.length === 1 || !(error instanceof StoreError)) throw error;
    if (error.code === Err.CONFLICT) return undefined;
    if (error.code !== Err.OPERATION_DISABLED && error.code !== Err.DISK_INSUFFICIENT) throw error;
    // No transaction is possible, and a full disk must not keep a queue from being drained.
    return takeFrom(client, wanted, from.slice(-1));
  });
}

async function takeFrom(
  { keyspace, host, whileConnected }: Client,
  wanted: Wanted,
  keys: Args,
): Promise<Reply | undefined> {
  const { shape, ...call } = wanted.take(keys);
  // A streamed reply cannot be reshaped, but the commands that need that take only one element.
  const reply =
    await (shape === undefined
      ? runSingle(keyspace, call, host.rowsMax, whileConnected)
      : runAtomically(keyspace, keys[0]!, call, whileConnected));
  if (reply.kind === "error") return reply;
  // Another client was quicker: all keys are looked at again.
  return isNothing(reply) ? undefined : shape?.(reply) ?? reply;
}

/** Checks that a waiting client may pop. Waiting only reads, so a user without that permission would wait forever. */
class PermissionCheck {
  /** The error for the client. The waiter is woken when it is set. */
  failure: unknown;
  readonly #until = performance.now() + LOOK_MS;
  readonly #done: Promise<void>;
  #isDone = false;

  constructor(private readonly client: Client, private readonly key: Uint8Array, waiter: Waiter) {
    this.#done = popNothing(client, key).finally(() => this.#isDone = true).catch((error) => {
      // Any other late error is usually a failover, during which the client keeps waiting.
      const isDenied = error instanceof StoreError && error.code === Err.ACL_DENY;
      if (!isDenied && performance.now() > this.#until) return;
      this.failure = error;
      waiter.wake();
    });
  }

  /** Waits for the result, but not for a stalled write. @throws {StoreError} */
  async finish(): Promise<void> {
    const checks = [this.#done];
    const { keyspace } = this.client;
    // A write waits for the log even if it changes nothing, so a read that needs the same permission races with it.
    if (!this.#isDone && keyspace.checkWritePermission !== undefined) {
      checks.push(
        keyspace.checkWritePermission(this.key).catch(async (error) => {
          if (hasCode(error, Err.ACL_DENY)) this.failure = error;
          else await this.#done;
        }),
      );
    }
    await withTimeout(Promise.race(checks), this.#until - performance.now());
    if (this.failure !== undefined) throw this.failure;
  }
}

async function popNothing({ keyspace, whileConnected }: Client, key: Uint8Array): Promise<void> {
  if (performance.now() - (mayTakeAt.get(keyspace) ?? -Infinity) < SURE_MS) return;
  await keyspace.run(key, [{ name: "lpop", args: [key, utf8("0")] }], [], whileConnected);
  mayTakeAt.set(keyspace, performance.now());
}

/** Runs `wait` while a client waits for keys, and can be unblocked. @param queue Clients take turns within it */
export async function whileBlocked(
  client: Client,
  queue: string,
  keys: Args,
  wait: (waiter: Waiter) => Promise<Reply>,
): Promise<Reply> {
  const waiter = client.host.arrivals.enter(queue, keys);
  client.unblock = (how) => {
    waiter.end = how === "error" ? UNBLOCKED : NIL_ARRAY;
    waiter.wake();
  };
  try {
    return await wait(waiter);
  } finally {
    client.unblock = undefined;
    client.host.arrivals.leave(waiter);
  }
}

async function waitFor(client: Client, wanted: Wanted): Promise<Reply> {
  const timeoutMs = timeoutOf(wanted.timeout);
  if (typeof timeoutMs !== "number") return timeoutMs;
  const { host, keyspace: { table } } = client;
  const until = timeoutMs === 0 ? Infinity : performance.now() + timeoutMs;
  return await whileBlocked(client, table, wanted.keys, async (waiter) => {
    let isTold = false;
    let check: PermissionCheck | undefined;
    for (let hasWaited = false;; hasWaited = true) {
      if (waiter.end !== undefined) return waiter.end;
      if (check?.failure !== undefined) throw check.failure;
      const found = await takeFirst(client, wanted, waiter, hasWaited, isTold);
      if (found !== undefined) return found;
      if (client.isLeaving) return NIL_ARRAY;
      check ??= new PermissionCheck(client, wanted.keys[0]!, waiter);
      const leftMs = until - performance.now();
      if (leftMs <= 0 || client.hasSaidAll) {
        await check.finish();
        return NIL_ARRAY;
      }
      const ms = Math.min(LOOK_MS, leftMs);
      // Who is not the first for a key is woken by the one before him.
      const own = wanted.keys.filter((_, i) => host.arrivals.isFirst(waiter, i));
      const startedAt = performance.now();
      isTold = false;
      const told = own.map(async (key) => {
        await client.keyspace.waitFor([key], ms);
        isTold = performance.now() - startedAt < ms;
      });
      const sign = Promise.race([waiter.woken(ms), ...told]);
      const written = await takeBehindWrites(client, wanted, waiter, sign);
      if (written !== undefined) return written;
      // A key of another type is there all the time.
      const isAtOnce = hasWaited && performance.now() - startedAt < AT_ONCE_MS;
      if (isAtOnce) await waiter.woken(Math.min(PAUSE_MS, leftMs));
    }
  });
}

/** The command that says how much a key has, by the command that pops from it. */
const SIZES = { lmpop: "llen", zmpop: "zcard" } as const;

/** BLPOP and the like: keys, then the timeout; the answer begins with the key. */
function popping(name: string, pop: keyof typeof SIZES): OwnCommand {
  const { take } = BLOCKING_POPS.get(name)!;
  return blocking(name, -2, (client, args) => {
    const [keys, timeout] = [args.slice(0, -1), args.at(-1)!];
    return waitFor(client, { size: SIZES[pop], keys, take, timeout });
  });
}

/** Takes from one list and puts into another. */
function moving(name: string): OwnCommand {
  const move = BLOCKING_POPS.get(name)!.take;
  return blocking(name, 2, (client, args) => {
    const [keys, take] = [[args[0]!], () => move(args.slice(0, -1))];
    return argumentProblem(take()) ??
      waitFor(client, { size: "llen", keys, take, timeout: args.at(-1)! });
  });
}

/** BLMPOP and BZMPOP: the timeout, how many keys, these, and what to take. */
function poppingSeveral(name: keyof typeof SIZES): OwnCommand {
  return blocking(`b${name}`, 0, (client, [timeout, count, ...rest]) => {
    const text = fromUtf8(count!);
    const number = /^\d{1,7}$/.test(text) ? Number(text) : 0;
    if (number === 0) return refusal("ERR numkeys should be greater than 0");
    if (number >= rest.length) return SYNTAX_ERROR;
    const [keys, what, size] = [rest.slice(0, number), rest.slice(number), SIZES[name]];
    const take = (some: Args) => ({ name, args: [utf8(String(some.length)), ...some, ...what] });
    return argumentProblem(take(keys)) ?? waitFor(client, { size, keys, take, timeout: timeout! });
  });
}

function blocking(
  name: string,
  /** Place of the last key; 0 = the arguments say where they are. */
  last: number,
  run: OwnCommand["run"],
): OwnCommand {
  const pop = BLOCKING_POPS.get(name)!;
  const { arity } = pop;
  const atOnce = (args: Args) => popStandIn(pop, args);
  const findKeys = (args: Args) => {
    const { name, args: given } = pop.take(args.toSpliced(pop.timeoutAt, 1));
    return keysOf(COMMANDS.get(name)!, given);
  };
  const flags = ["write", "blocking", ...last === 0 ? ["movablekeys"] : []];
  const { uses } = COMMANDS.get(pop.take([]).name)!;
  const keySpec = { ...last === 0 ? NO_KEYS : keysAt(1, last, 1), uses, findKeys };
  return { name, arity, flags, keySpec, group: "generic", run, atOnce };
}

export const BLOCKING_COMMANDS: readonly OwnCommand[] = [
  popping("blpop", "lmpop"),
  popping("brpop", "lmpop"),
  popping("bzpopmin", "zmpop"),
  popping("bzpopmax", "zmpop"),
  moving("blmove"),
  moving("brpoplpush"),
  poppingSeveral("lmpop"),
  poppingSeveral("zmpop"),
];
