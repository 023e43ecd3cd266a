// What a partition tells the sources of its streams, and which rows it deletes when they are compared.

import assert from "node:assert/strict";
import { EMPTY } from "../../../../../../src/base/bytes.ts";
import type { RpcServer } from "../../../../../../src/rpc/contract.ts";
import {
  DupAsk,
  DupCompare,
  type TargetRecord,
} from "../../../../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf, Rpc } from "../../../../../../src/schema/messages/rpc.ts";
import type { WriteOp } from "../../../../../../storage/rows/write_op.ts";
import type { Replica } from "../../../../../../roles/replica/replica.ts";
import { DupReceiver } from "../../../../../../roles/replica/services/duplication/dup_receiver.ts";
import { packRows } from "../../../../../../roles/replica/services/duplication/row_packing.ts";
import { Partition } from "../../../../duplication/two_clusters.ts";

type Call = <Q, A>(rpc: Rpc<Q, A>, cluster: number, fields: Partial<Q>) => Promise<A>;

const WALL_MS = 1_800_000_000_000;

/** A partition of the follower with ID 3, which gets its initial copy from cluster 1. */
function follower(): Call {
  const partition = new Partition(0, 1, () => WALL_MS);
  partition.run({ kind: "role", role: { term: 129, self: 3, masters: [1] } });
  const { engine } = partition;
  const driver = {
    partition: 0,
    isPrimary: true,
    engine,
    store: { engine },
    guard: { count: 1, ownsKey: () => true },
    propose: (op: WriteOp) => Promise.resolve(partition.run(op)),
  } as unknown as Replica;
  const handlers = new Map<unknown, (request: unknown, call: unknown) => void>();
  new DupReceiver({
    clock: { now: () => ({ mono: 0, wall: WALL_MS }) },
    find: () => driver,
    isQuiet: () => false,
    wantsTime: () => false,
    isUnsure: () => false,
    waitsFor: () => true,
    isCopiedFrom: (_, cluster) => cluster === 1,
    spoke: () => {},
    seenOf: () => [],
    merged: () => {},
  }).register({ handle: handlers.set.bind(handlers) } as unknown as RpcServer);
  return (rpc, cluster, fields) =>
    new Promise((reply, fail) => {
      const source = { cluster, table: 1, index: 0, count: 1 };
      handlers.get(rpc)!({ partition: 0, source, to: 3, ownCount: 1, ...fields }, { reply, fail });
    });
}

/** The only range of a comparison by a source that has no rows. */
function emptyRange(walk: number): Partial<RequestOf<typeof DupCompare>> {
  const range = { after: EMPTY, until: EMPTY, seen: [], nowSeconds: 100, count: 0 };
  return { walk, step: "rows", isComplete: true, ...range, ...packRows([]) };
}

Deno.test("A follower requests all rows from the source of its initial copy, until that copy is complete", async () => {
  const call = follower();
  const begin = async (cluster: number): Promise<TargetRecord> => {
    const at = { decree: 5, timestampUs: 500 };
    return (await call(DupAsk, cluster, { begin: "rows", at, isLost: false, sinceUs: 1 })).target;
  };
  assert.equal((await begin(2)).wantsAll, false);
  assert.equal((await begin(1)).wantsAll, true);
  await call(DupCompare, 1, emptyRange(1));
  assert.equal((await begin(1)).wantsAll, false);
});
