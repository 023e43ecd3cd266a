// The replica's side of Redis's replication protocol. Everything that arrives is written to disk at once, however slowly it is
// applied, because a source disconnects a replica whose output buffer grows.

import { withTimeout } from "../../../src/base/async.ts";
import { latin } from "../../../src/base/bytes.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { checked, type Endpoint, FILE_ROUTE, Socket } from "./connection.ts";
import { ErrorReply, type Request, RespReader, TransientError } from "./resp.ts";
import { type Spool, SpoolQueue } from "../../process/spool.ts";

/** A place in a source's command stream. */
export interface Position {
  readonly replicationId: string;
  readonly offset: number;
}

/** A command with its name. `null` stands for an argument that is too long to be held in memory. */
export type StreamCommand = readonly (Uint8Array | null)[];

/** The key of a command with a longer argument is copied with DUMP instead. */
const ARGUMENT_BYTES_MAX = 1024 * 1024;
const ACK_MS = 1000;
/** The resolution of the lag. */
const ARRIVAL_MS = 100;

/**
 * An acknowledgement that keeps the link alive and never equals the source's offset, since no command is that short. With the true
 * offset, FAILOVER could choose the migration as the new primary, and WAIT would count it as a replica that can take over.
 */
function keepAlive(start: number): Request {
  return ["REPLCONF", "ACK", start === 1 ? 2 : 1];
}

/** @returns The reply to PSYNC */
async function handshake(
  source: Endpoint,
  socket: Socket,
  after: Position | undefined,
): Promise<string> {
  try {
    await socket.must(["REPLCONF", "capa", "eof", "capa", "psync2"]);
    // Valkey 9 refuses to send hash field TTLs to a replica that does not announce a version. Redis rejects the option.
    await socket.ask([["REPLCONF", "version", "9.0.0"]]);
    const request = ["PSYNC", after?.replicationId ?? "?", after ? after.offset + 1 : -1];
    // Until its first acknowledgement a replica is at offset 0, and so is a source that has never had one.
    await socket.write([request, keepAlive(0)]);
    return String(checked(source, request, await socket.reader.response()));
  } catch (error) {
    socket[Symbol.dispose]();
    if (error instanceof TransientError) throw error;
    throw new Error(
      `${
        messageOf(error)
      }. A live migration needs PSYNC and REPLCONF. If they cannot be permitted, ${FILE_ROUTE}`,
    );
  }
}

export class ReplicationLink implements Disposable {
  readonly replicationId: string;
  /** The source sends a snapshot first, because it cannot continue where it was asked to. */
  readonly isFull: boolean;
  /** The offset up to which commands have arrived. */
  received: number;
  readonly #start: number;
  #applied: number;
  readonly #socket: Socket;
  readonly #queue = new SpoolQueue();
  readonly #commands: RespReader;
  /** When the commands up to an offset began to arrive, for those that have not been applied. */
  readonly #arrivals: { end: number; readonly at: number }[] = [];
  #failure: unknown;
  #wake = () => {};
  #timer: ReturnType<typeof setInterval> | undefined;

