// deno task sim: runs seeds and prints what they reached; on a violation what replays it, made as small as a bounded
// time allows.

import process from "node:process";
import { suggestion } from "../../src/config/suggest.ts";
import { Chance } from "./chance.ts";
import { Coverage, unreached } from "./coverage.ts";
import { exitUsage, flagsOrExit, namesOf, type Usage } from "../support/flags.ts";
import {
  type Feature,
  FEATURES,
  loadWorld,
  type SeedOrder,
  type SeedReport,
  type SimWorld,
  WORLD_NAMES,
  type WorldName,
} from "./seed_report.ts";
import { type Bend, bendable, bendFlags, shrink } from "./shrink.ts";
import { drawSwarm } from "./swarm.ts";
import { formatEntry } from "./trace.ts";

const USAGE: Usage = {
  task: "sim",
  summary: "Runs production code under a seeded scheduler with a failing network, disk and clock.",
  flags: {
    "--world": { value: "NAME", help: `${WORLD_NAMES.join(", ")} (replication)` },
    "--seeds": { value: "N", help: "how many seeds (50)" },
    "--minutes": { value: "M", help: "until the time is over, instead of a number of seeds" },
    "--first": { value: "N", help: "number of the first seed (1)" },
    "--try": { value: "N", help: "number of a seed that runs before the others" },
    "--jobs": { value: "N", help: "threads (one per core; one with less than 100 seeds)" },
    "--keep-going": { value: "", help: "also after a violation" },
    "--seed": { value: "S", help: "one seed, by name" },
    "--trace": { value: "", help: "with --seed: every event, its effects and every fault" },
    "--ends": { value: "", help: "metas hear of ended processes, and cuts refuse, in every seed" },
    "--cuts": { value: "", help: "backups take cuts through all partitions, in every seed" },
    "--follows": { value: "", help: "a program has a named subscription in every seed" },
    "--loads": { value: "", help: "partitions take in tables from outside in every seed" },
    "--splits": { value: "", help: "partitions become two in every seed" },
    "--transactions": { value: "", help: "only transactions, scans, expiry and their restores" },
    "--histories": { value: "DIR", help: "what clients saw, one file per seed (task linearize)" },
    "--without": { value: "A,B", help: "kinds of faults that are switched off, or network" },
    "--often": { value: "A,B", help: "kinds of faults that are frequent in every seed" },
    "--clients": { value: "N", help: "at most so many clients" },
    "--events": { value: "N", help: "at most so many events before faults end" },
    "--shrink": { value: "SECONDS", help: "time to make a failing seed smaller (20); 0: do not" },
  },
  exitCodes:
    "Exit codes: 0 all is well; 1 a rule was broken, or a long run did not reach what it must;" +
    " 2 wrong flags.",
};

/** Flags that only one world takes. */
const WORLD_OF_FLAG: Readonly<Record<string, WorldName>> = {
  ...FEATURES,
  histories: "replication",
  without: "replication",
  often: "replication",
  clients: "replication",
  events: "replication",
};
/** A long run reports its progress this often. */
const PROGRESS_SEEDS = 50;

interface Flags extends Bend {
  world: WorldName;
  seeds: number;
  first: number;
  often: readonly string[];
  /** Number of the seed that runs before the others. */
  tried: number | undefined;
  seed: string | undefined;
  minutes: number | undefined;
  jobs: number;
  trace: boolean;
  features: SeedOrder["features"];
  histories: string;
  keepGoing: boolean;
  shrinkMs: number;
}

