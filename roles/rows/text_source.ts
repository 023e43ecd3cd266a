// A text of any size as lines: in the encoding and with the line ends that it was saved with. Invariant: what is held
// in memory is bounded, whatever the file is. Lines are cut where their bytes end them and decoded one by one, so that
// a bad one costs no other.

import { concatBytes, utf8 } from "../../src/base/bytes.ts";
import { refuseBinaryFormat } from "./binary_formats.ts";
import { opener } from "./compressed_text.ts";
import { savedAs } from "../process/saved_text.ts";

/** How much of a text is looked at before it is read. */
const HEAD_BYTES = 64 * 1024;
/** More than the largest row needs in JSON: a Redis value of 16 MiB and its name, with every byte as \u0000. */
export const LINE_BYTES_MAX = 128 * 1024 * 1024;
/** A CSV field that spans lines is text without such escapes. */
export const OPEN_FIELD_MAX = 17 * 1024 * 1024;
const [LINE_FEED, CARRIAGE_RETURN, QUOTE] = [10, 13, 34];

/** A text whose lines are yet to be read. Line ends, quotes and separators are bytes of ASCII in its encoding. */
export interface TextSource {
  /** A label of TextDecoder; never one of UTF-16. */
  readonly encoding: string;
  /** What the text begins with. */
  readonly head: Uint8Array;
  /** The head is all there is. */
  readonly isWhole: boolean;
  /** All of it, without a mark. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** A line without what ends it; a \r before the \n stays. */
export interface TextLine {
  readonly text: string;
  /** Why the text is not what the file says; "" = it is. */
  readonly problem: string;
}

/**
 * Begins to read a text.
 *
 * @param encoding What it is said to be in; a mark at its beginning goes before. `undefined`: UTF-8, or UTF-16 if it
 * looks so.
 * @throws {Error} If there is no such encoding, or it is no text
 */
export async function openText(
  source: AsyncIterable<Uint8Array>,
  encoding?: string,
): Promise<TextSource> {
  const said = encoding === undefined ? undefined : new TextDecoder(encoding).encoding;
  const iterator = source[Symbol.asyncIterator]();
  const first: Uint8Array[] = [];
  let isWhole = false;
  for (let size = 0; size < HEAD_BYTES && !isWhole;) {
    const { done, value } = await iterator.next();
    isWhole = done === true;
    if (value !== undefined && !isWhole) first.push(value);
    size += value?.length ?? 0;
  }
  const begin = joined(first);
  const open = opener(begin);
  if (open !== undefined) return await openText(open(following(begin, iterator)), encoding);
  refuseBinaryFormat(begin);
  const seen = savedAs(begin);
  const saved = seen.markBytes > 0 ? seen.encoding : said ?? seen.encoding;
  const text = begin.subarray(seen.markBytes);
  const chunks = following(text, iterator);
  if (!saved.startsWith("utf-16")) {
    return { encoding: saved, head: text.subarray(0, HEAD_BYTES), isWhole, chunks };
  }
  const head = utf8(new TextDecoder(saved).decode(text.subarray(0, HEAD_BYTES)));
  return { encoding: "utf-8", head, isWhole, chunks: narrowed(chunks, saved) };
}

async function* following(
  begin: Uint8Array,
  rest: AsyncIterator<Uint8Array>,
): AsyncGenerator<Uint8Array, void> {
  try {
    yield begin;
    for (let next = await rest.next(); next.done !== true; next = await rest.next()) {
      yield next.value;
    }
  } finally {
    await rest.return?.();
  }
}

/** UTF-16 as UTF-8. */
async function* narrowed(
  chunks: AsyncIterable<Uint8Array>,
  encoding: string,
): AsyncGenerator<Uint8Array, void> {
  const decoder = new TextDecoder(encoding, { fatal: true });
  const decode = (chunk?: Uint8Array) => {
    try {
      return utf8(decoder.decode(chunk, { stream: chunk !== undefined }));
    } catch {
      throw new Error("The text is not UTF-16, or ends in the middle of a character");
    }
  };
  for await (const chunk of chunks) yield decode(chunk);
  yield decode();
}

/** The byte that ends a line: \n, or \r if nothing else does, as on old Macs. In quotes neither ends one. */
export function lineEndOf({ head, isWhole }: TextSource): number {
  let [isQuoted, hasReturn] = [false, false];
  for (const [at, byte] of head.entries()) {
    if (byte === QUOTE) isQuoted = !isQuoted;
    if (isQuoted) continue;
    if (byte === LINE_FEED) return LINE_FEED;
    // A \n may follow the last one.
    if (byte === CARRIAGE_RETURN && (isWhole || at + 1 < head.length)) hasReturn = true;
  }
  return hasReturn ? CARRIAGE_RETURN : LINE_FEED;
}

/** Lines of a text, as many at a time as a chunk brings: one by one they took 2.5 times as long. */
export async function* linesOf(source: TextSource): AsyncGenerator<readonly TextLine[], void> {
  const lineEnd = lineEndOf(source);
  const decoder = new LineDecoder(source.encoding, lineEnd);
  let held: Uint8Array[] = [];
  let size = 0;
  const hold = (part: Uint8Array) => {
    size += part.length;
    if (size > LINE_BYTES_MAX) held = [];
    else held.push(part);
  };
  const take = () => {
    const line = size > LINE_BYTES_MAX ? TOO_LONG : decoder.line(joined(held));
    [held, size] = [[], 0];
    return line;
  };
  for await (const chunk of source.chunks) {
    const first = chunk.indexOf(lineEnd);
    if (first < 0) {
      if (chunk.length > 0) hold(chunk);
      continue;
    }
    hold(chunk.subarray(0, first));
    const line = take();
    const last = chunk.lastIndexOf(lineEnd);
    yield last > first ? [line, ...decoder.lines(chunk.subarray(first + 1, last))] : [line];
    if (last + 1 < chunk.length) hold(chunk.subarray(last + 1));
  }
  if (size > 0) yield [take()];
}

/** Stands for a line that cannot be held. */
const TOO_LONG: TextLine = {
  text: "",
  problem: `The line is longer than ${LINE_BYTES_MAX >> 20} MiB, which exceeds any row`,
};

class LineDecoder {
  readonly #encoding: string;
  readonly #lineEnd: number;
  readonly #strict: TextDecoder;
  readonly #lenient: TextDecoder;

