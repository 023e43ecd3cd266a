// Commands on entries that consumers of a group have got and not acknowledged: XACK, XPENDING, XCLAIM and XAUTOCLAIM.

import { fromUtf8 } from "../../../../base/bytes.ts";
import { type Args, SYNTAX_ERROR, wordOf } from "../../values/arguments.ts";
import { type Command, commandsOf, NO_EVENTS, PAGED } from "../command.ts";
import {
  array,
  bytes,
  integer,
  NIL,
  NIL_ARRAY,
  Refusal,
  type Reply,
  textReply,
} from "../../values/reply.ts";
import type { CommandContext } from "../../view/context.ts";
import { entryNameBytes } from "../../formats/heads.ts";
import { countArg, intArg } from "../../values/numbers.ts";
import { endOfRange, NAME_MAX, nameArg, namedReply, nameText } from "../../types/stream_entries.ts";
import { type Delivery, Group, type PendingEntry } from "../../types/stream_groups.ts";
import { expectRows, flatMapPages, listReply, type Pages, slicePages } from "../../view/paging.ts";
import { elements } from "../large_forms.ts";
import { firstKey } from "../key_specs.ts";
import { consumerEvents } from "./events.ts";

/** Entries that one command claims. */
const CLAIMED_MAX = 10_000;
const CLAIMED_BYTES_MAX = 4 * 1024 * 1024;
const CLAIMED_DEFAULT = 100;
/** Redis takes no more. */
const COUNT_MAX = 2 ** 59;
const TOO_FEW = "ERR COUNT must be > 0";
/** For each that is wanted so many are looked at, and so many at most. */
const ATTEMPTS = 10;
const LOOKED_MAX = 2 * CLAIMED_MAX;
/** With IDLE, pending entries are examined in batches of this size. */
const IDLE_BATCH = 5000;

function need(context: CommandContext, stream: Uint8Array, name: Uint8Array): Group {
  const group = Group.find(context, stream, name);
  if (group !== undefined) return group;
  throw new Refusal(
    `NOGROUP No such key '${fromUtf8(stream)}' or consumer group '${fromUtf8(name)}'`,
  );
}

function acknowledge(context: CommandContext, [stream, name, ...ids]: Args): Reply {
  const group = Group.find(context, stream!, name!);
  if (group === undefined) return integer(0);
  const count = ids.map((id) => nameArg(id)).filter((id) => group.acknowledge(id)).length;
  if (count > 0) group.save();
  return integer(count);
}

/** XPENDING without a range. */
function summary(context: CommandContext, group: Group): Reply {
  const { pending } = group.state;
  if (pending === 0) return array([integer(0), NIL, NIL, NIL_ARRAY]);
  const ends = [false, true].map((reverse) => group.pending(0n, NAME_MAX, 1, reverse)[0]![0]);
  const consumers = listReply(
    context,
    "array",
    () =>
      flatMapPages(
        group.consumerPages(),
        ({ name, pending }) =>
          pending > 0 ? [array([bytes(name), textReply(String(pending))])] : [],
      ),
  );
  return array([integer(pending), ...ends.map((id) => bytes(nameText(id))), consumers]);
}

function listPending(context: CommandContext, [stream, name, ...args]: Args): Reply {
  if (args.length === 0) return summary(context, need(context, stream!, name!));
  if (args.length < 3 || args.length > 6) throw new Refusal(SYNTAX_ERROR);
  const isIdle = wordOf(args[0]) === "IDLE";
  const idleMs = isIdle ? intArg(args[1]!) : 0;
  const [start, end, number, consumer] = isIdle ? args.slice(2) : args;
  if (number === undefined) throw new Refusal(SYNTAX_ERROR);
  const count = Math.max(0, intArg(number));
  const [from, to] = [endOfRange(start!, true), endOfRange(end!, false)];
  const group = need(context, stream!, name!);
  const batch = idleMs > 0 ? IDLE_BATCH : count;
  function* entries(): Pages<PendingEntry> {
    for (let next = from, looked = 0, end = 0; looked === end && next <= to; end += batch) {
      expectRows(context, looked);
      const pages = consumer === undefined
        ? group.pendingPages(next, to, batch)
        : group.withDeliveries(group.ownedPages(consumer, next, to, batch));
      for (const page of pages) {
        looked += page.length;
        if (page.length > 0) next = page.at(-1)![0] + 1n;
        yield page;
      }
    }
  }
  const shown = ([id, { consumer, atMs, times }]: PendingEntry): Reply[] => {
    const idle = context.nowMs - atMs;
    return idle < idleMs
      ? []
      : [array([bytes(nameText(id)), bytes(consumer), integer(idle), integer(times)])];
  };
  return listReply(context, "array", () => slicePages(flatMapPages(entries(), shown), 0, count));
}

/** How entries are claimed. */
interface Claim {
  readonly consumer: Uint8Array;
  readonly idleMs: number;
  readonly atMs: number;
  /** `undefined`: one more than before. */
  readonly times: number | undefined;
  /** Also what is pending for no consumer. */
  readonly isForced: boolean;
  /** The names of entries are the answer, and they are not counted as delivered once more. */
  readonly isNameOnly: boolean;
  /** KEEPREF, an extension with which `pegasus migrate` recreates pending entries that have been deleted from the stream. */
  readonly keepsDeleted?: boolean;
}

/** What became of an entry: it is claimed, gone from the stream, or stays as it was. */
type Claimed = { readonly reply: Reply; readonly bytes: number } | "gone" | "kept";

