// A Redis client that keeps only the outcome of each reply, so that thousands of them can receive large replies cheaply.

import { Buffer } from "node:buffer";
import type net from "node:net";
import { connectSocket } from "../../../roles/tools/bench/peers/processes.ts";

/** A command in RESP. */
export function command(...words: readonly (string | number | Uint8Array)[]): Uint8Array {
  const parts: Uint8Array[] = [Buffer.from(`*${words.length}\r\n`)];
  for (const word of words) {
    const bytes = word instanceof Uint8Array ? word : Buffer.from(String(word));
    parts.push(Buffer.from(`$${bytes.length}\r\n`), bytes, Buffer.from("\r\n"));
  }
  return Buffer.concat(parts);
}

/** One connection. An outcome is "ok", "closed", or the start of an error reply. */
export class OutcomeClient {
  readonly socket: net.Socket;
  readonly #outcomes: string[] = [];
  #onOutcome = (): void => {};
  #line = "";
  /** The rest of the current bulk string, in bytes. */
  #skip = 0;
  /** The values that the current reply still lacks. */
  #missing = 1;
  #outcome = "ok";

  private constructor(socket: net.Socket) {
    this.socket = socket;
    socket.on("data", (chunk: Buffer) => this.#parse(chunk));
    // A close event follows every error.
    socket.on("error", () => {}).on("close", () => this.#onOutcome());
  }

  static async connect(address: string): Promise<OutcomeClient> {
    return new OutcomeClient(await connectSocket(address));
  }

  /** Sends a pipeline, and returns the outcomes of its commands. */
  send(...commands: readonly Uint8Array[]): Promise<string[]> {
    for (const bytes of commands) this.socket.write(bytes);
    return this.receive(commands.length);
  }

  /** The outcomes of the next replies or messages. */
  async receive(count: number): Promise<string[]> {
    while (this.#outcomes.length < count) {
      if (this.socket.destroyed) return [...this.#outcomes.splice(0), "closed"];
      await new Promise<void>((resolve) => this.#onOutcome = resolve);
    }
    return this.#outcomes.splice(0, count);
  }

  #parse(chunk: Buffer): void {
    for (let at = 0; at < chunk.length;) {
      if (this.#skip > 0) {
        const skipped = Math.min(this.#skip, chunk.length - at);
        at += skipped;
        if ((this.#skip -= skipped) === 0) this.#endValue();
        continue;
      }
      const end = chunk.indexOf(0x0a, at);
      this.#line += chunk.toString("latin1", at, end < 0 ? chunk.length : end);
      if (end < 0) return;
      at = end + 1;
      const [type, rest] = [this.#line[0], this.#line.slice(1, -1)];
      this.#line = "";
      if (type === "-") this.#outcome = rest.slice(0, 50);
      if (type === "*") this.#missing += Math.max(0, Number(rest));
      if (type === "$" && rest !== "-1") this.#skip = Number(rest) + 2;
      else this.#endValue();
    }
  }

  #endValue(): void {
    if (--this.#missing > 0) return;
    this.#outcomes.push(this.#outcome);
    [this.#missing, this.#outcome] = [1, "ok"];
    this.#onOutcome();
  }
}