  constructor(encoding: string, lineEnd: number) {
    this.#encoding = encoding;
    this.#lineEnd = lineEnd;
    this.#strict = new TextDecoder(encoding, { fatal: true, ignoreBOM: true });
    this.#lenient = new TextDecoder(encoding, { ignoreBOM: true });
  }

  /** Bytes between two line ends, with any number of them inside. */
  lines(bytes: Uint8Array): TextLine[] {
    if (bytes.length <= LINE_BYTES_MAX) {
      try {
        const texts = this.#strict.decode(bytes).split(String.fromCharCode(this.#lineEnd));
        return texts.map((text) => ({ text, problem: "" }));
      } catch {
        // Line by line, so that a bad one costs no other.
      }
    }
    const lines: TextLine[] = [];
    for (let from = 0; from <= bytes.length;) {
      const found = bytes.indexOf(this.#lineEnd, from);
      const end = found < 0 ? bytes.length : found;
      lines.push(this.line(bytes.subarray(from, end)));
      from = end + 1;
    }
    return lines;
  }

  line(bytes: Uint8Array): TextLine {
    if (bytes.length > LINE_BYTES_MAX) return TOO_LONG;
    try {
      return { text: this.#strict.decode(bytes), problem: "" };
    } catch {
      // It still tells where its record ends.
      return { text: this.#lenient.decode(bytes), problem: notText(this.#encoding, bytes) };
    }
  }
}

/** What to do about a line that is not in its encoding: the user can tell by its words what is right. */
function notText(encoding: string, bytes: Uint8Array): string {
  if (encoding !== "utf-8") return `The line is not valid ${encoding}`;
  const text = new TextDecoder("windows-1252").decode(bytes);
  const at = text.search(/[^\0-\x7f]/);
  const part = text.slice(Math.max(0, at - 20), at + 20).trim();
  return "The line is not UTF-8. In windows-1252, which spreadsheets use in western Europe, it " +
    `reads ${JSON.stringify(part)}: if that is right, add --encoding windows-1252; otherwise ` +
    "specify another encoding";
}

function joined(parts: readonly Uint8Array[]): Uint8Array {
  return parts.length === 1 ? parts[0]! : concatBytes(parts);
}
