// Objects as files of a directory that all servers see. An object is written under `new~/`, synced, renamed and its
// folder synced. Waits never hold the thread: the directory may be a network's. docs/operate/backup-restore.md, "Backup repositories".

import { messageOf } from "../../src/base/errors.ts";
import { parentOf } from "../fs/durable_dir.ts";
import { walkNames } from "./name_walk.ts";
import {
  type ByteRange,
  checkName,
  inTime,
  type ListedObject,
  type ObjectStore,
  StoreProblem,
  type StoreProblemKind,
} from "./object_store.ts";
import { checkPut } from "./record_text.ts";

/** A folder that is not mounted is empty, and on the system's own disk: this file tells it from the store. */
export const MARK = "pegasus-store";
/** Holds what is being written; no object has "~" in its name. */
const NEW = "new~";
/** What a process left there when it was killed goes after so long. */
const LEFT_OVER_MS = 24 * 3600 * 1000;
/** Another process may remove an empty folder just before it is needed. */
const PLACE_TRIES = 5;
/** A network's directory may hang for hours: the caller can wait better than this. */
const SILENCE_MS = 60_000;
const SLOWEST_BYTES_PER_MS = 256;
const REMOVAL_MS = 100;
/** Others on the machine read none of it. */
const OWN_FILE = { mode: 0o600 };
const OWN_DIR = { mode: 0o700 };

/** See the file comment. */
export class DirectoryStore implements ObjectStore {
  readonly #base: string;
  readonly #root: string;
  /** Folders whose entries in their parents are durable. */
  readonly #folders = new Set<string>();
  readonly #silenceMs: number;
  #isTidy = false;

  /** @param base Absolute path of the folder with the mark. @param cluster Folder in it for the objects. */
  constructor(base: string, cluster: string, silenceMs = SILENCE_MS) {
    this.#silenceMs = silenceMs;
    this.#base = base;
    this.#root = `${base}/${cluster}`;
  }

  async put(name: string, body: Uint8Array, sha256: string): Promise<void> {
    checkPut(name, body, sha256);
    await this.#inTime(this.#put(name, body), body.length / SLOWEST_BYTES_PER_MS);
  }

  async #put(name: string, body: Uint8Array): Promise<void> {
    await this.#mustBeMounted();
    const fresh = `${this.#root}/${NEW}`;
    await this.#makeFolder(fresh);
    const temporary = `${fresh}/${crypto.randomUUID()}`;
    try {
      await writeSynced(temporary, body);
      if (!this.#isTidy) await removeLeftOvers(fresh, temporary);
      this.#isTidy = true;
      await this.#place(temporary, `${this.#root}/${name}`);
    } catch (error) {
      await Deno.remove(temporary).catch(() => {});
      throw toProblem("write", `${this.#root}/${name}`, error);
    }
  }

  async get(name: string, range?: ByteRange): Promise<Uint8Array> {
    checkName(name);
    const bytes = range?.length ?? (await this.#inTime(this.#look(name)))?.bytes ?? 0;
    return await this.#inTime(this.#get(name, range), bytes / SLOWEST_BYTES_PER_MS);
  }

  async #get(name: string, range: ByteRange | undefined): Promise<Uint8Array> {
    await this.#mustBeMounted();
    const path = `${this.#root}/${name}`;
    try {
      if (range === undefined) return await Deno.readFile(path);
      using file = await Deno.open(path);
      const { size } = await file.stat();
      const bytes = new Uint8Array(Math.max(0, Math.min(range.length, size - range.offset)));
      await file.seek(range.offset, Deno.SeekMode.Start);
      let done = 0;
      while (done < bytes.length) {
        const count = await file.read(bytes.subarray(done));
        if (count === null) break;
        done += count;
      }
      return bytes.subarray(0, done);
    } catch (error) {
      throw toProblem("read", path, error);
    }
  }

  async *list(prefix: string, after = ""): AsyncIterable<ListedObject> {
    await this.#inTime(this.#mustBeMounted());
    const read = (folder: string) => this.#inTime(this.#read(folder));
    for await (const { name } of walkNames(read, prefix, after)) {
      const listed = await this.#inTime(this.#look(name));
      if (listed !== undefined) yield listed;
    }
  }

  async remove(names: readonly string[]): Promise<void> {
    names.forEach(checkName);
    await this.#inTime(this.#remove(names), names.length * REMOVAL_MS);
  }

  async #remove(names: readonly string[]): Promise<void> {
    await this.#mustBeMounted();
    const changed = new Set<string>();
    for (const name of names) {
      const path = `${this.#root}/${name}`;
      try {
        await Deno.remove(path);
        changed.add(parentOf(path));
      } catch (error) {
        if (!(error instanceof Deno.errors.NotFound)) throw toProblem("remove", path, error);
      }
    }
    // Manifests go before what they name: none may come back after a power loss.
    for (const folder of changed) {
      try {
        await syncFolder(await this.#removeEmpty(folder));
      } catch (error) {
        if (!(error instanceof Deno.errors.NotFound)) throw toProblem("sync", folder, error);
      }
    }
  }

