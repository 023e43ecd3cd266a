// The internal commands with which a gateway stores a draft, holds its sources and commits it. Each takes a key and the ID of the
// large write. docs/internals/redis-large-writes.md, "Drafts".

import { EMPTY, fromUtf8, utf8 } from "../../../../base/bytes.ts";
import { getBigU64BE } from "../../../../base/integers.ts";
import { RowBlock } from "../../../../schema/codec/row_block.ts";
import type { Args, CommandCall } from "../../values/arguments.ts";
import { type Command, commandsOf } from "../command.ts";
import type { CommandContext, KeyView } from "../../view/context.ts";
import { array, bytes, integer, OK, Refusal, type Reply } from "../../values/reply.ts";
import type { StoredRow } from "../../formats/rows.ts";
import { withEvents } from "../../view/event_recorder.ts";
import { encodeHead, hashKeyFor, kindOf, positionBytes } from "../../formats/heads.ts";
import { hasMemberRows, storedHead } from "../../formats/head_row.ts";
import { leaseKey, leaseRow } from "../../formats/leases.ts";
import {
  HOLD_MS,
  isHolding,
  KeyBusy,
  markOf,
  refuseEdited,
  withMark,
} from "../../formats/marks.ts";
import { intArg } from "../../values/numbers.ts";
import { RankIndex, TREE_SHAPE } from "../../types/rank_index.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { firstKey } from "../key_specs.ts";

/** A position in the last leaf of any rank index. */
const LAST_POSITION = Uint8Array.of(0xff, 0xff);

/** A source has changed or the lease has expired, so the command has to start again. It aborts a whole transaction. */
export class DraftConflict extends Error {
  override readonly name = "DraftConflict";
}

/** What every command of this file works on. */
interface Subject {
  readonly context: CommandContext;
  readonly key: Uint8Array;
  readonly view: KeyView;
  readonly id: bigint;
}

/** Batch 0 creates the lease, and each later one renews it. @returns False if the lease has expired (D2). */
export function renewLease(view: KeyView, id: bigint, batch: number, nowMs: number): boolean {
  const { sortKey, value, expireTs } = leaseRow(id, nowMs);
  if (batch > 0 && view.get(sortKey) === undefined) return false;
  view.put(sortKey, value, expireTs);
  return true;
}

/** Stores a batch and renews the lease. @returns 0 if the lease has expired (D2). */
function addRows({ context, view, id }: Subject, [number, block, distinct]: Args): Reply {
  if (!renewLease(view, id, intArg(number!), context.nowMs)) return integer(0);
  const isDistinct = distinct !== undefined && intArg(distinct) === 1;
  const rows = block === undefined ? [] : RowBlock.received(block, "rows").toArray();
  for (const { key, value } of rows) {
    const mustBeNew = isDistinct && (kindOf(key) === "member" || kindOf(key) === "field");
    if (mustBeNew && view.get(key) !== undefined) throw new Refusal("ERR Bad data format");
    view.put(key, value!, 0);
  }
  return integer(1);
}

/**
 * One step of building the rank index of a sorted set, whose head is the argument because it is not stored yet.
 *
 * @returns The new head, and 1 if another step is needed; 0 if the lease has expired (D2).
 */
function extendIndex({ context, key, view, id }: Subject, [value]: Args): Reply {
  if (view.get(leaseKey(id)) === undefined) return integer(0);
  const head = storedHead({ value: value!, expireTs: 0 });
  const rest = head?.type === "zset" && context.rules.formats?.mayExtend === true &&
    new RankIndex(new StructureKey(context, key), head)
      .split(LAST_POSITION, TREE_SHAPE, (indexed) => value = encodeHead(indexed));
  return array([bytes(value!), integer(Number(rest instanceof Uint8Array))]);
}

/** @returns 0 if the key has no members, and cannot be held. */
function hold({ context, key, view, id }: Subject): Reply {
  const row = view.get(EMPTY);
  if (row === undefined || !hasMemberRows(row.value)) return integer(0);
  refuseEdited(row.value, key);
  const mark = markOf(row.value);
  if (mark !== undefined && mark.id !== id && isHolding(mark, context.nowMs)) throw new KeyBusy();
  const own = { id, timeMs: context.nowMs + HOLD_MS, edit: EMPTY };
  view.put(EMPTY, withMark(mark?.plain ?? row.value, own), row.expireTs);
  return integer(1);
}

/** The plain head of a key that still has this write's hold (H2). */
function heldHead({ view, id }: Subject): StoredRow | undefined {
  const row = view.get(EMPTY);
  const mark = row && markOf(row.value);
  return mark?.id === id ? { value: mark.plain, expireTs: row!.expireTs } : undefined;
}

/** A primary that evaluates this step also holds the key in memory, until `release` (storage/rows/redis/source_holds.ts). */
function renew(subject: Subject): Reply {
  return heldHead(subject) === undefined ? integer(0) : hold(subject);
}

/** Removes this write's hold and lease from a key. @returns How many of them it had. */
function release(subject: Subject): number {
  const { view, id } = subject;
  const [head, lease] = [heldHead(subject), view.get(leaseKey(id))];
  if (head !== undefined) view.put(EMPTY, head.value, head.expireTs);
  if (lease !== undefined) view.remove(leaseKey(id));
  return Number(head !== undefined) + Number(lease !== undefined);
}

/** The part of a commit that checks D2 and H2. */
function settle(subject: Subject, [expected]: Args): Reply {
  if (release(subject) !== intArg(expected!)) throw new DraftConflict();
  return OK;
}

/** The part of a commit that replaces a head, or removes it if there is no value. It does not wait for a hold (H3). */
function publish({ context, key, view }: Subject, [events, value, expireTs]: Args): Reply {
  const old = view.get(EMPTY);
  if (old !== undefined) refuseEdited(old.value, key);
  return withEvents(context, (recording) => {
    const rows = recording.view(hashKeyFor(key, context.rules));
    if (value !== undefined) rows.put(EMPTY, value, intArg(expireTs!));
    else if (old !== undefined) rows.remove(EMPTY);
    return OK;
  }, () => fromUtf8(events!).split(" "));
}

/** Each step with its arity. */
const STEPS = {
  rows: [-4, addRows],
  index: [4, extendIndex],
  hold: [3, hold],
  renew: [3, renew],
  release: [3, (subject: Subject) => integer(release(subject))],
  settle: [4, settle],
  publish: [-4, publish],
} as const;

export const DRAFT_COMMANDS: readonly Command[] = Object.entries(STEPS).map((
  [step, [arity, run]],
) =>
  commandsOf("generic")(`draft ${step}`, arity, "write", (context, [key, id, ...args]) => {
    const view = context.view(hashKeyFor(key!, context.rules));
    return run({ context, key: key!, view, id: getBigU64BE(id!, 0) }, args);
  }, {
    keys: firstKey("RW update"),
    events: "own",
    space: step === "release" ? "removes" : "stores",
    reads: true,
    replays: false,
    large: "none",
  })
);

export function draftCall(
  step: keyof typeof STEPS,
  key: Uint8Array,
  id: bigint,
  ...args: readonly (Uint8Array | string | number)[]
): CommandCall {
  const words = args.map((arg) => typeof arg === "object" ? arg : utf8(String(arg)));
  return { name: `draft ${step}`, args: [key, positionBytes(id), ...words] };
}
