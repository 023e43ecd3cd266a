// A stand-in for an Apache Pegasus cluster, in the test's process: one meta server and two replica servers on loopback ports.
// It shares no code with the product. It behaves as servers built from the development branch did in a migration, and as the
// source of 2.2 to 2.5 reads where those differ. Delays are scaled down, and a test can make them last forever.

// deno-lint-ignore-file no-explicit-any

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { createServer, type Server, type Socket } from "node:net";
import { ThriftClient } from "./client.ts";
import { type Facts, Partition } from "./partition.ts";
import {
  type CallName,
  CALLS,
  encode,
  encodeOnly,
  hashOf,
  int,
  Reader,
  REQUEST_HEADER,
  splitFrames,
} from "./protocol.ts";

export interface StandInOptions extends Partial<Facts> {
  /** The meta server that [pegasus.clusters] lists as "new". */
  readonly target?: string;
  readonly requiresKerberos?: boolean;
}

interface Table {
  readonly id: number;
  readonly envs: Map<string, string>;
  readonly partitions: Partition[];
  dup?: { readonly id: number; readonly cluster: string; state: "checkpoint" | "log" | "pause" };
}

/** Real primaries ask the meta server for duplications every 10 s, and for table variables every 30 s. */
const SYNC_MS = 200;
const SHIP_MS = 10;
/** A frame error, which has no result. */
class Refusal extends Error {}
const SILENCE = Symbol("no response");

export class StandIn {
  /** The address of the meta server. */
  meta = "";
  /** While this is false, primaries hear nothing from the meta server. */
  syncs = true;
  /** While this is false, no writes are shipped. */
  ships = true;
  maxAllowedWriteSize = 1024 * 1024;
  readonly tables = new Map<string, Table>();
  /** The number of requests so far, by name. */
  readonly calls = new Map<string, number>();
  readonly #facts: Facts;
  readonly #options: StandInOptions;
  readonly #target: ThriftClient | undefined;
  /** Server 0 is the meta server. */
  readonly #servers: { server: Server; address: string; sockets: Set<Socket> }[] = [];
  readonly #timers: ReturnType<typeof setInterval>[] = [];
  readonly #shipping = new Set<Promise<void>>();
  #lastDupId = 1_700_000_000;

  private constructor(options: StandInOptions) {
    this.#options = options;
    this.#facts = { minor: 6, clusterId: 2, knownIds: [1, 2], ...options };
    if (options.target !== undefined) this.#target = new ThriftClient(options.target);
  }

  static async start(options: StandInOptions = {}): Promise<StandIn> {
    const standIn = new StandIn(options);
    for (let i = 0; i < 3; i++) await standIn.#listen(i);
    standIn.meta = standIn.#servers[0]!.address;
    standIn.#timers.push(setInterval(() => standIn.#sync(), SYNC_MS));
    standIn.#timers.push(setInterval(() => standIn.#ship(), SHIP_MS));
    return standIn;
  }

