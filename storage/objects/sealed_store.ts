// A store whose objects are encrypted before they leave, and the guard of one whose are not: a server with another key,
// or without one, is refused before it has stored anything. To callers names and bytes are the plain ones; only the order
// of tables in listings is another. docs/internals/backup-format.md, "Objects".

import { createCipheriv, createDecipheriv, createHmac } from "node:crypto";
import { concatBytes, equalBytes, fromHex, toHex } from "../../src/base/bytes.ts";
import { tableObject } from "../../src/schema/backup_records.ts";
import {
  type ByteRange,
  checkName,
  type ListedObject,
  type ObjectStore,
  StoreProblem,
} from "./object_store.ts";
import { checkPut, sha256Hex } from "./record_text.ts";
import {
  type BackupKey,
  contentBytes,
  damaged,
  HEAD_BYTES,
  pieceStart,
  piecesWith,
  readHead,
} from "./seal.ts";
import { OWNER } from "./store_owner.ts";

/** Has an object for each key that writes or wrote, named by its id; it holds the secret of the names. */
const KEYS = "keys/";
const KEY_ID = /^[0-9a-f]{16}$/;
const TABLES = "tables/";
const TABLE = /^tables\/[0-9a-f]{2}\/([0-9a-f]{64})$/;
const STORED_TABLE = /^tables\/[0-9a-f]{2}\/([0-9a-f]{96})$/;
const HEADS_MAX = 1000;

/** Ids of the keys of a store; none: it is not encrypted. */
async function keysOf(store: ObjectStore): Promise<string[]> {
  const listed = await Array.fromAsync(store.list(KEYS));
  // A bulk-load dataset named "keys" has its files here too.
  return listed.map(({ name }) => name.slice(KEYS.length)).filter((id) => KEY_ID.test(id));
}

/** A store that is not encrypted: one that is would take plain rows. */
export class PlainStore implements ObjectStore {
  readonly #store: ObjectStore;
  #isPlain = false;

  constructor(store: ObjectStore) {
    this.#store = store;
  }

  async put(name: string, body: Uint8Array, sha256: string): Promise<void> {
    await this.#check();
    await this.#store.put(name, body, sha256);
  }

  async get(name: string, range?: ByteRange): Promise<Uint8Array> {
    await this.#check();
    return await this.#store.get(name, range);
  }

  async *list(prefix: string, after?: string): AsyncIterable<ListedObject> {
    await this.#check();
    yield* this.#store.list(prefix, after);
  }

  async remove(names: readonly string[]): Promise<void> {
    await this.#check();
    await this.#store.remove(names);
  }

  async #check(): Promise<void> {
    if (this.#isPlain) return;
    const [id] = await keysOf(this.#store);
    this.#isPlain = id === undefined;
    if (id !== undefined) {
      throw new StoreProblem(
        "denied",
        `The repository is encrypted with key ${id}: set "key-file" to that key's file`,
      );
    }
  }
}

/** What a sealed store knows of itself. */
interface Opened {
  readonly names: SealedNames;
  /** The secret of the names. */
  readonly secret: Uint8Array;
  readonly ids: readonly string[];
}

/** See the file comment. */
export class SealedStore implements ObjectStore {
  readonly #store: ObjectStore;
  readonly #keys: readonly BackupKey[];
  #opened: Promise<Opened> | undefined;
  #signed: Promise<void> | undefined;
  /** Heads of objects that are read in parts: an object has one for ever. */
  readonly #heads = new Map<string, Uint8Array>();

  /** @param keys The first one writes; all read. */
  constructor(store: ObjectStore, keys: readonly BackupKey[]) {
    this.#store = store;
    this.#keys = keys;
  }

  async put(name: string, body: Uint8Array, sha256: string): Promise<void> {
    checkPut(name, body, sha256);
    const { names } = await this.#open();
    await this.#sign();
    if (name === OWNER) return await this.#store.put(name, body, sha256);
    const sealed = this.#keys[0]!.seal(name, body, sha256);
    await this.#store.put(names.toStored(name), sealed, sha256Hex(sealed));
  }

