// Other clusters, and the tables that live in them too, as asked of the meta leader: `cluster.admin.regions`. See
// docs/operate/cross-region-replication.md.

import type { ClusterRecord } from "../schema/dup_records.ts";
import {
  AddDup,
  Clusters,
  CompareDup,
  ControlDup,
  type DupStatusOfTable,
  QueryDup,
  SwitchDup,
} from "../schema/messages/regions_rpc.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import { Err, StoreError } from "../base/errors.ts";
import { type CompareDupOptions, Comparison, type DupComparison } from "./dup_comparison.ts";
import { checkOptions, type NamesOf } from "./option_names.ts";
import { partlyDone } from "./options.ts";
import type { MetaCalls } from "./routes/meta_client.ts";

/** How a table is to live in another cluster. */
export interface AddDupOptions {
  /** Its name there. @default the same */
  readonly remoteTable?: string;
  /** @default as here */
  readonly remoteReplicas?: number;
  /** @default as here */
  readonly remotePartitions?: number;
  /** Both clusters take writes. @default false */
  readonly peer?: boolean;
  /** The other side has the rows already. @default false */
  readonly noCopy?: boolean;
  /**
   * The other cluster speaks the protocol of Apache Pegasus: its writes are taken ("in"), or those of this one are shipped
   * there, too ("both").
   *
   * @default "no"
   */
  readonly thrift?: "no" | "in" | "both";
}

const ADD_DUP_OPTIONS: NamesOf<AddDupOptions> = {
  remoteTable: true,
  remoteReplicas: true,
  remotePartitions: true,
  peer: true,
  noCopy: true,
  thrift: true,
};

const COMPARE_DUP_OPTIONS: NamesOf<CompareDupOptions> = {
  repair: true,
  dropUnseen: true,
  wholeHashKeys: true,
  onRows: true,
  signal: true,
  pauseMs: true,
};

/** Both clusters have their say, and a table is made. */
const SHARE_MS = 60_000;

/** Cross-region replication, also called duplication: `cluster.admin.regions`. */
export class Regions {
  readonly #meta: MetaCalls;

  /** @internal */
  constructor(meta: MetaCalls) {
    this.#meta = meta;
  }

  /** Lists the registered clusters, including this one. */
  async list(): Promise<ClusterRecord[]> {
    return (await this.#meta.ask(Clusters, { add: undefined })).clusters;
  }

  /**
   * Registers another cluster, or this one if `self` is true.
   *
   * @param id From 1 to 127. It can never be changed.
   * @param metas The cluster's meta servers. For this cluster, the addresses at which other
   * clusters reach it, if they differ.
   */
  async add(name: string, id: number, metas: readonly string[], self = false): Promise<void> {
    const add = { name, id, metas: [...metas], self };
    await this.#meta.change(Clusters, { add });
  }

  /**
   * Starts replicating a table to another cluster.
   *
   * @returns The id of the duplication, whether it already existed, and the table's users that the
   * other cluster would refuse. If the options name a partition or replica count, it includes the
   * remote table's counts, because an existing table keeps its own.
   */
  async share(
    table: string,
    cluster: string,
    options: AddDupOptions = {},
  ): Promise<ResponseOf<typeof AddDup>> {
    checkOptions("share", options, ADD_DUP_OPTIONS);
    const { remoteTable = "", remoteReplicas = 0, remotePartitions = 0 } = options;
    const { peer = false, noCopy = false, thrift = "no" } = options;
    const remote = { remoteTable, remoteReplicas, remotePartitions };
    const request = { table, cluster, ...remote, peer, noCopy, thrift };
    return await this.#meta.change(AddDup, request, SHARE_MS);
  }

  /**
   * Starts, pauses, removes or otherwise changes a duplication.
   *
   * @param dup Its id. With "dismiss", the id of a cluster that accepts writes of the table but is
   * no duplication target; deletes are then no longer retained for it.
   * @param action "discard", "merge" and "settled" are the steps of the shell's `settle_dup`.
   * @param options "remove" is refused while writes have not been shipped, unless `force` is set.
   * @returns A description of the remaining manual steps, or "".
   */
  async change(
    table: string,
    dup: number,
    action: RequestOf<typeof ControlDup>["action"],
    options: { readonly force?: boolean } = {},
  ): Promise<string> {
    checkOptions("change", options, { force: true });
    const request = { table, dup, action, force: options.force };
    return (await this.#meta.change(ControlDup, request, SHARE_MS)).detail;
  }

  /** Returns the state of the duplications of one table, or of all tables. */
  async status(table = ""): Promise<DupStatusOfTable[]> {
    return (await this.#meta.ask(QueryDup, { table })).dups;
  }

  /**
   * Moves the writes of a table to another cluster without losing any. With `force`, this cluster
   * takes them over even if the other one has not shipped everything.
   *
   * @param options `allowIncomplete` permits a forced switch before the first copy has finished, and
   * `allowTtlChange` a switch to a cluster with another `default_ttl`.
   * @returns A description of the result.
   */
  async switchTo(
    table: string,
    cluster: string,
    force = false,
    options: { readonly allowIncomplete?: boolean; readonly allowTtlChange?: boolean } = {},
  ): Promise<string> {
    checkOptions("switchTo", options, { allowIncomplete: true, allowTtlChange: true });
    const { allowIncomplete, allowTtlChange } = options;
    const request = { table, cluster, force, allowIncomplete, allowTtlChange };
    return (await this.#meta.change(SwitchDup, request, SHARE_MS)).detail;
  }

  /**
   * Finds the rows that differ between this cluster and the target of a duplication. With
   * `repair`, it writes them again.
   */
  async compare(
    table: string,
    dup: number,
    options: CompareDupOptions = {},
  ): Promise<DupComparison> {
    checkOptions("compare", options, COMPARE_DUP_OPTIONS);
    const status = (await this.status(table)).find((one) => one.dup === dup);
    if (status === undefined) {
      throw new StoreError(Err.OBJECT_NOT_FOUND, `There is no duplication ${dup} of "${table}"`);
    }
    // Both looking and writing again may be repeated.
    const { findMs, signal } = this.#meta.patience;
    const call = { timeoutMs: SHARE_MS, attemptMs: SHARE_MS, findMs };
    const ask = (part: Omit<RequestOf<typeof CompareDup>, "table" | "dup">) =>
      this.#meta.ask(CompareDup, { table, dup, ...part }, call);
    try {
      return await new Comparison(ask, status, options).run();
    } catch (error) {
      const mayHaveRepaired = options.repair === true && signal?.aborted === true;
      throw mayHaveRepaired ? partlyDone("Some rows may have been repaired", error) : error;
    }
  }
}
