// deno task sim:mutants: plants each deliberate bug in a copy of the tree and counts the seeds until the
// simulator finds it.

import { exitUsage, flagsOrExit, type Usage } from "../support/flags.ts";
import { type Mutant, numberOf, type Planting, plantingsOf } from "./mutant.ts";
import { type Outcome, readOutcomes, writeOutcomes } from "./mutant_outcomes.ts";
import { MUTANTS } from "./mutants.ts";
import { type Feature, FEATURES, type WorldName } from "./seed_report.ts";

const USAGE: Usage = {
  task: "sim:mutants",
  summary:
    "Plants known bugs in a copy of the tree, one at a time, and runs seeds until each is found.",
  flags: {
    "--seeds": { value: "N", help: "give up after N seeds (2000)" },
    "--only": {
      value: "A,B",
      help: "mutants with these numbers (M8), or with this text in their name",
    },
    "--list": { value: "", help: "their names, and files of tests that find them; run nothing" },
    "--check": { value: "", help: "only check that each still applies to the tree" },
    "--write": { value: "", help: "put the results into tests/sim/README.md" },
  },
  exitCodes:
    "Exit codes: 0 all were found; 1 some were not; 2 wrong flags, or a mutant's text is not in " +
    "the tree.",
};

const ROOT = new URL("../../", import.meta.url).pathname;
const PAGE = `${ROOT}tests/sim/README.md`;
/** Those of `deno task sim`. */
const V8_FLAGS =
  "--v8-flags=--min-semi-space-size=64,--max-semi-space-size=64,--no-parallel-scavenge";
const COPIED = [
  "src",
  "storage",
  "roles",
  "tests/support",
  "tests/sim",
  "tests/scenario",
  "tests/unit",
  "tests/integration",
  "tests/conformance",
  "deno.json",
  "deno.lock",
];

async function run(command: string, args: string[], cwd: string): Promise<string> {
  const output = await new Deno.Command(command, { args, cwd, stdout: "piped", stderr: "piped" })
    .output();
  const decoder = new TextDecoder();
  return decoder.decode(output.stdout) + decoder.decode(output.stderr);
}

async function copyTree(to: string): Promise<void> {
  for (const path of COPIED) {
    const parent = path.includes("/") ? `${to}/${path.slice(0, path.lastIndexOf("/"))}` : to;
    Deno.mkdirSync(parent, { recursive: true });
    await run("cp", ["-r", `${ROOT}${path}`, parent], ROOT);
  }
  Deno.symlinkSync(`${ROOT}node_modules`, `${to}/node_modules`);
}

/** Names of mutants whose text is missing, or occurs twice, so that the bug could be planted in the wrong place. */
function outOfDate(chosen: readonly Mutant[]): string[] {
  const isIn = ({ file, edits }: Planting) => {
    const text = Deno.readTextFileSync(`${ROOT}${file}`);
    return edits.every(([from], i) => planted(text, edits.slice(0, i)).split(from).length === 2);
  };
  return chosen.filter((mutant) => !plantingsOf(mutant).every(isIn)).map(({ name }) => name);
}

function planted(original: string, edits: Planting["edits"]): string {
  return edits.reduce((text, [from, to]) => text.replace(from, () => to), original);
}

