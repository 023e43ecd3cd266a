// Deliberate bugs of what Redis clients use, for the world in which everything runs at once; see ../mutants.ts.

import type { Mutant } from "../mutant.ts";
import { ORDER_MUTANTS } from "./order_mutants.ts";
import { ENCODING_MUTANTS } from "./encoding_mutants.ts";
import { LARGE_WRITE_MUTANTS } from "./large_write_mutants.ts";

/** Those without a test are found by `deno task sim --world together`. */
export const REDIS_MUTANTS: readonly Mutant[] = [
  ...ORDER_MUTANTS,
  ...ENCODING_MUTANTS,
  ...LARGE_WRITE_MUTANTS,
  {
    name: "M230 a client that waits for several lists takes from the last one",
    file: "src/redis/gateway/commands/blocking.ts",
    together: true,
    edits: [[
      "const from = areOne ? open : open.slice(0, open.findIndex(isFull) + 1);",
      "const from = [open.findLast(isFull)!];",
    ]],
  },
  {
    name: "M231 a repeated script has published nothing",
    file: "storage/rows/redis/structure_write.ts",
    together: true,
    also: {
      file: "src/replication/primary.ts",
      edits: [[
        "answeredBelow, error, result, fingerprint }",
        "answeredBelow, error, result: translation.kept ?? result, fingerprint }",
      ]],
    },
    edits: [[
      "bytes: evaluation.changedBytes,",
      "bytes: evaluation.changedBytes, kept: encodeReply(array(replies.map((one) => " +
      'one.kind === "sending" ? one.items[0]! : one))),',
    ]],
  },
  {
    name: "M232 what a consumer has is noted for its group alone",
    file: "src/redis/evaluator/types/stream_groups.ts",
    together: true,
    edits: [[
      '    this.key.putMember(this.#life, "owned", concatBytes([ownerOf(consumer), name]), EMPTY);\n',
      "",
    ]],
  },
];
