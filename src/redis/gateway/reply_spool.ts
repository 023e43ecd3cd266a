// Keeps the replies that a client does not read in a temporary file. Blocking clients send a whole pipeline before they read,
// so a gateway that waited for them would deadlock. Invariant: bytes reach the socket once and in order, because the file
// always holds older bytes than the queue in memory. docs/operate/overload.md, "Long pipelines".

import { EMPTY } from "../../base/bytes.ts";
import type { Wire, WireEvents } from "../../rpc/tcp_transport.ts";

/** Output above this size goes to the socket in copied slices, so that the rest of it can still be spooled. */
const SMALL_BYTES = 32 * 1024;
const SLICE_BYTES = 128 * 1024;
/** The replies of commands that were running when the limit was reached may exceed it by this much. */
const OVERSHOOT_BYTES = 256 * 1024 * 1024;

/** The disk space that the connections of one gateway share. */
export class SpoolSpace {
  usedBytes = 0;

  /** @param directory "" selects the system's temporary directory. */
  constructor(readonly directory: string, readonly limitBytes: number) {}

  /** Creates and removes a file, unless spooling is off. @throws {Error} If that fails */
  async probe(): Promise<void> {
    if (this.limitBytes > 0) (await SpoolFile.create(this.directory)).close();
  }

  get isFull(): boolean {
    return this.usedBytes >= this.limitBytes;
  }

  get acceptsWrites(): boolean {
    return this.limitBytes > 0 && this.usedBytes < this.limitBytes + OVERSHOOT_BYTES;
  }
}

/** A file without a name, which therefore disappears with the process. */
class SpoolFile {
  writtenBytes = 0;
  readBytes = 0;

  private constructor(readonly writer: Deno.FsFile, readonly reader: Deno.FsFile) {}

  static async create(directory: string): Promise<SpoolFile> {
    const where = directory === "" ? {} : { dir: directory };
    const path = await Deno.makeTempFile({ prefix: "pegasus-replies-", ...where });
    let writer: Deno.FsFile | undefined;
    try {
      writer = await Deno.open(path, { write: true });
      return new SpoolFile(writer, await Deno.open(path));
    } catch (error) {
      writer?.close();
      throw error;
    } finally {
      await Deno.remove(path);
    }
  }

  async append(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) at += await this.writer.write(bytes.subarray(at));
  }

  close(): void {
    this.writer.close();
    this.reader.close();
  }
}

interface Output {
  rest: Uint8Array;
  readonly isSmall: boolean;
  readonly done: () => void;
}

/** What a {@link SpoolingWire} reports to its connection. */
export interface SpoolOwner {
  /** The socket has taken some output. */
  onProgress(): void;
  /** The file failed. If `isLost`, replies are missing and the connection must close. Otherwise they stay in memory. */
  onSpoolError(error: unknown, isLost: boolean): void;
}

/** A wire whose unsent output can be moved to disk. A write counts as done once it is there. */
export class SpoolingWire implements Wire {
  readonly remote: string;
  readonly closed: Promise<void>;
  /** The bytes that the socket has taken. */
  sentBytes = 0;
  readonly #wire: Wire;
  readonly #space: SpoolSpace;
  readonly #owner: SpoolOwner;
  readonly #queue: Output[] = [];
  #file: SpoolFile | undefined;
  #slice: Uint8Array = EMPTY;
  #isSending = false;
  #isAppending = false;
  /** New output is spooled at once, until the client reads again. */
  #isSpooling = false;
  #hasFailed = false;
  #isDiverted = false;
  #isClosed = false;

  constructor(wire: Wire, space: SpoolSpace, owner: SpoolOwner) {
    this.remote = wire.remote;
    this.closed = wire.closed;
    this.#wire = wire;
    this.#space = space;
    this.#owner = owner;
  }

  get backlog(): Wire["backlog"] {
    return this.#wire.backlog;
  }

  /** The unsent bytes on disk. */
  get spooledBytes(): number {
    return this.#file === undefined ? 0 : this.#file.writtenBytes - this.#file.readBytes;
  }

  /** Whether the socket has taken all output. */
  get isDrained(): boolean {
    return !this.#isSending && this.#queue.length === 0 && this.spooledBytes === 0;
  }

  /** Whether the limit is reached, or the file cannot be written. */
  get isFull(): boolean {
    return this.#hasFailed || this.#space.isFull;
  }

