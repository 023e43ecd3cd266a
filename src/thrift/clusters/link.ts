// One connection to a server that speaks the protocol of Apache Pegasus, from the client's side: requests in the Java client's
// framing, which every such server understands, and answers in any order. Invariant: a call ends, with an answer, at its
// deadline or with the connection. docs/internals/clients.md, "Thrift frames".

import { concatBytes, EMPTY, utf8 } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { OutBuffer } from "../../base/out_buffer.ts";
import { atTurnEnd } from "../../rpc/outbox.ts";
import { dial, type Wire } from "../../rpc/tcp_transport.ts";
import { ThriftError, ThriftReader, ThriftWriter, Type } from "../binary.ts";
import type { Kind } from "../fields.ts";

const CALL = 0x8001_0001;
const MAGIC = utf8("THFT");
/** An answer above this is none. */
const ANSWER_BYTES_MAX = 256 * 1024 * 1024;

/** Which partition a request is for; zeros = it is for a meta server. */
export interface Destination {
  readonly tableId: number;
  readonly index: number;
  /** Of the hash key; of a scan over a partition its index. */
  readonly hash: bigint;
}

export const META: Destination = { tableId: 0, index: 0, hash: 0n };

/** How a message travels. */
export interface Conversation<Q, A> {
  readonly name: string;
  readonly request: Kind<Q>;
  readonly response: Kind<A>;
}

interface Waiting {
  readonly response: Kind<unknown>;
  readonly resolve: (response: unknown) => void;
  readonly reject: (error: Error) => void;
  readonly timer: ReturnType<typeof setTimeout>;
}

/** See the file comment. */
export class OriginalLink {
  readonly address: string;
  isOpen = true;
  readonly writeMs = 0;
  readonly #wire: Wire;
  /** The requests of one turn of the event loop, which are sent in one socket write. */
  readonly #writer = new ThriftWriter(new OutBuffer());
  readonly #waiting = new Map<number, Waiting>();
  /** The start of the next response, and the number of bytes that it is known to lack. */
  #chunks: Uint8Array[] = [];
  #missing = 0;
  #lastId = 0;

  private constructor(address: string, wire: Wire) {
    this.address = address;
    this.#wire = wire;
    wire.open({
      onData: (chunk) => {
        try {
          this.#take(chunk);
        } catch (error) {
          if (!(error instanceof ThriftError)) throw error;
          wire.destroy();
          this.#end(`Unreadable response: ${error.message}`);
        }
      },
      onClose: (reason) => this.#end(reason),
    });
  }

  /** @throws {StoreError} */
  static connect(address: string, timeoutMs: number): Promise<OriginalLink> {
    return new Promise((resolve, reject) => {
      const failed = (reason: string) => {
        clearTimeout(timer);
        reject(new StoreError(Err.CONNECT_FAILED, `${address}: ${reason}`));
      };
      const cancel = dial(address, (wire) => {
        clearTimeout(timer);
        resolve(new OriginalLink(address, wire));
      }, failed);
      const timer = setTimeout(() => {
        cancel();
        failed("the connection timed out");
      }, timeoutMs);
    });
  }

  /** @throws {StoreError} With the name of the frame's error, if it has one */
  call<Q, A>(
    { name, request: kind, response }: Conversation<Q, A>,
    to: Destination,
    request: Q,
    timeoutMs: number,
  ): Promise<A> {
    return new Promise((resolve, reject) => {
      if (!this.isOpen) return reject(this.#lost("The connection is closed"));
      const id = this.#lastId = (this.#lastId + 1) & 0x7fff_ffff;
      const timer = setTimeout(() => {
        this.#waiting.delete(id);
        reject(new StoreError(Err.TIMEOUT, `${this.address} did not respond to ${name}`));
      }, timeoutMs);
      this.#waiting.set(id, { response, resolve: resolve as Waiting["resolve"], reject, timer });
      if (this.queuedBytes === 0) atTurnEnd.add(this);
      writeFrame(this.#writer, name, id, to, timeoutMs, (out) => {
        out.field(kind.type, 1);
        kind.write(out, request);
        out.stop();
      });
    });
  }

  get queuedBytes(): number {
    return this.#writer.out.end;
  }

