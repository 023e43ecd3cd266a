// Speaks MongoDB's protocol: commands as documents, one after the other over a connection, as MongoDB runs them. More at a
// time need more connections. https://www.mongodb.com/docs/manual/reference/mongodb-wire-protocol/

import type net from "node:net";
import { concatBytes } from "../../../../src/base/bytes.ts";
import { getU32LE, putU32LE } from "../../../../src/base/integers.ts";
import { type Document, encodeDocument, readDocument } from "./bson.ts";
import { connectSocket } from "./processes.ts";

const OP_MSG = 2013;
/** Length, number of the request, number of the answered one, kind of message. */
const HEADER_BYTES = 16;
/** Behind the header: flags, and the kind of the section, whose document follows. */
const DOCUMENT_AT = HEADER_BYTES + 5;

/** What MongoDB refused, or did without the safety asked for. */
export class MongoError extends Error {
  override readonly name = "MongoError";
  readonly code: number;
  /** As "TransientTransactionError": begin the transaction anew. */
  readonly labels: readonly string[];

  constructor(text: string, code: number, labels: readonly string[]) {
    super(text);
    this.code = code;
    this.labels = labels;
  }
}

interface Waiting {
  readonly resolve: (answer: Document) => void;
  readonly reject: (error: Error) => void;
}

/** One connection to one member. */
export class MongoClient {
  readonly #socket: net.Socket;
  readonly #waiting: Waiting[] = [];
  #chunks: Uint8Array[] = [];
  #bytes = 0;
  #failure: Error | undefined;

  private constructor(socket: net.Socket) {
    this.#socket = socket;
    socket.on("data", (chunk: Uint8Array) => this.#onData(chunk));
    socket.on("close", () => this.#fail(new Error("MongoDB closed the connection")));
    socket.on("error", (error: Error) => this.#fail(error));
  }

  /** @param address "host:port" of a member. @throws {Error} If no server listens there */
  static async connect(address: string): Promise<MongoClient> {
    return new MongoClient(await connectSocket(address));
  }

  /**
   * Runs a command: its name is the first field, `$db` the database.
   *
   * @throws {MongoError} If MongoDB did not do all of it as asked
   */
  command(command: Document): Promise<Document> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    const message = encodeDocument(command, DOCUMENT_AT);
    putU32LE(message, 0, message.length);
    putU32LE(message, HEADER_BYTES - 4, OP_MSG);
    this.#socket.write(message);
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  close(): void {
    this.#socket.destroy();
  }

  #onData(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#bytes += chunk.length;
    while (this.#bytes >= HEADER_BYTES) {
      // A large answer comes in many chunks, which are joined once.
      const whole = this.#chunks[0]!.length >= 4 ? this.#chunks[0]! : concatBytes(this.#chunks);
      const length = getU32LE(whole, 0);
      if (this.#bytes < length) return;
      const bytes = this.#chunks.length === 1 ? whole : concatBytes(this.#chunks);
      this.#chunks = bytes.length === length ? [] : [bytes.subarray(length)];
      this.#bytes -= length;
      this.#answer(bytes);
    }
  }

  #answer(bytes: Uint8Array): void {
    const { resolve, reject } = this.#waiting.shift()!;
    try {
      const answer = readDocument(bytes, DOCUMENT_AT);
      const problem = problemOf(answer);
      if (problem === undefined) resolve(answer);
      else reject(problem);
    } catch (cause) {
      reject(cause as Error);
    }
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    for (const { reject } of this.#waiting.splice(0)) reject(this.#failure);
  }
}

/** Runs a command of the database "admin" on a connection of its own. */
export async function adminCommand(address: string, command: Document): Promise<Document> {
  const client = await MongoClient.connect(address);
  return await client.command({ ...command, $db: "admin" }).finally(() => client.close());
}

/** A command may fail, single writes of it, or their way to the other members. */
function problemOf(answer: Document): MongoError | undefined {
  const [writeError] = (answer.writeErrors ?? []) as readonly Document[];
  const problem = answer.ok !== 1
    ? answer
    : writeError ?? answer.writeConcernError as Document | undefined;
  if (problem === undefined) return undefined;
  const labels = (answer.errorLabels ?? []) as readonly string[];
  return new MongoError(`MongoDB: ${problem.errmsg}`, Number(problem.code), labels);
}
