// Operations on rows through the client library, Thrift, HTTP and the shell. Each build uses its own library and shell.

import { inParallel } from "../../../src/base/async.ts";
import { EMPTY, utf8 } from "../../../src/base/bytes.ts";
import { Prng } from "../../../src/base/prng.ts";
import type { Cluster, Table } from "../../../src/client/mod.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import { OriginalTable } from "../../support/original_client.ts";
import { ROOT, run } from "../../support/previous_version.ts";
import { withProxy } from "../../support/proxy.ts";
import { noise } from "./redis_cases.ts";
import type { Case, Round, Setting, Store } from "./stores.ts";

const OUTSTANDING = 32;
const HASH_KEYS = 100;
const SORT_KEYS = Array.from({ length: 1000 }, (_, i) => String(i).padStart(4, "0"));
const VALUE = "v".repeat(100);

/** What an operation works with. The keys are drawn anew for each one. */
interface Draw {
  readonly cluster: Cluster;
  readonly rows: Table;
  hashKey(): string;
  sortKey(): string;
}

type Operation = () => Promise<unknown>;

/** Opens the build's client, and loads the table `temp` unless it has its rows. */
async function open(store: Store, { scale, stack }: Setting): Promise<Draw> {
  const { openCluster } = await import(`file://${store.pegasus!.root}/src/client/mod.ts`);
  const cluster: Cluster = stack.use(
    openCluster({ meta: [store.pegasus!.meta], timeoutMs: 60_000 }),
  );
  const [rows, random] = [cluster.table("temp"), new Prng("rows")];
  const hashKeys = Array.from({ length: Math.ceil(HASH_KEYS * scale) }, (_, i) => `user${i}`);
  if (!store.loaded.has("rows")) {
    store.loaded.add("rows");
    const some = () => SORT_KEYS.map((sortKey) => ({ sortKey, value: noise(random, 100) }));
    await inParallel(hashKeys, 4, (hashKey) => rows.multiSet(hashKey, some()));
  }
  const any = (keys: readonly string[]) => () => keys[random.below(keys.length)];
  return { cluster, rows, hashKey: any(hashKeys), sortKey: any(SORT_KEYS) };
}

function concurrently(operation: Operation, seconds: number): Round {
  return async () => {
    const startedAt = performance.now();
    let count = 0;
    await Promise.all(Array.from({ length: OUTSTANDING }, async () => {
      for (; performance.now() - startedAt < 1000 * seconds; count++) await operation();
    }));
    return { rate: 1000 * count / (performance.now() - startedAt), count };
  };
}

function rowCase(
  name: string,
  make: (draw: Draw, store: Store, setting: Setting) => Operation | Promise<Operation | undefined>,
): Case {
  return {
    name,
    async prepare(store, setting) {
      const operation = store.pegasus && await make(await open(store, setting), store, setting);
      return operation && concurrently(operation, setting.seconds);
    },
  };
}

const client = (name: string, operate: (draw: Draw) => Promise<unknown>): Case =>
  rowCase(`Client ${name}`, (draw) => () => operate(draw));

function thrift(
  name: string,
  message: string,
  request: (key: string, draw: Draw) => unknown,
): Case {
  return rowCase(`Thrift ${name}`, async (draw, { pegasus }, { stack }) => {
    const table = stack.adopt(
      await OriginalTable.open(pegasus!.meta, "temp", 1),
      (it) => it.close(),
    );
    return async () => {
      const key = draw.hashKey();
      const { frame } = await table.call(message, key, request(key, draw));
      if (frame !== "ERR_OK") throw new Error(`${message}: ${frame}`);
    };
  });
}

/** The proxy of the earlier build may serve no rows. */
function http(name: string, operation: string, fields: (draw: Draw) => object): Case {
  return rowCase(`HTTP ${name}`, async (draw, { pegasus, pids }, { stack }) => {
    if (pegasus!.root !== ROOT) return undefined;
    const [started, ended] = [Promise.withResolvers<string>(), Promise.withResolvers<void>()];
    const running = withProxy({ onebox: [pegasus!.meta] }, [], async ({ http, pid }) => {
      pids.push(pid);
      started.resolve(`${http}/api/v1/${operation}`);
      await ended.promise;
      pids.pop();
    }).catch(started.reject);
    stack.defer(() => (ended.resolve(), running));
    const [url, headers] = [await started.promise, { "content-type": "application/json" }];
    return async () => {
      const body = JSON.stringify({ table: "temp", hash_key: draw.hashKey(), ...fields(draw) });
      const { error } = await (await fetch(url, { method: "POST", headers, body })).json();
      if (error !== null) throw new Error(error.message);
    };
  });
}

/** A command on the whole table, including the start of the shell. FILE holds an export of the table. */
function shell(name: string, line: string): Case {
  return {
    name: `Shell ${name}, per row`,
    async prepare(store, setting) {
      if (store.pegasus === undefined) return undefined;
      const { root, meta } = store.pegasus;
      const count = await (await open(store, setting)).rows.fullScan().count();
      const file = Deno.makeTempFileSync({ suffix: ".jsonl" });
      setting.stack.defer(() => Deno.removeSync(file));
      const execute = (text: string) =>
        run(
          root,
          "shell",
          "--meta",
          meta,
          "--yes",
          "-e",
          `use temp; ${text.replace("FILE", file)}`,
        );
      await execute("export FILE");
      return async () => {
        const startedAt = performance.now();
        await execute(line);
        return { rate: 1000 * count / (performance.now() - startedAt), count };
      };
    },
  };
}

const rawKey = (key: string, { sortKey }: Draw) => encodeKey(utf8(key), utf8(sortKey()));
const RANGE = { start_sortkey: EMPTY, stop_sortkey: EMPTY, start_inclusive: true };

export const ROW_CASES: readonly Case[] = [
  client("get", ({ rows, hashKey, sortKey }) => rows.get(hashKey(), sortKey())),
  ...[10, 100, 1000].map((countMax) =>
    client(`multiGet of ${countMax}`, ({ rows, hashKey, sortKey }) => {
      const start = countMax < SORT_KEYS.length ? sortKey() : "";
      return rows.multiGet(hashKey(), { start, countMax });
    })
  ),
  client("scan of 1000", ({ rows, hashKey }) => Array.fromAsync(rows.scan(hashKey()).batches())),
  thrift("get", "GET", rawKey),
  thrift("multi_get of 100", "MULTI_GET", (key) => ({
    ...RANGE,
    hash_key: utf8(key),
    max_kv_count: 100,
  })),
  http("get", "get", ({ sortKey }) => ({ sort_key: sortKey() })),
  http("rows, 100 a page", "rows", () => ({ max_count: 100 })),
  shell("full_scan", "full_scan -o /dev/null"),
  shell("export", "export FILE"),
  shell("import", "import FILE"),
  client("set", ({ rows, hashKey, sortKey }) => rows.set(hashKey(), sortKey(), VALUE)),
  client("multiSet of 100", ({ rows, hashKey }) => {
    const some = SORT_KEYS.slice(0, 100).map((sortKey) => ({ sortKey, value: VALUE }));
    return rows.multiSet(hashKey(), some);
  }),
  thrift("put", "PUT", (key, draw) => ({ key: rawKey(key, draw), value: utf8(VALUE) })),
  http("set", "set", ({ sortKey }) => ({ sort_key: sortKey(), value: VALUE })),
];
