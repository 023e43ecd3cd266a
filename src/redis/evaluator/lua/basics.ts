// Lua's functions without a library, and the libraries for tables, numbers and bits.

import { type Arguments, library, named } from "./arguments.ts";
import { areRawEqual, isLess, write } from "./code.ts";
import {
  handlerOf,
  isTrue,
  LuaError,
  type LuaFunction,
  LuaTable,
  type LuaValue,
  NUMERAL_CHARS_MAX,
  textOf,
  typeOf,
} from "./values.ts";

function next(args: Arguments): LuaValue | readonly LuaValue[] {
  const { run, all } = args;
  run.payForKey(all[1]);
  const found = args.table(0).next(all[1], run);
  return found === null ? run.fail("invalid key to 'next'") : found;
}

const NEXT = named("next", next);

function nextElement(args: Arguments): LuaValue | readonly LuaValue[] {
  const index = args.number(1) + 1;
  const value = args.table(0).get(index);
  return value === undefined ? undefined : [index, value];
}

const NEXT_ELEMENT = named("ipairs", nextElement);

function attempt(args: Arguments): readonly LuaValue[] {
  const [called, ...given] = args.all;
  const { run } = args;
  const done = run.attempt(() => {
    if (typeof called === "function") return run.call(called, given);
    const handler = handlerOf(called, "__call");
    if (typeof handler === "function") return run.call(handler, args.all);
    throw new LuaError(`attempt to call a ${typeOf(called)} value`);
  });
  if (!(done instanceof LuaError)) return [true, ...done];
  // Of the error of a command only the text is left, as in a Redis.
  const { value } = done;
  return [false, value instanceof LuaTable ? value.get("err") ?? value : value];
}

function attemptWith(args: Arguments): readonly LuaValue[] {
  const [called, handler] = [args.called(0), args.called(1)];
  const done = args.run.attempt(() => args.run.call(called, []));
  if (!(done instanceof LuaError)) return [true, ...done];
  return [false, ...args.run.call(handler, [done.value])];
}

function fail(args: Arguments): never {
  const [value] = args.all;
  const isText = typeof value === "string" || typeof value === "number";
  throw new LuaError(isText && args.number(1, 1) > 0 ? args.run.place() + textOf(value) : value);
}

function select(args: Arguments): LuaValue | readonly LuaValue[] {
  const [place, ...values] = args.all;
  if (place === "#") return values.length;
  const index = args.integer(0);
  if (index === 0 || index < -values.length) args.fail(0, "index out of range");
  return index < 0 ? values.slice(index) : values.slice(index - 1);
}

function toNumber(args: Arguments): LuaValue {
  const base = args.integer(1, 10);
  if (base === 10) return args.run.numberOf(args.any(0));
  if (base < 2 || base > 36) args.fail(1, "base out of range");
  const given = args.text(0);
  if (given.length > NUMERAL_CHARS_MAX) return undefined;
  const text = given.trim().toLowerCase().replace(base === 16 ? /^0x/ : /^/, "");
  const digits = "0123456789abcdefghijklmnopqrstuvwxyz".slice(0, base);
  const isNumber = text !== "" && [...text].every((digit) => digits.includes(digit));
  return isNumber ? parseInt(text, base) : undefined;
}

/** Values that one function may give. */
const UNPACKED_MAX = 8000;

function unpack(args: Arguments): readonly LuaValue[] {
  const table = args.table(0);
  const from = args.integer(1, 1);
  const count = args.integer(2, table.list.length) - from + 1;
  if (count > UNPACKED_MAX) args.run.fail("too many results to unpack");
  args.run.pay(Math.max(0, count));
  return Array.from({ length: Math.max(0, count) }, (_, i) => table.get(from + i));
}

function setMetatable(args: Arguments): LuaTable {
  const [table, metatable] = [args.table(0), args.all[1]];
  if (args.all.length < 2 || !(metatable === undefined || metatable instanceof LuaTable)) {
    return args.fail(1, "nil or table expected");
  }
  if (handlerOf(table, "__metatable") !== undefined) {
    args.run.fail("cannot change a protected metatable");
  }
  writable(args).metatable = metatable;
  return table;
}

function getMetatable(args: Arguments): LuaValue {
  const value = args.any(0);
  if (typeof value === "string") return library({}, { __index: args.run.globals.get("string") });
  return value instanceof LuaTable ? handlerOf(value, "__metatable") ?? value.metatable : undefined;
}

function toText(args: Arguments): LuaValue {
  const handler = handlerOf(args.any(0), "__tostring");
  return typeof handler === "function"
    ? args.run.call(handler, [args.all[0]])[0]
    : textOf(args.all[0]);
}

