// Loads of tables from outside: asks members, stores each step before it counts, answers operators. Invariant: one load of a
// table at a time. The decisions are in src/meta/loads/load.ts. docs/develop/bulk-load.md, "Loading".

import { fromUtf8 } from "../../../src/base/bytes.ts";
import { Err, errorName, StoreError } from "../../../src/base/errors.ts";
import type { TableId } from "../../../src/base/ids.ts";
import type { StoredNode } from "../../../src/coordination/coordinator.ts";
import { Load, type LoadOrder, type StoredLoad } from "../../../src/meta/loads/load.ts";
import {
  BulkLoad,
  type LoadStatus,
  QueryBulkLoad,
  TakePart,
} from "../../../src/schema/messages/part_rpc.ts";
import type { RequestOf } from "../../../src/schema/messages/rpc.ts";
import type { Principal } from "../../../src/schema/access.ts";
import { tableDups, takesWrites } from "../../../src/schema/dup_records.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import type { ObjectStore } from "../../../storage/objects/object_store.ts";
import { SETS_FOLDER } from "../../process/backup_stores.ts";
import type { BackupTask } from "../backup/backup_task.ts";
import { CoreView } from "../cluster_view.ts";
import {
  handler,
  type LeaderTask,
  refuse,
  type TaskHost,
  type TaskReign,
} from "../leader_tasks.ts";
import { starterOf, whyEnded } from "../starter.ts";
import { suggestion } from "../../../src/config/suggest.ts";
import type { BulkSet } from "../../../src/schema/bulk_records.ts";
import { importUnchanged } from "../../../storage/fs/program_files.ts";

type Request = RequestOf<typeof BulkLoad>;

const ROOT = "/loads";
const ORDER_TIMEOUT_MS = 5000;

/** A load and the version of its node. */
interface Entry {
  readonly load: Load;
  version: number;
  /** A change is being stored. */
  isStoring: boolean;
  /** Users and table for which the one who began it was judged last. */
  judged?: readonly [users: unknown, table: TableInfo];
}

