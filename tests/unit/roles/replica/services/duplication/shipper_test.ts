// Which streams a partition has: they begin and end with what the variables of its table say, and with nothing else.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../../../src/base/bytes.ts";
import { BytePace } from "../../../../../../src/base/byte_pace.ts";
import { partitionId } from "../../../../../../src/base/ids.ts";
import { heardUntil } from "../../../../../../src/duplication/heard.ts";
import { SILENT } from "../../../../../../src/observe/logger.ts";
import {
  dupEnv,
  type DupRecord,
  type DupRole,
  ROLE_ENV,
} from "../../../../../../src/schema/dup_records.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import type { TableInfo } from "../../../../../../src/schema/types.ts";
import type { ReplicaDriver } from "../../../../../../roles/replica/driver/replica_driver.ts";
import { Shipper } from "../../../../../../roles/replica/services/duplication/shipper.ts";
import { CHILD_DECREE_GAP } from "../../../../../../src/schema/partition_config.ts";
import { encode } from "../../../../../../src/schema/codec/codec.ts";
import {
  encodeRoleRow,
  fromKey,
  fromRow,
  NOTHING_LOADED,
  ROLE_KEY,
} from "../../../../../../storage/rows/dup_rows.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";
import { withHold } from "../../../../../../src/schema/log_hold.ts";
import { tableInfo } from "../../../../../support/table_info.ts";

const P = partitionId(1, 0);
const ROLE = { term: 129, self: 1, masters: [1] };
const DUP: DupRecord = {
  cluster: 2,
  table: "t",
  state: "running",
  failMode: "slow",
  begin: "rows",
  createdAt: 0,
};

/** A table as config sync tells it: each time another object. */
function told(dup: DupRecord, role: DupRole = ROLE): TableInfo {
  const envs = new Map([[ROLE_ENV, JSON.stringify(role)], [dupEnv(1), JSON.stringify(dup)]]);
  return tableInfo({ envs });
}

/** Whose table the partition takes itself for, and what else surrounds it. */
interface Around {
  readonly role?: DupRole;
  readonly clock?: { mono: number; wall?: number };
  /** What each partition there answers once. */
  readonly answer?: unknown;
  /** How many partitions there are. */
  readonly count?: number;
  /** Hears what is sent to them. */
  readonly onCall?: (index: number, request: unknown) => void;
  /** The target table, if it is in an Apache Pegasus cluster. */
  readonly original?: object;
}

function shipperOf(
  table: () => TableInfo,
  { role = ROLE, clock = { mono: 1 }, answer, count = 1, onCall, original }: Around = {},
): { readonly shipper: Shipper; readonly driver: ReplicaDriver } {
  const engine = new MemoryEngine();
  engine.writeNow([{
    key: ROLE_KEY,
    value: encodeRoleRow({ role, sinceUs: 1, ...NOTHING_LOADED }),
  }]);
  const driver = {
    partition: P,
    engine,
    core: { status: "primary", readable: true, committed: 2, holds: [], others: [] },
    store: {
      engine,
      base: { decree: 0, timestampUs: 0 },
      firstDecree: 5,
      logBytes: 0,
      checkpoints: [],
      older: { until: { decree: 0 }, has: () => false },
    },
    guard: { count: 1, ownsKey: () => true },
    deliver: () => {},
    propose: () => Promise.resolve(),
  } as unknown as ReplicaDriver;
  const never = () => new Promise<never>(() => {});
  let answers = answer === undefined ? 0 : count;
  const none = { rows: 0, rawBytes: 0, packedBytes: 0, retries: 0, skipped: 0, breaks: 0 };
  const shipper = new Shipper({
    clock: { now: () => ({ mono: clock.mono, wall: clock.wall ?? 1 }) },
    logger: SILENT,
    drivers: new Map([[P, driver]]),
    tableOf: table,
    openTable: () => ({
      places: Array.from({ length: count }, (_, index) => ({ index, count })),
      look: never,
      call: (index, _message, request) => {
        onCall?.(index, request(P));
        return answers-- > 0 ? Promise.resolve(answer as never) : never();
      },
    }),
    openOriginal: () => original as never ?? assert.fail("Nothing is shipped there"),
    pause: onCall === undefined ? never : () => Promise.resolve(),
    pace: new BytePace(Infinity),
    logBytesMax: 1e9,
    roleDecree: () => 1,
    fateOf: () => ({ late: 0, outdated: 0, conflicts: 0, conflictAt: 0 }),
    counters: { ...none, won: 0, lost: 0 },
  });
  const metas = ["m:1"];
  shipper.learn([{ name: "west", id: 1, metas, self: true }, {
    ...{ name: "east", id: 2, metas, self: false },
  }]);
  return { shipper, driver };
}

