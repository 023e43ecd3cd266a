// Runs before the test files of every job, and seeds the generators that they and the code under test use implicitly. Deno's
// `--seed` is unsuitable, because it gives every worker thread the same sequence, and so the same names for temporary files.

import fc from "fast-check";
import { isMainThread } from "node:worker_threads";
import "../support/global_time.ts";
import { toHex } from "../../src/base/bytes.ts";
import { CHILD_FLAGS_VARIABLE } from "../support/program.ts";
import { randomBytes, SEED, seeded } from "../support/seed.ts";

if (isMainThread) {
  // This process has already read its own flags.
  const childFlags = Deno.env.get(CHILD_FLAGS_VARIABLE);
  if (childFlags && !Deno.env.has("DENO_V8_FLAGS")) Deno.env.set("DENO_V8_FLAGS", childFlags);
  // The programs of a test must stay in the directory that it gives them.
  Deno.env.delete("INIT_CWD");
  const random = seeded("runtime");
  const hex = (bytes: number) => toHex(randomBytes(random, bytes));
  const getRandomValues = crypto.getRandomValues.bind(crypto);
  fc.configureGlobal({ seed: SEED });
  Math.random = () => random.float();
  crypto.randomUUID = () => `${hex(4)}-${hex(2)}-4${hex(2).slice(1)}-8${hex(2).slice(1)}-${hex(6)}`;
  crypto.getRandomValues = (array) => {
    // The runtime's own function checks the type and size of the array.
    const { buffer, byteOffset, byteLength } = getRandomValues(array);
    new Uint8Array(buffer, byteOffset, byteLength).set(randomBytes(random, byteLength));
    return array;
  };
}
