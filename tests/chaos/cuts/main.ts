// deno task chaos:cuts: servers on hosts of their own, whose networks are cut in part under load. Everything runs in
// namespaces that end with it. Page: tests/chaos/README.md.

import { waitFor } from "../../../roles/onebox/processes.ts";
import { exitUsage, flagsOrExit, namesOf, type Usage } from "../../support/flags.ts";
import { FAULTS } from "./faults.ts";
import { hostsForbidden, runInside } from "./sandbox.ts";
import { TIMINGS } from "./timing.ts";
import { unmet } from "../../support/requirements.ts";

const REMOVE_MS = 10_000;

const USAGE: Usage = {
  task: "chaos:cuts",
  summary: "Cuts the networks of real servers in part, under load, and judges what clients saw.",
  flags: {
    "--faults": { value: "A,B", help: `only these of ${Object.keys(FAULTS).join(", ")}` },
    "--metas": { value: "N", help: "meta servers (3)" },
    "--replicas": { value: "N", help: "replica servers, three or more (3)" },
    "--timing": {
      value: "NAME",
      help: "default: as delivered, lease 5 s and grace 6 s; fast: 2 s and 2.5 s (default)",
    },
    "--patience": { value: "M", help: "bounds count so many times, on a busy machine (1)" },
    "--seed": { value: "S", help: "which pairs, and operations (the time)" },
  },
  exitCodes:
    "Exit codes: 0 no violation; 1 a violation, with the directory of the servers' logs; " +
    "2 wrong flags, or no hosts can be made here; 130 interrupted.",
};

function isRemoved(dir: string): boolean {
  try {
    Deno.removeSync(dir, { recursive: true });
    return true;
  } catch {
    return false;
  }
}

async function main(): Promise<number> {
  const given = flagsOrExit(USAGE);
  const missing = unmet("namespaces") ?? unmet("zookeeper") ?? hostsForbidden();
  if (missing !== undefined) exitUsage(USAGE, missing);
  const numberOf = (flag: string, usual: number) => Number(given.flags.get(flag) ?? usual);
  const replicas = numberOf("--replicas", 3);
  if (replicas < 3) exitUsage(USAGE, "--replicas takes three or more");
  const [timing] = namesOf(USAGE, given, "--timing", Object.keys(TIMINGS));
  const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-cuts-" }));
  const order = {
    dir,
    replicas,
    metas: numberOf("--metas", 3),
    faults: namesOf(USAGE, given, "--faults", Object.keys(FAULTS)),
    timing: given.flags.has("--timing") ? timing! : "default",
    patience: numberOf("--patience", 1),
    seed: given.flags.get("--seed") ?? String(Date.now()),
  };
  const inside = new URL("inside.ts", import.meta.url).pathname;
  const code = await runInside(Deno.execPath(), ["run", "-A", inside, JSON.stringify(order)]);
  if (code === 1) console.error(`The servers' logs are below ${dir}`);
  // After a signal the last servers may still be dying, and writing.
  else if (!(await waitFor(() => isRemoved(dir), REMOVE_MS))) console.error(`${dir} is left`);
  return code;
}

if (import.meta.main) Deno.exit(await main());
