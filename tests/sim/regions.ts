// Two or three clusters under one scheduler: a table lives in all of them, and the lines between them fail, beside everything
// that goes wrong in each, and what their operators want. In the end all must have equal rows. What ships and takes rows, and
// who writes them, is decided by the production code of whole servers and meta servers. docs/internals/testing.md, "Several clusters".

import { withoutAmbient } from "./ambient.ts";
import { between, Chance } from "./chance.ts";
import { Coverage } from "./coverage.ts";
import { Violation } from "./env.ts";
import { operationsByObject } from "./history.ts";
import { checkLinearizable } from "./linearizability.ts";
import { Network } from "./network.ts";
import { Lines } from "./regions_lines.ts";
import { drawPlan, type Plan, type RegionsKind } from "./regions_plan.ts";
import { Region, type SharedWorld } from "./regions_side.ts";
import { RegionsWatch } from "./regions_watch.ts";
import { Scheduler } from "./scheduler.ts";
import { drawSwarm } from "./swarm.ts";
import { Trace } from "./trace.ts";

/** How a run is made. */
export interface RegionsOptions {
  readonly seed: string;
  readonly kind: RegionsKind;
  readonly onTrace?: Trace["onEntry"];
}

/** What a run reached. */
export interface RegionsResult {
  readonly coverage: Coverage;
  readonly failure: Error | undefined;
  readonly events: number;
  readonly rows: number;
  readonly tail: (count: number) => string[];
}

const TURNS = 24;
/** Streams break all the time, or never. */
const LOG_BYTES_MAX = [4000, 1e9] as const;
/** Nothing is written any more: how long that is watched, ms, and how many mutations that may bring, of all partitions. */
const IDLE_MS = 60_000;
const IDLE_MUTATIONS = 80;
const LOG_CHECK_MS = 100;
/** `add_dup` needs two meta leaders that stay for seconds. If it has not succeeded by this time, faults pause until it has. */
const UNSHARED_MS = 180_000;
/** What nothing disturbs ends within so long, ms. */
const CALM_MS = 300_000;
/** A stream that has nothing to send asks its target within so long, ms. */
const ASKED_MS = 12_000;

/** See the file comment. */
class Clusters {
  readonly #plan: Plan;
  readonly #shared: SharedWorld;
  readonly #regions: readonly Region[];
  readonly #chance: Chance;
  readonly #isWhole: boolean;
  /** Partitions lose their history now and then. */
  readonly #loses: boolean;
  #healed = false;

  constructor({ seed, kind, onTrace }: RegionsOptions) {
    const scheduler = new Scheduler(seed);
    const coverage = new Coverage();
    const chance = this.#chance = new Chance(seed);
    const plan = this.#plan = drawPlan(kind, chance);
    const { clusters, writers, splits, line } = plan;
    const { network: rates } = drawSwarm(chance);
    const count = (name: string) => coverage.hit(name);
    const network = new Network(scheduler, chance, rates, count);
    const draw = chance.stream("world");
    const distance = draw.chance(0.5) ? 0 : between(draw, 5, 75);
    if (line === undefined) {
      network.distanceMs = (from, to) => from.slice(0, 5) === to.slice(0, 5) ? 0 : distance;
    } else {
      const lines = new Lines(line, scheduler, count);
      network.lineMs = (from, to, envelope) => lines.takeMs(from, to, envelope);
    }
    const logBytesMax = draw.pick(LOG_BYTES_MAX);
    this.#isWhole = logBytesMax === LOG_BYTES_MAX[1];
    const trace = new Trace();
    trace.onEntry = onTrace;
    const watch = new RegionsWatch({
      keepsLog: this.#isWhole,
      count: (name) => {
        count(name);
        if (clusters === 3) count(name.replace(".", ".three."));
        else if (splits > 0) count(name.replace(".", ".halved."));
      },
    });
    const hasMetas = writers === "turns" || line !== undefined || draw.chance(0.5);
    this.#loses = hasMetas && splits === 0 && draw.chance(0.4);
    const own = { hasPeers: writers === "all", hasMetas, logBytesMax, splits };
    const asksRoutes = line !== undefined;
    this.#shared = { seed, scheduler, network, coverage, trace, watch, asksRoutes, ...own };
    const names = ["west", "east", "north"].slice(0, clusters);
    const regions = this.#regions = names.map((name, i) => new Region(i + 1, name, this.#shared));
    for (const region of regions) region.others = regions.filter((one) => one !== region);
    for (const { machines } of regions) for (const machine of machines) machine.start();
    this.#cutLater();
    if (hasMetas) void this.#operate();
  }

