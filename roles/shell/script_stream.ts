// Cuts a script that arrives through a pipe into batches of complete commands, so that each runs as soon as its line ends.

import { savedAs } from "../process/saved_text.ts";
import { isUnfinished, SyntaxProblem } from "./words.ts";

/** Four times the largest write, in which every byte is escaped. */
const PENDING_CHARACTERS_MAX = 16 * 1024 * 1024;
/** As many bytes as it takes to recognize the encoding. */
const HEAD_BYTES = 4;

/** Yields whole lines that end outside quotes and JSON. @throws {SyntaxProblem} If the input is not text */
export async function* commandBatches(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  let pending = "";
  for await (const text of decoded(chunks)) {
    pending += text;
    if (pending.length > PENDING_CHARACTERS_MAX) {
      throw new SyntaxProblem("A command is longer than 16 MiB; is a closing quote missing?");
    }
    if (!/[\r\n]/.test(text)) continue;
    const end = Math.max(pending.lastIndexOf("\n"), pending.lastIndexOf("\r")) + 1;
    const lines = pending.slice(0, end);
    if (isUnfinished(lines)) continue;
    pending = pending.slice(end);
    yield lines;
  }
  if (pending !== "") yield pending;
}

async function* decoded(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  let head = new Uint8Array(0);
  let decoder: TextDecoder | undefined;
  const decode = (bytes: Uint8Array, stream: boolean): string => {
    try {
      decoder ??= new TextDecoder(savedAs(bytes).encoding, { fatal: true });
      return decoder.decode(bytes, { stream });
    } catch {
      throw new SyntaxProblem("The script is not UTF-8; write bytes as \\xHH");
    }
  };
  for await (const chunk of chunks) {
    const bytes = head.length === 0 ? chunk : new Uint8Array([...head, ...chunk]);
    const isTooShort = decoder === undefined && bytes.length < HEAD_BYTES && bytes.at(-1) !== 10;
    head = isTooShort ? bytes.slice() : new Uint8Array(0);
    if (!isTooShort) yield decode(bytes, true);
  }
  yield decode(head, false);
}