/** See the file comment. */
export class LoadTask implements LeaderTask {
  readonly name = "loads";
  readonly root = ROOT;
  readonly handlers = [
    handler(QueryBulkLoad, ({ table }) => this.#answer(table)),
    handler(BulkLoad, (request, who) => this.#answer(request.table, request, who)),
  ];
  readonly #host: TaskHost;
  /** Opens a folder of a store. */
  readonly #openStore: (store: string, folder: string) => Promise<ObjectStore>;
  readonly #backups: Pick<BackupTask, "backupAfterLoad">;
  readonly #view: CoreView;
  readonly #entries = new Map<number, Entry>();
  /** Tables that a load is being prepared for: from now on no split of them begins. */
  readonly #starting = new Set<TableId>();
  #reign: TaskReign | undefined;

  constructor(
    host: TaskHost,
    openStore: (store: string, folder: string) => Promise<ObjectStore>,
    backups: Pick<BackupTask, "backupAfterLoad">,
  ) {
    this.#host = host;
    this.#backups = backups;
    host.core.loadedAt = (table) => this.#entries.get(table)?.load.stored.loadedAt ?? 0;
    this.#openStore = openStore;
    this.#view = new CoreView(host.core);
    host.core.awaitLoads();
  }

  begin(reign: TaskReign, stored: readonly StoredNode[]): void {
    this.#reign = reign;
    this.#entries.clear();
    for (const { path, value, version } of stored) {
      if (path === ROOT) continue;
      const load = new Load(JSON.parse(fromUtf8(value)) as StoredLoad, this.#now);
      this.#entries.set(load.stored.tableId, { load, version, isStoring: false });
    }
  }

  tick(): void {
    this.#tellLoading();
    for (const entry of this.#entries.values()) this.#lead(entry);
  }

  get #now(): number {
    return this.#host.clock.now().mono;
  }

  #tellLoading(): void {
    const loading = new Set(this.#starting);
    for (const [tableId, { load }] of this.#entries) if (!load.isOver) loading.add(tableId);
    this.#host.core.tellLoading(loading);
  }

  #lead(entry: Entry): void {
    if (entry.isStoring) return;
    const { load } = entry;
    const change = this.#ended(entry) ?? load.next(this.#view, this.#now);
    if (change !== undefined) {
      return void this.#change(entry, change).catch((error) => this.#reign!.restart(error));
    }
    for (const order of load.orders(this.#view, this.#now)) this.#ask(load, order);
  }

  /** While nothing is taken in, a load goes on only as long as the user who began it may begin it. */
  #ended(entry: Entry): Partial<StoredLoad> | undefined {
    const { stored } = entry.load;
    const { core } = this.#host;
    const table = this.#view.table(stored.tableId);
    if (table === undefined || !["copying", "paused"].includes(stored.state)) return undefined;
    const users = core.reign?.users;
    if (entry.judged?.[0] === users && entry.judged?.[1] === table) return undefined;
    const { by, store, folder, replace } = stored;
    const request = { table: table.name, action: "start", store, folder, replace } as const;
    const detail = whyEnded(this.#host, by, BulkLoad, { ...request, after: undefined });
    if (detail !== undefined) return { state: "canceled", detail };
    entry.judged = [users, table];
    return undefined;
  }

  #ask(load: Load, order: LoadOrder): void {
    const { stored } = load;
    const { node, partition, step } = order;
    const { load: number, store, folder, sha256, parts, replace } = stored;
    const body = { load: number, partition, step, store, folder, sha256, parts, replace };
    const to = this.#view.address(node, partition);
    this.#host.client.start(to, TakePart, body, ORDER_TIMEOUT_MS, (error, report, detail) => {
      if (error === Err.OK) return load.answered(order, report);
      load.answered(order, undefined, detail || errorName(error));
    });
  }

  /** Stores how a load stands from now on; then it counts. @throws {StoreError} */
  async #change(entry: Entry, change: Partial<StoredLoad>): Promise<void> {
    const { load } = entry;
    const isEnd = ["succeeded", "canceled", "failed"].includes(change.state ?? "");
    const endedAt = isEnd ? Math.floor(this.#host.clock.now().wall) : 0;
    const next: StoredLoad = {
      ...load.stored,
      ...change,
      endedAt,
      ...isEnd && load.stored.state === "ingesting" && { loadedAt: endedAt },
    };
    entry.isStoring = true;
    try {
      entry.version = await this.#reign!.save(next.tableId, next, entry.version);
      load.stored = next;
    } finally {
      entry.isStoring = false;
    }
    const { state, load: number, detail } = next;
    const table = this.#view.table(next.tableId)?.name ?? String(next.tableId);
    const isFailed = state === "failed";
    const details = { table, load: number, state, detail };
    this.#host.logger[isFailed ? "error" : "info"]("Bulk load", details);
  }

  // ---- operators ------------------------------------------------------------------------------------------------------

  async #answer(
    name: string,
    request?: Request,
    who?: Principal,
  ): Promise<{ status: LoadStatus }> {
    const table = this.#view.tableNamed(name);
    if (table === undefined) {
      throw new StoreError(Err.OBJECT_NOT_FOUND, `There is no table "${name}"`);
    }
    if (request?.action === "start") await this.#start(table, request, who);
    else if (request !== undefined) await this.#control(table, request.action);
    const load = this.#entries.get(table.tableId)?.load;
    if (load === undefined) return { status: NO_LOAD };
    const { loadedAt = 0 } = load.stored;
    const backup = load.isOver && loadedAt > 0
      ? this.#backups.backupAfterLoad(table, loadedAt)
      : "unneeded";
    return { status: { ...load.status(this.#view), backup } };
  }

  async #start(table: TableInfo, request: Request, who: Principal | undefined): Promise<void> {
    const { tableId, name, partitionCount } = table;
    const { store, folder, replace, after } = request;
    const running = this.#entries.get(tableId)?.load;
    if (running?.isOver === false || this.#starting.has(tableId)) {
      throw new StoreError(Err.INVALID_STATE, `A bulk load of table "${name}" is already running`);
    }
    if (after !== undefined && after !== (running?.stored.load ?? 0)) {
      const text = `Another bulk load of table "${name}" has started and finished since this ` +
        "request was sent";
      throw new StoreError(Err.INVALID_STATE, text);
    }
    const held = this.#host.core.reservations.whyNameHeld(name);
    if (held !== undefined) throw new StoreError(held.error, held.detail);
    const unsteady = this.#view.unsteady;
    if (unsteady !== "") throw new StoreError(Err.STATE_FREEZED, unsteady);
    this.#refuseSplit(table);
    const { role } = tableDups(table.envs);
    if (role !== undefined && !takesWrites(role)) {
      throw new StoreError(
        Err.INVALID_STATE,
        `Another cluster accepts the writes of table "${name}" (see query_dup): load the dataset ` +
          "there",
      );
    }
    this.#starting.add(tableId);
    this.#tellLoading();
    try {
      const sets = await this.#openStore(store, SETS_FOLDER);
      const { set, sha256 } = await findSet(sets, store, folder);
      if (partitionCount % set.parts.length !== 0) {
        refuse(
          `The dataset has ${set.parts.length} parts, but table "${name}" has ${partitionCount} ` +
            'partitions: build a matching one with "pegasus bulk make --partitions ' +
            `${partitionCount} ..."`,
        );
      }
      const { wall } = this.#host.clock.now();
      const expired = await countExpired(set, wall);
      const [startedAt, before] = [Math.floor(wall), running?.stored.load ?? 0];
      // A split may have been on its way to the store when this began.
      this.#refuseSplit(table);
      await this.#create({
        load: Math.max(startedAt, before + 1),
        tableId,
        store,
        folder,
        sha256,
        replace,
        parts: partitionCount,
        rows: set.rows,
        expired,
        state: "copying",
        detail: "",
        startedAt,
        endedAt: 0,
        loadedAt: running?.stored.loadedAt ?? 0,
        by: starterOf(who),
      });
    } finally {
      this.#starting.delete(tableId);
    }
  }

  /** @throws {StoreError} If the table is being split, or may be from one moment to the next. */
  #refuseSplit({ tableId, name, partitionCount }: TableInfo): void {
    const table = this.#host.core.reign?.cluster.tables.get(tableId);
    if (table === undefined || table.busy) {
      throw new StoreError(Err.BUSY, `Table "${name}" is being changed; try again`);
    }
    const { splitTo, partitionCount: now } = table.info;
    if (splitTo === 0 && now === partitionCount) return;
    throw new StoreError(Err.INVALID_STATE, `Table "${name}" is being split`);
  }

