// deno task chaos: injects faults into real servers under load, and prints what each fault cost. See tests/chaos/README.md.

import { exitUsage, flagsOrExit, namesOf, type Usage } from "../support/flags.ts";
import { killMarked, newMark } from "../support/marked_processes.ts";
import { unmet } from "../support/requirements.ts";
import { smallDiskMissing, unmountSmallDisks } from "../support/small_disk.ts";
import { runInside } from "../support/faults/sandbox.ts";
import { LASTING_FAULTS } from "./production/lasting.ts";
import { type ChaosOptions, PAUSE_MS, resultTable, runChaos } from "./run.ts";
import { type SuiteName, SUITES } from "./suites.ts";
import { TIMINGS } from "./timing.ts";

const LASTING = Object.keys(LASTING_FAULTS);

const USAGE: Usage = {
  task: "chaos",
  summary: "Injects faults into real servers under load, and checks what clients saw.\n\n" +
    Object.entries(SUITES).map(([name, { faults }]) => `Faults of ${name}: ${faults.join(", ")}`)
      .join("\n") +
    `\nFaults of production with --away: ${LASTING.join(", ")}`,
  flags: {
    "--suite": { value: "NAME", help: `${Object.keys(SUITES).join(", ")} (servers)` },
    "--faults": { value: "A,B", help: "only these faults of the suite" },
    "--minutes": { value: "M", help: "repeat the faults until the time is over (one round)" },
    "--away": { value: "M", help: "production: the lasting faults instead, each for M minutes" },
    "--seed": { value: "S", help: "chooses victims, delays and operations (the time)" },
    "--replicas": {
      value: "N",
      help: "replica servers, three or more (5; hosts: 3; production: 4)",
    },
    "--metas": { value: "N", help: "meta servers; more than one use ZooKeeper (3; servers: 1)" },
    "--timing": {
      value: "NAME",
      help: "fast: lease 2 s, grace 2.5 s; default: 2.5 s and 3 s (default; servers: fast)",
    },
    "--session": { value: "N", help: "ZooKeeper session timeout in ms (4000; servers: 3000)" },
    "--patience": { value: "M", help: "a factor on all bounds, for a busy machine (1)" },
    "--pause": {
      value: "N",
      help: `ms between two operations of a client (${PAUSE_MS}; production: 1000)`,
    },
    "--partitions": { value: "N", help: "partitions of the wide table of production (64)" },
    "--histories": { value: "DIR", help: "write what clients of registers saw (task linearize)" },
    "--inside": { value: "", help: "internal: this process is already in its own namespaces" },
  },
  exitCodes:
    "Exit codes: 0 no violation; 1 a violation, with the directory of the servers' logs; " +
    "2 wrong flags, or this machine cannot run the suite; 130 interrupted.",
};

/** Makes an interruption end every process that is started from now on. */
function killServersOnSignal(): void {
  const mark = newMark();
  Deno.env.set(mark, "1");
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    Deno.addSignalListener(signal, () => {
      killMarked(mark);
      unmountSmallDisks();
      Deno.exit(130);
    });
  }
}

async function main(): Promise<number> {
  const given = flagsOrExit(USAGE);
  const { flags } = given;
  const suite = namesOf(USAGE, given, "--suite", Object.keys(SUITES))[0] as SuiteName;
  const { defaults, requirements, faults: all } = SUITES[suite];
  const numberOf = (flag: string, otherwise: number) => Number(flags.get(flag) ?? otherwise);
  const [timing] = namesOf(USAGE, given, "--timing", Object.keys(TIMINGS));
  const histories = flags.get("--histories");
  const options: ChaosOptions = {
    suite,
    seed: flags.get("--seed") ?? String(Date.now()),
    faults: namesOf(USAGE, given, "--faults", flags.has("--away") ? LASTING : all),
    awayMinutes: numberOf("--away", 0),
    timing: flags.has("--timing") ? timing! : defaults.timing,
    replicas: numberOf("--replicas", defaults.replicas),
    metas: numberOf("--metas", defaults.metas),
    sessionMs: numberOf("--session", defaults.sessionMs),
    minutes: numberOf("--minutes", 0),
    patience: numberOf("--patience", 1),
    pauseMs: numberOf("--pause", defaults.pauseMs ?? PAUSE_MS),
    partitions: numberOf("--partitions", defaults.partitions ?? 0),
    ...(histories === undefined ? {} : { histories }),
    print: (line) => console.log(line),
  };
  if (options.replicas! < 3) exitUsage(USAGE, "--replicas takes three or more");
  if ((suite === "metas" || suite === "production") && options.metas! < 2) {
    exitUsage(USAGE, "--metas takes two or more");
  }
  if (flags.has("--away")) {
    const fits = suite === "production" && options.metas! >= 3 && options.replicas! >= 4;
    const problem = fits && options.awayMinutes! >= 3
      ? smallDiskMissing()
      : "--away takes 3 or more, and the suite production with 3 metas and 4 replicas or more";
    if (problem !== undefined) exitUsage(USAGE, problem);
  }
  if (!flags.has("--inside")) {
    const missing = requirements.map(unmet).find((reason) => reason !== undefined);
    if (missing !== undefined) exitUsage(USAGE, missing);
    const again = ["run", "-A", import.meta.filename!, ...Deno.args, "--inside"];
    if (suite === "hosts") return await runInside(Deno.execPath(), again);
  }
  for (const missing of suite === "servers" ? [smallDiskMissing(), unmet("faketime")] : []) {
    if (missing !== undefined) console.warn(`Some faults are skipped: ${missing}`);
  }
  killServersOnSignal();
  console.log(`Seed ${options.seed}, faults ${options.faults.join(", ")}`);
  const { results, violations, summary, dir } = await runChaos(options);
  console.log(`\n${resultTable(results)}\n\n${summary.join("\n")}\n`);
  if (violations.length === 0) console.log("No violation");
  else console.error(`${violations.join("\n")}\nThe servers' logs are below ${dir}`);
  return violations.length === 0 ? 0 : 1;
}

Deno.exit(
  await main().catch((error: unknown) => {
    console.error(`\n${error instanceof Error ? error.message : String(error)}`);
    return 1;
  }),
);