Deno.test("Shipper goes on with its streams when a table is described again, and not when it has changed", () => {
  let table = told(DUP);
  const { shipper } = shipperOf(() => table);
  shipper.tick();
  const [first] = shipper.linksOf(P, 1);
  assert.ok(first);
  table = told(DUP);
  shipper.tick();
  assert.equal(shipper.linksOf(P, 1)[0], first);
  table = told({ ...DUP, failMode: "skip" });
  shipper.tick();
  assert.equal(shipper.linksOf(P, 1).length, 1);
  assert.notEqual(shipper.linksOf(P, 1)[0], first);
});

Deno.test("Streams start when all members have stored a new log hold, and do not wait for other holds", () => {
  const stateOf = (shipper: Shipper): [links: number, isPending: boolean] => {
    shipper.tick();
    return [shipper.linksOf(P, 1).length, shipper.status()[0]!.isHoldPending];
  };
  const { shipper, driver } = shipperOf(() => told(DUP));
  Object.assign(driver.core, { areHoldsKept: false });
  assert.deepEqual(stateOf(shipper), [0, true]);
  assert.match(shipper.status()[0]!.detail, /until all replicas retain the log/);
  for (const areHoldsKept of [true, false]) {
    Object.assign(driver.core, { areHoldsKept });
    assert.deepEqual(stateOf(shipper), [1, false]);
  }
  const next = shipperOf(() => told(DUP));
  const holds = [{ name: "dup/1", from: 3, bytesMax: 1e9 }];
  Object.assign(next.driver.core, { areHoldsKept: false, holds });
  assert.deepEqual(stateOf(next.shipper), [1, false], "a new primary that has inherited the hold");
});

Deno.test("A stream to Apache Pegasus also waits until all members have stored an inherited hold", () => {
  const original = { look: () => Promise.resolve() };
  const { shipper, driver } = shipperOf(() => told({ ...DUP, state: "paused", thrift: "both" }), {
    original,
  });
  Object.assign(driver.store, { base: { decree: 0, timestampUs: 0 } });
  const holds = [{ name: "dup/1", from: 2, bytesMax: 1e9 }];
  for (const areHoldsKept of [false, true]) {
    Object.assign(driver.core, { areHoldsKept, holds });
    shipper.tick();
    assert.equal(shipper.status()[0]!.isHoldPending, !areHoldsKept);
  }
});

Deno.test("A follower expects its initial copy from the cluster that it joined, whichever is the master now", () => {
  const role = { term: 259, self: 1, masters: [3] };
  const copiedFrom = (begin: DupRecord["begin"]): number[] => {
    const { shipper } = shipperOf(() => told({ ...DUP, begin }, role), { role });
    return [2, 3].filter((cluster) => shipper.isCopiedFrom(P, cluster));
  };
  assert.deepEqual([copiedFrom("log"), copiedFrom("rows")], [[2], []]);
});

Deno.test("Deletes wait for everybody who may send something older", () => {
  const key = encodeKey(utf8("h"), utf8("s"));
  const follower = { term: 258, self: 1, masters: [3] };
  const { shipper, driver } = shipperOf(() => told(DUP, follower), { role: follower });
  shipper.tick();
  const others = shipper.heard(driver)!;
  assert.equal(others.length, 2, "the master counts before there is a duplication to it");
  assert.equal(heardUntil(key, others), 0);
  assert.deepEqual([2, 3].map((cluster) => shipper.waitsFor(P, cluster)), [true, false]);
  // Meta has told more since, and this server has not heard of it.
  const late = shipperOf(() => told(DUP), { role: follower });
  late.shipper.tick();
  assert.equal(late.shipper.heard(late.driver), undefined);
});

