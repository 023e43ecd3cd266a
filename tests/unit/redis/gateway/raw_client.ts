// A Redis client that shows replies as they are on the wire.

import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { splitLine } from "../../../../src/redis/gateway/inline_words.ts";

/** Where the reply that begins at `at` ends; -1 = it is not complete. Byte strings are taken to be ASCII. */
function endOf(text: string, at: number): number {
  const line = text.indexOf("\r\n", at);
  if (line < 0) return -1;
  const count = Number(text.slice(at + 1, line));
  const next = line + 2;
  const type = text[at]!;
  if ("$=".includes(type)) {
    if (count < 0) return next;
    return next + count + 2 <= text.length ? next + count + 2 : -1;
  }
  let items = "*~>".includes(type) ? count : type === "%" ? 2 * count : 0;
  let end = next;
  for (; items > 0 && end >= 0; items--) end = endOf(text, end);
  return end;
}

/** See the file comment. */
export class RawClient implements Disposable {
  readonly #connection: Deno.Conn;
  readonly #buffer = new Uint8Array(65_536);
  #text = "";

  constructor(connection: Deno.Conn) {
    this.#connection = connection;
  }

  /** @param address "host:port" */
  static async connect(address: string): Promise<RawClient> {
    const [hostname, port] = address.split(":");
    return new RawClient(await Deno.connect({ hostname: hostname!, port: Number(port) }));
  }

  /** Sends a line of words, with quotes as redis-cli takes them. @returns The reply, blanks for the ends of lines. */
  async say(line: string): Promise<string> {
    await this.send(line);
    return await this.hear();
  }

  /** Sends lines in one write. Their replies are heard later. */
  async send(...lines: string[]): Promise<void> {
    const bytes = utf8(
      lines.map((line) => {
        const words = splitLine(utf8(line))!.map(fromUtf8);
        const parts = words.map((word) => `$${utf8(word).length}\r\n${word}\r\n`);
        return `*${words.length}\r\n${parts.join("")}`;
      }).join(""),
    );
    for (let at = 0; at < bytes.length;) at += await this.#connection.write(bytes.subarray(at));
  }

  /** The next reply. @throws {Error} If the connection ends before. */
  async hear(): Promise<string> {
    const buffer = this.#buffer;
    let end: number;
    while ((end = this.#text === "" ? -1 : endOf(this.#text, 0)) < 0) {
      const count = await this.#connection.read(buffer);
      if (count === null) throw new Error("The server closed the connection");
      this.#text += fromUtf8(buffer.subarray(0, count));
    }
    const reply = this.#text.slice(0, end);
    this.#text = this.#text.slice(end);
    return reply.replaceAll("\r\n", " ").replaceAll("\0", "\\0").trimEnd();
  }

  /** Ends the stream of commands, which the server cannot tell from a disconnect. */
  closeWrite(): Promise<void> {
    return this.#connection.closeWrite();
  }

  [Symbol.dispose](): void {
    this.#connection.close();
  }
}