  async get(name: string, range?: ByteRange): Promise<Uint8Array> {
    checkName(name);
    const stored = (await this.#open()).names.toStored(name);
    if (name === OWNER) return await this.#store.get(name, range);
    if (range !== undefined) return await this.#getPart(name, stored, range);
    const sealed = await this.#store.get(stored);
    const head = sealed.subarray(0, HEAD_BYTES);
    const { length } = readHead(name, head);
    const content = this.#keyOf(name, head).open(name, head, sealed.subarray(HEAD_BYTES));
    if (content.length !== length) throw damaged(name);
    return content;
  }

  /** Tables come in the order of the names that they have in the store; it is the same every time. */
  async *list(prefix: string, after = ""): AsyncIterable<ListedObject> {
    const { names } = await this.#open();
    const from = prefix.startsWith(TABLES) ? TABLES : prefix;
    for await (const object of this.#store.list(from, names.toStored(after))) {
      const name = names.toPlain(object.name);
      const isKey = name?.startsWith(KEYS) && KEY_ID.test(name.slice(KEYS.length));
      if (name === undefined || isKey || !name.startsWith(prefix)) continue;
      const bytes = name === OWNER ? object.bytes : contentBytes(object.bytes);
      yield { name, bytes, modifiedAt: object.modifiedAt };
    }
  }

  async remove(names: readonly string[]): Promise<void> {
    names.forEach(checkName);
    const opened = await this.#open();
    await this.#store.remove(names.map((name) => opened.names.toStored(name)));
    for (const name of names) this.#heads.delete(name);
  }

  async #getPart(name: string, stored: string, range: ByteRange): Promise<Uint8Array> {
    let head = this.#heads.get(name);
    if (head === undefined) {
      head = await this.#store.get(stored, { offset: 0, length: HEAD_BYTES });
      if (this.#heads.size >= HEADS_MAX) this.#heads.clear();
      this.#heads.set(name, head);
    }
    const length = Math.min(range.length, readHead(name, head).length - range.offset);
    if (length <= 0) return new Uint8Array();
    const { first, ...place } = piecesWith(range.offset, length);
    const pieces = await this.#store.get(stored, place);
    const start = range.offset - pieceStart(first);
    try {
      const part = this.#keyOf(name, head).open(name, head, pieces, first)
        .subarray(start, start + length);
      if (part.length === length) return part;
      throw damaged(name);
    } catch (error) {
      // It may have been put again with a new key.
      this.#heads.delete(name);
      throw error;
    }
  }

  #keyOf(name: string, head: Uint8Array): BackupKey {
    const { keyId } = readHead(name, head);
    const key = this.#keys.find(({ id }) => id === keyId);
    if (key !== undefined) return key;
    throw new StoreProblem(
      "denied",
      `"${name}" is encrypted with key ${keyId}, which is in no "key-file"`,
    );
  }

  /** Finds the secret of the names. What failed is tried again by the next one. */
  #open(): Promise<Opened> {
    this.#opened ??= this.#look().catch((error) => {
      this.#opened = undefined;
      throw error;
    });
    return this.#opened;
  }

  async #look(): Promise<Opened> {
    const ids = await keysOf(this.#store);
    const key = this.#keys.find(({ id }) => ids.includes(id));
    if (key === undefined && ids.length > 0) {
      const own = this.#keys.map(({ id }) => id).join(", ");
      throw new StoreProblem(
        "denied",
        `The repository is encrypted with key ${ids.join(", ")}, but "key-file" has ${own}`,
      );
    }
    const secret = key === undefined ? this.#keys[0]!.derive("names") : await this.#secretOf(key);
    return { names: new SealedNames(secret), secret, ids };
  }

  async #secretOf(key: BackupKey): Promise<Uint8Array> {
    const name = KEYS + key.id;
    const sealed = await this.#store.get(name);
    const head = sealed.subarray(0, HEAD_BYTES);
    readHead(name, head);
    return key.open(name, head, sealed.subarray(HEAD_BYTES));
  }

  /** Before the first object: a server without this key must be refused. */
  #sign(): Promise<void> {
    this.#signed ??= this.#putKey().catch((error) => {
      this.#signed = undefined;
      throw error;
    });
    return this.#signed;
  }

  async #putKey(): Promise<void> {
    const { ids, secret } = await this.#open();
    const key = this.#keys[0]!;
    if (ids.includes(key.id)) return;
    if (ids.length === 0 && await this.#holdsPlain()) {
      throw new StoreProblem(
        "denied",
        "The repository contains unencrypted backups: use another directory for backups with a " +
          '"key-file"',
      );
    }
    const sealed = key.seal(KEYS + key.id, secret, sha256Hex(secret));
    await this.#store.put(KEYS + key.id, sealed, sha256Hex(sealed));
  }

  async #holdsPlain(): Promise<boolean> {
    for await (const { name } of this.#store.list("")) {
      // Another server may have begun meanwhile.
      if (name !== OWNER) return (await keysOf(this.#store)).length === 0;
    }
    return false;
  }
}

/**
 * Names of tables are the hashes of their content: in the store they are encrypted, so that it cannot be seen which are equal to
 * what he has. The same name always gives the same one (as in RFC 5297: its HMAC, then the name encrypted from there on).
 */
class SealedNames {
  readonly #proof: Uint8Array;
  readonly #cipher: Uint8Array;

  constructor(secret: Uint8Array) {
    const half = (purpose: string) => createHmac("sha256", secret).update(purpose).digest();
    this.#proof = half("proof");
    this.#cipher = half("cipher");
  }

  toStored(name: string): string {
    const hash = fromHex(TABLE.exec(name)?.[1] ?? "");
    if (hash === undefined || hash.length === 0) return name;
    const proof = this.#proofOf(hash);
    const cipher = createCipheriv("aes-256-ctr", this.#cipher, proof);
    return tableObject(toHex(concatBytes([proof, cipher.update(hash)])));
  }

  /** @returns Nothing for a table that has another name than it would have here. */
  toPlain(stored: string): string | undefined {
    if (!stored.startsWith(TABLES)) return stored;
    const bytes = fromHex(STORED_TABLE.exec(stored)?.[1] ?? "");
    if (bytes === undefined || bytes.length === 0) return undefined;
    const proof = bytes.subarray(0, 16);
    const hash = createDecipheriv("aes-256-ctr", this.#cipher, proof).update(bytes.subarray(16));
    return equalBytes(this.#proofOf(hash), proof) ? tableObject(toHex(hash)) : undefined;
  }

  #proofOf(hash: Uint8Array): Uint8Array {
    return createHmac("sha256", this.#proof).update(hash).digest().subarray(0, 16);
  }
}