export const BASICS: Readonly<Record<string, LuaFunction>> = Object.fromEntries(
  Object.entries<Parameters<typeof named>[1]>({
    assert: (args) => {
      if (isTrue(args.any(0))) return args.all;
      return args.run.fail(args.text(1, "assertion failed!"));
    },
    error: fail,
    getmetatable: getMetatable,
    ipairs: (args) => [NEXT_ELEMENT, args.table(0), 0],
    pairs: (args) => [NEXT, args.table(0), undefined],
    next,
    pcall: attempt,
    xpcall: attemptWith,
    rawequal: (args) => areRawEqual(args.run, args.any(0), args.any(1)),
    rawget: (args) => {
      args.run.payForKey(args.any(1));
      return args.table(0).get(args.any(1));
    },
    rawset: (args) => {
      write(args.run, args.table(0), args.any(1), args.any(2));
      return args.table(0);
    },
    select,
    setmetatable: setMetatable,
    tonumber: toNumber,
    tostring: toText,
    type: (args) => typeOf(args.any(0)),
    unpack,
  }).map(([name, work]) => [name, named(name, work)]),
);

function writable(args: Arguments): LuaTable {
  const table = args.table(0);
  return table.isFixed ? args.run.fail("Attempt to modify a readonly table") : table;
}

function insert(args: Arguments): readonly LuaValue[] {
  const table = writable(args);
  const { list } = table;
  args.run.pay(1);
  args.run.store(args.all.at(-1));
  if (args.all.length === 2) table.set(list.length + 1, args.all[1]);
  else if (args.all.length !== 3) args.run.fail("wrong number of arguments to 'insert'");
  else {
    const place = args.integer(1);
    const value = args.all[2];
    if (place < 1 || place > list.length || value === undefined) table.set(place, value);
    else {
      args.run.payFor(list.length - place);
      table.insert(place, value);
    }
  }
  return [];
}

function remove(args: Arguments): LuaValue | readonly LuaValue[] {
  const table = writable(args);
  const { list } = table;
  const place = args.integer(1, list.length);
  if (place < 1 || place > list.length) return [];
  args.run.payFor(list.length - place);
  return table.remove(place);
}

function concat(args: Arguments): string {
  const table = args.table(0);
  const separator = args.text(1, "");
  const [from, to] = [args.integer(2, 1), args.integer(3, table.list.length)];
  const parts: string[] = [];
  let length = 0;
  for (let i = from; i <= to; i++) {
    const value = table.get(i);
    if (typeof value !== "string" && typeof value !== "number") {
      args.run.fail(`invalid value (${typeOf(value)}) at index ${i} in table for 'concat'`);
    }
    parts.push(textOf(value));
    args.run.pay(1);
    length += parts.at(-1)!.length + separator.length;
  }
  args.run.payFor(length);
  return parts.join(separator);
}

function sort(args: Arguments): readonly LuaValue[] {
  const { run } = args;
  const { list } = writable(args);
  const by = args.all[1] === undefined ? undefined : args.called(1);
  const comes = (a: LuaValue, b: LuaValue) => {
    run.pay(1);
    return by === undefined ? isLess(run, a, b) : isTrue(run.call(by, [a, b])[0]);
  };
  // Sorting leaves nil at the end, without calling the comparison for it.
  if (list.includes(undefined)) run.fail("attempt to compare nil with a value");
  list.sort((a, b) => comes(a, b) ? -1 : comes(b, a) ? 1 : 0);
  return [];
}

/** Until a call gives something. */
function forEach(args: Arguments): LuaValue | readonly LuaValue[] {
  const [table, called, { run }] = [args.table(0), args.called(1), args];
  for (let one = table.next(undefined, run); one; one = table.next(one[0], run)) {
    const [found] = run.call(called, one);
    if (found !== undefined) return found;
  }
  return [];
}

function forEachElement(args: Arguments): LuaValue | readonly LuaValue[] {
  const [table, called, { run }] = [args.table(0), args.called(1), args];
  for (let i = 1; i <= table.list.length; i++) {
    const [found] = run.call(called, [i, table.list[i - 1]]);
    if (found !== undefined) return found;
  }
  return [];
}

export const TABLES = library({
  concat,
  foreach: forEach,
  foreachi: forEachElement,
  getn: (args) => args.table(0).list.length,
  insert,
  maxn: (args) => {
    let most = 0;
    const table = args.table(0);
    const { run } = args;
    for (let one = table.next(undefined, run); one; one = table.next(one[0], run)) {
      run.pay(1);
      if (typeof one[0] === "number") most = Math.max(most, one[0]);
    }
    return most;
  },
  remove,
  sort,
});

const plain = (compute: (x: number) => number) => (args: Arguments) => compute(args.number(0));
const chosen = (choose: (...all: number[]) => number) => (args: Arguments) =>
  choose(...args.all.map((_, i) => args.number(i)), args.number(0));

