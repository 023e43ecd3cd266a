// An input file as a stream of text. Invariant: memory is bounded, whatever the file is, and invalid bytes end the reading.

import { concatBytes } from "../../src/base/bytes.ts";
import { refuseBinaryFormat } from "./binary_formats.ts";
import { opener } from "./compressed_text.ts";
import { decoderFor, HAS_NUL } from "../process/saved_text.ts";

/** How much of a text is looked at before it is read. */
const HEAD_BYTES = 64 * 1024;
/** More than the largest row needs in JSON: a Redis value of 16 MiB and its name, with every byte as \u0000. */
export const LINE_LENGTH_MAX = 128 * 1024 * 1024;
export const TOO_LONG = `The line is longer than ${
  LINE_LENGTH_MAX >> 20
} MiB, which exceeds any row`;

/** A text whose lines are yet to be read. */
export interface TextSource {
  /** What the text begins with. */
  readonly head: string;
  /** The head is all there is. */
  readonly isWhole: boolean;
  /** All of it, without a byte-order mark. */
  readonly chunks: AsyncIterable<string>;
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
 * @param encoding Applies if there is no byte-order mark; `undefined` = UTF-8.
 * @throws {Error} If there is no such encoding, or it is no text
 */
export async function openText(
  source: AsyncIterable<Uint8Array>,
  encoding?: string,
): Promise<TextSource> {
  const iterator = source[Symbol.asyncIterator]();
  const first: Uint8Array[] = [];
  let isWhole = false;
  for (let size = 0; size < HEAD_BYTES && !isWhole;) {
    const { done, value } = await iterator.next();
    isWhole = done === true;
    if (value !== undefined && !isWhole) first.push(value);
    size += value?.length ?? 0;
  }
  const begin = concatBytes(first);
  const open = opener(begin);
  if (open !== undefined) return await openText(open(following(begin, iterator)), encoding);
  refuseBinaryFormat(begin);
  const texts = decoded(following(begin, iterator), decoderFor(begin, encoding));
  const text = (await texts.next()).value!;
  if (encoding === undefined && /^[^\n]*\0/.test(text)) {
    throw new Error(`The first line ${HAS_NUL}: specify --encoding, such as utf-16le`);
  }
  return { head: text.slice(0, HEAD_BYTES), isWhole, chunks: following(text, texts) };
}

async function* following<T>(begin: T, rest: AsyncIterator<T>): AsyncGenerator<T, void> {
  try {
    yield begin;
    for (let next = await rest.next(); next.done !== true; next = await rest.next()) {
      yield next.value;
    }
  } finally {
    await rest.return?.();
  }
}

async function* decoded(
  chunks: AsyncIterable<Uint8Array>,
  decoder: TextDecoder,
): AsyncGenerator<string, void> {
  const decode = (chunk?: Uint8Array): string => {
    try {
      return decoder.decode(chunk, { stream: chunk !== undefined });
    } catch {
      throw new Error(
        `The input is not valid ${decoder.encoding.toUpperCase()}: save it as UTF-8, or specify ` +
          "its encoding, such as --encoding windows-1252",
      );
    }
  };
  for await (const chunk of chunks) yield decode(chunk);
  yield decode();
}

/** Lines of a text, as many at a time as a chunk brings: one by one they took 2.5 times as long. */
export async function* linesOf(source: TextSource): AsyncGenerator<readonly TextLine[], void> {
  let held = "";
  let length = 0;
  const hold = (part: string): void => {
    length += part.length;
    held = length > LINE_LENGTH_MAX ? "" : held + part;
  };
  const take = (): TextLine => {
    const line = { text: held, problem: length > LINE_LENGTH_MAX ? TOO_LONG : "" };
    [held, length] = ["", 0];
    return line;
  };
  for await (const chunk of source.chunks) {
    const texts = chunk.split("\n");
    const rest = texts.pop()!;
    if (texts.length > 0) {
      hold(texts[0]!);
      yield texts.map((text, i) => i === 0 ? take() : { text, problem: "" });
    }
    hold(rest);
  }
  if (length > 0) yield [take()];
}
