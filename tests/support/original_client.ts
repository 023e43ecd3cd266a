// A client of Apache Pegasus for tests: its data messages as tables, its frames, a connection and a table. Written from the
// description of the protocol, apart from what the server reads and writes by hand. docs/develop/pegasus-clients.md.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { concatBytes, EMPTY, utf8 } from "../../src/base/bytes.ts";
import { OutBuffer } from "../../src/base/out_buffer.ts";
import { ThriftReader, ThriftWriter, Type } from "../../src/thrift/binary.ts";
import {
  address,
  bool,
  errorName,
  gpid,
  i32,
  type Kind,
  list,
  type Of,
  optional,
  struct,
  text,
} from "../../src/thrift/fields.ts";
import { partitionIndexOf } from "../../src/schema/key_format.ts";
import { HEADER_BYTES, rdsnFrame, rdsnHeader, requestContext } from "./rdsn_bytes.ts";

/** Declared as a struct, and only a length and bytes. */
export const blob: Kind<Uint8Array> = {
  type: Type.STRUCT,
  read: (from) => from.blob(),
  write: (to, value) => to.blob(value),
  absent: () => new Uint8Array(0),
};

const i64: Kind<bigint> = {
  type: Type.I64,
  read: (from) => from.i64(),
  write: (to, value) => to.i64(value),
  absent: () => 0n,
};

const keyValue = struct({
  key: [1, blob],
  value: [2, blob],
  expire_ts_seconds: [3, optional(i32)],
});
const fullKey = struct({ hash_key: [1, blob], sort_key: [2, blob] });
const fullData = struct({ hash_key: [1, blob], sort_key: [2, blob], value: [3, blob] });
const mutate = struct({
  operation: [1, i32],
  sort_key: [2, blob],
  value: [3, blob],
  set_expire_ts_seconds: [4, i32],
});

const scanResponse = {
  error: [1, i32],
  kvs: [2, list(keyValue)],
  context_id: [3, i64],
  app_id: [4, i32],
  partition_index: [5, i32],
  server: [6, text],
  kv_count: [7, optional(i32)],
} as const;

const updateResponse = {
  error: [1, i32],
  app_id: [2, i32],
  partition_index: [3, i32],
  decree: [4, i64],
  server: [5, text],
} as const;

/** Where and by which server a read was answered. */
const readTail = { app_id: [3, i32], partition_index: [4, i32], server: [6, text] } as const;
const writeTail = {
  app_id: [3, i32],
  partition_index: [4, i32],
  decree: [5, i64],
  server: [6, text],
} as const;

const checkResponse = {
  error: [1, i32],
  check_value_returned: [2, bool],
  check_value_exist: [3, bool],
  check_value: [4, blob],
  app_id: [5, i32],
  partition_index: [6, i32],
  decree: [7, i64],
  server: [8, text],
} as const;

const checkHead = {
  hash_key: [1, blob],
  check_sort_key: [2, blob],
  check_type: [3, i32],
  check_operand: [4, blob],
} as const;

/** Fields of requests that are structs, by the message's name behind "RPC_RRDB_RRDB_". */
export const REQUESTS = {
  PUT: { key: [1, blob], value: [2, blob], expire_ts_seconds: [3, i32] },
  MULTI_PUT: { hash_key: [1, blob], kvs: [2, list(keyValue)], expire_ts_seconds: [3, i32] },
  MULTI_REMOVE: { hash_key: [1, blob], sort_keys: [2, list(blob)], max_count: [3, i64] },
  INCR: { key: [1, blob], increment: [2, i64], expire_ts_seconds: [3, i32] },
  CHECK_AND_SET: {
    ...checkHead,
    set_diff_sort_key: [5, bool],
    set_sort_key: [6, blob],
    set_value: [7, blob],
    set_expire_ts_seconds: [8, i32],
    return_check_value: [9, bool],
  },
  CHECK_AND_MUTATE: { ...checkHead, mutate_list: [5, list(mutate)], return_check_value: [6, bool] },
  MULTI_GET: {
    hash_key: [1, blob],
    sort_keys: [2, list(blob)],
    max_kv_count: [3, i32],
    max_kv_size: [4, i32],
    no_value: [5, bool],
    start_sortkey: [6, blob],
    stop_sortkey: [7, blob],
    start_inclusive: [8, bool],
    stop_inclusive: [9, bool],
    sort_key_filter_type: [10, i32],
    sort_key_filter_pattern: [11, blob],
    reverse: [12, bool],
  },
  BATCH_GET: { keys: [1, list(fullKey)] },
  GET_SCANNER: {
    start_key: [1, blob],
    stop_key: [2, blob],
    start_inclusive: [3, bool],
    stop_inclusive: [4, bool],
    batch_size: [5, i32],
    no_value: [6, bool],
    hash_key_filter_type: [7, i32],
    hash_key_filter_pattern: [8, blob],
    sort_key_filter_type: [9, i32],
    sort_key_filter_pattern: [10, blob],
    validate_partition_hash: [11, bool],
    return_expire_ts: [12, bool],
    full_scan: [13, bool],
    only_return_count: [14, bool],
  },
  SCAN: { context_id: [1, i64] },
} as const;

