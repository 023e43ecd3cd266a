// A client of a front for Redis clients, without a socket: words in, the answer as lines of text, and messages.

import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { OutBuffer } from "../../../src/base/out_buffer.ts";
import { Client, type ClientList } from "../../../src/redis/gateway/client.ts";
import { Conversation } from "../../../src/redis/gateway/conversation.ts";
import type { Host } from "../../../src/redis/gateway/host.ts";
import type { Outcome } from "./jobs_judge.ts";
import type { Value } from "./single_server.ts";
import type { Cluster } from "../../../src/client/cluster.ts";
import { openMetrics } from "../../../src/observe/metrics.ts";
import { Front } from "../../../roles/redis/front.ts";

const TIMEOUT_MS = 4000;

/** A front with one database for each table. */
export function frontOf(cluster: Cluster, ...tables: string[]): Host {
  const settings = {
    tables,
    timeoutMs: TIMEOUT_MS,
    multi: "strict",
    defaultUser: "default",
    isRequired: false,
    isTestMode: false,
    rowsMax: 10_000,
    spoolDir: "",
    spoolBytesMax: 0,
  } as const;
  const front = new Front(settings, openMetrics().live.redis, () => ({ cluster }));
  return front.host(() => "127.0.0.1:1", false);
}

let clients = 0;
const ALONE: ClientList = {
  nextId: () => ++clients,
  all: () => [],
  size: 0,
  sizeMax: Infinity,
};

/** What became of a command. */
export interface Answer {
  readonly outcome: Outcome;
  /** Texts of the answer, without their lengths; [] = nothing. */
  readonly words: readonly string[];
}

/** See the file comment. */
export class FrontClient {
  /** The front has ended the connection. */
  isGone = false;
  readonly #client: Client;
  readonly #out = new OutBuffer();
  readonly #conversation: Conversation;

  /** @param onMessage Takes the text of each message. */
  constructor(host: Host, onMessage: (text: string) => void = () => {}) {
    this.#client = new Client(host, ALONE, "127.0.0.1:1");
    this.#conversation = new Conversation(this.#client, this.#out);
    this.#client.send = (reply) => {
      const items = "items" in reply ? reply.items : [];
      const [kind, , text] = items.map((one) => one.kind === "bytes" ? fromUtf8(one.value) : "");
      if (kind === "message") onMessage(text!);
    };
    this.#client.hangUp = () => this.leave();
  }

  /** Ends the connection. */
  leave(): void {
    this.isGone = this.#client.isLeaving = true;
    this.#client.unblock?.("timeout");
  }

  /** The lines of the replies. */
  async #perform(commands: readonly (readonly string[])[]): Promise<string[]> {
    const said = commands.map((words) => ({ args: words.map(utf8), problem: "" }));
    const startedAt = performance.now();
    await this.#conversation.perform(said);
    this.#conversation.took(said, startedAt, performance.now());
    return fromUtf8(this.#out.take()).split("\r\n");
  }

  /** Sends commands together. Their values must not contain line breaks. */
  async pipeline(commands: readonly (readonly string[])[]): Promise<(Value | Error)[]> {
    const lines = await this.#perform(commands);
    let at = 0;
    const next = () => {
      const [type, text] = [lines[at][0], lines[at++].slice(1)];
      if (type === "-") return new Error(text);
      if (type === "+" || type === ":") return type === "+" ? text : Number(text);
      if (text === "-1") return null;
      return type === "$" ? lines[at++] : Array.from({ length: Number(text) }, next);
    };
    const replies = [];
    while (at < lines.length - 1) replies.push(next());
    return replies;
  }

  async say(...words: readonly string[]): Promise<Answer> {
    const lines = await this.#perform([words]);
    const [first = ""] = lines;
    if (first.startsWith("-")) {
      return { outcome: first.startsWith("-UNKNOWN") ? "unknown" : "not done", words: [first] };
    }
    return { outcome: "ok", words: lines.filter((line) => line !== "" && !/^[$*]/.test(line)) };
  }
}
