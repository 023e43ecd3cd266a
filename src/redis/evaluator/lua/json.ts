// The library "cjson": JSON as tables. Texts are bytes here and there, so that UTF-8 passes through as it is.

import { type Arguments, library } from "./arguments.ts";
import { DEPTH_MAX, SETTING_FUNCTIONS, settingsOf } from "./json_settings.ts";
import { general, LuaTable, LuaToken, type LuaValue, type Run, typeOf } from "./values.ts";

/** null, where nil would mean that there is nothing. */
export const NULL = new LuaToken("userdata: (nil)");

const ESCAPES: Readonly<Record<string, string>> = {
  '"': '\\"',
  "\\": "\\\\",
  "/": "\\/",
  "\b": "\\b",
  "\f": "\\f",
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
};
/** Escaping can make a string six times as long, so it is paid for in chunks. */
const CHUNK_CHARS = 64 * 1024;
/** What the longest escape sequence adds. */
const ADDED_CHARS_PER_STEP = 5;

function quoted(run: Run, text: string): string {
  let inner = "";
  for (let at = 0; at < text.length; at += CHUNK_CHARS) {
    const chunk = text.slice(at, at + CHUNK_CHARS);
    // cjson escapes two more characters than JavaScript does.
    const escaped = JSON.stringify(chunk).slice(1, -1)
      .replaceAll("/", "\\/").replaceAll("\x7f", "\\u007f");
    run.pay((escaped.length - chunk.length) / ADDED_CHARS_PER_STEP);
    inner += escaped;
  }
  return `"${inner}"`;
}

/** The last place of a table that is a list; -1 = it has other keys. */
function placesOf(run: Run, table: LuaTable): number {
  let [last, count] = [0, 0];
  for (let one = table.next(undefined, run); one; one = table.next(one[0], run)) {
    run.pay(1);
    const [key] = one;
    if (typeof key !== "number" || key < 1 || !Number.isInteger(key)) return -1;
    last = Math.max(last, key);
    count++;
  }
  const { convertsSparse, sparseRatio, sparseSafe } = settingsOf(run);
  if (sparseRatio > 0 && last > sparseSafe && last > count * sparseRatio) {
    return convertsSparse === "on"
      ? -1
      : run.fail("Cannot serialise table: excessively sparse array");
  }
  run.pay(last - count);
  return last;
}

function encodeNumber(run: Run, value: number): string {
  const { precision, invalidNumbers } = settingsOf(run);
  if (Number.isFinite(value)) return general(value, precision);
  if (invalidNumbers === "off") run.fail("Cannot serialise number: must not be NaN or Inf");
  if (invalidNumbers === "null") return "null";
  return Number.isNaN(value) ? "nan" : value > 0 ? "inf" : "-inf";
}

function encode(run: Run, value: LuaValue, depth: number): string {
  if (value === undefined || value === NULL) return "null";
  if (typeof value === "boolean") return String(value);
  if (typeof value === "number") return encodeNumber(run, value);
  if (typeof value === "string") {
    run.payFor(value.length);
    return quoted(run, value);
  }
  if (!(value instanceof LuaTable)) {
    return run.fail(`Cannot serialise ${typeOf(value)}: type not supported`);
  }
  if (depth > Math.min(settingsOf(run).encodeDepth, DEPTH_MAX)) {
    run.fail("Cannot serialise, excessive depth");
  }
  const places = placesOf(run, value);
  const parts: string[] = [];
  if (places > 0) {
    for (let i = 1; i <= places; i++) parts.push(encode(run, value.get(i), depth + 1));
    return `[${parts.join(",")}]`;
  }
  for (let one = value.next(undefined, run); one; one = value.next(one[0], run)) {
    const [key, item] = one;
    if (typeof key !== "string" && typeof key !== "number") {
      run.fail("Cannot serialise table: table key must be a number or string");
    }
    const name = typeof key === "number" ? encodeNumber(run, key) : key;
    parts.push(`${quoted(run, name)}:${encode(run, item, depth + 1)}`);
  }
  return `{${parts.join(",")}}`;
}

