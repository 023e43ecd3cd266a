// Following the changes of a table: one long poll for all partitions that a client follows at one shard, and where named
// subscriptions stand. Codes 170-172 and 301.
// docs/internals/clients.md, "Change feeds".

import {
  bool,
  bytes,
  choice,
  list,
  type Of,
  optional,
  str,
  struct,
  u32,
  u53,
  withDefault,
} from "../codec/field.ts";
import { defineRpc } from "./rpc.ts";

/** See src/schema/log_position.ts. */
const position = struct({ decree: u53, timestampUs: u53 });

/** What became of one row in a mutation. Of several operations on a row the last one counts. */
const change = struct({
  /** Number of the operation in its mutation: who has stopped behind it goes on with the next one. */
  at: u32,
  /** Raw key (key_format.ts). */
  key: bytes,
  /** As stored (value_format.ts); absent = the row was removed. */
  value: optional(bytes),
  /** What was stored before, where the table keeps that and it was asked for; absent = nothing, or it is not known. */
  old: optional(bytes),
});

/** The changes of one mutation that pass the filter. */
const changedRows = struct({ decree: u53, timestampUs: u53, changes: list(change) });
export type ChangedRows = Of<typeof changedRows>;

/** What `changes` of a followed partition holds: encoded apart, once for all who get the same. */
export const changedRowsList = list(changedRows);

/** Which hash keys: all, one, or those that begin so. */
export const keyFilter = struct({ kind: choice("all", "hashKey", "prefix"), key: bytes });
export type FeedFilter = Of<typeof keyFilter>;

const askedPlace = struct({
  partition: u53,
  /**
   * `behind`: what was committed behind `after`. The others ask for a place alone: behind everything that is committed
   * (its primary knows), the first one that can be read from.
   */
  at: choice("behind", "newest", "oldest"),
  after: position,
  /** Of the mutation `after` itself only so many operations were taken; 0 = all. */
  taken: u32,
});
export type AskedPlace = Of<typeof askedPlace>;

const reachedPlace = struct({
  partition: u53,
  /**
   * `gone`: the log here does not reach back so far. `changed`: the partition never had this position. `ahead`: it is not
   * as far yet. `loaded`: tables from outside were taken in next, and their rows are in no log. `away`: no member is here,
   * or not yet. With all of these `after` and
   * `taken` are as they were asked, and there are no changes.
   */
  state: choice("read", "gone", "changed", "ahead", "loaded", "away"),
  /** Everything up to here was looked at. */
  after: position,
  taken: u32,
  /** Partitions that the table has where this one is concerned; it becomes the double one when it splits. */
  count: u32,
  /** It leads. Others hear late of what is committed last. */
  isLeader: bool,
  /** So many mutations are committed behind it already. */
  behind: u53,
  /** With `oldest`: nothing was before it, but for what its parent had before the split. */
  isFirst: bool,
  /** Encoded {@link changedRowsList}; empty = none. */
  changes: bytes,
});
export type ReachedPlace = Of<typeof reachedPlace>;

/**
 * Answers as soon as something is there that passes the filter, and after `waitMs` with new places alone. All partitions
 * are of one table.
 */
export const Changes = defineRpc({
  code: 170,
  name: "changes",
  access: "read",
  partitions: ({ places }) => places.map(({ partition }) => partition),
  request: {
    places: list(askedPlace, 65536),
    filter: keyFilter,
    /** With the values before, as far as the table keeps them. */
    wantsOld: bool,
    /** An answer has about so much at most, and one mutation at least. */
    bytesMax: u32,
    waitMs: u32,
    /** Name of the subscription that has taken everything up to these places; "" = none. */
    subscription: str,
    /** Its generation: one that began later under the same name is another's. 0 = any. */
    subscriptionId: withDefault(u53, 0),
  },
  response: { places: list(reachedPlace, 65536) },
});

/**
 * Where a named subscription stands in a partition: its primary keeps the place, and all members the log from there on.
 * Who may move or end it: its owner, and administrators of the table.
 */
export const Subscription = defineRpc({
  code: 171,
  name: "subscription",
  access: "read",
  audited: true,
  changes: ({ step }) => step === "end",
  request: {
    partition: u53,
    name: str,
    /**
     * `set`: it stands at `after` now, if it was not further. `end`: its follower will not come back. Both are answered
     * when every member knows it, also after a loss of power.
     */
    step: choice("look", "set", "end"),
    after: position,
    /** Partitions of the table, as the asker has it. */
    count: u32,
    /** With `set`: of the mutation `after` only so many operations were taken; 0 = all. */
    taken: withDefault(u32, 0),
    /** With `set`: the generation, if it begins now; 0 = the server chooses one. */
    id: withDefault(u53, 0),
    /** The decision which clusters take the writes, as meta told it: until the partition knows it too, its places may be old. */
    term: withDefault(u53, 0),
  },
  response: {
    /**
     * `unknown`: there is none of this name. `gone`, `changed`: as for changes. `unborn`: another partition still has the
     * rows of this one.
     */
    state: choice("here", "unknown", "gone", "changed", "unborn"),
    after: position,
    /** Own count of the partition. */
    count: u32,
    /** Its generation. */
    id: withDefault(u53, 0),
    /** With `look` for an incomplete initial scan: the partition is the child of a split, and `after` is where its log begins. */
    isFirst: optional(bool),
  },
});

/**
 * Meta's leader to a shard: which named subscriptions do these partitions have? And: these stood in the table that had the
 * name before, or took the writes in another cluster; who comes back for one of them has lost its place.
 */
export const FormerSubscriptions = defineRpc({
  code: 172,
  name: "former_subscriptions",
  access: "server",
  request: { partitions: list(u53, 1_000_000), former: list(str, 1000) },
  /** `known` names partitions that have answered: led here, with `former` on the disks of all members. */
  response: { names: list(str, 1_000_000), known: list(u53, 1_000_000) },
});

/**
 * Client to the meta leader: records in which table a subscription stands that is consumed under a table name. `begin` does that
 * unless it stands in another table, `adopt` does it in any case, and `forget` removes the record.
 */
export const SubscriptionTable = defineRpc({
  code: 301,
  name: "subscription_table",
  access: "user",
  touches: ({ table }) => [{ table, right: "any" }],
  audited: true,
  request: { table: str, tableId: u32, name: str, step: choice("begin", "adopt", "forget") },
  response: { isElsewhere: bool },
});
