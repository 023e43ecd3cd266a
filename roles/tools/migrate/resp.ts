// RESP2 as a client speaks it. Unlike a client library, it never has to hold a large reply in memory.

import { concatBytes, EMPTY, fromUtf8, latin, utf8 } from "../../../src/base/bytes.ts";
import { Spool } from "../../process/spool.ts";

export type Word = Uint8Array | string | number;
export type Request = readonly Word[];

export class ErrorReply {
  constructor(readonly text: string) {}
}

/** A `string` is a status reply. A {@link Spool} is a large bulk string, which the receiver must dispose of. */
export type Response = Uint8Array | Spool | string | number | null | ErrorReply | Response[];

/** A failure after which the migration reconnects and resumes. */
export class TransientError extends Error {
  override readonly name = "TransientError";
}

const LF = 0x0a;
const LINE_BYTES_MAX = 64 * 1024;

/** The most that the header and the line ends of a word or request take. */
const FRAME_BYTES = 16;

/** It writes into one array, because an array for each word would take many times the memory. */
export function encodeRequests(requests: readonly Request[]): Uint8Array {
  let size = 0;
  for (const request of requests) {
    size += FRAME_BYTES * (1 + request.length);
    for (const word of request) {
      size += typeof word === "object" ? word.length : 3 * String(word).length;
    }
  }
  const bytes = new Uint8Array(size);
  let at = 0;
  const ascii = (text: string): void => {
    for (let i = 0; i < text.length; i++) bytes[at++] = text.charCodeAt(i);
  };
  for (const request of requests) {
    ascii(`*${request.length}\r\n`);
    for (const word of request) {
      const own = typeof word === "object" ? word : utf8(String(word));
      ascii(`$${own.length}\r\n`);
      bytes.set(own, at);
      at += own.length;
      ascii("\r\n");
    }
  }
  return bytes.subarray(0, at);
}

/** The text of a string reply, or of an error. */
export function textOf(response: Response | undefined): string {
  if (response instanceof ErrorReply) return response.text;
  return response instanceof Uint8Array ? fromUtf8(response) : String(response);
}

/** A field of the reply to INFO. */
export function infoField(info: Response | undefined, name: string): string | undefined {
  return new RegExp(`^${name}:([^\\r\\n]*)`, "m").exec(textOf(info))?.[1];
}

/** Decodes a byte stream. */
export class RespReader {
  /** The number of bytes that have been decoded. */
  consumed = 0;
  readonly #name: string;
  readonly #next: () => Promise<Uint8Array>;
  #chunk: Uint8Array = EMPTY;
  #at = 0;

  /** @param next Returns at least one byte, in an array that does not change afterwards. */
  constructor(name: string, next: () => Promise<Uint8Array>) {
    this.#name = name;
    this.#next = next;
  }

  /** At least one and at most `most` bytes. */
  async some(most = Infinity): Promise<Uint8Array> {
    if (this.#at === this.#chunk.length) await this.#load();
    return this.#take(most);
  }

  async #load(): Promise<void> {
    this.#chunk = await this.#next();
    this.#at = 0;
  }

  #take(most: number): Uint8Array {
    const bytes = this.#chunk.subarray(this.#at, this.#at + most);
    this.#at += bytes.length;
    this.consumed += bytes.length;
    return bytes;
  }

  /** The next line that is not empty. A source sends empty ones while it prepares a snapshot. */
  async line(): Promise<string> {
    for (let line = "";;) {
      if (this.#at === this.#chunk.length) await this.#load();
      const end = this.#chunk.indexOf(LF, this.#at);
      line += latin(this.#take(end < 0 ? Infinity : end + 1 - this.#at));
      if (line.length > LINE_BYTES_MAX) throw this.unexpected(line);
      if (end < 0) continue;
      if ((line = line.trimEnd()) !== "") return line;
    }
  }

  unexpected(line: string): Error {
    const start = JSON.stringify(line.slice(0, 40));
    return new Error(`Unexpected data from ${this.#name}: ${start} is not the Redis protocol`);
  }

  /** Passes the next bytes on in pieces. */
  async copy(length: number, sink: (bytes: Uint8Array) => void): Promise<void> {
    for (let left = length; left > 0;) {
      const bytes = await this.some(left);
      left -= bytes.length;
      sink(bytes);
    }
  }

  /** @param bulkMax A longer bulk string is returned as a {@link Spool}, or as `null` if `skips` is set. */
  async response(bulkMax = Infinity, skips = false): Promise<Response> {
    const line = await this.line();
    const rest = line.slice(1);
    if (line[0] === "+") return rest;
    if (line[0] === "-") return new ErrorReply(rest);
    const number = Number(rest);
    if (!/^[:$*]-?\d+$/.test(line)) throw this.unexpected(line);
    if (line[0] === ":") return number;
    if (number < 0) return null;
    if (line[0] === "*") {
      const items: Response[] = [];
      while (items.length < number) items.push(await this.response(bulkMax, skips));
      return items;
    }
    if (this.#chunk.length - this.#at >= number + 2 && number <= bulkMax) {
      return this.#take(number + 2).subarray(0, number);
    }
    const pieces: Uint8Array[] = [];
    const spool = number > bulkMax && !skips ? new Spool() : null;
    await this.copy(
      number,
      (bytes) => number > bulkMax ? spool?.append(bytes) : pieces.push(bytes),
    );
    await this.copy(2, () => {});
    return number > bulkMax ? spool : concatBytes(pieces);
  }
}
