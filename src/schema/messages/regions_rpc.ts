// What operators ask meta about other clusters and the tables that live in them too. Codes 450-459. docs/operate/cross-region-replication.md.

import {
  bool,
  choice,
  dict,
  list,
  type Of,
  optional,
  str,
  struct,
  u16,
  u32,
  u53,
  u8,
  withDefault,
} from "../codec/field.ts";
import { CLUSTER_ID_MAX, clusterRecord, dupOrigin } from "../dup_records.ts";
import { tableInfo } from "../types.ts";
import { lookAnswer, lookFields, streamStatus, tableCopy } from "./dup_rpc.ts";
import { defineRpc, defineTableChange, meantTable, seenRevision } from "./rpc.ts";

/** The clusters that this one knows, itself included; or one more. */
export const Clusters = defineRpc({
  code: 450,
  name: "clusters",
  access: "user",
  touches: ({ add }) => add === undefined ? [] : ["admin"],
  audited: true,
  changes: ({ add }) => add !== undefined,
  request: {
    /** Known under the same name: its meta servers are others now. */ add: optional(clusterRecord),
  },
  response: { clusters: list(clusterRecord, CLUSTER_ID_MAX) },
});

/**
 * Changes the variables of a table that belong to duplications. Meta's leader sends it to itself, and no client should: it
 * alone knows what they must say together.
 */
export const ChangeDups = defineRpc({
  code: 451,
  name: "change_dups",
  access: "server",
  request: {
    table: str,
    /** Revision of the table that the change is meant for: after another change it is refused with TRY_AGAIN. */
    revision: u53,
    set: dict(str),
    remove: list(str, 1000),
  },
  response: { table: tableInfo },
});

/** A user of a table, and why the other cluster would refuse him. */
export const userThere = struct({
  name: str,
  /** `barred`: he has no such right on the table there. `untold`: whether he is known there cannot be seen from here. */
  there: choice("unknown", "barred", "untold"),
});
export type UserThere = Of<typeof userThere>;

/** Begins to ship a table to another cluster, where it is made. Answered when that is stored; repeating it is harmless. */
export const AddDup = defineTableChange({
  code: 452,
  name: "add_dup",
  access: "user",
  touches: ({ table, cluster }) => [{ table, right: "admin" }, { cluster }],
  audited: true,
  changedTable: ({ table }) => table,
  request: {
    table: str,
    cluster: str,
    /** "" = the same name. */
    remoteTable: str,
    /** 0 = as here. */
    remoteReplicas: u16,
    remotePartitions: u32,
    /** Both clusters take writes. */
    peer: bool,
    /** The other side has the rows already. */
    noCopy: bool,
    /** The other cluster speaks the protocol of Apache Pegasus, see DupRecord. */
    thrift: withDefault(choice("no", "in", "both"), "no"),
    meant: meantTable,
    revision: seenRevision,
  },
  response: {
    dup: u32,
    /** It was there. */
    isOld: bool,
    /** Users of the table that the other cluster would refuse: they are not shipped. */
    users: withDefault(list(userThere, 100_000), []),
    /** What the table there has, if the request named a number for it; 0 = not known. */
    remotePartitions: withDefault(u32, 0),
    remoteReplicas: withDefault(u16, 0),
  },
});

/** Changes a duplication. */
export const ControlDup = defineTableChange({
  code: 453,
  name: "control_dup",
  access: "user",
  touches: ({ table }) => [{ table, right: "admin" }],
  also: "Also acts on the table's copy in the other cluster, as `add_dup` authorized",
  audited: true,
  changedTable: ({ table }) => table,
  request: {
    table: str,
    /** Its number; with `dismiss` the id of a cluster that takes writes, and that the table is not duplicated to. */
    dup: u32,
    action: choice(
      "start",
      "pause",
      "remove",
      "slow",
      "skip",
      "dismiss",
      "discard",
      "merge",
      "settled",
    ),
    meant: meantTable,
    revision: seenRevision,
    /** With `remove`: discard the writes that have not been shipped. */
    force: optional(bool),
  },
  response: { /** What else is to be done, for people; "" = nothing. */ detail: str },
});