Deno.test("Deletes wait for a master that is new before there is a duplication to it, and not for one that has left", async () => {
  const masters = { term: 257, self: 1, masters: [1, 2, 3] };
  const { shipper, driver } = shipperOf(() => told(DUP, masters), { role: masters });
  const settled = () => new Promise((resolve) => setTimeout(resolve, 0));
  const hear = (cluster: number) => {
    const place = { decree: 2, timestampUs: 2, count: 1, isComparing: false, compared: EMPTY };
    const rest = {
      seenUs: 7,
      walk: 1,
      walks: 1,
      keepsUs: 0,
      sinceUs: 1,
      ownCount: 1,
      isHalf: false,
    };
    const key = fromKey({ cluster, table: 1, index: 0, count: 1 });
    const value = encode(fromRow, { ...place, ...rest });
    (driver.engine as unknown as MemoryEngine).writeNow([{ key, value }]);
  };
  const until = () => heardUntil(encodeKey(utf8("h"), utf8("s")), shipper.heard(driver)!);
  hear(2);
  shipper.tick();
  await settled();
  assert.equal(until(), 0, "rows that the third one had before may still come");
  shipper.close();
  hear(3);
  shipper.tick();
  await settled();
  assert.equal(shipper.heard(driver)!.length, 1);
  assert.equal(until(), 7);
  shipper.close();
});

Deno.test("Deletes wait until a cluster has been seen for all keys: comparisons with a third one go by that", async () => {
  const { shipper, driver } = shipperOf(() => told(DUP));
  const hear = (index: number, seenUs: number) => {
    const place = { decree: 2, timestampUs: 2, count: 2, isComparing: false, compared: EMPTY };
    const rest = { walk: 1, walks: 1, keepsUs: 0, sinceUs: 1, ownCount: 1, isHalf: false };
    const key = fromKey({ cluster: 2, table: 1, index, count: 2 });
    const value = encode(fromRow, { ...place, ...rest, seenUs });
    (driver.engine as unknown as MemoryEngine).writeNow([{ key, value }]);
  };
  const untilOf = (hashKey: string) =>
    heardUntil(encodeKey(utf8(hashKey), utf8("s")), shipper.heard(driver)!);
  hear(0, 7);
  hear(1, 0);
  shipper.tick();
  await new Promise((resolve) => setTimeout(resolve, 0));
  const keys = Array.from({ length: 8 }, (_, i) => `h${i}`);
  assert.deepEqual(new Set(keys.map(untilOf)), new Set([0]));
  hear(1, 9);
  assert.deepEqual(new Set(keys.map(untilOf)), new Set([7]));
  shipper.close();
});

Deno.test("Deletes wait a day for a cluster of Apache Pegasus, and nothing is shipped there", () => {
  const key = encodeKey(utf8("h"), utf8("s"));
  const wall = 1_800_000_000_000;
  const taking = { ...DUP, state: "paused" as const, thrift: "in" as const };
  const { shipper, driver } = shipperOf(() => told(taking), { clock: { mono: 1, wall } });
  shipper.tick();
  assert.deepEqual(shipper.linksOf(P, 1), []);
  assert.equal(heardUntil(key, shipper.heard(driver)!), (wall - 86_400_000) * 1000);
  assert.deepEqual([2, 3].map((cluster) => shipper.takesFrom(P, cluster)), [true, false]);
});

