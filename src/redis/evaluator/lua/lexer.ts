// The words of a Lua script, with the lines on which they stand.

import { LuaError, numeralOf } from "./values.ts";

export interface Token {
  /** "name", "string", "number", "end of file", or the word or sign itself. */
  readonly kind: string;
  /** Of a name or a string. */
  readonly text: string;
  readonly number: number;
  readonly line: number;
}

const KEYWORDS = new Set(
  ("and break do else elseif end false for function if in local nil not or repeat return then " +
    "true until while").split(" "),
);
const SIGN = /\.{1,3}|[=~<>]=|[-+*/%^#<>=(){}[\];:,]/y;
const WORD = /[A-Za-z_]\w*/y;
const NUMBER = /0[xX][0-9a-fA-F]+|(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?/y;
const BLANK = /[ \t-\r]+/y;
const LONG_OPEN = /\[(=*)\[/y;
const ESCAPES: Readonly<Record<string, string>> = {
  a: "\x07",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
  v: "\v",
};

/** A mistake in the text of a script. */
export function syntaxError(line: number, text: string): LuaError {
  return new LuaError(`user_script:${line}: ${text}`);
}

class Lexer {
  readonly #text: string;
  #at = 0;
  #line = 1;

  constructor(text: string) {
    this.#text = text;
  }

  #match(pattern: RegExp): RegExpExecArray | null {
    pattern.lastIndex = this.#at;
    const match = pattern.exec(this.#text);
    if (match !== null) this.#at += match[0].length;
    return match;
  }

  #countLines(from: number): void {
    for (let i = from; i < this.#at; i++) if (this.#text[i] === "\n") this.#line++;
  }

  #skip(): void {
    for (;;) {
      const from = this.#at;
      if (this.#match(BLANK) === null) {
        if (!this.#text.startsWith("--", this.#at)) return;
        this.#at += 2;
        if (this.#longText() !== undefined) continue;
        const end = this.#text.indexOf("\n", this.#at);
        this.#at = end < 0 ? this.#text.length : end;
      }
      this.#countLines(from);
    }
  }

  next(): Token {
    this.#skip();
    const line = this.#line;
    const token = (kind: string, text = "", number = 0) => ({ kind, text, number, line });
    const first = this.#text[this.#at];
    if (first === undefined) return token("end of file");
    const word = this.#match(WORD)?.[0];
    if (word !== undefined) return KEYWORDS.has(word) ? token(word) : token("name", word);
    const number = this.#match(NUMBER)?.[0];
    if (number !== undefined) {
      if (this.#match(WORD) !== null) throw syntaxError(line, `malformed number near '${number}'`);
      return token("number", number, numeralOf(number));
    }
    if (first === '"' || first === "'") return token("string", this.#quoted(first));
    const long = this.#longText();
    if (long !== undefined) return token("string", long);
    const sign = this.#match(SIGN)?.[0];
    if (sign === undefined) throw syntaxError(line, `unexpected symbol near '${first}'`);
    return token(sign);
  }

  /** Between [[ and ]]; `undefined` if there is none. */
  #longText(): string | undefined {
    const open = this.#match(LONG_OPEN);
    if (open === null) return undefined;
    const from = this.#at;
    const close = `]${open[1]}]`;
    const end = this.#text.indexOf(close, from);
    if (end < 0) throw syntaxError(this.#line, "unfinished long string near '<eof>'");
    this.#at = end + close.length;
    this.#countLines(from);
    // A first line that is empty does not count.
    return this.#text.slice(from, end).replace(/^(\r\n|\n\r?|\r)/, "");
  }

  #quoted(quote: string): string {
    let text = "";
    for (let at = ++this.#at;; at++) {
      const char = this.#text[at];
      if (char === undefined || char === "\n") {
        throw syntaxError(this.#line, `unfinished string near '${quote}${text}'`);
      }
      if (char === quote) {
        this.#at = at + 1;
        return text;
      }
      if (char !== "\\") {
        text += char;
        continue;
      }
      const escaped = this.#text[++at] ?? "";
      const digits = /^\d{1,3}/.exec(this.#text.slice(at, at + 3))?.[0];
      if (escaped === "\n") this.#line++;
      if (digits === undefined) text += ESCAPES[escaped] ?? escaped;
      else {
        if (Number(digits) > 255) throw syntaxError(this.#line, "escape sequence too large");
        text += String.fromCharCode(Number(digits));
        at += digits.length - 1;
      }
    }
  }
}

/** All words of a script, the end of it as the last one. @throws {LuaError} */
export function tokensOf(text: string): Token[] {
  const lexer = new Lexer(text);
  const tokens: Token[] = [];
  do tokens.push(lexer.next()); while (tokens.at(-1)!.kind !== "end of file");
  return tokens;
}
