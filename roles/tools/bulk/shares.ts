// Large files are read by several threads: rows of Parquet by their numbers, JSON Lines by where lines begin. Files that
// cannot be entered in the middle, like CSV with its quotes, are one share.

import { openSource, type SourceFile } from "./places.ts";

/** What one thread reads of a file. */
export interface Share extends SourceFile {
  readonly index: number;
  /** Shares of this file. */
  readonly count: number;
}

/** Smaller shares make nothing faster, and many more than threads neither. */
const SHARE_BYTES_MIN = 32 * 1024 * 1024;
const SHARES_PER_THREAD = 16;
const HEAD_BYTES = 64 * 1024;
const READ_BYTES = 512 * 1024;
/** Rows of a piece are in memory together, so pieces stay small where more is asked for at a time. */
const AHEAD_BYTES = 8 * 1024 * 1024;
const LINE_FEED = 10;

/**
 * Shares of all files.
 *
 * @param mayBeJson False: the user said that it is something else.
 */
export async function sharesOf(
  files: readonly SourceFile[],
  threads: number,
  mayBeJson: boolean,
  bytesMin = SHARE_BYTES_MIN,
): Promise<Share[]> {
  const total = files.reduce((sum, { size }) => sum + size, 0);
  const bytes = Math.max(bytesMin, total / threads / SHARES_PER_THREAD);
  const shares: Share[] = [];
  for (const file of files) {
    const wanted = Math.ceil(file.size / bytes);
    const count = wanted > 1 && await canEnter(file, mayBeJson) ? wanted : 1;
    for (let index = 0; index < count; index++) shares.push({ ...file, index, count });
  }
  return shares;
}

/** Whether a file can be read from the middle on. */
async function canEnter(source: SourceFile, mayBeJson: boolean): Promise<boolean> {
  using file = openSource(source);
  const text = new TextDecoder().decode(await file.read(0, HEAD_BYTES));
  if (text.startsWith("PAR1")) return true;
  const end = text.indexOf("\n");
  if (!mayBeJson || end < 0 || !text.startsWith("{")) return false;
  try {
    JSON.parse(text.slice(0, end));
    return true;
  } catch {
    return false;
  }
}

/** The lines that begin in a share, as bytes; all of the file if it has one. */
export async function* linesIn(share: Share): AsyncGenerator<Uint8Array, void> {
  const { size, index, count } = share;
  const [from, to] = [index, index + 1].map((i) => Math.floor(size * i / count)) as [
    number,
    number,
  ];
  using file = openSource(share, AHEAD_BYTES);
  // The line that begins at `from` ends the one before just there.
  let position = Math.max(0, from - 1);
  let hasBegun = from === 0;
  for (;;) {
    const piece = file.read(position, READ_BYTES);
    const chunk = piece instanceof Promise ? await piece : piece;
    if (chunk.length === 0) return;
    const start = hasBegun ? 0 : chunk.indexOf(LINE_FEED) + 1;
    const isLast = index === count - 1;
    const end = isLast ? -1 : chunk.indexOf(LINE_FEED, Math.max(0, to - 1 - position));
    const isOver = !isLast && end >= 0 && position + end >= to - 1;
    hasBegun ||= start > 0;
    if (hasBegun) yield chunk.subarray(start, isOver ? end + 1 : chunk.length);
    if (isOver) return;
    position += chunk.length;
  }
}

/** Lines of a file in front of those of a share. */
export async function linesBefore(share: Share): Promise<number> {
  const from = Math.floor(share.size * share.index / share.count);
  if (from === 0) return 0;
  using file = openSource(share);
  let lines = 1;
  for (let position = 0; position < from - 1;) {
    const chunk = await file.read(position, Math.min(READ_BYTES, from - 1 - position));
    if (chunk.length === 0) break;
    for (let at = chunk.indexOf(LINE_FEED); at >= 0; at = chunk.indexOf(LINE_FEED, at + 1)) lines++;
    position += chunk.length;
  }
  return lines;
}
