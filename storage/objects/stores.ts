// The operator's file of stores: which there are, by name. Commands and policies name a store, never an address: no user
// but the operator chooses where servers write. Back ends are loaded when a store of theirs is opened.
// docs/operate/backup-restore.md, "Backup repositories".

import { fromHex } from "../../src/base/bytes.ts";
import { messageOf } from "../../src/base/errors.ts";
import { readToml } from "../../src/config/load.ts";
import { suggestion } from "../../src/config/suggest.ts";
import { type ObjectStore, StoreProblem } from "./object_store.ts";
import { BackupKey } from "./seal.ts";
import { importUnchanged } from "../fs/program_files.ts";

/** Reads a file that people wrote. */
export type ReadText = (path: string) => string;

/** `remove`: the credentials for that, if the store has any of their own. `read`: files that others put there, as they are. */
export type StoreUse = "use" | "remove" | "read";

/** Every value as a list: most have one. */
type Values = Readonly<Record<string, readonly string[]>>;

interface StoreEntry {
  /** What stands before "://" in its url. */
  readonly scheme: string;
  /** What stands behind it, without a "/" at the end. */
  readonly place: string;
  /** What else the file says of it. */
  readonly values: Values;
}

interface Scheme {
  /** What the place has to look like, and how one would say that. */
  readonly place: RegExp;
  readonly expected: string;
  /** Keys beside "url", each with what its value has to be. */
  readonly needs: Readonly<Record<string, Kind>>;
  readonly takes: Readonly<Record<string, Kind>>;
}

interface Kind {
  readonly pattern: RegExp;
  readonly expected: string;
  /** Several values may stand in brackets. */
  readonly isList?: true;
}

