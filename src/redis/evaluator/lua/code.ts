// What the parts of a script become: functions that do them. Operators, calls and access to tables, with the errors of Lua.
// Semantics are those of Lua 5.1 without coroutines.

import {
  handlerOf,
  isTrue,
  type LuaFunction,
  LuaTable,
  type LuaValue,
  type Run,
  TailCall,
  textOf,
  typeOf,
} from "./values.ts";

/** A variable that functions inside share. */
export interface Box {
  value: LuaValue;
}

/** One call of a function. */
export interface Frame {
  /** Variables by their place; shared ones in a {@link Box}. */
  readonly slots: (LuaValue | Box)[];
  /** Shared variables of functions around it. */
  readonly outer: readonly Box[];
  /** What "..." stands for. */
  readonly rest: readonly LuaValue[];
  readonly run: Run;
}

export type Eval = (frame: Frame) => LuaValue;
export type EvalAll = (frame: Frame) => readonly LuaValue[];

export interface Expression {
  readonly one: Eval;
  /** Of calls and "...", which may have any number of values. */
  readonly all?: EvalAll;
  /** Of calls: what a function returns that ends with this one. */
  readonly last?: (frame: Frame) => TailCall;
  /** Of what can be assigned to: finds the place, which then takes the value. */
  readonly place?: (frame: Frame) => (value: LuaValue) => void;
  /** What errors call it: "local 'x' ". */
  readonly title: string;
}

/** `undefined`: go on; "break"; or what the function returns. */
export type Signal = undefined | "break" | readonly LuaValue[] | TailCall;
export type Statement = (frame: Frame) => Signal;

/** Ends a script at a line. */
export function failAt(run: Run, line: number, text: string): never {
  run.line = line;
  return run.fail(text);
}

/** Calls a handler of a metatable. @returns Its first result */
function callHandler(run: Run, handler: LuaValue, args: readonly LuaValue[]): LuaValue {
  if (typeof handler !== "function") run.fail(`attempt to call a ${typeOf(handler)} value`);
  return run.call(handler, args)[0];
}

/** The handler that compares two values: both must have the same one. */
function sharedHandler(a: LuaValue, b: LuaValue, event: string): LuaValue {
  const handler = handlerOf(a, event);
  return handler === handlerOf(b, event) ? handler : undefined;
}

function arithmetic(
  event: string,
  compute: (a: number, b: number) => number,
): (left: Expression, right: Expression, line: number) => Eval {
  return (left, right, line) => (frame) => {
    const a = left.one(frame);
    const b = right.one(frame);
    if (typeof a === "number" && typeof b === "number") return compute(a, b);
    const [x, y] = [frame.run.numberOf(a), frame.run.numberOf(b)];
    if (x !== undefined && y !== undefined) return compute(x, y);
    const handler = handlerOf(a, event) ?? handlerOf(b, event);
    if (handler !== undefined) return callHandler(frame.run, handler, [a, b]);
    const [title, wrong] = x === undefined ? [left.title, a] : [right.title, b];
    return failOn(frame.run, line, "perform arithmetic on", title, wrong);
  };
}

/** Ends a script that has used a value of the wrong type. @param title What errors call the value; "" if it has no name */
function failOn(run: Run, line: number, action: string, title: string, value: LuaValue): never {
  const kind = `a ${typeOf(value)} value`;
  return failAt(run, line, `attempt to ${action} ${title === "" ? kind : `${title}(${kind})`}`);
}

export function areRawEqual(run: Run, a: LuaValue, b: LuaValue): boolean {
  run.payForCompared(a);
  return a === b;
}

function areEqual(run: Run, a: LuaValue, b: LuaValue): boolean {
  if (areRawEqual(run, a, b)) return true;
  const handler = sharedHandler(a, b, "__eq");
  return handler !== undefined && isTrue(callHandler(run, handler, [a, b]));
}

/** Whether a value comes before another. @throws {LuaError} */
export function isLess(run: Run, a: LuaValue, b: LuaValue, orEqual = false): boolean {
  run.payForCompared(a);
  const areSame = (typeof a === "number" && typeof b === "number") ||
    (typeof a === "string" && typeof b === "string");
  if (areSame) return orEqual ? a! <= b! : a! < b!;
  const handler = sharedHandler(a, b, orEqual ? "__le" : "__lt");
  if (handler !== undefined) return isTrue(callHandler(run, handler, [a, b]));
  if (orEqual && sharedHandler(a, b, "__lt") !== undefined) return !isLess(run, b, a);
  const [one, other] = [typeOf(a), typeOf(b)];
  return run.fail(
    one === other
      ? `attempt to compare two ${one} values`
      : `attempt to compare ${one} with ${other}`,
  );
}

function comparison(isSwapped: boolean, orEqual: boolean) {
  return (left: Expression, right: Expression, line: number): Eval => (frame) => {
    const a = left.one(frame);
    const b = right.one(frame);
    frame.run.line = line;
    return isSwapped ? isLess(frame.run, b, a, orEqual) : isLess(frame.run, a, b, orEqual);
  };
}

