// Libraries of functions, as FUNCTION LOAD keeps them. Invariant: a client that calls a function gets the one that was stored when
// it called, whichever front has stored it, so each look at them begins after the call came.

import { createHash } from "node:crypto";
import { orRefusal } from "../../evaluator/command.ts";
import { type FunctionFacts, readLibrary } from "../../evaluator/scripts/functions.ts";
import { refusal, type Reply } from "../../evaluator/reply.ts";
import type { Client } from "../client.ts";
import { failureReply } from "../errors.ts";
import type { Keyspace } from "../host.ts";
import { approve, approvedIn } from "./approvals.ts";
import { type Entries, HiddenHash } from "./hidden_hash.ts";
import { FUNCTIONS } from "./hidden_keys.ts";

/** A library as it is stored. */
export interface Library {
  readonly name: string;
  readonly text: Uint8Array;
  /** The SHA-256 of the text. */
  readonly digest: string;
  readonly functions: readonly FunctionFacts[];
}

type All = Entries<Library>;
type Found = Library & { readonly facts: FunctionFacts };

/** What a client knows for one batch of commands in one table. */
interface Prepared {
  readonly batch: number;
  readonly keyspace: Keyspace;
  readonly failure?: Reply;
  /** Absent if every library may run. */
  readonly approved?: ReadonlySet<string> | undefined;
}

export function digestOf(text: Uint8Array): string {
  return createHash("sha256").update(text).digest("hex");
}

/** The libraries of one table for one user. */
export class Libraries {
  readonly #stored: HiddenHash<Library>;
  /** Those whose {@link #functions} are known. */
  #seen: All | undefined;
  /** By their names. */
  #functions: ReadonlyMap<string, Found> = new Map();
  /** For which of its batches a client knows them, and why it does not. */
  #known = new WeakMap<Client, Prepared>();

  constructor(keyspace: Keyspace) {
    this.#stored = new HiddenHash(keyspace, {
      key: FUNCTIONS,
      what: "the libraries",
      read: (name, text) => ({ name, text, digest: digestOf(text), functions: functionsIn(text) }),
      write: ({ text }) => text,
      bytesMax: 4 * 1024 * 1024,
    });
  }

  /** Settles when the client may {@link find} functions for what it has said; `undefined`: it may. */
  ready(client: Client): Promise<void> | undefined {
    const { batch, keyspace, database, host } = client;
    const known = this.#known.get(client);
    if (known?.batch === batch && known.keyspace === keyspace) return undefined;
    // Without authentication everybody may write to every table.
    const needsApproval = database !== 0 && host.anyone === undefined;
    // In this order, because a library is approved before it is stored.
    return this.look().then(() => needsApproval ? approvedIn(keyspace) : undefined).then(
      (approved) => void this.#known.set(client, { batch, keyspace, approved }),
      (error) => {
        this.#known.set(client, { batch, keyspace, failure: failureReply(error, false) });
      },
    );
  }

  /** A function with the text of its library, or an error. */
  find(client: Client, name: string): Found | Reply {
    const { failure, approved } = this.#known.get(client) ?? {};
    if (failure !== undefined) return failure;
    // Earlier versions stored names that differ only in case, so the exact name comes first.
    const found = this.#functions.get(name) ?? this.#functions.get(name.toLowerCase());
    if (found === undefined) return refusal("ERR Function not found");
    if (approved?.has(found.digest) !== false) return found;
    return refusal(
      `NOPERM library '${found.name}' was not loaded by a user who may write to table ` +
        `"${client.keyspace.table}": load it again with FUNCTION LOAD REPLACE`,
    );
  }

  /** All libraries as they are now. @throws {StoreError} */
  async look(): Promise<All> {
    const all = await this.#stored.look();
    if (all !== this.#seen) this.#functions = functionsOf(all);
    return this.#seen = all;
  }

  /** See {@link HiddenHash.change}. @param added Libraries that the client has sent @throws {StoreError} */
  async change(
    client: Client,
    added: readonly Library[],
    decide: (all: All) => All | Reply,
  ): Promise<Reply | undefined> {
    await approve(client, added, (await this.look()).values());
    const problem = await this.#stored.change(decide);
    // A client may call what it has loaded just before.
    this.#known = new WeakMap();
    return problem;
  }
}

/** A library that cannot be read here can still be seen, and deleted. */
function functionsIn(text: Uint8Array): readonly FunctionFacts[] {
  const library = orRefusal(() => readLibrary(text));
  return "kind" in library ? [] : library.functions;
}

function functionsOf(all: All): ReadonlyMap<string, Found> {
  const found = [...all.values()].flatMap((library) =>
    library.functions.map((facts) => ({ ...library, facts }))
  );
  return new Map([
    ...found.map((one) => [one.facts.name.toLowerCase(), one] as const),
    ...found.map((one) => [one.facts.name, one] as const),
  ]);
}
