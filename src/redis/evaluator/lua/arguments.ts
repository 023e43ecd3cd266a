// Arguments of library functions: what they are, or the error that Lua has for them.

import {
  type LuaFunction,
  LuaTable,
  type LuaValue,
  type Run,
  textOf,
  typeOf,
  wholeOf,
} from "./values.ts";

/** See the file comment. One for each call. */
export class Arguments {
  constructor(
    readonly run: Run,
    readonly name: string,
    readonly all: readonly LuaValue[],
  ) {}

  /** @param index From 0. */
  fail(index: number, text: string): never {
    return this.run.fail(`bad argument #${index + 1} to '${this.name}' (${text})`);
  }

  #expected(index: number, type: string): never {
    const found = index < this.all.length ? typeOf(this.all[index]) : "no value";
    return this.fail(index, `${type} expected, got ${found}`);
  }

  number(index: number, otherwise?: number): number {
    const value = this.all[index];
    if (value === undefined && otherwise !== undefined) return otherwise;
    return this.run.numberOf(value) ?? this.#expected(index, "number");
  }

  integer(index: number, otherwise?: number): number {
    return wholeOf(this.number(index, otherwise));
  }

  text(index: number, otherwise?: string): string {
    const value = this.all[index];
    if (typeof value === "string") return value;
    if (typeof value === "number") return textOf(value);
    return value === undefined && otherwise !== undefined
      ? otherwise
      : this.#expected(index, "string");
  }

  table(index: number): LuaTable {
    const value = this.all[index];
    return value instanceof LuaTable ? value : this.#expected(index, "table");
  }

  called(index: number): LuaFunction {
    const value = this.all[index];
    return typeof value === "function" ? value : this.#expected(index, "function");
  }

  any(index: number): LuaValue {
    return index < this.all.length ? this.all[index] : this.fail(index, "value expected");
  }
}

/** A library: its functions by name, and other values. It is never changed. */
export function library(
  functions: Readonly<Record<string, (args: Arguments) => LuaValue | readonly LuaValue[]>>,
  values: Readonly<Record<string, LuaValue>> = {},
): LuaTable {
  const entries = Object.entries(functions).map(([name, work]) => [name, named(name, work)]);
  const table = LuaTable.of({ ...Object.fromEntries(entries), ...values });
  table.isFixed = true;
  return table;
}

export function named(
  name: string,
  work: (args: Arguments) => LuaValue | readonly LuaValue[],
): LuaFunction {
  return (args, run) => {
    const result = work(new Arguments(run, name, args));
    return Array.isArray(result) ? result : [result as LuaValue];
  };
}
