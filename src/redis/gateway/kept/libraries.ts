// Libraries of functions, as FUNCTION LOAD keeps them. Invariant: a client that calls a function gets the one that was stored when
// it called, whichever front has stored it, so each look at them begins after the call came.
//
// Libraries are stored in the first table, but run in every database with the caller's permissions. So that write access to the
// first table gives no access to the others, loading a library also records its digest in each other table, which needs write
// permission there, and a logged-in user's FCALL runs only libraries that the selected table has recorded.

import { createHash } from "node:crypto";
import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import { orRefusal, Refusal, refusal, type Reply } from "../../evaluator/values/reply.ts";
import { type FunctionFacts, readLibrary } from "../../evaluator/commands/scripts/functions.ts";
import type { Client } from "../client.ts";
import { memoryOf } from "../../evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../runtime/thread_memory.ts";
import { failureReply, suggestSharing, unlessMissing } from "../errors.ts";
import type { Keyspace } from "../host.ts";
import { type Entries, HiddenHash } from "./hidden_hash.ts";
import { APPROVALS, FUNCTIONS } from "./hidden_keys.ts";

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
    const needsApproval = database !== 0 && keyspace.base === undefined &&
      host.anyone === undefined;
    // In this order, because a library is approved before it is stored.
    return this.look().then(() => needsApproval ? approvedIn(keyspace) : undefined, suggestSharing)
      .then(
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
  const library = orRefusal(() => readLibrary(text, memoryOf(threadMemory)));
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

/**
 * ARGV[1] holds the digests to add, and ARGV[2] those of all stored libraries. A table without a record accepts the stored ones,
 * because earlier versions recorded nothing. Digests of libraries that are no longer stored are dropped once there are many,
 * not at once, because another client may be loading one at the same time.
 */
const RECORD = utf8(`
local known = redis.call('get', KEYS[1]) or ARGV[2]
if #known > #ARGV[2] + 8192 then
  known = known:gsub('%x+ ', function(one) return ARGV[2]:find(one, 1, true) and one or '' end)
end
for one in ARGV[1]:gmatch('%x+ ') do
  if not known:find(one, 1, true) then known = known .. one end
end
redis.call('set', KEYS[1], known)
return redis.call('persist', KEYS[1])`);

function listOf(libraries: Iterable<Library>): Uint8Array {
  return utf8([...libraries].map(({ digest }) => `${digest} `).join(""));
}

/**
 * Records libraries in all tables but the first. With none to add, it only checks the permissions.
 *
 * @throws {StoreError} ACL_DENY if the user may not read and write one of the tables
 */
async function approve(
  { account }: Client,
  added: Iterable<Library>,
  stored: Iterable<Library>,
): Promise<void> {
  const call = {
    name: "eval",
    args: [RECORD, utf8("1"), APPROVALS, listOf(added), listOf(stored)],
  };
  const [first, ...others] = account!.keyspaces;
  for (const keyspace of others) {
    if (keyspace.table === first!.table) continue;
    const [reply] = await unlessMissing(keyspace.run(APPROVALS, [call])) ?? [];
    if (reply?.kind === "error") throw new Refusal(reply.text);
  }
}

/** The digests that a table has recorded; `undefined` if it has no record. @throws {StoreError} */
async function approvedIn(keyspace: Keyspace): Promise<ReadonlySet<string> | undefined> {
  const [reply] = (await keyspace.run(APPROVALS, [{ name: "get", args: [APPROVALS] }]))!;
  if (reply!.kind === "nil") return undefined;
  return new Set(reply!.kind === "bytes" ? fromUtf8(reply!.value).split(" ") : []);
}
