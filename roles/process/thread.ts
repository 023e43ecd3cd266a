// One protocol between a process and its threads. A program is an object of functions; a `Thread` has the same object in
// the process, and what is called there runs in the thread. Invariants: every call ends once, at the latest when the thread
// fails; a thread is terminated only when no call runs in it, for one that goes with an open database takes the process
// along.

import { stackOf } from "../../src/runtime/stack_trace.ts";
import { getPriority, setPriority } from "node:os";
import { StoreError } from "../../src/base/errors.ts";
import type { MemoryPlan } from "../../src/base/memory_budget.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { watchBackgroundThread } from "./memory_pressure.ts";
import {
  isSameProgram,
  programFingerprint,
  RESTART_NEEDED,
} from "../../storage/fs/program_files.ts";

/** Functions for another thread. Arguments, answers and progress are plain data. */
type Program<P> = { readonly [Name in keyof P]: (...args: never) => unknown };

/** Functions at the other end. */
export interface Caller<P extends Program<P>> {
  /** Those that answer. What they throw has the message, the name and the plain fields of what was thrown there. */
  readonly program: P;
  /** Runs one that answers nothing; what it throws is uncaught there. */
  tell<Name extends keyof P & string>(name: Name, ...args: Parameters<P[Name]>): void;
}

/** Last argument of a function that takes long. */
export interface CallContext<Progress> {
  /** The call shall end early; until it does, it runs. */
  readonly signal: AbortSignal;
  readonly progress: (value: Progress) => void;
}

/** How a thread is started. */
export interface ThreadOptions {
  /** The compiled program has the file because roles/tools/package/compile.ts names it. */
  readonly open: () => Worker;
  /** What the thread does, for people. */
  readonly name: string;
  /** For {@link serveThread}; read when the thread starts. */
  readonly plan: () => unknown;
  /** It does background work: it has a low priority, and collects its garbage early near the memory limit. @default false */
  readonly givesWay?: boolean;
  /** The idle timeout, in ms. It is read whenever the last call ends. @default The thread never exits by itself */
  readonly idleMs?: () => number;
  /** What the thread may call in this process. @default nothing */
  readonly host?: object;
  /** Hears why the thread failed; there is no other one. @default The next call starts another one */
  readonly onFault?: (error: Error) => void;
}

/** A thread as its callers see it; tests have stand-ins. */
export type Running<P extends Program<P>> = Pick<Thread<P>, "program" | "close">;

/** One Worker. */
interface Started {
  readonly line: Line;
  readonly worker: Promise<Worker>;
}

/** See the file comment. The thread starts with the first call. */
export class Thread<P extends Program<P>> implements Caller<P> {
  readonly program: P;
  readonly #options: ThreadOptions;
  readonly #fingerprint: string = programFingerprint();
  #started: Started | undefined;
  #idle: ReturnType<typeof setTimeout> | undefined;
  /** Why nothing can be called any more. */
  #over: Error | undefined;

