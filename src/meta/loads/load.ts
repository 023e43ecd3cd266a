// One load of tables from outside into a table, as meta's leader leads it: which server it asks for what, and when a step is over.
// Invariants: nothing is taken in before every member of every partition has its part, checked; from then on the load goes
// to its end, also over a change of leaders, because members tell what they have done. docs/develop/bulk-load.md, "Loading".

import type { Starter } from "../../schema/access.ts";
import { formatPartition, NO_NODE, type NodeId, type PartitionId } from "../../base/ids.ts";
import type { LoadStatus, TakePart } from "../../schema/messages/part_rpc.ts";
import type { RequestOf, ResponseOf } from "../../schema/messages/rpc.ts";
import type { PartitionConfig } from "../../schema/types.ts";
import type { ClusterView } from "../cluster_view.ts";
import { type DupRole, tableDups, takesWrites } from "../../schema/dup_records.ts";
import { membersOf } from "../state/config_change.ts";

/** What meta's store has of a load. */
export interface StoredLoad {
  readonly load: number;
  readonly tableId: number;
  readonly store: string;
  readonly folder: string;
  readonly sha256: string;
  readonly parts: number;
  readonly rows: number;
  /** Of them, when the load began; absent: an older version did not count. */
  readonly expired?: number;
  readonly replace: boolean;
  readonly state: Exclude<LoadStatus["state"], "none">;
  /** Why it failed. */
  readonly detail: string;
  readonly startedAt: number;
  readonly endedAt: number;
  /** When this load or an earlier one last finished changing the table, Unix ms. */
  readonly loadedAt?: number;
  /** Absent = no rights were asked for. */
  readonly by?: Starter | undefined;
}

type Report = ResponseOf<typeof TakePart>;
type Step = RequestOf<typeof TakePart>["step"];

/** One question to one server. */
export interface LoadOrder {
  readonly node: NodeId;
  readonly partition: PartitionId;
  readonly step: Step;
}

/** What a member said last. */
interface Member {
  report: Report | undefined;
  /** Why it did not answer. */
  trouble: string;
  isAsked: boolean;
  askAt: number;
}

/** Between two questions to one member, ms. */
const ASK_MS = 500;
const TAKE_ASK_MS = 50;
/** Partitions of one primary that take their parts in at a time. */
const TAKING_MAX = 2;
/** A load in which nothing moves for so long while parts are copied has failed, ms. */
const PATIENCE_MS = 3_600_000;
/** After the end members are told to forget their parts, for so long, ms. */
const RELEASE_MS = 60_000;

/** See the file comment. */
export class Load {
  stored: StoredLoad;
  readonly #members = new Map<string, Member>();
  readonly #taken = new Set<PartitionId>();
  /** Of those, partitions whose rows are in the log, too. */
  readonly #logged = new Set<PartitionId>();
  readonly #released = new Set<string>();
  #movedAt: number;
  #moved = -1;
  #endedAt: number | undefined;

  /** @param now Monotonic ms. */
  constructor(stored: StoredLoad, now: number) {
    this.stored = stored;
    this.#movedAt = now;
  }

  /** Whether another load of the table may begin. */
  get isOver(): boolean {
    const { state } = this.stored;
    return state === "succeeded" || state === "canceled" || state === "failed";
  }