  flush(): void {
    if (!this.isOpen || this.queuedBytes === 0) return;
    const { out } = this.#writer;
    const bytes = out.take();
    this.#wire.write(bytes, () => out.recycle(bytes));
  }

  close(): void {
    this.#wire.end();
    this.#end("The connection was closed");
  }

  #lost(reason: string): StoreError {
    return new StoreError(Err.CONNECTION_LOST, `${this.address}: ${reason}`);
  }

  #end(reason: string): void {
    this.isOpen = false;
    for (const { reject, timer } of this.#waiting.values()) {
      clearTimeout(timer);
      reject(this.#lost(reason));
    }
    this.#waiting.clear();
  }

  #take(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#missing -= chunk.length;
    // A large response is joined once, not once per chunk.
    if (this.#missing > 0) return;
    let held = this.#chunks.length === 1 ? chunk : concatBytes(this.#chunks);
    while (held.length >= 4) {
      const length = new ThriftReader(held).i32();
      if (length < 4 || length > ANSWER_BYTES_MAX) throw new ThriftError(`${length} bytes`);
      this.#missing = length - held.length;
      if (this.#missing > 0) break;
      this.#answer(new ThriftReader(held, 4, length));
      held = held.subarray(length);
    }
    this.#chunks = held.length === 0 ? [] : [held];
  }

  #answer(from: ThriftReader): void {
    const error = from.text();
    from.i32();
    const name = from.text();
    const id = from.i32();
    const waiting = this.#waiting.get(id);
    // It came after its deadline.
    if (waiting === undefined) return;
    const { response, resolve, reject, timer } = waiting;
    if (error !== "ERR_OK") reject(new RemoteError(error, `${this.address} refused ${name}`));
    // If the response is unreadable, the call stays registered and fails with the connection.
    else if (from.field() < 0 || from.type !== response.type) throw new ThriftError("No result");
    else resolve(response.read(from));
    this.#waiting.delete(id);
    clearTimeout(timer);
  }
}

/** The errors that a retry cannot fix. Any other one becomes INVALID_STATE. */
const PERMANENT: Readonly<Record<string, number>> = {
  ERR_ACL_DENY: Err.ACL_DENY,
  ERR_APP_NOT_EXIST: Err.APP_NOT_EXIST,
  ERR_HANDLER_NOT_FOUND: Err.HANDLER_NOT_FOUND,
  ERR_NOT_IMPLEMENTED: Err.HANDLER_NOT_FOUND,
  // The response to a write that is larger than max_allowed_write_size.
  ERR_INVALID_DATA: Err.INVALID_DATA,
};

/** An error that an Apache Pegasus server returned. */
export class RemoteError extends StoreError {
  /** Its name there, such as "ERR_BUSY". */
  readonly remoteName: string;

  constructor(remoteName: string, where: string, code?: number) {
    const known = Object.hasOwn(PERMANENT, remoteName) ? PERMANENT[remoteName] : undefined;
    super(code ?? known ?? Err.INVALID_STATE, `${where}: ${remoteName}`);
    this.remoteName = remoteName;
  }
}

/** Appends a request with the header of version 1, or nothing if `writeArgument` throws. */
function writeFrame(
  to: ThriftWriter,
  name: string,
  id: number,
  { tableId, index, hash }: Destination,
  timeoutMs: number,
  writeArgument: (to: ThriftWriter) => void,
): void {
  const { out } = to;
  const start = out.end;
  to.raw(MAGIC);
  to.i32(1);
  to.i32(0);
  to.i32(0);
  const metaAt = out.end;
  to.i32Field(1, tableId);
  to.i32Field(2, index);
  to.i32Field(3, timeoutMs);
  to.i64Field(4, hash);
  to.boolField(5, false);
  to.stop();
  const bodyAt = out.end;
  to.i32(CALL);
  to.text(name);
  to.i32(id);
  try {
    writeArgument(to);
  } catch (error) {
    out.end = start;
    throw error;
  }
  to.patch(metaAt - 8, bodyAt - metaAt);
  to.patch(metaAt - 4, out.end - bodyAt);
}

/** Nothing but its bytes: declared as a struct, and none. */
export const blob: Kind<Uint8Array> = {
  type: Type.STRUCT,
  absent: () => EMPTY,
  read: (from) => from.blob(),
  write: (to, value) => to.blob(value),
};
