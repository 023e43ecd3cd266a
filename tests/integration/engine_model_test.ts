// A seeded model test of the engine. Processes of both addons take turns on one database, so its files are a mixture of both.

import assert from "node:assert/strict";
import { builtAddon } from "../support/addons.ts";
import { FaultyDisk } from "../support/faults/faulty_disk.ts";
import { needs } from "../support/requirements.ts";
import { rounds } from "../support/soak.ts";

const PROGRAM = import.meta.resolve("./engine_model_program.ts");
/** The published addon gets no I/O errors, because its ranges report them only at their end. */
const PROCESSES = [
  ["published", "close"],
  ["built", "close"],
  ["built", "kill"],
  ["published", "kill"],
  ["built", "errors"],
  ["built", "close"],
  ["published", "close"],
  ["built", "errors"],
  ["built", "kill"],
];

Deno.test(
  "Reads match a model across loads, cancelled compactions, kills, I/O errors and both addons",
  needs(builtAddon, "cc"),
  async () => {
    using faults = await FaultyDisk.create();
    const [root, most] = [Deno.makeTempDirSync(), {}];
    for (let turn = 0; turn < rounds(PROCESSES.length); turn++) {
      const [addon, ending] = PROCESSES[turn % PROCESSES.length];
      const covered = JSON.parse(await faults.run(PROGRAM, [root, turn, ending], addon));
      for (const name in covered) most[name] = Math.max(most[name] ?? 0, covered[name]);
    }
    console.log(most);
    assert(most.levels >= 4 && !Object.values(most).includes(0), JSON.stringify(most));
    Deno.removeSync(root, { recursive: true });
  },
);