/** One duplication. */
export const dupStatus = struct({
  dup: u32,
  table: str,
  /** Name of the other cluster, and of the table there. */
  cluster: str,
  remoteTable: str,
  state: choice("running", "paused"),
  failMode: choice("slow", "skip"),
  /** Of the own cluster. */
  role: choice("master", "follower", "peer", "handing over"),
  term: u53,
  /** Who takes writes, by name. */
  masters: list(str, 127),
  /** Why the other cluster's meta servers do not answer; "" = they do. */
  problem: str,
  createdAt: u53,
  /** Partitions of the table, and its streams as the primaries know them. */
  partitions: u32,
  streams: list(streamStatus, 1_000_000),
  /** How long they have not answered, ms; 0 = they do. */
  silentMs: withDefault(u53, 0),
  /** See DupRecord. */
  thrift: withDefault(choice("no", "in", "both"), "no"),
  /** Clusters that take writes of the table, and that it is not duplicated to from here: deletes are kept for them. */
  unlinked: withDefault(list(struct({ id: u8, name: str }), 127), []),
  /** See DupRecord. */
  divergence: optional(choice("stopped", "discarding", "merging")),
});
export type DupStatusOfTable = Of<typeof dupStatus>;

/** How duplications stand. */
export const QueryDup = defineRpc({
  code: 454,
  name: "query_dup",
  access: "user",
  request: { /** "" = of all tables. */ table: str },
  response: {
    dups: list(dupStatus, 100_000),
  },
});

/** Moves the right to write a table to another cluster. Answered when it is there, or cannot get there. */
export const SwitchDup = defineTableChange({
  code: 455,
  name: "switch_dup",
  access: "user",
  touches: ({ table }) => [{ table, right: "admin" }],
  also: "Also acts on the table's copy in the other cluster, as `add_dup` authorized",
  audited: true,
  changedTable: ({ table }) => table,
  request: {
    table: str,
    cluster: str,
    /** Without asking the cluster that has it: it does not answer. */
    force: bool,
    meant: meantTable,
    revision: seenRevision,
    /** With `force`: although the first copy may not have finished. */
    allowIncomplete: optional(bool),
    /** Although the clusters have a different `default_ttl`. */
    allowTtlChange: optional(bool),
  },
  response: { term: u53, detail: str },
});

/** Meta's leader to that of another cluster: your table is a copy of ours from now on, or is one no more. */
export const ShareTable = defineRpc({
  code: 456,
  name: "share_table",
  access: "user",
  touches: ({ table }) => [{ table, right: "duplicate" }],
  audited: true,
  request: {
    /** Its name there, and at the asker. */
    table: str,
    from: str,
    /** Id of the asking cluster. */
    cluster: u8,
    action: choice("join", "leave"),
    /** Whether the asker needs rows that are there already. */
    needsRows: bool,
    /** Rows that are there are of the same table; otherwise there must be none, or two tables would become one. */
    mayHaveRows: bool,
    term: u53,
    masters: list(u8, CLUSTER_ID_MAX),
    /** From the only one that takes writes: all clusters in which the table lives. */
    copies: withDefault(list(tableCopy, CLUSTER_ID_MAX), []),
    /** The table that they are copies of. */
    origin: optional(dupOrigin),
  },
  response: {
    /** The role that it has now. */
    term: u53,
    masters: list(u8, CLUSTER_ID_MAX),
    /** Its cluster version; absent while that is unknown. */
    version: optional(u32),
  },
});

/** Compares a part of the rows of a partition with those of another cluster, or writes some again. */
export const CompareDup = defineRpc({
  code: 457,
  name: "compare_dup",
  access: "user",
  // Its answer has keys.
  touches: ({ table, renew }) => [{ table, right: renew.length === 0 ? "read" : "admin" }],
  also: "Also acts on the table's copy in the other cluster, as `add_dup` authorized",
  audited: true,
  changes: ({ renew }) => renew.length > 0,
  request: { table: str, dup: u32, /** Number of the partition. */ index: u32, ...lookFields },
  response: lookAnswer,
});
