// Statements that hold others: branches and loops. Each turn of a loop is paid for.

import {
  declare,
  type Eval,
  type EvalAll,
  failAt,
  type Signal,
  type Statement,
  type Variable,
} from "./code.ts";
import { isTrue, typeOf } from "./values.ts";

export function sequence(all: readonly Statement[]): Statement {
  const [a, b] = all;
  if (a === undefined) return () => undefined;
  if (b === undefined) return a;
  return (frame) => {
    for (let i = 0; i < all.length; i++) {
      const signal = all[i]!(frame);
      if (signal !== undefined) return signal;
    }
    return undefined;
  };
}

export function ifElse(
  branches: readonly (readonly [Eval, Statement])[],
  otherwise: Statement | undefined,
): Statement {
  return (frame) => {
    for (let i = 0; i < branches.length; i++) {
      const branch = branches[i]!;
      if (isTrue(branch[0](frame))) return branch[1](frame);
    }
    return otherwise?.(frame);
  };
}

export function whileDo(condition: Eval, body: Statement): Statement {
  return (frame) => {
    while (isTrue(condition(frame))) {
      frame.run.pay(1);
      const signal = body(frame);
      if (signal !== undefined) return afterLoop(signal);
    }
    return undefined;
  };
}

export function repeatUntil(body: Statement, condition: Eval): Statement {
  return (frame) => {
    do {
      frame.run.pay(1);
      const signal = body(frame);
      if (signal !== undefined) return afterLoop(signal);
    } while (!isTrue(condition(frame)));
    return undefined;
  };
}

/** "break" ends the loop only. */
function afterLoop(signal: Signal): Signal {
  return signal === "break" ? undefined : signal;
}

/** @param limits From, to, and the step. */
export function forRange(
  variable: Variable,
  limits: readonly Eval[],
  body: Statement,
  line: number,
): Statement {
  return (frame) => {
    const [from, to, step = 1] = limits.map((limit, i) => {
      const value = frame.run.numberOf(limit(frame));
      const name = ["initial value", "limit", "step"][i];
      return value ?? failAt(frame.run, line, `'for' ${name} must be a number`);
    }) as [number, number, number?];
    for (let i = from; step > 0 ? i <= to : i >= to; i += step) {
      frame.run.pay(1);
      declare(frame, variable, i);
      const signal = body(frame);
      if (signal !== undefined) return afterLoop(signal);
    }
    return undefined;
  };
}

/** @param source The function that gives the next values, what it goes through, and where it begins. */
export function forEach(
  variables: readonly Variable[],
  source: EvalAll,
  body: Statement,
  line: number,
): Statement {
  return (frame) => {
    const { run } = frame;
    const [next, object, start] = source(frame);
    if (typeof next !== "function") {
      return failAt(run, line, `attempt to call a ${typeOf(next)} value`);
    }
    for (let place = start;;) {
      run.line = line;
      const values = run.call(next, [object, place]);
      place = values[0];
      if (place === undefined) return undefined;
      for (let i = 0; i < variables.length; i++) declare(frame, variables[i]!, values[i]);
      const signal = body(frame);
      if (signal !== undefined) return afterLoop(signal);
    }
  };
}
