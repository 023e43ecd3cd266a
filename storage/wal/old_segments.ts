// The front of a private log: segments that a start need not read, because the engine and the manifest have all that is in
// them. They are kept for learners; what is where in them is found out when the first learner asks. Invariant: nothing
// above the durable decree, and no ballot that the manifest lacks, is in a segment that is left out.
// docs/internals/log-format.md, "Replay".

import type { Files } from "../../src/base/files.ts";
import type { Decree } from "../../src/base/ids.ts";
import type { SegmentHead } from "./log_format.ts";
import { listSegments, readSegmentHead, segmentPath } from "./log_segments.ts";

/** What a manifest has of a private log. */
export interface SavedLog {
  /** The engine certainly has the mutations up to here. */
  readonly durable: Decree;
  /** The manifest has the largest ballots of all records up to here. */
  readonly sequence: number;
}

/** A segment that was not read in this life. */
export interface OldSegment {
  readonly index: number;
  readonly path: string;
  readonly bytes: number;
  readonly head: SegmentHead;
  /** Head of the one behind it. */
  readonly next: SegmentHead;
}

/** The segments at the front that need not be read; none if anything about them is not in order. */
export function listOldSegments(files: Files, dir: string, saved: SavedLog): OldSegment[] {
  const indexes = listSegments(files, dir);
  const old: OldSegment[] = [];
  for (const [i, index] of indexes.slice(0, -1).entries()) {
    const [path, nextPath] = [index, indexes[i + 1]!].map((one) => segmentPath(dir, one));
    const head = old.at(-1)?.next ?? readSegmentHead(files, path!);
    const next = readSegmentHead(files, nextPath!);
    if (head === undefined || next === undefined || next.index !== index + 1) break;
    if (next.previousDecree > saved.durable || next.previousSequence > saved.sequence) break;
    old.push({ index, path: path!, bytes: next.startPosition - head.startPosition, head, next });
  }
  return old;
}
