// What a meta server tells to /metrics. Events are counted when they happen, the cluster is looked at for each
// scrape; only the leader knows it, so a standby has none of its gauges. List: docs/reference/metrics.md.

import type { MetaCore } from "../../src/meta/meta.ts";
import type { MetaNote } from "../../src/meta/state/io.ts";
import type { Metrics } from "../../src/observe/metrics.ts";
import { tableDups } from "../../src/schema/dup_records.ts";
import type { RunningMeta } from "./main_meta.ts";
import type { MetaAsk } from "./watch/meta_ask.ts";

const ROLES: readonly MetaCore["role"][] = ["standby", "loading", "leading"];
/** Alerts are built on these: they are there with 0 before the first one. */
const COUNTED: readonly MetaNote[] = [
  "nodeDead",
  "config",
  "cureGivenUp",
  "noCandidate",
  "foreignServer",
  "oldStore",
  "storeRefused",
  "nodeExcluded",
];

/** See the file comment. */
export class MetaMetrics {
  readonly #metrics: Metrics["meta"];

  constructor(metrics: Metrics["meta"]) {
    this.#metrics = metrics;
    for (const event of COUNTED) metrics.events.child(event);
  }

  /** Something happened inside the core. */
  noted(event: MetaNote): void {
    this.#metrics.events.child(event).add();
  }

  /** Looks at the cluster. */
  async collect({ core, ask }: Pick<RunningMeta, "core" | "ask">): Promise<void> {
    const { role, nodes, servers, partitions, pendingActions, dupMaster } = this.#metrics;
    for (const name of ROLES) role.child(name).set(name === core.role ? 1 : 0);
    for (const family of [nodes, servers, partitions, pendingActions, dupMaster]) family.clear();
    this.#metrics.degradedNodes.clear();
    this.#metrics.dupDiverged.clear();
    const { reign } = core;
    if (reign === undefined || !reign.started) return;
    const { aliveCount, knownCount } = reign.detector;
    nodes.child("alive").set(aliveCount);
    nodes.child("dead").set(knownCount - aliveCount);
    servers.child("alive").set(core.metaServers.length);
    servers.child("dead").set(core.deadMetaServers.length);
    const pending = pendingActions.child();
    for (const table of reign.cluster.tables.values()) {
      const { status, name, envs, tableId, createdAt } = table.info;
      const { role: shared, origin, dups } = tableDups(envs);
      if (status === "available" && dups.size > 0) {
        const isDiverged = dups.values().some(({ divergence }) => divergence !== undefined);
        this.#metrics.dupDiverged.child(name).set(isDiverged ? 1 : 0);
      }
      if (status === "available" && shared?.masters.length === 1) {
        const first = origin ?? { cluster: shared.self, table: tableId, createdAt };
        dupMaster.child(name, `${first.cluster}.${first.table}.${first.createdAt}`).set(
          shared.masters.includes(shared.self) ? 1 : 0,
        );
      }
      for (const { actions, inFlight } of table.partitions) {
        if (actions.length > 0 || inFlight !== undefined) pending.value++;
      }
    }
    await this.#collectHealth(ask);
    await this.#collectDegraded(ask);
  }

  async #collectDegraded(ask: MetaAsk): Promise<void> {
    const { answer } = await ask("listNodes", {});
    for (const { node, degradation } of answer?.nodes ?? []) {
      if (degradation === undefined) continue;
      this.#metrics.degradedNodes.child(node, degradation.state, degradation.cause).set(1);
    }
  }

  async #collectHealth(ask: MetaAsk): Promise<void> {
    const { partitions } = this.#metrics;
    const { answer } = await ask("listTables", { status: "available" });
    const names = new Map(answer?.tables.map(({ tableId, name }) => [tableId, name]));
    for (const health of answer?.health ?? []) {
      const table = names.get(health.tableId) ?? "unknown";
      const { healthy, unhealthy, writeUnhealthy, readUnhealthy } = health;
      // Each partition counts once: what cannot be read cannot be written, and is not healthy.
      partitions.child(table, "healthy").set(healthy);
      partitions.child(table, "degraded").set(unhealthy - writeUnhealthy);
      partitions.child(table, "unwritable").set(writeUnhealthy - readUnhealthy);
      partitions.child(table, "unreadable").set(readUnhealthy);
    }
  }
}
