// What a partition tells the sources of its streams, and which rows it deletes when they are compared.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../../../src/base/bytes.ts";
import type { RpcServer } from "../../../../../../src/rpc/contract.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import {
  DupAsk,
  DupCompare,
  DupShip,
  type TargetRecord,
} from "../../../../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf, Rpc } from "../../../../../../src/schema/messages/rpc.ts";
import { encodeValue } from "../../../../../../src/schema/value_format.ts";
import type { WriteOp } from "../../../../../../storage/rows/write_op.ts";
import type { Replica } from "../../../../../../roles/replica/replica.ts";
import { DupReceiver } from "../../../../../../roles/replica/services/duplication/dup_receiver.ts";
import { packRows } from "../../../../../../roles/replica/services/duplication/row_packing.ts";
import { Partition } from "../../../../duplication/two_clusters.ts";
import { sleep } from "../../../../../../src/base/async.ts";
import { BytePace } from "../../../../../../src/base/byte_pace.ts";
import { systemClock } from "../../../../../../src/base/clock.ts";
import { Err, StoreError } from "../../../../../../src/base/errors.ts";
import { WriteBatch } from "../../../../../../src/schema/write_batch.ts";
import { StreamLink } from "../../../../../../roles/replica/services/duplication/stream_link.ts";
import { readApplied } from "../../../../../../storage/rows/apply.ts";
import { seeded } from "../../../../../support/seed.ts";
import { virtualTest } from "../../../../../support/virtual_time.ts";

type Call = <Q, A>(rpc: Rpc<Q, A>, cluster: number, fields: Partial<Q>) => Promise<A>;

const WALL_MS = 1_800_000_000_000;

/** A partition of the follower with ID 3, which gets its initial copy from cluster 1. */
function follower(partition = new Partition(0, 1, () => WALL_MS)): Call {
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
    isDiverged: (_, cluster) => cluster === 4,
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

Deno.test("A cluster refuses its own rows from a target that a clone has written to", async () => {
  const call = follower();
  const send = async (from: number, origin: number): Promise<unknown> => {
    const at = { decree: 5, timestampUs: 500 };
    const { target } = await call(DupAsk, from, { begin: "rows", at, isLost: false, sinceUs: 1 });
    const row = { key: encodeKey(utf8("h"), EMPTY), value: encodeValue(EMPTY, 0, 400, origin) };
    return await call(DupCompare, from, { ...emptyRange(target.walk), ...packRows([row]) });
  };
  await assert.rejects(send(4, 3));
  await send(4, 4);
  await send(1, 3);
});

/** One row that cluster 1 wrote at the given time. */
function rowAt(us: number): ReturnType<typeof packRows> {
  const key = encodeKey(utf8(`h${us}`), EMPTY);
  return packRows([{ key, value: encodeValue(EMPTY, 0, us, 1) }]);
}

/** Cluster 1 reports that it had no rows at time 2000. @returns How many rows the follower deletes */
async function droppedBy(call: Call, walk: number): Promise<number> {
  const seen = [{ cluster: 1, us: 2000 }];
  return (await call(DupCompare, 1, { ...emptyRange(walk), seen })).dropped;
}

Deno.test("A range that was read before its source recovered a lost row does not delete that row", async () => {
  for (const [writtenUs, dropped] of [[700, 0], [1500, 1]] as const) {
    const call = follower();
    const at = { decree: 5, timestampUs: 1000 };
    await call(DupAsk, 1, { begin: "rows", at, isLost: false, sinceUs: 1 });
    const upTo = { decree: 9, timestampUs: 3000 };
    await call(DupShip, 1, { after: at, upTo, ...rowAt(writtenUs) });
    assert.equal(await droppedBy(call, 1), dropped, `written at ${writtenUs}`);
  }
});

Deno.test("A recreated partition does not delete a lost row that the follower got from a third cluster", async () => {
  for (const [writtenUs, dropped] of [[700, 0], [950, 1]] as const) {
    const call = follower();
    const begin = (cluster: number, timestampUs: number, sinceUs: number): Promise<unknown> => {
      const at = { decree: 5, timestampUs };
      return call(DupAsk, cluster, { begin: "rows", at, isLost: false, sinceUs });
    };
    await begin(1, 500, 1);
    await begin(1, 1000, 900);
    await begin(2, 1000, 1);
    await call(DupCompare, 2, { ...emptyRange(1), ...rowAt(writtenUs) });
    assert.equal(await droppedBy(call, 2), dropped, `written at ${writtenUs}`);
  }
});

/** Copies 12 MB over a link that reorders messages. @returns The most messages that were in flight. */
async function copy({ lostMessage = 0, earlierFrom = Infinity }): Promise<number> {
  const random = seeded(`copy ${lostMessage}`);
  const [from, to] = [0, 1].map(() => new Partition(0, 1, () => WALL_MS));
  from.run({ kind: "role", role: { term: 129, self: 1, masters: [1] } });
  const value = encodeValue(new Uint8Array(200_000), 0, 1, 1);
  const rows = Array.from(
    { length: 60 },
    (_, i) => ({ key: encodeKey(utf8(`h${i}`), EMPTY), value }),
  );
  await from.engine.write(WriteBatch.from(rows));
  const receive = follower(to);
  let [sent, inFlight, most] = [0, 0, 0];
  const call = async (_index, rpc, request) => {
    const number = ++sent;
    most = Math.max(most, ++inFlight);
    await sleep(10 + random.below(100));
    inFlight--;
    const isEarlier = number >= earlierFrom;
    if (number === lostMessage) throw new StoreError(Err.TIMEOUT);
    if (isEarlier && request(0).step === "ahead") throw new StoreError(Err.INVALID_ARGUMENT);
    return { ...await receive(rpc, 1, request(0)), ...(isEarlier && { takesAhead: undefined }) };
  };
  const link = new StreamLink({
    clock: systemClock,
    driver: {
      engine: from.engine,
      core: { committed: readApplied(from.engine) },
      guard: { count: 1, ownsKey: () => true },
    },
    source: { cluster: 1, table: 1, index: 0, count: 1 },
    peer: { call },
    to: 3,
    isFirst: true,
    stream: { self: 1, index: 0, count: 1, begin: "rows", failMode: "slow", sinceUs: 1 },
    heard: () => undefined,
    seen: () => [],
    pause: sleep,
    pace: new BytePace(Infinity),
    counters: {},
  });
  for (; link.view.state !== "following"; await sleep(100)) link.tick();
  link.close();
  assert.equal(rows.filter(({ key }) => to.engine.get(key) === undefined).length, 0);
  return most;
}

virtualTest(
  "An initial copy keeps several messages in flight, and is complete whichever one is lost",
  async () => {
    assert.equal(await copy({}), 4);
    for (let lostMessage = 5; lostMessage <= 15; lostMessage++) await copy({ lostMessage });
  },
);

virtualTest(
  "An initial copy sends one message at a time to an earlier build, also after a rollback",
  async () => {
    assert.equal(await copy({ earlierFrom: 0 }), 1);
    await copy({ earlierFrom: 6 });
  },
);
