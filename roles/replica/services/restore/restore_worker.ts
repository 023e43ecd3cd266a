// The program of the thread in which a server rebuilds parts of backups.

import { BytePace } from "../../../../src/base/byte_pace.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import type { RpcSettings } from "../../../../src/rpc/contract.ts";
import { type SecurityOptions, serverDialSecurity } from "../../../../src/rpc/identity/security.ts";
import { TcpRpcClient } from "../../../../src/rpc/rpc_client.ts";
import { ArchiveReader } from "../../../../storage/objects/archive_reader.ts";
import { withoutBundles } from "../../../../storage/objects/writer_history.ts";
import { openStore } from "../../../process/backup_stores.ts";
import { type CallContext, serveThread } from "../../../process/thread.ts";
import { doPart, type PartOrder, type PartProgress } from "./part_work.ts";

/** What the thread is started with. */
export interface RestorePlan {
  /** Value of the setting `backup-stores`. */
  readonly stores: string;
  readonly cluster: string;
  readonly node: string;
  /** Of all parts together. */
  readonly bytesPerSecond: number;
  readonly security: SecurityOptions;
  readonly dialMap: ReadonlyMap<string, string>;
  readonly rpc: Partial<RpcSettings>;
}

/** One part. */
export interface RestoreJob {
  readonly order: PartOrder;
  readonly metas: readonly string[];
  readonly dir: string;
  readonly roomBytes: number;
  /** The cluster time when the job was handed to the thread, in Unix ms. */
  readonly startedAt: number;
}

/** What the thread does. */
export interface RestoreProgram {
  /** @returns The rows that the job was asked for, as a block */
  restore(job: RestoreJob, context: CallContext<PartProgress>): Promise<Uint8Array>;
}

/** A table that takes no row for so long is not coming back, ms. */
const WRITE_MS = 600_000;

serveThread((plan: RestorePlan): RestoreProgram => {
  const pace = new BytePace(plan.bytesPerSecond);
  // What is known of them from other parts.
  const archives = new Map<string, ArchiveReader>();
  return {
    async restore({ order, metas, dir, roomBytes, startedAt }, { signal, progress }) {
      const since = performance.now();
      const store = await openStore(plan.stores, order.store, order.cluster);
      const name = JSON.stringify([order.store, order.cluster, order.excluded]);
      const archive = archives.get(name) ??
        new ArchiveReader(withoutBundles(store, order.excluded));
      archives.set(name, archive);
      const client = order.work === "restore" ? openClient(plan, metas) : undefined;
      // From then on nothing is written, also not what is on its way.
      signal.addEventListener("abort", () => void client?.close());
      try {
        const table = client?.table(order.target);
        const found = await doPart(order, {
          store,
          archive,
          dir,
          roomBytes,
          write: async (rows) => await table!.restoreRows(rows),
          pace: (bytes) => pace.take(bytes, performance.now()),
          signal,
          onProgress: progress,
          wall: () => startedAt + performance.now() - since,
        });
        return found.bytes();
      } finally {
        await client?.close();
      }
    },
  };
});

/** Rows go the way of every client, as this server. */
function openClient(
  { cluster, node, security, dialMap, rpc }: RestorePlan,
  meta: readonly string[],
): Cluster {
  const identity = { cluster, role: "replica", node };
  const dial = serverDialSecurity(security);
  const connections = new TcpRpcClient({ identity, dialMap, dial, settings: rpc });
  return new Cluster(connections, { meta, timeoutMs: WRITE_MS });
}
