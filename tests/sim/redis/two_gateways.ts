// Random commands and pipelines through two gateways of a simulated cluster, whose replies single_server.ts checks.

import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { sleep } from "../../../src/base/async.ts";
import { indexOf } from "../../../src/base/ids.ts";
import { openProgram } from "../together/users.ts";
import type { SimCluster } from "../together/cluster.ts";
import { FrontClient, frontOf } from "./front_client.ts";
import { findAnomaly, type Operation, SCRIPT } from "./single_server.ts";

/** On the wire, it replaces each "+" in a value. */
const PADDING = "_".repeat(20_000);

/** The commands that a connection sends together. */
export type Workload = (draw: Prng, history: History) => string[][];

/** Two gateways of one table. They send some requests late, so that the parts of a command reach the partitions at different times. */
export class TwoGateways {
  readonly hosts;
  /** The fate of each message to or from the first gateway: it is lost, refused with an error code, or held until a promise resolves. */
  fault: (envelope) => "lost" | number | Promise<unknown> | undefined = () => undefined;
  #histories = 0;

  constructor(cluster: SimCluster, table: string, readonly draw: Prng) {
    const delayMs = () => draw.chance(0.15) ? 25 * draw.float() : 0;
    this.hosts = [1, 2].map((i) =>
      frontOf(
        openProgram(cluster.env, `${table}-gateway${i}:1`, 5000, undefined, delayMs),
        table,
        "b",
      )
    );
    const [{ network }, first] = [cluster.env, `${table}-gateway1:1`];
    const send = network.send.bind(network);
    network.send = (from, to, envelope) => {
      const fate = from === first || to === first ? this.fault(envelope) : undefined;
      if (fate === undefined) send(from, to, envelope);
      else if (fate instanceof Promise) void fate.then(() => send(from, to, envelope));
      else if (fate !== "lost") {
        send(to, from, { ...envelope, kind: "response", error: fate, detail: "", body: undefined });
      }
    };
  }

  async partitionOf(key: string): Promise<number> {
    return (await this.hosts[0].anyone.database(0).parts()).of(utf8(key));
  }

  /** Starts a history on unused keys, each in another partition. */
  async begin(): Promise<History> {
    const parts = await this.hosts[0].anyone.database(0).parts();
    const spread = (prefix, count) => {
      const names = Array.from({ length: 100 }, (_, i) => `${prefix}${this.#histories}.${i}`);
      return [...new Map(names.map((name) => [parts.of(utf8(name)), name])).values()].slice(
        0,
        count,
      );
    };
    this.#histories++;
    return new History(this, spread("key", 4), spread("list", 2));
  }
}

/** What several connections have done to a few keys. */
export class History {
  readonly errors: string[] = [];
  readonly #connections: Operation[][] = [];
  #values = 0;

  constructor(
    readonly gateways: TwoGateways,
    public keys: readonly string[],
    readonly lists: readonly string[],
  ) {}

  /** A value that no other command writes. */
  value(): string {
    return `v${++this.#values}`;
  }

  /** Records something that has happened to the keys at some time within an interval. */
  event(words: readonly string[], sentAt: number, repliedAt: number): void {
    this.#connections.push([{ words, sentAt, repliedAt, reply: "OK" }]);
  }

  /** Runs one connection for each workload, alternating between the gateways, until `during` has ended. */
  async run(
    workloads: readonly Workload[],
    during: () => Promise<unknown>,
    pauseMs = 5,
  ): Promise<void> {
    const { hosts, draw } = this.gateways;
    let isOver = false;
    await Promise.all([
      during().finally(() => isOver = true),
      ...workloads.map(async (workload, i) => {
        const client = new FrontClient(hosts[i % 2]);
        const operations = [];
        this.#connections.push(operations);
        while (!isOver) {
          operations.push(...await this.#send(client, workload(draw, this)));
          await sleep(2 * pauseMs * draw.float());
        }
      }),
    ]);
  }

  /** Sends one pipeline on a new connection. */
  async send(commands: string[][], gateway = 1): Promise<void> {
    this.#connections.push(
      await this.#send(new FrontClient(this.gateways.hosts[gateway]), commands),
    );
  }

