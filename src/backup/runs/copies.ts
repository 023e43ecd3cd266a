// What meta says to the sources of a run: copy, finish, release. Every question is repeated until it is answered with a
// result, at most so many partitions of a server at a time. Invariant: a source is asked only after the record that names
// it was stored.

import { NO_NODE, type NodeId } from "../../base/ids.ts";
import { BackupPartition } from "../../schema/messages/backup_rpc.ts";
import type { ResponseOf } from "../../schema/messages/rpc.ts";
import { ask, type BackupState } from "../backup_state.ts";
import type { Part, Run } from "./run_state.ts";
import type { PartitionConfig } from "../../schema/types.ts";
import type { ClusterView } from "../../meta/cluster_view.ts";

/** How long a source may take to say how far it is. */
const ANSWER_MS = 5000;
/** Pauses between two questions to one source, ms. */
const PAUSE_MS_MIN = 100;
const PAUSE_MS_MAX = 2000;
/** "I have copied" is believed for so long, ms; so many are asked again at the same time. */
const COPIED_MS = 20_000;
const CONFIRMED_MAX = 256;
/** Messages of one run that end it, at the same time. */
const RELEASES_MAX = 32;

type Answer = ResponseOf<typeof BackupPartition>;

/** Asks the servers that are to be asked now. @returns Partitions whose source cannot go on, and why */
export function askSources(s: BackupState, run: Run): (readonly [lost: Part, reason: string])[] {
  const lost: (readonly [Part, string])[] = [];
  const busy = busyByNode(s);
  const from = run.phase === "finishing" ? "copied" : "waiting";
  for (const part of run.parts.values()) {
    const { node, state } = part;
    if (node === NO_NODE || state === "finished") continue;
    const reason = s.view.isAlive(node) ? part.broken : `${node} is dead`;
    if (reason !== "") {
      lost.push([part, reason]);
      continue;
    }
    if (state === from) {
      const count = busy.get(node) ?? 0;
      if (count >= s.settings.parallel || s.now.mono < part.askAt) continue;
      busy.set(node, count + 1);
      part.state = from === "copied" ? "finishing" : "copying";
      part.pauseMs = PAUSE_MS_MIN;
      part.changedAt = s.now.mono;
    } else if (state !== "copying" && state !== "finishing") continue;
    if (s.now.mono - part.changedAt >= s.settings.stallMs) {
      lost.push([part, `${node} is making no progress: ${part.detail}`]);
    } else if (!part.isAsked && s.now.mono >= part.askAt) askSource(s, run, part);
  }
  return lost;
}

/** Whether all sources have said lately that they have copied; asks those again that said it long ago. */
export function haveJustCopied(s: BackupState, run: Run): boolean {
  // One round before each cut: what is true of all of them in turn is never true of all at once.
  run.copiedSince ??= s.now.mono - COPIED_MS;
  const since = run.copiedSince;
  const old = [...run.parts.values()].filter(({ state, copiedAt }) =>
    state === "copied" && copiedAt < since
  );
  const asked = old.filter(({ isAsked }) => isAsked).length;
  const next = old.filter(({ isAsked, askAt }) => !isAsked && s.now.mono >= askAt);
  for (const part of next.slice(0, Math.max(0, CONFIRMED_MAX - asked))) askSource(s, run, part);
  return old.length === 0;
}

/** Partitions that each server works on, for all runs. */
function busyByNode(s: BackupState): Map<NodeId, number> {
  const busy = new Map<NodeId, number>();
  for (const { parts } of s.reign!.runs.values()) {
    for (const { node, state } of parts.values()) {
      if (state === "copying" || state === "finishing") busy.set(node, (busy.get(node) ?? 0) + 1);
    }
  }
  return busy;
}

