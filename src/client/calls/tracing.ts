// Traces of a client's operations: what each waited for, told if it was slow or is kept, and the context that servers keep
// their part under. Invariant: without a trace option an operation has no trace, and costs a comparison here and there;
// whatever the application's functions throw, operations go on. docs/operate/tracing.md, "Clients".

import { AsyncResource } from "node:async_hooks";
import type { Clock } from "../../base/clock.ts";
import { Err, errorName, StoreError } from "../../base/errors.ts";
import { addStage, reasonOf, type Stage, wholeUs } from "../../observe/trace/stage.ts";
import {
  isSampled,
  newTrace,
  readTraceparent,
  traceparentOf,
} from "../../observe/trace/trace_context.ts";
import type { CallTrace } from "../../rpc/contract.ts";
import { checkOptions, type NamesOf } from "../option_names.ts";
import type { ClientLog } from "../options.ts";

/** Which operations are traced, and who hears of them. */
export interface TraceOptions {
  /** Operations that took so many ms are told. 0 = none. @default 0 */
  readonly slowMs?: number;
  /** Of so many other operations one is told as well, and kept by the servers that it meets. 0 = none. @default 0 */
  readonly oneIn?: number;
  /** Called for every operation: `traceparent` of the span that it belongs to, if there is one. */
  readonly parent?: () => string | undefined;
  /** Hears of an operation. @default `log` hears it, as "Slow operation" or "Traced operation" */
  readonly onTrace?: (trace: OperationTrace) => void;
}

const TRACE_OPTIONS: NamesOf<TraceOptions> = {
  slowMs: true,
  oneIn: true,
  parent: true,
  onTrace: true,
};

/** An operation that is over. */
export interface OperationTrace {
  /** As in metrics and logs of servers: "get", "put", ... */
  readonly operation: string;
  readonly table: string;
  /** When it began, Unix ms. */
  readonly at: number;
  readonly ms: number;
  /** Name of the error; "" = it was done. */
  readonly error: string;
  readonly attempts: number;
  /** What it waited for most, in words. */
  readonly reason: string;
  readonly stages: readonly Stage[];
  /** What servers were told: the span that it belongs to, or a new trace. */
  readonly traceparent: string;
}

/** What of an operation is told. */
interface Traced {
  readonly spec: { readonly rpc: { readonly name: string } };
  readonly table: { readonly name: string };
  readonly startedAt: number;
  readonly attempts: number;
  readonly error: number;
}

const RANDOM_BYTES = 24;
const POOL_BYTES = 170 * RANDOM_BYTES;
/** A server that worked for this part of the time, or longer, is to blame, not the way there. */
const SERVER_PART = 1 / 2;

/** See the file comment. One per client. */
export class Tracing {
  /** Every operation has a trace; otherwise only those that are called with a `traceparent`. */
  readonly isOn: boolean;
  readonly #clock: Clock;
  readonly #log: ClientLog;
  readonly #options: TraceOptions;
  readonly #slowMs: number;
  readonly #oneIn: number;
  /** Asking the runtime for each name costs more than the rest of a trace. */
  readonly #pool = new Uint8Array(POOL_BYTES);
  #poolAt = POOL_BYTES;

  /** @throws {StoreError} INVALID_ARGUMENT if an option is wrong */
  constructor(options: TraceOptions | undefined, clock: Clock, log: ClientLog) {
    checkOptions('The option "trace"', options, TRACE_OPTIONS);
    const { slowMs = 0, oneIn = 0 } = options ?? {};
    this.isOn = options !== undefined;
    this.#options = options ?? {};
    this.#slowMs = positive("slowMs", slowMs);
    this.#oneIn = positive("oneIn", oneIn);
    this.#clock = clock;
    this.#log = log;
  }