  /** Questions that are due; each counts as asked. */
  orders(view: ClusterView, now: number): LoadOrder[] {
    const { state, tableId } = this.stored;
    if (this.isOver) return this.#releases(view.partitions(tableId), view, now);
    if (view.table(tableId) === undefined) return [];
    const configs = this.#parents(view);
    const isShared = this.#roleIn(view) !== undefined;
    const taking = new Map<NodeId, number>();
    const orders: LoadOrder[] = [];
    for (const config of configs) {
      const { partition, primary } = config;
      if (this.#taken.has(partition) && (!isShared || this.#logged.has(partition))) continue;
      const count = taking.get(primary) ?? 0;
      const takes = state === "ingesting" && this.#isReady(config, isShared) && count < TAKING_MAX;
      if (takes) taking.set(primary, count + 1);
      for (const node of membersOf(config)) {
        if (!view.isAlive(node)) continue;
        const step = state === "paused" ? "pause" : takes && node === primary ? "take" : "copy";
        const member = this.#member(node, partition);
        if (member.isAsked || now < member.askAt) continue;
        member.isAsked = true;
        member.askAt = now + (step === "take" ? TAKE_ASK_MS : ASK_MS);
        orders.push({ node, partition, step });
      }
    }
    return orders;
  }

  /** @param report `undefined` = none came; `trouble` says why. */
  answered({ node, partition, step }: LoadOrder, report: Report | undefined, trouble = ""): void {
    if (step === "release") {
      if (report !== undefined) this.#released.add(keyOf(node, partition));
      return;
    }
    const member = this.#member(node, partition);
    member.isAsked = false;
    member.trouble = trouble;
    if (report !== undefined) member.report = report;
  }

  /** How the load stands from now on; `undefined` = as before. The caller stores it first. */
  next(view: ClusterView, now: number): Pick<StoredLoad, "state" | "detail"> | undefined {
    const { state, tableId, parts } = this.stored;
    if (this.isOver || state === "paused") {
      this.#movedAt = now;
      return undefined;
    }
    if (view.table(tableId) === undefined) {
      // Some of its rows may be taken in. If the table is recalled, the others follow.
      const mayGoOn = state === "ingesting" &&
        [...view.dropped].some((table) => table.tableId === tableId);
      return mayGoOn ? undefined : { state: "canceled", detail: "The table was dropped" };
    }
    const configs = this.#parents(view);
    for (const config of configs) {
      if (this.#isTaken(config)) this.#taken.add(config.partition);
      if (this.#isLogged(config)) this.#logged.add(config.partition);
    }
    const role = this.#roleIn(view);
    const isShared = role !== undefined;
    if (isShared && !takesWrites(role)) {
      const detail = `Another cluster now accepts the table's writes, and ${this.#taken.size} of ` +
        `${parts} partitions had ingested their rows`;
      const mayLack = state === "ingesting" && this.stored.replace;
      const lacks = mayLack
        ? "; rows that the dataset replaces may be deleted in all clusters"
        : "";
      return { state: "failed", detail: `${detail}${lacks}: load the dataset there` };
    }
    const isThrough = !isShared || this.#logged.size === parts;
    if (this.#taken.size === parts && isThrough) return { state: "succeeded", detail: "" };
    if (state === "ingesting") return this.#halved(configs);
    const failed = this.#failure(configs);
    if (failed !== undefined) return { state: "failed", detail: failed };
    if (configs.length === parts && configs.every((config) => this.#isReady(config, isShared))) {
      return { state: "ingesting", detail: "" };
    }
    const moved = this.#bytes().done +
      configs.filter((config) => this.#isReady(config, isShared)).length;
    if (moved !== this.#moved) {
      this.#moved = moved;
      this.#movedAt = now;
    }
    if (now - this.#movedAt < PATIENCE_MS) return undefined;
    return { state: "failed", detail: `No progress for an hour: ${this.#waitsFor(configs)}` };
  }

  status(view: ClusterView): Omit<LoadStatus, "backup"> {
    const { stored } = this;
    const configs = this.#parents(view);
    const { done, all } = this.#bytes();
    const isShared = this.#roleIn(view) !== undefined;
    const ready = configs.filter((config) => this.#isReady(config, isShared));
    const isDone = stored.state === "succeeded";
    const detail = this.isOver || stored.state === "paused"
      ? stored.detail
      : this.#waitsFor(configs);
    const { state, load, store, folder, replace, rows, expired = 0, startedAt, endedAt } = stored;
    return {
      state,
      load,
      store,
      folder,
      replace,
      rows,
      expired,
      startedAt,
      endedAt,
      detail,
      bytesAll: all,
      bytesDone: done,
      partitions: stored.parts,
      ready: isDone ? stored.parts : ready.length,
      taken: isDone ? stored.parts : this.#taken.size,
    };
  }

  #releases(configs: readonly PartitionConfig[], view: ClusterView, now: number): LoadOrder[] {
    this.#endedAt ??= now;
    if (now - this.#endedAt > RELEASE_MS) return [];
    return configs.flatMap((config) =>
      membersOf(config).flatMap((node): LoadOrder[] => {
        const { partition } = config;
        const member = this.#member(node, partition);
        const isDone = this.#released.has(keyOf(node, partition));
        if (isDone || now < member.askAt || !view.isAlive(node)) return [];
        member.askAt = now + ASK_MS;
        return [{ node, partition, step: "release" }];
      })
    );
  }

  #member(node: NodeId, partition: PartitionId): Member {
    const key = keyOf(node, partition);
    let member = this.#members.get(key);
    if (member === undefined) {
      member = { report: undefined, trouble: "", isAsked: false, askAt: 0 };
      this.#members.set(key, member);
    }
    return member;
  }

  /** The partitions that the table had when the load began: one that has become two answers for both. */
  #parents(view: ClusterView): readonly PartitionConfig[] {
    return view.partitions(this.stored.tableId).slice(0, this.stored.parts);
  }

  /**
   * The end of a load in which a partition became two before it had taken its part in, under a meta server that did not
   * know of the load. Its members refuse the part: half of the rows belong elsewhere.
   */
  #halved(configs: readonly PartitionConfig[]): Pick<StoredLoad, "state" | "detail"> | undefined {
    const { parts } = this.stored;
    const split = configs.filter(({ partition, count }) =>
      count > parts && !this.#taken.has(partition)
    );
    const failed = this.#failure(split);
    if (failed === undefined) return undefined;
    const detail = `${failed}; ${this.#taken.size} of ${parts} partitions had ingested their ` +
      "rows: load a dataset for the new partition count";
    return { state: "failed", detail };
  }

  /** Who writes a table that lives in several clusters. */
  #roleIn(view: ClusterView): DupRole | undefined {
    return tableDups(view.table(this.stored.tableId)?.envs ?? new Map()).role;
  }

  /** Whether all members have the part, as they said last, and bring its rows to other clusters if there are any. */
  #isReady(config: PartitionConfig, isShared: boolean): boolean {
    if (config.primary === NO_NODE) return false;
    return membersOf(config).every((node) => {
      const report = this.#members.get(keyOf(node, config.partition))?.report;
      if (isShared && report?.logged === "unknown") return false;
      return report?.state === "ready" || report?.state === "taken";
    });
  }

  #isLogged({ primary, partition }: PartitionConfig): boolean {
    return this.#members.get(keyOf(primary, partition))?.report?.logged === "all";
  }

  /** The primary answers for its partition: what it has applied is committed. */
  #isTaken({ primary, partition }: PartitionConfig): boolean {
    return this.#members.get(keyOf(primary, partition))?.report?.state === "taken";
  }

  #failure(configs: readonly PartitionConfig[]): string | undefined {
    for (const { node, partition, member } of this.#all(configs)) {
      if (member?.report?.state !== "failed") continue;
      return `Partition ${formatPartition(partition)} on ${node}: ${member.report.detail}`;
    }
    return undefined;
  }

