// Jobs in two lists: scripts put them there and publish their names, workers wait for both lists at once, and listeners hear the
// messages, all through fronts for Redis clients. The same programs run in the simulator and beside real servers.

import type { Prng } from "../../../src/base/prng.ts";
import type { Host } from "../../../src/redis/gateway/host.ts";
import { FrontClient } from "./front_client.ts";
import {
  type Job,
  type Outcome,
  problemsOfJobs,
  problemsOfMessages,
  type Taken,
} from "./jobs_judge.ts";

/** In the order in which workers want them. They live together. */
const LISTS: readonly string[] = ["high {jobs}", "low {jobs}"];
const CHANNEL = "jobs";
/** A job for each list that is named. The text is so long that servers keep it (src/redis/evaluator/commands/scripts/texts.ts). */
const PUT = `-- ${"jobs ".repeat(50)}\n` +
  "for i, job in ipairs(ARGV) do\n" +
  "  redis.call('RPUSH', KEYS[i], job)\n" +
  `  redis.call('PUBLISH', '${CHANNEL}', job)\n` +
  "end\nreturn 'put'";

const PRODUCERS = 2;
const WORKERS = 3;
const LISTENERS = 2;
/** Share of a listener's steps after which it connects anew. */
const LEAVING = 0.01;
/** After so long fronts notice that no client listens any more, and are quiet. */
const GONE_MS = 2000;

/** What the programs need of their world. */
export interface JobOptions {
  /** Fronts of the same table. */
  readonly hosts: readonly Host[];
  readonly draw: Prng;
  /** Between two commands of a client on average, ms. */
  readonly thinkMs: number;
  readonly count: (what: "put" | "take" | "listen", outcome: Outcome) => void;
}

interface Listener {
  readonly client: FrontClient;
  readonly from: number;
  readonly heard: string[];
}

const pause = (ms: number) => new Promise<void>((over) => setTimeout(over, ms));

/** See the file comment. */
export class Jobs {
  readonly #options: JobOptions;
  readonly #jobs: Job[] = [];
  readonly #taken: Taken[] = [];
  readonly #listeners: Listener[] = [];
  #lostPops = 0;
  #names = 0;
  #running: Promise<void>[] = [];
  #isOver = false;

  constructor(options: JobOptions) {
    this.#options = options;
  }

  start(): void {
    const several = (count: number, program: () => () => Promise<void>) =>
      Array.from({ length: count }, program);
    this.#running = [
      ...several(PRODUCERS, () => this.#producer()),
      ...several(WORKERS, () => this.#worker()),
      ...several(LISTENERS, () => this.#listener()),
    ].map((step) => this.#loop(step));
  }

  /** Ends the clients and waits for their last answers. */
  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }

  async #loop(step: () => Promise<void>): Promise<void> {
    const { thinkMs, draw } = this.#options;
    while (!this.#isOver) {
      await step();
      await pause(2 * thinkMs * draw.float());
    }
  }

  #connect(onMessage?: (text: string) => void): FrontClient {
    return new FrontClient(this.#options.draw.pick(this.#options.hosts), onMessage);
  }

  #producer(): () => Promise<void> {
    const client = this.#connect();
    return async () => {
      // Of two at one moment the one that comes first is put last.
      const lists = this.#options.draw.pick([[0], [1], [1, 0]]);
      const names = lists.map(() => `job${++this.#names}`);
      const keys = lists.map((list) => LISTS[list]!);
      const asked = performance.now();
      const { outcome } = await client.say("eval", PUT, String(keys.length), ...keys, ...names);
      const answered = outcome === "ok" ? performance.now() : Infinity;
      this.#options.count("put", outcome);
      for (const [i, name] of names.entries()) {
        this.#jobs.push({ name, list: lists[i]!, outcome, asked, answered });
      }
    };
  }

  #worker(): () => Promise<void> {
    const client = this.#connect();
    return async () => {
      await this.#take(client, String(0.1 + this.#options.draw.float()));
    };
  }

  /** @returns Whether there was nothing. */
  async #take(client: FrontClient, seconds: string): Promise<boolean> {
    const asked = performance.now();
    const { outcome, words: [, name] } = await client.say("blpop", ...LISTS, seconds);
    if (outcome === "unknown") this.#lostPops++;
    this.#options.count("take", outcome);
    if (outcome !== "ok") return false;
    if (name !== undefined) this.#taken.push({ name, asked, answered: performance.now() });
    return name === undefined;
  }

  #listener(): () => Promise<void> {
    let own: Listener | undefined;
    return async () => {
      if (own?.client.isGone === false) {
        if (this.#options.draw.chance(LEAVING)) own.client.leave();
        return;
      }
      const heard: string[] = [];
      const client = this.#connect((name) => heard.push(name));
      const { outcome } = await client.say("subscribe", CHANNEL);
      this.#options.count("listen", outcome);
      if (outcome === "ok") this.#listeners.push(own = { client, from: performance.now(), heard });
    };
  }

  /**
   * What was wrong. The clients have stopped, and all servers answer.
   *
   * @param waitMs Until the last message must have come.
   */
  async judge(waitMs: number): Promise<readonly string[]> {
    const client = this.#connect();
    while (!(await this.#take(client, "0.1")));
    const until = performance.now() + waitMs;
    const ofMessages = () => {
      const sessions = this.#listeners.map(({ client, from, heard }) => ({
        ...{ from, heard, hasEnded: client.isGone },
      }));
      return problemsOfMessages(this.#jobs, sessions);
    };
    while (ofMessages().length > 0 && performance.now() < until) await pause(100);
    const problems = [...problemsOfJobs(this.#jobs, this.#taken, this.#lostPops), ...ofMessages()];
    for (const { client } of this.#listeners) client.leave();
    await pause(GONE_MS);
    return problems;
  }
}