/** Requests that are one value. */
const VALUES = {
  GET: blob,
  TTL: blob,
  REMOVE: blob,
  SORTKEY_COUNT: blob,
  CLEAR_SCANNER: i64,
} as const;

const RESPONSES = {
  PUT: struct(updateResponse),
  MULTI_PUT: struct(updateResponse),
  REMOVE: struct(updateResponse),
  MULTI_REMOVE: struct({ error: [1, i32], count: [2, i64], ...writeTail }),
  INCR: struct({ error: [1, i32], new_value: [2, i64], ...writeTail }),
  CHECK_AND_SET: struct(checkResponse),
  CHECK_AND_MUTATE: struct(checkResponse),
  GET: struct({ error: [1, i32], value: [2, blob], ...readTail }),
  TTL: struct({ error: [1, i32], ttl_seconds: [2, i32], ...readTail }),
  SORTKEY_COUNT: struct({ error: [1, i32], count: [2, i64], ...readTail }),
  MULTI_GET: struct({ error: [1, i32], kvs: [2, list(keyValue)], ...readTail }),
  BATCH_GET: struct({ error: [1, i32], data: [2, list(fullData)], ...readTail }),
  GET_SCANNER: struct(scanResponse),
  SCAN: struct(scanResponse),
} as const;

type StructName = keyof typeof REQUESTS;
type ValueName = keyof typeof VALUES;
/** Behind "RPC_RRDB_RRDB_". */
export type MessageName = StructName | ValueName;
type Shape = Readonly<Record<string, readonly [id: number, kind: Kind<unknown>]>>;
type FieldsOf<S> = {
  readonly [Field in keyof S]?: S[Field] extends readonly [number, Kind<infer T>] ? T : never;
};

/** What a message asks for; fields may be left out. */
export type RequestOf<Name extends MessageName> = Name extends StructName
  ? FieldsOf<(typeof REQUESTS)[Name]>
  : Name extends ValueName ? Of<(typeof VALUES)[Name]>
  : never;
/** What answers it. */
export type ResponseOf<Name> = Name extends keyof typeof RESPONSES ? Of<(typeof RESPONSES)[Name]>
  : never;

/** How a request is written. */
export function requestKind(name: MessageName): Kind<unknown> {
  const kind = name in VALUES
    ? VALUES[name as ValueName]
    : struct(REQUESTS[name as StructName] as Shape);
  return kind as Kind<unknown>;
}

export function responseKind(name: string): Kind<unknown> {
  return RESPONSES[name as keyof typeof RESPONSES] as Kind<unknown>;
}

/** What a frame says before its message. */
export interface Head {
  readonly tableId: number;
  readonly partitionIndex: number;
  readonly timeoutMs: number;
  readonly partitionHash: bigint;
  readonly isBackup?: boolean;
}

/** Bytes that `write` makes. */
export function written(write: (to: ThriftWriter) => void): Uint8Array {
  const out = new OutBuffer();
  write(new ThriftWriter(out));
  return out.take();
}

/** How a client frames its messages: 0 as Go, Python and Node.js, 1 as Java, "RDSN" as C++. */
export type Framed = 0 | 1 | "RDSN";

/** A whole request. */
export function requestBytes(
  framed: Framed,
  head: Head,
  message: string,
  id: number,
  kind: Kind<unknown>,
  request: unknown,
): Uint8Array {
  const body = written((to) => {
    if (framed !== "RDSN") {
      to.i32(0x8001_0001);
      to.text(message);
      to.i32(id);
    }
    to.field(kind.type, framed === "RDSN" ? 0 : 1);
    kind.write(to, request);
    to.stop();
  });
  if (framed === "RDSN") {
    const context = requestContext(head.isBackup ?? false);
    return rdsnFrame({ ...head, name: message, id: BigInt(id), context }, body);
  }
  const begin = written((to) => {
    to.raw(new TextEncoder().encode("THFT"));
    to.i32(framed);
    const { tableId, partitionIndex, timeoutMs, partitionHash } = head;
    if (framed === 0) {
      for (const word of [48, 0, body.length, 0, tableId, partitionIndex, timeoutMs]) to.i32(word);
      to.i32(tableId * 7919 + partitionIndex);
      return to.i64(partitionHash);
    }
    const meta = written((to) => {
      to.i32Field(1, tableId);
      to.i32Field(2, partitionIndex);
      to.i32Field(3, timeoutMs);
      to.i64Field(4, partitionHash);
      to.boolField(5, head.isBackup ?? false);
      to.stop();
    });
    to.i32(meta.length);
    to.i32(body.length);
    to.raw(meta);
  });
  return concatBytes([begin, body]);
}

