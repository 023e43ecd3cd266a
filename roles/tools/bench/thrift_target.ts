// A table of any cluster that speaks the Thrift protocol of Apache Pegasus as the target of a benchmark, so that the
// same client measures both products. It keeps one connection per server and reads the routes once: a failover or a
// move during the run shows up as failed operations.

import { sleep } from "../../../src/base/async.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { crc64 } from "../../../src/base/crc.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import { unpacked } from "../../../src/thrift/addresses.ts";
import { blob, type Conversation, META, OriginalLink } from "../../../src/thrift/clusters/link.ts";
import { Status } from "../../../src/thrift/errors.ts";
import {
  bool,
  errorName,
  hostPort,
  i32,
  i64,
  list,
  map,
  struct,
  text,
} from "../../../src/thrift/fields.ts";
import { CONFIG_FIELDS } from "../../../src/thrift/routing.ts";
import type { TablePlace } from "./flags.ts";
import { Records, type RowLayout, Values } from "./row_layout.ts";
import type { Target } from "./workload.ts";

const TIMEOUT_MS = 10_000;
const READY_MS = 60_000;
const POLL_MS = 200;
const REPLICAS = 3;

const CREATE = {
  name: "RPC_CM_CREATE_APP",
  request: struct({
    table: [1, text],
    options: [
      2,
      struct({
        partitions: [1, i32],
        replicas: [2, i32],
        successIfExists: [3, bool],
        type: [4, text],
        isStateful: [5, bool],
        envs: [6, map(text, text)],
      }),
    ],
  }),
  response: struct({ err: [1, errorName] }),
};

const PARTITION = struct({
  ...CONFIG_FIELDS,
  // These fields are declared only because a host_port cannot be skipped.
  hostPrimary: [9, hostPort],
  hostSecondaries: [10, list(hostPort)],
  hostLastDrops: [11, list(hostPort)],
});
const ROUTES = {
  name: "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX",
  request: struct({ table: [1, text], indices: [2, list(i32)] }),
  response: struct({ err: [1, errorName], tableId: [2, i32], partitions: [5, list(PARTITION)] }),
};

const RESULT = struct({ error: [1, i32] });
const ROW = struct({ key: [1, blob], value: [2, blob] });
const GET = {
  name: "RPC_RRDB_RRDB_GET",
  request: blob,
  response: struct({ error: [1, i32], value: [2, blob] }),
};
const PUT = { name: "RPC_RRDB_RRDB_PUT", request: ROW, response: RESULT };
const REMOVE = { name: "RPC_RRDB_RRDB_REMOVE", request: blob, response: RESULT };
const INCR = {
  name: "RPC_RRDB_RRDB_INCR",
  request: struct({ key: [1, blob], increment: [2, i64] }),
  response: RESULT,
};
const MULTI_PUT = {
  name: "RPC_RRDB_RRDB_MULTI_PUT",
  request: struct({ hashKey: [1, blob], rows: [2, list(ROW)] }),
  response: RESULT,
};
const MULTI_GET = {
  name: "RPC_RRDB_RRDB_MULTI_GET",
  request: struct({ hashKey: [1, blob], sortKeys: [2, list(blob)], startInclusive: [8, bool] }),
  response: struct({ error: [1, i32], rows: [2, list(ROW)] }),
};

interface Route {
  readonly tableId: number;
  readonly index: number;
  readonly link: OriginalLink;
}

/** See row_layout.ts for how records become rows. */
export class ThriftTarget implements Target {
  readonly name = "thrift";
  readonly #routes: readonly Route[];
  readonly #records: Records;
  readonly #sortKeys: readonly Uint8Array[];
  readonly #values: Values;

  private constructor(routes: readonly Route[], layout: RowLayout) {
    this.#routes = routes;
    this.#records = new Records(layout);
    this.#sortKeys = this.#records.sortKeys.map((sortKey) => utf8(sortKey));
    this.#values = new Values(layout.valueBytes);
  }

  /** Creates the table if it does not exist, and waits until it is fully replicated. @throws {Error} */
  static async open(
    place: TablePlace,
    partitions: number,
    layout: RowLayout,
  ): Promise<ThriftTarget> {
    const { tableId, primaries } = await findTable(place, partitions);
    const links = new Map<string, OriginalLink>();
    try {
      for (const address of new Set(primaries)) {
        links.set(address, await OriginalLink.connect(address, TIMEOUT_MS));
      }
    } catch (error) {
      for (const link of links.values()) link.close();
      throw error;
    }
    const routes = primaries.map((address, index) => {
      return { tableId, index, link: links.get(address)! };
    });
    return new ThriftTarget(routes, layout);
  }

  async get(record: number): Promise<unknown> {
    const hashKey = this.#hashKeyOf(record);
    const { error, value } = await this.#call(GET, hashKey, this.#keyOf(hashKey, record));
    return error === Status.OK ? value : undefined;
  }

