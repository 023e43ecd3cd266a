// The core of backups: runs, policies, retention, the sweep. One logical thread beside meta's own (src/meta/meta.ts): it takes one
// event, decides, and pushes effects. Rules: docs/internals/backup-format.md.

import { isTimeInDoubt, type Now } from "../base/clock.ts";
import { Err, messageOf } from "../base/errors.ts";
import type { ClusterView } from "../meta/cluster_view.ts";
import type { StoredValue } from "../meta/state/io.ts";
import type { BackupPolicy } from "../schema/messages/backup_admin_rpc.ts";
import {
  onBackupStatus,
  onCancelBackup,
  onListBackups,
  onRemoveBackup,
  onRestorePoint,
  onStartBackup,
} from "./answers.ts";
import {
  type BackupReign,
  type BackupState,
  fail,
  newPolicyTables,
  note,
  type UploadState,
  verify,
} from "./backup_state.ts";
import {
  BACKUP_ROOT,
  type BackupEffect,
  type BackupEvent,
  type BackupRequest,
  type BackupSettings,
} from "./io.ts";
import {
  onChangePolicy,
  onListPolicies,
  onRestorePolicy,
  problemOf,
  shown,
  tickPolicies,
} from "./policies.ts";
import { tickPoints } from "./points/points.ts";
import { tickSwitches } from "./points/switches.ts";
import { followNames, startFirst } from "./policy_tables.ts";
import { NAMES_PATH, readNames, readPolicy, readRun, readUnarchived } from "./records.ts";
import { REMOVAL_MS, retain, tickRemovals } from "./removal.ts";
import { advance, resumeRelease } from "./runs/run.ts";
import { newRun } from "./runs/run_state.ts";
import type { Zone } from "./schedule.ts";
import { sweep } from "./sweep.ts";

/** After the beginning of a reign, and from one look at a store to the next. */
const FIRST_CARE_MS = 600_000;
const CARE_MS = 3_600_000;
/** From one sweep of a store to the next: a little more than the age of what it removes. */
const SWEEP_MS = 90_000_000;

/** Looks for backups to verify, and pause after a verification that could not begin, ms. */
const VERIFY_LOOK_MS = 1000;
const VERIFY_RETRY_MS = 600_000;

/** Runs with more partitions go on with the next tick only. */
const QUICK_PARTS_MAX = 1000;

/** See the file comment. */
export class BackupCore {
  readonly #s: BackupState;
  /** When to look after each store, and when to sweep it, monotonic ms. */
  readonly #careAt = new Map<string, number>();
  readonly #sweepAt = new Map<string, number>();
  #verifyAt = -Infinity;

