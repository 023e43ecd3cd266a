// The short form of `deno task chaos --suite hosts`: servers on hosts of their own, whose networks are cut in part under load.
// tests/chaos/README.md.

import assert from "node:assert/strict";
import { hostsForbidden } from "../support/faults/sandbox.ts";
import { needs } from "../support/requirements.ts";

const MAIN = new URL("../chaos/main.ts", import.meta.url).pathname;
const FAULTS = ["reset-primary", "refused-leader", "deaf-leader", "kill"];

Deno.test(
  "A cluster whose network is cut in part keeps what it promised",
  needs("namespaces", "zookeeper", hostsForbidden),
  async () => {
    // What is judged here is correctness; how long things take is for a machine of its own.
    const flags = ["--suite", "hosts", "--timing", "fast", "--patience", "10", "--seed", "smoke"];
    const args = ["run", "-A", MAIN, ...flags, "--pause", "150", "--faults", FAULTS.join()];
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
    const [output, errors] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
    assert.equal(code, 0, `${output}${errors}`);
    for (const fault of FAULTS) assert.match(output!, new RegExp(`^${fault}: `, "m"));
  },
);