/** Syntax errors and undefined names in the planted code, which would fail for another reason than the intended bug. */
async function invalidCode(chosen: readonly Mutant[]): Promise<string> {
  const dir = Deno.makeTempDirSync({ prefix: "mutants_" });
  try {
    for (const mutant of chosen) {
      plantingsOf(mutant).forEach(({ file, edits }, i) => {
        const text = planted(Deno.readTextFileSync(`${ROOT}${file}`), edits);
        Deno.writeTextFileSync(`${dir}/${numberOf(mutant)}_${i}.ts`, text);
      });
    }
    const rules = ["--rules-tags=", "--rules-include=no-undef"];
    return await run(Deno.execPath(), ["lint", "--quiet", "--compact", ...rules, "."], dir);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

/** @returns What a file of tests says of the tree; its name stands for who found the bug. */
async function tryTest(test: string, filter: string, dir: string): Promise<Outcome> {
  const output = await run(Deno.execPath(), [
    "test",
    "-A",
    "--no-check",
    "--fail-fast",
    "--filter",
    filter,
    test,
  ], dir);
  const by = test.slice(test.lastIndexOf("/") + 1);
  // An endless loop ends so.
  if (output.includes("JavaScript out of memory")) return { seeds: 0, found: true, by };
  const summary = /(\d+) passed.* (\d+) failed/.exec(output);
  if (summary === null) throw new Error(`${test} did not run: ${output.slice(-2000)}`);
  if (summary[1] === "0" && summary[2] === "0") {
    return { seeds: 0, found: false, by: `${by}, in which no test has "${filter}" in its title` };
  }
  return { seeds: 0, found: summary[2] !== "0", by };
}

/** The simulator's flags for what a mutant needs. */
function flagsOf(mutant: Mutant): string[] {
  const features = (Object.keys(FEATURES) as Feature[]).filter((name) => mutant[name] === true);
  return [
    ...["--world", worldOf(mutant)],
    ...features.map((name) => `--${name}`),
    ...(mutant.often === undefined ? [] : ["--often", mutant.often]),
  ];
}

/** Flags of the runs that have passed without a planted bug. */
const controls = new Set<string>();

/** @throws If the seed that found a bug also fails without it, and so proves nothing. */
async function checkControl(mutant: Mutant, dir: string, seed: number): Promise<void> {
  const flags = `${flagsOf(mutant).join(" ")} --first ${seed} --seeds 1`;
  if (controls.has(flags)) return;
  const { found } = await trySeeds(mutant, dir, 1, ["--first", String(seed)]);
  if (found) throw new Error(`"deno task sim ${flags}" fails without a planted bug`);
  controls.add(flags);
}

/** @param start The flags that choose the first seed. */
async function trySeeds(
  mutant: Mutant,
  dir: string,
  seeds: number,
  start: readonly string[],
): Promise<Outcome> {
  const permissions = ["--no-prompt", "--no-check", "--allow-read", "--allow-env", "--allow-ffi"];
  const options = [
    ...flagsOf(mutant),
    ...["--jobs", "1", "--shrink", "0", "--seeds", String(seeds), ...start],
  ];
  const args = ["run", V8_FLAGS, ...permissions, "tests/sim/main.ts", ...options];
  const output = await run(Deno.execPath(), args, dir);
  if (!/^\d+ seeds, .* \d+ failed$/m.test(output)) {
    throw new Error(`"${mutant.name}" did not run: ${output.slice(-2000)}`);
  }
  const [, number, by = ""] = /^seed \S*?(\d+): (\S+) at event/m.exec(output) ?? [];
  return { seeds: Number(number ?? seeds), found: number !== undefined, by };
}

function worldOf(mutant: Mutant): WorldName {
  const others = ["backups", "regions", "together"] as const;
  return others.find((name) => mutant[name] === true) ?? "replication";
}

/** Runs `attempt` while the copy of the tree has the bug. */
async function withPlanted<T>(mutant: Mutant, dir: string, attempt: () => Promise<T>): Promise<T> {
  const originals = plantingsOf(mutant).map(({ file, edits }) => {
    const path = `${dir}/${file}`;
    const original = Deno.readTextFileSync(path);
    Deno.writeTextFileSync(path, planted(original, edits));
    return { path, original };
  });
  try {
    return await attempt();
  } finally {
    for (const { path, original } of originals.reverse()) Deno.writeTextFileSync(path, original);
  }
}

function isChosen(mutant: Mutant, only: string): boolean {
  return only.split(",").some((text) =>
    /^M\d+$/.test(text) ? numberOf(mutant) === text : mutant.name.includes(text)
  );
}

function describe({ found, seeds, by }: Outcome): string {
  if (!found) return seeds === 0 ? `NOT FOUND by ${by}` : `NOT FOUND in ${seeds} seeds`;
  return seeds === 0 ? `found by ${by}` : `found by ${by} in seed ${seeds}`;
}

async function main(): Promise<void> {
  const { flags } = flagsOrExit(USAGE);
  const seeds = Number(flags.get("--seeds") ?? 2000);
  const only = flags.get("--only") ?? "";
  const chosen = MUTANTS.filter((mutant) => isChosen(mutant, only));
  if (chosen.length === 0) exitUsage(USAGE, `No mutant's name contains "${only}"`);
  if (flags.has("--list")) {
    for (const { name, test } of chosen) {
      console.log(test === undefined ? name : `${name}: ${test}`);
    }
    return;
  }
  const old = outOfDate(chosen);
  if (old.length > 0) {
    console.error(`Out of date, their text is missing or ambiguous: ${old.join("; ")}`);
    Deno.exit(2);
  }
  const errors = await invalidCode(chosen);
  if (errors !== "") {
    console.error(`Some planted code is invalid:\n${errors}`);
    Deno.exit(2);
  }
  if (flags.has("--check")) return;
  const dir = Deno.makeTempDirSync({ prefix: "mutants_" });
  const before = readOutcomes(Deno.readTextFileSync(PAGE));
  // That seed injects the same kinds of faults even if the code has changed since.
  const lastSeed = (mutant: Mutant) => before.get(numberOf(mutant))?.seeds || 1;
  let missed = 0;
  try {
    await copyTree(dir);
    // Those that may take hundreds of seeds come last, so that an interrupted run has covered most.
    for (const mutant of chosen.sort((a, b) => lastSeed(a) - lastSeed(b))) {
      const startedAt = performance.now();
      const { name, test, filter = "" } = mutant;
      const outcome = await withPlanted(
        mutant,
        dir,
        () =>
          test === undefined
            ? trySeeds(mutant, dir, seeds, ["--try", String(lastSeed(mutant))])
            : tryTest(test, filter, dir),
      );
      if (outcome.found && test === undefined) await checkControl(mutant, dir, outcome.seeds);
      if (!outcome.found) missed++;
      const seconds = Math.round((performance.now() - startedAt) / 1000);
      console.log(`${name.padEnd(62)} ${describe(outcome)} (${seconds} s)`);
      if (!flags.has("--write")) continue;
      const result = new Map([[numberOf(mutant), outcome]]);
      Deno.writeTextFileSync(PAGE, writeOutcomes(Deno.readTextFileSync(PAGE), MUTANTS, result));
    }
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
  Deno.exit(missed === 0 ? 0 : 1);
}

await main();
