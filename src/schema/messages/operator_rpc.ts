// What an operator does about what meta cannot decide or has lost: recovery of its store, lost partitions, servers
// that get nothing new, export. Codes 380-389. See docs/internals/meta.md, "Recovery" and "Cure".

import {
  bool,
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
import { defineRpc, defineTableChange, meantTable, seenRevision } from "./rpc.ts";
import { partitionConfig, replicaReport, tableInfo } from "../types.ts";

/** Replica server to a meta leader that asked for it, to rebuild what its store has lost: what I hold. */
export const ReportStored = defineRpc({
  code: 380,
  name: "report_stored",
  access: "server",
  request: {
    node: str,
    incarnation: u53,
    /** Identity of the store the data belongs to. */
    store: str,
    /** It still has a lease: what it holds may change. */
    isServing: bool,
    /** Tables of its replicas as last heard of. */
    tables: list(tableInfo, 100_000),
    replicas: list(replicaReport, 1_000_000),
  },
  response: {},
});

/** Rebuilds an empty store from what replica servers hold. */
export const Recover = defineRpc({
  code: 381,
  name: "recover",
  access: "admin",
  request: {
    action: choice("status", "start"),
    /** Servers to ask; empty = all that have shown themselves. */
    nodes: list(str, 10_000),
    /** Go on without servers that do not answer, and with partitions whose current replicas may be missing. */
    skipBadNodes: bool,
    /** Partitions that no server holds become empty. */
    skipLostPartitions: bool,
  },
  response: {
    state: choice("idle", "waiting", "asking", "writing", "done", "failed"),
    /** What it waits for, or how it ended. */
    detail: str,
    /** Findings, one per line. */
    lines: list(str, 100_000),
  },
});

/** Doubles the partitions of a table while it is used, one after the other. Answers how far that is. */
export const SplitTable = defineTableChange({
  code: 388,
  name: "split_table",
  access: "user",
  touches: ({ table, action }) => [{ table, right: action === "query" ? "any" : "admin" }],
  audited: true,
  changes: ({ action }) => action !== "query",
  changedTable: ({ table, action }) => action === "query" ? undefined : table,
  request: {
    table: str,
    action: choice("start", "query", "pause", "restart", "cancel"),
    /** With start: the new count, twice the present one; 0 = that. */
    partitionCount: u32,
    /** With pause and restart: the index of the partition that is meant; absent = all. */
    parent: optional(u32),
    meant: meantTable,
    revision: seenRevision,
  },
  response: {
    partitionCount: u32,
    /** 0 = nothing is being split. */
    splitTo: u32,
    paused: bool,
    /** Partitions that have become two. */
    done: u32,
    /** The partition that is next, and what it waits for since when. */
    next: str,
    waitsFor: str,
    waitsMs: u53,
    /** Replicas that still hold rows of the other half. */
    uncleaned: withDefault(u32, 0),
    /** Indices of partitions that are paused one by one. */
    held: withDefault(list(u32, 1_000_000), []),
  },
});

/** Servers that keep what they have and get no new replica. Survives everything. */
export const BlackList = defineRpc({
  code: 383,
  name: "black_list",
  access: "admin",
  request: { action: choice("show", "add", "remove"), node: str },
  response: { nodes: list(str, 10_000) },
});

/** A server's part in a partition that no server can lead. */
export const lostMember = struct({
  node: str,
  alive: bool,
  /** It has said what it stores since it came back. */
  collected: bool,
  /** Its replica; absent = it has none, or has not said. */
  report: optional(replicaReport),
});

/** A partition that no server can lead. */
export const lostPartition = struct({
  table: str,
  config: partitionConfig,
  /** Why meta does not decide by itself. */
  reason: str,
  /** The server that an operator may choose with the least loss; "" = none that is alive has data. */
  choice: str,
  /** Decrees that were committed and that the choice lacks. */
  lost: u53,
  nodes: list(lostMember, 1000),
});
export type LostPartition = Of<typeof lostPartition>;

/** Partitions that have no primary and get none by themselves. */
export const DddDiagnose = defineRpc({
  code: 384,
  name: "ddd_diagnose",
  access: "admin",
  request: { /** 0 = all tables. */ tableId: u32 },
  response: { partitions: list(lostPartition, 100_000) },
});

/**
 * The whole state of meta, as a file that `pegasus meta --import` takes. That of a large cluster does not fit into a frame:
 * it is asked for in parts.
 */
export const ExportState = defineRpc({
  code: 382,
  name: "export_state",
  access: "admin",
  audited: true,
  request: {
    /** Absent = all at once. The first part of a new export is 0 of "". */
    part: optional(struct({ of: str, index: u32 })),
  },
  response: {
    text: str,
    /** Names the export, of which there are so many parts. */
    of: withDefault(str, ""),
    parts: withDefault(u32, 1),
  },
});
