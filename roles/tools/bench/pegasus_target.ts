// The store of this project as the target of a benchmark, through the public client library.

import { sleep } from "../../../src/base/async.ts";
import type { Cluster, Table } from "../../../src/client/mod.ts";
import {
  aliveNodes,
  compactionsOf,
  isOpen,
  startCompaction,
} from "../../cluster/table_compaction.ts";
import { processorMsOf } from "../../server/remote_commands.ts";
import { Records, type RowLayout, Values } from "./row_layout.ts";
import type { Progress, Target } from "./workload.ts";

const POLL_MS = 200;

/** See row_layout.ts for how records become rows. */
export class PegasusTarget implements Target {
  readonly name = "pegasus";
  readonly #table: Table;
  readonly #records: Records;
  readonly #values: Values;
  readonly #cluster: Cluster;

  /** @param cluster Closed with this */
  constructor(cluster: Cluster, table: string, layout: RowLayout) {
    this.#cluster = cluster;
    this.#table = cluster.table(table);
    this.#records = new Records(layout);
    this.#values = new Values(layout.valueBytes);
  }

  get(record: number): Promise<unknown> {
    return this.#table.get(this.#records.hashKeyOf(record), this.#records.sortKeyOf(record));
  }

  set(record: number): Promise<unknown> {
    const { hashKey, sortKey } = this.#records.of(record);
    return this.#table.set(hashKey, sortKey, this.#values.next());
  }

  async scan(record: number): Promise<number> {
    const { rows } = await this.#table.multiGet(this.#records.hashKeyOf(record), {});
    return rows.length;
  }

  async multiSet(record: number): Promise<number> {
    const rows = this.#records.sortKeys.map((sortKey) => ({ sortKey, value: this.#values.next() }));
    await this.#table.multiSet(this.#records.hashKeyOf(record), rows);
    return rows.length;
  }

  async multiGet(record: number): Promise<number> {
    const { rows } = await this.#table.multiGet(
      this.#records.hashKeyOf(record),
      this.#records.sortKeys,
    );
    return rows.length;
  }

  incr(record: number): Promise<unknown> {
    const { hashKey, sortKey } = this.#records.of(record);
    return this.#table.incr(`n${hashKey}`, sortKey, 1n);
  }

  del(record: number): Promise<unknown> {
    return this.#table.del(this.#records.hashKeyOf(record), this.#records.sortKeyOf(record));
  }

  async transfer(from: number, to: number): Promise<unknown> {
    const keys = [from, to].map((record) => this.#records.of(record));
    return await this.#cluster.transact(async (tx) => {
      const table = tx.table(this.#table.name);
      await Promise.all(keys.map(({ hashKey, sortKey }) => table.get(hashKey, sortKey)));
      for (const { hashKey, sortKey } of keys) table.set(hashKey, sortKey, this.#values.next());
    });
  }

  async serverCpuMs(): Promise<number> {
    const { admin } = this.#cluster;
    const ask = async (node: string) =>
      processorMsOf(await admin.remoteCommand(node, "server-stat", []));
    const each = await Promise.all((await aliveNodes(admin)).map(ask));
    return each.reduce((sum, ms) => sum + ms, 0);
  }

  /** Compacts the table, so that the first reads after a load do not pay for its compactions. */
  async settle(progress: Progress, signal: AbortSignal): Promise<void> {
    const { admin } = this.#cluster;
    const { tableId } = await admin.tableConfig(this.#table.name);
    const nodes = await aliveNodes(admin);
    const begin = performance.now();
    await startCompaction(admin, nodes, tableId);
    while (!signal.aborted) {
      const all = (await Promise.all(nodes.map((node) => compactionsOf(admin, node, tableId))))
        .flat();
      const open = all.filter(isOpen).length;
      progress(all.length - open, all.length, (performance.now() - begin) / 1000);
      const failed = all.find(({ state }) => state === "failed");
      if (failed !== undefined) throw new Error(`${failed.node} ${failed.gpid}: ${failed.detail}`);
      if (open === 0) return;
      await sleep(POLL_MS);
    }
  }

  close(): Promise<void> {
    return this.#cluster.close();
  }
}
