// What a shard does for tables that live in several clusters, as one service with its connections and its metrics.
// docs/internals/duplication.md.

import { Err, StoreError } from "../../../../src/base/errors.ts";
import type { Metrics } from "../../../../src/observe/metrics.ts";
import { callbackOf } from "../../../../src/observe/logger.ts";
import { PeerClusters } from "../../../server/peer_clusters.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { Duplication, type DuplicationView } from "./duplication.ts";
import { OriginalTable } from "./original_target.ts";
import { PeerTable } from "./peer_table.ts";
import { setAside } from "./set_aside.ts";
import type { ShardCommand } from "../../link/control_link.ts";

/** See the file comment. */
export function startDuplication(host: ShardHost): DuplicationService {
  const { clock, logger, node, dialMap, settings } = host;
  const { dupLogBytesMax, dupBytesPerSecond } = settings.duplication;
  const log = callbackOf(logger);
  const peers = new PeerClusters({
    settings: { ...settings.peers, plain: settings.security.trustedNetwork },
    node,
    role: "replica",
    dialMap,
    log,
  });
  const own = { to: () => host.client, problemWith: () => "" };
  const here = { name: "", id: 0, metas: [...settings.replicaServer.meta], self: true };
  const duplication = new Duplication({
    ...host,
    openTable: (cluster, self, table) => new PeerTable({ peers, clock, self, cluster, table }),
    openOriginal: (cluster, self, table) => {
      return new OriginalTable({ peers, clock, self, cluster, table });
    },
    ownTable: (table) => new PeerTable({ peers: own, clock, self: "", cluster: here, table }),
    setAside(partition, lines) {
      const dir = host.disks.dirOf(partition);
      if (dir === undefined) throw new StoreError(Err.INVALID_STATE);
      return setAside(dir, partition, lines);
    },
    logBytesMax: dupLogBytesMax,
    // 0 = as it comes.
    bytesPerSecond: dupBytesPerSecond === 0 ? Infinity : dupBytesPerSecond,
    paceMemory: host.paces?.duplication,
  });
  return new DuplicationService(duplication, peers);
}

/** See the file comment. */
export class DuplicationService implements ShardService {
  readonly ticks: (() => void)[];

  constructor(readonly duplication: Duplication, readonly peers: PeerClusters) {
    this.ticks = duplication.ticks;
  }

  command(command: ShardCommand): void {
    if (command.kind === "clusters") this.duplication.learn(command.clusters);
  }

  collect(metrics: Metrics): void {
    collect(metrics, this.duplication.view);
  }

  async close(): Promise<void> {
    this.duplication.close();
    await this.peers.close();
  }
}

function collect({ duplication }: Metrics, view: DuplicationView): void {
  const { lagSeconds, lagBytes, logKeptBytes, logKeptRatio } = duplication;
  const { state, differingRows, roundTripSeconds } = duplication;
  const byTable = [lagSeconds, lagBytes, logKeptBytes, logKeptRatio, state, differingRows];
  for (const family of [...byTable, roundTripSeconds]) family.clear();
  for (const { table, cluster, status, keptRatio } of view.streams) {
    lagSeconds.child(table, cluster).raise(status.lagMs / 1000);
    lagBytes.child(table, cluster).value += status.lagBytes;
    logKeptBytes.child(table, cluster).value += status.keptBytes;
    logKeptRatio.child(table, cluster).raise(keptRatio);
    state.child(table, cluster, status.state).value += 1;
    differingRows.child(table, cluster).value += status.differing;
    roundTripSeconds.child(cluster).raise(status.roundTripMs / 1000);
  }
  for (const { names, rows, refused, aside, lagMs } of view.taken) {
    duplication.asideWrites.child(...names).value = aside;
    duplication.takenRows.child(...names).value = rows;
    duplication.refusedWrites.child(...names).value = refused;
    duplication.takenLagSeconds.child(...names).value = lagMs / 1000;
  }
  const { counters } = view;
  duplication.tombstones.child().value = view.tombstones;
  duplication.shippedRows.child().value = counters.rows;
  duplication.shippedBytes.child("raw").value = counters.rawBytes;
  duplication.shippedBytes.child("packed").value = counters.packedBytes;
  duplication.retries.child().value = counters.retries;
  duplication.skipped.child().value = counters.skipped;
  duplication.breaks.child().value = counters.breaks;
  duplication.conflicts.child("remote").value = counters.won;
  duplication.conflicts.child("local").value = counters.lost;
}
