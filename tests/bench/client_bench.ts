// What the client library itself costs per operation: calls go to a cluster that answers at once, without sockets.
// Run: deno bench -A tests/bench/client_bench.ts

import { Cluster } from "../../src/client/cluster.ts";
import { partitionId } from "../../src/base/ids.ts";
import type { CallDone, RpcClient } from "../../src/rpc/contract.ts";
import type { Rpc } from "../../src/schema/messages/rpc.ts";

/** Operations that are on their way together. */
const TOGETHER = 32;
const PARTITIONS = 8;

const ANSWERS: Readonly<Record<string, unknown>> = {
  query_config: {
    tableId: 1,
    partitionCount: PARTITIONS,
    partitions: Array.from({ length: PARTITIONS }, (_, index) => ({
      partition: partitionId(1, index),
      ballot: 1,
      primary: "n1:1",
      secondaries: [],
      lastDrops: [],
      maxReplicaCount: 1,
      committedHint: 0,
    })),
    nodes: [{ node: "n1:1", shardPorts: [1], redisPorts: [] }],
  },
  get: { value: new Uint8Array(100) },
};
const WRITTEN = { decree: 1, result: undefined };

/** Answers everything at the end of the turn. */
class Echo implements Pick<RpcClient, "start"> {
  #waiting: (() => void)[] = [];

  start<Q, A>(_to: string, { name }: Rpc<Q, A>, _request: Q, _ms: number, done: CallDone<A>): void {
    if (this.#waiting.length === 0) queueMicrotask(() => this.#answer());
    this.#waiting.push(() => done(0, (ANSWERS[name] ?? WRITTEN) as A, ""));
  }

  #answer(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const answer of waiting) answer();
  }
}

const cluster = new Cluster(new Echo() as unknown as RpcClient, { meta: ["m1:1"] });
const table = cluster.table("t");
const value = new Uint8Array(100);
let next = 0;
const key = () => `user:${next = (next + 7919) % 100_000}`;

async function together(operation: () => Promise<unknown>): Promise<void> {
  const all = [];
  for (let i = 0; i < TOGETHER; i++) all.push(operation());
  await Promise.all(all);
}

/** Longest first: each line is for 32 operations. */
const OPERATIONS: Readonly<Record<string, () => Promise<unknown>>> = {
  "get": () => table.get(key(), "name"),
  "get, with an option": () => table.get(key(), "name", { timeoutMs: 1000 }),
  "set": () => table.set(key(), "name", value),
  "set, with an option": () => table.set(key(), "name", value, { ttl: 3600 }),
  "set of one hash key": () => table.set("user", key(), value),
};
for (const [name, operation] of Object.entries(OPERATIONS)) {
  Deno.bench(`${TOGETHER} x ${name}`, () => together(operation));
}
