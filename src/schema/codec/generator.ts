// Generates the direct codec (pack.ts) of a message from its fields. Closures that are shared among messages would be up to half
// again as slow, because V8 optimizes each call and property access for the few targets that it has seen. Invariant: only
// declarations enter the source text, never data.

import type { DirectCodec } from "./pack.ts";

/** JavaScript expressions for one field. They may use the Packer `out` and the Unpacker `from`. */
export interface Code {
  readonly write: (value: string) => string;
  readonly read: string;
}

/** The code of a field that a method of the Packer writes and a call of the Unpacker reads. */
export function primitive(write: string, read: string): () => Code {
  return () => ({ write: (value) => `out.${write}(${value})`, read: `from.${read}` });
}

/** Collects the source text of one codec. */
export class Generator {
  readonly #values: unknown[] = [];
  readonly #lines: string[] = [];

  /** Returns an expression for a value that has no source text. */
  constant(value: unknown): string {
    return this.#define(`values[${this.#values.push(value) - 1}]`);
  }

  /** Defines two functions by their bodies. The writer's argument is named `value`. */
  functions(write: string, read: string): Code {
    const writer = this.#define(`(out, value) => { ${write} }`);
    const reader = this.#define(`(from) => { ${read} }`);
    return { write: (value) => `${writer}(out, ${value})`, read: `${reader}(from)` };
  }

  /** @throws {EvalError} If the runtime forbids code generation. */
  compile<T>({ write, read }: Code): DirectCodec<T> {
    const codec = `{ write: (out, value) => ${write("value")}, read: (from) => ${read} }`;
    return new Function("values", `"use strict";\n${this.#lines.join("\n")}\nreturn ${codec};`)(
      this.#values,
    );
  }

  #define(expression: string): string {
    const name = `v${this.#lines.length}`;
    this.#lines.push(`const ${name} = ${expression};`);
    return name;
  }
}
