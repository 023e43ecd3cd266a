// Asks the primaries of archived tables whether their log archive is behind. The repository cannot tell, because an archive that fails
// looks like an idle table there.

import type { Now } from "../../../src/base/clock.ts";
import type { TableId } from "../../../src/base/ids.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import { LateArchives } from "../../../src/schema/messages/backup_admin_rpc.ts";
import { ARCHIVE_ENV } from "../../../src/schema/table_envs.ts";
import { type CoreView, leadersOf } from "../cluster_view.ts";

const POLL_MS = 10_000;

/** See the file comment. */
export class ArchiveWatch {
  readonly #view: CoreView;
  readonly #client: RpcClient;
  /** The last response of each shard. One that stops responding keeps it until it leads nothing. */
  readonly #late = new Map<string, readonly TableId[]>();
  #pollAt = -Infinity;

  constructor(view: CoreView, client: RpcClient) {
    this.#view = view;
    this.#client = client;
  }

  isLate(table: TableId): boolean {
    return this.#late.values().some((tables) => tables.includes(table));
  }

  tick({ mono }: Now): void {
    if (mono < this.#pollAt) return;
    this.#pollAt = mono + POLL_MS;
    const archived = [...this.#view.tables].filter(({ envs }) => envs.has(ARCHIVE_ENV));
    const shards = new Set(
      archived.flatMap(({ tableId }) => [...leadersOf(this.#view, tableId, false).keys()]),
    );
    for (const shard of this.#late.keys()) if (!shards.has(shard)) this.#late.delete(shard);
    for (const shard of shards) {
      this.#client.call(shard, LateArchives, {}, POLL_MS)
        .then(({ tables }) => this.#late.set(shard, tables), () => {});
    }
  }
}
