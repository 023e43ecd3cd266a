// Programs that use tables by their names, with the production client library: some write without a pause, some are idle for
// long. Each row is written once, so that it can be said of each where it has to be.

import { utf8 } from "../../../src/base/bytes.ts";
import type { TableId } from "../../../src/base/ids.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import type { ClientLog } from "../../../src/client/options.ts";
import { NAME_LEASE_MS } from "../../../src/schema/messages/meta_rpc.ts";
import { between, logUniform } from "../chance.ts";
import type { Clock } from "../../../src/base/clock.ts";
import { NodeClock } from "../clocks.ts";
import { type Env, WALL_START } from "../env.ts";
import { SimRpc } from "../rpc.ts";
import { reusing, rpcClientOf } from "../rpc_adapters.ts";
import { wholeMs } from "./time.ts";

/** A write as its program saw it. */
export interface Write {
  /** Name of the cluster that was asked. */
  readonly cluster: string;
  readonly table: string;
  readonly key: string;
  /** `mortal`: it ends soon, and nothing is said of it. */
  readonly kind: "set" | "incr" | "mortal";
  /** The table, if it is not the one that the name means. */
  readonly owner?: TableId | undefined;
  /** It lives for ever, whatever the table gives to rows without an end. */
  readonly isEndless?: boolean;
  /** Meta had not told its program whose the name is. */
  isGuess?: boolean;
  readonly invoke: number;
  /** `Infinity` = there was no answer. */
  returned: number;
  outcome: "waits" | "done" | "notDone" | "unknown";
}

/** Opens a cluster for a program of its own. @param delayMs How long each request takes to leave. */
export function openProgram(
  env: Env,
  name: string,
  timeoutMs: number,
  log: ClientLog = () => {},
  delayMs?: () => number,
  own: { readonly clock?: Clock; readonly servers?: readonly string[] } = {},
): Cluster {
  const process = {};
  const rpc = new SimRpc(process, name, env.network, env.scheduler);
  env.network.attach(name, rpc);
  const clock = new NodeClock(() => env.scheduler.now, 1000, WALL_START);
  // Programs compare TTLs with the true time, whatever the client's own clock shows.
  const draw = env.chance.stream(`clock of ${name}`);
  if (env.swarm.faults.wrongClockMs > 0) clock.step(draw.pick([0, 1e6, -1e6, 3e10, -3e10]));
  const client = rpcClientOf(rpc);
  if (delayMs !== undefined) {
    const start = client.start.bind(client);
    client.start = (...call) => {
      env.scheduler.after(delayMs(), "slow client", undefined, () => start(...call));
    };
  }
  const options = { meta: env.metas, timeoutMs, log, servers: own.servers ?? [] };
  return new Cluster(reusing(client), options, own.clock ?? wholeMs(clock));
}

/** Keys of rows that are written again before they end begin with it. */
export const RENEWED = "t ";

const TIMEOUT_MS = 3000;
const IDLE_MS_MAX = 9000;

/** See the file comment. */
export class User {
  readonly #env: Env;
  readonly #cluster: Cluster;
  readonly #clusterName: string;
  readonly #names: readonly string[];
  readonly #writes: Write[];
  readonly #draw: Prng;
  readonly #thinkMs: number;
  readonly #counter: string;
  /** Share of pauses that are long. */
  readonly #idle: number;
  /** When it heard no answer to the question whose a name is. */
  readonly #unanswered = new Map<string, number>();
  #count = 0;
  #running = 0;
  #isOver = false;