  /**
   * What servers are told of an operation that begins now; `undefined` if it has no trace.
   *
   * @param traceparent What it was called with.
   */
  begin(traceparent?: string): Uint8Array | undefined {
    if (!this.isOn && traceparent === undefined) return undefined;
    const given = traceparent ?? this.#parent();
    const parent = typeof given === "string" ? readTraceparent(given) : undefined;
    if (parent !== undefined) return parent;
    const isChosen = this.#oneIn > 0 && Math.random() * this.#oneIn < 1;
    return newTrace(this.#random(), isChosen);
  }

  /** The steps of an operation that begins now; `undefined` if it has no trace. */
  stepsOf(traceparent?: string): OperationSteps | undefined {
    const context = this.begin(traceparent);
    return context && new OperationSteps(context);
  }

  /** Tells of an operation that is over, if a trace wants to hear of it. */
  end(call: Traced, trace: OperationSteps): void {
    const { mono, wall } = this.#clock.now();
    const ms = mono - call.startedAt;
    const { context } = trace;
    const isSlow = this.#slowMs > 0 && ms >= this.#slowMs;
    if (!isSlow && !isSampled(context)) return;
    const stages = trace.stages(call.startedAt, mono);
    const told = {
      operation: call.spec.rpc.name,
      table: call.table.name,
      at: Math.round(wall - ms),
      ms: wholeUs(ms),
      error: call.error === Err.OK ? "" : errorName(call.error),
      attempts: call.attempts,
      reason: reasonOf(stages),
      stages,
      traceparent: traceparentOf(context),
    };
    trace.caller.runInAsyncScope(() => this.#tell(isSlow, told));
  }

  #tell(isSlow: boolean, told: OperationTrace): void {
    const { onTrace } = this.#options;
    if (onTrace === undefined) {
      if (isSlow) this.#log("warn", "Slow operation", { ...told });
      else this.#log("debug", "Traced operation", { ...told });
      return;
    }
    try {
      onTrace(told);
    } catch (error) {
      this.#log("warn", "The trace.onTrace callback failed", { error: String(error) });
    }
  }

  #parent(): string | undefined {
    try {
      return this.#options.parent?.();
    } catch (error) {
      this.#log("warn", "The trace.parent callback failed", { error: String(error) });
      return undefined;
    }
  }

  #random(): Uint8Array {
    if (this.#poolAt === POOL_BYTES) {
      crypto.getRandomValues(this.#pool);
      this.#poolAt = 0;
    }
    return this.#pool.subarray(this.#poolAt, this.#poolAt += RANDOM_BYTES);
  }
}

/** One attempt, or something that is waited for between two of them. */
class Step implements CallTrace {
  readonly context: Uint8Array;
  readonly name: string;
  readonly at: number;
  readonly where: string;
  sentAt = 0;
  servedUs = 0;

  constructor(context: Uint8Array, name: string, at: number, where: string) {
    this.context = context;
    this.name = name;
    this.at = at;
    this.where = where;
  }
}

/** What an operation waits for that is no attempt. */
export type Waiting = "routes" | "session" | "order" | "wave" | "lane" | "pause";

const CAUSES: Readonly<Record<Waiting, string>> = {
  routes: "the meta server to return the partition's route",
  session: "an exactly-once session in the partition",
  order: "earlier writes to the same hash key",
  wave: "responses to other writes of this client",
  lane: "responses to thousands of other gets of this client",
  pause: "the backoff before a retry",
};

/** The steps of one operation: one begins where the one before ends. */
export class OperationSteps {
  readonly context: Uint8Array;
  /** The async context of the call. Its response arrives in that of whichever call opened the socket. */
  readonly caller: { runInAsyncScope(run: () => void): void } = new AsyncResource("pegasus");
  readonly #steps: Step[] = [];

  constructor(context: Uint8Array) {
    this.context = context;
  }

  /** From now on it waits for this. @param now Monotonic ms. */
  wait(what: Waiting, now: number): void {
    this.#steps.push(new Step(this.context, what, now, ""));
  }

  /** An attempt begins. */
  attempt(address: string, now: number): CallTrace {
    const step = new Step(this.context, "attempt", now, address);
    this.#steps.push(step);
    return step;
  }

  /** All stages of an operation that lasted from `startedAt` to `endAt`. */
  stages(startedAt: number, endAt: number): Stage[] {
    const stages: Stage[] = [];
    for (const [i, step] of this.#steps.entries()) {
      const end = this.#steps[i + 1]?.at ?? endAt;
      const from = step.at - startedAt;
      if (step.name !== "attempt") {
        addStage(stages, step.name, from, end - step.at, CAUSES[step.name as Waiting]);
      } else addAttempt(stages, step, startedAt, end);
    }
    return stages;
  }
}

function addAttempt(to: Stage[], step: Step, startedAt: number, end: number): void {
  const { at, where, sentAt, servedUs } = step;
  const left = sentAt === 0 ? end : sentAt;
  addStage(to, "connection", at - startedAt, left - at, `a connection to ${where}`);
  const ms = end - left;
  const isServed = servedUs / 1000 >= ms * SERVER_PART;
  const cause = isServed
    ? `${where}, which took ${wholeUs(servedUs / 1000)} ms; see its slow_requests`
    : servedUs > 0
    ? `the round trip to ${where}: the network, or a busy process`
    : `${where} to respond`;
  addStage(to, "server", left - startedAt, ms, cause);
}

function positive(name: string, value: number): number {
  if (typeof value === "number" && value >= 0) return value;
  const text = `trace.${name} is ${value}, expected a number from 0`;
  throw new StoreError(Err.INVALID_ARGUMENT, text);
}