/** An answer: the frame's error name, and the response if that is ERR_OK. */
export interface Answer<T> {
  readonly frame: string;
  readonly response: T;
}

/** How a connection is secured. */
export interface Security {
  /** The CA certificate, to connect with TLS. */
  readonly ca?: string;
  readonly logIn?: (client: OriginalClient) => Promise<void>;
}

interface Waiting {
  readonly message: string;
  readonly response: Kind<unknown>;
  readonly done: PromiseWithResolvers<Answer<unknown>>;
}

/**
 * One connection of an original client. As strict as the strictest of them: an answer that is not waited for, has another
 * name or bytes too many ends it, and with it every call.
 */
export class OriginalClient {
  readonly #socket: Socket;
  readonly #framed: Framed;
  readonly #waiting = new Map<number, Waiting>();
  #held: Uint8Array = EMPTY;
  #lastId = 0;

  private constructor(socket: Socket, framed: Framed) {
    this.#socket = socket;
    this.#framed = framed;
    let reason: unknown = new Error("The server has closed the connection");
    socket.on("error", (error) => reason = error);
    socket.on("data", (chunk: Uint8Array) => {
      try {
        this.#receive(chunk);
      } catch (error) {
        reason = error;
        socket.destroy();
      }
    });
    socket.on("close", () => {
      for (const { done } of this.#waiting.values()) done.reject(reason);
      this.#waiting.clear();
    });
  }

  static async connect(
    address: string,
    framed: Framed = 1,
    security: Security = {},
  ): Promise<OriginalClient> {
    const [host, port] = address.split(":");
    const { ca, logIn } = security;
    const to = { host: host!, port: Number(port), noDelay: true };
    const socket = ca === undefined
      ? connect(to)
      : connectTls({ ...to, ca, servername: "localhost" });
    await once(socket, ca === undefined ? "connect" : "secureConnect");
    const client = new OriginalClient(socket, framed);
    await logIn?.(client).catch((error) => {
      socket.destroy();
      throw error;
    });
    return client;
  }

  /** Calls that have no answer yet. */
  get unanswered(): number {
    return this.#waiting.size;
  }

  /** Sends a data message. */
  call<Name extends MessageName>(
    name: Name,
    head: Partial<Head>,
    request: RequestOf<Name>,
  ): Promise<Answer<ResponseOf<Name>>> {
    const message = `RPC_RRDB_RRDB_${name}`;
    const answer = this.ask(message, head, requestKind(name), request, responseKind(name));
    return answer as Promise<Answer<ResponseOf<Name>>>;
  }

  /** Sends any message. */
  ask<Q, A>(
    message: string,
    head: Partial<Head>,
    kind: Kind<Q>,
    request: Q,
    response: Kind<A>,
  ): Promise<Answer<A>> {
    if (this.#socket.destroyed) {
      return Promise.reject(new Error("The server has closed the connection"));
    }
    const id = ++this.#lastId;
    const done = Promise.withResolvers<Answer<unknown>>();
    this.#waiting.set(id, { message, response, done });
    const whole = { tableId: 0, partitionIndex: 0, timeoutMs: 10_000, partitionHash: 0n, ...head };
    this.#socket.write(requestBytes(this.#framed, whole, message, id, kind, request));
    return done.promise as Promise<Answer<A>>;
  }

  /** Ends the connection; calls without an answer fail. */
  async close(): Promise<void> {
    if (this.#socket.closed) return;
    this.#socket.destroy();
    await once(this.#socket, "close");
  }

  #receive(chunk: Uint8Array): void {
    // Also makes plain arrays of Node's.
    let held = concatBytes([this.#held, chunk]);
    const isCpp = this.#framed === "RDSN";
    while (held.length >= (isCpp ? HEADER_BYTES : 4)) {
      const length = isCpp
        ? HEADER_BYTES + rdsnHeader(held).bodyBytes
        : new ThriftReader(held).i32();
      if (held.length < length) break;
      const whole = held.subarray(0, length);
      if (isCpp) this.#takeCpp(whole);
      else this.#takeThft(new ThriftReader(whole, 4));
      held = held.subarray(length);
    }
    this.#held = held;
  }

  #takeThft(from: ThriftReader): void {
    const frame = from.text();
    assert.equal(from.i32() >>> 0, 0x8001_0002);
    const name = from.text();
    this.#take(frame, name, from.i32(), from);
  }

  #takeCpp(bytes: Uint8Array): void {
    const { error, name, id, context } = rdsnHeader(bytes);
    assert.equal(context & 1n, 0n, "A request came");
    this.#take(error, name, Number(id), new ThriftReader(bytes, HEADER_BYTES));
  }

  /** @param from Stands at the response, if the frame is OK. */
  #take(frame: string, name: string, id: number, from: ThriftReader): void {
    const waiting = this.#waiting.get(id);
    assert.ok(waiting !== undefined, `No call waits for ${name} ${id}`);
    assert.equal(name, `${waiting.message}_ACK`);
    let response: unknown;
    if (frame === "ERR_OK") {
      assert.equal(from.field(), 0);
      assert.equal(from.type, waiting.response.type);
      response = waiting.response.read(from);
      assert.equal(from.u8(), Type.STOP);
    }
    // Routes have more for C++ clients that are newer than this one; an address comes with the name of a new leader.
    const isLonger = this.#framed === "RDSN" &&
      (waiting.message === ROUTES || frame === "ERR_FORWARD_TO_OTHERS");
    if (!isLonger) assert.equal(from.at, from.end, "Bytes behind the answer");
    this.#waiting.delete(id);
    waiting.done.resolve({ frame, response });
  }
}

const ROUTES = "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX";
const routesRequest = struct({ app_name: [1, text] });
const routesResponse = struct({
  err: [1, errorName],
  app_id: [2, i32],
  partition_count: [3, i32],
  is_stateful: [4, bool],
  partitions: [
    5,
    list(struct({
      pid: [1, gpid],
      ballot: [2, i64],
      max_replica_count: [3, i32],
      primary: [4, address],
      secondaries: [5, list(address)],
      last_drops: [6, list(address)],
      last_committed_decree: [7, i64],
      partition_flags: [8, i32],
    })),
  ],
});

/** "host:port" of a packed address. */
function unpacked(packed: bigint): string {
  const ip = [56n, 48n, 40n, 32n].map((shift) => (packed >> shift) & 0xffn).join(".");
  return `${ip}:${(packed >> 16n) & 0xffffn}`;
}

interface Routes {
  readonly tableId: number;
  readonly framed: Framed;
  /** The primary of each partition. */
  readonly servers: readonly string[];
}

/** A table as the original clients use it: routes asked for once, a connection per server, no repeats. */
export class OriginalTable {
  readonly tableId: number;
  readonly partitionCount: number;
  readonly #routes: Routes;
  readonly #primaries: readonly OriginalClient[];