  constructor(options: ThreadOptions) {
    this.#options = options;
    this.program = programOf<P>((name, args) => this.#call(name, args));
  }

  /** Nothing happens before the first call of one that answers. */
  tell<Name extends keyof P & string>(name: Name, ...args: Parameters<P[Name]>): void {
    this.#started?.line.tell(name, args);
  }

  /** Resolves when the program is loaded, for which no call has to wait then. */
  async start(): Promise<void> {
    await (this.#started ??= this.#start()).worker;
  }

  /** Ends all calls early, and then the thread. */
  async close(): Promise<void> {
    this.#over ??= new Error(`The thread of ${this.#options.name} has exited`);
    await this.#end();
  }

  async #call(name: string, args: readonly unknown[]): Promise<unknown> {
    if (this.#over !== undefined) throw this.#over;
    clearTimeout(this.#idle);
    const { line } = this.#started ??= this.#start();
    try {
      return await line.call(name, args);
    } finally {
      if (line === this.#started?.line && line.isIdle) this.#rest();
    }
  }

  #start(): Started {
    const { name, open, plan, givesWay = false, host = {}, onFault } = this.#options;
    const fail = ({ message }: { readonly message: string }) => {
      const fault = new Error(`The thread of ${name} failed: ${message}`);
      if (onFault === undefined) {
        if (line === this.#started?.line) this.#started = undefined;
      } else if (this.#over === undefined) {
        this.#over = fault;
        onFault(fault);
      }
      line.fail(fault);
      return fault;
    };
    const [fingerprint, memory] = [this.#fingerprint, threadMemory.plan];
    const begin = { kind: "begin" as const, plan: plan(), givesWay, fingerprint, memory };
    const worker = new Promise<Worker>((resolve, reject) => {
      const loading = open();
      loading.onmessage = ({ data }: MessageEvent<FromThread>) => {
        if (data.kind === "fault") fail(data);
        else if (data.kind !== "loaded") line.take(data);
        else if (isSameProgram(fingerprint, data.fingerprint)) resolve(loading);
        else {
          loading.terminate();
          reject(fail({ message: RESTART_NEEDED }));
        }
      };
      loading.onerror = (event) => {
        event.preventDefault();
        reject(fail(event));
      };
    });
    const post = (message: ToThread) => {
      worker.then((loaded) => loaded.postMessage(message)).catch(fail);
    };
    const line = new Line(post, Promise.resolve(host));
    post(begin);
    return { line, worker };
  }

  #rest(): void {
    const { idleMs } = this.#options;
    if (idleMs === undefined) return;
    this.#idle = setTimeout(() => void this.#end(), idleMs());
    // It keeps no process alive.
    Deno.unrefTimer(this.#idle as unknown as number);
  }

  async #end(): Promise<void> {
    clearTimeout(this.#idle);
    const started = this.#started;
    this.#started = undefined;
    await started?.line.end();
    await started?.worker.then((worker) => worker.terminate(), () => {});
  }
}

/** What becomes of a thread in which something fails that no call waits for. */
type AfterFault =
  /** Calls go on, and databases stay open. */
  | "goes on"
  /** The process hears of it, and nothing more happens in the thread. */
  | "stands still";

/** The program of a thread, in the file that is opened for it. @param begin Hears what it may call in the process */
export function serveThread<Plan, P extends Program<P>, Host extends Program<Host>>(
  begin: (plan: Plan, host: Caller<Host>) => P | Promise<P>,
  afterFault: AfterFault = "goes on",
): void {
  const scope = globalThis as unknown as WorkerScope;
  const onFault = (event: Event, error: unknown) => {
    event.preventDefault();
    if (afterFault === "goes on") return;
    const message = stackOf(error);
    scope.postMessage({ kind: "fault", message });
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  };
  scope.addEventListener("error", (event) => onFault(event, event.error ?? event.message));
  scope.addEventListener("unhandledrejection", (event) => onFault(event, event.reason));
  const plan = Promise.withResolvers<Plan>();
  const host: Caller<Host> = {
    program: programOf((name, args) => line.call(name, args)),
    tell: (name, ...args) => line.tell(name, args),
  };
  const program = plan.promise.then((plan) => begin(plan, host));
  const line = new Line((message) => scope.postMessage(message), program);
  scope.onmessage = ({ data }) => {
    if (data.kind !== "begin") return line.take(data);
    if (!isSameProgram(data.fingerprint, programFingerprint())) {
      return plan.reject(new Error(RESTART_NEEDED));
    }
    if (data.givesWay) {
      giveWay();
      watchBackgroundThread(data.memory);
    }
    plan.resolve(data.plan as Plan);
  };
  scope.postMessage({ kind: "loaded", fingerprint: programFingerprint() });
}

/** As `nice`: a process asks for 10 unless told otherwise. */
const LOW_PRIORITY = 10;

/** Lowers the priority of this thread. Elsewhere than on Linux it would be that of the whole process. */
export function giveWay(): void {
  if (Deno.build.os !== "linux") return;
  try {
    setPriority(0, Math.max(LOW_PRIORITY, getPriority(0)));
  } catch {
    // Not permitted: it only helps others.
  }
}

/** Ends with the signal, whatever becomes of `work`: a store may never answer. It must leave nothing open. */
export async function endsWith<T>(signal: AbortSignal, work: Promise<T>): Promise<T> {
  const { promise, reject } = Promise.withResolvers<never>();
  const abort = () => reject(signal.reason);
  signal.addEventListener("abort", abort);
  if (signal.aborted) abort();
  try {
    return await Promise.race([promise, work]);
  } finally {
    signal.removeEventListener("abort", abort);
  }
}

function programOf<P>(call: (name: string, args: readonly unknown[]) => Promise<unknown>): P {
  const get = (_: object, name: string) => (...args: unknown[]) => call(name, args);
  return new Proxy({}, { get }) as P;
}

/** The part of a Worker's global scope that is used here; the types of pages do not have it. */
interface WorkerScope {
  postMessage(message: FromThread): void;
  onmessage: (event: MessageEvent<ToThread>) => void;
  addEventListener: typeof globalThis.addEventListener;
}

type ToThread =
  /** The first one. */
  | {
    readonly kind: "begin";
    readonly plan: unknown;
    readonly givesWay: boolean;
    readonly memory: MemoryPlan;
    readonly fingerprint: string;
  }
  | Said;

type FromThread =
  /** The first one: the program's modules are there. */
  | { readonly kind: "loaded"; readonly fingerprint: string }
  | { readonly kind: "fault"; readonly message: string }
  | Said;

/** What both ends say. */
type Said =
  | {
    readonly kind: "call";
    /** 0 = nothing waits for an answer. */
    readonly id: number;
    readonly name: string;
    readonly args: readonly unknown[];
  }
  | { readonly kind: "abort"; readonly id: number }
  | { readonly kind: "progress"; readonly id: number; readonly value: unknown }
  | { readonly kind: "answer"; readonly id: number; readonly value: unknown }
  | { readonly kind: "failure"; readonly id: number } & Failure;

/** What travels of an error. */
interface Failure {
  readonly message: string;
  /** Its name and other plain ones. */
  readonly fields: { readonly name: string; readonly code?: number; readonly detail?: string };
}

function failureOf(thrown: unknown): Failure {
  const error = thrown instanceof Error ? thrown : new Error(String(thrown));
  const { name, message } = error;
  const plain = Object.entries(error).filter(([, value]) => Object(value) !== value);
  return { message, fields: { name, ...Object.fromEntries(plain) } };
}

function errorOf({ message, fields }: Failure): Error {
  const { name, code, detail } = fields;
  if (name === "StoreError") return new StoreError(code!, detail);
  return Object.assign(new Error(message), fields);
}

interface Asked extends PromiseWithResolvers<unknown> {
  readonly context: CallContext<unknown> | undefined;
}

type Functions = Readonly<Record<string, (...args: unknown[]) => unknown>>;

/** One end of what is said between a process and a thread. */
class Line {
  readonly #post: (message: Said) => void;
  readonly #program: Promise<object>;
  /** The same, once it has begun. */
  #begun: Functions | undefined;
  readonly #asked = new Map<number, Asked>();
  readonly #running = new Map<number, AbortController>();
  #lastId = 0;

  constructor(post: (message: Said) => void, program: Promise<object>) {
    this.#post = post;
    this.#program = program;
    program.then((begun) => this.#begun = begun as Functions, () => {});
  }

  get isIdle(): boolean {
    return this.#asked.size === 0;
  }

  async call(name: string, args: readonly unknown[]): Promise<unknown> {
    const id = ++this.#lastId;
    const last = args.at(-1) as CallContext<unknown> | undefined;
    const context = last?.signal instanceof AbortSignal ? last : undefined;
    const asked = { ...Promise.withResolvers<unknown>(), context };
    this.#post({ kind: "call", id, name, args: context === undefined ? args : args.slice(0, -1) });
    this.#asked.set(id, asked);
    const abort = () => this.#post({ kind: "abort", id });
    context?.signal.addEventListener("abort", abort);
    if (context?.signal.aborted) abort();
    try {
      return await asked.promise;
    } finally {
      context?.signal.removeEventListener("abort", abort);
    }
  }

  tell(name: string, args: readonly unknown[]): void {
    this.#post({ kind: "call", id: 0, name, args });
  }

  /** Ends all calls early; resolves when none runs any more. */
  async end(): Promise<void> {
    for (const id of this.#asked.keys()) this.#post({ kind: "abort", id });
    await Promise.allSettled([...this.#asked.values()].map(({ promise }) => promise));
  }

  /** The other end is gone. */
  fail(error: Error): void {
    for (const { reject } of this.#asked.values()) reject(error);
    this.#asked.clear();
  }

  take(message: Said): void {
    if (message.kind === "call") {
      const { id, name, args } = message;
      if (id > 0) return void this.#perform(id, name, args);
      // What is told before the program has begun is lost.
      if (this.#begun !== undefined) this.#begun[name]!(...args);
      return;
    }
    if (message.kind === "abort") return this.#running.get(message.id)?.abort();
    const asked = this.#asked.get(message.id);
    if (message.kind === "progress") return asked?.context?.progress(message.value);
    this.#asked.delete(message.id);
    if (message.kind === "answer") asked?.resolve(message.value);
    else asked?.reject(errorOf(message));
  }

  async #perform(id: number, name: string, args: readonly unknown[]): Promise<void> {
    const abort = new AbortController();
    this.#running.set(id, abort);
    const progress = (value: unknown) => this.#post({ kind: "progress", id, value });
    try {
      const program = await this.#program as Functions;
      const value = await program[name]!(...args, { signal: abort.signal, progress });
      this.#post({ kind: "answer", id, value });
    } catch (error) {
      this.#post({ kind: "failure", id, ...failureOf(error) });
    } finally {
      this.#running.delete(id);
    }
  }
}