function concatenation(left: Expression, right: Expression, line: number): Eval {
  const isText = (value: LuaValue) => typeof value === "string" || typeof value === "number";
  return (frame) => {
    const a = left.one(frame);
    const b = right.one(frame);
    if (!isText(a) || !isText(b)) {
      const handler = handlerOf(a, "__concat") ?? handlerOf(b, "__concat");
      if (handler !== undefined) return callHandler(frame.run, handler, [a, b]);
      const [title, wrong] = isText(a) ? [right.title, b] : [left.title, a];
      failOn(frame.run, line, "concatenate", title, wrong);
    }
    const text = textOf(a) + textOf(b);
    frame.run.line = line;
    frame.run.payForJoined(text.length);
    return text;
  };
}

type Binary = (left: Expression, right: Expression, line: number) => Eval;

/** "or" and "and". @param decides The truth value of the left operand that makes it the result */
function logical(decides: boolean): Binary {
  return ({ one: a }, { one: b }) => (frame) => {
    const value = a(frame);
    return isTrue(value) === decides ? value : b(frame);
  };
}

/** By sign: what it does, and how strongly it binds on its left and right. */
export const BINARY: ReadonlyMap<string, readonly [Binary, number, number]> = new Map([
  ["or", [logical(true), 1, 1]],
  ["and", [logical(false), 2, 2]],
  ["<", [comparison(false, false), 3, 3]],
  [">", [comparison(true, false), 3, 3]],
  ["<=", [comparison(false, true), 3, 3]],
  [">=", [comparison(true, true), 3, 3]],
  ["~=", [({ one: a }, { one: b }) => (frame) => !areEqual(frame.run, a(frame), b(frame)), 3, 3]],
  ["==", [({ one: a }, { one: b }) => (frame) => areEqual(frame.run, a(frame), b(frame)), 3, 3]],
  ["..", [concatenation, 5, 4]],
  ["+", [arithmetic("__add", (a, b) => a + b), 6, 6]],
  ["-", [arithmetic("__sub", (a, b) => a - b), 6, 6]],
  ["*", [arithmetic("__mul", (a, b) => a * b), 7, 7]],
  ["/", [arithmetic("__div", (a, b) => a / b), 7, 7]],
  ["%", [arithmetic("__mod", (a, b) => a - Math.floor(a / b) * b), 7, 7]],
  ["^", [arithmetic("__pow", (a, b) => a ** b), 10, 9]],
]);

export const UNARY_POWER = 8;

/** "not", "-" and "#". */
export function unary(sign: string, operand: Expression, line: number): Eval {
  const { one, title } = operand;
  if (sign === "not") return (frame) => !isTrue(one(frame));
  if (sign === "-") {
    const negate = arithmetic("__unm", (a) => -a);
    return (frame) => {
      const value = one(frame);
      if (typeof value === "number") return -value;
      const evaluated: Expression = { one: () => value, title };
      return negate(evaluated, evaluated, line)(frame);
    };
  }
  return (frame) => {
    const value = one(frame);
    if (typeof value === "string") return value.length;
    if (value instanceof LuaTable) return value.list.length;
    return failOn(frame.run, line, "get length of", title, value);
  };
}

/** The longest chain of `__index` or `__newindex` tables. */
const HANDLERS_MAX = 100;

/** What stands under a key. Texts have the functions of the string library. */
function read(run: Run, object: LuaValue, key: LuaValue, title: string, line: number): LuaValue {
  run.payForKey(key);
  for (let depth = 0; object instanceof LuaTable; depth++) {
    const value = object.get(key);
    const handler = value === undefined ? object.metatable?.get("__index") : undefined;
    if (handler === undefined) return value;
    if (typeof handler === "function") return run.call(handler, [object, key])[0];
    if (depth === HANDLERS_MAX) failAt(run, line, "loop in gettable");
    run.pay(1);
    object = handler;
  }
  if (typeof object === "string") return (run.globals.get("string") as LuaTable).get(key);
  return failOn(run, line, "index", title, object);
}

/** A new place in a table takes the time of some additions. */
const STEPS_PER_WRITE = 4;

/** Stores under a key. @throws {LuaError} */
export function write(run: Run, table: LuaTable, key: LuaValue, value: LuaValue): void {
  if (table.isFixed) run.fail("Attempt to modify a readonly table");
  if (key === undefined) run.fail("table index is nil");
  if (Number.isNaN(key)) run.fail("table index is NaN");
  run.pay(STEPS_PER_WRITE);
  run.payForKey(key);
  const replaced = table.get(key);
  if (replaced === undefined) run.store(key);
  run.store(value, replaced);
  table.set(key, value);
}

/** Assigns to a key, through `__newindex` if the table lacks that key. @throws {LuaError} */
function assign(run: Run, table: LuaTable, key: LuaValue, value: LuaValue): void {
  for (let depth = 0; depth < HANDLERS_MAX; depth++) {
    const handler = table.metatable?.get("__newindex");
    if (handler === undefined) return write(run, table, key, value);
    run.pay(1);
    run.payForKey(key);
    if (table.get(key) !== undefined) return write(run, table, key, value);
    if (typeof handler === "function") return void run.call(handler, [table, key, value]);
    if (!(handler instanceof LuaTable)) run.fail(`attempt to index a ${typeOf(handler)} value`);
    table = handler;
  }
  run.fail("loop in settable");
}

