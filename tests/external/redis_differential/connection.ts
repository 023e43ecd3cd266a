// A binary-safe Redis connection for RESP2 and RESP3. Byte strings are Latin-1 text, with one character for each byte.

import { Buffer } from "node:buffer";

/** A reply with its RESP type byte. Aggregates have `items`; everything else has `text`, which is null for a nil reply. */
export interface Reply {
  readonly type: string;
  readonly text?: string | null;
  readonly items?: readonly Reply[];
}

export class Connection implements Disposable {
  readonly #socket: Deno.TcpConn;
  readonly #buffer = Buffer.alloc(1 << 16);
  #received = "";
  #at = 0;

  private constructor(socket: Deno.TcpConn) {
    this.#socket = socket;
  }

  /** @param address "host:port" */
  static async open(address: string): Promise<Connection> {
    const [hostname, port] = address.split(":");
    const socket = await Deno.connect({ hostname: hostname!, port: Number(port) });
    socket.setNoDelay(true);
    return new Connection(socket);
  }

  /** Sends the commands as one pipeline. */
  async send(commands: readonly (readonly string[])[]): Promise<Reply[]> {
    const text = commands.map((words) =>
      `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`
    ).join("");
    const write = async (bytes: Buffer) => {
      for (let at = 0; at < bytes.length;) at += await this.#socket.write(bytes.subarray(at));
    };
    const replies: Reply[] = [];
    const read = async () => {
      while (replies.length < commands.length) replies.push(await this.#reply());
    };
    await Promise.all([write(Buffer.from(text, "latin1")), read()]);
    return replies;
  }

  async call(...words: string[]): Promise<Reply> {
    return (await this.send([words]))[0]!;
  }

  async #reply(): Promise<Reply> {
    let end: number;
    while ((end = this.#received.indexOf("\r\n", this.#at)) < 0) await this.#receive();
    const [type, line] = [this.#received[this.#at]!, this.#received.slice(this.#at + 1, end)];
    this.#at = end + 2;
    if (!"$=*~%>".includes(type)) return { type, text: type === "_" ? null : line };
    const count = Number(line);
    if (count < 0) return { type, text: null };
    if ("$=".includes(type)) {
      while (this.#received.length < this.#at + count + 2) await this.#receive();
      return { type, text: this.#received.slice(this.#at, (this.#at += count + 2) - 2) };
    }
    const items: Reply[] = [];
    while (items.length < (type === "%" ? 2 * count : count)) items.push(await this.#reply());
    return { type, items };
  }

  async #receive(): Promise<void> {
    const count = await this.#socket.read(this.#buffer);
    if (count === null) throw new Error("The server closed the connection");
    this.#received = this.#received.slice(this.#at) + this.#buffer.toString("latin1", 0, count);
    this.#at = 0;
  }

  [Symbol.dispose](): void {
    this.#socket.close();
  }
}