  async #create(stored: StoredLoad): Promise<void> {
    const { tableId } = stored;
    const before = this.#entries.get(tableId)?.version ?? -1;
    const version = await this.#reign!.save(tableId, stored, before);
    this.#entries.set(tableId, { load: new Load(stored, this.#now), version, isStoring: false });
  }

  async #control(table: TableInfo, action: "pause" | "restart" | "cancel"): Promise<void> {
    const entry = this.#entries.get(table.tableId);
    const state = entry?.load.stored.state;
    const wanted = action === "restart" ? ["paused"] : ["copying", "paused"];
    if (entry === undefined || !wanted.includes(state!) || entry.isStoring) {
      const why = state === "ingesting"
        ? "its rows are being ingested, which finishes within seconds"
        : `it is ${state ?? "not there"}`;
      throw new StoreError(
        Err.INVALID_STATE,
        `Cannot ${action} the bulk load of "${table.name}": ${why}`,
      );
    }
    const next = { pause: "paused", restart: "copying", cancel: "canceled" } as const;
    await this.#change(entry, { state: next[action], detail: "" });
  }
}

const NO_LOAD: LoadStatus = {
  state: "none",
  load: 0,
  store: "",
  folder: "",
  replace: false,
  rows: 0,
  expired: 0,
  startedAt: 0,
  endedAt: 0,
  bytesAll: 0,
  bytesDone: 0,
  partitions: 0,
  ready: 0,
  taken: 0,
  backup: "unneeded",
  detail: "",
};

