// Where rows come from and where a set goes: files of this machine, or objects of the operator's stores, named
// STORE/FOLDER as `bulk_load` names them. Invariant: of a store no more is in memory than a piece of a file for each
// thread. docs/develop/bulk-load.md, "Stores".

import { SET_FILE } from "../../../storage/objects/bulk_set.ts";
import {
  checkName,
  type ObjectStore,
  StoreProblem,
} from "../../../storage/objects/object_store.ts";
import { sha256Hex } from "../../../storage/objects/record_text.ts";
import { openStore, SETS_FOLDER } from "../../process/backup_stores.ts";
import { commonFolder, folderColumns } from "../../rows/folder_columns.ts";
import { DONE, type FoundFile, isJobFile, unfinishedProblem } from "../../rows/input_files.ts";
import { LAKE_DIRECTORIES, refuseLakeTable } from "../../rows/lake_tables.ts";

/** A folder of a store, for any thread. */
export interface StoreFolder {
  /** The operator's file of stores. */
  readonly file: string;
  readonly store: string;
  /** The first folder below the store's url. */
  readonly top: string;
  /** What follows: names of objects begin so. */
  readonly rest: string;
}

/** A file of rows. In a store its path is STORE/TOP/REST, for people. */
export interface SourceFile extends FoundFile {
  readonly from?: StoreFolder;
}

/** Reads some bytes of a file; fewer only at its end. Files of this machine answer at once. */
export type ReadPiece = (offset: number, length: number) => Uint8Array | Promise<Uint8Array>;

/** Whether a path means this machine although there is a file of stores. */
export function isLocal(path: string, storesFile: string): boolean {
  return storesFile === "" || /^[./]/.test(path);
}

/** @throws {Error} If a path cannot be a folder of a store */
function storeFolder(path: string, file: string): StoreFolder {
  const [store = "", top = "", ...rest] = path.replace(/\/+$/, "").split("/");
  if (top === "") {
    throw new Error(
      `"${path}" is not a directory in a repository: expected REPOSITORY/DIRECTORY, or ./${path} for ` +
        "local files",
    );
  }
  checkName([top, ...rest].join("/"));
  return { file, store, top, rest: rest.join("/") };
}

/** @throws {Error} If the place for a set cannot be loaded from */
export function setFolder(path: string, file: string): StoreFolder {
  const folder = storeFolder(path, file);
  if (folder.top === SETS_FOLDER && folder.rest !== "") return folder;
  const name = path.slice(path.lastIndexOf("/") + 1);
  const wanted = `${folder.store}/${SETS_FOLDER}/${name === SETS_FOLDER ? "NAME" : name}`;
  throw new Error(
    `Cannot load from "${path}": datasets must be in a repository's directory "${SETS_FOLDER}", ` +
      `such as "${wanted}"`,
  );
}

/** Stores that this thread has opened. */
const opened = new Map<string, Promise<ObjectStore>>();

/** @param act `read`: files that others wrote. */
function openFolder({ file, store, top }: StoreFolder, act: "use" | "read"): Promise<ObjectStore> {
  const key = JSON.stringify([file, store, top, act]);
  let found = opened.get(key);
  if (found === undefined) opened.set(key, found = openStore(file, store, top, act));
  return found;
}

/**
 * The files that an input in a store means.
 *
 * @param around The folder in which names of folders are columns.
 * @throws {Error} As `inputFiles` does
 */
export async function storeFiles(
  path: string,
  storesFile: string,
  takesUnfinished: boolean,
  around = commonFolder([path.replace(/\/+$/, "")]),
): Promise<SourceFile[]> {
  const from = storeFolder(path, storesFile);
  const { store: name, top, rest } = from;
  const store = await openFolder(from, "read");
  const files: SourceFile[] = [];
  const markers = new Set<string>();
  const isInside = (object: string) => rest === "" || object.startsWith(`${rest}/`);
  // With its "/": beside "eu" there may be "eu-west", with names that cannot be read.
  const found = await Array.fromAsync(store.list(rest === "" ? "" : `${rest}/`));
  if (found.length === 0 && rest !== "" && await isFile(store, rest)) {
    found.push(...await Array.fromAsync(store.list(rest)));
  } else await refuseLakeTableAround(store, from);
  for (const object of found) {
    refuseLakeTable(`${name}/${top}/${object.name}`);
    const parts = object.name.slice(rest.length).split("/");
    if (parts.at(-1) === DONE) markers.add(object.name);
    // What begins so belongs to the programs that write the files.
    if (parts.some((part) => /^[._]/.test(part))) continue;
    const file = `${name}/${top}/${object.name}`;
    files.push({ path: file, size: object.bytes, columns: folderColumns(around, file), from });
  }
  if (files.length === 0) throw new Error(`There is no file in "${path}"`);
  if (takesUnfinished) return files;
  const known = new Map<string, boolean>();
  /** Whether a job has ended that wrote into this folder, or into one around it. */
  const isDone = async (folder: string): Promise<boolean> => {
    let answer = known.get(folder);
    if (answer === undefined) {
      const marker = folder === "" ? DONE : `${folder}/${DONE}`;
      const isThere = isInside(marker) ? markers.has(marker) : await has(store, marker);
      answer = isThere || (folder !== "" && await isDone(folderOf(folder)));
      known.set(folder, answer);
    }
    return answer;
  };
  for (const file of files) {
    if (!isJobFile(file.path) || await isDone(folderOf(nameIn(from, file.path)))) continue;
    throw unfinishedProblem(path, file.path);
  }
  return files;
}

