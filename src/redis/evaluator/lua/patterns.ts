// Patterns of Lua's string library: what find, match, gmatch and gsub look for. Each step is paid for, as some patterns try
// very many ways.

import type { LuaValue, Run } from "./values.ts";

const CAPTURES_MAX = 32;
/** Characters of a set that a step looks at. */
const CHARS_PER_STEP = 16;
const LEVELS_MAX = 200;
/** A capture that is a place, or is not closed yet. */
const PLACE = -2;
const OPEN = -1;

const CLASSES: Readonly<Record<string, RegExp>> = {
  a: /[A-Za-z]/,
  // deno-lint-ignore no-control-regex
  c: /[\0-\x1f\x7f]/,
  d: /\d/,
  l: /[a-z]/,
  p: /[!-/:-@[-`{-~]/,
  s: /[ \t-\r]/,
  u: /[A-Z]/,
  w: /[A-Za-z0-9]/,
  x: /[0-9A-Fa-f]/,
  z: /\0/,
};

function isOf(char: string, letter: string): boolean {
  const found = CLASSES[letter.toLowerCase()];
  if (found === undefined) return char === letter;
  return found.test(char) === (letter >= "a");
}

/** One try to find a pattern in a text. */
export class Match {
  readonly #run: Run;
  readonly #text: string;
  readonly #pattern: string;
  readonly #captures: { from: number; length: number }[] = [];
  #level = 0;

  constructor(run: Run, text: string, pattern: string) {
    this.#run = run;
    this.#text = text;
    this.#pattern = pattern;
  }

  /** @returns Where the match ends that begins at `from`; -1 = there is none. */
  at(from: number, patternAt: number): number {
    this.#captures.length = 0;
    this.#level = 0;
    return this.#match(from, patternAt);
  }

  /** What was found: captures, or all of it if there are none and `isWhole`. */
  captures(from: number, end: number, isWhole: boolean): LuaValue[] {
    if (this.#captures.length === 0 && isWhole) return [this.#text.slice(from, end)];
    return this.#captures.map((_, i) => this.#capture(i));
  }

  #capture(index: number): LuaValue {
    const { from, length } = this.#captures[index]!;
    if (length === OPEN) this.#run.fail("unfinished capture");
    return length === PLACE ? from + 1 : this.#text.slice(from, from + length);
  }

  #match(at: number, patternAt: number): number {
    if (++this.#level > LEVELS_MAX) this.#run.fail("pattern too complex");
    const end = this.#next(at, patternAt);
    this.#level--;
    return end;
  }

  #next(at: number, p: number): number {
    const pattern = this.#pattern;
    for (;;) {
      this.#run.pay(1);
      if (p === pattern.length) return at;
      const char = pattern[p]!;
      if (char === "(") return this.#open(at, p);
      if (char === ")") return this.#close(at, p);
      if (char === "$" && p + 1 === pattern.length) return at === this.#text.length ? at : -1;
      if (char === "%" && pattern[p + 1] === "b") {
        at = this.#balance(at, p + 2);
        if (at < 0) return -1;
        p += 4;
        continue;
      }
      if (char === "%" && pattern[p + 1] === "f") {
        const end = this.#itemEnd(p + 2);
        const before = at === 0 ? "\0" : this.#text[at - 1]!;
        const after = this.#text[at] ?? "\0";
        if (this.#isIn(before, p + 2, end) || !this.#isIn(after, p + 2, end)) return -1;
        p = end;
        continue;
      }
      if (char === "%" && /\d/.test(pattern[p + 1] ?? "")) {
        const length = this.#repeated(at, Number(pattern[p + 1]) - 1);
        if (length < 0) return -1;
        at += length;
        p += 2;
        continue;
      }
      const end = this.#itemEnd(p);
      const sign = pattern[end];
      if (sign === "?") {
        const found = this.#fits(at, p, end) ? this.#match(at + 1, end + 1) : -1;
        if (found >= 0) return found;
        p = end + 1;
        continue;
      }
      if (sign === "*") return this.#most(at, p, end);
      if (sign === "+") return this.#fits(at, p, end) ? this.#most(at + 1, p, end) : -1;
      if (sign === "-") return this.#least(at, p, end);
      if (!this.#fits(at, p, end)) return -1;
      at++;
      p = end;
    }
  }

  #open(at: number, p: number): number {
    if (this.#captures.length >= CAPTURES_MAX) this.#run.fail("too many captures");
    const isPlace = this.#pattern[p + 1] === ")";
    this.#captures.push({ from: at, length: isPlace ? PLACE : OPEN });
    const end = this.#match(at, p + (isPlace ? 2 : 1));
    if (end < 0) this.#captures.pop();
    return end;
  }

  #close(at: number, p: number): number {
    const capture = this.#captures.findLast(({ length }) => length === OPEN);
    if (capture === undefined) this.#run.fail("invalid pattern capture");
    capture.length = at - capture.from;
    const end = this.#match(at, p + 1);
    if (end < 0) capture.length = OPEN;
    return end;
  }

  #balance(at: number, p: number): number {
    const [open, close] = [this.#pattern[p], this.#pattern[p + 1]];
    if (close === undefined) this.#run.fail("unbalanced pattern");
    if (this.#text[at] !== open) return -1;
    let depth = 1;
    for (let i = at + 1; i < this.#text.length; i++) {
      this.#run.pay(1);
      if (this.#text[i] === close) {
        if (--depth === 0) return i + 1;
      } else if (this.#text[i] === open) depth++;
    }
    return -1;
  }

  /** Length of an earlier capture that stands here again; -1 = it does not. */
  #repeated(at: number, index: number): number {
    const capture = this.#captures[index];
    if (capture === undefined || capture.length < 0) this.#run.fail("invalid capture index");
    const { from, length } = capture;
    this.#run.payForJoined(length);
    return this.#text.startsWith(this.#text.slice(from, from + length), at) ? length : -1;
  }

  #most(at: number, p: number, end: number): number {
    let count = 0;
    while (this.#fits(at + count, p, end)) {
      this.#run.pay(1);
      count++;
    }
    for (; count >= 0; count--) {
      const found = this.#match(at + count, end + 1);
      if (found >= 0) return found;
    }
    return -1;
  }

  #least(at: number, p: number, end: number): number {
    for (;; at++) {
      const found = this.#match(at, end + 1);
      if (found >= 0) return found;
      if (!this.#fits(at, p, end)) return -1;
    }
  }

  /** Where a single item of the pattern ends. */
  #itemEnd(p: number): number {
    const pattern = this.#pattern;
    const char = pattern[p++];
    if (char === "%") {
      if (p >= pattern.length) this.#run.fail("malformed pattern (ends with '%')");
      return p + 1;
    }
    if (char !== "[") return p;
    if (pattern[p] === "^") p++;
    // A bracket in the first place is one of the characters.
    do {
      if (p >= pattern.length) this.#run.fail("malformed pattern (missing ']')");
      if (pattern[p++] === "%") p++;
    } while (pattern[p] !== "]");
    return p + 1;
  }

  #fits(at: number, p: number, end: number): boolean {
    return at < this.#text.length && this.#isIn(this.#text[at]!, p, end);
  }

  #isIn(char: string, p: number, end: number): boolean {
    const pattern = this.#pattern;
    if (pattern[p] === ".") return true;
    if (pattern[p] === "%") return isOf(char, pattern[p + 1]!);
    if (pattern[p] !== "[") return pattern[p] === char;
    this.#run.pay((end - p) / CHARS_PER_STEP);
    const isOther = pattern[p + 1] === "^";
    for (let i = p + (isOther ? 2 : 1); i < end - 1; i++) {
      if (pattern[i] === "%") {
        if (isOf(char, pattern[++i]!)) return !isOther;
      } else if (pattern[i + 1] === "-" && i + 2 < end - 1) {
        if (pattern[i]! <= char && char <= pattern[i + 2]!) return !isOther;
        i += 2;
      } else if (pattern[i] === char) return !isOther;
    }
    return isOther;
  }
}
