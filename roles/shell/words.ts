// The language of the shell: words, quotes and escapes, in both directions. Words are byte strings, because
// keys and values are. Invariant: what `quote` prints, `parseLine` reads back as the same bytes.
// Grammar: words are separated by blanks, commands by ";"; '...' and "..." keep blanks; escapes as in C
// (\n \t \r \0 \a \b \f \v \e \\ \' \" \xHH) work everywhere but in JSON, and '...' takes only the last and \';
// a quote must not touch a letter outside it; "#" at the start of a word begins a comment.
// An object or array of JSON is one word, as it stands there: its quotes belong to the value.

import { fromUtf8, utf8 } from "../../src/base/bytes.ts";

/** The caller used a command wrongly. */
export class UsageProblem extends Error {
  override readonly name = "UsageProblem";
}

/** One word of a command. */
export interface Word {
  readonly bytes: Uint8Array;
  /** The bytes as text; invalid UTF-8 reads as U+FFFD. */
  readonly text: string;
  /** Quoted or escaped before its first "=", at least in part: never an option. --name="value" is one. */
  readonly quoted: boolean;
  /** It is the start of invalid JSON of several lines. */
  readonly isCutJson?: true;
}

/** A line that is not a list of commands. Message for people. */
export class SyntaxProblem extends Error {
  override readonly name = "SyntaxProblem";
}

const ESCAPES: Readonly<Record<string, number>> = {
  n: 10,
  t: 9,
  r: 13,
  a: 7,
  b: 8,
  f: 12,
  v: 11,
  e: 27,
  "0": 0,
  "\\": 92,
  "'": 39,
  '"': 34,
  ";": 59,
  " ": 32,
  "#": 35,
};

const EQUALS = 61;

const NAMES: Readonly<Record<number, string>> = { 10: "\\n", 9: "\\t", 13: "\\r", 92: "\\\\" };

/** The commands of a text, each a list of at least one word. @throws {SyntaxProblem} With the line, if there are several */
export function parseLine(line: string): Word[][] {
  const scanner = new LineScanner(line);
  try {
    return scanner.run();
  } catch (error) {
    if (!(error instanceof SyntaxProblem) || countLineEnds(line.trimEnd()) === 0) throw error;
    throw atLine(1 + countLineEnds(line.slice(0, scanner.errorOffset)), error.message);
  }
}

/** The number of line ends in a text; CR LF is one. */
export function countLineEnds(text: string): number {
  return text.match(/\r\n?|\n/g)?.length ?? 0;
}

/** A syntax error in a line of a script. Lines count from 1. */
export function atLine(line: number, message: string): SyntaxProblem {
  return new SyntaxProblem(`Line ${line}: ${message}`);
}

/** How much of a script can run. */
export interface CompletePart {
  /** The length of the complete commands at its start. */
  readonly length: number;
  /** The syntax error in the next command. Without one, the rest of the text needs more input. */
  readonly error?: { readonly offset: number; readonly message: string };
}

/** @param isLast No input follows, so a quote or JSON value cannot continue on a later line. */
export function completePart(text: string, isLast: boolean): CompletePart {
  const scanner = new LineScanner(text);
  let part: CompletePart = { length: text.length };
  try {
    scanner.run();
  } catch (error) {
    if (!(error instanceof SyntaxProblem)) throw error;
    const { commandOffset: length, errorOffset: offset } = scanner;
    part = { length, error: { offset, message: error.message } };
  }
  return isLast || scanner.openOffset === undefined ? part : { length: scanner.openOffset };
}

/** A statement of several lines as one, for the history. Line ends become escapes in quotes, and spaces in JSON. */
export function asOneLine(statement: string): string {
  const text = statement.replace(/\n$/, "");
  const scanner = new LineScanner(text);
  try {
    scanner.run();
  } catch (error) {
    if (!(error instanceof SyntaxProblem)) throw error;
  }
  return text.replace(
    /\n([ \t]*)/g,
    (_, indent: string, at: number) => scanner.quotedLineEnds.has(at) ? `\\x0a${indent}` : " ",
  );
}

