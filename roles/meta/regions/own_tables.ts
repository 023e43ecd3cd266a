// Tables of this cluster as duplications see them: read from the leader's state, changed through its core. Invariant: a
// change is made of the table as it is: after a quicker change it is looked at again.

import { Err, StoreError } from "../../../src/base/errors.ts";
import type { TableId } from "../../../src/base/ids.ts";
import type { MetaCore } from "../../../src/meta/meta.ts";
import {
  type ClusterRecord,
  dupEnv,
  type DupOrigin,
  type DupRecord,
  type DupRole,
  nameOfCluster,
  ORIGIN_ENV,
  ROLE_ENV,
  type TableDups,
  tableDups,
} from "../../../src/schema/dup_records.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import type { CoreView } from "../cluster_view.ts";
import type { MetaAsk } from "../watch/meta_ask.ts";

/** A table with what its variables say. */
export interface SharedTable extends TableDups {
  readonly info: TableInfo;
}

/** What is to be stored of a table. */
export interface SharedChange {
  readonly role?: DupRole;
  readonly origin?: DupOrigin;
  /** By number; `undefined` = it ends. */
  readonly dups?: ReadonlyMap<number, DupRecord | undefined>;
}

/** Others change the table, too, but not for long. */
const TRIES = 10;

/** See the file comment. */
export class OwnTables {
  readonly view: CoreView;
  readonly #core: Pick<MetaCore, "reign">;
  readonly #ask: MetaAsk;
  readonly #pause: (ms: number) => Promise<void>;

  constructor(
    core: Pick<MetaCore, "reign">,
    view: CoreView,
    ask: MetaAsk,
    pause: (ms: number) => Promise<void>,
  ) {
    this.#core = core;
    this.view = view;
    this.#ask = ask;
    this.#pause = pause;
  }

  get clusters(): readonly ClusterRecord[] {
    return this.#core.reign?.clusters.records ?? [];
  }

  /** This cluster. @throws {StoreError} If it has no id yet */
  get self(): ClusterRecord {
    const self = this.clusters.find((one) => one.self);
    if (self !== undefined) return self;
    if (this.#core.reign === undefined) throw new StoreError(Err.FORWARD_TO_OTHERS, "");
    const text =
      "This cluster has no ID yet, which duplication requires: add_cluster NAME ID --self";
    throw new StoreError(Err.INVALID_STATE, text);
  }

  /** Another cluster, or this one. @throws {StoreError} If it is not known */
  cluster(name: string): ClusterRecord {
    const found = this.clusters.find((one) => one.name === name);
    if (found !== undefined) return found;
    const known = this.clusters.map((one) => one.name).join(", ") || "none";
    const text = this.view.tableNamed(name) === undefined
      ? `Unknown cluster "${name}"; known clusters: ${known}. See add_cluster`
      : `"${name}" is a table, not a cluster: the table comes first; known clusters: ${known}`;
    throw new StoreError(Err.OBJECT_NOT_FOUND, text);
  }

  nameOf(id: number): string {
    return nameOfCluster(this.clusters, id);
  }

  /** @throws {StoreError} If there is no such table */
  named(name: string): SharedTable {
    const info = this.view.tableNamed(name);
    if (info !== undefined) return { info, ...tableDups(info.envs) };
    const text = this.clusters.some((one) => one.name === name)
      ? `"${name}" is a cluster, not a table: the table comes first`
      : `Table "${name}" does not exist`;
    throw new StoreError(Err.APP_NOT_EXIST, text);
  }

  byId(id: TableId): SharedTable | undefined {
    const info = this.view.table(id);
    return info && { info, ...tableDups(info.envs) };
  }

  /** All that were ever duplicated. */
  *shared(): Iterable<SharedTable> {
    for (const info of this.view.tables) {
      if (info.envs.has(ROLE_ENV)) yield { info, ...tableDups(info.envs) };
    }
  }

  /**
   * Stores a change of a table.
   *
   * @param decide Makes it of the table as it is now; `undefined` = nothing is to be changed.
   * @throws {StoreError}
   */
  async change(
    id: TableId,
    decide: (table: SharedTable) => SharedChange | undefined,
  ): Promise<SharedTable> {
    for (let tries = 1;; tries++) {
      const table = this.byId(id);
      if (table === undefined) {
        throw new StoreError(Err.APP_NOT_EXIST, "The table no longer exists");
      }
      const change = decide(table);
      if (change === undefined) return table;
      const { name, revision } = table.info;
      const { error, detail, answer } = await this.#ask("changeDups", {
        table: name,
        revision,
        ...envsOf(change),
      });
      if (answer !== undefined) return { info: answer.table, ...tableDups(answer.table.envs) };
      const isOvertaken = error === Err.TRY_AGAIN || error === Err.BUSY;
      if (!isOvertaken || tries >= TRIES) throw new StoreError(error, detail);
      await this.#pause(20 * tries);
    }
  }
}

/** The table that all copies are of: this one, if it was never a copy. */
export function originOf(self: ClusterRecord, { info, origin }: SharedTable): DupOrigin {
  return origin ?? { cluster: self.id, table: info.tableId, createdAt: info.createdAt };
}

/** In seconds; "0" if the table has none. */
export function defaultTtlOf({ envs }: SharedTable["info"]): string {
  return envs.get("default_ttl") ?? "0";
}

function envsOf({ role, origin, dups = new Map() }: SharedChange) {
  const set = new Map<string, string>();
  const remove: string[] = [];
  if (role !== undefined) set.set(ROLE_ENV, JSON.stringify(role));
  if (origin !== undefined) set.set(ORIGIN_ENV, JSON.stringify(origin));
  for (const [id, dup] of dups) {
    if (dup === undefined) remove.push(dupEnv(id));
    else set.set(dupEnv(id), JSON.stringify(dup));
  }
  return { set, remove };
}
