// A small client for any cluster that speaks the protocol of Apache Pegasus: a real one, the stand-in, or this product.

// deno-lint-ignore-file no-explicit-any

import { Buffer } from "node:buffer";
import { connect, type Socket } from "node:net";
import { waitForSuccess } from "../wait.ts";
import {
  type CallName,
  CALLS,
  encode,
  encodeOnly,
  hashOf,
  int,
  keyOf,
  Reader,
  REQUEST_HEADER,
  type Schema,
  splitFrames,
} from "./protocol.ts";

const TIMEOUT_MS = 5000;
/** Longer than a failover of real servers with their default settings. */
const RETRY_MS = 120_000;

interface Connection {
  readonly socket: Socket;
  readonly waiting: Map<number, (error: string, from?: Reader) => void>;
}

export class ThriftClient {
  readonly #meta: string;
  readonly #connections = new Map<string, Connection>();
  readonly #routes = new Map<string, any>();
  #lastId = 0;
  #isClosed = false;

  constructor(meta: string) {
    this.#meta = meta;
  }

  /** Calls the meta server. @throws {Error} Unless the result is ERR_OK */
  async meta(name: CallName, request: any): Promise<any> {
    const response = await this.#call(this.#meta, name, request, { table: 0, index: 0, hash: 0 });
    if (response.err !== "ERR_OK") {
      throw new Error(`${name}: ${response.err} ${response.hint ?? ""}`);
    }
    return response;
  }

  /** Calls the primary of a hash, once. @throws {Error} Unless the storage status is 0 */
  async data(
    table: string,
    hash: bigint,
    name: CallName,
    request: any,
    schema?: Schema,
  ): Promise<any> {
    try {
      const { id, count, partitions } = this.#routes.get(table) ?? await this.routes(table);
      const index = Number(hash % BigInt(count));
      const { primary } = partitions[index];
      if (primary === "0.0.0.0:0") throw new Error(`${table}.${index} has no primary`);
      const response = await this.#call(primary, name, request, { table: id, index, hash }, schema);
      if (response.error !== 0) {
        throw new Error(`${name}: ${response.error} ${response.hint ?? ""}`);
      }
      return response;
    } catch (error) {
      this.#routes.delete(table);
      throw error;
    }
  }

  async routes(name: string): Promise<any> {
    const routes = await this.meta("RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX", { name, indexes: [] });
    this.#routes.set(name, routes);
    return routes;
  }

  /** Writes a row, or deletes it if the value is `undefined`, without retrying. */
  writeOnce(
    table: string,
    hashKey: string,
    sortKey: string,
    value?: string,
    expiry = 0,
  ): Promise<unknown> {
    const key = keyOf(hashKey, sortKey);
    return value === undefined
      ? this.data(table, hashOf(key), "RPC_RRDB_RRDB_REMOVE", key)
      : this.data(table, hashOf(key), "RPC_RRDB_RRDB_PUT", { key, value, expiry });
  }

  async write(...args: Parameters<ThriftClient["writeOnce"]>): Promise<void> {
    await waitForSuccess("a write", () => this.writeOnce(...args), { timeoutMs: RETRY_MS });
  }

  /** Returns all rows, as "hashKey/sortKey" to "value@expiry". */
  rows(table: string): Promise<Map<string, string>> {
    const range = { start: "\0\0", stop: "\xff\xff", hasStart: true, hasStop: false };
    const request = { ...range, size: 200, withExpiry: true, isFull: true };
    return waitForSuccess("a scan", async () => {
      const rows = new Map<string, string>();
      for (let index = 0n; index < (await this.routes(table)).count; index++) {
        let batch = await this.data(table, index, "RPC_RRDB_RRDB_GET_SCANNER", request);
        for (;; batch = await this.data(table, index, "RPC_RRDB_RRDB_SCAN", batch)) {
          for (const { key, value, expiry } of batch.rows) {
            const end = 2 + 256 * key.charCodeAt(0) + key.charCodeAt(1);
            rows.set(`${key.slice(2, end)}/${key.slice(end)}`, `${value}@${expiry ?? 0}`);
          }
          if (batch.context === -1n) break;
        }
      }
      return rows;
    }, { timeoutMs: RETRY_MS });
  }

  async createTable(name: string, count: number, envs: Record<string, string> = {}): Promise<void> {
    const kind = { type: "pegasus", isStateful: true, mayExist: false };
    const options = { ...kind, count, replicas: 3, envs: Object.entries(envs) };
    await this.meta("RPC_CM_CREATE_APP", { name, options });
  }

  /** Sets a table variable, or deletes it if the value is `undefined`. */
  async setEnv(name: string, key: string, value?: string): Promise<void> {
    const change = value === undefined ? { op: 2 } : { op: 1, values: [value] };
    await this.meta("RPC_CM_UPDATE_APP_ENV", { name, keys: [key], ...change });
  }

  /** Returns the ID of the new duplication. */
  async addDup(name: string, cluster: string, checkpoint = false): Promise<number> {
    return (await this.meta("RPC_CM_ADD_DUPLICATION", { name, cluster, checkpoint })).id;
  }

  close(): void {
    this.#isClosed = true;
    for (const { socket } of this.#connections.values()) socket.destroy();
  }

  #call(
    address: string,
    name: CallName,
    request: any,
    to: object,
    schema: Schema = CALLS[name][0],
  ): Promise<any> {
    if (this.#isClosed) return Promise.reject(new Error("The client is closed"));
    const { socket, waiting } = this.#connections.get(address) ?? this.#connect(address);
    const id = ++this.#lastId;
    const header = encode(REQUEST_HEADER, { ...to, timeoutMs: TIMEOUT_MS });
    const call = [int(4, 0x8001_0001), encode("string", name), int(4, id)];
    const body = Buffer.concat([...call, encodeOnly(1, schema, request)]);
    const lengths = [int(4, 1), int(4, header.length), int(4, body.length)];
    socket.write(Buffer.concat([Buffer.from("THFT"), ...lengths, header, body]));
    return new Promise((resolve, reject) => {
      const end = (error: string, from?: Reader) => {
        clearTimeout(timer);
        waiting.delete(id);
        if (error === "ERR_OK") resolve(from!.readOnly(CALLS[name][1]));
        else reject(new Error(`${name} at ${address}: ${error}`));
      };
      const timer = setTimeout(() => end("ERR_TIMEOUT"), TIMEOUT_MS);
      waiting.set(id, end);
    });
  }

  #connect(address: string): Connection {
    const [host, port] = address.split(":");
    const socket = connect({ host, port: Number(port), noDelay: true });
    const connection: Connection = { socket, waiting: new Map() };
    const onFrame = (frame: Buffer) => {
      const from = new Reader(frame, 4);
      const [error, , , id] = (["string", "i32", "string", "i32"] as const).map((type) =>
        from.read(type)
      );
      connection.waiting.get(id)?.(error, from);
    };
    socket.on("data", splitFrames((start) => start.readInt32BE(), onFrame));
    // The "close" event follows.
    socket.on("error", () => {});
    socket.on("close", () => {
      this.#connections.delete(address);
      for (const end of [...connection.waiting.values()]) end("ERR_NETWORK_FAILURE");
    });
    this.#connections.set(address, connection);
    return connection;
  }
}
