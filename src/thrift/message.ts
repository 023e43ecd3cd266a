// How one message of Apache Pegasus becomes a request of ours, and the answer one of theirs. The messages themselves
// stand in `data_*.ts`, `routing.ts` and `admin_*.ts`; connection.ts carries them. docs/develop/pegasus-clients.md.

import type { Rpc } from "../schema/messages/rpc.ts";
import type { ThriftReader, ThriftWriter } from "./binary.ts";

/** A request that came, until it is answered. */
export interface Asked {
  /** Of the partition; 0 in requests to meta. */
  readonly tableId: number;
  readonly partitionIndex: number;
  /** A secondary may answer. */
  readonly isBackup: boolean;
  /** The client is the one in C++, or linked with it. */
  readonly isCpp?: boolean;
  /** The connection has listed tables or servers, as administration tools do and data clients do not. */
  readonly isOperator?: boolean;
  /** Whatever {@link Message.read} wants to know when the answer is written. */
  memo: unknown;
}

/** What is constant for the answers of one server's thread. */
export interface Answerer {
  /** "host:port" of this server, as the original's answers name it. */
  readonly server: string;
  /**
   * The IPv4 address and port behind "host:port", packed as the protocol has it (`ip << 32 | port << 16 | 1`); 0n if it
   * is not known, or has none.
   */
  packed(address: string): bigint;
}

/** What a request is refused with before it is one of ours; `code` is one of `Err`. */
export class Refused extends Error {
  override readonly name = "Refused";
  readonly code: number;

  constructor(code: number, detail: string) {
    super(detail);
    this.code = code;
  }
}

/** Another request that has to be done before the answer, or for it. */
// deno-lint-ignore no-explicit-any
export interface Step<Q = any, A = any> {
  readonly rpc: Rpc<Q, A>;
  readonly request: Q;
  /** Asked so much later, ms. @default at once */
  readonly afterMs?: number;
}

/** See the file comment. `Q` and `A` are those of our RPC. */
// deno-lint-ignore no-explicit-any
export interface Message<Q = any, A = any> {
  /** Name on the wire, e.g. "RPC_RRDB_RRDB_GET". */
  readonly name: string;
  readonly rpc: Rpc<Q, A>;
  /** Whether it changes data: an unknown outcome gets no answer, because clients repeat what was answered. */
  readonly isWrite?: boolean;
  /** Its caller reads no answer and would take one for another request's. */
  readonly isSilent?: boolean;
  /**
   * Reads the request, at the first byte of its value. Bytes of the result may be views.
   *
   * @throws {Refused | ThriftError}
   */
  read(from: ThriftReader, asked: Asked): Q;
  /** Type of the response's value, one of `Type`; absent: a struct. */
  readonly responseType?: number;
  /** What has to be asked next. Called with every answer until there is nothing more: {@link write} gets the last one. */
  next?(answer: A, asked: Asked, by: Answerer): Step | undefined;
  /** Writes the fields of the response's struct, without its stop byte; of another type the value. */
  write(to: ThriftWriter, answer: A, asked: Asked, by: Answerer): void;
  /**
   * Writes the fields of a response that says what went wrong.
   *
   * @returns False if this error is not told in a response: then the frame says it.
   */
  writeError(
    to: ThriftWriter,
    code: number,
    detail: string,
    asked: Asked,
    by: Answerer,
  ): boolean;
}
