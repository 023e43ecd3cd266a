// Runs scripts that call commands which only the gateway can answer, such as KEYS and SELECT. Such a call aborts the script and its
// transaction without a change, and both run again with the reply (src/redis/evaluator/commands/scripts/listings.ts).

import { EMPTY, latin, toHex, utf8 } from "../../base/bytes.ts";
import { memoize } from "../../base/memoize.ts";
import { type Args, fitsArity, wordOf } from "../evaluator/values/arguments.ts";
import type { Command } from "../evaluator/commands/command.ts";
import {
  array,
  OK,
  Refusal,
  refusal,
  type Reply,
  replyBytesOf,
  textReply,
} from "../evaluator/values/reply.ts";
import { BASE_LIMITS } from "../evaluator/values/limits.ts";
import { keysNamedBy } from "../evaluator/commands/command_table.ts";
import {
  keysListed,
  type Listing,
  listingsArg,
  wantedListing,
} from "../evaluator/commands/scripts/listings.ts";
import { KEYSPACE_CALLS, OWN_DATABASE } from "../evaluator/commands/scripts/script_keyspace.ts";
import type { Client, DataCommand } from "./client.ts";
import { databaseOf, NO_DATABASE } from "./commands/connection.ts";
import { allDatabases, probeWrite } from "./commands/keyspace.ts";
import type { Keyspace } from "./host.ts";
import { ListingMemory } from "./listing_memory.ts";
import { databasesOf } from "./notifier.ts";
import { sendPublished } from "./messages.ts";
import { areColocated, placementOf } from "./execution/plan.ts";
import { transactionFailure } from "./execution/transaction.ts";

/** A script is run once more for each different call that the gateway answers. */
const LISTINGS_MAX = 100;
/** SCAN in a script examines at least this many keys, whatever COUNT says, so that a loop needs few runs. */
const SCAN_COUNT_MIN = 1000;

const NAMES = [...KEYSPACE_CALLS.keys(), "copy"];
const QUOTED_NAME = new RegExp(`["'[](${NAMES.join("|")})["'\\]]`, "i");
/** Tells most arguments from those names without decoding them. */
const signatureOf = (word: Uint8Array): number => 256 * word.length + ((word[0] ?? 0) | 0x20);
const SIGNATURES: ReadonlySet<number> = new Set(NAMES.map(utf8).map(signatureOf));

const listsKeys = memoize((text: Uint8Array) => QUOTED_NAME.test(latin(text)));

/** Whether the name of a command that the gateway answers occurs as a string in a script, or among its arguments. */
export function mayList(args: Args): boolean {
  return listsKeys(args[0]!) ||
    args.some((arg) =>
      SIGNATURES.has(signatureOf(arg)) && NAMES.includes(latin(arg).toLowerCase())
    );
}

/** The commands of one atomic execution, with the replies that their scripts have asked for so far. */
export class ListingRounds {
  /** The commands to run in the next round. */
  readonly commands: DataCommand[];
  /** The keys that KEYS and SCAN have returned for the scripts' own databases. */
  listedKeys: Args = [];
  readonly #client: Client;
  readonly #original: readonly DataCommand[];
  readonly #listings: Listing[][] = [];
  /** Replies by database and call, because the scripts of one MULTI often make the same calls. */
  readonly #replies = new Map<string, Reply>();
  readonly #databases = new Map<number, Keyspace>();
  readonly #memory = new ListingMemory("script");
  #rounds = 0;
  #bytes = 0;

  constructor(client: Client, commands: readonly DataCommand[]) {
    this.#client = client;
    this.#original = commands;
    this.commands = [...commands];
  }