  constructor(
    readonly id: string,
    { env, name, names, writes, isBusy }: {
      readonly env: Env;
      readonly name: string;
      readonly names: readonly string[];
      readonly writes: Write[];
      readonly isBusy: boolean;
    },
  ) {
    this.#env = env;
    this.#clusterName = name;
    this.#names = names;
    this.#writes = writes;
    this.#draw = env.chance.stream(`user ${id}`);
    // A cluster that takes the writes too early builds on what another one had counted before.
    this.#counter = isBusy ? id.slice(id.indexOf("-") + 1) : id;
    this.#thinkMs = isBusy ? logUniform(this.#draw, 20, 100) : logUniform(this.#draw, 60, 600);
    this.#idle = this.#draw.chance(0.5) ? 0 : between(this.#draw, 0.01, 0.1);
    this.#cluster = openProgram(env, id, TIMEOUT_MS, (_level, message, { table, code }) => {
      if (message === "Cannot get the routes of a table" && code !== Err.APP_NOT_EXIST) {
        this.#unanswered.set(String(table), env.scheduler.now);
      }
    });
    this.#next();
  }

  /** Writes that wait for their answers. */
  get running(): number {
    return this.#running;
  }

  stop(): void {
    this.#isOver = true;
  }

  #next(): void {
    const isLong = this.#draw.chance(this.#idle);
    const ms = isLong
      ? between(this.#draw, 2000, IDLE_MS_MAX)
      : between(this.#draw, 0, 2 * this.#thinkMs);
    this.#env.scheduler.after(ms, "think", undefined, () => {
      if (this.#isOver) return;
      if (isLong) this.#env.coverage.hit("user.idle");
      // Who comes back has more to say than one thing.
      const count = isLong ? 8 : 1;
      const table = this.#draw.pick(this.#names);
      for (let i = 0; i < count; i++) {
        if (this.#draw.chance(0.1)) void this.#renew(table);
        else void this.#write(table);
      }
      this.#next();
    }, this.id);
  }

  /** A row that is about to end is written again, for ever: what removes ended rows may not take it along. */
  async #renew(table: string): Promise<void> {
    const key = `${RENEWED}${this.id} ${++this.#count}`;
    const ttl = 1 + this.#draw.below(2);
    const first = await this.#do({ table, key, kind: "mortal" }, ttl);
    // What has an open outcome may still come, after the second one.
    if (first.outcome !== "done" || this.#isOver) return;
    const ms = between(this.#draw, 0, 1000 * ttl + 500);
    this.#env.scheduler.after(ms, "think", undefined, () => {
      if (this.#isOver) return;
      this.#env.coverage.hit("user.renewed");
      void this.#do({ table, key, kind: "set" });
    }, this.id);
  }

  #write(table: string): Promise<Write> {
    const isCounter = this.#draw.chance(0.2);
    const key = isCounter ? `n ${this.#counter}` : `${this.id} ${++this.#count}`;
    return this.#do({ table, key, kind: isCounter ? "incr" : "set" });
  }

  /** @param ttl Seconds; 0 = for ever */
  async #do(what: Pick<Write, "table" | "key" | "kind">, ttl = 0): Promise<Write> {
    const { table, kind } = what;
    const isEndless = kind === "set" && this.#draw.chance(0.5);
    const write: Write = {
      cluster: this.#clusterName,
      ...what,
      isEndless,
      invoke: this.#env.scheduler.now,
      returned: Infinity,
      outcome: "waits",
    };
    this.#writes.push(write);
    this.#running++;
    try {
      const open = this.#cluster.table(table);
      const key = utf8(write.key);
      if (kind === "incr") await open.incr(key, "");
      else if (kind === "mortal") await open.set(key, "", "ends", { ttl });
      else await open.set(key, "", key, isEndless ? { ttl: Infinity } : {});
      write.outcome = "done";
    } catch (error) {
      if (!(error instanceof StoreError)) {
        this.#env.fatal ??= error;
        return write;
      }
      write.outcome = error.outcome === "unknown" ? "unknown" : "notDone";
      this.#env.trace.add(this.#env.scheduler.now, this.id, "write failed", {
        table,
        error: String(error),
      });
    } finally {
      write.returned = this.#env.scheduler.now;
      const unanswered = this.#unanswered.get(table) ?? -Infinity;
      write.isGuess = unanswered > write.invoke - NAME_LEASE_MS;
      this.#running--;
      this.#env.coverage.hit(`write.${write.outcome}`);
    }
    return write;
  }
}
