// What the parts of the core of backups share: the reign, the output of the current step, and the ways to ask for
// something and hear how it ended. Invariant: what a caller waits for ends with the reign; nothing of an earlier one
// comes back.

import type { Now } from "../base/clock.ts";
import type { TableId } from "../base/ids.ts";
import type { BackupInfo } from "../schema/messages/backup_admin_rpc.ts";
import type { RequestOf, ResponseOf, Rpc } from "../schema/messages/rpc.ts";
import type { ClusterView } from "../meta/cluster_view.ts";
import type { StoreChange, Token } from "../meta/state/io.ts";
import type {
  BackupAnswer,
  BackupEffect,
  BackupNote,
  BackupRequestName,
  BackupSettings,
  ObjectOp,
  ObjectResults,
  Trouble,
} from "./io.ts";
import type { Follow } from "./points/follow_state.ts";
import type { PolicyRecord, RunRecord, Unarchived } from "./records.ts";
import type { Run } from "./runs/run_state.ts";

/** A record with the version of its node. */
export interface Stored<T> {
  readonly record: T;
  readonly version: number;
}

/** A policy, and whether a change of it is being stored. */
export interface PolicyState {
  record: PolicyRecord;
  version: number;
  busy: boolean;
}

/** What came of verifying a backup. */
export interface Proof {
  readonly backup: number;
  readonly level: PolicyRecord["verify"];
  /** What is wrong with it; "" = nothing. */
  readonly problem: string;
}

/** A backup in a store. */
export interface ShownBackup {
  /** Its manifest. */
  readonly object: string;
  /** Absent: the manifest cannot be read. */
  readonly info: BackupInfo | undefined;
  readonly problem: string;
  /** By the store's clock, Unix ms; 0 = it was not listed yet. */
  storedAt: number;
}

/** What is known of a store; see shelf.ts. */
export interface Shelf {
  /** By manifest. */
  readonly backups: Map<string, ShownBackup>;
  /** Who waits for the present look. */
  readonly waiting: {
    readonly done: (shelf: Shelf) => void;
    readonly failed: (trouble: Trouble) => void;
  }[];
}

interface Pending {
  readonly done: (result: never) => void;
  readonly failed: (trouble: Trouble) => void;
}

/** What the leader knows of the tables of policies. */
export interface PolicyTables {
  /** By number of the table; of those that policies name. */
  names: ReadonlyMap<TableId, string>;
  /** Of the stored node; -1 = there is none. */
  version: number;
  busy: boolean;
  /** Since when no table has had the name of a renamed one, monotonic ms. */
  readonly freeSince: Map<TableId, number>;
  /** Archived tables that have a backup, with its repository and the time of the last bulk load before it. */
  readonly based: Map<TableId, string>;
  /** When archived tables without a backup get one, monotonic ms. */
  readonly firstAt: Map<TableId, number>;
  /** The time of the last bulk load that `firstAt` takes into account. */
  readonly loadedAt: Map<TableId, number>;
  lookAt: number;
}

/** Nothing is known yet. */
export function newPolicyTables(): PolicyTables {
  return {
    names: new Map(),
    version: -1,
    busy: false,
    freeSince: new Map(),
    based: new Map(),
    firstAt: new Map(),
    loadedAt: new Map(),
    lookAt: -Infinity,
  };
}

/** What this process knows while it leads. */
export interface BackupReign {
  readonly epoch: number;
  /** Monotonic ms. */
  readonly since: number;
  /** Nodes that are there to hold others. */
  readonly parents: Set<string>;
  readonly policies: Map<string, PolicyState>;
  /** Those that are being made. */
  readonly runs: Map<number, Run>;
  /** Those that are over, by backup: the good ones that meta knows of, and the last bad ones. */
  readonly over: Map<number, Stored<RunRecord>>;
  /** What is known of each store. */
  readonly shelves: Map<string, Shelf>;
  readonly pending: Map<number, Pending>;
  /** Stores from which objects are being removed, or may be until then, monotonic ms. */
  readonly removals: Map<string, number>;
  /** The last sweep's list for each repository that was too full to store it. `at` is monotonic ms. */
  readonly unstoredLists: Map<
    string,
    {
      readonly at: number;
      readonly dates: ReadonlyMap<string, number>;
      readonly archiveBefore: number;
    }
  >;
  /** What policies archive no longer, by the path of its node. */
  readonly unarchived: Map<string, Unarchived>;
  /** When to look at the variables of tables again, monotonic ms. */
  readonly switches: { nextAt: number };
  /** The tables that policies mean. */
  readonly tables: PolicyTables;
  /** By policy: its last backup that was verified. */
  readonly proofs: Map<string, Proof>;
  /** What is known of the archive in each store. */
  readonly follows: Map<string, Follow>;
  /** A cut is being taken. */
  cutting: boolean;
  /** Something stored cannot be read: nothing is removed from any store. */
  unreadable: string;
}

