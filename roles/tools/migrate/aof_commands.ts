// Reads the commands of an append-only file (AOF).

import { EMPTY } from "../../../src/base/bytes.ts";
import type { ByteFile } from "../../process/spool.ts";

const WINDOW_BYTES = 256 * 1024;
const [LF, CR, HASH, DOLLAR, STAR, ZERO] = [0x0a, 0x0d, 0x23, 0x24, 0x2a, 0x30];
const TRUNCATED = new Error("The file ends within a command");

/** Whether a file has a command or an annotation at a position, or ends there. */
export function hasCommandsAt(file: ByteFile, position: number): boolean {
  return [undefined, STAR, HASH].includes(file.read(position, 1)[0]);
}

export class CommandReader {
  /** The end of the last complete command or annotation. */
  position: number;
  readonly #file: ByteFile;
  readonly #name: string;
  #window: Uint8Array = EMPTY;
  #windowStart: number;
  #at = 0;

  /** @param name For messages. */
  constructor(file: ByteFile, name: string, start = 0) {
    this.#file = file;
    this.#name = name;
    this.position = this.#windowStart = start;
  }

  /** @returns `undefined` if no complete command is left. @throws {Error} If the file is corrupt */
  next(): Uint8Array[] | undefined {
    try {
      let first = this.#byte();
      for (; first === HASH; first = this.#byte()) {
        while (this.#byte() !== LF);
        this.position = this.#windowStart + this.#at;
      }
      this.#expect(first === STAR);
      const command: Uint8Array[] = [];
      for (let left = this.#number(); left > 0; left--) {
        this.#expect(this.#byte() === DOLLAR);
        const length = this.#number();
        this.#need(length);
        command.push(this.#window.subarray(this.#at, this.#at += length));
        this.#expect(this.#byte() === CR && this.#byte() === LF);
      }
      this.#expect(command.length > 0);
      this.position = this.#windowStart + this.#at;
      return command;
    } catch (error) {
      if (error !== TRUNCATED) throw error;
      return undefined;
    }
  }

  #need(count: number): void {
    if (this.#at + count <= this.#window.length) return;
    const start = this.#windowStart + this.#at;
    const left = this.#file.size - start;
    if (count > left) throw TRUNCATED;
    this.#window = this.#file.read(start, Math.min(left, Math.max(count, WINDOW_BYTES)));
    [this.#windowStart, this.#at] = [start, 0];
    this.#expect(this.#window.length >= count);
  }

  #byte(): number {
    this.#need(1);
    return this.#window[this.#at++]!;
  }

  #number(): number {
    let value = 0;
    for (let byte = this.#byte(); byte !== CR; byte = this.#byte()) {
      this.#expect(byte >= ZERO && byte < ZERO + 10);
      value = 10 * value + byte - ZERO;
    }
    this.#expect(this.#byte() === LF);
    return value;
  }

  #expect(isValid: boolean): void {
    if (isValid) return;
    throw new Error(
      `Cannot read ${this.#name}: the command at byte ${this.position} is corrupt. Check it with redis-check-aof`,
    );
  }
}
