// The stores of the record benchmark. A record is a hash key with ten rows in pegasus, and a hash with ten fields in Kvrocks.

import { Front } from "../../support/redis_front.ts";
import { RespPool, withKvrocks, withPegasus } from "./stores.ts";

export const FIELDS = Array.from({ length: 10 }, (_, i) => `f${i}`);
export const ROW_BYTES = 200;

/** Starts both stores, each with its own memory limit. Their reads resolve to the number of rows that they have found. */
export function withRecordStores(mebibytes, values, use) {
  return withPegasus(1, mebibytes, async ({ cluster, pids, pool: tables }) => {
    await cluster.probe.createTable("redis", 8, 1, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("redis", 1);
    const flags = [
      "--cluster=test",
      "--redis-tables=redis",
      "--redis-timeout=60s",
      "--log-level=error",
    ];
    await using gateway = await new Front(cluster, flags).start();
    using pool = await RespPool.open(gateway.address);
    const count = async (...query) =>
      (await tables.run((table) => table.multiGet(...query))).rows.length;
    const rowsOf = (fields) => fields.map((sortKey) => ({ sortKey, value: values.next() }));
    const pegasus = {
      pids: () => [...pids(), gateway.pid],
      send: pool.send,
      load: (key, fields) => tables.loader.multiSet(key, rowsOf(fields)),
      write: (key, fields) => tables.run((table) => table.multiSet(key, rowsOf(fields))),
      one: async (key) => Number(await tables.run((table) => table.get(key, "f3")) !== undefined),
      all: (key) => count(key),
      last: (key) => count(key, { reverse: true, countMax: 3 }),
      named: (key) => count(key, FIELDS),
      count: (key) => tables.run((table) => table.sortKeyCount(key)),
    };
    await withKvrocks(mebibytes, [], (send, pids) =>
      use(pegasus, {
        pids,
        send,
        write: (key, fields) =>
          send("HSET", key, ...fields.flatMap((field) => [field, values.next()])),
        one: async (key) => Number(Boolean(await send("HGET", key, "f3"))),
        all: async (key) => (await send("HGETALL", key)).length / 2,
        last: async (key) =>
          (await send("HRANGEBYLEX", key, "+", "-", "REV", "LIMIT", "0", "3")).length / 2,
        named: async (key) => (await send("HMGET", key, ...FIELDS)).filter(Boolean).length,
        count: async (key) => Number(await send("HLEN", key)),
      }));
  });
}
