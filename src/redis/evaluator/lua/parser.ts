// Reads a Lua script and makes functions of it (code.ts), in one pass. Invariant: whether functions inside share a variable is
// known before the first statement runs, because all of the script is read before.

import {
  access,
  BINARY,
  type Box,
  call,
  closure,
  declare,
  type Expression,
  failAt,
  type Frame,
  functionOf,
  type FunctionPlan,
  type Statement,
  unary,
  UNARY_POWER,
  valuesOf,
  type Variable,
  write,
} from "./code.ts";
import { syntaxError, type Token, tokensOf } from "./lexer.ts";
import { forEach, forRange, ifElse, repeatUntil, sequence, whileDo } from "./statements.ts";
import { type LuaFunction, LuaTable, type LuaValue } from "./values.ts";

/** Parts within parts. */
const LEVELS_MAX = 100;
/** Variables of a function, as in Lua: each name is looked for among them. */
const LOCALS_MAX = 200;
const END_OF_BLOCK = new Set(["end", "else", "elseif", "until", "end of file"]);
const READ_ONLY = "Attempt to modify a readonly table";

/** Variables of a function while it is read. */
class Scope {
  readonly around: Scope | undefined;
  readonly hasRest: boolean;
  /** Those that can be seen, the innermost last. */
  readonly visible: { readonly name: string; readonly variable: Variable }[] = [];
  readonly outer: (Variable | number)[] = [];
  readonly #outerNames: string[] = [];
  slots = 0;
  /** Of a function with "...". */
  rest: Variable | undefined;
  usesRest = false;
  /** It uses "arg", or a function inside does. */
  namesRest = false;
  /** Loops around what is read. */
  loops = 0;

  constructor(around: Scope | undefined, hasRest: boolean) {
    this.around = around;
    this.hasRest = hasRest;
  }

  add(name: string): Variable {
    const variable = { slot: this.slots++, isShared: false };
    this.visible.push({ name, variable });
    return variable;
  }

  own(name: string): Variable | undefined {
    const variable = this.visible.findLast((one) => one.name === name)?.variable;
    if (variable !== undefined && variable === this.rest) this.namesRest = true;
    return variable;
  }

  /** Place of a variable of a function around this one; -1 = there is none. */
  outerPlace(name: string): number {
    const known = this.#outerNames.indexOf(name);
    if (known >= 0 || this.around === undefined) return known;
    const variable = this.around.own(name);
    if (variable !== undefined) variable.isShared = true;
    const from = variable ?? this.around.outerPlace(name);
    if (from === -1) return -1;
    this.#outerNames.push(name);
    return this.outer.push(from) - 1;
  }
}

class Parser {
  readonly #tokens: readonly Token[];
  #at = 0;
  #scope = new Scope(undefined, true);
  #level = 0;

  constructor(text: string) {
    this.#tokens = tokensOf(text);
  }

  script(): FunctionPlan {
    const body = this.#block();
    if (this.#token.kind !== "end of file") this.#fail("'<eof>' expected");
    const scope = this.#scope;
    return { parameters: [], body, outer: [], slots: () => scope.slots };
  }

  get #token(): Token {
    return this.#tokens[this.#at]!;
  }

