// Redis Cluster with two replicas per shard and `appendfsync always`, and a client that waits for both replicas.

import { freePorts, isListening, PeerGroup } from "../../../roles/tools/bench/peers/processes.ts";
import { infoOf, RespClient } from "../../../roles/tools/bench/peers/resp_client.ts";
import { Values } from "../../../roles/tools/bench/row_layout.ts";
import type { Target } from "../../../roles/tools/bench/workload.ts";
import { waitForSuccess } from "../../support/wait.ts";
import { LAYOUT, RECORDS } from "./meter.ts";

const SLOTS = 16_384;
const COPIES = 3;

/** Node `i` is the primary of shard `i`, and its replicas are the nodes `i + shards` and `i + 2 * shards`. */
export class RedisCluster {
  readonly #group = new PeerGroup("redis-cluster");
  readonly #shards: number;
  #ports: number[] = [];
  /** The shard of each record. */
  #routes: number[] = [];

  constructor(shards: number) {
    this.#shards = shards;
  }

  get pids(): number[] {
    return this.#group.pids;
  }

  /** The processes of a host: one primary, and one replica each of the next two shards. */
  pidsOfHost(host: number): number[] {
    const shards = this.#shards;
    return [0, 1, 2].map((copy) => this.pids[copy * shards + (host + copy) % shards]!);
  }

  async start(): Promise<void> {
    const [shards, count] = [this.#shards, COPIES * this.#shards];
    const ports = await freePorts(2 * count);
    this.#ports = ports.slice(0, count);
    for (const [i, port] of this.#ports.entries()) {
      const dir = `${this.#group.dir}/${i}`;
      Deno.mkdirSync(dir);
      const settings = `--bind 127.0.0.1 --port ${port} --cluster-port ${ports[count + i]} ` +
        "--cluster-enabled yes --appendonly yes --appendfsync always --repl-diskless-sync-delay 0";
      const args = [...settings.split(" "), "--dir", dir, "--save", ""];
      this.#group.start("redis-server", args, "redis-server");
    }
    const addresses = this.#ports.map((port) => `127.0.0.1:${port}`);
    await waitForSuccess("Redis", () => isListening(addresses));
    const nodes = await Promise.all(addresses.map((address) => RespClient.connect(address)));
    const text = async (node: RespClient, ...words: string[]) =>
      new TextDecoder().decode(await node.command(...words) as Uint8Array);
    const firstSlot = (shard: number) => Math.ceil(shard * SLOTS / shards);
    try {
      for (const [i, node] of nodes.entries()) {
        if (i < shards) {
          await node.command(
            "CLUSTER",
            "ADDSLOTSRANGE",
            `${firstSlot(i)}`,
            `${firstSlot(i + 1) - 1}`,
          );
        }
        for (let other = 0; other < i; other++) {
          await node.command(
            "CLUSTER",
            "MEET",
            "127.0.0.1",
            `${ports[other]}`,
            `${ports[count + other]}`,
          );
        }
      }
      for (let i = shards; i < count; i++) {
        const primary = await text(nodes[i % shards]!, "CLUSTER", "MYID");
        const follow = () => nodes[i]!.command("CLUSTER", "REPLICATE", primary).then(() => true);
        await waitForSuccess("A Redis replica", follow);
      }
      for (let i = 0; i < shards; i++) {
        await waitForSuccess(
          "A Redis shard",
          async () =>
            (await text(nodes[i]!, "CLUSTER", "INFO")).includes("cluster_state:ok") &&
            (await infoOf(addresses[i]!, "replication")).match(/state=online/g)?.length ===
              COPIES - 1,
        );
      }
      const slotOf = (_: unknown, record: number) =>
        nodes[0]!.command("CLUSTER", "KEYSLOT", `user${record}`);
      const slots = await Promise.all(Array.from({ length: RECORDS }, slotOf));
      this.#routes = slots.map((slot) => Math.floor(Number(slot) * shards / SLOTS));
    } finally {
      for (const node of nodes) node.close();
    }
  }

  /** A client with a connection to each primary, for one outstanding set. */
  async openClient(): Promise<Target> {
    const primaries = this.#ports.slice(0, this.#shards);
    const links = await Promise.all(
      primaries.map((port) => RespClient.connect(`127.0.0.1:${port}`)),
    );
    const values = new Values(LAYOUT.valueBytes);
    return {
      name: "Redis Cluster",
      set: async (record: number) => {
        const link = links[this.#routes[record]!]!;
        const [, copies] = await Promise.all([
          link.command("SET", `user${record}`, values.next()),
          link.command("WAIT", `${COPIES - 1}`, "60000"),
        ]);
        if (Number(copies) < COPIES - 1) throw new Error(`Only ${copies} replicas have the write`);
      },
      serverCpuMs: () => Promise.resolve(0),
      close: () => Promise.resolve(links.forEach((link) => link.close())),
    } as Target;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#group.stop();
  }
}
