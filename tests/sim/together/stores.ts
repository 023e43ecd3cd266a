// The store of backups as the processes of a simulated cluster reach it, and what of a database goes there: the model's rows as
// one table. Everything else about backups, archives and restores is production code.

import { createHash } from "node:crypto";
import type { Engine } from "../../../storage/engine/engine.ts";
import type { ListedObject, ObjectStore } from "../../../storage/objects/object_store.ts";
import type { BackupPart } from "../../../src/schema/backup_records.ts";
import { tableObject } from "../../../src/schema/backup_records.ts";
import { fetchObject } from "../../../storage/objects/part_reader.ts";
import { readApplied, readAppliedTimestamp } from "../../../storage/rows/apply.ts";
import type {
  FrozenPart,
  FrozenTable,
} from "../../../roles/replica/services/backup/part_folder.ts";
import type { OwnFolder } from "../../../roles/replica/services/backup/part_source.ts";
import { MemoryEngine } from "../memory_engine.ts";
import type { Scheduler } from "../scheduler.ts";
import type { WholeDisk } from "../whole_disk.ts";
import type { BodyOp } from "../../../src/schema/mutation_body.ts";

/** A store that answers one process, as long as that lives. */
export class ProcessStore implements ObjectStore {
  readonly #inner: ObjectStore;
  readonly #scheduler: Scheduler;
  readonly #owner: object;

  constructor(inner: ObjectStore, scheduler: Scheduler, owner: object) {
    this.#inner = inner;
    this.#scheduler = scheduler;
    this.#owner = owner;
  }

  put(name: string, body: Uint8Array, sha256: string): Promise<void> {
    return this.#answer(this.#inner.put(name, body, sha256));
  }
  get(name: string, range?: { offset: number; length: number }): Promise<Uint8Array> {
    return this.#answer(this.#inner.get(name, range));
  }
  remove(names: readonly string[]): Promise<void> {
    return this.#answer(this.#inner.remove(names));
  }
  async *list(prefix: string, after?: string): AsyncIterable<ListedObject> {
    const found: ListedObject[] = [];
    const read = async () => {
      for await (const object of this.#inner.list(prefix, after)) found.push(object);
    };
    await this.#answer(read());
    yield* found;
  }

  #answer<T>(result: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const come = (run: () => void) => {
        // Nothing reaches a process that is gone.
        if (this.#scheduler.isGone(this.#owner)) return;
        this.#scheduler.after(0, "answer of a store", this.#owner, run);
      };
      result.then((value) => come(() => resolve(value)), (error) => come(() => reject(error)));
    });
  }
}

/** Rows as the bytes of one table. */
function packRows(ops: readonly BodyOp[]): Uint8Array {
  const rows = ops.flatMap((op) => op.value !== undefined ? [op] : []);
  const size = rows.reduce((sum, { key, value }) => sum + 8 + key.length + value.length, 0);
  const bytes = new Uint8Array(size);
  const view = new DataView(bytes.buffer);
  let at = 0;
  for (const { key, value } of rows) {
    view.setUint32(at, key.length);
    view.setUint32(at + 4, value.length);
    bytes.set(key, at + 8);
    bytes.set(value, at + 8 + key.length);
    at += 8 + key.length + value.length;
  }
  return bytes;
}

function unpackRows(bytes: Uint8Array): BodyOp[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const rows: BodyOp[] = [];
  for (let at = 0; at < bytes.length;) {
    const valueAt = at + 8 + view.getUint32(at);
    const end = valueAt + view.getUint32(at + 4);
    const [key, value] = [bytes.slice(at + 8, valueAt), bytes.slice(valueAt, end)];
    rows.push({ key, value });
    at = end;
  }
  return rows;
}

/** The tables of a part as a database. */
export async function openPart({ files }: BackupPart, store: ObjectStore): Promise<Engine> {
  const engine = new MemoryEngine();
  for (const { name } of files) {
    engine.writeNow(unpackRows(await fetchObject(store, tableObject(name), name)));
  }
  return engine;
}

/** What the jobs of one process read, by path. */
export type FolderFiles = Map<string, Uint8Array>;

/** As PartFolder, in memory: the next process finds nothing, which it must bear. */
export class MemoryFolder implements OwnFolder {
  readonly path: string;
  readonly #disk: WholeDisk;
  readonly #files: FolderFiles;
  readonly #names = new Map<string, string>();
  readonly #known: Map<string, string>;
  #frozen: FrozenPart | undefined;

  /** @param known Content names of files that were read before. */
  constructor(path: string, disk: WholeDisk, files: FolderFiles, known: Map<string, string>) {
    this.path = path;
    this.#disk = disk;
    this.#files = files;
    this.#known = known;
  }

  get tailPath(): string {
    return `${this.path}/tail`;
  }

  async freeze(
    { enginePath }: { readonly enginePath: string },
    generation: number,
    { attempt, store }: Pick<FrozenPart, "attempt" | "store">,
  ): Promise<FrozenPart> {
    this.clear();
    const { content } = this.#disk.engine(enginePath);
    const engine = new MemoryEngine();
    engine.writeNow(content);
    const body = packRows(content);
    this.#files.set(this.tablePath(1), body);
    const hash = createHash("sha256").update(body).digest("hex");
    const table: FrozenTable = {
      level: 0,
      number: 1,
      bytes: body.length,
      smallest: "",
      largest: "",
      file: `${generation}.${hash}`,
    };
    const frozen: FrozenPart = {
      version: 1,
      requires: [],
      attempt,
      store,
      lastSequence: 1,
      nextFile: 2,
      tablesDecree: readApplied(engine),
      timestampUs: readAppliedTimestamp(engine),
      tables: [table],
    };
    await this.save(frozen);
    return frozen;
  }

  tablePath(number: number): string {
    return `${this.path}/${number}`;
  }

  openTail(): ReturnType<OwnFolder["openTail"]> {
    this.#files.set(this.tailPath, new Uint8Array(0));
    const write = (bytes: Uint8Array) => {
      const before = this.#files.get(this.tailPath)!;
      const all = new Uint8Array(before.length + bytes.length);
      all.set(before);
      all.set(bytes, before.length);
      this.#files.set(this.tailPath, all);
      return Promise.resolve(bytes.length);
    };
    return Promise.resolve({ write, [Symbol.dispose]: () => {} });
  }

  save(frozen: FrozenPart): Promise<void> {
    this.#frozen = frozen;
    return Promise.resolve();
  }
  load(): FrozenPart | undefined {
    return this.#frozen;
  }
  stored({ file, number }: FrozenTable, name: string): void {
    this.#names.set(file, name);
    this.#files.delete(this.tablePath(number));
  }
  storedNames(): Map<string, string> {
    return new Map(this.#names);
  }
  knownNames(): Map<string, string> {
    return new Map([...this.#known, ...this.#names]);
  }
  remember(names: ReadonlyMap<string, string>): void {
    for (const [file, name] of names) this.#known.set(file, name);
  }
  clear(): void {
    this.#frozen = undefined;
    for (const path of [...this.#files.keys()]) {
      if (path.startsWith(`${this.path}/`)) this.#files.delete(path);
    }
  }
  remove(): void {
    this.clear();
  }
}
