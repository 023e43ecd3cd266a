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
import type { MetaClient, Patience } from "./routes/meta_client.ts";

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
  onRows: true,
  signal: true,
  pauseMs: true,
};

/** Both clusters have their say, and a table is made. */
const SHARE_MS = 60_000;

/** See the file comment. All methods throw {@link StoreError}. */
export class Regions {
  readonly #meta: MetaClient;
  readonly #patience: Patience;

  constructor(meta: MetaClient, patience: Patience) {
    this.#meta = meta;
    this.#patience = patience;
  }

  /** The clusters that this one knows, itself among them. */
  async list(): Promise<ClusterRecord[]> {
    const options = { ...this.#patience, isRead: true };
    return (await this.#meta.call(Clusters, { add: undefined }, options)).clusters;
  }

  /**
   * Makes a cluster known, or this one.
   *
   * @param id 1 to 127, for ever.
   * @param metas Its meta servers; of this cluster those that others reach it at, if they differ.
   */
  async add(name: string, id: number, metas: readonly string[], self = false): Promise<void> {
    const add = { name, id, metas: [...metas], self };
    await this.#meta.call(Clusters, { add }, this.#patience);
  }

  /**
   * Duplicates a table to another cluster.
   *
   * @returns Its number, whether it was there already, and the users of the table that that cluster would refuse; the
   * partitions and replicas of the table there if the options name a number of them: one that was there keeps its own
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
    return await this.#meta.call(
      AddDup,
      { table, cluster, ...remote, peer, noCopy, thrift },
      { ...this.#patience, timeoutMs: SHARE_MS },
    );
  }

  /**
   * Changes a duplication.
   *
   * @param dup Its number; with `dismiss` the id of a cluster that takes writes of the table, and that no cluster duplicates
   * it to: from then on deletes are not kept for it.
   * @returns What is left to be done, for people; "" = nothing
   */
  async change(
    table: string,
    dup: number,
    action: RequestOf<typeof ControlDup>["action"],
  ): Promise<string> {
    const options = { ...this.#patience, timeoutMs: SHARE_MS };
    return (await this.#meta.call(ControlDup, { table, dup, action }, options)).detail;
  }

  /** How the duplications of a table stand, or those of all. */
  async status(table = ""): Promise<DupStatusOfTable[]> {
    const options = { ...this.#patience, isRead: true };
    return (await this.#meta.call(QueryDup, { table }, options)).dups;
  }

  /**
   * Gives the writes of a table to another cluster, without losing one; with `force` to this one, whatever the other one
   * has not shipped.
   *
   * @returns How it ended, for people.
   */
  async switchTo(table: string, cluster: string, force = false): Promise<string> {
    const options = { ...this.#patience, timeoutMs: SHARE_MS };
    return (await this.#meta.call(SwitchDup, { table, cluster, force }, options)).detail;
  }

  /** Looks for rows that the other cluster of a duplication does not have like this one, and mends them if told to. */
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
    const call = {
      timeoutMs: SHARE_MS,
      findMs: this.#patience.findMs,
      signal: this.#patience.signal,
      isRead: true,
      attemptMs: SHARE_MS,
    };
    const ask = (part: Omit<RequestOf<typeof CompareDup>, "table" | "dup">) =>
      this.#meta.call(CompareDup, { table, dup, ...part }, call);
    try {
      return await new Comparison(ask, status, options).run();
    } catch (error) {
      const mayHaveRepaired = options.repair === true && call.signal?.aborted === true;
      throw mayHaveRepaired ? partlyDone("Some rows may have been repaired", error) : error;
    }
  }
}
