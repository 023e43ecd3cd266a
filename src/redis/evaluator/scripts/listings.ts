// KEYS and SCAN in scripts. A script runs in one partition and cannot list a table, so its first such call aborts it, with nothing
// changed, and the error names the call. The gateway lists the keys and runs the script again with the result as a last, hidden
// argument (src/redis/gateway/solo_commands.ts).

import { concatBytes, equalBytes, fromHex, latin, toHex, utf8 } from "../../../base/bytes.ts";
import { type Args, Refusal } from "../command.ts";
import { globOf } from "../glob.ts";
import { array, bytes, decodeReply, encodeReply, type Reply, textReply } from "../reply.ts";

const CODE = "NOLISTING";
const MARK = utf8("\u00ff\u0000listings");

/** A call of KEYS or SCAN, with the command's name first, and its reply. */
export interface Listing {
  readonly words: Args;
  readonly reply: Reply;
}

function idOf(words: Args): string {
  return words.map(toHex).join(",");
}

/** The call that a script's reply asks for; `undefined` if it is any other reply. */
export function wantedListing(reply: Reply): Args | undefined {
  if (reply.kind !== "error" || !reply.text.startsWith(`${CODE} `)) return undefined;
  const words = /\[([\da-f,]+)\]$/.exec(reply.text)?.[1]?.split(",").map(fromHex);
  return words?.every((word) => word !== undefined) === true ? words as Args : undefined;
}

/** The hidden argument that gives a script its listings. */
export function listingsArg(listings: readonly Listing[]): Uint8Array {
  const items = listings.flatMap(({ words, reply }) => [textReply(idOf(words)), reply]);
  return concatBytes([MARK, encodeReply(array(items))]);
}

/** The keys in a reply to KEYS or SCAN. */
export function keysListed(reply: Reply): Args {
  if (reply.kind !== "array") return [];
  const [, page] = reply.items;
  const items = page?.kind === "array" ? page.items : reply.items;
  return items.flatMap((item) => item.kind === "bytes" ? [item.value] : []);
}

/** The listings of one run of a script. */
export class Listings {
  /** The script's arguments without the hidden one. */
  readonly args: Args;
  readonly #replies = new Map<string, Reply>();
  readonly #written = new Map<string, Uint8Array>();

  constructor(args: Args) {
    const last = args.at(-1);
    const isGiven = last?.[0] === MARK[0] && equalBytes(last!.subarray(0, MARK.length), MARK);
    const given = isGiven ? decodeReply(last!.subarray(MARK.length)) : undefined;
    const items = given?.kind === "array" ? given.items : [];
    this.args = items.length > 0 ? args.slice(0, -1) : args;
    for (let i = 0; i + 1 < items.length; i += 2) {
      const id = items[i]!;
      if (id.kind === "bytes") this.#replies.set(latin(id.value), items[i + 1]!);
    }
  }

  get isEmpty(): boolean {
    return this.#replies.size === 0;
  }

  /** Notes keys that the script may have created or deleted since they were listed. */
  wrote(keys: Args): void {
    for (const key of keys) this.#written.set(latin(key), key);
  }

  /** The reply to a call, with the script's own changes applied. @throws {Refusal} If the gateway has yet to provide it */
  replyTo(name: string, args: Args, exists: (key: Uint8Array) => boolean): Reply {
    const id = idOf([utf8(name), ...args]);
    const reply = this.#replies.get(id);
    if (reply === undefined) {
      throw new Refusal(`${CODE} a script cannot call ${name.toUpperCase()} inside MULTI [${id}]`);
    }
    if (reply.kind !== "array") return reply;
    const isWritten = (key: Uint8Array) => this.#written.has(latin(key));
    const listed = keysListed(reply);
    if (name === "scan") {
      const left = listed.filter((key) => !isWritten(key) || exists(key));
      return array([reply.items[0]!, array(left.map(bytes))]);
    }
    const matches = globOf(args[0]!);
    const own = [...this.#written.values()].filter((key) => matches(key) && exists(key));
    return array([...listed.filter((key) => !isWritten(key)), ...own].map(bytes));
  }
}