  constructor(
    settings: BackupSettings,
    view: ClusterView,
    zoneMinutes: Zone,
    uploads?: UploadState,
  ) {
    this.#s = {
      uploads,
      settings,
      view,
      zoneMinutes,
      reign: undefined,
      out: [],
      now: { mono: 0, wall: 0 },
      lastNumber: 0,
      lastCut: 0,
      lastBackup: 0,
    };
  }

  /** What this process knows while it leads, for metrics and checks; not to be changed. */
  get reign(): Readonly<BackupReign> | undefined {
    return this.#s.reign;
  }

  /** The policies, with the names of their tables. */
  get policies(): BackupPolicy[] {
    return Array.from(this.reign?.policies.values() ?? [], ({ record }) => shown(this.#s, record));
  }

  /** What is wrong with each enabled policy; "" = nothing. */
  get problems(): Map<string, string> {
    const enabled = [...this.reign?.policies.values() ?? []].filter(({ record }) => record.enabled);
    return new Map(enabled.map(({ record }) => [record.name, problemOf(this.#s, record)]));
  }

  /** Takes one event at `now` and pushes what the driver must do, in order. */
  step(event: BackupEvent, now: Now, out: BackupEffect[]): void {
    const s = this.#s;
    s.now = now;
    s.out = out;
    switch (event.kind) {
      case "begin":
        s.reign = newReign(s, event.epoch, event.nodes);
        this.#careAt.clear();
        this.#sweepAt.clear();
        this.#verifyAt = -Infinity;
        return;
      case "end":
        s.reign = undefined;
        return;
      case "tick":
        if (s.reign !== undefined) this.#tick(s, s.reign);
        return;
      case "request":
        return onRequest(s, event.token, event.request);
      case "restorePolicy":
        return onRestorePolicy(s, event);
      case "done":
      case "failed": {
        const pending = s.reign?.pending.get(event.number);
        if (pending === undefined) return;
        s.reign!.pending.delete(event.number);
        if (event.kind === "done") pending.done(event.result as never);
        else pending.failed(event.trouble);
        // A server that is done gets its next partition at once; in a large run that would take too many looks.
        for (const run of [...s.reign!.runs.values()]) {
          if (run.parts.size <= QUICK_PARTS_MAX) advance(s, run);
        }
        return;
      }
    }
  }

  #tick(s: BackupState, reign: BackupReign): void {
    tickRemovals(s);
    followNames(s);
    // A restore point or base backup that is dated in the future would block all later ones.
    const isTimeTrusted = !isTimeInDoubt(s.now);
    if (isTimeTrusted) tickPolicies(s);
    tickSwitches(s);
    startFirst(s);
    this.#verify(s, reign);
    if (isTimeTrusted) tickPoints(s);
    for (const run of [...reign.runs.values()]) advance(s, run);
    if (!isTimeTrusted) return;
    // Also one whose last backup was removed has something to give back.
    for (const store of s.view.stores) this.#care(s, reign, store);
  }

  /** Verifies the newest backup of each policy that wants it, one after the other. */
  #verify(s: BackupState, { policies, over, proofs }: BackupReign): void {
    const { mono } = s.now;
    if (mono < this.#verifyAt) return;
    this.#verifyAt = mono + VERIFY_LOOK_MS;
    for (const { record: { name, store, verify: level } } of policies.values()) {
      const done = [...over.values()].map(({ record }) => record)
        .filter(({ policy, state }) => policy === name && state === "done");
      const backup = Math.max(0, ...done.map((record) => record.backup));
      const last = proofs.get(name);
      if (level === "no" || backup === 0) continue;
      if (last?.backup === backup && last.level === level) continue;
      this.#verifyAt = Infinity;
      return verify(s, store, backup, level, (problem) => {
        this.#verifyAt = s.now.mono;
        proofs.set(name, { backup, level, problem });
        const details = { backup, policy: name, level, ...(problem === "" ? {} : { problem }) };
        note(s, problem === "" ? "backupVerified" : "backupDamaged", details);
      }, () => this.#verifyAt = s.now.mono + VERIFY_RETRY_MS);
    }
  }

  /** Removes what is not kept any more, and what is not needed. */
  #care(s: BackupState, { since, runs }: BackupReign, store: string): void {
    const { mono } = s.now;
    if (mono < (this.#careAt.get(store) ?? since + FIRST_CARE_MS)) return;
    if ([...runs.values()].some(({ record }) => record.store === store)) return;
    this.#careAt.set(store, mono + CARE_MS);
    if (mono < (this.#sweepAt.get(store) ?? since + CARE_MS)) return retain(s, store);
    this.#sweepAt.set(store, mono + SWEEP_MS);
    sweep(s, store, (removed, problem) => {
      note(s, "backupSweep", { store, removed, problem });
      // A backup was being made, or one was being read.
      if (problem !== "") this.#sweepAt.delete(store);
    });
  }
}

/** What an earlier leader has stored. */
function newReign(s: BackupState, epoch: number, nodes: readonly StoredValue[]): BackupReign {
  const reign: BackupReign = {
    epoch,
    since: s.now.mono,
    parents: new Set(),
    policies: new Map(),
    runs: new Map(),
    over: new Map(),
    shelves: new Map(),
    pending: new Map(),
    removals: new Map(),
    unstoredLists: new Map(),
    unarchived: new Map(),
    switches: { nextAt: -Infinity },
    tables: newPolicyTables(),
    proofs: new Map(),
    follows: new Map(),
    cutting: false,
    unreadable: "",
  };
  for (const node of nodes) {
    const [, , folder, name] = node.path.split("/");
    try {
      if (node.path === NAMES_PATH) {
        Object.assign(reign.tables, { names: readNames(node), version: node.version });
      } else if (name === undefined) reign.parents.add(node.path);
      else if (folder === "policies") {
        reign.policies.set(name, { record: readPolicy(node), version: node.version, busy: false });
      } else if (folder === "runs") takeRun(s, reign, node);
      else if (folder === "unarchived") reign.unarchived.set(node.path, readUnarchived(node));
      else if (folder === "removals") reign.removals.set(name, s.now.mono + REMOVAL_MS);
    } catch (error) {
      reign.unreadable = messageOf(error);
      note(s, "backupFailed", { path: node.path, detail: reign.unreadable });
    }
  }
  return reign;
}

function takeRun(s: BackupState, reign: BackupReign, node: StoredValue): void {
  const record = readRun(node);
  const { version } = node;
  if (record.phase === "over") {
    reign.over.set(record.backup, { record, version });
    return;
  }
  const run = newRun(record, version, s.now.mono);
  if (record.phase === "releasing") resumeRelease(s, run);
  reign.runs.set(record.backup, run);
}

function onRequest(s: BackupState, token: unknown, request: BackupRequest): void {
  if (s.reign === undefined) {
    return fail(
      s,
      token,
      Err.SERVICE_NOT_ACTIVE,
      `The meta leader is still loading ${BACKUP_ROOT}`,
    );
  }
  switch (request.name) {
    case "startBackup":
      return onStartBackup(s, request.body, token);
    case "listBackups":
      return onListBackups(s, request.body, token);
    case "backupStatus":
      return onBackupStatus(s, request.body, token);
    case "cancelBackup":
      return onCancelBackup(s, request.body, token);
    case "removeBackup":
      return onRemoveBackup(s, request.body, token);
    case "changeBackupPolicy":
      return onChangePolicy(s, request.body, token);
    case "listBackupPolicies":
      return onListPolicies(s, request.body, token);
    case "makeRestorePoint":
      return onRestorePoint(s, request.body, token);
  }
}
