// A client of a front without a socket: what it says, and what it hears.

import { assertEquals } from "@std/assert";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { OutBuffer } from "../../../../src/base/out_buffer.ts";
import { Client, type ClientList } from "../../../../src/redis/gateway/client.ts";
import { Conversation } from "../../../../src/redis/gateway/conversation.ts";
import { MapHost } from "./map_keyspace.ts";

/** See the file comment. */
export class Talk {
  readonly client: Client;
  /** What is said together takes so long. */
  tookMs = 1;
  readonly #out = new OutBuffer();
  readonly #conversation: Conversation;

  constructor(readonly host: MapHost = new MapHost(), peers: readonly Client[] = []) {
    const nextId = () => 7 + peers.length;
    const others: ClientList = { nextId, all: () => [this.client, ...peers], size: 1, sizeMax: 9 };
    this.client = new Client(host, others, "127.0.0.1:1234");
    this.#conversation = new Conversation(this.client, this.#out);
  }

  /** Says lines of words together. @returns The answers, with blanks for the ends of lines. */
  async say(...lines: readonly string[]): Promise<string> {
    const all = lines.map((line) => ({ args: line.split(" ").map(utf8), problem: "" }));
    await this.#conversation.perform(all);
    this.#conversation.took(all, 0, this.tookMs);
    return this.#said();
  }

  #said(): string {
    return fromUtf8(this.#out.take()).replaceAll("\r\n", " ").trimEnd();
  }

  /** Waits until this has come unasked. */
  async heard(expected: string): Promise<void> {
    const parts: string[] = [];
    for (const until = Date.now() + 60_000; parts.join(" ").length < expected.length;) {
      if (Date.now() > until) break;
      await new Promise((resolve) => setTimeout(resolve, 5));
      const more = this.#said();
      if (more !== "") parts.push(more);
    }
    assertEquals(parts.join(" "), expected);
  }
}
