// What a front asks of its cluster for many clients at once.

import { assertEquals, assertRejects } from "@std/assert";
import { ClusterKeyspace, type OwnShard } from "../../../../roles/redis/cluster_keyspace.ts";
import { utf8 } from "../../../../src/base/bytes.ts";
import { type Cluster, Err, StoreError, type Table } from "../../../../src/client/mod.ts";
import { shiftClock } from "../../../support/shifted_clock.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

/**
 * Keys of a cluster whose answers about its replicas the test gives; `questions` are those without one.
 *
 * @param shard Where the front stands.
 */
function setUp(shard?: OwnShard) {
  const questions: PromiseWithResolvers<unknown>[] = [];
  const tableConfig = () => {
    const question = Promise.withResolvers<unknown>();
    questions.push(question);
    return question.promise;
  };
  const cluster = {
    admin: { tableConfig },
    servers: { find: () => Promise.resolve() },
  } as unknown as Cluster;
  const answer = (...secondaries: string[][]) =>
    questions.shift()!.resolve({
      partitions: secondaries.map((nodes) => ({ secondaries: nodes })),
    });
  const routes = { tableId: 1, partitionCount: 1, isSlotted: false };
  const table = { name: "t", routes, structure: () => Promise.resolve([]) } as unknown as Table;
  return { keys: new ClusterKeyspace(cluster, table, shard), questions, answer };
}

const turn = () => new Promise((resolve) => setTimeout(resolve, 0));

Deno.test("replicas: who asks while meta is asked shares the next question, not the one before his writes", async () => {
  const { keys, questions, answer } = setUp();
  const first = [keys.replicas(2), keys.replicas(2)];
  await turn();
  assertEquals(questions.length, 1);
  const later = Array.from({ length: 5 }, () => keys.replicas(2));
  await turn();
  assertEquals(questions.length, 1);
  answer(["b", "c"], ["a", "c"]);
  assertEquals(await Promise.all(first), [2, 2]);
  await turn();
  assertEquals(questions.length, 1);
  answer(["b", "c"], ["a"]);
  assertEquals(await Promise.all(later), [1, 1, 1, 1, 1]);
  await turn();
  assertEquals(questions.length, 0);
});

Deno.test("replicas: a question that fails is an error for those who asked it, and for no other", async () => {
  const { keys, questions, answer } = setUp();
  const first = assertRejects(() => keys.replicas(2), StoreError);
  await turn();
  const later = keys.replicas(2);
  questions.shift()!.reject(new StoreError(Err.TIMEOUT));
  await first;
  await turn();
  answer(["b"]);
  assertEquals(await later, 1);
});

Deno.test("replicas: a front in a server knows who has what was written there, and asks meta for the rest", async () => {
  let copies: number | undefined = 2;
  const shard: OwnShard = {
    redis: "",
    refusal: "",
    leads: () => copies !== undefined,
    copies: () => copies,
  };
  const { keys, questions, answer } = setUp(shard);
  const write = () => keys.run(utf8("k"), [{ name: "set", args: [utf8("k"), utf8("v")] }]);
  const asked = async (enough: number, ...told: string[][]) => {
    const replicas = keys.replicas(enough);
    await turn();
    assertEquals(questions.length, 1);
    answer(...told);
    return await replicas;
  };
  assertEquals(await asked(1, ["b"]), 1, "nothing was written");
  await write();
  assertEquals(await keys.replicas(2), 2);
  assertEquals(await asked(3, ["b", "c", "d"]), 3, "more are wanted");
  copies = undefined;
  assertEquals(await keys.replicas(2), 2, "so many had it when another server took over");
  await write();
  assertEquals(await asked(1, ["a"]), 1, "another server answered");
  copies = 1;
  assertEquals(await keys.replicas(1), 1);
  assertEquals(await asked(2, ["a"]), 1, "a member is gone");
  assertEquals(questions.length, 0);
});