/** What the driver knows about writes to repositories. */
export interface UploadState {
  /** Whether another cluster writes to a repository. */
  isForeign(store: string): boolean;
  /** Whether a primary of a table reports that its log archive is behind. */
  isLate(table: TableId): boolean;
}

/** See the file comment. */
export interface BackupState {
  readonly uploads?: UploadState | undefined;
  readonly settings: BackupSettings;
  readonly view: ClusterView;
  /** Minutes that the clock of this zone is ahead of UTC at a moment, Unix ms. */
  readonly zoneMinutes: (at: number) => number;
  reign: BackupReign | undefined;
  /** Numbers of effects, cuts and backups never repeat. */
  lastNumber: number;
  lastCut: number;
  lastBackup: number;
  /** Set at the start of every step. */
  now: Now;
  out: BackupEffect[];
}

function expect(s: BackupState, pending: Pending): number {
  const number = ++s.lastNumber;
  s.reign!.pending.set(number, pending);
  return number;
}

/** Changes meta's store; `done` hears the versions. @param denied The store takes no such change; nothing changed. */
export function persist(
  s: BackupState,
  changes: readonly StoreChange[],
  done: (versions: readonly number[]) => void,
  denied: (trouble: Trouble) => void,
): void {
  const { parents, epoch } = s.reign!;
  const missing: StoreChange[] = [];
  for (const change of changes) {
    if (change.op !== "create") continue;
    for (const path of parentsOf(change.path)) {
      if (parents.has(path)) continue;
      parents.add(path);
      missing.push({ op: "create", path, value: new Uint8Array(0) });
    }
  }
  const number = expect(s, {
    done: (versions: readonly number[]) => done(versions.slice(missing.length)),
    failed: (trouble) => {
      for (const { path } of missing) parents.delete(path);
      denied(trouble);
    },
  });
  s.out.push({ kind: "store", number, epoch, changes: [...missing, ...changes] });
}

function parentsOf(path: string): string[] {
  const parts = path.split("/").slice(1, -1);
  return parts.map((_, i) => `/${parts.slice(0, i + 1).join("/")}`);
}

/** Asks a replica server. @param to "host:port" */
export function ask<Q, A>(
  s: BackupState,
  to: string,
  rpc: Rpc<Q, A>,
  body: RequestOf<Rpc<Q, A>>,
  timeoutMs: number,
  done: (answer: ResponseOf<Rpc<Q, A>>) => void,
  failed: (trouble: Trouble) => void,
): void {
  const number = expect(s, { done, failed });
  s.out.push({ kind: "call", number, to, rpc, body, timeoutMs });
}

/** Does one thing at a store. */
export function atStore<What extends ObjectOp>(
  s: BackupState,
  store: string,
  what: What,
  done: (result: ObjectResults[What["op"]]) => void,
  failed: (trouble: Trouble) => void,
): void {
  s.out.push({ kind: "object", number: expect(s, { done, failed }), store, what });
}

/** Takes one item after the other: `step` calls `next` when it is through with its item, unless it fails. */
export function inTurn<T>(
  items: readonly T[],
  step: (item: T, next: () => void) => void,
  done: () => void,
): void {
  let [at, due] = [0, 0];
  const next = () => {
    // A loop for steps that are through at once: thousands of them would overflow the stack.
    if (++due > 1) return;
    for (; due > 0; due--) {
      if (at < items.length) step(items[at++]!, next);
      else done();
    }
  };
  next();
}

/** Verifies a backup. @param done With what is wrong with it; "" = nothing */
export function verify(
  s: BackupState,
  store: string,
  backup: number,
  level: PolicyRecord["verify"],
  done: (problem: string) => void,
  failed: (trouble: Trouble) => void,
): void {
  s.out.push({ kind: "verify", number: expect(s, { done, failed }), store, backup, level });
}

/** Sets a variable of a table, by and by. @param value "" = it has none */
export function setEnv(s: BackupState, table: string, key: string, value: string): void {
  s.out.push({ kind: "env", table, key, value });
}

/** Answers a request. */
export function reply<Name extends BackupRequestName>(
  s: BackupState,
  token: Token,
  response: BackupAnswer<Name>,
): void {
  s.out.push({ kind: "reply", token, response });
}

/** Refuses a request. */
export function fail(s: BackupState, token: Token, error: number, detail: string): void {
  s.out.push({ kind: "fail", token, error, detail });
}

/** Pushes a note. */
export function note(s: BackupState, event: BackupNote, details: Record<string, unknown>): void {
  s.out.push({ kind: "note", event, details });
}