// Finds the set that an operator names, or says what there is instead. docs/develop/bulk-load.md, "Loading"

/** Sets that are told to a caller who named none of them. */
const TOLD_MAX = 20;

/** A set, and the hash of its text, with which everything below can be proven. */
export interface FoundSet {
  readonly set: BulkSet;
  readonly sha256: string;
}

/**
 * Reads what a set says of itself.
 *
 * @param sets The folder of sets in a store. @param name Of the store, for people.
 * @throws {StoreProblem | Error}
 */
export async function findSet(sets: ObjectStore, name: string, folder: string): Promise<FoundSet> {
  const { readBulkSet, SET_FILE } = await importUnchanged(() =>
    import("../../../storage/objects/bulk_set.ts")
  );
  const { StoreProblem } = await importUnchanged(() =>
    import("../../../storage/objects/object_store.ts")
  );
  const { sha256Hex } = await importUnchanged(() =>
    import("../../../storage/objects/record_text.ts")
  );
  let text: Uint8Array;
  try {
    text = await sets.get(`${folder}/${SET_FILE}`);
  } catch (error) {
    if (!(error instanceof StoreProblem) || error.kind !== "absent") throw error;
    throw new Error(await whatIsThere(sets, name, folder), { cause: error });
  }
  return { set: await readBulkSet(() => Promise.resolve(text)), sha256: sha256Hex(text) };
}

async function whatIsThere(sets: ObjectStore, store: string, folder: string): Promise<string> {
  const known = await foldersIn(sets);
  const place = `its directory "${SETS_FOLDER}"`;
  const head = `There is no dataset "${folder}" in repository "${store}"`;
  if (known.length === 0) {
    return `${head}: ${place} is empty; "pegasus bulk make" builds datasets (see "help bulk_load")`;
  }
  // Who has just made it knows it by the name of its folder.
  const prefix = `${SETS_FOLDER}/`;
  const inner = folder.startsWith(prefix) ? folder.slice(prefix.length) : undefined;
  const hint = inner !== undefined && known.includes(inner.split("/")[0]!)
    ? `; say ${store}/${inner}`
    : suggestion(folder, known);
  return `${head}: ${place} has ${known.join(", ")}${hint}`;
}

async function foldersIn(sets: ObjectStore): Promise<string[]> {
  const known: string[] = [];
  let after: string | undefined = "";
  while (after !== undefined && known.length < TOLD_MAX) {
    const from: string = after;
    after = undefined;
    for await (const { name } of sets.list("", from)) {
      const folder = name.slice(0, Math.max(0, name.indexOf("/")));
      if (folder !== "") known.push(folder);
      // Behind everything in the folder: no name has this character.
      after = folder === "" ? name : `${folder}/~`;
      break;
    }
  }
  return known;
}

/** @param wall Unix ms @returns Rows that have expired already @throws {Error} If none is left */
export async function countExpired(set: BulkSet, wall: number): Promise<number> {
  const { expiredRows } = await importUnchanged(() =>
    import("../../../storage/objects/bulk_set.ts")
  );
  const expired = expiredRows(set, wall / 1000);
  if (expired === 0 || expired < set.rows) return expired;
  const [made, end] = [set.madeAt, set.lastEnd * 1000].map((ms) => new Date(ms).toISOString());
  throw new Error(
    `All ${set.rows} rows of the dataset have expired, the last one at ${end}. TTLs count from ` +
      `the time it was built, ${made}: build the dataset again`,
  );
}