  private constructor(name: string, socket: Socket, start: Position, isFull: boolean) {
    this.#socket = socket;
    this.replicationId = start.replicationId;
    this.isFull = isFull;
    this.received = this.#applied = this.#start = start.offset;
    this.#commands = new RespReader(name, async () => {
      for (;;) {
        const bytes = this.#queue.shift();
        if (bytes !== undefined) return bytes;
        await this.waitForMore(ACK_MS);
      }
    });
  }

  /** Asks the source to continue after a position, if one is given. */
  static async open(source: Endpoint, after: Position | undefined): Promise<ReplicationLink> {
    const socket = await Socket.open(source);
    const [word, id, offset] = (await handshake(source, socket, after)).split(" ");
    const isFull = word === "FULLRESYNC";
    const start = isFull
      ? { replicationId: id!, offset: Number(offset) }
      : { replicationId: id ?? after!.replicationId, offset: after!.offset };
    return new ReplicationLink(source.name, socket, start, isFull);
  }

  /** Receives the snapshot into a file. @param onBytes Gets the size so far, and the total size or 0 */
  async download(
    source: Endpoint,
    file: Spool,
    onBytes: (bytes: number, total: number) => void,
  ): Promise<void> {
    const { reader } = this.#socket;
    const line = await reader.line();
    if (line[0] === "-") checked(source, ["PSYNC"], new ErrorReply(line.slice(1)));
    const [, length, mark] = /^\$(?:(\d+)|EOF:(.{40}))$/.exec(line) ?? [];
    const append = (bytes: Uint8Array): void => {
      file.append(bytes);
      onBytes(file.size, Number(length ?? 0));
    };
    if (length !== undefined) return await reader.copy(Number(length), append);
    if (mark === undefined) throw reader.unexpected(line);
    // A diskless snapshot ends with the mark, and nothing follows until it has been acknowledged.
    for (let tail = ""; tail !== mark;) {
      const bytes = await reader.some();
      append(bytes);
      tail = (tail + latin(bytes.subarray(-mark.length))).slice(-mark.length);
    }
    file.truncate(file.size - mark.length);
  }

  /** Starts to receive commands in the background. */
  follow(): void {
    const fail = (error: unknown): void => {
      this.#failure ??= error;
      // If the disk is full, the source must not go on buffering for a replica that no longer reads.
      this.#socket[Symbol.dispose]();
      this.#wake();
    };
    const acknowledge = () => this.#socket.write([keepAlive(this.#start)]).catch(fail);
    acknowledge();
    this.#timer = setInterval(acknowledge, ACK_MS);
    this.#receive().catch(fail);
  }

  /** Lets a source shut down without waiting for `shutdown-timeout`. */
  async acknowledgeAll(): Promise<void> {
    await this.#socket.write([["REPLCONF", "ACK", this.received]]);
  }

  async #receive(): Promise<void> {
    for (;;) {
      const bytes = await this.#socket.reader.some();
      if (this.#failure !== undefined) return;
      this.#queue.push(bytes);
      const [end, at, last] = [
        this.received += bytes.length,
        performance.now(),
        this.#arrivals.at(-1),
      ];
      if (last !== undefined && at - last.at < ARRIVAL_MS) last.end = end;
      else this.#arrivals.push({ end, at });
      this.#wake();
    }
  }

  /** Waits until more has arrived, for a limited time. @throws {Error} If the link has failed */
  async waitForMore(ms: number): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    await withTimeout(new Promise<void>((resolve) => this.#wake = resolve), ms);
  }

  /** The offset after the last command that {@link next} has returned. */
  get offset(): number {
    return this.#start + this.#commands.consumed;
  }

  async next(): Promise<StreamCommand> {
    const command = await this.#commands.response(ARGUMENT_BYTES_MAX, true);
    if (!Array.isArray(command)) throw this.#commands.unexpected(String(command));
    return command as StreamCommand;
  }

  /** Records that the target has all commands that {@link next} has returned. */
  markApplied(): void {
    this.#applied = this.offset;
    const pending = this.#arrivals.findIndex(({ end }) => end > this.#applied);
    this.#arrivals.splice(0, pending < 0 ? Infinity : pending);
  }

  /** The commands that have arrived but are not in the target yet: their size, and the age of the oldest. */
  get lag(): { readonly bytes: number; readonly ms: number } {
    const now = performance.now();
    return {
      bytes: this.received - this.#applied,
      ms: Math.round(now - (this.#arrivals[0]?.at ?? now)),
    };
  }

  [Symbol.dispose](): void {
    this.#failure ??= new Error("The replication link is closed");
    clearInterval(this.#timer);
    this.#socket[Symbol.dispose]();
    this.#queue[Symbol.dispose]();
  }
}
