// The program of the thread that makes the small load of `bench neighbours`: what the large work computes in its own
// thread is not what its neighbours wait for.

import type { Table } from "../../../src/client/mod.ts";
import { serveThread } from "../../process/thread.ts";
import type { BenchOptions } from "./flags.ts";
import { LatencyHistogram } from "./latency_histogram.ts";
import { connect } from "./open_pegasus.ts";

/** What gets and sets have waited for, microseconds. */
export interface Waits {
  readonly getP99: number;
  readonly getMax: number;
  readonly setP99: number;
  readonly setMax: number;
  readonly failed: number;
}

/** What the thread does. */
export interface SmallLoadProgram {
  begin(): Promise<void>;
  /** Ends the load for a while. */
  end(): Promise<void>;
  /** What it has waited for since the last time that this was asked. */
  take(): Promise<Waits>;
}

/** A get and a set begin every so often, ms. */
const PERIOD_MS = 20;

class SmallLoad {
  readonly #table: Table;
  readonly #gets = new LatencyHistogram();
  readonly #sets = new LatencyHistogram();
  readonly #open = new Set<Promise<void>>();
  #timer: ReturnType<typeof setInterval> | undefined;
  #failed = 0;

  constructor(table: Table) {
    this.#table = table;
  }

  start(): void {
    let i = 0;
    this.#timer = setInterval(() => {
      const key = `k${++i % 100}`;
      this.#begin(this.#gets, () => this.#table.get(key, ""));
      this.#begin(this.#sets, () => this.#table.set(key, "", "v"));
    }, PERIOD_MS);
  }

  #begin(into: LatencyHistogram, run: () => Promise<unknown>): void {
    const startedAt = performance.now();
    const done = run().then(() => {}, () => void this.#failed++).finally(() => {
      into.record(Math.round((performance.now() - startedAt) * 1000));
      this.#open.delete(done);
    });
    this.#open.add(done);
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#open);
  }

  get waits(): Waits {
    const [gets, sets] = [this.#gets, this.#sets];
    return {
      getP99: gets.percentile(99),
      getMax: gets.max,
      setP99: sets.percentile(99),
      setMax: sets.max,
      failed: this.#failed,
    };
  }
}

serveThread(async (options: BenchOptions): Promise<SmallLoadProgram> => {
  const table = (await connect(options)).table(options.table);
  // Its routes are known before anything is measured.
  await table.get("k0", "");
  let load = new SmallLoad(table);
  return {
    begin: () => Promise.resolve(load.start()),
    end: () => load.stop(),
    take: () => {
      const { waits } = load;
      load = new SmallLoad(table);
      return Promise.resolve(waits);
    },
  };
});