const BLANK = /[ \t\r\n]*/y;
const NUMBER = /-?\d+\.?\d*(?:[eE][-+]?\d+)?/y;
const PLAIN = /[^"\\]*/y;
const WORDS: readonly (readonly [string, LuaValue])[] = [["true", true], ["false", false], [
  "null",
  NULL,
]];

class Reader {
  readonly #run: Run;
  readonly #text: string;
  #at = 0;

  constructor(run: Run, text: string) {
    this.#run = run;
    this.#text = text;
  }

  whole(): LuaValue {
    const value = this.#value(0);
    this.#match(BLANK);
    return this.#at === this.#text.length ? value : this.#fail("the end");
  }

  #fail(expected: string): never {
    const found = this.#at < this.#text.length ? "invalid token" : "T_END";
    return this.#run.fail(`Expected ${expected} but found ${found} at character ${this.#at + 1}`);
  }

  #match(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text)?.[0];
    this.#at += found?.length ?? 0;
    return found;
  }

  #accept(text: string): boolean {
    this.#match(BLANK);
    if (!this.#text.startsWith(text, this.#at)) return false;
    this.#at += text.length;
    return true;
  }

  #value(depth: number): LuaValue {
    this.#run.pay(1);
    if (this.#accept("{")) return this.#object(this.#deeper(depth));
    if (this.#accept("[")) return this.#array(this.#deeper(depth));
    if (this.#accept('"')) return this.#string();
    for (const [word, value] of WORDS) if (this.#accept(word)) return value;
    const number = this.#match(NUMBER);
    return number === undefined ? this.#fail("value") : Number(number);
  }

  #deeper(depth: number): number {
    const isAllowed = depth < Math.min(settingsOf(this.#run).decodeDepth, DEPTH_MAX);
    return isAllowed ? depth + 1 : this.#run.fail("Found too many nested data structures");
  }

  #object(depth: number): LuaTable {
    const table = new LuaTable();
    if (this.#accept("}")) return table;
    do {
      if (!this.#accept('"')) this.#fail("object key string");
      const key = this.#string();
      if (!this.#accept(":")) this.#fail("colon");
      table.set(key, this.#value(depth));
    } while (this.#accept(","));
    return this.#accept("}") ? table : this.#fail("comma or object end");
  }

  #array(depth: number): LuaTable {
    const table = new LuaTable();
    if (this.#accept("]")) return table;
    do table.set(table.list.length + 1, this.#value(depth)); while (this.#accept(","));
    return this.#accept("]") ? table : this.#fail("comma or array end");
  }

  /** Behind its first quote. */
  #string(): string {
    let text = "";
    for (;;) {
      text += this.#match(PLAIN);
      const char = this.#text[this.#at++];
      if (char === '"') return text;
      if (char === undefined) this.#fail("string end");
      const escape = this.#text[this.#at++] ?? "";
      this.#run.pay(1);
      if (escape === "u") text += this.#code();
      else {
        const found = Object.keys(ESCAPES).find((one) => ESCAPES[one] === `\\${escape}`);
        text += found ?? this.#fail("escape code");
      }
    }
  }

  /** Four digits, or two times four, as the bytes of UTF-8. */
  #code(): string {
    const read = (at: number) => {
      const digits = /^[0-9a-fA-F]{4}/.exec(this.#text.slice(at, at + 4))?.[0];
      return digits === undefined ? -1 : parseInt(digits, 16);
    };
    let code = read(this.#at);
    if (code < 0) this.#fail("unicode escape code");
    this.#at += 4;
    if (code >= 0xd800 && code < 0xdc00 && this.#text.startsWith("\\u", this.#at)) {
      const low = read(this.#at + 2);
      if (low >= 0xdc00 && low < 0xe000) {
        code = 0x10000 + (code - 0xd800) * 0x400 + low - 0xdc00;
        this.#at += 6;
      }
    }
    // Half of a pair is no character.
    if (code >= 0xd800 && code < 0xe000) this.#fail("unicode escape code");
    const bytes = new TextEncoder().encode(String.fromCodePoint(code));
    return String.fromCharCode(...bytes);
  }
}

export const JSON_LIBRARY = library({
  ...SETTING_FUNCTIONS,
  decode: (args: Arguments) => {
    const text = args.text(0);
    args.run.payFor(text.length);
    return new Reader(args.run, text).whole();
  },
  encode: (args: Arguments) => {
    const text = encode(args.run, args.any(0), 1);
    args.run.payFor(text.length);
    return text;
  },
}, { null: NULL });