  private constructor(routes: Routes, primaries: readonly OriginalClient[]) {
    this.tableId = routes.tableId;
    this.partitionCount = primaries.length;
    this.#routes = routes;
    this.#primaries = primaries;
  }

  /** @param meta "host:port" of the leading meta server. */
  static async open(
    meta: string,
    name: string,
    framed: Framed,
    security?: Security,
  ): Promise<OriginalTable> {
    const client = await OriginalClient.connect(meta, framed, security);
    const { frame, response } = await client
      .ask(ROUTES, {}, routesRequest, { app_name: name }, routesResponse);
    await client.close();
    assert.deepEqual([frame, response?.err], ["ERR_OK", "ERR_OK"]);
    const servers = response.partitions.map(({ primary }) => unpacked(primary));
    return await OriginalTable.#connect({ tableId: response.app_id, framed, servers }, security);
  }

  static async #connect(routes: Routes, security: Security | undefined): Promise<OriginalTable> {
    const clients = new Map<string, Promise<OriginalClient>>();
    const primaries = routes.servers.map((server) => {
      const known = clients.get(server) ?? OriginalClient.connect(server, routes.framed, security);
      clients.set(server, known);
      return known;
    });
    return new OriginalTable(routes, await Promise.all(primaries));
  }

  /** The same routes on new connections, as a client opens them when its ticket has expired. */
  reconnect(security: Security): Promise<OriginalTable> {
    return OriginalTable.#connect(this.#routes, security);
  }

  /** The connection that leads to a partition. */
  clientOf(index: number): OriginalClient {
    return this.#primaries[index]!;
  }

  /** Sends a message to the partition of a hash key. */
  call<Name extends MessageName>(
    name: Name,
    hashKey: string,
    request: RequestOf<Name>,
  ): Promise<Answer<ResponseOf<Name>>> {
    return this.callAt(name, partitionIndexOf(utf8(hashKey), EMPTY, this.partitionCount), request);
  }

  /** Sends a message to a partition. */
  callAt<Name extends MessageName>(
    name: Name,
    partitionIndex: number,
    request: RequestOf<Name>,
  ): Promise<Answer<ResponseOf<Name>>> {
    const head = { tableId: this.tableId, partitionIndex };
    return this.clientOf(partitionIndex).call(name, head, request);
  }

  async close(): Promise<void> {
    for (const client of new Set(this.#primaries)) await client.close();
  }
}