Deno.test("Deletes wait for the time of another follower, for that one may take the writes at any moment", async () => {
  const follower = { term: 258, self: 1, masters: [3] };
  const [position, later] = [{ decree: 2, timestampUs: 2 }, { wantsTime: false, sinceUs: 1 }];
  const place = { position, isKnown: true, isComparing: false, walk: 1, compared: EMPTY };
  const answer = { target: { ...place, isQuiet: true, ...later } };
  const { shipper, driver } = shipperOf(() => told(DUP, follower), { role: follower, answer });
  const heard = { ...position, count: 1, isComparing: false, compared: EMPTY, walk: 1, walks: 1 };
  const value = encode(fromRow, {
    ...heard,
    seenUs: 7,
    keepsUs: 0,
    sinceUs: 1,
    ownCount: 1,
    isHalf: false,
  });
  const key = fromKey({ cluster: 2, table: 1, index: 0, count: 1 });
  (driver.engine as unknown as MemoryEngine).writeNow([{ key, value }]);
  shipper.tick();
  await new Promise((resolve) => setTimeout(resolve, 0));
  const [east] = shipper.heard(driver)!;
  assert.equal(east!.to[0]!.isQuiet, true);
  assert.equal(heardUntil(encodeKey(utf8("h"), utf8("s")), [east!]), 7);
  shipper.close();
});

Deno.test("What an earlier version heard before a partition was split is not believed: it may lack rows", async () => {
  const { shipper, driver } = shipperOf(() => told(DUP), { role: ROLE });
  const place = { decree: 2, timestampUs: 2, count: 1, isComparing: false, compared: EMPTY };
  const rest = { seenUs: 7, walk: 1, walks: 1, keepsUs: 0, sinceUs: 1, isHalf: false };
  const source = { cluster: 2, table: 1, index: 0, count: 1 };
  const key = fromKey(source);
  const seenOf = async (ownCount: number, committed: number) => {
    const value = encode(fromRow, { ...place, ...rest, ownCount });
    (driver.engine as unknown as MemoryEngine).writeNow([{ key, value }]);
    (driver.core as { committed: number }).committed = committed;
    shipper.tick();
    await new Promise((resolve) => setTimeout(resolve, 0));
    return shipper.heard(driver)![0]!.from.map(({ seenUs }) => seenUs);
  };
  assert.deepEqual(await seenOf(0, 2), [7]);
  assert.deepEqual(await seenOf(0, CHILD_DECREE_GAP + 2), [0]);
  assert.deepEqual(await seenOf(1, CHILD_DECREE_GAP + 2), [7]);
  shipper.close();
});

Deno.test("What is heard of a partition after it was split says nothing of its other half", async () => {
  const { shipper, driver } = shipperOf(() => told(DUP));
  const place = { decree: 2, timestampUs: 2, isComparing: false, compared: EMPTY };
  const rest = { walk: 1, walks: 1, keepsUs: 0, sinceUs: 1, ownCount: 1, isHalf: false };
  const key = fromKey({ cluster: 2, table: 1, index: 0, count: 1 });
  const hear = (count: number, seenUs: number) => {
    const value = encode(fromRow, { ...place, ...rest, count, seenUs });
    (driver.engine as unknown as MemoryEngine).writeNow([{ key, value }]);
  };
  const eastUntil = () =>
    shipper.seenOf(P, { index: 0, count: 1 }).find(({ cluster }) => cluster === 2)?.us;
  hear(1, 7);
  shipper.tick();
  await new Promise((resolve) => setTimeout(resolve, 0));
  assert.equal(eastUntil(), 7);
  // The sources are looked at once a second; of partition 1 of 2 nothing was heard yet.
  hear(2, 9);
  assert.equal(eastUntil(), 0);
  shipper.close();
});

Deno.test("Deletes wait for a cluster whose stream is broken only as long as it sends something", async () => {
  const clock = { mono: 1 };
  const position = { decree: 2, timestampUs: 2 };
  const rest = { isComparing: false, walk: 1, compared: EMPTY, isQuiet: false, wantsTime: false };
  const answer = { target: { position, isKnown: true, sinceUs: 1, ...rest } };
  const { shipper, driver } = shipperOf(() => told(DUP), { clock, answer });
  const isBroken = () => shipper.heard(driver)![0]!.to[0]!.isBroken;
  shipper.tick();
  await new Promise((resolve) => setTimeout(resolve, 0));
  // What follows has been given back.
  Object.assign(driver.core, { committed: 9 });
  assert.equal(isBroken(), false, "a new primary does not know who is there");
  clock.mono += 60_000;
  assert.equal(isBroken(), true);
  shipper.spoke(P, 2);
  assert.equal(isBroken(), false);
  shipper.close();
});