class LineScanner {
  /** The offsets of the line feeds inside quotes. */
  readonly quotedLineEnds = new Set<number>();
  /** Where the current command starts. */
  commandOffset = 0;
  /** The start of the command in whose quotes or JSON value the text has ended. */
  openOffset: number | undefined;
  /** The character that a syntax error refers to. */
  errorOffset = 0;
  readonly #line: string;
  #at = 0;
  #commands: Word[][] = [];
  #words: Word[] = [];
  #bytes: number[] = [];
  #inWord = false;
  #quoted = false;
  #isCutJson = false;
  /** Brackets that are open in this word. */
  #depth = 0;
  /** What begins in front of this place is no JSON. */
  #plainUntil = 0;

  constructor(line: string) {
    this.#line = line;
  }

  run(): Word[][] {
    let quote = "";
    let quoteOffset = 0;
    // The last character, if it was a closing quote or literal text outside quotes.
    let previous = "";
    while (this.#at < this.#line.length) {
      if (quote === "" && !this.#inWord && this.#takeJson()) continue;
      this.errorOffset = this.#at;
      const [before, char] = [previous, this.#take()];
      previous = "";
      if (char === "\\") {
        if (quote === "'" && /[^x']/.test(this.#line.charAt(this.#at))) {
          throw new SyntaxProblem(BACKSLASH_TEXT);
        }
        this.#escape();
      } else if (quote !== "") {
        if (char === "\n") this.quotedLineEnds.add(this.errorOffset);
        if (char !== quote) this.#push(char);
        else [quote, previous] = ["", char];
      } else if (char === "'" || char === '"') {
        if (this.#depth > 0) throw new SyntaxProblem(BRACKETS_TEXT);
        if (before === char || LETTER.test(before)) throw quoteInWord(char);
        [quote, quoteOffset] = [char, this.errorOffset];
        this.#beginQuoted();
      } else if (char === ";" || char === "\n" || char === "\r") {
        this.#endCommand();
      } else if (char === " " || /\s/.test(char)) {
        this.#endWord();
      } else if (char === "#" && !this.#inWord) {
        while (this.#at < this.#line.length && !/[\r\n]/.test(this.#line[this.#at]!)) this.#at++;
      } else {
        if ((before === "'" || before === '"') && LETTER.test(char)) throw quoteInWord(before);
        this.#push(previous = char);
      }
    }
    if (quote !== "") {
      this.openOffset ??= this.commandOffset;
      this.errorOffset = quoteOffset;
      throw new SyntaxProblem(
        `A closing ${quote} is missing; use \\${quote} for the character itself`,
      );
    }
    this.#endCommand();
    return this.#commands;
  }

  #take(): string {
    const char = String.fromCodePoint(this.#line.codePointAt(this.#at)!);
    this.#at += char.length;
    return char;
  }

  /** Takes an object or array of JSON, if one begins here and a word ends where it does. */
  #takeJson(): boolean {
    if (this.#at < this.#plainUntil || !/[{[]/.test(this.#line[this.#at]!)) return false;
    const { end, isClosed } = jsonExtent(this.#line, this.#at);
    const text = this.#line.slice(this.#at, end);
    if (!isClosed || !/^[\s;]?$/.test(this.#line.charAt(end)) || !isJson(text)) {
      this.#plainUntil = end;
      if (countLineEnds(text) > 0) this.#isCutJson = true;
      if (!isClosed && end === this.#line.length) this.openOffset ??= this.commandOffset;
      return false;
    }
    this.#inWord = this.#quoted = true;
    for (const byte of utf8(text)) this.#bytes.push(byte);
    this.#at = end;
    return true;
  }

  #push(char: string): void {
    if ((char === "{" || char === "[") && (!this.#inWord || this.#depth > 0)) this.#depth++;
    else if ((char === "}" || char === "]") && this.#depth > 0) this.#depth--;
    this.#inWord = true;
    const code = char.charCodeAt(0);
    if (code < 0x80) this.#bytes.push(code);
    else for (const byte of utf8(char)) this.#bytes.push(byte);
  }

  #beginQuoted(): void {
    this.#inWord = true;
    this.#quoted ||= !this.#bytes.includes(EQUALS);
  }

  #escape(): void {
    this.#beginQuoted();
    const kind = this.#at < this.#line.length ? this.#take() : "";
    if (kind === "x") {
      const hex = this.#line.slice(this.#at, this.#at + 2);
      if (!/^[0-9a-fA-F]{2}$/.test(hex)) {
        throw new SyntaxProblem("Two hexadecimal digits are expected after \\x, as in \\x0f");
      }
      this.#at += 2;
      this.#bytes.push(parseInt(hex, 16));
      return;
    }
    const byte = ESCAPES[kind];
    if (byte === undefined) {
      throw new SyntaxProblem(
        /^[\r\n]?$/.test(kind)
          ? "The line ends with a backslash"
          : `Unknown escape \\${kind}; use \\xHH for a byte, or \\\\ for a backslash`,
      );
    }
    this.#bytes.push(byte);
  }

  #endWord(): void {
    if (!this.#inWord) return;
    const bytes = Uint8Array.from(this.#bytes);
    const word: Word = { bytes, text: fromUtf8(bytes), quoted: this.#quoted };
    this.#words.push(this.#isCutJson ? { ...word, isCutJson: true } : word);
    this.#isCutJson = false;
    this.#bytes = [];
    this.#inWord = false;
    this.#quoted = false;
    this.#depth = 0;
  }

  #endCommand(): void {
    this.#endWord();
    if (this.#words.length > 0) this.#commands.push(this.#words);
    this.#words = [];
    this.commandOffset = this.#at;
  }
}

const LETTER = /[\p{L}\p{N}]/u;

/** As a quote, the apostrophe of O'Brien would be lost, and would join everything up to the next one into one word. */
function quoteInWord(quote: string): SyntaxProblem {
  return new SyntaxProblem(
    `A ${quote} inside a word is ambiguous: use \\${quote} for the character itself, or put quotes around the whole word`,
  );
}

const BACKSLASH_TEXT = "A backslash in single quotes is ambiguous: use double quotes, with \\\\ " +
  "for a backslash and \\n for a line break, and write JSON without quotes around it";

const BRACKETS_TEXT =
  "Quotes inside brackets are preserved only in valid JSON: put '...' around the whole word";

/**
 * Follows the bracket at `from` until it is closed, or up to the first character that JSON cannot have. The result never
 * depends on the text after `end`, so a script means the same however it arrives.
 */
function jsonExtent(line: string, from: number): { end: number; isClosed: boolean } {
  const tokens = /"[^"\\\r\n]*(?:\\.[^"\\\r\n]*)*"|true|false|null|[\s\d,:.+\-eE]+|[{}[\]]/y;
  let [end, depth] = [tokens.lastIndex = from, 0];
  for (let token = tokens.exec(line); token !== null; token = tokens.exec(line)) {
    end = tokens.lastIndex;
    if (token[0] === "{" || token[0] === "[") depth++;
    else if (token[0] === "}" || token[0] === "]") depth--;
    if (depth === 0) break;
  }
  return { end, isClosed: depth === 0 };
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * Bytes as text that can be printed and typed: unprintable bytes as \xHH.
 *
 * @param all Escape everything that is not printable ASCII, also letters of other languages.
 */
export function escapeBytes(bytes: Uint8Array, all: boolean): string {
  let plain = 0;
  while (plain < bytes.length && bytes[plain]! >= 32 && bytes[plain]! < 127) plain++;
  if (plain === bytes.length) return fromUtf8(bytes).replaceAll("\\", "\\\\");
  let text = "";
  for (let at = 0; at < bytes.length;) {
    const byte = bytes[at]!;
    if (byte < 0x80) {
      text += NAMES[byte] ??
        (byte < 32 || byte === 127 ? hexEscape(byte) : String.fromCharCode(byte));
      at++;
      continue;
    }
    const char = all ? undefined : characterAt(bytes, at);
    text += char ?? hexEscape(byte);
    at += char === undefined ? 1 : utf8(char).length;
  }
  return text;
}

/** {@link escapeBytes} in double quotes. */
export function quote(bytes: Uint8Array, all: boolean): string {
  return `"${escapeBytes(bytes, all).replaceAll('"', '\\"')}"`;
}

/** The printable character that starts here, if one does. */
function characterAt(bytes: Uint8Array, at: number): string | undefined {
  const lead = bytes[at]!;
  const length = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : lead >= 0xc2 ? 2 : 0;
  if (length === 0 || at + length > bytes.length) return undefined;
  const view = bytes.subarray(at, at + length);
  const char = fromUtf8(view);
  if ([...char].length !== 1 || utf8(char).length !== length || char === "\ufffd") return undefined;
  // Categories C (control, unassigned) and Z (odd blanks) cannot be told apart on a screen.
  return /[\p{C}\p{Z}]/u.test(char) ? undefined : char;
}

/** \xHH. */
export function hexEscape(byte: number): string {
  return `\\x${byte.toString(16).padStart(2, "0")}`;
}
