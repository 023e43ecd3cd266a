// Restores, as asked of the meta leader: `cluster.admin.restores`. See docs/internals/backup-format.md, "Restoring".

import type { TableRow } from "./options.ts";
import { EMPTY } from "../base/bytes.ts";
import {
  CancelRestore,
  type RestoreInfo,
  RestoreMetadata,
  RestoreStatus,
  StartRestore,
} from "../schema/messages/restore_rpc.ts";
import { decodeKey } from "../schema/key_format.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import { type NamesOf, needOptions } from "./option_names.ts";
import type { MetaCalls } from "./routes/meta_client.ts";

/** What to restore; what is left out is as in the backup, or has no bound. */
export type RestoreOptions =
  & Partial<Omit<RequestOf<typeof StartRestore>, "store">>
  & Pick<RequestOf<typeof StartRestore>, "store">;

const ALL = {
  work: "restore",
  cluster: "",
  backup: 0,
  untilMs: 0,
  point: "",
  table: "",
  target: "",
  partitionCount: 0,
  maxReplicaCount: 0,
  hashKeys: [],
  ttl: "keep",
  replace: false,
  skipDamaged: false,
  dryRun: false,
  exact: false,
  tableId: 0,
  lostCluster: false,
  writer: 0,
  allowInconsistent: false,
} as const;

/** Options of {@link Restores.metadata}. */
interface MetadataOptions {
  /** Name of the repository. */
  readonly store: string;
  /** The cluster that made the backup. @default this one */
  readonly cluster?: string;
  /** Use the last backup up to this time, in Unix milliseconds. @default the newest backup */
  readonly untilMs?: number;
  /** Let the restored policies delete old backups. @default false */
  readonly resumeRetention?: boolean;
  /** Do not pause the replication links of recovered tables. @default false */
  readonly resumeReplication?: boolean;
  /** Change nothing. @default false */
  readonly dryRun?: boolean;
}

const METADATA_OPTIONS: NamesOf<MetadataOptions> = {
  store: true,
  cluster: true,
  untilMs: true,
  resumeRetention: true,
  resumeReplication: true,
  dryRun: true,
};

/** Meta reads the manifests of a store first. */
const START_MS = 60_000;

/** Restores from backups: `cluster.admin.restores`. */
export class Restores {
  readonly #meta: MetaCalls;

  /** @internal */
  constructor(meta: MetaCalls) {
    this.#meta = meta;
  }

  /**
   * Starts a restore, which then continues in the cluster. Omitted options are taken from the
   * newest backup.
   */
  async start(options: RestoreOptions): Promise<RestoreInfo> {
    const request = { ...ALL, hashKeys: [], ...options };
    return (await this.#meta.change(StartRestore, request, START_MS)).info;
  }

  /**
   * Returns the progress of a restore and the rows that it was asked to read, or `undefined` if
   * there is no such restore.
   */
  async status(restore: number): Promise<{ info: RestoreInfo; found: TableRow[] } | undefined> {
    const { restores, found } = await this.#meta.ask(RestoreStatus, { restore });
    const info = restores.find((one) => one.restore === restore);
    if (info === undefined) return undefined;
    const rows = found.toArray().map(({ key, value = EMPTY, expireTs = 0 }) => {
      return { ...decodeKey(key)!, value, expireTs };
    });
    return { info, found: rows };
  }

  /** Lists the running restores and those of the last week, newest first. */
  async list(): Promise<RestoreInfo[]> {
    return (await this.#meta.ask(RestoreStatus, { restore: 0 })).restores;
  }

  /**
   * Restores the users, roles, backup policies, stored settings and replication links that the
   * cluster lacks. Returns the age of the backup and the result for each item.
   */
  async metadata(options: MetadataOptions): Promise<ResponseOf<typeof RestoreMetadata>> {
    needOptions("metadata", options, METADATA_OPTIONS);
    const { store, cluster = "", untilMs = 0, dryRun = false } = options;
    const { resumeRetention = false, resumeReplication = false } = options;
    const request = { store, cluster, untilMs, resumeRetention, resumeReplication, dryRun };
    return await this.#meta.change(RestoreMetadata, request, START_MS);
  }

  /** Cancels a restore and removes the table that it was creating. */
  async cancel(restore: number): Promise<void> {
    await this.#meta.change(CancelRestore, { restore });
  }
}