  /** Kills a replica server and starts it again. Its primaries move to the other one. */
  crashServer(): void {
    const all = [...this.tables.values()].flatMap(({ partitions }) => partitions);
    const victim = all[0]!.server;
    for (const socket of this.#servers[victim]!.sockets) socket.destroy();
    for (const partition of all) if (partition.server === victim) partition.failOver(3 - victim);
  }

  /** Doubles the partition count of a table at once. The new partitions take their rows with them. */
  split(name: string): void {
    const { partitions } = this.tables.get(name)!;
    const count = partitions.length;
    for (const parent of partitions.slice()) {
      const child = new Partition(this.#facts, name, parent.server);
      for (const [key, row] of parent.rows) {
        if (hashOf(key) % BigInt(2 * count) < count) continue;
        child.rows.set(key, row);
        parent.rows.delete(key);
      }
      parent.ballot++;
      partitions.push(child);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#timers.forEach(clearInterval);
    this.tables.clear();
    this.#target?.close();
    await Promise.all(this.#shipping);
    for (const { server, sockets } of this.#servers) {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => server.close(resolve));
    }
  }

  #sync(): void {
    if (!this.syncs) return;
    for (const { envs, dup, partitions } of this.tables.values()) {
      for (const partition of partitions) {
        partition.envs = new Map(envs);
        partition.confirmed = dup === undefined ? -1 : partition.shipped ?? partition.confirmed;
        if (dup === undefined) partition.shipped = undefined;
        else if (dup.state === "log") partition.startShipping();
      }
    }
  }

  #ship(): void {
    for (const [name, table] of this.ships && this.#target ? this.tables : []) {
      const isOn = () => this.tables.get(name)?.dup?.state === "log";
      for (const partition of isOn() ? table.partitions : []) {
        const done = partition.ship(this.#target!, isOn).finally(() => this.#shipping.delete(done));
        this.#shipping.add(done);
      }
    }
  }

  async #listen(index: number): Promise<void> {
    const sockets = new Set<Socket>();
    const server = createServer({ noDelay: true }, (socket) => {
      sockets.add(socket);
      const lengthOf = (start: Buffer) => 16 + start.readInt32BE(8) + start.readInt32BE(12);
      socket.on("data", splitFrames(lengthOf, (frame) => this.#serve(index, socket, frame)));
      // The "close" event follows.
      socket.on("error", () => {});
      socket.on("close", () => sockets.delete(socket));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const { port } = server.address() as { port: number };
    this.#servers.push({ server, sockets, address: `127.0.0.1:${port}` });
  }

  #serve(server: number, socket: Socket, frame: Buffer): void {
    const from = new Reader(frame, 16);
    const header = from.read(REQUEST_HEADER);
    const [, name, id] = [from.read("i32"), from.read("string") as CallName, from.read("i32")];
    this.calls.set(name, (this.calls.get(name) ?? 0) + 1);
    if (this.#options.requiresKerberos && name !== "RPC_NEGOTIATION") return void socket.destroy();
    const raw = frame.toString("latin1", from.at);
    let [error, result]: [string, Buffer[]] = ["ERR_OK", []];
    try {
      if (!(name in CALLS)) throw new Refusal("ERR_HANDLER_NOT_FOUND");
      const request = from.readOnly(CALLS[name][0]);
      const response = name.startsWith("RPC_RRDB")
        ? this.#data(server, header, name, request, raw)
        : this.#admin(name, request);
      if (response === SILENCE) return;
      result = [encodeOnly(0, CALLS[name][1], response)];
    } catch (thrown) {
      if (!(thrown instanceof Refusal)) throw thrown;
      error = thrown.message;
    }
    const reply = [int(4, 0x8001_0002), encode("string", `${name}_ACK`), int(4, id), ...result];
    const body = Buffer.concat([encode("string", error), ...reply]);
    socket.write(Buffer.concat([int(4, 4 + body.length), body]));
  }

  #data(server: number, header: any, name: CallName, request: any, raw: string): any {
    const table = [...this.tables.values()].find(({ id }) => id === header.table);
    const partition = table?.partitions[header.index];
    if (partition?.server !== server) throw new Refusal("ERR_OBJECT_NOT_FOUND");
    if (name === "RPC_RRDB_RRDB_GET_SCANNER") return partition.openScan(request);
    if (name === "RPC_RRDB_RRDB_SCAN") return partition.continueScan(request.context);
    // The block and the size limit also apply to the writes of another cluster.
    const block = this.#facts.minor >= 4
      ? partition.envs.get("replica.deny_client_request")
      : partition.envs.get("replica.deny_client_write");
    if (block === "reconfig*write") throw new Refusal("ERR_INVALID_STATE");
    if (block === "timeout*write" || block === "true") return SILENCE;
    if (raw.length > (this.maxAllowedWriteSize || Infinity)) throw new Refusal("ERR_INVALID_DATA");
    if (name === "RPC_RRDB_RRDB_DUPLICATE") return partition.duplicate(request.entries);
    const hash = BigInt.asUintN(64, header.hash);
    // A real primary aborts here. The uncaught error fails the test.
    assert.ok(
      hash === 0n || hash === hashOf(request.key ?? request),
      "inconsistent partition hash",
    );
    partition.write(name as "RPC_RRDB_RRDB_PUT", raw);
    return { error: 0 };
  }

  #admin(name: CallName, request: any): any {
    const { minor } = this.#facts;
    const err = "ERR_OK";
    switch (name) {
      case "RPC_NEGOTIATION":
        return this.#options.requiresKerberos ? { status: 2, data: "GSSAPI" } : { status: 9 };
      case "RPC_CLI_CLI_CALL":
        if (request.command === "config-dump") {
          assert.deepEqual(request.args, [], "an argument makes a real server write a file");
          const limit = `max_allowed_write_size = ${this.maxAllowedWriteSize}`;
          return `[replication]\n; for batches\ndup_max_allowed_write_size = 4096\n\n; for writes\n${limit}\n\n`;
        }
        return minor >= 6
          ? JSON.stringify({ build_type: "Release", version: "2.6.0-SNAPSHOT" })
          : `Pegasus Server 2.${minor}.0 (0123abc) Release, Started at 2024-01-01 00:00:00`;
      case "RPC_CM_LIST_APPS": {
        const tables = [...this.tables].map(([name, { id, envs, partitions }]) => {
          return { status: 1, name, id, envs, count: partitions.length, replicas: 3 };
        });
        return { err, tables };
      }
      case "RPC_CM_CREATE_APP": {
        const { count, envs } = request.options;
        const partitions = Array.from(
          { length: count },
          (_, i) =>
            Object.assign(new Partition(this.#facts, request.name, 1 + i % 2), {
              envs: new Map(envs),
            }),
        );
        this.tables.set(request.name, { id: this.tables.size + 1, envs, partitions });
        return { err };
      }
    }
    const table = this.tables.get(request.name);
    if (table !== undefined) return { err, ...this.#aboutTable(table, name, request) };
    return { err: name.includes("CONFIG") ? "ERR_OBJECT_NOT_FOUND" : "ERR_APP_NOT_EXIST" };
  }

  #aboutTable(table: Table, name: CallName, request: any): any {
    const { minor } = this.#facts;
    const { id, dup, envs, partitions } = table;
    const statuses = minor >= 4
      ? { checkpoint: 1, log: 3, pause: 4, removed: 5 }
      : { checkpoint: -1, log: 1, pause: 2, removed: 3 };
    switch (name) {
      case "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX": {
        const configs = partitions.map(({ ballot, server }, index) => {
          const primary = this.#servers[server]!.address;
          const hostPrimary = minor >= 6 ? primary : undefined;
          return { gpid: { table: id, index }, ballot, primary, hostPrimary };
        });
        return { id, count: configs.length, partitions: configs };
      }
      case "RPC_CM_UPDATE_APP_ENV":
        if (request.op === 1) envs.set(request.keys[0], request.values[0]);
        else envs.delete(request.keys[0]);
        return {};
      case "RPC_CM_ADD_DUPLICATION": {
        const state = request.checkpoint && minor >= 4 ? "checkpoint" : "log";
        table.dup = { id: ++this.#lastDupId, cluster: request.cluster, state };
        return { id: table.dup.id };
      }
      case "RPC_CM_MODIFY_DUPLICATION":
        if (request.status === statuses.removed) delete table.dup;
        else dup!.state = request.status === statuses.pause ? "pause" : "log";
        return {};
      default: {
        const states = partitions.map((
          { confirmed, log },
          i,
        ) => [i, { confirmed, committed: log.length }]);
        const entry = dup &&
          { ...dup, status: statuses[dup.state], states: minor >= 6 ? states : undefined };
        return { entries: entry === undefined ? [] : [entry] };
      }
    }
  }
}
