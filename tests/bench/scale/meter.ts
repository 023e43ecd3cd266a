// Runs a load from separate clients, and counts what it costs the servers. Both stores are measured from outside, in the
// same way.

import { fileURLToPath } from "node:url";
import type { Clients } from "../../../roles/tools/bench/clients.ts";
import { Runner } from "../../../roles/tools/bench/runner.ts";
import { type Target, WORKLOADS } from "../../../roles/tools/bench/workload.ts";
import { sleep } from "../../../src/base/async.ts";
import { cpuUs } from "../cpu_time.ts";
import { median } from "../median.ts";

export const RECORDS = 20_000;
export const LAYOUT = { rowsPerHashKey: 1, valueBytes: 100 };

/** The size of a run. */
export interface Plan {
  readonly rounds: number;
  readonly seconds: number;
  /** The warm-up time for each pegasus server. */
  readonly warmSeconds: number;
  /** The share of a core that each server gets. */
  readonly percent: number;
  readonly signal: AbortSignal;
}

export interface Load {
  readonly clients: Clients<Target>;
  readonly workload: "get" | "set" | "mixed";
  /** @default one operation per client */
  readonly concurrency?: number;
  /** Operations per second. @default as many as possible */
  readonly rate?: number;
}

/** The costs are per operation, or per second of an idle cluster. */
export interface Cost {
  readonly rate: number;
  readonly p99Ms: number;
  readonly cpuUs: number;
  /** TCP segments that carry data, on the whole machine. */
  readonly messages: number;
  readonly syncs: number;
}

export const COST_COLUMNS = ["op/s", "P99, ms", "CPU, µs", "Messages", "Syncs"];

export function costCells({ rate, p99Ms, cpuUs, messages, syncs }: Cost): string[] {
  const whole = (n: number) => Math.round(n).toLocaleString("en-US");
  return [whole(rate), whole(p99Ms), whole(cpuUs), messages.toFixed(1), syncs.toFixed(2)];
}

export function medianCost(costs: readonly Cost[]): Cost {
  const keys = Object.keys(costs[0]!) as (keyof Cost)[];
  return Object.fromEntries(keys.map((key) => [key, median(costs.map((c) => c[key]))])) as Cost;
}

function dataSegments(): number {
  const [names, values] = Deno.readTextFileSync("/proc/net/netstat").split("\n", 2)
    .map((line) => line.split(" "));
  return Number(values![names!.indexOf("TCPOrigDataSent")]);
}

/** Counts the syncs of every process that is started while it exists. It needs a C compiler. */
export class Meter {
  readonly #dir = Deno.makeTempDirSync({ prefix: "pegasus-scale-" });
  readonly #signal: AbortSignal;
  #round = 0;

  constructor(signal: AbortSignal) {
    this.#signal = signal;
    const [library, count] = [`${this.#dir}/sync_count.so`, `${this.#dir}/count`];
    const source = fileURLToPath(new URL("sync_count.c", import.meta.url));
    const args = ["-O1", "-shared", "-fPIC", "-o", library, source];
    const { success, stderr } = new Deno.Command("cc", { args }).outputSync();
    if (!success) throw new Error(new TextDecoder().decode(stderr));
    Deno.writeFileSync(count, new Uint8Array(4));
    Deno.env.set("SYNC_COUNT", count);
    Deno.env.set("LD_PRELOAD", library);
  }

  /** @throws {Error} If an operation fails or a record is missing. */
  async run(pids: readonly number[], load: Load, seconds: number): Promise<Cost> {
    const { clients, concurrency = clients.length, rate = 0 } = load;
    const runner = new Runner(clients, {
      workload: WORKLOADS[load.workload]!,
      distribution: "uniform",
      records: RECORDS,
      concurrency,
      rate,
      durationMs: 1000 * seconds,
      seed: `round ${this.#round++}`,
    });
    const spent = this.#start(pids);
    await runner.run(Infinity, () => this.#signal.aborted && runner.stop());
    this.#signal.throwIfAborted();
    const { operations, throughput, latency, errors, misses, errorSamples } = runner.result();
    if (errors + misses > 0) throw new Error(errorSamples[0] ?? "A record is missing");
    return { rate: throughput, p99Ms: latency.p99 / 1000, ...spent(operations) };
  }

  /** The medians of the plan's rounds, after a warm-up round. */
  async rounds(pids: readonly number[], load: Load, { rounds, seconds }: Plan): Promise<Cost> {
    const costs: Cost[] = [];
    for (let round = 0; round <= rounds; round++) costs.push(await this.run(pids, load, seconds));
    return medianCost(costs.slice(1));
  }

  async idle(pids: readonly number[], seconds: number): Promise<Cost> {
    const spent = this.#start(pids);
    await sleep(1000 * seconds);
    return { rate: 0, p99Ms: 0, ...spent(seconds) };
  }

  #start(pids: readonly number[]) {
    const syncs = () => new Uint32Array(Deno.readFileSync(`${this.#dir}/count`).slice().buffer)[0]!;
    const before = { cpuUs: cpuUs(pids), messages: dataSegments(), syncs: syncs() };
    return (count: number) => ({
      cpuUs: (cpuUs(pids) - before.cpuUs) / count,
      messages: (dataSegments() - before.messages) / count,
      syncs: (syncs() - before.syncs) / count,
    });
  }

  [Symbol.dispose](): void {
    Deno.env.delete("LD_PRELOAD");
    Deno.removeSync(this.#dir, { recursive: true });
  }
}
