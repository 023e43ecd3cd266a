// The client of `bench:large`. It overwrites and reads random rows at a fixed rate, whatever their latency, and checks every
// value that it reads against the last acknowledged write.

import { LatencyHistogram } from "../../../roles/tools/bench/latency_histogram.ts";
import { inParallel, sleep } from "../../../src/base/async.ts";
import { equalBytes } from "../../../src/base/bytes.ts";
import { Prng } from "../../../src/base/prng.ts";
import type { Table } from "../../../src/client/mod.ts";
import { type Dataset, hashKeyOf } from "./dataset.ts";

/** What the client saw during one step. */
export interface ClientResult {
  readonly requests: number;
  readonly errors: number;
  readonly wrongValues: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/** Writes and reads at a fixed rate, and counts errors and wrong values. */
export class Verifier {
  readonly #table: Table;
  readonly #data: Dataset;
  readonly #writesPerSecond: number;
  readonly #chance = new Prng(1);
  readonly #versions = new Map<number, number>();
  readonly #written: number[] = [];
  /** Rows with a request in flight, or with a write whose outcome is unknown. */
  readonly #busy = new Set<number>();

  constructor(table: Table, data: Dataset, writesPerSecond: number) {
    this.#table = table;
    this.#data = data;
    this.#writesPerSecond = writesPerSecond;
  }

  /** Sends as many reads as writes until `isOver`. Half of the reads are of rows that it has written. */
  async run(isOver: () => boolean): Promise<ClientResult> {
    const latencies = new LatencyHistogram();
    const counts = { errors: 0, wrongValues: 0 };
    const running = new Set<Promise<unknown>>();
    const send = async (index: number, isWrite: boolean): Promise<void> => {
      const sentAt = performance.now();
      this.#busy.add(index);
      try {
        if (isWrite) await this.#write(index);
        else if (!await this.#isCorrect(index)) counts.wrongValues++;
        this.#busy.delete(index);
      } catch (error) {
        if (counts.errors++ === 0) console.error(`A request failed: ${error}`);
      }
      latencies.record(Math.round(1000 * (performance.now() - sentAt)));
    };
    for (let n = 0, dueAt = performance.now(); !isOver(); await sleep(2)) {
      for (; dueAt <= performance.now(); n++, dueAt += 500 / this.#writesPerSecond) {
        const rereads = n % 4 === 1 && this.#written.length > 0;
        const index = rereads
          ? this.#chance.pick(this.#written)
          : this.#chance.below(this.#data.rows);
        if (this.#busy.has(index)) continue;
        const request: Promise<unknown> = send(index, n % 2 === 0).then(() =>
          running.delete(request)
        );
        running.add(request);
      }
    }
    await Promise.all(running);
    const [p99Ms, maxMs] = [latencies.percentile(99) / 1000, latencies.max / 1000];
    return { requests: latencies.count, ...counts, p99Ms, maxMs };
  }

  /** Reads every row that it has written. @throws {Error} If one has another value. */
  async checkWritten(): Promise<void> {
    await inParallel(this.#written.filter((index) => !this.#busy.has(index)), 64, async (index) => {
      if (!await this.#isCorrect(index)) throw new Error(`${hashKeyOf(index)} has a wrong value`);
    });
  }

  async #write(index: number): Promise<void> {
    const version = (this.#versions.get(index) ?? 0) + 1;
    await this.#table.set(hashKeyOf(index), "", this.#data.valueOf(index, version));
    this.#versions.set(index, version);
    if (version === 1) this.#written.push(index);
  }

  async #isCorrect(index: number): Promise<boolean> {
    const value = await this.#table.get(hashKeyOf(index), "");
    const expected = this.#data.valueOf(index, this.#versions.get(index) ?? 0);
    return value !== undefined && equalBytes(value, expected);
  }
}
