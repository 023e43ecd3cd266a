// Deliberate bugs of taking in tables from outside (docs/internals/replication.md, §20); part of mutants.ts.

import type { Mutant } from "./mutant.ts";

/** All need partitions that take some in. */
export const LOAD_MUTANTS: readonly Mutant[] = [
  {
    name: "M83 writes are formed before tables from outside can be read",
    file: "src/replication/state.ts",
    loads: true,
    edits: [["return applied < ingest || (", "return applied < 0 * ingest || ("]],
  },
  {
    name: "M84 INGEST is logged without the part",
    file: "src/replication/ingest.ts",
    loads: true,
    // A member that has said nothing is asked as well.
    edits: [
      [
        "if (ingest === undefined || ingest.load === s.part) return true;",
        "if (s !== undefined) return true;",
      ],
      ["if (late.length === 0) return prepareIngest", "if (late.length >= 0) return prepareIngest"],
    ],
  },
  {
    name: "M85 images and checkpoints do not tell which load was taken in",
    file: "src/replication/window/session_window.ts",
    loads: true,
    edits: [["    this.#ingested = value.ingested;\n", ""]],
  },
  {
    name: "M86 the cache leads a learner over tables from outside",
    file: "src/replication/teacher.ts",
    loads: true,
    edits: [["start > s.sessions.ingested.decree;", "start > 0;"]],
  },
  {
    name: "M87 a part goes before the manifest names its engine",
    file: "storage/replicas/part_dir.ts",
    loads: true,
    edits: [[
      "  const to = await dir.prepareEngine(number);\n",
      "  const to = await dir.prepareEngine(number);\n  await files.discard(place);\n",
    ]],
  },
  {
    name: "M88 an engine with tables from outside is named before it is flushed",
    file: "storage/replicas/part_dir.ts",
    loads: true,
    edits: [["    await joined.flush();\n", ""]],
  },
  {
    name: "M89 tables from outside begin a new log",
    file: "storage/replicas/replica_dir.ts",
    loads: true,
    edits: [[
      "await this.#write({ durable, engine });",
      "await this.#write({ durable, engine, generation: engine, syncedSequence: 0, savedSequence: 0 });",
    ]],
  },
  {
    name: "M90 tables from outside are laid over what was flushed last",
    file: "storage/replicas/part_dir.ts",
    loads: true,
    edits: [["  await engine.flush();\n  const own", "  const own"]],
  },
];
