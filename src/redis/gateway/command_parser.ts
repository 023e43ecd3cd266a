// Commands as Redis clients send them: arrays of byte strings, or lines of words. Invariants: what a client only announces
// takes no memory; what is larger than any command may be is read and forgotten, so that the connection stays;
// after the first fault nothing more is delivered. docs/develop/redis-compatibility.md, "Limits".

import { concatBytes, EMPTY, fromUtf8 } from "../../base/bytes.ts";
import { TRANSACTION_BYTES_MAX } from "../../schema/messages/write_size.ts";
import { splitLine } from "./inline_words.ts";

/** As in Redis. The size of a command is the lower limit. */
const ARGUMENTS_MAX = 2 ** 31 - 1;
/** Of what a client may send that has not said who it is. */
const STRANGER = { arguments: 10, bytes: 16 * 1024 };
/** An argument above this ends the connection, as in Redis. */
const ARGUMENT_BYTES_MAX = 512 * 1024 * 1024;
const LINE_BYTES_MAX = 64 * 1024;
/** What is kept of one command, with {@link ARGUMENT_COST} for each argument. */
export const COMMAND_BYTES_MAX: number = 2 * TRANSACTION_BYTES_MAX;
/** A view of a few bytes takes about so many. */
export const ARGUMENT_COST = 32;
/** An argument that comes in pieces is collected in a buffer that grows with it. */
const PIECE_BYTES_MIN = 4096;
const PIECE_GROWTH = 4;

const NO_ARGS: Uint8Array[] = [];

const CR = 0x0d;
const LF = 0x0a;
const ZERO = 0x30;
const STAR = 0x2a;
const DOLLAR = 0x24;

/** See the file comment. Give it chunks with `push`, take commands with `next` until it says "more". */
export class CommandParser {
  /** Why the stream is broken, as the client is told; "" while it is not. */
  fault = "";
  /** The command that `next` has found; its parts are views of what was pushed. */
  args: Uint8Array[] = [];
  /** Why the command was not kept; "" if it was. */
  problem = "";
  /** Bytes of the command. */
  bytes = 0;
  /** The client has not said who it is, and has to. */
  isStranger = false;
  /** The bytes of all chunks. */
  pushedBytes = 0;

  readonly #chunks: Uint8Array[] = [];
  #chunk: Uint8Array = EMPTY;
  #at = 0;
  /** The beginning of a line that is not complete. */
  #line: Uint8Array = EMPTY;
  /** Arguments that are still to come; 0 = between commands. */
  #left = 0;
  #taken: Uint8Array[] = [];
  #problem = "";
  #kept = 0;
  /** Length of the argument that has begun; -1 = none has. */
  #length = -1;
  /** Its bytes so far, if it came in pieces. */
  #piece: Uint8Array = EMPTY;
  #have = 0;

  /** Takes a chunk, which must not change afterwards. */
  push(chunk: Uint8Array): void {
    if (chunk.length === 0 || this.fault !== "") return;
    this.pushedBytes += chunk.length;
    // Behind those that wait, also when the present one is used up.
    if (this.#at < this.#chunk.length || this.#chunks.length > 0) {
      return void this.#chunks.push(chunk);
    }
    this.#chunk = chunk;
    this.#at = 0;
  }

  /** Whether a command has begun and is not complete. Meaningful after `next` said "more". */
  get partial(): boolean {
    return this.#left > 0 || this.#line.length > 0;
  }

  /** The bytes that the incomplete command will hold when its current argument has arrived. */
  get partialBytes(): number {
    return this.#line.length + (this.#left > 0 && this.#problem === "" ? this.#kept : 0);
  }

  /** Frees the incomplete command, if there is one. The rest of it is skipped, and it is delivered with this problem. */
  discard(problem: string): void {
    if (this.#left === 0) return;
    this.#forget(problem);
    this.#piece = EMPTY;
  }

  /** Advances to the next command. "broken" is final and says why in `fault`. */
  next(): "frame" | "more" | "broken" {
    // An idle connection must not keep its last command in memory.
    this.args = NO_ARGS;
    for (;;) {
      if (this.fault !== "") return "broken";
      const found = this.#left === 0 ? this.#begin() : this.#argument();
      if (found === "frame") return found;
      if (found === "more" && !this.#nextChunk()) return this.fault === "" ? "more" : "broken";
    }
  }

  #nextChunk(): boolean {
    if (this.fault !== "") return false;
    const chunk = this.#chunks.shift();
    this.#chunk = chunk ?? EMPTY;
    this.#at = 0;
    return chunk !== undefined;
  }

  /** The first line of a command. */
  #begin(): "frame" | "more" | "on" {
    if (this.#line.length === 0 && this.#at === this.#chunk.length) return "more";
    const first = this.#line.length > 0 ? this.#line[0]! : this.#chunk[this.#at]!;
    if (first !== STAR) return this.#inline();
    const count = this.#number("mbulk");
    if (count === undefined) return "more";
    if (Number.isNaN(count) || count > ARGUMENTS_MAX) {
      return this.#break("invalid multibulk length");
    }
    if (count > STRANGER.arguments && this.isStranger) {
      return this.#break("unauthenticated multibulk length");
    }
    // An array without elements is no command, and has no answer.
    if (count > 0) this.#start(count);
    return "on";
  }

  #start(count: number): void {
    this.#left = count;
    this.#taken = [];
    this.#problem = "";
    this.#kept = 0;
  }

