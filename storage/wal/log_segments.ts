// The files of a log: naming, reading them all in order, cutting a torn tail, starting a new one.
// Invariant: after `readLog` with `repair` the files hold exactly the bytes that were handed to the
// visitor (and damaged places), all of them on stable storage. docs/internals/log-format.md, "Segment" and
// "Reading".

import { type FileHandle, type Files, isDamaged, isNoSpace } from "../../src/base/files.ts";
import { readPages } from "../fs/broken_pages.ts";
import { parentOf } from "../fs/durable_dir.ts";
import {
  decodeSegmentHead,
  encodeSegmentHead,
  type SegmentHead,
  SegmentKind,
} from "./log_format.ts";
import { type LogVisitor, readSegment } from "./log_reader.ts";

const PREFIX = "log.";
const INDEX_DIGITS = 10;

/** One file of a log. */
export interface Segment {
  readonly path: string;
  readonly index: number;
  readonly bytes: number;
  readonly head: SegmentHead | undefined;
}

/** What `readLog` found. */
export interface LogContents {
  readonly segments: Segment[];
  /** Where the next segment starts. */
  readonly nextIndex: number;
  readonly endPosition: number;
}

/** Path of a segment. */
export function segmentPath(dir: string, index: number): string {
  return `${dir}/${PREFIX}${String(index).padStart(INDEX_DIGITS, "0")}`;
}

/** Indexes of the segments in a directory, ascending. */
export function listSegments(files: Files, dir: string): number[] {
  const indexes: number[] = [];
  for (const name of files.list(dir)) {
    const match = /^log\.(\d{10,15})$/.exec(name);
    if (match !== null) indexes.push(Number(match[1]));
  }
  return indexes.sort((a, b) => a - b);
}

/**
 * Head of a segment without reading the rest; `undefined` if it is not valid.
 *
 * @throws {FilesError}
 * @throws {LogFormatError} If it is of a newer format.
 */
export function readSegmentHead(files: Files, path: string): SegmentHead | undefined {
  const file = files.open(path, "read");
  try {
    const start = new Uint8Array(64);
    if (file.read(start, 0) < start.length) return undefined;
    const headBytes = new DataView(start.buffer).getUint32(12, true);
    const bytes = new Uint8Array(Math.min(headBytes, file.size()));
    file.read(bytes, 0);
    return decodeSegmentHead(bytes, path)?.head;
  } catch (error) {
    if (isDamaged(error)) return undefined;
    throw error;
  } finally {
    file.close();
  }
}

export interface ReadLogOptions {
  readonly files: Files;
  readonly dir: string;
  readonly kind: SegmentKind;
  /** Cut the torn tail and sync what remains. False reads a log that belongs to another process. */
  readonly repair: boolean;
  /** Index of the first segment that is read. @default The oldest one */
  readonly from?: number;
}

/**
 * Reads all segments in order; holds one of them in memory at a time.
 *
 * @throws {FilesError}
 * @throws {LogFormatError} If a segment is of a newer format.
 */
export async function readLog(options: ReadLogOptions, visitor: LogVisitor): Promise<LogContents> {
  const { files, dir, kind, repair, from = 0 } = options;
  const indexes = listSegments(files, dir).filter((index) => index >= from);
  const segments: Segment[] = [];
  let endPosition: number | undefined;
  for (const [i, index] of indexes.entries()) {
    const path = segmentPath(dir, index);
    const last = i === indexes.length - 1;
    const bytes = readSegmentFile(files, path);
    const report = (offset: number, reason: string) =>
      visitor.damage?.({ file: path, offset, reason });
    if (i > 0 && index !== indexes[i - 1]! + 1) report(0, "The preceding segment is missing");
    const continues = endPosition;
    const result = readSegment(
      { bytes, path, last, headSyncedFirst: kind === SegmentKind.SHARED },
      {
        block: (records, at, offset, end) => visitor.block(records, at, offset, end),
        damage: (damage) => visitor.damage?.(damage),
        segment(head) {
          if (continues !== undefined && head.startPosition !== continues) {
            report(0, "The preceding segment is truncated");
          }
          visitor.segment?.(head, path);
        },
      },
    );
    if (result.torn) visitor.torn?.();
    if (last && repair) {
      rewrite(files, path, bytes.subarray(result.synced, result.end), result.synced);
      if (result.torn) await keepTorn(files, dir, bytes.subarray(result.end));
      await repairTail(files, path, result.end);
    }
    // A file that never became a segment changes nothing, above all not where the next one starts.
    if (last && result.end === 0) break;
    endPosition = result.endPosition;
    segments.push({
      path,
      index,
      bytes: last ? result.end : bytes.length,
      head: result.head,
    });
  }
  const newest = segments.at(-1);
  return {
    segments,
    nextIndex: newest === undefined ? (indexes[0] ?? 1) : newest.index + 1,
    endPosition: endPosition ?? lastKnownEnd(segments),
  };
}

