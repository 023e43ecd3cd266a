// Does what the core of backups wants done at stores: one operation after its description. Records become text with
// their hash, and are checked when they come back.

import { errorName, messageOf, StoreError } from "../../../src/base/errors.ts";
import type { ListedName, ObjectOp, ObjectResults, Trouble } from "../../../src/backup/io.ts";
import { readBundleIndex } from "../../../storage/objects/log_bundle.ts";
import {
  inTime,
  isMissingOrCorrupt,
  type ObjectStore,
  StoreProblem,
} from "../../../storage/objects/object_store.ts";
import { readRecord, recordText, sha256Hex } from "../../../storage/objects/record_text.ts";

/** The stores that the operator has named; asked anew now and then, for the file may change. */
export interface OpenStores {
  /** @throws {StoreProblem} */
  names(): Promise<readonly string[]>;
  open(name: string, cluster: string): Promise<ObjectStore>;
}

/** Resolves when this cluster may write to a repository. @throws {StoreProblem} */
export type ConfirmOwner = (name: string, rotates?: boolean) => Promise<void>;

/** There are none. */
export const NO_STORES: OpenStores = {
  names: () => Promise.resolve([]),
  open: (name) => Promise.reject(new StoreProblem("denied", `There is no repository "${name}"`)),
};

/** After so long an answer is not waited for any more, ms. */
const ANSWER_MS = 600_000;

/** See the file comment. */
export class StoreWorker {
  readonly #stores: OpenStores;
  readonly #cluster: string;
  readonly #confirm: ConfirmOwner;
  readonly #open = new Map<string, Promise<ObjectStore>>();
  #names: readonly string[] = [];

  constructor(stores: OpenStores, cluster: string, confirm: ConfirmOwner) {
    this.#confirm = confirm;
    this.#stores = stores;
    this.#cluster = cluster;
  }

  /** As of the last look. */
  get names(): readonly string[] {
    return this.#names;
  }

  /**
   * Looks at the operator's file.
   *
   * @param reopens Opens the repositories again, which costs a request each. A backup, a deletion or a failure also does.
   * @throws {StoreProblem} If it cannot be used
   */
  async look(reopens = true): Promise<void> {
    this.#names = await this.#stores.names();
    if (reopens) this.#open.clear();
  }

  /** @throws {StoreProblem} */
  async run(name: string, what: ObjectOp): Promise<ObjectResults[ObjectOp["op"]]> {
    if (what.op === "claim") this.#open.delete(name);
    try {
      return await inTime(
        this.#run(name, what),
        ANSWER_MS,
        `Repository "${name}" is not responding`,
      );
    } catch (error) {
      if (!isMissingOrCorrupt(error)) this.#open.delete(name);
      throw error;
    }
  }

  async #run(name: string, what: ObjectOp): Promise<ObjectResults[ObjectOp["op"]]> {
    const store = await this.#storeOf(name);
    // A new mark proves that a manifest is this cluster's, should another one write later.
    const isManifest = what.op === "put" && what.name.startsWith("backups/");
    if (what.op === "put" || what.op === "remove") await this.#confirm(name, isManifest);
    switch (what.op) {
      case "claim":
        await this.#confirm(name, true);
        return undefined;
      case "put": {
        const body = recordText(what.record);
        const sha256 = sha256Hex(body);
        await store.put(what.name, body, sha256);
        return { sha256, bytes: body.length };
      }
      case "get":
        return readRecord(await store.get(what.name), what.name);
      case "list":
        return await listed(store, what);
      case "index":
        return await readBundleIndex(store, what);
      case "remove":
        await store.remove(what.names);
        return undefined;
    }
  }

  /** A store that could not be opened is tried again. */
  #storeOf(name: string): Promise<ObjectStore> {
    let store = this.#open.get(name);
    if (store === undefined) {
      store = this.#stores.open(name, this.#cluster);
      this.#open.set(name, store);
      store.catch(() => this.#open.delete(name));
    }
    return store;
  }
}

async function listed(
  store: ObjectStore,
  { prefix, after, max }: Extract<ObjectOp, { op: "list" }>,
): Promise<ListedName[]> {
  const names: ListedName[] = [];
  const pages = after === "" ? store.list(prefix) : store.list(prefix, after);
  for await (const object of pages) {
    names.push(object);
    if (names.length >= max) break;
  }
  return names;
}

/** A failure as the core hears it. */
export function troubleOf(error: unknown): Trouble {
  if (error instanceof StoreProblem) return { kind: error.kind, detail: error.message };
  if (error instanceof StoreError) {
    const kind = errorName(error.code);
    return { kind, detail: error.detail || kind };
  }
  return { kind: "unreachable", detail: messageOf(error) };
}