const FILE: Kind = {
  pattern: /^\//,
  expected: "an absolute path",
};
const FILES: Kind = {
  ...FILE,
  expected: "an absolute path, or a list of them in brackets",
  isList: true,
};
const WEB_ADDRESS: Kind = {
  pattern: /^https?:\/\/[^\s/@?#]+(\/[^\s@?#]*)?$/,
  expected: "an address such as https://s3.east.example",
};
const WORD: Kind = {
  pattern: /^[\w.-]+$/,
  expected: "a word",
};

const HOSTS: Kind = {
  pattern: /^(\*\.)?[\w.-]+$/,
  expected: 'host names, such as ["dn1.example", "*.data.example"]',
  isList: true,
};
/** The ways of Hadoop: from a namenode, or from HttpFS. */
const HDFS: Scheme = {
  place: /^[^\s/@?#]+(\/[\w.-]+)+$/,
  expected: "webhdfs://HOST:PORT/DIRECTORY",
  needs: {},
  takes: { datanodes: HOSTS, user: WORD, "token-file": FILE },
};

const SCHEMES: Readonly<Record<string, Scheme>> = {
  file: {
    place: /^\/[^/]/,
    expected:
      'an absolute path after "file://" (three slashes), so that all servers use the same ' +
      "directory",
    needs: {},
    takes: {},
  },
  s3: {
    place: /^\w[\w.-]+(\/[\w.-]+)*$/,
    expected: "s3://BUCKET or s3://BUCKET/DIRECTORY",
    needs: { endpoint: WEB_ADDRESS, "credentials-file": FILE },
    takes: { region: WORD, "sweep-credentials-file": FILE },
  },
  webhdfs: HDFS,
  swebhdfs: HDFS,
};
/** Of every kind of store. */
const KEY_FILE = "key-file";
const KEY_BYTES = 32;
const EXAMPLE = 'url = "file:///mnt/backup"';
const NAME = /^[0-9A-Za-z_-]{1,64}$/;

/** The stores of one file. */
export class Stores {
  readonly #file: string;
  readonly #readText: ReadText;
  readonly #entries: ReadonlyMap<string, StoreEntry>;

  /**
   * Reads the file.
   *
   * @param file "" = there is none.
   * @throws {StoreProblem} `denied`: what stands where, and why it cannot be.
   */
  constructor(file: string, readText: ReadText) {
    this.#file = file;
    this.#readText = readText;
    this.#entries = file === "" ? new Map() : readEntries(file, readText);
  }

  get names(): readonly string[] {
    return [...this.#entries.keys()];
  }

  /**
   * Opens a store, without asking it anything.
   *
   * @param cluster Name of the cluster whose objects they are.
   * @throws {StoreProblem} `denied`: there is no such store, or a file that it names cannot be used.
   */
  async open(name: string, cluster: string, act: StoreUse = "use"): Promise<ObjectStore> {
    const entry = this.#entries.get(name);
    if (entry === undefined) {
      const known = this.names.join(", ");
      const why = this.#file === ""
        ? 'this server has no repositories: set "backup-stores" to a repository file, or use ' +
          "add_backup_store"
        : `"${this.#file}" has ${known || "none"}${suggestion(name, this.names)}`;
      throw new StoreProblem("denied", `There is no repository "${name}": ${why}`);
    }
    const store = await open(entry, cluster, act, this.#readText);
    if (act === "read") return store;
    const { PlainStore, SealedStore } = await importUnchanged(() => import("./sealed_store.ts"));
    const files = entry.values[KEY_FILE] ?? [];
    if (files.length === 0) return new PlainStore(store);
    return new SealedStore(store, files.map((file) => readKey(file, this.#readText)));
  }
}

/** @throws {StoreProblem} `denied`. Nothing of the file's content is in its text. */
function readKey(file: string, readText: ReadText): BackupKey {
  const secret = fromHex(readNamed(KEY_FILE, file, readText).trim());
  if (secret?.length === KEY_BYTES) return new BackupKey(secret);
  throw new StoreProblem(
    "denied",
    `Cannot use the "${KEY_FILE}" "${file}": expected ${2 * KEY_BYTES} hexadecimal digits, as ` +
      `generated by "openssl rand -hex ${KEY_BYTES}"`,
  );
}

async function open(
  { scheme, place, values }: StoreEntry,
  cluster: string,
  act: StoreUse,
  readText: ReadText,
): Promise<ObjectStore> {
  if (scheme === "file") {
    const { DirectoryStore } = await importUnchanged(() => import("./directory_store.ts"));
    return new DirectoryStore(place, cluster);
  }
  const one = (key: string) => values[key]?.[0] ?? "";
  if (scheme !== "s3") {
    const { WebHdfsStore } = await importUnchanged(() => import("./webhdfs_store.ts"));
    const slash = place.indexOf("/");
    const file = one("token-file");
    return new WebHdfsStore({
      endpoint: `${scheme === "swebhdfs" ? "https" : "http"}://${place.slice(0, slash)}`,
      folder: `${place.slice(slash)}/${cluster}`,
      datanodes: values["datanodes"] ?? [],
      user: one("user"),
      token: file === "" ? "" : readNamed("token-file", file, readText).trim(),
      isForeign: act === "read",
    });
  }
  const { S3Store } = await importUnchanged(() => import("./s3_store.ts"));
  const key = act === "remove" && "sweep-credentials-file" in values
    ? "sweep-credentials-file"
    : "credentials-file";
  const [bucket = "", ...folders] = place.split("/");
  return new S3Store({
    endpoint: one("endpoint").replace(/\/+$/, ""),
    region: one("region") || "us-east-1",
    bucket,
    folder: [...folders, cluster, ""].join("/"),
    isForeign: act === "read",
    ...readCredentials(key, one(key), readText),
  });
}

/** @throws {StoreProblem} `denied`. Nothing of the file's content is in its text. */
function readCredentials(key: string, file: string, readText: ReadText) {
  const words = readNamed(key, file, readText).split("\n").map((line) => line.trim());
  const [keyId, secret, ...more] = words.filter((line) => line !== "");
  if (
    keyId !== undefined && secret !== undefined && more.length === 0 && !/\s|=.*[^=]/.test(keyId)
  ) {
    return { keyId, secret };
  }
  throw new StoreProblem(
    "denied",
    `Cannot use the "${key}" "${file}": expected exactly two lines, the access key ID and its ` +
      "secret",
  );
}

/** A file that an entry names. */
function readNamed(key: string, file: string, readText: ReadText): string {
  try {
    return readText(file);
  } catch (error) {
    const reason = messageOf(error);
    throw new StoreProblem("denied", `Cannot read the "${key}" "${file}": ${reason}`);
  }
}

function readEntries(file: string, readText: ReadText): ReadonlyMap<string, StoreEntry> {
  let text: string;
  let tables: Readonly<Record<string, unknown>>;
  try {
    text = readText(file);
    tables = readToml(text);
  } catch (error) {
    const reason = messageOf(error);
    throw new StoreProblem("denied", `Cannot read the repository file "${file}": ${reason}`, {
      cause: error,
    });
  }
  const entries = new Map<string, StoreEntry>();
  for (const [name, table] of Object.entries(tables)) {
    const fail = (why: string, key?: string) => {
      const where = `"${file}", line ${lineOf(text, name, key)}`;
      return new StoreProblem("denied", `Cannot use the repositories in ${where}: ${why}`);
    };
    if (typeof table !== "object" || table === null || Array.isArray(table)) {
      throw fail(`"${name}" is outside any repository; start one with a line such as [east]`, name);
    }
    if (!NAME.test(name)) {
      throw fail(`the name "${name}" may contain only letters, digits, dashes and underscores`);
    }
    entries.set(name, readEntry(name, table as Readonly<Record<string, unknown>>, fail));
  }
  return entries;
}

function readEntry(
  name: string,
  table: Readonly<Record<string, unknown>>,
  fail: (why: string, key?: string) => StoreProblem,
): StoreEntry {
  const { url } = table;
  if (url === undefined) throw fail(`repository "${name}" has no "url", such as ${EXAMPLE}`);
  const match = typeof url === "string" ? /^([a-z0-9]+):\/\/(.*)$/.exec(url) : null;
  const scheme = match?.[1] ?? "";
  const place = match?.[2]?.replace(/(.)\/+$/, "$1") ?? "";
  const known = Object.hasOwn(SCHEMES, scheme) ? SCHEMES[scheme] : undefined;
  if (known === undefined) {
    const schemes = Object.keys(SCHEMES).map((each) => `${each}://`).join(", ");
    const got = JSON.stringify(url);
    throw fail(`the url ${got} must start with one of ${schemes}, as in ${EXAMPLE}`, "url");
  }
  if (!known.place.test(place)) {
    throw fail(`the url ${JSON.stringify(url)} is invalid: expected ${known.expected}`, "url");
  }
  const kinds: Readonly<Record<string, Kind>> = {
    ...known.needs,
    ...known.takes,
    [KEY_FILE]: FILES,
  };
  const values: Record<string, readonly string[]> = {};
  for (const [key, value] of Object.entries(table)) {
    if (key === "url") continue;
    const kind = Object.hasOwn(kinds, key) ? kinds[key] : undefined;
    if (kind === undefined) {
      const keys = ["url", ...Object.keys(kinds)];
      const hint = suggestion(key, keys) || `; expected ${keys.join(", ")}`;
      throw fail(`unknown key "${key}" in repository "${name}"${hint}`, key);
    }
    const list: readonly unknown[] = kind.isList && Array.isArray(value) ? value : [value];
    const texts = list.filter((item) => typeof item === "string" && kind.pattern.test(item));
    if (texts.length < list.length || texts.length === 0) {
      throw fail(`invalid value for "${key}": expected ${kind.expected}`, key);
    }
    values[key] = texts as string[];
  }
  const missing = Object.keys(known.needs).find((key) => !(key in values));
  if (missing !== undefined) throw fail(`repository "${name}" has no "${missing}"`);
  return { scheme, place, values };
}

/** Where a key of a table stands, from 1 on; the table's own line if the key is written in an unusual way. */
function lineOf(text: string, table: string, key: string | undefined): number {
  const lines = text.split("\n");
  const isKey = (line: string, name: string) =>
    line.trim().replace(/^(["'])(.*?)\1/, "$2").replace(/\s*=.*$/s, "") === name;
  const header = lines.findIndex((line) =>
    /^\s*\[\s*(["']?)(.*?)\1\s*\]/.exec(line)?.[2] === table
  );
  const from = Math.max(0, header);
  const found = key === undefined
    ? -1
    : lines.findIndex((line, i) => i >= from && isKey(line, key));
  return 1 + (found >= 0 ? found : from);
}
