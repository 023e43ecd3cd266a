// Values of Lua 5.1 as this interpreter has them: strings are bytes, a character for each; numbers are doubles. What a script
// may cost is counted in steps. Invariant: whatever a script does ends with its steps, and no script can catch that end.

/** A value that a script can only hand on: null of JSON. */
export class LuaToken {
  constructor(readonly text: string) {}
}

/** The global variables of a script. */
export type Globals = Pick<ReadonlyMap<string, LuaValue>, "get" | "has">;

/** A function, which may also be begun without being finished: `begin` leaves the call that it ends with to its caller. */
export interface LuaFunction {
  /** @param run Of the script that calls it. */
  (args: readonly LuaValue[], run: Run): readonly LuaValue[];
  begin?: (args: readonly LuaValue[], run: Run) => readonly LuaValue[] | TailCall;
}

/** `return f(x)`: it takes the place of the function that says so, however many do one after the other. */
export class TailCall {
  constructor(readonly called: LuaFunction, readonly args: readonly LuaValue[]) {}
}

/** `undefined` is nil. */
export type LuaValue = undefined | boolean | number | string | LuaTable | LuaFunction | LuaToken;

/** What `error` throws, and what a script does wrong. */
export class LuaError extends Error {
  override readonly name = "LuaError";

  constructor(readonly value: LuaValue) {
    super(typeof value === "string" ? value : "an error that is not a string");
  }
}

/** The end of a script that does too much. */
export class ScriptTooLong extends Error {
  override readonly name = "ScriptTooLong";
}

/** Aborts a script whose tables hold more than the memory budget allows. A thread runs one script at a time. */
export class ScriptTooLarge extends ScriptTooLong {
  constructor(readonly limitBytes: number) {
    super("The script exceeded its memory limit");
  }
}

/** The approximate memory of an empty table. */
const TABLE_BYTES = 400;
/** Functions that are called by each other. */
const DEPTH_MAX = 180;
/** From here on JavaScript's own limit may be near: it counts the parts of expressions, too. */
const DEPTH_SURE = 20;
/** A call takes the time of some additions, and its arguments are copied. */
const STEPS_PER_CALL = 3;
const ARGS_PER_STEP = 8;
/** Characters that cost a step: of a text that is gone over, and of one that is only joined or compared. */
const CHARS_PER_STEP = 64;
const JOINED_PER_STEP = 512;
const STRING_CHARS_MAX = 16 * 1024 * 1024;
/** Keys that a step goes over in a table. */
const KEYS_PER_STEP = 8;
/** V8 tells longer keys apart by their length, and compares those that have the same. */
const HASHED_CHARS_MAX = 16_383;
/** Longer texts are no numbers. */
export const NUMERAL_CHARS_MAX = 1000;
const CHARS_PER_NUMERAL_STEP = 8;

/** The interval of {@link Run.onProgress}. */
const PROGRESS_STEPS = 10_000;

/** One run of a script. */
export class Run {
  /** Of the statement that runs, for errors. */
  line = 0;
  /** What errors call the script. */
  chunk = "user_script";
  /** The script has called `redis.setresp(3)`. */
  isResp3 = false;
  /** The state of `math.random`, once the script has used or seeded it. */
  randomState: number | undefined;
  #steps: number;
  /** The steps since the last call of {@link onProgress}. */
  #unreported = 0;
  #depth = 0;
  // Each is an upper bound of the memory in use. The first includes garbage, and the second counts a value once per reference.
  #createdBytes = 0;
  #storedBytes = 0;

  /** @param bytesMax The memory that its tables may hold. */
  constructor(readonly globals: Globals, steps: number, readonly bytesMax: number) {
    this.#steps = steps;
  }

  /** 0: it is over. */
  get stepsLeft(): number {
    return this.#steps > 0 ? this.#steps : 0;
  }