function claimOne(context: CommandContext, group: Group, id: bigint, claim: Claim): Claimed {
  const { consumer, idleMs, atMs, isNameOnly } = claim;
  const before: Delivery | undefined = group.delivery(id);
  const fields = group.key.getMember(group.head.generation, "entry", entryNameBytes(id));
  if (fields === undefined && claim.keepsDeleted !== true) {
    if (before !== undefined) group.acknowledge(id);
    return "gone";
  }
  if (before === undefined && !claim.isForced) return "kept";
  if (before !== undefined && context.nowMs - before.atMs < idleMs) return "kept";
  group.see(consumer, true);
  const times = claim.times ?? (before?.times ?? 1) + (isNameOnly ? 0 : 1);
  group.deliver(id, { consumer, atMs, times });
  return isNameOnly
    ? { reply: bytes(nameText(id)), bytes: 0 }
    : { reply: namedReply(id, fields), bytes: fields?.length ?? 0 };
}

function idleArg(arg: Uint8Array, command: string): number {
  return Math.max(0, intArg(arg, `ERR Invalid min-idle-time argument for ${command}`));
}

/** Names at the start of some arguments. @returns How many */
function namesIn(args: Args): number {
  let count = 0;
  for (; count < args.length; count++) {
    try {
      nameArg(args[count]!);
    } catch {
      break;
    }
  }
  return count;
}

function claim(context: CommandContext, [stream, name, consumer, idle, ...args]: Args): Reply {
  const group = need(context, stream!, name!);
  const idleMs = idleArg(idle!, "XCLAIM");
  const { nowMs } = context;
  const count = namesIn(args);
  let [atMs, isForced, isNameOnly, keepsDeleted] = [nowMs, false, false, false];
  let times: number | undefined;
  let last = 0n;
  for (let i = count; i < args.length; i++) {
    const [word, value] = [wordOf(args[i]), args[i + 1]];
    const number = () => intArg(value!, `ERR Invalid ${word} option argument for XCLAIM`);
    if (word === "FORCE") isForced = true;
    else if (word === "JUSTID") isNameOnly = true;
    else if (word === "KEEPREF") keepsDeleted = true;
    else {
      if (value === undefined || !["IDLE", "TIME", "RETRYCOUNT", "LASTID"].includes(word)) {
        throw new Refusal(`ERR Unrecognized XCLAIM option '${fromUtf8(args[i]!)}'`);
      }
      if (word === "IDLE") atMs = nowMs - number();
      else if (word === "TIME") atMs = number();
      else if (word === "RETRYCOUNT") times = number() < 0 ? undefined : number();
      else last = nameArg(value);
      i++;
    }
  }
  // What cannot be is now.
  if (atMs < 0 || atMs > nowMs) atMs = nowMs;
  if (last > group.state.last) group.state = { ...group.state, last };
  const how = { consumer: consumer!, idleMs, atMs, times, isForced, isNameOnly, keepsDeleted };
  const claimed = args.slice(0, count).flatMap((id) => {
    const found = claimOne(context, group, nameArg(id), how);
    return typeof found === "string" ? [] : [found.reply];
  });
  group.save();
  return array(claimed);
}

function claimNext(
  context: CommandContext,
  [stream, name, consumer, idle, start, ...args]: Args,
): Reply {
  const idleMs = idleArg(idle!, "XAUTOCLAIM");
  const from = endOfRange(start!, true);
  let [count, isNameOnly] = [CLAIMED_DEFAULT, false];
  for (let i = 0; i < args.length; i++) {
    const [word, value] = [wordOf(args[i]), args[i + 1]];
    if (word === "JUSTID") isNameOnly = true;
    else if (word === "COUNT" && value !== undefined) {
      const given = countArg(value, 1, TOO_FEW);
      if (given > COUNT_MAX) throw new Refusal(TOO_FEW);
      count = Math.min(CLAIMED_MAX, given);
      i++;
    } else throw new Refusal(SYNTAX_ERROR);
  }
  const group = need(context, stream!, name!);
  const atMs = context.nowMs;
  const how = { consumer: consumer!, idleMs, atMs, times: undefined, isForced: false, isNameOnly };
  const attempts = Math.min(LOOKED_MAX, count * ATTEMPTS);
  // The one behind them is where the next call goes on.
  const looked = group.pending(from, NAME_MAX, attempts + 1);
  const [claimed, gone]: [Reply[], Reply[]] = [[], []];
  let [at, size] = [0, 0];
  for (; at < looked.length && at < attempts; at++) {
    if (claimed.length + gone.length === count || size >= CLAIMED_BYTES_MAX) break;
    const id = looked[at]![0];
    const found = claimOne(context, group, id, how);
    if (found === "gone") gone.push(bytes(nameText(id)));
    else if (found !== "kept") {
      claimed.push(found.reply);
      size += found.bytes;
    }
  }
  if (claimed.length + gone.length > 0) group.save();
  return array([bytes(nameText(looked[at]?.[0] ?? 0n)), array(claimed), array(gone)]);
}

const ACKNOWLEDGED = elements(1, { fixed: 1, check: (ids) => ids.map((id) => nameArg(id)) });

const command = commandsOf("stream");

// deno-fmt-ignore
export const PENDING_COMMANDS: readonly Command[] = [
  command("xack", -4, "write fast", acknowledge, { keys: firstKey("RW update"), events: NO_EVENTS, space: "removes", reads: true, replays: true, large: ACKNOWLEDGED }),
  command("xpending", -3, "read", listPending, PAGED),
  command("xclaim", -6, "write fast", claim, { keys: firstKey("RW update"), events: consumerEvents, space: "stores", reads: true, replays: true, large: "none" }),
  command("xautoclaim", -6, "write fast", claimNext, { keys: firstKey("RW delete"), events: consumerEvents, space: "stores", reads: true, replays: false, large: "none" }),
];