  /** Whether {@link spool} has any effect. */
  get canSpool(): boolean {
    return !this.#hasFailed && this.#space.acceptsWrites;
  }

  open(events: WireEvents): void {
    this.#wire.open(events);
  }

  /** Sends all further input to another receiver, and reads it without pausing. */
  divert(events: WireEvents): void {
    this.#isDiverted = true;
    this.#wire.open(events);
    this.#wire.resume();
  }

  pause(): void {
    if (!this.#isDiverted) this.#wire.pause();
  }

  resume(): void {
    this.#wire.resume();
  }

  write(bytes: Uint8Array, done: () => void): void {
    if (this.#isClosed) return;
    this.#queue.push({ rest: bytes, isSmall: bytes.length <= SMALL_BYTES, done });
    if (this.#isSpooling) this.spool();
    else this.#send();
  }

  /** Moves the unsent output to disk, and also further output until the socket takes some. */
  spool(): void {
    this.#isSpooling = this.#isSending;
    if (this.#isSpooling && !this.#isAppending && this.#queue.length > 0) void this.#append();
  }

  async #append(): Promise<void> {
    this.#isAppending = true;
    try {
      while (this.#queue.length > 0 && this.canSpool) {
        const file = this.#file ??= await SpoolFile.create(this.#space.directory);
        if (this.#isClosed) break;
        const { rest, done } = this.#queue[0]!;
        await file.append(rest);
        if (this.#isClosed) break;
        file.writtenBytes += rest.length;
        this.#space.usedBytes += rest.length;
        this.#queue.shift();
        done();
        this.#send();
      }
    } catch (error) {
      this.#hasFailed = true;
      if (!this.#isClosed) this.#owner.onSpoolError(error, false);
    }
    this.#isAppending = false;
    if (this.#isClosed) this.#closeFile();
    else {
      this.#send();
      if (this.isDrained) this.#owner.onProgress();
    }
  }

  #send(): void {
    if (this.#isSending || this.#isClosed) return;
    if (this.spooledBytes > 0) return void this.#sendSpooled(this.#file!);
    if (this.#isAppending) return;
    this.#closeFile();
    const output = this.#queue[0];
    if (output === undefined) {
      this.#slice = EMPTY;
      this.#hasFailed = false;
      return;
    }
    const { rest, done } = output;
    if (output.isSmall) {
      this.#queue.shift();
      return this.#transmit(rest, done);
    }
    if (rest.length === 0) {
      this.#queue.shift();
      done();
      return this.#send();
    }
    const slice = this.#sliceOf(rest.length);
    slice.set(rest.subarray(0, slice.length));
    output.rest = rest.subarray(slice.length);
    this.#transmit(slice);
  }

  #sliceOf(bytes: number): Uint8Array {
    const length = Math.min(bytes, SLICE_BYTES);
    if (this.#slice.length < length) this.#slice = new Uint8Array(length);
    return this.#slice.subarray(0, length);
  }

  async #sendSpooled(file: SpoolFile): Promise<void> {
    this.#isSending = true;
    try {
      const slice = this.#sliceOf(this.spooledBytes);
      const count = await file.reader.read(slice);
      if (count === null) throw new Error("The file is shorter than what was written to it");
      file.readBytes += count;
      if (!this.#isClosed) this.#transmit(slice.subarray(0, count));
    } catch (error) {
      if (!this.#isClosed) this.#owner.onSpoolError(error, true);
    }
  }

  #transmit(bytes: Uint8Array, done?: () => void): void {
    this.#isSending = true;
    this.#wire.write(bytes, () => {
      this.sentBytes += bytes.length;
      this.#isSending = this.#isSpooling = false;
      done?.();
      this.#send();
      this.#owner.onProgress();
    });
  }

  #closeFile(): void {
    if (this.#file === undefined) return;
    this.#space.usedBytes -= this.#file.writtenBytes;
    this.#file.close();
    this.#file = undefined;
  }

  /** Closes the connection. Output that the socket has not been given is lost, so wait for {@link isDrained}. */
  end(): void {
    this.release();
    this.#wire.end();
  }

  destroy(): void {
    this.release();
    this.#wire.destroy();
  }

  /** Discards the unsent output, and frees its disk space. */
  release(): void {
    this.#isClosed = true;
    this.#queue.length = 0;
    if (!this.#isAppending) this.#closeFile();
  }
}
