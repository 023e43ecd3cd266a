// Lua's string library.

import { type Arguments, library, named } from "./arguments.ts";
import { Match } from "./patterns.ts";
import {
  general,
  isTrue,
  type LuaFunction,
  LuaTable,
  type LuaValue,
  rounded,
  textOf,
  typeOf,
} from "./values.ts";

/** A place in a text as a slice has it; those below 0 count from the end. */
function placeOf(place: number, length: number): number {
  return place >= 0 ? place : Math.max(0, length + place + 1);
}

/** Of arguments `from` and `to`, as a slice has them. */
function rangeOf(args: Arguments, from: number, to: number, length: number): [number, number] {
  const start = Math.max(1, placeOf(args.integer(1, from), length));
  const end = Math.min(length, placeOf(args.integer(2, to), length));
  return [start - 1, Math.max(start - 1, end)];
}

function byte(args: Arguments): LuaValue[] {
  const text = args.text(0);
  const from = args.integer(1, 1);
  const [start, end] = rangeOf(args, 1, from, text.length);
  args.run.pay(end - start);
  return Array.from({ length: end - start }, (_, i) => text.charCodeAt(start + i));
}

function char(args: Arguments): string {
  return args.all.map((_, i) => {
    const code = args.integer(i);
    return code >= 0 && code <= 255 ? String.fromCharCode(code) : args.fail(i, "invalid value");
  }).join("");
}

function repeat(args: Arguments): string {
  const [text, count] = [args.text(0), Math.max(0, args.integer(1))];
  args.run.payFor(text.length * count);
  return text.repeat(count);
}

const SPECIAL = /[\^$*+?.()[\]%-]/;

function find(isFind: boolean): (args: Arguments) => LuaValue | readonly LuaValue[] {
  return (args) => {
    const { run } = args;
    const [text, pattern] = [args.text(0), args.text(1)];
    const start = Math.min(text.length, Math.max(0, placeOf(args.integer(2, 1), text.length) - 1));
    run.payFor(text.length);
    if (isFind && (isTrue(args.all[3]) || !SPECIAL.test(pattern))) {
      const at = text.indexOf(pattern, start);
      return at < 0 ? undefined : [at + 1, at + pattern.length];
    }
    const isFirst = pattern.startsWith("^");
    const match = new Match(run, text, pattern);
    for (let from = start; from <= text.length; from++) {
      const end = match.at(from, isFirst ? 1 : 0);
      if (end >= 0) {
        const captures = match.captures(from, end, !isFind);
        return isFind ? [from + 1, end, ...captures] : captures;
      }
      if (isFirst) break;
    }
    return undefined;
  };
}

function matches(args: Arguments): LuaFunction {
  const [text, pattern] = [args.text(0), args.text(1)];
  let from = 0;
  return named("for iterator", ({ run }) => {
    const match = new Match(run, text, pattern);
    for (; from <= text.length; from++) {
      const end = match.at(from, 0);
      if (end < 0) continue;
      const captures = match.captures(from, end, true);
      from = end === from ? end + 1 : end;
      return captures;
    }
    return undefined;
  });
}

/** What a match becomes. */
function replacement(args: Arguments, whole: string, captures: readonly LuaValue[]): string {
  const { run } = args;
  const by = args.all[2];
  let value: LuaValue;
  if (by instanceof LuaTable) value = by.get(captures[0]);
  else if (typeof by === "function") value = run.call(by, captures)[0];
  else {
    run.payFor(args.text(2).length);
    return args.text(2).replace(/%([\s\S]?)/g, (_, digit: string) => {
      run.pay(1);
      if (!/\d/.test(digit)) return digit;
      const found = digit === "0" ? whole : captures[Number(digit) - 1];
      return found === undefined ? run.fail("invalid capture index") : textOf(found);
    });
  }
  if (!isTrue(value)) return whole;
  if (typeof value === "string" || typeof value === "number") return textOf(value);
  return run.fail(`invalid replacement value (a ${typeOf(value)})`);
}

function replace(args: Arguments): LuaValue[] {
  const { run } = args;
  const [text, pattern] = [args.text(0), args.text(1)];
  const by = typeOf(args.all[2]);
  if (!["string", "number", "table", "function"].includes(by)) {
    args.fail(2, "string/function/table expected");
  }
  const most = args.number(3, Infinity);
  const isFirst = pattern.startsWith("^");
  const match = new Match(run, text, pattern);
  let [result, from, count] = ["", 0, 0];
  while (count < most) {
    const end = match.at(from, isFirst ? 1 : 0);
    if (end >= 0) {
      count++;
      result += replacement(args, text.slice(from, end), match.captures(from, end, true));
      run.payForJoined(result.length);
    }
    if (end > from) from = end;
    else if (from < text.length) result += text[from++];
    else break;
    if (isFirst) break;
  }
  return [result + text.slice(from), count];
}

