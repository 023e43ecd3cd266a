// Programs of Redis clients while everything else goes on: jobs in lists (../redis/jobs.ts), and consumers of a stream's group
// (../redis/deliveries.ts). Their table is split, and no operator touches it otherwise.

import { StoreError } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { Cluster } from "../../../src/client/cluster.ts";
import type { Reply } from "../../../src/redis/evaluator/values/reply.ts";
import { between } from "../chance.ts";
import { type Env, Violation } from "../env.ts";
import { Deliveries } from "../redis/deliveries.ts";
import { frontOf } from "../redis/front_client.ts";
import { Jobs } from "../redis/jobs.ts";
import { openProgram } from "./users.ts";

export const REDIS_TABLE = "redis";

const TIMEOUT_MS = 4000;
const THINK_MS = 150;
const FRONTS = 2;
const END_MS = 20_000;

/** See the file comment. */
export class RedisPrograms {
  readonly #env: Env;
  readonly #draw: Prng;
  readonly #client: Cluster;
  readonly #jobs: Jobs;
  readonly #groups: Deliveries;
  readonly #violations: string[] = [];
  #running: Promise<void>[] = [];
  #isOver = false;

  constructor(env: Env) {
    this.#env = env;
    this.#draw = env.chance.stream("redis");
    this.#client = openProgram(env, "redis-c0:1", TIMEOUT_MS);
    const hosts = Array.from(
      { length: FRONTS },
      (_, i) => frontOf(openProgram(env, `redis-c${i + 1}:1`, TIMEOUT_MS), REDIS_TABLE),
    );
    this.#jobs = new Jobs({
      hosts,
      draw: this.#draw,
      thinkMs: THINK_MS,
      count: (what, outcome) => env.coverage.hit(`redis.${what}.${outcome}`),
    });
    const table = this.#client.table(REDIS_TABLE);
    this.#groups = new Deliveries(table, (work) => this.#attempt(work), this.#violations);
  }

  /** Makes the table. */
  async open(): Promise<void> {
    const { replicaCount } = this.#env.swarm;
    const partitionCount = this.#draw.pick([1, 2]);
    const envs = { "redis.types": "all" };
    const options = { partitionCount, replicaCount, envs };
    for (;;) {
      try {
        return void await this.#client.admin.createTable(REDIS_TABLE, options);
      } catch (error) {
        // A meta server may fail while it makes the table.
        if (!(error instanceof StoreError)) throw error;
        await this.#pause(THINK_MS);
      }
    }
  }

  start(): void {
    this.#jobs.start();
    this.#running = this.#groups.loops().map((step) => this.#loop(step));
    if (this.#draw.chance(0.5)) this.#running.push(this.#split());
  }

  /** Ends the clients and waits for their last answers. */
  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all([this.#jobs.stop(), ...this.#running]);
  }

  /** In the end. */
  async judge(): Promise<void> {
    const found = await this.#jobs.judge(END_MS);
    await this.#groups.judge([]);
    const problems = [...found, ...this.#violations];
    if (problems.length > 0) {
      throw new Violation("redis", "Redis clients saw what cannot be", problems);
    }
  }

  /** Its timer is not one of the server that acts now, with which it would end. */
  #pause(msMax: number): Promise<void> {
    const ms = between(this.#draw, 0, msMax);
    return new Promise((over) => this.#env.scheduler.as(this, () => setTimeout(over, ms)));
  }

  async #loop(step: () => Promise<void>): Promise<void> {
    while (!this.#isOver) {
      await step();
      await this.#pause(2 * THINK_MS);
    }
  }

  async #split(): Promise<void> {
    await this.#pause(8000);
    await this.#client.admin.splitTable(REDIS_TABLE, "start", 4).catch(() => {});
  }

  async #attempt(work: () => Promise<Reply>) {
    try {
      const value = await work();
      this.#env.coverage.hit("redis.group.ok");
      return { outcome: "ok", value } as const;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#env.coverage.hit(`redis.group.${error.outcome}`);
      return { outcome: error.outcome === "unknown" ? "unknown" : "not done" } as const;
    }
  }
}