  #fail(text: string): never {
    const { kind, text: own, line } = this.#token;
    const near = kind === "end of file" ? "<eof>" : own === "" ? kind : own;
    throw syntaxError(line, `${text} near '${near}'`);
  }

  #take(): Token {
    return this.#tokens[this.#at++]!;
  }

  #accept(kind: string): boolean {
    if (this.#token.kind !== kind) return false;
    this.#at++;
    return true;
  }

  #expect(kind: string, shown = `'${kind}'`): Token {
    if (this.#token.kind !== kind) this.#fail(`${shown} expected`);
    return this.#take();
  }

  #name(): string {
    return this.#expect("name", "<name>").text;
  }

  #newVariable(name: string): Variable {
    if (this.#scope.visible.length >= LOCALS_MAX) {
      this.#fail(`function has more than ${LOCALS_MAX} local variables`);
    }
    return this.#scope.add(name);
  }

  #deeper<T>(read: () => T): T {
    if (++this.#level > LEVELS_MAX) this.#fail("chunk has too many syntax levels");
    const result = read();
    this.#level--;
    return result;
  }

  /** Statements with variables of their own. */
  #block(): Statement {
    const before = this.#scope.visible.length;
    const body = this.#statements();
    this.#scope.visible.length = before;
    return body;
  }

  #statements(): Statement {
    const all: Statement[] = [];
    while (!END_OF_BLOCK.has(this.#token.kind)) {
      const isLast = this.#token.kind === "return" || this.#token.kind === "break";
      all.push(this.#deeper(() => this.#statement()));
      this.#accept(";");
      if (isLast) break;
    }
    return sequence(all);
  }

  #statement(): Statement {
    const { line } = this.#token;
    switch (this.#token.kind) {
      case "local":
        this.#at++;
        return this.#accept("function") ? this.#localFunction() : this.#local();
      case "if":
        return this.#if();
      case "while": {
        this.#at++;
        const condition = this.#expression();
        return whileDo(condition.one, this.#loop(() => this.#bodyOf("do")));
      }
      case "repeat":
        return this.#repeat();
      case "for":
        this.#at++;
        return this.#for(line);
      case "do":
        return this.#bodyOf("do");
      case "function":
        return this.#namedFunction();
      case "return": {
        this.#at++;
        const { kind } = this.#tokens[this.#at]!;
        const isEmpty = END_OF_BLOCK.has(kind) || kind === ";";
        if (isEmpty) return () => [];
        const values = this.#expressions();
        return (values.length === 1 ? values[0]!.last : undefined) ?? valuesOf(values);
      }
      case "break":
        this.#at++;
        if (this.#scope.loops === 0) this.#fail("no loop to break");
        return () => "break";
      default:
        return this.#assignment(line);
    }
  }

  #loop(read: () => Statement): Statement {
    this.#scope.loops++;
    const body = read();
    this.#scope.loops--;
    return body;
  }

  /** A block between a word and "end". */
  #bodyOf(open: string): Statement {
    this.#expect(open);
    const body = this.#block();
    this.#expect("end");
    return body;
  }

  #local(): Statement {
    const names = [this.#name()];
    while (this.#accept(",")) names.push(this.#name());
    const values = this.#accept("=") ? this.#expressions() : [];
    const [variable, ...others] = names.map((name) => this.#newVariable(name));
    const [value] = values;
    if (others.length === 0 && values.length < 2) {
      const one = value?.one ?? (() => undefined);
      return (frame) => declare(frame, variable!, one(frame)) as undefined;
    }
    const all = valuesOf(values);
    return (frame) => {
      const found = all(frame);
      declare(frame, variable!, found[0]);
      for (let i = 0; i < others.length; i++) declare(frame, others[i]!, found[i + 1]);
      return undefined;
    };
  }

  #localFunction(): Statement {
    const variable = this.#newVariable(this.#name());
    const make = closure(this.#functionBody([]));
    return (frame) => {
      // It may call itself.
      declare(frame, variable, undefined);
      const made = make(frame);
      if (variable.isShared) (frame.slots[variable.slot] as Box).value = made;
      else frame.slots[variable.slot] = made;
      return undefined;
    };
  }

  #namedFunction(): Statement {
    const { line } = this.#take();
    let target = this.#variable(this.#name());
    let isMethod = false;
    while (!isMethod && (this.#token.kind === "." || this.#token.kind === ":")) {
      isMethod = this.#take().kind === ":";
      const name = this.#name();
      target = access(target, constant(name), name, line);
    }
    const make = closure(this.#functionBody(isMethod ? ["self"] : []));
    return (frame) => target.place!(frame)(make(frame)) as undefined;
  }

  /** From the parameters up to "end". */
  #functionBody(first: readonly string[]): FunctionPlan {
    this.#expect("(");
    const names = [...first];
    let hasRest = false;
    while (this.#token.kind !== ")") {
      if (hasRest) this.#fail("')' expected");
      if (this.#accept("...")) hasRest = true;
      else names.push(this.#name());
      if (this.#token.kind !== ")") this.#expect(",");
    }
    this.#at++;
    const scope = new Scope(this.#scope, hasRest);
    this.#scope = scope;
    const parameters = names.map((name) => this.#newVariable(name));
    if (hasRest) scope.rest = this.#newVariable("arg");
    const body = this.#block();
    this.#expect("end");
    this.#scope = scope.around!;
    const { outer } = scope;
    // As in Lua 5.1, where "arg" is nil beside "...".
    const rest = scope.namesRest && !scope.usesRest ? scope.rest : undefined;
    return { parameters, body, outer, slots: () => scope.slots, rest };
  }

  #if(): Statement {
    const branches: [Expression["one"], Statement][] = [];
    do {
      this.#at++;
      const condition = this.#expression().one;
      this.#expect("then");
      branches.push([condition, this.#block()]);
    } while (this.#token.kind === "elseif");
    const otherwise = this.#accept("else") ? this.#block() : undefined;
    this.#expect("end");
    return ifElse(branches, otherwise);
  }

  #repeat(): Statement {
    this.#at++;
    const before = this.#scope.visible.length;
    const body = this.#loop(() => this.#statements());
    this.#expect("until");
    // The condition sees the variables of the body.
    const condition = this.#expression().one;
    this.#scope.visible.length = before;
    return repeatUntil(body, condition);
  }

  #for(line: number): Statement {
    const names = [this.#name()];
    while (this.#accept(",")) names.push(this.#name());
    const isRange = names.length === 1 && this.#accept("=");
    if (!isRange) this.#expect("in", "'=' or 'in'");
    const values = this.#expressions();
    if (isRange && (values.length < 2 || values.length > 3)) this.#fail("'for' limits expected");
    const before = this.#scope.visible.length;
    const variables = names.map((name) => this.#newVariable(name));
    const body = this.#loop(() => this.#bodyOf("do"));
    this.#scope.visible.length = before;
    return isRange
      ? forRange(variables[0]!, values.map(({ one }) => one), body, line)
      : forEach(variables, valuesOf(values), body, line);
  }

  #assignment(line: number): Statement {
    const first = this.#suffixed();
    if (this.#token.kind !== "=" && this.#token.kind !== ",") {
      const { all } = first;
      if (all === undefined || first.place !== undefined || first.title === "...") {
        this.#fail("syntax error");
      }
      return (frame) => void all(frame) as undefined;
    }
    const targets = [first];
    while (this.#accept(",")) targets.push(this.#suffixed());
    if (targets.some(({ place }) => place === undefined)) this.#fail("syntax error");
    this.#expect("=");
    const values = this.#expressions();
    const [place, one] = [first.place!, values[0]!.one];
    if (targets.length === 1 && values.length === 1) {
      return (frame) => place(frame)(one(frame)) as undefined;
    }
    const all = valuesOf(values);
    return (frame) => {
      frame.run.line = line;
      const places = targets.map((target) => target.place!(frame));
      const found = all(frame);
      for (let i = 0; i < places.length; i++) places[i]!(found[i]);
      return undefined;
    };
  }

  #expressions(): Expression[] {
    const all = [this.#expression()];
    while (this.#accept(",")) all.push(this.#expression());
    return all;
  }

  /** @param power Operators that bind less strongly are left for the caller. */
  #expression(power = 0): Expression {
    return this.#deeper(() => {
      const { kind, line } = this.#token;
      let left: Expression;
      if (kind === "not" || kind === "-" || kind === "#") {
        this.#at++;
        left = { one: unary(kind, this.#expression(UNARY_POWER), line), title: "" };
      } else left = this.#simple();
      for (;;) {
        const sign = this.#token;
        const binary = BINARY.get(sign.kind);
        if (binary === undefined || binary[1] <= power) return left;
        this.#at++;
        const right = this.#expression(binary[2]);
        left = { one: binary[0](left, right, sign.line), title: "" };
      }
    });
  }

  #simple(): Expression {
    const token = this.#token;
    switch (token.kind) {
      case "number":
        this.#at++;
        return constant(token.number);
      case "string":
        this.#at++;
        return constant(token.text);
      case "nil":
      case "true":
      case "false":
        this.#at++;
        return constant(token.kind === "nil" ? undefined : token.kind === "true");
      case "...":
        this.#at++;
        if (!this.#scope.hasRest) this.#fail("cannot use '...' outside a vararg function");
        this.#scope.usesRest = true;
        return { one: ({ rest }) => rest[0], all: ({ rest }) => rest, title: "..." };
      case "{":
        return this.#table();
      case "function":
        this.#at++;
        return { one: closure(this.#functionBody([])), title: "" };
      default:
        return this.#suffixed();
    }
  }

  /** A variable or something in brackets, and what follows it: keys and calls. */
  #suffixed(): Expression {
    let left: Expression;
    const { kind, line } = this.#token;
    if (kind === "(") {
      this.#at++;
      const inner = this.#expression();
      this.#expect(")");
      left = { one: inner.one, title: inner.title === "..." ? "" : inner.title };
    } else if (kind === "name") left = this.#variable(this.#take().text);
    else this.#fail("unexpected symbol");
    for (;;) {
      const next = this.#token;
      if (next.kind === ".") {
        this.#at++;
        const name = this.#name();
        left = access(left, constant(name), name, next.line);
      } else if (next.kind === "[") {
        this.#at++;
        const key = this.#expression();
        this.#expect("]");
        left = access(left, key, "?", next.line);
      } else if (next.kind === ":") {
        this.#at++;
        const name = this.#name();
        left = call(left, this.#args(), name, next.line);
      } else if (next.kind === "(" || next.kind === "{" || next.kind === "string") {
        left = call(left, this.#args(), "", line);
      } else return left;
    }
  }

  #args(): Expression[] {
    const { kind } = this.#token;
    if (kind === "string") return [constant(this.#take().text)];
    if (kind === "{") return [this.#table()];
    this.#expect("(", "function arguments");
    if (this.#accept(")")) return [];
    const all = this.#expressions();
    this.#expect(")");
    return all;
  }

  #variable(name: string): Expression {
    const variable = this.#scope.own(name);
    if (variable !== undefined) return local(variable, `local '${name}' `);
    const place = this.#scope.outerPlace(name);
    if (place < 0) return global(name, this.#tokens[this.#at - 1]!.line);
    return {
      one: ({ outer }) => outer[place]!.value,
      place: ({ outer }) => (value) => void (outer[place]!.value = value),
      title: `upvalue '${name}' `,
    };
  }

  #table(): Expression {
    const { line } = this.#expect("{");
    const row: Expression[] = [];
    const keyed: [key: Expression, value: Expression][] = [];
    while (this.#token.kind !== "}") {
      const isNamed = this.#token.kind === "name" && this.#tokens[this.#at + 1]!.kind === "=";
      if (isNamed || this.#token.kind === "[") {
        const key = this.#accept("[") ? this.#expression() : constant(this.#name());
        if (!isNamed) this.#expect("]");
        this.#expect("=");
        keyed.push([key, this.#expression()]);
      } else row.push(this.#expression());
      if (!this.#accept(",") && !this.#accept(";") && this.#token.kind !== "}") {
        this.#fail("'}' expected");
      }
    }
    this.#at++;
    const values = valuesOf(row);
    return {
      one: (frame) => {
        frame.run.line = line;
        const table = new LuaTable();
        for (const [key, value] of keyed) write(frame.run, table, key.one(frame), value.one(frame));
        const elements = values(frame);
        frame.run.pay(elements.length);
        for (const element of elements) frame.run.store(element);
        table.fill(elements);
        return table;
      },
      title: "",
    };
  }
}

function constant(value: LuaValue): Expression {
  return { one: () => value, title: "" };
}

function local(variable: Variable, title: string): Expression {
  const { slot } = variable;
  return {
    one: ({ slots }) => {
      const found = slots[slot];
      return variable.isShared ? (found as Box).value : found as LuaValue;
    },
    place: ({ slots }) => (value) => {
      if (variable.isShared) (slots[slot] as Box).value = value;
      else slots[slot] = value;
    },
    title,
  };
}

/** Scripts share what is global, and cannot change it. */
function global(name: string, line: number): Expression {
  return {
    one: ({ run }: Frame) => {
      const value = run.globals.get(name);
      if (value === undefined && !run.globals.has(name)) {
        failAt(run, line, `Script attempted to access nonexistent global variable '${name}'`);
      }
      return value;
    },
    place: ({ run }) => () => failAt(run, line, READ_ONLY),
    title: `global '${name}' `,
  };
}

/** The script as a function that can run any number of times, also at once. @throws {LuaError} If it is no Lua */
export function readScript(text: string): LuaFunction {
  return functionOf(new Parser(text).script(), []);
}