Deno.test("Deletes wait until a cluster that writes nothing older has them: after a split it tells of all its rows", async () => {
  const [at, later] = [{ decree: 2, timestampUs: 5 }, { wantsTime: false, sinceUs: 1 }];
  const place = { position: at, isKnown: true, isComparing: false, walk: 1, compared: EMPTY };
  const answer = { target: { ...place, isQuiet: true, ...later } };
  const { shipper, driver } = shipperOf(() => told(DUP), { answer });
  const [{ core, store }, hold] = [driver, { name: "dup/1", from: 3, bytesMax: 1e9 }];
  Object.assign(core, { holds: [hold] });
  Object.assign(store, { firstDecree: 3 });
  const heard = { ...at, count: 1, isComparing: false, compared: EMPTY, walk: 1, walks: 1 };
  const value = encode(fromRow, {
    ...heard,
    seenUs: 9,
    keepsUs: 0,
    sinceUs: 1,
    ownCount: 1,
    isHalf: false,
  });
  const key = fromKey({ cluster: 2, table: 1, index: 0, count: 1 });
  (driver.engine as unknown as MemoryEngine).writeNow([{ key, value }]);
  const until = () => heardUntil(encodeKey(utf8("h"), utf8("s")), shipper.heard(driver)!);
  shipper.tick();
  assert.equal(until(), 0, "it has not said yet what it has");
  await new Promise((resolve) => setTimeout(resolve, 0));
  Object.assign(core, { committed: 3 });
  assert.equal(until(), 5, "a delete is on its way");
  // The log reached its bound: what it had is found by comparing.
  Object.assign(store, { firstDecree: 4 });
  assert.equal(until(), 9);
  shipper.close();
});

/** A partition of the other cluster was heard before that split its table. */
function heardBefore(driver: ReplicaDriver, seenUs: number): void {
  const place = { decree: 2, timestampUs: 2, count: 1, isComparing: false, compared: EMPTY };
  const rest = { seenUs, walk: 1, walks: 1, keepsUs: 0, sinceUs: 1, ownCount: 1, isHalf: false };
  const key = fromKey({ cluster: 2, table: 1, index: 0, count: 1 });
  const value = encode(fromRow, { ...place, ...rest });
  (driver.engine as unknown as MemoryEngine).writeNow([{ key, value }]);
}

Deno.test("Deletes wait in a partition that is new since a split until the other cluster has said what it has", async () => {
  const { shipper, driver } = shipperOf(() => told({ ...DUP, begin: "log" }));
  heardBefore(driver, 9);
  Object.assign(driver.core, { committed: CHILD_DECREE_GAP + 2 });
  Object.assign(driver.store, { firstDecree: CHILD_DECREE_GAP + 1 });
  const deliver = ({ hold }: { hold: unknown }) => Object.assign(driver.core, { holds: [hold] });
  Object.assign(driver, { deliver });
  shipper.tick();
  await new Promise((resolve) => setTimeout(resolve, 0));
  assert.equal(heardUntil(encodeKey(utf8("h"), utf8("s")), shipper.heard(driver)!), 0);
  shipper.close();
});

Deno.test("A new partition of another cluster hears what was deleted before it was split from one that was heard", async () => {
  const rest = {
    walk: 1,
    compared: EMPTY,
    isQuiet: false,
    wantsTime: false,
    sinceUs: 1,
  };
  const target = { position: { decree: 2, timestampUs: 2 }, isKnown: true, isComparing: true };
  const seen = new Map<number, unknown>();
  const onCall = (index: number, request: unknown) => {
    if ("seen" in (request as object)) seen.set(index, (request as { seen: unknown }).seen);
  };
  const answer = { target: { ...target, ...rest } };
  const { shipper, driver } = shipperOf(() => told(DUP), { answer, count: 2, onCall });
  heardBefore(driver, 7);
  shipper.tick();
  for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setTimeout(resolve, 0));
  for (const index of [0, 1]) {
    const one = (seen.get(index) as { cluster: number; us: number }[]).find((s) => s.cluster === 2);
    assert.equal(one?.us, 7, `partition ${index}`);
  }
  shipper.close();
});