  /** Operators begin to share the table, and then do what operators do. */
  async #operate(): Promise<void> {
    const { hasPeers: peer, coverage, watch, splits, scheduler, network } = this.#shared;
    const draw = this.#chance.stream("splits");
    for (const [i, from] of this.#regions.entries()) {
      // Of several masters each tells the clusters that it ships to.
      if (i > 0 && !peer) break;
      for (const to of this.#regions.slice(i + 1)) {
        const { partitions: remotePartitions, replicaCount: remoteReplicas } = to.env.swarm;
        // One more master is added when the others are well, for all have a part in that.
        const isThird = peer && to !== this.#regions[1];
        for (const { env } of this.#regions) env.quietUntil = isThird ? Infinity : 0;
        if (isThird) network.endSlowness();
        await from.operator.share(to.record, { peer, remotePartitions, remoteReplicas });
        for (const { env } of this.#regions) env.quietUntil = 0;
      }
    }
    coverage.hit("regions.shared");
    for (const region of this.#regions) {
      region.operator.meddle({
        maySwitch: this.#plan.writers === "turns",
        pausesBriefly: this.#plan.waits,
        onEnd: () => watch.ended(),
      });
      const ms = this.#plan.splitMs * draw.float();
      if (splits > 0 && ms === 0) region.split();
      else if (splits > 0) scheduler.after(ms, "operator", undefined, () => region.split());
    }
  }

  get result(): Omit<RegionsResult, "failure" | "rows"> {
    const { coverage, scheduler, trace } = this.#shared;
    for (const name of ["breaks", "retries", "rows"] as const) {
      const sum = this.#regions.reduce((all, region) => all + region.sum(name), 0);
      coverage.addAll([[`shipped.${name}`, sum]]);
    }
    return { coverage, events: scheduler.events, tail: (count) => trace.tail(count) };
  }

  /** The line between two clusters breaks, one way or both, for shorter or longer than a log is kept. */
  #cutLater(): void {
    const { scheduler, network, coverage } = this.#shared;
    const draw = this.#chance.stream("lines");
    // Over a longer way streams need longer to come to something.
    const [pauseMs, cutMs] = this.#plan.waits ? [12_000, 4000] : [6000, 8000];
    scheduler.after(between(draw, 500, pauseMs), "line", undefined, () => {
      if (this.#healed) return;
      const away = this.#regions.length === 2 ? 2 : this.#chance.stream("away").below(3);
      const [west, east] = this.#regions.filter((_, i) => i !== away).map(({ nodes }) => nodes);
      const ways = draw.pick([[true, true], [true, false], [false, true]] as const);
      const set = (cut: boolean) => {
        for (const a of west!) {
          for (const b of east!) {
            if (ways[0]) network.setCut(a, b, cut);
            if (ways[1]) network.setCut(b, a, cut);
          }
        }
      };
      coverage.hit("regions.cut");
      set(true);
      const forMs = between(draw, 200, cutMs);
      const dice = draw.float();
      const region = draw.pick(this.#regions);
      const isQuiet = scheduler.now < region.env.quietUntil;
      if (isQuiet) coverage.hit("regions.quiet");
      else if (dice < 0.2) this.#darken(region, forMs);
      else if (this.#loses && dice < 0.3 && coverage.get("regions.shared") > 0) {
        region.loseHistory(draw);
      }
      scheduler.after(forMs, "line", undefined, () => {
        set(false);
        this.#cutLater();
      });
    });
  }

  /** All servers of a cluster are gone for a while. */
  #darken({ machines }: Region, forMs: number): void {
    this.#shared.coverage.hit("regions.dark");
    for (const machine of machines) machine.crash("power");
    this.#shared.scheduler.after(forMs, "light", undefined, () => {
      for (const machine of machines) machine.start();
    });
  }

  /** @returns How many rows there are in the end */
  async run(): Promise<number> {
    const { scheduler, network } = this.#shared;
    const { events, waits } = this.#plan;
    const isShared = () => this.#shared.coverage.get("regions.shared") > 0;
    while (waits && !isShared()) {
      await this.#next();
      if (scheduler.now < UNSHARED_MS) continue;
      for (const { env } of this.#regions) {
        env.quietUntil = Math.max(env.quietUntil, scheduler.now + 1000);
      }
      if (scheduler.now > UNSHARED_MS + CALM_MS) {
        throw new Violation("liveness", "The table is not shared in time", { now: scheduler.now });
      }
    }
    const until = events + (waits ? scheduler.events : 0);
    while (scheduler.events < until) await this.#next();
    this.#healed = true;
    for (const { env, faults } of this.#regions) {
      env.healed = true;
      faults.heal();
    }
    network.heal();
    const masters = await this.#masters();
    for (const { env } of masters) {
      for (const ghost of env.watch.ghosts.values()) ghost.expectProgress();
    }
    await this.#until("masters", () => firstOf(masters, (region) => region.sick(false)));
    const clients = this.#regions.flatMap((region) => region.clients);
    for (const client of clients) client.stop();
    await this.#until("clients", () => clients.find(({ running }) => running > 0)?.id);
    // A delayed request may have paused a stream again. None may arrive after the operators' last start_dup.
    network.losesLate = true;
    if (this.#shared.hasMetas) await this.#goOn();
    // Who ships to a partition that has lost everything hears of that with its next question.
    if (this.#shared.coverage.get("regions.historyLost") > 0) await this.#pass(ASKED_MS);
    const sickOrLate = (region: Region) => region.sick(true) ?? region.late;
    await this.#until("streams", () => firstOf(this.#regions, sickOrLate));
    if (await this.#repairOrphans()) {
      await this.#until("repair", () => firstOf(this.#regions, sickOrLate));
    }
    const rows = await this.#compare();
    await this.#tidyUp();
    const isAlone = this.#plan.writers === "one";
    if (isAlone && !this.#shared.coverage.get("regions.historyLost")) this.#judge();
    return rows;
  }

  /** To its clients a cluster that alone takes writes is one like any other. */
  #judge(): void {
    for (const [hashKey, operations] of operationsByObject(this.#regions[0]!.history)) {
      const verdict = checkLinearizable(operations, 100_000);
      if (verdict === "linearizable") this.#shared.coverage.hit("regions.judged");
      if (verdict === "linearizable" || verdict === "undecided") continue;
      const text = `History of ${hashKey} has no order`;
      throw new Violation("linearizability", text, { operations });
    }
  }

  async #goOn(): Promise<void> {
    await this.#settled("go on", Promise.all(this.#regions.map(({ operator }) => operator.goOn())));
  }

  /** Who takes writes, when operators have ended what they began. */
  async #masters(): Promise<readonly Region[]> {
    const { hasMetas, hasPeers, coverage } = this.#shared;
    if (!hasMetas) return hasPeers ? this.#regions : this.#regions.slice(0, 1);
    await this.#until("propose", () => this.#regions.find(({ beginning }) => beginning > 0)?.name);
    await this.#until("add_dup", () => coverage.get("regions.shared") > 0 ? undefined : "begun");
    await this.#goOn();
    let masters: readonly number[] = [];
    await this.#until("one decision", () => {
      const roles = this.#regions.map(({ role }) => role);
      const [first] = roles;
      const isSame = first !== undefined &&
        roles.every((role) =>
          role?.term === first.term && role.masters.join() === first.masters.join()
        );
      if (!isSame) return roles;
      masters = first.masters;
      return undefined;
    });
    const leading = this.#regions.filter(({ id }) => masters.includes(id));
    if (this.#plan.writers === "turns") {
      await this.#settled("complete", leading[0]!.operator.complete());
    }
    return leading;
  }

  /**
   * Runs the repair that docs/internals/duplication.md, "Limits", prescribes for rows that no master relays to a third one.
   *
   * @returns Whether there were such rows. Any other difference is left for the comparison to find.
   */
  async #repairOrphans(): Promise<boolean> {
    if (this.#plan.writers !== "all" || this.#regions.length <= 2) return false;
    const all = await this.#settled("rows", Promise.all(this.#regions.map((one) => one.rows())));
    const differing = all.flatMap(({ living }, region) =>
      [...living].filter(([key, value]) => all.some((other) => other.living.get(key) !== value))
        .map(([key, value]) => ({ region, isOrphan: this.#shared.watch.isOrphaned(key, value) }))
    );
    if (differing.length === 0 || !differing.every(({ isOrphan }) => isOrphan)) return false;
    this.#shared.coverage.hit("regions.orphansRepaired");
    for (const region of new Set(differing.map(({ region }) => region))) {
      await this.#settled("repair", this.#regions[region]!.operator.repair());
    }
    return true;
  }

  /** @returns How many rows all have */
  async #compare(): Promise<number> {
    const all = await this.#settled("rows", Promise.all(this.#regions.map((one) => one.rows())));
    const [first, ...others] = all.map(({ living }) => living);
    const keys = new Set(all.flatMap(({ living }) => [...living.keys()]));
    const differing = [...keys].filter((key) =>
      others.some((living) => living.get(key) !== first!.get(key))
    );
    if (differing.length === 0) {
      this.#shared.watch.checkEnd(first!);
      return first!.size;
    }
    const rows = differing.map((key) => [key, ...all.map(({ living }) => living.get(key))]);
    throw new Violation("D5", "The clusters have different rows in the end", rows);
  }

  /** When all clocks have passed all versions no tombstone is left, and no log; then nothing happens any more. */
  async #tidyUp(): Promise<void> {
    const { scheduler, watch } = this.#shared;
    for (const { machines } of this.#regions) {
      for (const { clock } of machines) {
        clock.step(Math.max(0, watch.newestUs / 1000 + 1000 - clock.now().wall));
      }
    }
    const deadline = scheduler.now + CALM_MS;
    for (;;) {
      const all = await this.#settled("rows", Promise.all(this.#regions.map((one) => one.rows())));
      const tombstones = all.map((one) => one.tombstones);
      if (tombstones.every((left) => left.length === 0)) break;
      if (scheduler.now > deadline) throw new Violation("D7", "Tombstones are left", tombstones);
      await this.#pass(1000);
    }
    await this.#until("logs", () => firstOf(this.#regions, ({ overdue }) => overdue));
    if (this.#shared.hasMetas) {
      watch.ended();
      await this.#settled("end", Promise.all(this.#regions.map(({ operator }) => operator.end())));
      await this.#until("holds", () => firstOf(this.#regions, ({ held }) => held));
    }
    const before = this.#regions.map(({ committed }) => committed);
    await this.#pass(this.#plan.waits ? IDLE_MS / 4 : IDLE_MS);
    const brought = this.#regions.map(({ committed }, i) => committed - before[i]!);
    if (Math.max(...brought) <= IDLE_MUTATIONS) return;
    throw new Violation("D8", "Clusters write although no client asks for anything", brought);
  }

  /** Runs until a promise has settled, when faults are over. */
  async #settled<T>(what: string, promise: Promise<T>): Promise<T> {
    const { scheduler } = this.#shared;
    const deadline = scheduler.now + CALM_MS;
    let isOver = false;
    promise.then(() => isOver = true, () => isOver = true);
    while (!isOver) {
      await this.#next();
      if (scheduler.now > deadline) throw new Violation("liveness", "It does not end", { what });
    }
    return await promise;
  }

  async #pass(ms: number): Promise<void> {
    const until = this.#shared.scheduler.now + ms;
    while (this.#shared.scheduler.now < until) await this.#next();
  }

  async #until(stage: string, missing: () => unknown): Promise<void> {
    const { scheduler } = this.#shared;
    const deadline = scheduler.now + CALM_MS;
    for (;;) {
      const what = missing();
      if (what === undefined) return;
      if (scheduler.now > deadline) throw new Violation("liveness", `Not in time: ${stage}`, what);
      await this.#pass(100);
    }
  }

  async #next(): Promise<void> {
    const { scheduler } = this.#shared;
    if (scheduler.next() === undefined) {
      throw new Violation("liveness", "Nothing is planned any more", {});
    }
    for (let i = 0; i < TURNS; i++) await null;
    for (const { env } of this.#regions) if (env.fatal !== undefined) throw env.fatal;
    const { watch } = this.#shared;
    if (!this.#isWhole || watch.hasEnded || scheduler.now < this.#checkAt) return;
    this.#checkAt = scheduler.now + LOG_CHECK_MS;
    for (const region of this.#regions) region.checkLogs();
  }
  #checkAt = 0;
}

function firstOf(regions: readonly Region[], problem: (region: Region) => unknown): unknown {
  for (const region of regions) {
    const what = problem(region);
    if (what !== undefined) return { region: region.name, what };
  }
  return undefined;
}

/** Runs one seed. */
export async function runRegions(options: RegionsOptions): Promise<RegionsResult> {
  const world = new Clusters(options);
  let rows = 0;
  let failure: Error | undefined;
  try {
    rows = await withoutAmbient(options.seed, () => world.run());
  } catch (error) {
    failure = error as Error;
  }
  return { ...world.result, failure, rows };
}
