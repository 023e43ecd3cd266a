// deno task sim:mutants: plants each deliberate bug in a copy of the tree and counts the seeds until the
// simulator finds it.

import { exitUsage, flagsOrExit, type Usage } from "../support/flags.ts";
import { type Mutant, numberOf, type Planting, plantingsOf } from "./mutant.ts";
import { type Outcome, writeOutcomes } from "./mutant_outcomes.ts";
import { MUTANTS } from "./mutants.ts";
import { type Feature, FEATURES } from "./seed_report.ts";

const USAGE: Usage = {
  task: "sim:mutants",
  summary:
    "Plants known bugs in a copy of the tree, one at a time, and counts the seeds until each is found.",
  flags: {
    "--seeds": { value: "N", help: "give up after N seeds (2000)" },
    "--only": { value: "TEXT", help: "mutants whose name contains TEXT" },
    "--list": { value: "", help: "their names, and files of tests that find them; run nothing" },
    "--check": { value: "", help: "only check that the text of each is still in the tree" },
    "--write": { value: "", help: "put the results into tests/sim/README.md" },
  },
  exitCodes:
    "Exit codes: 0 all were found; 1 some were not; 2 wrong flags, or a mutant's text is not in " +
    "the tree.",
};

const ROOT = new URL("../../", import.meta.url).pathname;
const COPIED = [
  "src",
  "storage",
  "roles",
  "tests/support",
  "tests/sim",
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

/** Names of mutants whose text is not in the tree any more. */
function outOfDate(chosen: readonly Mutant[]): string[] {
  const isIn = ({ file, edits }: Planting) => {
    const text = Deno.readTextFileSync(`${ROOT}${file}`);
    return edits.every(([from]) => text.includes(from));
  };
  return chosen.filter((mutant) => !plantingsOf(mutant).every(isIn)).map(({ name }) => name);
}

/** @returns What a file of tests says of the tree; its name stands for who found the bug. */
async function tryTest(test: string, dir: string): Promise<Outcome> {
  const output = await run(Deno.execPath(), ["test", "-A", "--no-check", test], dir);
  const by = test.slice(test.lastIndexOf("/") + 1);
  // An endless loop ends so.
  if (output.includes("JavaScript out of memory")) return { seeds: 0, found: true, by };
  const summary = /(\d+) passed.* (\d+) failed/.exec(output);
  if (summary === null) throw new Error(`${test} did not run: ${output.slice(-2000)}`);
  return { seeds: 0, found: summary[2] !== "0", by };
}

async function tryMutant(mutant: Mutant, dir: string, seeds: number): Promise<Outcome> {
  const plantings = plantingsOf(mutant);
  for (const { file, edits } of plantings) {
    let text = Deno.readTextFileSync(`${dir}/${file}`);
    for (const [from, to] of edits) text = text.replace(from, () => to);
    Deno.writeTextFileSync(`${dir}/${file}`, text);
  }
  const permissions = ["--no-prompt", "--no-check", "--allow-read", "--allow-env", "--allow-ffi"];
  const features = (Object.keys(FEATURES) as Feature[]).filter((name) => mutant[name] === true);
  const limits = ["--seeds", String(seeds)];
  const world = (["backups", "regions", "together"] as const).find((name) => mutant[name] === true);
  const options = [
    "--world",
    world ?? "replication",
    "--jobs",
    "1",
    "--shrink",
    "0",
    ...features.map((name) => `--${name}`),
  ];
  const program = ["tests/sim/main.ts", ...options];
  const what = ["run", ...permissions, ...program, ...limits];
  const { test } = mutant;
  const tested = test === undefined ? undefined : await tryTest(test, dir);
  const output = tested === undefined ? await run(Deno.execPath(), what, dir) : "";
  for (const { file } of plantings) Deno.copyFileSync(`${ROOT}${file}`, `${dir}/${file}`);
  if (tested !== undefined) return tested;
  const summary = /^(\d+) seeds, .* (\d+) failed$/m.exec(output);
  if (summary === null) throw new Error(`"${mutant.name}" did not run: ${output.slice(-2000)}`);
  const by = /^seed \S+: (\S+) at event/m.exec(output)?.[1] ?? "";
  return { seeds: Number(summary[1]), found: summary[2] !== "0", by };
}

async function main(): Promise<void> {
  const { flags } = flagsOrExit(USAGE);
  const seeds = Number(flags.get("--seeds") ?? 2000);
  const only = flags.get("--only") ?? "";
  const chosen = MUTANTS.filter(({ name }) => name.includes(only));
  if (chosen.length === 0) exitUsage(USAGE, `No mutant's name contains "${only}"`);
  if (flags.has("--list")) {
    for (const { name, test } of chosen) {
      console.log(test === undefined ? name : `${name}: ${test}`);
    }
    return;
  }
  const old = outOfDate(chosen);
  if (old.length > 0) {
    console.error(`Out of date, their text is not in the tree: ${old.join("; ")}`);
    Deno.exit(2);
  }
  if (flags.has("--check")) return;
  const dir = Deno.makeTempDirSync({ prefix: "mutants_" });
  const results = new Map<string, Outcome>();
  let missed = 0;
  try {
    await copyTree(dir);
    for (const mutant of chosen) {
      const { found, seeds: used, by } = await tryMutant(mutant, dir, seeds);
      if (!found) missed++;
      const text = found ? `found by ${by} after ${used} seeds` : `NOT FOUND in ${used} seeds`;
      console.log(`${mutant.name.padEnd(62)} ${text}`);
      results.set(numberOf(mutant), { found, seeds: used, by });
    }
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
  if (flags.has("--write")) {
    const page = `${ROOT}tests/sim/README.md`;
    Deno.writeTextFileSync(page, writeOutcomes(Deno.readTextFileSync(page), MUTANTS, results));
  }
  Deno.exit(missed === 0 ? 0 : 1);
}

await main();