const DIRECTIVE = /%([-+ #0]*)(\d{0,2})(?:\.(\d{0,2}))?([a-zA-Z%]?)/g;
const ESCAPED: Readonly<Record<string, string>> = {
  '"': '\\"',
  "\\": "\\\\",
  "\n": "\\\n",
  "\r": "\\r",
  "\0": "\\000",
};

/** In front of numbers that are no decimals, for those who ask. */
const MARKS: Readonly<Record<string, string>> = { x: "0x", X: "0x", o: "0" };

function format(args: Arguments): string {
  let index = 0;
  const text = args.text(0).replace(
    DIRECTIVE,
    (all, flags: string, width: string, precision: string | undefined, letter: string) => {
      args.run.pay(1);
      if (letter === "%") return "%";
      index++;
      const digits = precision === undefined ? undefined : Number(precision || 0);
      if (Number(width) + (digits ?? 0) > 0) args.run.payFor(Number(width) + (digits ?? 0));
      const shown = directive(args, index, letter, digits, flags);
      if (shown === undefined) return args.run.fail(`invalid option '${all}' to 'format'`);
      if (flags.includes("-")) return shown.padEnd(Number(width));
      const isFilled = flags.includes("0") && /[^sqc]/.test(letter);
      if (!isFilled) return shown.padStart(Number(width));
      const sign = /^(?:[-+ ]|0x)/i.exec(shown)?.[0] ?? "";
      return sign + shown.slice(sign.length).padStart(Number(width) - sign.length, "0");
    },
  );
  args.run.payFor(text.length);
  return text;
}

function directive(
  args: Arguments,
  index: number,
  letter: string,
  digits: number | undefined,
  flags: string,
): string | undefined {
  const signed = (value: number, text: string) =>
    value < 0 ? text : flags.includes("+") ? `+${text}` : flags.includes(" ") ? ` ${text}` : text;
  switch (letter) {
    case "c":
      return String.fromCharCode(args.integer(index) & 255);
    case "d":
    case "i": {
      const value = args.integer(index);
      const text = String(BigInt(Math.abs(value)));
      const padded = text.padStart(digits ?? 0, "0");
      return signed(value, value < 0 ? `-${padded}` : padded);
    }
    case "u":
    case "x":
    case "X":
    case "o": {
      const bits = BigInt.asUintN(64, BigInt(args.integer(index)));
      const text = bits.toString(letter === "u" ? 10 : letter === "o" ? 8 : 16);
      const isMarked = flags.includes("#") && bits !== 0n;
      const mark = isMarked ? MARKS[letter] ?? "" : "";
      const padded = mark + text.padStart(digits ?? 0, "0");
      return letter === "X" ? padded.toUpperCase() : padded;
    }
    case "e":
    case "E":
    case "f":
    case "g":
    case "G": {
      const value = args.number(index);
      const text = decimal(value, letter.toLowerCase(), digits ?? 6);
      return signed(value, letter < "a" ? text.toUpperCase() : text);
    }
    case "q":
      return `"${
        args.text(index).replace(/["\\\n\r\0]/g, (char) => {
          args.run.pay(1);
          return ESCAPED[char]!;
        })
      }"`;
    case "s":
      return args.text(index).slice(0, digits);
    default:
      return undefined;
  }
}

function decimal(value: number, letter: string, digits: number): string {
  if (letter === "g" || !Number.isFinite(value)) return general(value, Math.max(1, digits));
  if (letter === "f") {
    // Beyond 21 digits JavaScript would write an exponent.
    if (Math.abs(value) < 1e21) return rounded((n) => value.toFixed(n), digits);
    return `${BigInt(value)}${digits > 0 ? `.${"0".repeat(digits)}` : ""}`;
  }
  return rounded((n) => value.toExponential(n), digits).replace(/e([-+])(\d)$/, "e$10$2");
}

function changed(change: (text: string) => string): (args: Arguments) => string {
  return (args) => {
    const text = args.text(0);
    args.run.payFor(text.length);
    return change(text);
  };
}

/** Only the letters of ASCII have another case. */
export const STRINGS = library({
  byte,
  char,
  find: find(true),
  format,
  gmatch: matches,
  gsub: replace,
  len: (args) => args.text(0).length,
  lower: changed((text) => text.replace(/[A-Z]+/g, (part) => part.toLowerCase())),
  match: find(false),
  rep: repeat,
  reverse: (args) => {
    args.run.pay(args.text(0).length / 2);
    return Array.from(args.text(0)).reverse().join("");
  },
  sub: (args) => {
    const text = args.text(0);
    return text.slice(...rangeOf(args, 1, -1, text.length));
  },
  upper: changed((text) => text.replace(/[a-z]+/g, (part) => part.toUpperCase())),
});
