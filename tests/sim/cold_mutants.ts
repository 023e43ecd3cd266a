// Deliberate bugs in reads that leave the event loop because their rows are on the disk only; part of mutants.ts.

import type { Mutant } from "./mutant.ts";

/** See the file comment. */
export const COLD_MUTANTS: readonly Mutant[] = [
  {
    name: "M190 a row that was fetched counts as it was before",
    file: "storage/engine/write_behind.ts",
    edits: [[
      "    await this.#engine.fetch(keys);\n",
      "    const rows = keys.map((key) => [key, this.#engine.get(key)] as const);\n" +
      "    await this.#engine.fetch(keys);\n" +
      "    for (const [key, row] of rows) {\n" +
      "      this.#engine.get = () => row;\n" +
      "      for (let i = 0; i < 2 && row !== undefined; i++) this.kept.get(key);\n" +
      "      delete this.#engine.get;\n" +
      "    }\n",
    ]],
  },
  {
    name: "M205 members that are on the disk count as missing",
    file: "src/redis/evaluator/evaluation/evaluation_context.ts",
    test: "tests/integration/structures_test.ts",
    filter: "while rows have to be fetched from the disk",
    edits: [[
      "if (this.#misses > 0) throw ROWS_MISSING;",
      "if (this.#misses < 0) throw ROWS_MISSING;",
    ]],
  },
];