function readFlags(): Flags {
  const given = flagsOrExit(USAGE);
  const { flags } = given;
  const world = namesOf(USAGE, given, "--world", WORLD_NAMES)[0] as WorldName;
  for (const [name, needed] of Object.entries(WORLD_OF_FLAG)) {
    if (flags.has(`--${name}`) && needed !== world) {
      exitUsage(USAGE, `--${name} needs --world ${needed}`);
    }
  }
  const number = (flag: string, otherwise: number) => Number(flags.get(flag) ?? otherwise);
  const seed = flags.get("--seed");
  const minutes = flags.get("--minutes");
  const clash = (flag: string, others: readonly string[]) => {
    const other = flags.has(flag) ? others.find((name) => flags.has(name)) : undefined;
    if (other !== undefined) exitUsage(USAGE, `${flag} and ${other} exclude each other`);
  };
  clash("--seed", ["--seeds", "--minutes", "--first", "--try", "--keep-going", "--jobs"]);
  clash("--minutes", ["--seeds"]);
  if (flags.has("--trace") && seed === undefined) exitUsage(USAGE, "--trace needs --seed");
  const shrinkMs = 1000 * number("--shrink", 20);
  if (!(shrinkMs >= 0)) exitUsage(USAGE, "--shrink takes seconds, or 0");
  const seeds = number("--seeds", 50);
  const isShort = minutes === undefined && seeds < 100;
  return {
    ...{ world, seeds, seed, shrinkMs, first: number("--first", 1) },
    tried: flags.has("--try") ? number("--try", 0) : undefined,
    minutes: minutes === undefined ? undefined : Number(minutes),
    jobs: number("--jobs", isShort ? 1 : navigator.hardwareConcurrency),
    trace: flags.has("--trace"),
    features: (Object.keys(FEATURES) as Feature[]).filter((name) => flags.has(`--${name}`)),
    histories: flags.get("--histories") ?? "",
    keepGoing: flags.has("--keep-going"),
    without: kinds("--without", flags.get("--without")),
    often: kinds("--often", flags.get("--often")),
    clients: number("--clients", 0),
    events: number("--events", 0),
  };
}

function kinds(flag: string, text = ""): string[] {
  const known = bendable(drawSwarm(new Chance("any")));
  const named = text.split(",").filter((name) => name !== "");
  for (const name of named) {
    if (known.includes(name)) continue;
    const hint = suggestion(name, known) || `: ${known.join(", ")}`;
    exitUsage(USAGE, `${flag} knows no "${name}"${hint}`);
  }
  return named;
}

/** Runs one order after the other in another thread. */
class Thread {
  readonly #worker = new Worker(new URL("./seed_worker.ts", import.meta.url), { type: "module" });

  run(order: SeedOrder): Promise<SeedReport> {
    return new Promise((resolve, reject) => {
      this.#worker.onmessage = ({ data }: MessageEvent<SeedReport>) => resolve(data);
      this.#worker.onerror = (event) => reject(new Error(event.message));
      this.#worker.postMessage(order);
    });
  }

  close(): void {
    this.#worker.terminate();
  }
}

/** What all seeds so far gave. */
class Totals {
  readonly coverage = new Coverage();
  readonly failed: SeedReport[] = [];
  seeds = 0;
  events = 0;
  operations = 0;

  add(report: SeedReport): void {
    this.seeds++;
    this.events += report.events;
    this.operations += report.operations;
    this.coverage.addAll(report.coverage);
    if (report.failure !== undefined) this.failed.push(report);
  }
}

function* seedNumbers({ first, tried }: Flags): Generator<number, never> {
  if (tried !== undefined) yield tried;
  for (let number = first;; number++) if (number !== tried) yield number;
}

async function runMany(world: SimWorld, flags: Flags): Promise<Totals> {
  const totals = new Totals();
  const startedAt = performance.now();
  const numbers = seedNumbers(flags);
  let started = 0;
  const isOver = () => {
    if (totals.failed.length > 0 && !flags.keepGoing) return true;
    if (flags.minutes === undefined) return started >= flags.seeds;
    return performance.now() - startedAt > flags.minutes * 60_000;
  };
  const work = async (run: (order: SeedOrder) => Promise<SeedReport>) => {
    while (!isOver()) {
      started++;
      const report = await run(orderOf(flags, world.seedOf(numbers.next().value)));
      totals.add(report);
      if (totals.seeds % PROGRESS_SEEDS === 0) console.error(`... ${totals.seeds} seeds`);
      if (report.failure === undefined) continue;
      if (flags.keepGoing) {
        console.log(`seed ${report.seed}: ${report.failure.message.slice(0, 300)}`);
      } else if (totals.failed.length === 1) await tell(world, report, flags);
    }
  };
  if (flags.jobs === 1) await work((order) => world.run(order));
  else {
    const threads = Array.from({ length: flags.jobs }, () => new Thread());
    await Promise.all(threads.map((thread) => work((order) => thread.run(order))));
    for (const thread of threads) thread.close();
  }
  return totals;
}

function orderOf(flags: Flags, seed: string): SeedOrder {
  const { world, features, histories, without, often, clients, events } = flags;
  return { world, seed, features, histories, bend: { without, often, clients, events } };
}

