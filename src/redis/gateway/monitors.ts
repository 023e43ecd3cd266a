// MONITOR: clients that see what others say, when that is answered. A user sees the commands of their own connections, an
// administrator those of all; that is asked again while they look, so that a right that was taken away ends it.

import type { Reply } from "../evaluator/values/reply.ts";
import { isFinal } from "./errors.ts";
import type { FrontReply } from "./reply_writer.ts";

/** A command that monitors have not seen yet. */
export interface Unseen {
  readonly words: readonly Uint8Array[];
  /** A script has called it. */
  readonly isOfScript: boolean;
}

/** A client that says something, or sees it. */
interface Party {
  readonly remote: string;
  readonly database: number;
  readonly account: { readonly identity: () => string } | undefined;
  readonly host: { now(): number };
  readonly isLeaving: boolean;
  isMonitor: boolean;
  unseen: Unseen[];
  readonly send: (reply: FrontReply) => void;
  readonly hangUp: (reason: string) => void;
}

interface Monitor {
  readonly client: Party;
  /** Whether its user may see what others do. @throws {StoreError} */
  readonly mayOversee: () => Promise<boolean>;
  /** Commands of all users. */
  seesAll: boolean;
  /** When that was asked last, monotonic ms. */
  askedAt: number;
  /** Lines that wait for a permission check in progress. */
  held?: { readonly lines: Line[]; bytes: number } | undefined;
}

/** A line of MONITOR's output, and the identity of the user who sent the command. */
interface Line {
  readonly text: string;
  readonly user: string | undefined;
}

const ASK_MS = 1000;
/** A monitor with a larger backlog is disconnected, like one that reads too slowly. */
const HELD_BYTES_MAX = 16 * 1024 * 1024;

const ESCAPED: Readonly<Record<string, string>> = {
  "\\": "\\\\",
  '"': '\\"',
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  "\x07": "\\a",
  "\b": "\\b",
};

/** An argument as people can read it. */
function quoted(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) {
    const letter = String.fromCharCode(byte);
    const isPlain = byte >= 0x20 && byte < 0x7f && letter !== '"' && letter !== "\\";
    text += isPlain ? letter : ESCAPED[letter] ?? `\\x${byte.toString(16).padStart(2, "0")}`;
  }
  return `"${text}"`;
}

/** See the file comment. */
export class Monitors {
  readonly #monitors = new Set<Monitor>();

  get size(): number {
    return this.#monitors.size;
  }

  async add(client: Party, mayOversee: Monitor["mayOversee"]): Promise<void> {
    const seesAll = await mayOversee();
    client.isMonitor = true;
    for (const one of this.#monitors) if (one.client === client) this.#monitors.delete(one);
    this.#monitors.add({ client, mayOversee, seesAll, askedAt: performance.now() });
  }

  /** What a client gets of an answer: monitors see the commands that a script has called. */
  answerOf(reply: Reply, sender: Party): Reply {
    if (reply.kind !== "sending") return reply;
    const [answer, ...calls] = reply.items;
    for (const call of calls) {
      if (!("items" in call)) continue;
      const words = call.items.flatMap((word) => word.kind === "bytes" ? [word.value] : []);
      sender.unseen.push({ words, isOfScript: true });
    }
    return answer!;
  }

  /** Shows what a client has said, now that it is answered, or waits. */
  show(sender: Party): void {
    const { unseen } = sender;
    sender.unseen = [];
    for (const one of unseen) this.#show(sender, one);
  }

  #show(sender: Party, one: Unseen): void {
    let line: Line | undefined;
    for (const monitor of this.#monitors) {
      if (!isWatching(monitor)) {
        this.#monitors.delete(monitor);
        continue;
      }
      line ??= { text: lineOf(sender, one), user: sender.account?.identity() };
      if (monitor.held === undefined && performance.now() - monitor.askedAt > ASK_MS) {
        void this.#ask(monitor);
      }
      if (monitor.held === undefined) deliver(monitor, line);
      else if ((monitor.held.bytes += line.text.length) > HELD_BYTES_MAX) {
        monitor.client.hangUp("too much MONITOR output waits for a permission check");
      } else monitor.held.lines.push(line);
    }
  }

  /** Checks the user's permissions again. Lines are held back until the result is known. */
  async #ask(monitor: Monitor): Promise<void> {
    const { lines } = monitor.held = { lines: [], bytes: 0 };
    try {
      monitor.seesAll = await monitor.mayOversee();
    } catch (error) {
      // While meta does not respond, the last known permissions apply, as they do on servers.
      if (isFinal(error)) {
        monitor.client.isMonitor = false;
        return monitor.client.hangUp("its permissions for MONITOR cannot be confirmed");
      }
    }
    monitor.askedAt = performance.now();
    monitor.held = undefined;
    if (isWatching(monitor)) { for (const line of lines) deliver(monitor, line); }
  }
}

function isWatching({ client }: Monitor): boolean {
  return !client.isLeaving && client.isMonitor;
}

function deliver({ client, seesAll }: Monitor, { text, user }: Line): void {
  if (seesAll || user === client.account?.identity()) client.send({ kind: "simple", text });
}

function lineOf({ host, database, remote }: Party, { words, isOfScript }: Unseen): string {
  const at = (host.now() / 1000).toFixed(6);
  return `${at} [${database} ${isOfScript ? "lua" : remote}] ${words.map(quoted).join(" ")}`;
}
