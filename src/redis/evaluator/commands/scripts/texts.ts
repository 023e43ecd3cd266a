// Texts of scripts and libraries on their way to servers: a server gets each once and keeps it under its SHA-1, which later
// requests name in its place. A request with names begins its keys with an empty one.
// docs/internals/redis-gateway.md, "How a command runs".

import type { CacheShare } from "../../../../base/cache_shares.ts";
import { EMPTY, fromUtf8, utf8 } from "../../../../base/bytes.ts";
import { memoize } from "../../../../base/memoize.ts";
import { RecentMap } from "../../../../base/recent_map.ts";
import { sha1 } from "../../../../base/sha1.ts";
import type { CommandCall } from "../../values/arguments.ts";

/** Shorter ones travel with each command. */
const NAMED_MIN = 200;
/** The number of names that a client remembers for each server. After that it sends the texts again. */
const SENT_MAX = 1000;
/** Commands whose first argument is such a text. */
const SCRIPTED = /^(eval|fcall)(_ro)?(@\d+)?$/;

/** The parts of a request that are about texts. */
interface Request {
  readonly keys: readonly Uint8Array[];
  readonly commands: readonly CommandCall[];
  readonly scripts: readonly ScriptText[];
}

/** `text` is empty if the server was sent it before. */
export interface ScriptText {
  readonly name: string;
  readonly text: Uint8Array;
}

/** By the object: a front gives the same one each time. */
const nameOf = memoize((text: Uint8Array) => {
  const hash = sha1(text);
  return { text: hash, bytes: utf8(hash) };
});

function isNamed({ name, args }: CommandCall): boolean {
  return args.length > 0 && args[0]!.length >= NAMED_MIN && SCRIPTED.test(name);
}

/** What the servers of a table were sent by one client. */
export class SentTexts {
  readonly #sent = new Map<string, Set<string>>();

  /** The form of a request; `undefined`: it has no texts. */
  formOf(commands: readonly CommandCall[]): RequestForm | undefined {
    return commands.some(isNamed) ? new RequestForm(this.#sent) : undefined;
  }
}

/** How one request travels: with names, and with the texts that its server has not been sent. */
export class RequestForm {
  readonly #sent: Map<string, Set<string>>;
  /** Whether the last attempt left out a text. */
  #hasOmitted = false;

  constructor(sent: Map<string, Set<string>>) {
    this.#sent = sent;
  }

  requestFor<Q extends Request>(request: Q, server: string): Q {
    let sent = this.#sent.get(server);
    if (sent === undefined || sent.size >= SENT_MAX) this.#sent.set(server, sent = new Set());
    const scripts = new Map<string, ScriptText>();
    this.#hasOmitted = false;
    const commands = request.commands.map((command) => {
      if (!isNamed(command)) return command;
      const [text, ...args] = command.args;
      const { text: name, bytes } = nameOf(text!);
      if (!scripts.has(name)) {
        const isSent = sent.has(name);
        this.#hasOmitted ||= isSent;
        scripts.set(name, { name, text: isSent ? EMPTY : text! });
        sent.add(name);
      }
      return { name: command.name, args: [bytes, ...args] };
    });
    return { ...request, keys: [EMPTY, ...request.keys], commands, scripts: [...scripts.values()] };
  }

  /** A server has refused the last attempt as one that breaks a rule. @returns Whether another form may do */
  refused(server: string): boolean {
    // It has restarted, or has forgotten a text.
    if (this.#hasOmitted) this.#sent.delete(server);
    return this.#hasOmitted;
  }
}

/** What a server was sent. */
export class KeptTexts {
  readonly #texts: RecentMap<string, Uint8Array>;

  constructor(memory: CacheShare) {
    this.#texts = new RecentMap(memory);
  }

  /** A request with texts in place of names; `undefined`: one is not here. */
  wholeOf<Q extends Request>(request: Q): Q | undefined {
    if (request.scripts.length === 0) return request;
    const texts = new Map<string, Uint8Array>();
    for (const { name, text } of request.scripts) {
      const kept = this.#texts.get(name) ?? this.#keep(name, text);
      if (kept === undefined) return undefined;
      texts.set(name, kept);
    }
    const commands = request.commands.map(({ name, args }) => {
      const text = SCRIPTED.test(name) && args.length > 0
        ? texts.get(fromUtf8(args[0]!))
        : undefined;
      return { name, args: text === undefined ? args : [text, ...args.slice(1)] };
    });
    return { ...request, keys: request.keys.slice(1), commands, scripts: [] };
  }

  #keep(name: string, text: Uint8Array): Uint8Array | undefined {
    // Others would run it under this name.
    if (text.length === 0 || sha1(text) !== name) return undefined;
    const kept = new Uint8Array(text);
    // A script that has run is also held as a string.
    this.#texts.set(name, kept, 2 * kept.length);
    return kept;
  }
}
