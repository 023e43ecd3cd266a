// The words of a typed line, with the quotes and escapes that Redis knows.

const QUOTE = 0x22;
const APOSTROPHE = 0x27;
const BACKSLASH = 0x5c;

/** What stands for a byte behind a backslash within double quotes; all others stand for themselves. */
const ESCAPES: Readonly<Record<string, number>> = { n: 0x0a, r: 0x0d, t: 0x09, b: 0x08, a: 0x07 };

function isSpace(byte: number | undefined): boolean {
  return byte === undefined || byte === 0x20 || byte === 0 || (byte >= 0x09 && byte <= 0x0d);
}

function hexAt(line: Uint8Array, at: number): number | undefined {
  if (line[at] !== 0x78) return undefined;
  const text = String.fromCharCode(line[at + 1] ?? 0, line[at + 2] ?? 0);
  return /^[0-9a-fA-F]{2}$/.test(text) ? parseInt(text, 16) : undefined;
}

/** Splits a line. @returns `undefined` if a quote does not end, or something stands right behind its end. */
export function splitLine(line: Uint8Array): Uint8Array[] | undefined {
  const words: Uint8Array[] = [];
  let at = 0;
  for (;;) {
    while (at < line.length && isSpace(line[at])) at++;
    if (at === line.length) return words;
    const word: number[] = [];
    while (!isSpace(line[at])) {
      const byte = line[at]!;
      if (byte !== QUOTE && byte !== APOSTROPHE) {
        word.push(byte);
        at++;
        continue;
      }
      at = readQuoted(line, at + 1, byte, word);
      if (at < 0 || !isSpace(line[at])) return undefined;
    }
    words.push(Uint8Array.from(word));
  }
}

/** Adds what stands until the next `quote` to `word`. @returns The place behind it; -1 = there is none. */
function readQuoted(line: Uint8Array, from: number, quote: number, word: number[]): number {
  for (let at = from; at < line.length; at++) {
    const byte = line[at]!;
    if (byte === quote) return at + 1;
    if (byte !== BACKSLASH || at + 1 === line.length) {
      word.push(byte);
      continue;
    }
    if (quote === APOSTROPHE) {
      if (line[at + 1] === APOSTROPHE) at++;
      word.push(line[at]!);
      continue;
    }
    at++;
    const hex = hexAt(line, at);
    word.push(hex ?? ESCAPES[String.fromCharCode(line[at]!)] ?? line[at]!);
    if (hex !== undefined) at += 2;
  }
  return -1;
}
