// Cuts a script that arrives through a pipe into batches of complete commands, so that each runs as soon as its line ends.
// Invariant: exactly the commands before the first error are released, however the pipe divides the input into chunks.

import { fileProblem } from "../process/file_problem.ts";
import { decoderFor, HAS_NUL } from "../process/saved_text.ts";
import { atLine, completePart, countLineEnds, SyntaxProblem } from "./words.ts";

/** Four times the largest write, in which every byte is escaped. */
const PENDING_CHARACTERS_MAX = 16 * 1024 * 1024;
/** As many bytes as it takes to read a byte-order mark. */
const HEAD_BYTES = 3;

/** The text of a chunk. If it is not valid, this is the text before the invalid line, and nothing follows. */
interface Decoded {
  readonly text: string;
  /** "" = none. */
  readonly problem: string;
}

/** The input that has not been released yet. */
class PendingText {
  text = "";
  #line = 1;
  /** The released text ended with a CR, so an LF at the start belongs to the same line end. */
  #followsCr = false;

  /** Yields the complete commands in the first `end` characters. @throws {SyntaxProblem} After them, if an error follows */
  *release(end: number, isLast: boolean): Generator<string> {
    const { length, error } = completePart(this.text.slice(0, end), isLast);
    const commands = this.text.slice(0, length);
    if (commands !== "") yield commands;
    if (error !== undefined) throw atLine(this.lineAt(error.offset), error.message);
    if (commands === "") return;
    this.#line = this.lineAt(length);
    this.#followsCr = commands.endsWith("\r");
    this.text = this.text.slice(length);
  }

  lineAt(offset: number): number {
    const start = this.#followsCr && this.text.startsWith("\n") ? 1 : 0;
    return this.#line + countLineEnds(this.text.slice(start, offset));
  }
}

/** Yields the commands of a script. @throws {SyntaxProblem} At a syntax error, or if the input is unreadable or not text */
export async function* commandBatches(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const pending = new PendingText();
  for await (const { text, problem } of decoded(chunks)) {
    pending.text += text;
    if (/[\r\n]/.test(text)) {
      const rest = text.length - 1 - Math.max(text.lastIndexOf("\n"), text.lastIndexOf("\r"));
      yield* pending.release(pending.text.length - rest, false);
    }
    const { length } = pending.text;
    if (problem !== "") {
      const remedy = "save it as UTF-8, and write other bytes as \\xHH";
      throw atLine(pending.lineAt(length), `The script ${problem}: ${remedy}`);
    }
    if (length > PENDING_CHARACTERS_MAX) {
      throw atLine(
        pending.lineAt(0),
        "A command is longer than 16 MiB; is a closing quote missing?",
      );
    }
  }
  yield* pending.release(pending.text.length, true);
}

async function* decoded(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Decoded> {
  let head = new Uint8Array(0);
  let decoder: TextDecoder | undefined;
  const decode = (bytes: Uint8Array, isLast: boolean): Decoded => {
    decoder ??= decoderFor(bytes);
    let text = "";
    try {
      for (const line of linesOf(bytes)) {
        const part = decoder.decode(line, { stream: true });
        if (part.includes("\0")) return { text, problem: HAS_NUL };
        text += part;
      }
      return { text: isLast ? text + decoder.decode() : text, problem: "" };
    } catch {
      return { text, problem: "is not UTF-8" };
    }
  };
  try {
    for await (const chunk of chunks) {
      const bytes = head.length === 0 ? chunk : new Uint8Array([...head, ...chunk]);
      const isTooShort = decoder === undefined && bytes.length < HEAD_BYTES && bytes.at(-1) !== 10;
      head = isTooShort ? bytes.slice() : new Uint8Array(0);
      if (!isTooShort) yield decode(bytes, false);
    }
  } catch (error) {
    throw new SyntaxProblem(fileProblem("read", "the script from standard input", error).message);
  }
  yield decode(head, true);
}

/** Splits after each CR or LF byte, and after the zero byte that completes it in UTF-16, which may start the chunk. */
function* linesOf(bytes: Uint8Array): Generator<Uint8Array> {
  let start = 0;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at];
    if (byte === 10 || byte === 13 || (byte === 0 && at === start)) {
      yield bytes.subarray(start, start = at + 1);
    }
  }
  yield bytes.subarray(start);
}
