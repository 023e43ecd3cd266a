// Records that a clone of this cluster has written to a follower, so that the duplication stays stopped across failovers, and
// records the operator's decision. docs/internals/duplication.md, "Clones of a master".

import { type TableId, tableOf } from "../../../src/base/ids.ts";
import { background, isTransient } from "../../../src/observe/background.ts";
import type { DupRecord } from "../../../src/schema/dup_records.ts";
import { refuse } from "../leader_tasks.ts";
import type { OwnTables, SharedTable } from "./own_tables.ts";
import type { RegionDriver } from "./region_driver.ts";

const LOOK_MS = 5000;

/** See the file comment. */
export class DivergenceWatch {
  readonly #driver: RegionDriver;
  #lookAt = -Infinity;

  constructor(driver: RegionDriver) {
    this.#driver = driver;
  }

  tick(): void {
    const { clock } = this.#driver.host;
    if (clock.now().mono < this.#lookAt) return;
    this.#lookAt = Infinity;
    void background("dup_divergence", () => this.look(), [isTransient])
      .finally(() => this.#lookAt = clock.now().mono + LOOK_MS);
  }

  /** @throws {StoreError} */
  async look(): Promise<void> {
    const { tables, servers, host: { logger } } = this.#driver;
    const shared = [...tables.shared()].filter(({ dups }) => dups.size > 0);
    // A forced switch is a decision for the other cluster's rows.
    for (const { info, dups } of shared.filter((table) => !isMaster(table))) {
      for (const [id, { divergence }] of dups) {
        if (divergence !== undefined) await change(tables, info.tableId, id, settled);
      }
    }
    const led = shared.filter(isMaster).map(({ info }) => info.tableId);
    for (const { partition, dup } of await servers.stopped(led)) {
      if (!this.#driver.leads || !led.includes(tableOf(partition))) continue;
      await change(tables, tableOf(partition), dup, (record, { info }) => {
        if (record.divergence !== undefined) return undefined;
        const details = { table: info.name, cluster: tables.nameOf(record.cluster) };
        logger.error("A clone has written to a follower, so replication has stopped", details);
        return { ...record, state: "paused", divergence: "stopped" };
      });
    }
  }
}

/** Stores a step of `settle_dup`. @throws {StoreError} */
export function settle(
  tables: OwnTables,
  table: TableId,
  dup: number,
  action: "discard" | "merge" | "settled",
): Promise<void> {
  return change(tables, table, dup, (record) => {
    const { divergence } = record;
    if (action === "settled") {
      if (divergence === "stopped") refuse("The duplication has stopped again: run settle_dup");
      return divergence && settled(record);
    }
    if (divergence === undefined) {
      refuse("The duplication has not diverged; compare_dup finds and repairs differing rows");
    }
    const next = action === "merge" ? "merging" : "discarding";
    if (divergence !== "stopped" && divergence !== next) {
      refuse(
        `settle_dup has begun ${divergence} the clone's rows: repeat it with the same options`,
      );
    }
    return { ...record, state: "running", divergence: next };
  });
}

function isMaster({ role }: SharedTable): boolean {
  return role?.masters.includes(role.self) === true;
}

function settled({ divergence: _, ...record }: DupRecord): DupRecord {
  return { ...record, state: "running" };
}

async function change(
  tables: OwnTables,
  table: TableId,
  dup: number,
  decide: (record: DupRecord, table: SharedTable) => DupRecord | undefined,
): Promise<void> {
  await tables.change(table, (now) => {
    const record = now.dups.get(dup);
    const next = record && decide(record, now);
    return next && { dups: new Map([[dup, next]]) };
  });
}