  /** Pays for something. @throws {ScriptTooLong} */
  pay(steps: number): void {
    this.#steps -= steps;
    // NaN is no number of steps to go on with either.
    if (!(this.#steps >= 0)) {
      const lacking = PROGRESS_STEPS - this.#steps;
      if (!this.extend(lacking)) throw new ScriptTooLong("The script exceeded its step limit");
      this.#steps += lacking;
    }
    if (steps > 0 && (this.#unreported += steps) >= PROGRESS_STEPS) {
      this.#unreported = 0;
      this.onProgress();
    }
  }

  /** Called when the steps have run out. @returns Whether the script gets this many more. */
  extend(_steps: number): boolean {
    return false;
  }

  /** Called regularly while the script runs. It may abort the script by throwing. */
  onProgress(): void {}

  /** Pays for a text that is made or gone over. @throws {LuaError} If it is too long */
  payFor(chars: number): void {
    if (chars > STRING_CHARS_MAX) this.fail("string length overflow");
    this.created(chars);
    this.pay(1 + chars / CHARS_PER_STEP);
  }

  /** Pays for a text that is joined from others. @throws {LuaError} If it is too long */
  payForJoined(chars: number): void {
    if (chars > STRING_CHARS_MAX) this.fail("string length overflow");
    this.created(chars);
    this.pay(1 + chars / JOINED_PER_STEP);
  }

  /** Counts the bytes of a new string. */
  created(bytes: number): void {
    this.#createdBytes += bytes;
  }

  /**
   * Counts a value that is stored in a table, which is how a script accumulates memory.
   *
   * @param replaced The value that it overwrites.
   * @throws {ScriptTooLarge}
   */
  store(value: LuaValue, replaced?: LuaValue): void {
    if (typeof replaced === "string") this.#storedBytes -= replaced.length;
    if (typeof value === "string") this.#storedBytes += value.length;
    else if (value instanceof LuaTable) {
      this.#storedBytes += TABLE_BYTES;
      this.#createdBytes += TABLE_BYTES;
    } else return;
    const limitBytes = this.bytesMax;
    if (Math.min(this.#createdBytes, this.#storedBytes) > limitBytes) {
      throw new ScriptTooLarge(limitBytes);
    }
  }

  /** Pays for a value that is compared: only long texts cost something. */
  payForCompared(value: LuaValue): void {
    if (typeof value === "string" && value.length > JOINED_PER_STEP) {
      this.pay(value.length / JOINED_PER_STEP);
    }
  }

  /** Pays for a key that is looked for. */
  payForKey(key: LuaValue): void {
    this.payForCompared(key);
    if (typeof key === "string" && key.length > HASHED_CHARS_MAX) {
      this.pay(key.length / KEYS_PER_STEP);
    }
  }

  /** A number, or a text that is one. */
  numberOf(value: LuaValue): number | undefined {
    if (typeof value === "number") return value;
    if (typeof value !== "string") return undefined;
    this.pay(value.length / CHARS_PER_NUMERAL_STEP);
    return numeralOf(value);
  }

  /** Where random numbers begin, 0 to below 1. */
  chance(): number {
    return 0;
  }

  /** A mistake at this line. */
  fail(text: string): never {
    throw new LuaError(`${this.place()}${text}`);
  }

  place(): string {
    return `${this.chunk}:${this.line}: `;
  }

  payForCall(args: readonly LuaValue[]): void {
    this.pay(STEPS_PER_CALL + args.length / ARGS_PER_STEP);
  }

  call(called: LuaFunction, args: readonly LuaValue[]): readonly LuaValue[] {
    this.payForCall(args);
    if (++this.#depth > DEPTH_MAX) this.fail("stack overflow");
    const results = called(args, this);
    this.#depth--;
    return results;
  }

  /** Ends the script here if fewer calls can follow each other: what comes now must not be cut off. @throws {RangeError} */
  need(calls: number): void {
    if (this.#depth > DEPTH_SURE) callsWithin(calls);
  }

  /** Calls a function whose error is for the caller. */
  attempt(called: () => readonly LuaValue[]): readonly LuaValue[] | LuaError {
    const depth = this.#depth;
    try {
      return called();
    } catch (error) {
      if (!(error instanceof LuaError)) throw error;
      this.#depth = depth;
      return error;
    }
  }
}

function callsWithin(count: number): number {
  return count === 0 ? 0 : 1 + callsWithin(count - 1);
}

/** Elements 1, 2, 3... stand in a row, others by their key. */
export class LuaTable {
  readonly list: LuaValue[] = [];
  readonly #others = new Map<LuaValue, LuaValue>();
  /** Keys of {@link #others} while a script goes through them, and its place among them. */
  #order: LuaValue[] | undefined;
  #place = 0;
  /** What is the same for all scripts. */
  isFixed = false;
  metatable: LuaTable | undefined;

  static of(entries: Readonly<Record<string, LuaValue>>): LuaTable {
    const table = new LuaTable();
    for (const [key, value] of Object.entries(entries)) table.#others.set(key, value);
    return table;
  }

  static from(list: readonly LuaValue[]): LuaTable {
    const table = new LuaTable();
    for (const [i, value] of list.entries()) table.set(i + 1, value);
    return table;
  }

  get(key: LuaValue): LuaValue {
    if (typeof key === "number") {
      const { list } = this;
      if (key >= 1 && key <= list.length && Number.isInteger(key)) return list[key - 1];
    }
    return this.#others.get(key);
  }

  /** @param key Neither nil nor NaN. */
  set(key: LuaValue, value: LuaValue): void {
    const { list } = this;
    if (typeof key === "number" && key >= 1 && key <= list.length + 1 && Number.isInteger(key)) {
      if (key <= list.length) list[key - 1] = value;
      else if (value !== undefined) {
        list.push(value);
        this.#others.delete(key);
        if (this.#others.size > 0) this.#join();
      } else this.#others.delete(key);
      while (list.length > 0 && list[list.length - 1] === undefined) list.pop();
      return;
    }
    if (value !== undefined) {
      if (!this.#others.has(key)) this.#order = undefined;
      this.#others.set(key, value);
    } else if (this.#order === undefined) this.#others.delete(key);
    // Who goes through the keys may remove them.
    else if (this.#others.has(key)) this.#others.set(key, undefined);
  }

  /** Elements 1, 2, 3... of a new table. As in Lua, nil is among them if there is something behind it. */
  fill(elements: readonly LuaValue[]): void {
    const { list } = this;
    const isRow = elements.at(-1) !== undefined;
    for (let i = 0; i < elements.length; i++) {
      if (isRow && elements[i] === undefined) {
        this.#others.delete(i + 1);
        list[i] = undefined;
      } else this.set(i + 1, elements[i]);
    }
  }

  /** Puts a value in front of an element. */
  insert(place: number, value: LuaValue): void {
    this.list.splice(place - 1, 0, value);
    this.#join();
  }

  /** Takes an element out of the row. */
  remove(place: number): LuaValue {
    const { list } = this;
    const value = list[place - 1];
    if (place < list.length) list.splice(place - 1, 1);
    else this.set(place, undefined);
    return value;
  }

  /** Elements that follow the row belong to it now. */
  #join(): void {
    for (;;) {
      const next = this.#others.get(this.list.length + 1);
      if (next === undefined) return;
      this.#others.delete(this.list.length + 1);
      this.list.push(next);
    }
  }

  /**
   * The next key and its value; `undefined`: there is none, `null`: there is no such key.
   *
   * @param run Pays for what is gone over.
   */
  next(key: LuaValue, run: Run): readonly [LuaValue, LuaValue] | undefined | null {
    const { list } = this;
    const isListed = key === undefined ||
      (typeof key === "number" && key >= 1 && key <= list.length);
    if (isListed) {
      for (let i = Number(key ?? 0); i < list.length; i++) {
        if (list[i] !== undefined) return [i + 1, list[i]];
        run.pay(1 / KEYS_PER_STEP);
      }
    }
    const order = this.#order ??= this.#keys(key === undefined, run);
    let at = 0;
    if (!isListed) {
      if (order[this.#place] !== key) {
        run.pay(order.length / KEYS_PER_STEP);
        this.#place = order.indexOf(key);
      }
      if (this.#place < 0) return null;
      at = this.#place + 1;
    }
    for (; at < order.length; at++) {
      const value = this.#others.get(order[at]);
      run.pay(1 / KEYS_PER_STEP);
      if (value === undefined) continue;
      this.#place = at;
      return [order[at], value];
    }
    return undefined;
  }

  /** @param isFirst No script is among them: keys that were removed meanwhile go. */
  #keys(isFirst: boolean, run: Run): LuaValue[] {
    const others = this.#others;
    run.pay(others.size / KEYS_PER_STEP);
    if (isFirst) {
      for (const [key, value] of others) if (value === undefined) others.delete(key);
    }
    return [...others.keys()];
  }
}

/** The handler that a value's metatable has for an event, such as "__index". */
export function handlerOf(value: LuaValue, event: string): LuaValue {
  return value instanceof LuaTable ? value.metatable?.get(event) : undefined;
}

export function typeOf(value: LuaValue): string {
  if (value === undefined) return "nil";
  if (value instanceof LuaTable) return "table";
  if (value instanceof LuaToken) return "userdata";
  return typeof value;
}

export function isTrue(value: LuaValue): boolean {
  return value !== undefined && value !== false;
}

/**
 * A number as JavaScript writes it with so many digits, except that a half becomes the even digit, as in C.
 *
 * @param write `toFixed` or `toExponential` of the number.
 */
export function rounded(write: (digits: number) => string, digits: number): string {
  // Most are no half, and known by one digit more: all digits take 10 us.
  if (digits < 100 && !/5(e|$)/.test(write(digits + 1))) return write(digits);
  const [long, power] = write(Math.min(100, digits + 30)).split("e") as [string, string?];
  const end = long.indexOf(".") + 1 + digits;
  const kept = long.slice(0, digits === 0 ? end - 1 : end);
  const isHalf = /^50*$/.test(long.slice(end)) && /[02468]$/.test(kept);
  return isHalf ? kept + (power === undefined ? "" : `e${power}`) : write(digits);
}

const EXACT_DIGITS = 15;

/** As C writes it with %.NNg. */
export function general(value: number, digits: number): string {
  if (!Number.isFinite(value)) return Number.isNaN(value) ? "nan" : value < 0 ? "-inf" : "inf";
  if (Object.is(value, -0)) return "-0";
  if (Number.isInteger(value) && Math.abs(value) < Math.min(1e15, 10 ** digits)) {
    return String(value);
  }
  const short = String(value);
  // The shortest text that is this number is also its rounded one, as long as each text of so many digits is a number.
  const isShort = digits <= EXACT_DIGITS && short.length <= digits && !short.includes("e");
  if (isShort && Math.abs(value) >= 1e-4) return short;
  const [mantissa, power] = rounded((n) => value.toExponential(n), Math.max(digits, 1) - 1)
    .split("e");
  const exponent = Number(power);
  if (exponent >= -4 && exponent < digits) {
    const decimals = Math.min(100, Math.max(0, digits - 1 - exponent));
    return shortened(rounded((n) => value.toFixed(n), decimals));
  }
  const sign = exponent < 0 ? "-" : "+";
  return `${shortened(mantissa!)}e${sign}${String(Math.abs(exponent)).padStart(2, "0")}`;
}

function shortened(text: string): string {
  return text.includes(".") ? text.replace(/\.?0+$/, "") : text;
}

export function textOf(value: LuaValue): string {
  switch (typeof value) {
    case "string":
      return value;
    case "number":
      return general(value, 14);
    case "undefined":
      return "nil";
    case "boolean":
      return String(value);
    case "function":
      return "function: 0x1";
    default:
      return value instanceof LuaToken ? value.text : "table: 0x1";
  }
}

const NUMERAL =
  /^[ \t-\r]*([-+]?)(?:0[xX]([0-9a-fA-F]+)|((?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?)|(inf(?:inity)?)|(nan))[ \t-\r]*$/i;

/** The number that a text is; `undefined` if it is none. */
export function numeralOf(text: string): number | undefined {
  if (text.length > NUMERAL_CHARS_MAX) return undefined;
  const match = NUMERAL.exec(text);
  if (match === null) return undefined;
  const [, sign, hex, decimal, infinite] = match;
  const value = hex !== undefined
    ? parseInt(hex, 16)
    : infinite !== undefined
    ? Infinity
    : Number(decimal);
  return sign === "-" ? -value : value;
}

const INT64_MIN = -(2 ** 63);

/** A number as C makes an integer of 64 bits of it: what does not fit is the lowest one. */
export function wholeOf(value: number): number {
  return Math.abs(value) < -INT64_MIN ? Math.trunc(value) : INT64_MIN;
}
