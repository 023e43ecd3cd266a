// Deliberate bugs in the recovery from I/O errors (docs/internals/storage.md, "I/O errors"); part of mutants.ts.

import type { Mutant } from "./mutant.ts";

const often = "ioErrorsMs";

export const IO_ERROR_MUTANTS: readonly Mutant[] = [
  {
    name: "M661 a second fsync is trusted after a failed one",
    file: "storage/wal/log_segments.ts",
    often,
    edits: [["    file.write(bytes, offset);", ""]],
  },
  {
    name: "M662 a replica reopens without the records that only the shared log has",
    file: "storage/replicas/repair_logs.ts",
    often,
    edits: [["if (open.size > 0) await appendShared(files, sharedLog, open);", ""]],
  },
];