  /** Sends a pipeline whose requests for the partition of one key arrive only after `between` has ended. */
  async straddle(
    commands: string[][],
    key: string,
    between: () => Promise<unknown>,
  ): Promise<void> {
    const { gateways } = this;
    const held = await gateways.partitionOf(key);
    const over = sleep(60).then(between).finally(() => gateways.fault = () => undefined);
    gateways.fault = ({ body }) =>
      body?.partition !== undefined && indexOf(body.partition) === held ? over : undefined;
    await Promise.all([over, this.send(commands, 0)]);
  }

  async #send(client: FrontClient, commands: string[][]): Promise<Operation[]> {
    const sentAt = performance.now();
    const replies = await repliesTo(client, commands);
    assert.equal(replies.length, commands.length);
    return replies.flatMap((reply, i) => {
      const operation = { words: commands[i], sentAt, repliedAt: performance.now() };
      // A blocking pop may time out just after an element has arrived.
      if (reply === null && commands[i][0] === "blpop") return [];
      if (!(reply instanceof Error)) {
        return { ...operation, reply: JSON.parse(JSON.stringify(reply).replaceAll(PADDING, "+")) };
      }
      this.errors.push(reply.message);
      assert.match(reply.message, /^(UNKNOWN|TRYAGAIN|CROSSSLOT)/);
      return reply.message.startsWith("UNKNOWN") ? { ...operation, reply: undefined } : [];
    });
  }

  /** Reads the final state, and fails unless one Redis server could have given all replies. */
  async check({ allowsErrors = false } = {}): Promise<void> {
    const last = [["mget", ...this.keys], ...this.lists.map((list) => ["rpush", list, "end"])];
    await this.send(last, 0);
    if (!allowsErrors) assert.deepEqual(this.errors, []);
    const anomaly = findAnomaly(this.#connections);
    assert.ok(anomaly === undefined, `No order explains these replies:\n${anomaly}`);
  }
}

/** "multi-mget" is sent alone, as a transaction that reads its keys and writes to another table. */
async function repliesTo(client: FrontClient, commands: string[][]) {
  const [name, ...keys] = commands[0];
  if (name !== "multi-mget") {
    return await client.pipeline(
      commands.map((words) => words.map((word) => word.replaceAll("+", PADDING))),
    );
  }
  const queued = [["mget", ...keys], ["select", "1"], ["incr", "runs"]];
  const reply = (await client.pipeline([["select", "0"], ["multi"], ...queued, ["exec"]])).at(-1);
  return [reply instanceof Error ? reply : reply[0]];
}

const pairsOf = (history) => {
  const value = history.value();
  return history.keys.flatMap((key) => [key, value]);
};

export const readAll: Workload = (
  draw,
  { keys },
) => [[draw.pick(["mget", "mget", "exists", "touch"]), ...keys]];

export const readInMulti: Workload = (_, { keys }) => [["multi-mget", ...keys]];

export const writeAll: Workload = (draw, history) => [
  draw.chance(0.5)
    ? [draw.pick(["mset", "mset", "msetnx"]), ...pairsOf(history)]
    : [draw.pick(["del", "unlink"]), ...history.keys],
];

export const readEach: Workload = (draw, { keys }) =>
  Array.from({ length: 8 }, () => ["get", draw.pick(keys)]);

/** A long pipeline becomes a transaction, and a short one does not. */
export const writeEach: Workload = (draw, history) =>
  Array.from(
    { length: draw.pick([3, 4, 10]) },
    () => [draw.pick(["set", "set", "getset"]), draw.pick(history.keys), history.value()],
  );

export const writeByScript: Workload = (draw, history) => {
  const key = draw.pick(history.keys);
  return [["eval", SCRIPT, "1", draw.pick(history.keys), key, history.value()], ["get", key]];
};

/** The replies of the pops are large. */
export const produce: Workload = (_, history) =>
  history.lists.map((list) => ["rpush", list, `${history.value()}+`]);

export const consume: Workload = (
  draw,
  { lists },
) => [draw.chance(0.7) ? ["blpop", ...lists, "0.05"] : ["lpop", draw.pick(lists)]];

/** Two of the other workloads in one pipeline. */
export const anything: Workload = (draw, history) =>
  [1, 2].flatMap(() =>
    draw.pick([readAll, writeAll, readEach, writeEach, writeByScript, produce, consume])(
      draw,
      history,
    )
  );