  #inline(): "frame" | "more" | "on" {
    const line = this.#wholeLine("too big inline request");
    if (line === undefined) return "more";
    const words = splitLine(line);
    if (words === undefined) return this.#break("unbalanced quotes in request");
    if (words.length === 0) return "on";
    this.args = words;
    this.problem = "";
    this.bytes = line.length;
    return "frame";
  }

  #argument(): "frame" | "more" | "on" {
    if (this.#length < 0) {
      const begun = this.#beginArgument();
      if (begun !== "on") return begun;
    }
    const length = this.#length;
    const left = this.#chunk.length - this.#at;
    // The two bytes behind it are skipped unseen, as Redis does.
    const whole = length + 2;
    if (this.#have === 0 && left >= whole) {
      if (this.#problem === "") {
        this.#taken.push(this.#chunk.subarray(this.#at, this.#at + length));
      }
      this.#at += whole;
    } else {
      const taken = Math.min(left, whole - this.#have);
      if (this.#problem === "") this.#collect(taken, length);
      this.#have += taken;
      this.#at += taken;
      if (this.#have < whole) return "more";
      if (this.#problem === "") this.#taken.push(this.#piece.subarray(0, length));
      this.#piece = EMPTY;
      this.#have = 0;
    }
    this.#length = -1;
    if (--this.#left > 0) return "on";
    this.args = this.#taken;
    this.problem = this.#problem;
    this.bytes = this.#kept;
    this.#taken = [];
    return "frame";
  }

  /** The line before an argument. */
  #beginArgument(): "more" | "on" {
    if (this.#line.length === 0 && this.#at === this.#chunk.length) return "more";
    const first = this.#line.length > 0 ? this.#line[0]! : this.#chunk[this.#at]!;
    if (first !== DOLLAR) {
      return this.#break(`expected '$', got '${fromUtf8(Uint8Array.of(first))}'`);
    }
    const length = this.#number("bulk");
    if (length === undefined) return "more";
    if (!(length >= 0 && length <= ARGUMENT_BYTES_MAX)) return this.#break("invalid bulk length");
    if (length > STRANGER.bytes && this.isStranger) {
      return this.#break("unauthenticated bulk length");
    }
    this.#length = length;
    this.#kept += length + ARGUMENT_COST;
    if (length > TRANSACTION_BYTES_MAX) {
      this.#forget(`ERR value exceeds the size limit of a write (${TRANSACTION_BYTES_MAX} bytes)`);
    } else if (this.#kept > COMMAND_BYTES_MAX) {
      this.#forget(`ERR command exceeds the size limit (${COMMAND_BYTES_MAX} bytes)`);
    }
    return "on";
  }

  /** The command is read to its end and refused. Its name is kept, for who answers. */
  #forget(problem: string): void {
    if (this.#problem !== "") return;
    this.#problem = problem;
    this.#taken.length = Math.min(1, this.#taken.length);
  }

  /** Adds what lies at the place of reading to the argument, and nothing of what stands behind it. */
  #collect(bytes: number, length: number): void {
    const end = Math.min(length, this.#have + bytes);
    if (end <= this.#have) return;
    if (end > this.#piece.length) {
      const size = Math.min(length, Math.max(PIECE_BYTES_MIN, end * PIECE_GROWTH));
      const larger = new Uint8Array(size);
      larger.set(this.#piece.subarray(0, this.#have));
      this.#piece = larger;
    }
    this.#piece.set(this.#chunk.subarray(this.#at, this.#at + end - this.#have), this.#have);
  }

  /** The number behind the first byte of a line; `undefined` = it is not complete, NaN = it is none. */
  #number(what: string): number | undefined {
    if (this.#line.length === 0) {
      const quick = this.#quickNumber();
      if (quick >= 0) return quick;
    }
    const line = this.#wholeLine(`too big ${what} count string`);
    if (line === undefined) return undefined;
    const text = fromUtf8(line.subarray(1));
    return /^-?\d{1,15}$/.test(text) ? Number(text) : NaN;
  }

  /** A short number whose line lies in the chunk; -1 = look closer. */
  #quickNumber(): number {
    const chunk = this.#chunk;
    const end = Math.min(chunk.length - 1, this.#at + 9);
    let value = 0;
    let i = this.#at + 1;
    for (; i < end; i++) {
      const digit = chunk[i]! - ZERO;
      if (digit < 0 || digit > 9) break;
      value = value * 10 + digit;
    }
    if (i === this.#at + 1 || i + 1 >= chunk.length) return -1;
    if (chunk[i] !== CR || chunk[i + 1] !== LF) return -1;
    this.#at = i + 2;
    return value;
  }

  /** A line without its end; `undefined` = it is not complete, or too long. */
  #wholeLine(fault: string): Uint8Array | undefined {
    const end = this.#chunk.indexOf(LF, this.#at);
    const stop = end < 0 ? this.#chunk.length : end;
    if (this.#line.length + stop - this.#at > LINE_BYTES_MAX) {
      this.#break(fault);
      return undefined;
    }
    const part = this.#chunk.subarray(this.#at, stop);
    const line = this.#line.length === 0 ? part : concatBytes([this.#line, part]);
    if (end < 0) {
      this.#line = line;
      this.#at = this.#chunk.length;
      return undefined;
    }
    this.#line = EMPTY;
    this.#at = end + 1;
    return line.at(-1) === CR ? line.subarray(0, -1) : line;
  }

  #break(fault: string): "more" {
    this.fault = `Protocol error: ${fault}`;
    this.#chunks.length = 0;
    this.#chunk = this.#line = this.#piece = EMPTY;
    this.#taken = [];
    this.#at = 0;
    return "more";
  }
}