function random(args: Arguments): number {
  const before = args.run.randomState ?? Math.floor(args.run.chance() * 2 ** 32);
  const state = (before * 0x19660d + 0x3c6ef35f) >>> 0;
  args.run.randomState = state;
  const chance = state / 2 ** 32;
  if (args.all.length === 0) return chance;
  const [from, to] = args.all.length === 1
    ? [1, args.integer(0)]
    : [args.integer(0), args.integer(1)];
  if (from > to) args.fail(args.all.length - 1, "interval is empty");
  return from + Math.floor(chance * (to - from + 1));
}

export const NUMBERS = library({
  abs: plain(Math.abs),
  acos: plain(Math.acos),
  asin: plain(Math.asin),
  atan: plain(Math.atan),
  atan2: (args) => Math.atan2(args.number(0), args.number(1)),
  ceil: plain(Math.ceil),
  cos: plain(Math.cos),
  cosh: plain(Math.cosh),
  deg: plain((x) => x * 180 / Math.PI),
  exp: plain(Math.exp),
  floor: plain(Math.floor),
  frexp: (args) => parts(args.number(0)),
  ldexp: (args) => scaled(args.number(0), args.integer(1)),
  mod: (args) => args.number(0) % args.number(1),
  fmod: (args) => args.number(0) % args.number(1),
  log: plain(Math.log),
  log10: plain(Math.log10),
  max: chosen(Math.max),
  min: chosen(Math.min),
  modf: (args) => {
    const value = args.number(0);
    return [Math.trunc(value), Number.isFinite(value) ? value % 1 : 0];
  },
  pow: (args) => args.number(0) ** args.number(1),
  rad: plain((x) => x * Math.PI / 180),
  random,
  randomseed: (args) => {
    args.run.randomState = args.integer(0) >>> 0;
    return [];
  },
  sin: plain(Math.sin),
  sinh: plain(Math.sinh),
  sqrt: plain(Math.sqrt),
  tan: plain(Math.tan),
  tanh: plain(Math.tanh),
}, { pi: Math.PI, huge: Infinity });

/** A number as a part of one half to below one, and a power of two. */
function parts(value: number): readonly [number, number] {
  if (value === 0 || !Number.isFinite(value)) return [value, 0];
  let power = Math.max(-1023, Math.floor(Math.log2(Math.abs(value))) + 1);
  let part = value * 2 ** -power;
  // The logarithm is not exact, and the smallest numbers have no power of their own.
  for (; Math.abs(part) < 0.5; power--) part *= 2;
  for (; Math.abs(part) >= 1; power++) part /= 2;
  return [part, power];
}

/** In two steps: a power of two may be no number although the product is one. */
function scaled(value: number, power: number): number {
  const bounded = Math.max(-2200, Math.min(2200, power));
  const half = Math.trunc(bounded / 3);
  return value * 2 ** half * 2 ** half * 2 ** (bounded - 2 * half);
}

/** A number as 32 bits: what is beyond is cut off. */
function bitsOf(args: Arguments, index: number): number {
  const value = args.number(index);
  return Number(BigInt.asIntN(32, BigInt(Number.isFinite(value) ? Math.round(value) : 0)));
}

const joined = (join: (a: number, b: number) => number) => (args: Arguments) =>
  args.all.map((_, i) => bitsOf(args, i)).reduce(join, bitsOf(args, 0)) | 0;
const shifted = (shift: (bits: number, by: number) => number) => (args: Arguments) =>
  shift(bitsOf(args, 0), bitsOf(args, 1) & 31) | 0;

export const BITS = library({
  arshift: shifted((bits, by) => bits >> by),
  band: joined((a, b) => a & b),
  bnot: (args) => ~bitsOf(args, 0),
  bor: joined((a, b) => a | b),
  bswap: (args) => {
    const view = new DataView(new ArrayBuffer(4));
    view.setInt32(0, bitsOf(args, 0));
    return view.getInt32(0, true);
  },
  bxor: (args) => args.all.map((_, i) => bitsOf(args, i)).reduce((a, b) => a ^ b, 0),
  lshift: shifted((bits, by) => bits << by),
  rol: shifted((bits, by) => (bits << by) | (bits >>> (32 - by))),
  ror: shifted((bits, by) => (bits >>> by) | (bits << (32 - by))),
  rshift: shifted((bits, by) => bits >>> by),
  tobit: (args) => bitsOf(args, 0),
  tohex: (args) => {
    const wanted = args.integer(1, 8);
    const hex = (bitsOf(args, 0) >>> 0).toString(16).padStart(8, "0");
    const shown = hex.slice(8 - Math.min(8, Math.abs(wanted)));
    return wanted < 0 ? shown.toUpperCase() : shown;
  },
});