  /** Prepares the next round. @param wanted The call that each command has asked for, if any @throws {Refusal | StoreError} */
  async provide(wanted: readonly (Args | undefined)[]): Promise<void> {
    if (++this.#rounds > LISTINGS_MAX) {
      throw new Refusal(
        `ERR a script may make at most ${LISTINGS_MAX} different calls of commands such as KEYS and SCAN; nothing was written`,
      );
    }
    for (const [i, words] of wanted.entries()) {
      if (words === undefined) continue;
      const script = this.#original[i]!;
      const reply = await this.#replyTo(words, databasesOf(this.#client).indexOf(script.keyspace));
      if ((this.#bytes += replyBytesOf(reply)) > BASE_LIMITS.replyBytes) {
        throw new Refusal(
          `ERR commands such as KEYS may return at most ${BASE_LIMITS.replyBytes} bytes to scripts; nothing was written`,
        );
      }
      const listings = this.#listings[i] ??= [];
      listings.push({ words, reply });
      const args = [...script.args, listingsArg(listings)];
      this.commands[i] = { ...script, args, databases: this.#databases };
    }
  }

  [Symbol.dispose](): void {
    this.#memory[Symbol.dispose]();
  }

  async #replyTo(words: Args, own: number): Promise<Reply> {
    const id = `${own} ${words.map(toHex)}`;
    const known = this.#replies.get(id);
    if (known !== undefined) return known;
    const lists = /^(KEYS|SCAN)$/.test(wordOf(words[wordOf(words[0]) === "SELECT" ? 2 : 0]));
    if (lists) await this.#memory.takeSlot();
    const reply = await this.#ask(words, own);
    this.#memory.charge(keysListed(reply).length, replyBytesOf(reply));
    if (!this.#memory.isLarge) this.#memory.releaseSlot();
    this.#replies.set(id, reply);
    if (/^(KEYS|SCAN)$/.test(wordOf(words[0]))) {
      this.listedKeys = this.listedKeys.concat(keysListed(reply));
    }
    return reply;
  }

  /** @param own The database in which the script started */
  async #ask(words: Args, own: number): Promise<Reply> {
    const client = this.#client;
    const selected = client.database;
    const selects = wordOf(words[0]) === "SELECT";
    const number = selects ? databaseOf(words[1]) ?? -1 : own;
    if (!client.select(number)) return NO_DATABASE;
    try {
      const call = selects ? words.slice(2) : words;
      if (call.length > 0) return await answerHere(client, call);
      if (number === own) return OWN_DATABASE;
      this.#databases.set(number, client.keyspace);
      return OK;
    } finally {
      client.select(selected);
    }
  }
}

/** Runs one script outside MULTI, and answers its calls. @throws {Refusal | StoreError} */
export async function runListing(client: Client, command: Command, args: Args): Promise<Reply> {
  const { keyspace, account } = client;
  using rounds = new ListingRounds(client, [{ keyspace, command, args }]);
  for (;;) {
    const { args: given, databases } = rounds.commands[0]!;
    const call = { name: command.name, args: given };
    const touched = keysNamedBy(command, args).concat(rounds.listedKeys);
    const replies = !databases?.size && areColocated(touched, placementOf(keyspace))
      ? await keyspace.run(touched[0] ?? EMPTY, [call], [], client.whileConnected)
      : await keyspace.transactAcross([{ ...call, keyspace, databases }], [], client.whileConnected)
        .catch((error) => [transactionFailure(error, command.access === "write")]);
    const words = wantedListing(replies![0]!);
    if (words === undefined) return (await sendPublished(replies!, account!.database(0)!))[0]!;
    await rounds.provide([words]);
  }
}

/** The reply to a call in the selected database. It changes no key. */
async function answerHere(client: Client, [word, ...args]: Args): Promise<Reply> {
  const name = latin(word!).toLowerCase();
  if (name === "flushdb") return await probeWrite(client.keyspace).then(() => OK);
  if (name === "flushall") {
    const numbers = (await allDatabases(client)).map((one) => databasesOf(client).indexOf(one));
    return array(numbers.map((number) => textReply(String(number))));
  }
  // A script can return an error that looks like a request, so its words are checked again.
  const facts = KEYSPACE_CALLS.get(name);
  if (facts?.access !== "read" || name === "select" || !fitsArity(facts.arity, args.length)) {
    return refusal("ERR This Redis command is not allowed from script");
  }
  const given = name === "scan" ? withLargeCount(args) : args;
  const reply = await Promise.try(() => client.runGatewayCommand!(word!, given)).catch((error) => {
    if (error instanceof Refusal) return refusal(error.message);
    throw error;
  });
  if (reply.kind === "push" || reply.kind === "nothing") return OK;
  return reply.kind === "verbatim" ? textReply(reply.text) : reply;
}

function withLargeCount([cursor, ...options]: Args): Args {
  const at = options.findLastIndex((word, i) => i % 2 === 0 && wordOf(word) === "COUNT");
  const isSmall = at < 0 || Number(latin(options[at + 1] ?? EMPTY)) < SCAN_COUNT_MIN;
  return [cursor!, ...options, ...isSmall ? ["count", String(SCAN_COUNT_MIN)].map(utf8) : []];
}
