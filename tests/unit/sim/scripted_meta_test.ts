// The scripted meta server misbehaves on purpose, but it must keep the rules that replicas rely on.

import assert from "node:assert/strict";
import { type NodeId, partitionId } from "../../../src/base/ids.ts";
import { emptyConfig } from "../../../src/schema/partition_config.ts";
import {
  Beacon,
  ConfigProposal,
  type ConfigProposalMessage,
  ConfigSync,
  UpdateConfig,
} from "../../../src/schema/messages/meta_rpc.ts";
import type { Rpc } from "../../../src/schema/messages/rpc.ts";
import type { PartitionConfig, ReplicaReport } from "../../../src/schema/types.ts";
import { SimRpc } from "../../sim/rpc.ts";
import { ScriptedMeta, TABLE_ID } from "../../sim/scripted_meta.ts";
import { bareEnv } from "./bare_env.ts";

const PARTITION = partitionId(TABLE_ID, 0);

/** A scripted meta server, and two servers that send only what a test tells them to. */
class Cluster {
  readonly env = bareEnv();
  readonly meta = new ScriptedMeta(this.env, "m1:1");
  /** The servers that were asked to lead a partition without members. */
  readonly assigned = new Set<NodeId>();
  readonly #rpcs = new Map<NodeId, SimRpc>();

  constructor() {
    for (const node of ["r1:1", "r2:1"]) {
      const rpc = new SimRpc({}, node, this.env.network, this.env.scheduler);
      rpc.handle(ConfigProposal, (_from, body) => {
        const { change, config } = body as ConfigProposalMessage;
        if (change === "ASSIGN_PRIMARY" && config.ballot > 0) this.assigned.add(node);
      });
      this.env.network.attach(node, rpc);
      this.#rpcs.set(node, rpc);
    }
  }

  /** Sends the fields of a request that the scripted meta server reads, and lets 50 ms pass. */
  call<Q, A>(from: NodeId, rpc: Rpc<Q, A>, body: Partial<Q>): A | undefined {
    const { scheduler } = this.env;
    let response: A | undefined;
    this.#rpcs.get(from)!.start("m1:1", rpc, body as Q, 40, (_error, body) => response = body);
    for (const end = scheduler.now + 50; scheduler.now < end;) scheduler.next();
    return response;
  }

  /** Sends a heartbeat and a config sync. */
  report(node: NodeId, replicas: ReplicaReport[]): void {
    this.call(node, Beacon, { node, incarnation: 1, sentAt: 0 });
    this.call(node, ConfigSync, { node, incarnation: 1, replicas });
  }

  store(change: Partial<PartitionConfig>): void {
    const config = { ...emptyConfig(PARTITION, 2, 0), ...change };
    this.call("r1:1", UpdateConfig, { node: "r1:1", config });
  }
}

Deno.test("ScriptedMeta waits for the last member although a delayed report lacks its replica", () => {
  const cluster = new Cluster();
  const held = [{ partition: PARTITION, ballot: 2, maxPrepared: 5 } as ReplicaReport];
  cluster.report("r1:1", held);
  cluster.store({ ballot: 1, primary: "r1:1" });
  cluster.store({ ballot: 2, primary: "r1:1", secondaries: ["r2:1"] });
  cluster.store({ ballot: 3, primary: "r1:1", lastDrops: ["r2:1"] });
  for (let i = 0; i < 20; i++) cluster.report("r2:1", held);
  assert.deepEqual(cluster.env.watch.ghost(PARTITION).newestConfig?.lastDrops, ["r2:1", "r1:1"]);

  const reportAWhile = (last: ReplicaReport[]): void => {
    for (let i = 0; i < 20; i++) {
      cluster.report("r1:1", last);
      cluster.report("r2:1", held);
    }
  };
  reportAWhile([]);
  assert.deepEqual([...cluster.assigned], []);
  reportAWhile(held);
  assert.deepEqual([...cluster.assigned], ["r1:1"]);
});

Deno.test("ScriptedMeta tells a server that its incarnation is outlived", () => {
  const cluster = new Cluster();
  const heartbeat = (incarnation: number): unknown[] => {
    const response = cluster.call("r1:1", Beacon, { node: "r1:1", incarnation, sentAt: 0 });
    return [response?.allowed, response?.newest];
  };
  assert.deepEqual(heartbeat(7), [true, 0]);
  assert.deepEqual(heartbeat(5), [false, 7]);
  assert.deepEqual(heartbeat(8), [true, 0]);
});
