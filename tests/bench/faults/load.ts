// The steady load of the fault benchmark, and the check of its history. Requests start on a fixed schedule whether or
// not earlier ones have finished, so a stall counts for every request that it delays.

import { inParallel, sleep } from "../../../src/base/async.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { Prng } from "../../../src/base/prng.ts";
import {
  checkLinearizable,
  type ModelOp,
  type Operation,
  show,
} from "../../sim/linearizability.ts";
import { waitForSuccess } from "../../support/wait.ts";
import type { Client } from "./system.ts";

const REGISTERS = 500;
const COUNTERS = 50;
/** Larger than a packet, so that a link that drops large packets affects every put. */
const VALUE_BYTES = 2000;

/** One request. Times are in milliseconds of `performance.now()`. */
export interface Sample {
  readonly scheduledAt: number;
  readonly latencyMs: number;
  readonly isWrite: boolean;
  readonly failed: boolean;
}

/** 40% reads and 40% writes of registers, and 20% increments of counters. */
export class Load {
  readonly samples: Sample[] = [];
  /** The number of failed requests for each error message. */
  readonly errors = new Map<string, number>();
  readonly #client: Client;
  readonly #random = new Prng("faults");
  readonly #registers = new Map<string, Operation[]>();
  readonly #counters = new Map<string, { acknowledged: number; sent: number }>();
  #nextValue = 0;

  constructor(client: Client) {
    this.#client = client;
  }

  /** Sends requests until the signal fires, and then waits for their results. */
  async run(perSecond: number, signal: AbortSignal): Promise<void> {
    const requests: Promise<void>[] = [];
    for (let at = performance.now(); !signal.aborted; at += 1000 / perSecond) {
      const early = at - performance.now();
      if (early > 0) await sleep(early);
      requests.push(this.#request(at));
    }
    await Promise.all(requests);
  }

  async #request(scheduledAt: number): Promise<void> {
    const kind = this.#random.float();
    const register = `register ${this.#random.below(REGISTERS)}`;
    const isWrite = kind >= 0.4;
    const sentAt = performance.now();
    const request = !isWrite
      ? this.#read(register)
      : kind < 0.8
      ? this.#write(register)
      : this.#increment(`counter ${this.#random.below(COUNTERS)}`);
    const failed = await request.then(() => false, (error) => {
      const message = messageOf(error);
      this.errors.set(message, (this.errors.get(message) ?? 0) + 1);
      return true;
    });
    this.samples.push({ scheduledAt, latencyMs: performance.now() - sentAt, isWrite, failed });
  }

  #record(key: string, op: ModelOp, invoke: number, result: string | undefined): void {
    const history = this.#registers.get(key) ?? [];
    history.push({ client: history.length, op, invoke, return: performance.now(), result });
    this.#registers.set(key, history);
  }

  async #read(key: string): Promise<void> {
    const invoke = performance.now();
    const value = await this.#client.get(key);
    this.#record(key, { kind: "get", key }, invoke, show(value?.trimEnd()));
  }

  /** A write that fails may or may not have happened. */
  async #write(key: string): Promise<void> {
    const [invoke, value] = [performance.now(), String(this.#nextValue++)];
    let result: string | undefined;
    try {
      await this.#client.put(key, value.padEnd(VALUE_BYTES));
      result = "ok";
    } finally {
      this.#record(key, { kind: "put", rows: [[key, value]] }, invoke, result);
    }
  }

  async #increment(key: string): Promise<void> {
    const counter = this.#counters.get(key) ?? { acknowledged: 0, sent: 0 };
    this.#counters.set(key, counter);
    counter.sent++;
    await this.#client.increment(key);
    counter.acknowledged++;
  }

  /** Reads every key once more and checks the whole history. @returns The violations. */
  async verify(): Promise<string[]> {
    const violations: string[] = [];
    await inParallel([...this.#registers], 16, async ([key, history]) => {
      await waitForSuccess(`a read of ${key}`, () => this.#read(key).then(() => true));
      const verdict = checkLinearizable(history);
      if (verdict !== "linearizable") {
        violations.push(`${key}: ${verdict}: ${JSON.stringify(history)}`);
      }
    });
    await inParallel([...this.#counters], 16, async ([key, { acknowledged, sent }]) => {
      const [count] = await waitForSuccess(
        key,
        async () => [await this.#client.count(key)] as const,
      );
      if (count < acknowledged) violations.push(`${key}: ${acknowledged - count} writes lost`);
      if (count > sent) violations.push(`${key}: ${count - sent} writes duplicated`);
    });
    return violations;
  }
}