Deno.test("scan: keys that were read ahead are given for a second, however slowly a client takes them", async () => {
  let reads = 0;
  const rows = Array.from({ length: 20 }, (_, i) => ({
    hashKey: utf8(String.fromCharCode(97 + i)),
    sortKey: new Uint8Array(0),
    value: new Uint8Array(0),
    expireTs: 0,
  }));
  const scanKnownPartitions = ({ after }: { after?: { hashKey: Uint8Array } }) => ({
    async *readBatches() {
      reads++;
      const behind = rows.filter(({ hashKey }) => hashKey[0]! > (after?.hashKey[0] ?? 0));
      if (behind.length > 0) yield await Promise.resolve(behind);
    },
  });
  const routes = { tableId: 1, partitionCount: 1, isSlotted: false };
  const table = {
    name: "t",
    routes,
    loadRoutes: async () => routes,
    scanKnownPartitions,
    now: () => Date.now(),
  } as unknown as Table;
  const keys = new ClusterKeyspace({} as Cluster, table);
  const realNow = performance.now.bind(performance);
  let lateMs = 0;
  performance.now = () => 1e6 + lateMs;
  try {
    let after: Uint8Array | undefined;
    for (let i = 0; i < 4; i++, lateMs += 400) {
      after = (await keys.scan({ partition: 0, after }, 1, false)).next;
    }
    assertEquals(reads, 2, "one at the beginning, and one after a second");
  } finally {
    performance.now = realNow;
  }
});

Deno.test("size: keys are counted again after the system clock steps back, and dated by the cluster time", async () => {
  let reads = 0;
  const table = {
    name: "t",
    now: () => 5000,
    loadRoutes: () => Promise.resolve({ routes: [{}] }),
    scanKnownPartitions: () => ({ readBatches: () => (reads++, []) }),
  } as unknown as Table;
  const keys = new ClusterKeyspace({} as Cluster, table);
  assertEquals((await keys.size(10_000))?.at, 5000);
  using _step = shiftClock(Date, -86_400_000);
  using _later = shiftClock(performance, 3_600_000);
  await keys.size(10_000);
  assertEquals(reads, 2);
});

Deno.test("A flush that fails has an unknown outcome if another partition has deleted keys", async () => {
  for (const [names, outcome] of [[["k"], "not done"], [Array(10_001).fill("k"), "unknown"]]) {
    const deleted = [];
    const table = {
      routes: { tableId: 1, partitionCount: 2, isSlotted: false },
      loadRoutes: () => ({ routes: [{}, {}] }),
      del: (hashKey, sortKey) => sortKey === "" && deleted.push(hashKey),
      scanKnownPartitions: ({ partitions: [index] }) => ({
        async *readBatches() {
          if (index === 0) throw new StoreError(Err.BUSY);
          await turn();
          for (const name of names) yield [{ hashKey: utf8(name), sortKey: utf8("") }];
        },
      }),
    };
    const error = await assertRejects(() => new ClusterKeyspace({}, table).clear(), StoreError);
    assertEquals([error.outcome, deleted.length], [
      outcome,
      outcome === "unknown" ? names.length : 0,
    ]);
  }
});

/** A table of one partition whose scans see the keys of their start. */
function tableWith(names, scan = turn) {
  return {
    routes: { tableId: 1, partitionCount: 1, isSlotted: false },
    loadRoutes: () => ({ routes: [{}] }),
    now: () => 0,
    del: (_, sortKey) => sortKey === "" && names.pop(),
    scanKnownPartitions: () => ({
      async *readBatches() {
        const rows = names.map((name) => ({ hashKey: utf8(name), sortKey: utf8("") }));
        await scan();
        yield rows;
      },
    }),
  };
}

Deno.test("A flush deletes key by key in a table without transactions", async () => {
  const names = ["a", "b"];
  const cluster = { write: () => Promise.reject(new StoreError(Err.OPERATION_DISABLED)) };
  await new ClusterKeyspace(cluster, tableWith(names)).clear();
  assertEquals(names, []);
});

Deno.test("DBSIZE does not share a count that began before it", async () => {
  const names = ["a"];
  const keys = new ClusterKeyspace({}, tableWith(names));
  const first = keys.count();
  await turn();
  names.push("b");
  assertEquals(await Promise.all([first, keys.count()]), [1, 2]);
});

virtualTest("DBSIZE includes earlier writes however long counting takes", async () => {
  const names = ["a"];
  const slowScan = () => new Promise((resolve) => setTimeout(resolve, 60_000));
  const keys = new ClusterKeyspace({}, tableWith(names, slowScan));
  assertEquals(await keys.count(), 1);
  names.push("b");
  assertEquals(await keys.count(), 2);
});
