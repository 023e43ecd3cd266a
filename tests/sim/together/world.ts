// One world in which everything that clusters do happens at once: tables change their names, are dropped, made anew, restored and
// split, while programs write and servers fail. In the end each row must be where its program was told that it is.
// docs/internals/testing.md, "Combined simulation".

import { loadCommands } from "../../../roles/replica/services/redis/structure_handlers.ts";
import { withoutAmbient } from "../ambient.ts";
import { Chance } from "../chance.ts";
import { Coverage } from "../coverage.ts";
import { Violation } from "../env.ts";
import { Network } from "../network.ts";
import { Lines } from "../regions_lines.ts";
import { Scheduler } from "../scheduler.ts";
import { drawSwarm } from "../swarm.ts";
import { Trace } from "../trace.ts";
import { SimCluster } from "./cluster.ts";
import { Bank, BANK_NAMES } from "./bank.ts";
import { Isolation } from "./isolation.ts";
import { Ledger } from "./ledger.ts";
import { Operator } from "./operator.ts";
import { FollowerProgram } from "./followers.ts";
import { MIRROR_TABLE, Mirrors } from "./mirrors.ts";
import { drawPlan, type Plan, TRANSACTIONS_ONLY } from "./plan.ts";
import { ReaderProgram } from "./readers.ts";
import { REDIS_TABLE, RedisPrograms } from "./redis_programs.ts";
import { FORCED, SHARED } from "./shared.ts";
import { TABLES } from "./tables.ts";
import { microtasksDone, simulateTime } from "./time.ts";
import { User } from "./users.ts";

export interface TogetherOptions {
  readonly seed: string;
  readonly onTrace?: Trace["onEntry"];
  /** See {@link TRANSACTIONS_ONLY}. */
  readonly transactionsOnly?: boolean;
}

/** What a run reached. */
export interface TogetherResult {
  readonly coverage: Coverage;
  readonly failure: Error | undefined;
  readonly events: number;
  readonly virtualMs: number;
  readonly writes: number;
  readonly tail: (count: number) => string[];
}

const END_MS = 60_000;
const SKEW_MS = 150;
/** Backups that disturb each other's cuts pause for half a minute, some times, and a command whose answer is lost waits a minute. */
const COMMANDS_MS = 240_000;

/** See the file comment. */
class World {
  readonly coverage = new Coverage();
  readonly trace = new Trace();
  readonly clusters: readonly SimCluster[];
  readonly ledger = new Ledger();
  readonly #network: Network;
  readonly #users: User[] = [];
  readonly #operators: readonly Operator[];
  readonly #followers: FollowerProgram[] = [];
  readonly #readers: ReaderProgram[] = [];
  readonly #plan: Plan;
  /** Of the first cluster, in some worlds. */
  #bank: Bank | undefined;
  /** The same. */
  #redis: RedisPrograms | undefined;
  #isolation: Isolation | undefined;
  #mirrors: Mirrors | undefined;