/** The input may be one partition of a table. */
async function refuseLakeTableAround(store: ObjectStore, from: StoreFolder): Promise<void> {
  for (let folder = from.rest; folder !== "";) {
    folder = folderOf(folder);
    for (const directory of LAKE_DIRECTORIES) {
      const prefix = `${folder === "" ? "" : `${folder}/`}${directory}/`;
      try {
        for await (const { name } of store.list(prefix)) {
          refuseLakeTable(`${from.store}/${from.top}/${name}`);
        }
      } catch (error) {
        // The credentials may cover only the input.
        if (!(error instanceof StoreProblem) || error.kind !== "denied") throw error;
      }
    }
  }
}

function folderOf(name: string): string {
  return name.slice(0, Math.max(0, name.lastIndexOf("/")));
}

async function isFile(store: ObjectStore, object: string): Promise<boolean> {
  try {
    await store.get(object, { offset: 0, length: 0 });
    return true;
  } catch (error) {
    if (error instanceof StoreProblem && error.kind === "absent") return false;
    throw error;
  }
}

async function has(store: ObjectStore, object: string): Promise<boolean> {
  for await (const { name } of store.list(object)) return name === object;
  return false;
}

function nameIn({ store, top }: StoreFolder, path: string): string {
  return path.slice(store.length + top.length + 2);
}

/**
 * Opens a file of rows. What is wrong with it is told by the first reading, if it is in a store.
 *
 * @param aheadBytes Asked for at a time in a store, which takes milliseconds for each answer: for who reads in order.
 */
export function openSource(
  { path, size, from }: SourceFile,
  aheadBytes = 0,
): Disposable & { read: ReadPiece } {
  if (from !== undefined) {
    let start = 0;
    let ahead: Uint8Array = new Uint8Array();
    const read = async (offset: number, length: number) => {
      const wanted = Math.min(length, size - offset);
      if (wanted <= 0) return new Uint8Array();
      if (offset < start || offset + wanted > start + ahead.length) {
        ahead = await fetchPiece(offset, Math.max(wanted, aheadBytes));
        start = offset;
      }
      return ahead.subarray(offset - start, offset - start + wanted);
    };
    const fetchPiece = async (offset: number, length: number) => {
      const bytes = Math.min(length, size - offset);
      const store = await openFolder(from, "read");
      const piece = await store.get(nameIn(from, path), { offset, length: bytes });
      if (piece.length < bytes) {
        throw new Error(`"${path}" is truncated: another program changed it`);
      }
      return piece;
    };
    return { read, [Symbol.dispose]() {} };
  }
  const file = Deno.openSync(path);
  const read = (offset: number, length: number) => {
    const bytes = new Uint8Array(length);
    file.seekSync(offset, Deno.SeekMode.Start);
    return bytes.subarray(0, file.readSync(bytes) ?? 0);
  };
  return { read, [Symbol.dispose]: () => file.close() };
}

/** @throws {Error} If something stands where a set is to be */
export async function mustBeFreeIn(folder: StoreFolder): Promise<void> {
  const store = await openFolder(folder, "use");
  for await (const { name } of store.list(`${folder.rest}/`)) {
    const { store: of, top, rest } = folder;
    throw new Error(
      `"${of}/${top}/${rest}" already exists, with "${name.slice(rest.length + 1)}": remove it, ` +
        "or choose another directory",
    );
  }
}

/** Moves files of a set from this machine into its store, one after the other. @param names From the set's folder on */
export async function sendFiles(
  dir: string,
  names: readonly string[],
  folder: StoreFolder,
): Promise<void> {
  const store = await openFolder(folder, "use");
  for (const name of names) {
    const body = await Deno.readFile(`${dir}/${name}`);
    await store.put(`${folder.rest}/${name}`, body, sha256Hex(body));
    await Deno.remove(`${dir}/${name}`);
  }
}

/** Removes what a making that failed has put into a store: first what would say that it is whole. */
export async function removeFrom(folder: StoreFolder): Promise<void> {
  const store = await openFolder(folder, "use");
  await store.remove([`${folder.rest}/${SET_FILE}`]);
  const names = await Array.fromAsync(store.list(`${folder.rest}/`), ({ name }) => name);
  if (names.length > 0) await store.remove(names);
}
