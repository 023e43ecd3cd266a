// What a write waited for, in words, from the times of its mutation (write_times.ts). docs/operate/tracing.md, "Writes".

import { addStage, type Stage } from "../../observe/trace/stage.ts";
import type { MemberAnswer, MutationTimes, WriteWait } from "../io.ts";

/** What the shard knows of a write beside its mutation; monotonic ms. */
export interface WriteAsked {
  /** When the request was read off its socket, and answered. */
  readonly readAt: number;
  readonly endAt: number;
  /** So long the limits of its table made it wait, ms. */
  readonly throttledMs: number;
  /** How long it waited for the rows that it reads, in ms. */
  readonly loadedMs?: number | undefined;
  /** Name of the server that leads. */
  readonly self: string;
  /** What held its thread while the write waited for a turn, if that is known. */
  readonly busyWith?: string | undefined;
  /** The same while its mutation waited for the log: it may be the write itself. */
  readonly loggedWith?: string | undefined;
}

const WAITS: Readonly<Record<Exclude<WriteWait["reason"], "window">, string>> = {
  cut: "a backup or a split, which paused the partition's writes",
  ingest: "a bulk load, which the partition was ingesting",
  lead: "the partition's primary to change",
};

/** Stages of a write. @param times Absent: it never became a mutation. */
export function writeStages(asked: WriteAsked, times: MutationTimes | undefined): Stage[] {
  const { readAt, endAt, throttledMs, loadedMs = 0, self } = asked;
  const stages: Stage[] = [];
  addStage(stages, "throttle", 0, throttledMs, "the table's rate limit");
  addStage(stages, "engine", throttledMs, loadedMs, `the storage engine of ${self}`);
  const admitted = throttledMs + loadedMs;
  if (times === undefined) {
    const restMs = endAt - readAt - admitted;
    addStage(stages, "queue", admitted, restMs, "the partition, which did not accept it");
    return stages;
  }
  const first = times.earlier ?? times;
  const formed = first.preparedAt - readAt;
  addStage(stages, "queue", admitted, formed - admitted, queueCause(first.wait, asked));
  if (times.earlier !== undefined) {
    const ms = times.preparedAt - first.preparedAt;
    const cause = first.missed === ""
      ? "the members of the partition to change"
      : `${first.missed}, which did not respond and was removed from the partition`;
    addStage(stages, "members", formed, ms, cause);
  }
  const prepared = times.preparedAt - readAt;
  const loggedMs = times.loggedUs / 1000;
  const own = logCause(self, loggedMs, times.diskUs / 1000, asked.loggedWith);
  addStage(stages, "log", prepared, loggedMs, own);
  let replicatedMs = loggedMs;
  for (const answer of times.answers ?? []) {
    const isLate = isReadLate(answer, loggedMs);
    const ms = isLate ? loggedMs : answer.ms;
    const cause = isLate
      ? `the response of ${answer.node}, read when the log of ${self} was written`
      : answerCause(answer);
    addStage(stages, "member", prepared, ms, cause);
    replicatedMs = Math.max(replicatedMs, answer.ms);
  }
  const replicated = prepared + replicatedMs;
  const restMs = endAt - readAt - replicated;
  addStage(stages, "apply", replicated, restMs, `the storage engine of ${self}`);
  return stages;
}

/** The cause of a wait for the thread of a server. */
export function turnOn(node: string, busyWith: string | undefined): string {
  return `the event loop of ${node}, which was ` +
    `busy${busyWith === undefined ? "" : ` with ${busyWith}`}`;
}

function queueCause(wait: WriteWait | undefined, { self, busyWith }: WriteAsked): string {
  if (wait === undefined) return turnOn(self, busyWith);
  if (wait.reason !== "window") return WAITS[wait.reason];
  const { behind } = wait;
  return behind === undefined
    ? "earlier writes of the partition"
    : `earlier writes of the partition, which waited for ${slowest(behind, self)}`;
}

/**
 * The own log is synced on the event loop while its disk is fast (group_sync.ts). A sync that takes long all the same
 * holds up answers that were there before: they are read right after it.
 */
function isReadLate({ ms, logMs }: MemberAnswer, loggedMs: number): boolean {
  const afterMs = ms - loggedMs;
  return afterMs > 0 && afterMs <= Math.max(1, ms / 20) && logMs < loggedMs / 2;
}

/** What the commit of a mutation waited for. */
function slowest({ loggedUs, diskUs, answers = [], missed }: MutationTimes, self: string): string {
  if (missed !== "") return `${missed}, which did not respond`;
  const last = answers.toSorted((a, b) => b.ms - a.ms)[0];
  const loggedMs = loggedUs / 1000;
  return last === undefined || last.ms <= loggedMs || isReadLate(last, loggedMs)
    ? logCause(self, loggedMs, diskUs / 1000)
    : answerCause(last);
}

/** A log that was slow although its disk was not: the thread that writes it had other work. */
function logCause(node: string, ms: number, diskMs: number, busyWith?: string): string {
  if (diskMs >= ms / 2) return `the disk of ${node}`;
  return `the log of ${node}, whose thread was busy${
    busyWith === undefined ? "" : ` with ${busyWith}`
  }`;
}

function answerCause({ node, ms, logMs, diskMs }: MemberAnswer): string {
  if (logMs >= ms / 2) return logCause(node, logMs, diskMs);
  // From a server of before.
  if (logMs === 0) return `the response of ${node}: its disk, the network, or a busy server`;
  return `the response of ${node}: the network, or a busy server`;
}