  constructor({ seed, onTrace, transactionsOnly }: TogetherOptions, readonly scheduler: Scheduler) {
    const chance = new Chance(seed);
    const { network: rates } = drawSwarm(chance);
    const { trace, coverage } = this;
    trace.onEntry = onTrace;
    const network = this.#network = new Network(
      scheduler,
      chance,
      { ...rates, delayTypicalMs: Math.min(2, rates.delayTypicalMs) },
      (name) => coverage.hit(name),
    );
    const around = { seed, scheduler, network, coverage, trace };
    const plan = this.#plan = transactionsOnly
      ? TRANSACTIONS_ONLY
      : drawPlan(chance.stream("plan"));
    const names = ["west", "east", "north"].slice(0, plan.clusters);
    this.clusters = names.map((name, i) => new SimCluster(i + 1, name, around));
    this.#operators = this.clusters.map((cluster) => {
      const others = this.clusters.filter((one) => one !== cluster);
      return new Operator(cluster, others, { ledger: this.ledger, plan });
    });
  }

  async run(): Promise<void> {
    await this.#prepare();
    await this.#finish();
  }

  /** Creates the tables, and runs the programs under faults. */
  async #prepare(): Promise<void> {
    const { scheduler, clusters } = this;
    const prepared = Promise.all(this.#operators.map((one) => one.prepare()));
    await this.#settled("tables", prepared, COMMANDS_MS);
    // One of two masters has the table before it hears of the other one.
    for (const operator of this.#operators) {
      await this.#settled("sharing", operator.share(), COMMANDS_MS);
    }
    const [{ env }] = this.clusters as [SimCluster];
    const isOnly = this.#plan === TRANSACTIONS_ONLY;
    const isSkewed = isOnly && env.chance.stream("has skew").chance(0.3);
    if (isSkewed) clusters[0]!.skewClocks(SKEW_MS);
    if (isOnly || (this.#plan.line === undefined && env.chance.stream("bank").chance(0.5))) {
      this.#bank = new Bank(env, this.#plan.archives);
      await this.#settled("bank", this.#bank.open(), COMMANDS_MS);
      if (isOnly || env.chance.stream("has isolation").chance(0.5)) {
        this.#isolation = new Isolation(clusters[0]!);
        await this.#settled("isolation", this.#isolation.open(), COMMANDS_MS);
      }
    }
    if (!isOnly && this.#plan.line === undefined && env.chance.stream("has redis").chance(0.4)) {
      this.#redis = new RedisPrograms(env);
      await this.#settled("redis", this.#redis.open(), COMMANDS_MS);
    }
    if (!isOnly && this.#plan.line === undefined && env.chance.stream("has mirrors").chance(0.4)) {
      this.#mirrors = new Mirrors(env);
      await this.#settled("mirrors", this.#mirrors.open(), COMMANDS_MS);
    }
    // Until then nothing was to go wrong: a table is shared when every server has answered, and all accounts are opened at one
    // moment, for which servers that fail twice a second may leave no time.
    for (const { env } of clusters) env.quietUntil = 0;
    if (!isOnly) this.#employ();
    this.#redis?.start();
    this.#mirrors?.start();
    this.#isolation?.start(!isSkewed && env.swarm.faults.wrongClockMs === 0);
    if (!isOnly) { for (const operator of this.#operators) operator.begin(); }
    const until = scheduler.now + this.#plan.busyMs;
    await this.#runWhile(() => scheduler.now < until);
  }

  /** Ends the faults, and judges the results. */
  async #finish(): Promise<void> {
    const { clusters } = this;
    for (const operator of this.#operators) operator.stop();
    for (const cluster of clusters) cluster.heal();
    this.#network.heal();
    this.#network.lineMs = () => 0;
    for (const user of this.#users) user.stop();
    for (const reader of this.#readers) reader.stop();
    for (const follower of this.#followers) follower.settle();
    this.#bank?.stop();
    this.#mirrors?.stop();
    const isolationEnds = this.#isolation?.stop();
    const redisEnds = this.#redis?.stop();
    // Its end may come after that of the run.
    redisEnds?.catch(() => {});
    const firstOf = (problem: (cluster: SimCluster) => unknown) => () =>
      clusters.map(problem).find((one) => one !== undefined);
    await this.#until("servers", firstOf((cluster) => cluster.unserved));
    await this.#until(
      "operators",
      () => this.#operators.find(({ busy }) => busy !== undefined)?.busy,
      COMMANDS_MS,
    );
    await this.#until("programs", () => this.#users.find(({ running }) => running > 0)?.id);
    await this.#until("readers", () => this.#readers.find(({ isBusy }) => isBusy)?.id);
    await this.#until("servers again", firstOf((cluster) => cluster.unserved));
    if (isolationEnds !== undefined) await this.#settled("isolation", isolationEnds);
    if (this.#bank !== undefined) {
      const clerks = () => this.#bank!.running > 0 ? this.#bank!.running : undefined;
      await this.#until("clerks", clerks, COMMANDS_MS);
      await this.#settled("balances", this.#bank.judge(), COMMANDS_MS);
      await this.#until("locks", () => this.clusters[0]!.openTransaction(BANK_NAMES));
    }
    if (this.#redis !== undefined) {
      await this.#settled("Redis clients", redisEnds!);
      await this.#settled("jobs", this.#redis.judge());
    }
    await this.#judgeTables();
  }

  /** When all restores have ended, each row is where its program was told that it is. */
  async #judgeTables(): Promise<void> {
    const { clusters, ledger } = this;
    // A late request could begin a restore while the tables are judged.
    this.#network.losesLate = true;
    await this.#settled("restores", Promise.all(this.#operators.map((one) => one.finish())));
    await this.#judgeShared();
    for (const cluster of clusters) {
      const found = await this.#settled(
        "rows",
        Promise.all(
          cluster.tables.filter(({ name }) =>
            ![...BANK_NAMES, REDIS_TABLE, MIRROR_TABLE].includes(name)
          )
            .map((table) => cluster.served(table)),
        ),
      );
      const there = found.filter((one) => one !== undefined);
      ledger.judge(cluster, there, (name) => this.coverage.hit(name));
    }
  }

  /** Programs begin. */
  #employ(): void {
    const { clusters, ledger: { writes } } = this;
    const isShared = clusters.length > 1;
    const { line, peers } = this.#plan;
    const isBusy = line !== undefined;
    const names = isBusy ? [SHARED] : isShared ? [...TABLES, SHARED, SHARED] : TABLES;
    if (isBusy) {
      const lines = new Lines(line, this.scheduler, (what) => this.coverage.hit(what));
      this.#network.lineMs = (from, to, envelope) => lines.takeMs(from, to, envelope);
    }
    for (const cluster of isBusy ? [] : clusters) {
      const id = `${cluster.name}-s1:1`;
      this.#readers.push(new ReaderProgram(id, cluster, this.ledger, TABLES));
    }
    for (const { env, name } of clusters) {
      const count = isShared ? 3 : 4;
      for (let i = 1; i <= count; i++) {
        this.#users.push(new User(`${name}-c${i}:1`, { env, name, names, writes, isBusy }));
      }
    }
    if (!isShared) return;
    const envs = clusters.map(({ env }) => env);
    const home = () => {
      const master = clusters.find((one) => one.mastersOf(SHARED)?.includes(one.id));
      return clusters.indexOf(master!);
    };
    this.#followers.push(new FollowerProgram("follower", envs, SHARED, home, peers));
  }

  /** All clusters have the same in the end, and who follows has heard of it. */
  async #judgeShared(): Promise<void> {
    const { clusters, ledger, coverage } = this;
    if (clusters.length < 2) return;
    const { peers } = this.#plan;
    const counts = !peers && coverage.get(FORCED) === 0;
    const deadline = this.scheduler.now + END_MS;
    // Where it begins with the rows, it hears of none that have ended.
    const written = ledger.lasting(clusters);
    for (;;) {
      const copies = await this.#settled(
        "copies",
        Promise.all(clusters.map(async (cluster) => {
          const info = cluster.tables.find(({ name }) => name === SHARED)!;
          return (await cluster.served(info))!;
        })),
      );
      const problem = ledger.problemOfShared(clusters, copies, counts);
      const missed = this.#followers.map((one) => one.missing(written)).find((one) => one);
      if (problem === undefined && missed === undefined) return coverage.hit("judged.shared");
      if (this.scheduler.now > deadline) {
        if (problem === undefined) throw new Violation("feed", "A change was never told", missed);
        throw new Violation("shared", "Clusters do not have what was acknowledged", problem);
      }
      const until = this.scheduler.now + 500;
      await this.#runWhile(() => this.scheduler.now < until);
    }
  }

  /** Nothing of it stays in the memory of the thread. */
  end(): void {
    for (const { machines } of this.clusters) for (const { process } of machines) process?.die();
  }

  async #settled<T>(stage: string, promise: Promise<T>, ms = END_MS): Promise<T> {
    let isOver = false;
    promise.then(() => isOver = true, () => isOver = true);
    const deadline = this.scheduler.now + ms;
    await this.#runWhile(() => !isOver && this.scheduler.now <= deadline);
    if (!isOver) {
      const waiting = this.#operators.flatMap(({ waitsFor }) => waitsFor ?? []);
      throw new Violation("liveness", `Not in time: ${stage}`, waiting);
    }
    return await promise;
  }

  async #until(stage: string, missing: () => unknown, ms = END_MS): Promise<void> {
    const deadline = this.scheduler.now + ms;
    for (;;) {
      const what = missing();
      if (what === undefined) return;
      if (this.scheduler.now > deadline) {
        throw new Violation("liveness", `Not in time: ${stage}`, what);
      }
      const until = this.scheduler.now + 100;
      await this.#runWhile(() => this.scheduler.now < until);
    }
  }

  async #runWhile(goesOn: () => boolean): Promise<void> {
    while (goesOn()) {
      if (this.scheduler.next() === undefined) {
        throw new Violation("liveness", "Nothing is planned any more", {});
      }
      // Every chain of promises ends first: what is left would plan its timers in the name of the next process, and lose them
      // with that one.
      await microtasksDone();
      for (const cluster of this.clusters) {
        if (cluster.env.fatal !== undefined) throw cluster.env.fatal;
        cluster.look();
      }
    }
  }
}

/** Runs one seed. */
export async function runTogether(options: TogetherOptions): Promise<TogetherResult> {
  let world: World | undefined;
  let failure: Error | undefined;
  // Servers would load them with the first request, and a run waits for nothing but its own time.
  await loadCommands();
  await withoutAmbient(options.seed, async () => {
    const scheduler = new Scheduler(options.seed);
    const restore = simulateTime(scheduler);
    try {
      world = new World(options, scheduler);
      await world.run();
    } finally {
      world?.end();
      restore();
    }
  }).catch((error) => failure = error);
  const { coverage, scheduler, trace, ledger } = world!;
  return {
    ...{ coverage, failure, events: scheduler.events, virtualMs: scheduler.now },
    ...{ writes: ledger.writes.length, tail: (count) => trace.tail(count) },
  };
}