/** Reads one segment: of a private log one that is not the last, of a shared log any, also while it grows. @throws {FilesError} */
export function readOldSegment(files: Files, path: string, visitor: LogVisitor): void {
  const bytes = readSegmentFile(files, path);
  readSegment({ bytes, path, last: false, headSyncedFirst: false }, visitor);
}

/**
 * Every byte of a segment, as far as the disk gives them back (broken_pages.ts). The next call may use the same memory:
 * 530 MB took 0.2 s of a core that way, and 3 s with a new array for each segment.
 */
function readSegmentFile(files: Files, path: string): Uint8Array {
  const file = files.open(path, "read");
  try {
    const size = file.size();
    const bytes = memoryFor(size);
    try {
      return bytes.subarray(0, file.read(bytes, 0));
    } catch (error) {
      if (!isDamaged(error)) throw error;
      return readPages(file, 0, size);
    }
  } finally {
    file.close();
  }
}

/** What the last segment was read into; the garbage collector may have it when no log is read. */
let used = new WeakRef(new Uint8Array(0));

function memoryFor(size: number): Uint8Array {
  let memory = used.deref();
  if (memory === undefined || memory.length < size) {
    memory = new Uint8Array(size);
    used = new WeakRef(memory);
  }
  return memory.subarray(0, size);
}

/**
 * If the end of the last segment cannot be told, positions go on behind anything it can have held.
 */
function lastKnownEnd(segments: readonly Segment[]): number {
  let end = 0;
  for (const segment of segments) {
    end = Math.max(end, segment.head?.startPosition ?? end) + segment.bytes;
  }
  return end;
}

/**
 * Keeps what is cut off, until the next time: nothing tells a write that was never confirmed from one that the disk has
 * changed since.
 */
async function keepTorn(files: Files, dir: string, bytes: Uint8Array): Promise<void> {
  const end = bytes.findLastIndex((byte) => byte !== 0) + 1;
  try {
    // A copy: the memory of a segment is used again while this waits.
    await files.writeFileAtomic(`${dir}/torn`, bytes.slice(0, end));
  } catch {
    // Want of room must not keep a server from starting.
  }
}

/**
 * After a failed fsync the kernel keeps the pages readable but marks them clean, so a later fsync succeeds without storing them.
 * Writing the same bytes again makes them dirty, and cannot harm those that were stored.
 */
function rewrite(files: Files, path: string, bytes: Uint8Array, offset: number): void {
  if (bytes.length === 0) return;
  const file = files.open(path, "write");
  try {
    file.write(bytes, offset);
  } catch (error) {
    // A copy-on-write file system needs space for this, and a server has to start on a full disk.
    if (!isNoSpace(error)) throw error;
  } finally {
    file.close();
  }
}

async function repairTail(files: Files, path: string, end: number): Promise<void> {
  if (end === 0) {
    files.remove(path);
    await files.syncDir(parentOf(path));
    return;
  }
  const file = files.open(path, "write");
  try {
    file.truncate(end);
    // Also without a cut: what a crashed process wrote may be in the page cache only, and a log
    // that continues it must not become durable before it.
    await file.sync();
  } finally {
    file.close();
  }
  await files.syncDir(parentOf(path));
}

/** A segment that is being written. */
export interface OpenSegment {
  readonly file: FileHandle;
  readonly path: string;
  readonly index: number;
  /** Add to an offset to get its position. */
  readonly base: number;
  /** Bytes written. */
  size: number;
}

/** Creates a segment and writes its head, without syncing anything. @throws {FilesError} */
export function createSegment(files: Files, dir: string, head: SegmentHead): OpenSegment {
  const path = segmentPath(dir, head.index);
  const file = files.open(path, "createNew");
  try {
    const bytes = encodeSegmentHead(head);
    file.write(bytes, 0);
    return {
      file,
      path,
      index: head.index,
      base: head.startPosition - bytes.length,
      size: bytes.length,
    };
  } catch (error) {
    file.close();
    // Half a head must not stand between two segments: the next attempt takes the same index.
    files.remove(path);
    throw error;
  }
}

/** Removes a segment for good. */
export async function removeSegment(files: Files, path: string): Promise<void> {
  await files.discard(path);
  await files.syncDir(parentOf(path));
}
