// Speaks gRPC with etcd: one HTTP/2 connection, a stream per call, four messages encoded by hand. Our own, because
// it is etcd that is to be measured: its HTTP gateway makes 5.2 k reads/s where this makes 8.6 k on the same
// machine, and a gRPC library lies in between. https://etcd.io/docs/v3.4/dev-guide/api_reference_v3/

import http2 from "node:http2";
import { concatBytes } from "../../../../src/base/bytes.ts";
import { encodeVarints, varint } from "../../../../src/base/varint.ts";

const encoder = new TextEncoder();
const PREFIX_BYTES = 5;
const STATUS_OK = "0";

/** One field of a message: its number, and bytes or an integer. */
type Field = readonly [number: number, value: Uint8Array | number];

/** What a transaction compares. */
const MOD_REVISION = 2;

/** One connection to one member. */
export class EtcdClient {
  readonly #session: http2.ClientHttp2Session;

  /** @param address "host:port" of a member. */
  constructor(address: string) {
    this.#session = http2.connect(`http://${address}`);
    // Calls fail by themselves.
    this.#session.on("error", () => {});
  }

  /** Value of a key; `undefined` if there is none. Linearizable. @throws {Error} */
  async get(key: string): Promise<Uint8Array | undefined> {
    const answer = await this.#call("KV/Range", message([[1, encoder.encode(key)]]));
    const [row] = fieldsOf(answer, 2);
    return row === undefined ? undefined : fieldsOf(row, 5)[0];
  }

  /** The number of puts since a key was created; 0 if it does not exist. */
  async versionOf(key: string): Promise<number> {
    const [row] = fieldsOf(await this.#call("KV/Range", message([[1, encoder.encode(key)]])), 2);
    return row === undefined ? 0 : fieldsOf<number>(row, 4)[0]!;
  }

  /** Whether this member is the Raft leader. */
  async isLeader(): Promise<boolean> {
    const status = await this.#call("Maintenance/Status", message([]));
    // Both IDs have 64 bits, and are rounded in the same way.
    return fieldsOf<number>(fieldsOf(status, 1)[0]!, 2)[0] === fieldsOf<number>(status, 4)[0];
  }

  /** Whether the connection has ended or accepts no more calls. */
  get isClosed(): boolean {
    return this.#session.closed || this.#session.destroyed;
  }

  /** How many rows keys from `from` on, below `to`, have; the rows are read. */
  async count(from: string, to: string): Promise<number> {
    const range: Field[] = [[1, encoder.encode(from)], [2, encoder.encode(to)]];
    return fieldsOf(await this.#call("KV/Range", message(range)), 2).length;
  }

  async put(key: string, value: Uint8Array): Promise<void> {
    await this.#call("KV/Put", message([[1, encoder.encode(key)], [2, value]]));
  }

  /** All or none. At most 128 rows unless the server allows more. */
  async putAll(rows: readonly (readonly [key: string, value: Uint8Array])[]): Promise<void> {
    await this.#call("KV/Txn", message(putsOf(rows)));
  }

  /** When each of some keys was last changed, as of one moment; 0 = there is none. */
  async revisionsOf(keys: readonly string[]): Promise<number[]> {
    const ranges = keys.map((
      key,
    ): Field => [2, message([[1, message([[1, encoder.encode(key)]])]])]);
    const answer = await this.#call("KV/Txn", message(ranges));
    return fieldsOf(answer, 3).map((one) => {
      const [row] = fieldsOf(fieldsOf(one, 1)[0]!, 2);
      return row === undefined ? 0 : fieldsOf<number>(row, 3)[0]!;
    });
  }

  /** All or none. @returns False if one was changed after its revision */
  async putIfSame(
    rows: readonly (readonly [key: string, value: Uint8Array, revision: number])[],
  ): Promise<boolean> {
    const checks = rows.map(([key, , revision]): Field => {
      return [1, message([[2, MOD_REVISION], [3, encoder.encode(key)], [6, revision]])];
    });
    const answer = await this.#call("KV/Txn", message([...checks, ...putsOf(rows)]));
    return fieldsOf<number>(answer, 2)[0] === 1;
  }

  async delete(key: string): Promise<void> {
    await this.#call("KV/DeleteRange", message([[1, encoder.encode(key)]]));
  }

  close(): void {
    this.#session.destroy();
  }

  #call(method: string, request: Uint8Array): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const stream = this.#session.request({
        ":method": "POST",
        ":path": `/etcdserverpb.${method}`,
        "content-type": "application/grpc",
        te: "trailers",
      });
      const chunks: Uint8Array[] = [];
      let status = "no status";
      const look = (headers: http2.IncomingHttpHeaders) => {
        if (headers["grpc-status"] === undefined) return;
        status = String(headers["grpc-status"]);
        if (status !== STATUS_OK) status += ` ${headers["grpc-message"] ?? ""}`;
      };
      stream.on("response", look);
      stream.on("trailers", look);
      stream.on("data", (chunk: Uint8Array) => chunks.push(chunk));
      stream.on("error", reject);
      stream.on("close", () => reject(new Error(`etcd ${method}: the stream was closed`)));
      stream.on("end", () => {
        if (status === STATUS_OK) resolve(concatBytes(chunks).subarray(PREFIX_BYTES));
        else reject(new Error(`etcd ${method}: ${status}`));
      });
      const framed = new Uint8Array(PREFIX_BYTES + request.length);
      new DataView(framed.buffer).setUint32(1, request.length);
      framed.set(request, PREFIX_BYTES);
      stream.end(framed);
    });
  }
}

/** Fields of a transaction. */
function putsOf(
  rows: readonly (readonly [key: string, value: Uint8Array, ...unknown[]])[],
): Field[] {
  return rows.map(([key, value]) => {
    const put = message([[1, encoder.encode(key)], [2, value]]);
    return [2, message([[2, put]])];
  });
}

function message(fields: readonly Field[]): Uint8Array {
  const parts = fields.flatMap(([number, value]) =>
    typeof value === "number"
      ? [encodeVarints(number << 3, value)]
      : [encodeVarints((number << 3) | 2, value.length), value]
  );
  return concatBytes(parts);
}

/** The fields of one number in a message: all of them bytes, or all integers. */
function fieldsOf<T extends Uint8Array | number = Uint8Array>(bytes: Uint8Array, number: number) {
  const found: T[] = [];
  const cursor = { at: 0 };
  while (cursor.at < bytes.length) {
    const tag = varint(bytes, cursor);
    // 0: an integer; 2: bytes. etcd's answers have nothing else.
    const isBytes = (tag & 7) !== 0;
    const value = varint(bytes, cursor);
    if (isBytes) cursor.at += value;
    if (Math.floor(tag / 8) !== number) continue;
    found.push((isBytes ? bytes.subarray(cursor.at - value, cursor.at) : value) as T);
  }
  return found;
}
