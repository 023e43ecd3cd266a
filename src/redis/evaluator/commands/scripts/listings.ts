// Commands in scripts that only the gateway can answer, such as KEYS, DBSIZE and SELECT. The first such call aborts the script, with
// nothing changed, and the error names the call. The gateway answers it and runs the script again with the reply as a last, hidden
// argument (src/redis/gateway/script_listings.ts).

import { concatBytes, equalBytes, fromHex, latin, toHex, utf8 } from "../../../../base/bytes.ts";
import type { Args } from "../../values/arguments.ts";
import {
  array,
  decodeReply,
  encodeReply,
  Refusal,
  type Reply,
  textReply,
} from "../../values/reply.ts";

const CODE = "NOLISTING";
const MARK = utf8("\u00ff\u0000listings");

/** A call and the gateway's reply. */
export interface Listing {
  /** The command's name and arguments. After a SELECT, they follow "select" and the number of the database. */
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

/** Scripts of a transaction need replies from the gateway, so none of its commands was executed. */
export class ListingsNeeded extends Refusal {
  /** @param wanted The call that each command of the transaction asks for, if any. */
  constructor(readonly wanted: readonly (Args | undefined)[]) {
    super(`${CODE} a script needs a reply from the gateway; nothing was done`);
  }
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

  /** The gateway's reply to a call. @param asker The command that needs it @throws {Refusal} If the gateway has yet to provide it */
  replyTo(words: Args, asker: string): Reply {
    const id = idOf(words);
    const reply = this.#replies.get(id);
    if (reply !== undefined) return reply;
    throw new Refusal(
      `${CODE} a script cannot call ${asker.toUpperCase()} inside this MULTI [${id}]`,
    );
  }
}