  /** Entries of a folder, as {@link walkNames} wants them. */
  async #read(folder: string): Promise<{ readonly name: string }[]> {
    const path = `${this.#root}/${folder}`;
    try {
      const entries = await Array.fromAsync(Deno.readDir(path));
      return entries.filter(({ name }) => !name.includes("~"))
        .map(({ name, isDirectory }) => ({ name: folder + name + (isDirectory ? "/" : "") }));
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return [];
      // An object is not a directory, so no names start with its own and a slash.
      if (error instanceof Deno.errors.NotADirectory && folder !== "") return [];
      throw toProblem("list", path, error);
    }
  }

  /** @returns Nothing if it has been removed. */
  async #look(name: string): Promise<ListedObject | undefined> {
    const path = `${this.#root}/${name}`;
    try {
      const { size, mtime } = await Deno.stat(path);
      return { name, bytes: size, modifiedAt: mtime?.getTime() ?? 0 };
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return undefined;
      throw toProblem("look up", path, error);
    }
  }

  async #mustBeMounted(): Promise<void> {
    const mark = `${this.#base}/${MARK}`;
    try {
      await Deno.stat(mark);
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw toProblem("look up", mark, error);
      throw new StoreProblem(
        "unreachable",
        `Repository "${this.#base}" does not exist or is not mounted: it has no file "${MARK}"; ` +
          "for a new repository, create that file empty in its directory",
      );
    }
  }

  #inTime<T>(work: Promise<T>, moreMs = 0): Promise<T> {
    return inTime(work, this.#silenceMs + moreMs, `Directory "${this.#base}" is not responding`);
  }

  /** Gives a file its name, for good. */
  async #place(from: string, to: string): Promise<void> {
    const folder = parentOf(to);
    for (let tries = 1;; tries++) {
      await this.#makeFolder(folder);
      try {
        await Deno.rename(from, to);
        return await syncFolder(folder);
      } catch (error) {
        this.#folders.delete(folder);
        if (!(error instanceof Deno.errors.NotFound) || tries === PLACE_TRIES) throw error;
      }
    }
  }

  async #makeFolder(folder: string): Promise<void> {
    if (this.#folders.has(folder)) return;
    try {
      await Deno.mkdir(folder, { recursive: true, ...OWN_DIR });
      // The process that made one of them may not have synced it yet.
      for (let at = folder; at !== this.#base; at = parentOf(at)) await syncFolder(parentOf(at));
    } catch (error) {
      throw toProblem("make", folder, error);
    }
    this.#folders.add(folder);
  }

  /** @returns The innermost folder that is left. */
  async #removeEmpty(folder: string): Promise<string> {
    let at = folder;
    try {
      for (; at !== this.#root; at = parentOf(at)) {
        await Deno.remove(at);
        this.#folders.delete(at);
      }
    } catch {
      // It is in use.
    }
    return at;
  }
}

/** Ages are measured against the file `newest`, because this machine's clock may differ from that of the file system. */
async function removeLeftOvers(folder: string, newest: string): Promise<void> {
  try {
    const now = (await Deno.stat(newest)).mtime?.getTime() ?? 0;
    for await (const { name } of Deno.readDir(folder)) {
      const path = `${folder}/${name}`;
      const { mtime } = await Deno.stat(path);
      if (now - (mtime?.getTime() ?? 0) > LEFT_OVER_MS) await Deno.remove(path);
    }
  } catch {
    // They cost room and nothing else.
  }
}

async function writeSynced(path: string, body: Uint8Array): Promise<void> {
  using file = await Deno.open(path, { write: true, createNew: true, ...OWN_FILE });
  for (let done = 0; done < body.length;) done += await file.write(body.subarray(done));
  await file.sync();
}

async function syncFolder(path: string): Promise<void> {
  using folder = await Deno.open(path, { read: true });
  await folder.sync();
}

const KINDS: Readonly<Record<string, StoreProblemKind>> = {
  ENOENT: "absent",
  EACCES: "denied",
  EPERM: "denied",
  EROFS: "denied",
  ENOSPC: "full",
  EDQUOT: "full",
  EMFILE: "busy",
  ENFILE: "busy",
};

function toProblem(verb: string, path: string, error: unknown): StoreProblem {
  if (error instanceof StoreProblem) return error;
  const text = messageOf(error);
  const kind = KINDS[String((error as { code?: unknown } | null)?.code)] ??
    (error instanceof Deno.errors.NotFound ? "absent" : "unreachable");
  return new StoreProblem(kind, `Cannot ${verb} "${path}": ${text}`, { cause: error });
}