Deno.test("Deletes wait while rows are compared: the other cluster may have none of them", async () => {
  const [at, later] = [{ decree: 2, timestampUs: 5 }, { wantsTime: false, sinceUs: 1 }];
  const place = { position: at, isKnown: true, isComparing: true, walk: 1, compared: EMPTY };
  const answer = { target: { ...place, isQuiet: false, ...later } };
  const { shipper, driver } = shipperOf(() => told(DUP), { answer });
  heardBefore(driver, 9);
  Object.assign(driver.core, { holds: [{ name: "dup/1", from: 3, bytesMax: 1e9 }] });
  shipper.tick();
  await new Promise((resolve) => setTimeout(resolve, 0));
  assert.equal(shipper.linksOf(P, 1)[0]!.view.state, "comparing");
  assert.equal(heardUntil(encodeKey(utf8("h"), utf8("s")), shipper.heard(driver)!), 0);
  shipper.close();
});

/** A new primary at the time `wall`, which inherits `holds` and stores its own. */
async function primaryAt(wall: number, dup: DupRecord, holds, target?: object, more = {}) {
  const stands = {
    isKnown: true,
    position: { decree: 2, timestampUs: 5e6 },
    compared: EMPTY,
    walk: 1,
    walks: 0,
    sinceUs: 1,
  };
  const answer = target && { target: { ...stands, ...target } };
  const { shipper, driver } = shipperOf(() => told(dup), {
    clock: { mono: 1, wall },
    answer,
    onCall() {},
  });
  Object.assign(driver.core, { holds }, more.core);
  Object.assign(driver.store, more.store);
  driver.deliver = ({ hold }) => driver.core.holds = withHold(driver.core.holds, hold);
  for (let i = 0; i < 3; i++) {
    shipper.tick();
    await new Promise((resolve) => setTimeout(resolve, 0));
  }
  const [{ lagMs, state }] = shipper.status();
  shipper.close();
  return { lagMs, state, holds: driver.core.holds };
}

Deno.test("The lag of a paused or unreachable first copy outlasts a restart, and ends with the copy", async () => {
  const dup = { ...DUP, createdAt: 1000 };
  const { holds } = await primaryAt(2000, dup, []);
  for (const state of ["running", "paused"]) {
    assert.equal((await primaryAt(61_000, { ...dup, state }, holds)).lagMs, 60_000);
  }
  const done = await primaryAt(62_000, dup, holds, { isComparing: false });
  assert.deepEqual([done.state, done.lagMs], ["following", 0]);
  assert.equal((await primaryAt(99_000, { ...dup, state: "paused" }, done.holds)).lagMs, 0);
});

Deno.test("The lag of a later comparison outlasts a failover, and a hold of an earlier build is adopted", async () => {
  const dup = { ...DUP, createdAt: 1000 };
  const hold = { name: "dup/1", from: 3, bytesMax: 1e9 };
  const next = await primaryAt(90_000, dup, [{ ...hold, id: 80_000 }], { isComparing: true });
  assert.deepEqual([next.state, next.lagMs], ["comparing", 10_000]);
  const upgraded = await primaryAt(90_000, dup, [hold], { isComparing: true });
  assert.equal(
    (await primaryAt(91_000, { ...dup, state: "paused" }, upgraded.holds)).lagMs,
    90_000,
  );
});

Deno.test("The lag of a split's child counts from the split, and that of a lost log from the last confirmed write", async () => {
  const dup = { ...DUP, createdAt: 1000, state: "paused" };
  const base = { decree: CHILD_DECREE_GAP, timestampUs: 80e6, isFirst: true };
  const child = { core: { committed: CHILD_DECREE_GAP }, store: { base } };
  assert.equal((await primaryAt(90_000, dup, [], undefined, child)).lagMs, 10_000);
  const hold = { name: "dup/1", from: 2, bytesMax: 1e9, id: 1, timestampUs: 70e6 };
  assert.equal((await primaryAt(90_000, dup, [hold])).lagMs, 20_000);
});