  /** The first member that is not through, and what it says. */
  #waitsFor(configs: readonly PartitionConfig[]): string {
    const isIngesting = this.stored.state === "ingesting";
    for (const { node, partition, member } of this.#all(configs)) {
      const state = member?.report?.state;
      if (this.#taken.has(partition) || (state === "ready" && !isIngesting)) continue;
      const why = member?.trouble || member?.report?.detail || (state ?? "no response yet");
      return `${formatPartition(partition)} on ${node}: ${why}`;
    }
    const left = this.#taken.size - this.#logged.size;
    return isIngesting && left > 0
      ? `the rows of ${left} partitions are being shipped to other clusters through the log`
      : "";
  }

  #all(configs: readonly PartitionConfig[]) {
    return configs.flatMap((config) => {
      const { partition } = config;
      return membersOf(config).map((node) => {
        return { node, partition, member: this.#members.get(keyOf(node, partition)) };
      });
    });
  }

  #bytes(): { done: number; all: number } {
    let [done, all] = [0, 0];
    for (const { report } of this.#members.values()) {
      done += report?.bytesDone ?? 0;
      all += report?.bytesAll ?? 0;
    }
    return { done, all };
  }
}

function keyOf(node: NodeId, partition: PartitionId): string {
  return `${partition} ${node}`;
}