async function main(): Promise<void> {
  const flags = readFlags();
  const world = await loadWorld(flags.world);
  if (flags.seed !== undefined) {
    const onTrace = flags.trace
      ? (entry: Parameters<typeof formatEntry>[0]) => console.log(formatEntry(entry))
      : undefined;
    const report = await world.run(orderOf(flags, flags.seed), onTrace);
    await tell(world, report, flags);
    Deno.exit(report.failure === undefined ? 0 : 1);
  }
  const startedAt = performance.now();
  const { coverage, failed, seeds, events, operations } = await runMany(world, flags);
  const seconds = (performance.now() - startedAt) / 1000;
  const { user, system } = process.cpuUsage();
  const cpuSeconds = (user + system) / 1e6;
  for (const [name, count] of coverage.entries()) console.log(`${name.padEnd(28)} ${count}`);
  console.log(
    `${seeds} seeds, ${events} events, ${operations} operations, ` +
      `${Math.round(events / seconds)} events/s, ${
        Math.round(events / cpuSeconds)
      } per CPU second, ` +
      `${failed.length} failed`,
  );
  // Seeds that are bent towards something do not reach everything.
  const isBent = flags.features.length + flags.without.length + flags.often.length > 0;
  const missing = isBent ? [] : unreached(coverage, world.required);
  if (missing.length > 0) console.log(`Never reached: ${missing.join(", ")}`);
  // Fewer seeds may miss something by chance.
  const isWeak = missing.length > 0 && seeds >= world.requiredSeeds && failed.length === 0;
  if (isWeak) console.log(`That is a failure: ${world.requiredSeeds} seeds must reach all of them`);
  Deno.exit(failed.length === 0 && !isWeak ? 0 : 1);
}

/** The commit that is checked out; a seed means something only together with it. */
function commit(): string {
  try {
    const root = new URL("../../", import.meta.url).pathname;
    let git = `${root}.git`;
    // A second working tree has a file that names the place.
    if (Deno.statSync(git).isFile) git = Deno.readTextFileSync(git).trim().slice(8);
    const head = Deno.readTextFileSync(`${git}/HEAD`).trim();
    if (!head.startsWith("ref: ")) return head;
    const common = git.replace(/\/worktrees\/[^/]+$/, "");
    return Deno.readTextFileSync(`${common}/${head.slice(5)}`).trim();
  } catch {
    return "unknown";
  }
}

async function tell(world: SimWorld, report: SeedReport, flags: Flags): Promise<void> {
  const { seed, hash, events, failure, swarm, tail } = report;
  if (failure === undefined) {
    console.log(`seed ${seed}: ok, ${hash === "" ? "" : `hash ${hash}, `}${events} events`);
    return;
  }
  for (const line of tail) console.log(line);
  if (swarm !== undefined) console.log(JSON.stringify(swarm));
  console.log(failure.stack);
  console.log(`seed ${seed}: ${failure.rule} at event ${events}, commit ${commit()}`);
  const order = orderOf(flags, seed);
  console.log(`Replay: ${replay(order)}`);
  if (flags.trace || flags.shrinkMs === 0 || swarm === undefined) return;
  const smaller = await shrunk(world, report, order, flags.shrinkMs);
  if (smaller === undefined) return console.log("Nothing smaller breaks the same rule");
  console.log(`Smaller, ${smaller.events} events: ${replay({ ...order, bend: smaller.bend })}`);
}

function replay({ world, seed, features, bend }: SeedOrder): string {
  const name = /^[\w.-]+$/.test(seed) ? seed : JSON.stringify(seed);
  const flags = features.map((feature) => ` --${feature}`).join("") + bendFlags(bend);
  return `npx -y deno@2.9.6 task sim --world ${world} --seed ${name}${flags} --trace`;
}

/** A smaller run that breaks the same rule; undefined if none was found in time. */
async function shrunk(
  world: SimWorld,
  { failure, swarm }: SeedReport,
  order: SeedOrder,
  ms: number,
): Promise<{ bend: Bend; events: number } | undefined> {
  const isOver = ((until) => () => performance.now() > until)(performance.now() + ms);
  let found: { bend: Bend; events: number } | undefined;
  await shrink(swarm!, order.bend, async (bend) => {
    const report = await world.run({ ...order, histories: "", bend });
    if (report.failure?.rule !== failure!.rule) return undefined;
    found = { bend, events: report.events };
    return report.events;
  }, isOver);
  return found;
}

await main();
