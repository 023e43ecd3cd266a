// The kinds of clients that offer the load of the overload benchmark.

import { RespClient } from "../../../roles/tools/bench/peers/resp_client.ts";
import { EMPTY, utf8 } from "../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { encodeKey, partitionIndexOf } from "../../../src/schema/key_format.ts";
import type { TestCluster } from "../../support/harness.ts";
import { OriginalTable } from "../../support/original_client.ts";
import { Front } from "../../support/redis_front.ts";

/** Writes one row. It fails with an error that has a numeric `code`. */
export type Write = (key: string, value: Uint8Array) => Promise<unknown>;
type Writer = (
  cluster: TestCluster,
  table: string,
  use: (write: Write) => Promise<void>,
) => Promise<void>;

const TIMEOUT_MS = 5000;
const REDIS_CONNECTIONS = 64;

/** Gives up on a response after the timeout, as an application would. */
function inTime<T>(response: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new StoreError(Err.TIMEOUT, "No response")), TIMEOUT_MS);
    response.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/** Each kind opens a client, lends its write function, and closes it. */
export const WRITERS: Readonly<Record<string, Writer>> = {
  async current(cluster, table, use) {
    await using client = openCluster({ meta: cluster.metas });
    await use((key, value) => client.table(table).set(key, "", value));
  },

  /** The Apache Pegasus protocol, with an unbounded send buffer and no retries. */
  async thrift(cluster, name, use) {
    const table = await OriginalTable.open(cluster.metas[0]!, name, 1);
    await use(async (key, value) => {
      const partitionIndex = partitionIndexOf(utf8(key), EMPTY, table.partitionCount);
      const head = { tableId: table.tableId, partitionIndex, timeoutMs: TIMEOUT_MS };
      const request = { key: encodeKey(utf8(key), EMPTY), value };
      const { frame } = await inTime(table.clientOf(partitionIndex).call("PUT", head, request));
      if (frame !== "ERR_OK") {
        throw new StoreError(frame === "ERR_CAPACITY_EXCEEDED" ? Err.BUSY : Err.INTERNAL, frame);
      }
    });
    await table.close().catch((error) => console.log(`thrift: ${error.message}`));
  },

  /** A pool of connections to a gateway. A command that finds none free within the timeout is not sent. */
  async redis(cluster, table, use) {
    await using gateway = await new Front(cluster, [`--redis-tables=${table}`]).start();
    const connect = () => RespClient.connect(gateway.address);
    const all = await Promise.all(Array.from({ length: REDIS_CONNECTIONS }, connect));
    const free = [...all];
    const waiting: ((client: RespClient) => void)[] = [];
    await use(async (key, value) => {
      const client = free.pop() ?? await new Promise<RespClient>((resolve, reject) => {
        const take = (client: RespClient) => (clearTimeout(timer), resolve(client));
        const timer = setTimeout(() => {
          waiting.splice(waiting.indexOf(take), 1);
          reject(new StoreError(Err.CANCELLED, "No free connection"));
        }, TIMEOUT_MS);
        waiting.push(take);
      });
      try {
        await client.command("SET", key, value);
      } catch (error) {
        throw new StoreError(Err.INTERNAL, String(error));
      } finally {
        const next = waiting.shift();
        if (next === undefined) free.push(client);
        else next(client);
      }
    });
    for (const client of all) client.close();
  },
};
