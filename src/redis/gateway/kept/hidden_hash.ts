// What all fronts of a cluster know: a hidden hash in the first table, replicated and on disks like all others. Invariant: a look
// that begins after a change was answered finds it, whichever front has made it.

import { equalIfAny, fromUtf8, utf8 } from "../../../base/bytes.ts";
import type { CommandCall } from "../../evaluator/values/arguments.ts";
import { refusal, type Reply } from "../../evaluator/values/reply.ts";
import { threadMemory } from "../../../runtime/thread_memory.ts";
import type { Keyspace } from "../host.ts";

/** Others change it at the same time: after so many tries that is not by chance. */
const TRIES = 20;

/** What was seen of the hash before this front has changed it: never what it is now. */
const CHANGED = new Uint8Array(0);

const { caches } = threadMemory.accounts;
/** A copy lasts as long as its keyspace, which is never closed explicitly. */
const released = new FinalizationRegistry<{ bytes: number }>(({ bytes }) =>
  caches.usedBytes -= bytes
);

/** How entries are stored. */
export interface EntryForm<T> {
  readonly key: Uint8Array;
  /** For people: "the functions". */
  readonly what: string;
  readonly read: (name: string, bytes: Uint8Array) => T;
  readonly write: (entry: T) => Uint8Array;
  /** All entries together: fronts read them in one answer. */
  readonly bytesMax: number;
}

/** Entries by their names. */
export type Entries<T> = ReadonlyMap<string, T>;

/** See the file comment. */
export class HiddenHash<T> {
  /** As of the last look, or change. */
  known: Entries<T> = new Map();
  readonly #keyspace: Keyspace;
  readonly #form: EntryForm<T>;
  #seen: Uint8Array | undefined;
  /** What {@link known} adds to the memory budget. */
  readonly #charged = { bytes: 0 };

  constructor(keyspace: Keyspace, form: EntryForm<T>) {
    this.#keyspace = keyspace;
    this.#form = form;
    released.register(this, this.#charged);
  }

  /** All entries as they are now. @throws {StoreError} */
  async look(): Promise<Entries<T>> {
    return (await this.#look()).all;
  }

  async #look(): Promise<{ readonly all: Entries<T>; readonly seen: Uint8Array | undefined }> {
    const { key, read } = this.#form;
    for (;;) {
      const { seen } = await this.#keyspace.watch(key);
      if (equalIfAny(seen, this.#seen)) return { all: this.known, seen };
      const [reply] = (await this.#keyspace.run(key, [{ name: "hgetall", args: [key] }]))!;
      // What was read is of one moment, but may be newer.
      if (!equalIfAny((await this.#keyspace.watch(key)).seen, seen)) continue;
      const all = entriesIn(reply!, read);
      this.#seen = seen;
      this.#keep(all);
      return { all, seen };
    }
  }

  /**
   * Changes them all at one moment.
   *
   * @param decide Says from those that are there which are there then, or refuses with an error.
   * @returns The error; `undefined`: it is done.
   * @throws {StoreError}
   */
  async change(decide: (all: Entries<T>) => Entries<T> | Reply): Promise<Reply | undefined> {
    const { key, what, bytesMax } = this.#form;
    for (let tries = 0; tries < TRIES; tries++) {
      const { all, seen } = await this.#look();
      const next = decide(all);
      if ("kind" in next) return next;
      const calls = this.#changes(all, next);
      if (calls.length === 0) return undefined;
      if (this.#bytesOf(next) > bytesMax) {
        return refusal(`ERR ${what} together exceed the size limit (${bytesMax} bytes)`);
      }
      const replies = await this.#keyspace.run(key, calls, [{ key, seen }]);
      if (replies === undefined) continue;
      const problem = replies.find(({ kind }) => kind === "error");
      if (problem === undefined) {
        this.#keep(next);
        this.#seen = CHANGED;
      }
      return problem;
    }
    return refusal(`TRYAGAIN other clients are changing ${what} concurrently`);
  }

  #bytesOf(all: Entries<T>): number {
    return all.values().reduce((sum, entry) => sum + this.#form.write(entry).length, 0);
  }

  #keep(all: Entries<T>): void {
    const bytes = this.#bytesOf(this.known = all);
    caches.usedBytes += bytes - this.#charged.bytes;
    this.#charged.bytes = bytes;
  }

  #changes(before: Entries<T>, after: Entries<T>): CommandCall[] {
    const { key, write } = this.#form;
    const gone = [...before.keys()].filter((name) => !after.has(name));
    const fresh = [...after].filter(([name, entry]) => before.get(name) !== entry);
    const calls: CommandCall[] = [];
    if (gone.length > 0) calls.push({ name: "hdel", args: [key, ...gone.map(utf8)] });
    for (const [name, entry] of fresh) {
      calls.push({ name: "hset", args: [key, utf8(name), write(entry)] });
    }
    // The table may end what is new after a time.
    if (fresh.length > 0) calls.push({ name: "persist", args: [key] });
    return calls;
  }
}

function entriesIn<T>(reply: Reply, read: EntryForm<T>["read"]): Entries<T> {
  const all = new Map<string, T>();
  if (!("items" in reply)) return all;
  for (let i = 0; i < reply.items.length; i += 2) {
    const [field, value] = [reply.items[i]!, reply.items[i + 1]!];
    if (field.kind !== "bytes" || value.kind !== "bytes") continue;
    const name = fromUtf8(field.value);
    all.set(name, read(name, value.value));
  }
  return all;
}