  set(record: number): Promise<unknown> {
    const hashKey = this.#hashKeyOf(record);
    const row = { key: this.#keyOf(hashKey, record), value: this.#values.next() };
    return this.#call(PUT, hashKey, row);
  }

  scan(record: number): Promise<number> {
    return this.#readRows(record, []);
  }

  multiGet(record: number): Promise<number> {
    return this.#readRows(record, this.#sortKeys);
  }

  async multiSet(record: number): Promise<number> {
    const hashKey = this.#hashKeyOf(record);
    const rows = this.#sortKeys.map((key) => ({ key, value: this.#values.next() }));
    await this.#call(MULTI_PUT, hashKey, { hashKey, rows });
    return rows.length;
  }

  incr(record: number): Promise<unknown> {
    const hashKey = utf8(`n${this.#records.hashKeyOf(record)}`);
    return this.#call(INCR, hashKey, { key: this.#keyOf(hashKey, record), increment: 1 });
  }

  del(record: number): Promise<unknown> {
    const hashKey = this.#hashKeyOf(record);
    return this.#call(REMOVE, hashKey, this.#keyOf(hashKey, record));
  }

  transfer(): Promise<unknown> {
    return Promise.reject(new Error("The Thrift protocol has no transactions"));
  }

  serverCpuMs(): Promise<number> {
    return Promise.reject(new Error("Servers do not report their CPU time over Thrift"));
  }

  close(): Promise<void> {
    for (const link of new Set(this.#routes.map(({ link }) => link))) link.close();
    return Promise.resolve();
  }

  #hashKeyOf(record: number): Uint8Array {
    return utf8(this.#records.hashKeyOf(record));
  }

  #keyOf(hashKey: Uint8Array, record: number): Uint8Array {
    return encodeKey(hashKey, this.#sortKeys[record % this.#sortKeys.length]!);
  }

  async #readRows(record: number, sortKeys: readonly Uint8Array[]): Promise<number> {
    const hashKey = this.#hashKeyOf(record);
    const request = { hashKey, sortKeys, startInclusive: true };
    return (await this.#call(MULTI_GET, hashKey, request)).rows.length;
  }

  async #call<Q, A extends { readonly error: number }>(
    conversation: Conversation<Q, A>,
    hashKey: Uint8Array,
    request: Q,
  ): Promise<A> {
    // A server of Apache Pegasus aborts if the header of a write has any other hash.
    const hash = crc64(hashKey);
    const { tableId, index, link } = this.#routes[Number(hash % BigInt(this.#routes.length))]!;
    const response = await link.call(conversation, { tableId, index, hash }, request, TIMEOUT_MS);
    if (response.error === Status.OK || response.error === Status.NOT_FOUND) return response;
    throw new Error(`${conversation.name} failed with storage status ${response.error}`);
  }
}

interface FoundTable {
  readonly tableId: number;
  /** Addresses by partition index. */
  readonly primaries: readonly string[];
}

/** Tries the meta servers in turn, because only the leader responds. */
async function findTable({ meta, table }: TablePlace, partitions: number): Promise<FoundTable> {
  const problems: string[] = [];
  for (const address of meta) {
    let link: OriginalLink | undefined;
    try {
      link = await OriginalLink.connect(address, TIMEOUT_MS);
      return await readyTable(link, table, partitions);
    } catch (error) {
      problems.push((error as Error).message);
    } finally {
      link?.close();
    }
  }
  throw new Error(`Cannot open table "${table}" over Thrift: ${problems.join("; ")}`);
}

async function readyTable(link: OriginalLink, table: string, count: number): Promise<FoundTable> {
  const query = () => link.call(ROUTES, META, { table, indices: [] }, TIMEOUT_MS);
  if ((await query()).err !== "ERR_OK") {
    const kind = { type: "pegasus", isStateful: true, envs: new Map<string, string>() };
    const options = { partitions: count, replicas: REPLICAS, successIfExists: true, ...kind };
    const { err } = await link.call(CREATE, META, { table, options }, READY_MS);
    if (err !== "ERR_OK") throw new Error(`${link.address} did not create it: ${err}`);
  }
  for (const deadline = performance.now() + READY_MS; performance.now() < deadline;) {
    const { err, tableId, partitions } = await query();
    const isReady = err === "ERR_OK" &&
      partitions.every((one) =>
        one.primary !== 0n && one.secondaries.length + 1 >= one.maxReplicaCount
      );
    if (isReady) {
      const sorted = partitions.toSorted((a, b) => a.pid.index - b.pid.index);
      return { tableId, primaries: sorted.map(({ primary }) => unpacked(primary)) };
    }
    await sleep(POLL_MS);
  }
  throw new Error(`it is not fully replicated after ${READY_MS / 1000} s`);
}
