// What a connection needs to know of the frames around the messages of Apache Pegasus: there are two kinds, and the
// messages in them are the same. thft_frames.ts, rdsn_frames.ts; docs/internals/clients.md, "Thrift frames".

import { EMPTY } from "../base/bytes.ts";
import { Cutter } from "../rpc/cutter.ts";
import { ThriftReader, type ThriftWriter } from "./binary.ts";

/** What an answer repeats of its request: a sequence id, or a whole header. */
export type Mark = number | Uint8Array;

/** Longest name of a function. */
export const NAME_BYTES_MAX = 47;

/**
 * Cuts requests out of a stream, and frames the answers to them. The fields of a request are properties, and hold until
 * the next one.
 */
export abstract class Framing extends Cutter {
  /** Whether its clients are those in C++. */
  abstract readonly isCpp: boolean;
  /** Of the partition; 0 in requests to meta. */
  tableId = 0;
  partitionIndex = 0;
  /** How long the client waits, ms; 0 = not known. */
  timeoutMs = 0;
  isBackup = false;
  mark: Mark = 0;
  /** Name of the function. */
  name: Uint8Array = EMPTY;
  /** Stands at the first byte of the arguments' struct. */
  readonly arguments = new ThriftReader(EMPTY);
  /** Bytes of the whole request. */
  size = 0;
  readonly #bytesMax: number;

  /**
   * @param headBytes So many tell the length of a frame.
   * @param bytesMax Largest request.
   */
  constructor(headBytes: number, bytesMax: number) {
    super(headBytes);
    this.#bytesMax = bytesMax;
  }

  /** Name of the trace that a request belongs to; "" = its frames name none. */
  traceIdOf(_mark: Mark): string {
    return "";
  }

  /** A length for {@link Cutter.measure}. */
  protected bounded(total: number): number {
    if (total <= this.#bytesMax) return total;
    return this.break(`A request of ${total} bytes, at most ${this.#bytesMax} are allowed`);
  }

  /**
   * Begins an answer that is OK.
   *
   * @param okHead Of the function, see `answerHead`.
   * @returns Where it began, for {@link endAnswer}.
   */
  abstract beginAnswer(to: ThriftWriter, okHead: Uint8Array, mark: Mark): number;

  /** Completes an answer. @returns Its bytes. */
  abstract endAnswer(to: ThriftWriter, at: number): number;

  /** Writes an answer that is an error, one of the names that clients know. */
  abstract refuse(to: ThriftWriter, name: string, error: string, mark: Mark): void;

  /**
   * Sends a client to the meta server that leads, at a packed address.
   *
   * @returns False if the frame cannot say so: then the response does.
   */
  abstract forward(to: ThriftWriter, leader: bigint, mark: Mark): boolean;
}