/** `object[key]` */
export function access(
  object: Expression,
  key: Expression,
  name: string,
  line: number,
): Expression {
  return {
    one: (frame) => read(frame.run, object.one(frame), key.one(frame), object.title, line),
    place: (frame) => {
      const [table, place] = [object.one(frame), key.one(frame)];
      return (value) => {
        if (!(table instanceof LuaTable)) {
          return failOn(frame.run, line, "index", object.title, table);
        }
        frame.run.line = line;
        assign(frame.run, table, place, value);
      };
    },
    title: name === "" ? "" : `field '${name}' `,
  };
}

/** All values of a list of expressions: the last one may have any number of them. */
export function valuesOf(expressions: readonly Expression[]): EvalAll {
  const last = expressions.at(-1)?.all;
  const ones = expressions.map(({ one }) => one);
  if (last === undefined) {
    const [a, b] = ones;
    if (a === undefined) return () => [];
    if (b === undefined) return (frame) => [a(frame)];
    return (frame) => ones.map((one) => one(frame));
  }
  ones.pop();
  if (ones.length === 0) return last;
  return (frame) => {
    const values = ones.map((one) => one(frame));
    const more = last(frame);
    for (let i = 0; i < more.length; i++) values.push(more[i]);
    return values;
  };
}

const callNow = (run: Run, called: LuaFunction, args: readonly LuaValue[]) =>
  run.call(called, args);
const callLater = (_: Run, called: LuaFunction, args: readonly LuaValue[]) =>
  new TailCall(called, args);

/** A call of a function; of a method of an object, if it has a name. */
export function call(
  called: Expression,
  args: readonly Expression[],
  method: string,
  line: number,
): Expression {
  const values = valuesOf(args);
  const prepared = <T>(
    frame: Frame,
    go: (run: Run, called: LuaFunction, args: readonly LuaValue[]) => T,
  ): T => {
    const { run } = frame;
    const object = called.one(frame);
    const target = method === "" ? object : read(run, object, method, called.title, line);
    const given = values(frame);
    if (typeof target !== "function") {
      const handler = handlerOf(target, "__call");
      if (typeof handler === "function") {
        run.line = line;
        return go(run, handler, method === "" ? [target, ...given] : [target, object, ...given]);
      }
      const title = method === "" ? called.title : `method '${method}' `;
      return failOn(run, line, "call", title, target);
    }
    run.line = line;
    return go(run, target, method === "" ? given : [object, ...given]);
  };
  const all: EvalAll = (frame) => prepared(frame, callNow);
  const last = (frame: Frame) => prepared(frame, callLater);
  return { one: (frame) => all(frame)[0], all, last, title: "" };
}

/** What a function is before it is called. */
export interface FunctionPlan {
  readonly parameters: readonly Variable[];
  readonly body: Statement;
  /** Shared variables that it uses: of the function around it, or by their place among that one's. */
  readonly outer: readonly (Variable | number)[];
  readonly slots: () => number;
  /** The variable "arg" of a function with "..." that uses the one and not the other. */
  readonly rest?: Variable | undefined;
}

/** A variable of a function. */
export interface Variable {
  readonly slot: number;
  /** A function inside uses it. */
  isShared: boolean;
}

/** Begins the life of a variable. */
export function declare(frame: Frame, variable: Variable, value: LuaValue): void {
  frame.slots[variable.slot] = variable.isShared ? { value } : value;
}

/** A function as a value. */
export function closure(plan: FunctionPlan): Eval {
  return ({ slots, outer }) => {
    const shared = plan.outer.map((from) =>
      typeof from === "number" ? outer[from]! : slots[from.slot] as Box
    );
    return functionOf(plan, shared);
  };
}

/** What "arg" is. */
function packed(values: readonly LuaValue[], run: Run): LuaTable {
  run.pay(values.length);
  const table = new LuaTable();
  table.fill(values);
  table.set("n", values.length);
  return table;
}

export function functionOf(plan: FunctionPlan, outer: readonly Box[]): LuaFunction {
  const { parameters, body } = plan;
  const begin = (args: readonly LuaValue[], run: Run): readonly LuaValue[] | TailCall => {
    const frame: Frame = {
      slots: Array(plan.slots()),
      outer,
      rest: args.length > parameters.length ? args.slice(parameters.length) : [],
      run,
    };
    for (let i = 0; i < parameters.length; i++) declare(frame, parameters[i]!, args[i]);
    if (plan.rest !== undefined) declare(frame, plan.rest, packed(frame.rest, run));
    const result = body(frame);
    return typeof result === "object" ? result : [];
  };
  const finish: LuaFunction = (args, run) => {
    let result = begin(args, run);
    while (result instanceof TailCall) {
      const { called, args } = result;
      run.payForCall(args);
      result = called.begin === undefined ? called(args, run) : called.begin(args, run);
    }
    return result;
  };
  finish.begin = begin;
  return finish;
}