function askSource(s: BackupState, run: Run, part: Part): void {
  const { partition, attempt, node, decree, previous, state, count } = part;
  const { backup, store } = run.record;
  const step = state === "finishing" ? "finish" : "copy";
  part.isAsked = true;
  // Whatever is said of an earlier attempt, or of a run that is over, is of no interest.
  const isCurrent = () =>
    s.reign?.runs.get(backup) === run && run.parts.get(partition) === part &&
    part.attempt === attempt && part.node === node && part.state === state;
  const wait = () => {
    part.isAsked = false;
    part.askAt = s.now.mono + part.pauseMs;
    part.pauseMs = Math.min(PAUSE_MS_MAX, part.pauseMs * 1.5);
  };
  const request = {
    backup,
    partition,
    attempt,
    store,
    previous,
    count,
    step: step as "copy" | "finish",
    decree: Math.max(0, decree),
  };
  ask(s, s.view.address(node, partition), BackupPartition, request, ANSWER_MS, (answer) => {
    if (!isCurrent()) return;
    wait();
    if (answer.bytesDone > part.bytesDone) run.advancedAt = s.now.mono;
    take(s, part, answer);
    if (answer.state === "failed") part.broken = `${node}: ${answer.detail}`;
  }, ({ detail }) => {
    if (!isCurrent()) return;
    wait();
    part.detail = detail;
  });
}

function take(s: BackupState, part: Part, answer: Answer): void {
  const { state, detail, bytesAll, bytesDone, bytesNew } = answer;
  if (bytesDone !== part.bytesDone || bytesAll !== part.bytesAll) part.changedAt = s.now.mono;
  Object.assign(part, { detail, bytesAll, bytesDone, bytesNew });
  if (part.state !== "finishing") {
    const hasCopied = state === "copied" || state === "finished";
    if (!hasCopied) {
      // Much may have been written since it said so first.
      if (part.state === "copied") Object.assign(part, { state: "copying", changedAt: s.now.mono });
      return;
    }
    part.state = "copied";
    part.copiedAt = s.now.mono;
    part.askAt = -Infinity;
  } else if (part.state === "finishing" && state === "finished") {
    part.state = "finished";
    part.ref = { object: answer.object, sha256: answer.sha256, bytes: answer.bytes };
  }
}

/** Tells sources that they may forget. @returns True when all that live have heard it */
export function releaseSources(s: BackupState, run: Run): boolean {
  const { backup, store } = run.record;
  while (run.releasing < RELEASES_MAX) {
    const [kept] = run.kept;
    if (kept === undefined || s.now.mono < (kept.askAt ?? 0)) break;
    run.kept.shift();
    // It lets go by itself when it has started again: it is not asked for this backup any more.
    if (!s.view.isAlive(kept.node)) continue;
    run.releasing++;
    const { partition, node, attempt } = kept;
    const request = {
      backup,
      partition,
      attempt,
      store,
      decree: 0,
      previous: "",
      count: 0,
      step: "release" as const,
    };
    ask(
      s,
      s.view.address(node, partition),
      BackupPartition,
      request,
      ANSWER_MS,
      () => run.releasing--,
      () => {
        run.releasing--;
        run.kept.push({ ...kept, askAt: s.now.mono + PAUSE_MS_MAX });
      },
    );
  }
  return run.kept.length === 0 && run.releasing === 0;
}

// Who copies a partition. Pure. The source of last time first: tables of other members differ, and would all be new to
// the store. Then a secondary, so that the primary has time for its clients.

/** What the choice looks at. */
type Servers = Pick<ClusterView, "isAlive" | "isSpared">;

/**
 * Chooses among the members that are alive; NO_NODE = there is none.
 *
 * @param load Partitions that each server copies already.
 */
export function chooseSource(
  servers: Servers,
  config: PartitionConfig,
  { previousNode, avoid }: Pick<Part, "previousNode" | "avoid">,
  load: ReadonlyMap<NodeId, number>,
): NodeId {
  const members = [...config.secondaries, config.primary]
    .filter((node) => node !== NO_NODE && servers.isAlive(node));
  const fresh = members.filter((node) => !avoid.includes(node));
  // All of them have failed once: perhaps it was not their fault.
  const wanted = fresh.length > 0 ? fresh : members;
  const free = wanted.filter((node) => !servers.isSpared(node));
  const choice = free.length > 0 ? free : wanted;
  if (choice.includes(previousNode)) return previousNode;
  const secondaries = choice.filter((node) => node !== config.primary);
  const among = secondaries.length > 0 ? secondaries : choice;
  const loadOf = (node: NodeId) => load.get(node) ?? 0;
  return among.reduce(
    (best, node) => loadOf(node) < loadOf(best) ? node : best,
    among[0] ?? NO_NODE,
  );
}
