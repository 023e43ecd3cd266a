// How a table begins to take the writes of a cluster that speaks the protocol of Apache Pegasus. That cluster is asked for
// nothing: an operator tells it to ship, once this has been answered. docs/internals/duplication.md, "Apache Pegasus clusters".

import { Err, StoreError } from "../../../src/base/errors.ts";
import { termAbove } from "../../../src/meta/regions/handover.ts";
import { type DupRecord, takesWrites } from "../../../src/schema/dup_records.ts";
import type { AddDup } from "../../../src/schema/messages/regions_rpc.ts";
import type { RequestOf } from "../../../src/schema/messages/rpc.ts";
import { refuse } from "../leader_tasks.ts";
import type { RegionDriver } from "./region_driver.ts";
import { refuseTakenTarget } from "./share_table.ts";

/** All partitions have their role in their logs by then, or a server is away, ms. */
const SPREAD_MS = 30_000;

/**
 * Takes the writes of the cluster, or ships those of this one there as well. Answered when every partition keeps versions,
 * and its log for that cluster: what came before would be taken for older than it is, or be missing there.
 *
 * @throws {StoreError} It may be stored then: repeating it is harmless
 */
export async function takeFromOriginal(
  driver: RegionDriver,
  { table: name, cluster, remoteTable, thrift }: RequestOf<typeof AddDup>,
): Promise<{ readonly dup: number; readonly isOld: boolean }> {
  const { tables, servers, host: { clock, pause } } = driver;
  const { self } = tables;
  const peer = tables.cluster(cluster);
  if (peer.self) refuse(`"${cluster}" is this cluster: name another one`);
  const table = tables.named(name);
  const remote = remoteTable === "" ? name : remoteTable;
  if (table.role !== undefined && !takesWrites(table.role)) {
    refuse("Another cluster is the master of this table; run add_dup there");
  }
  const known = [...table.dups].find(([, dup]) => dup.cluster === peer.id);
  if (known !== undefined && known[1].thrift === undefined) {
    refuse(`Table "${name}" is already duplicated to ${cluster} over the native protocol`);
  }
  refuseTakenTarget(tables, table, peer, remote);
  await servers.checkVersions();
  const dup = known?.[0] ?? Math.max(0, ...table.dups.keys()) + 1;
  // One that ships takes, too: a copy that is repeated must not end the way back.
  const isOld = known !== undefined && known[1].table === remote &&
    [thrift, "both"].includes(known[1].thrift!);
  const record: DupRecord = {
    cluster: peer.id,
    table: remote,
    // What an earlier version reads of a duplication that only takes.
    state: thrift === "in" ? "paused" : "running",
    failMode: "slow",
    begin: "log",
    thrift: thrift === "both" ? "both" : "in",
    createdAt: Math.floor(clock.now().wall),
  };
  const { role } = await tables.change(table.info.tableId, (now) => {
    if (isOld && now.role !== undefined) return undefined;
    const first = { term: termAbove(0, self.id), self: self.id, masters: [self.id] };
    return {
      ...now.role === undefined ? { role: first } : {},
      dups: new Map([[dup, record]]),
    };
  });
  const { term, masters } = role!;
  const until = clock.now().mono + SPREAD_MS;
  const { tableId } = table.info;
  const wait = async (isReady: () => Promise<boolean>, problem: string) => {
    while (!await isReady()) {
      if (clock.now().mono >= until) {
        throw new StoreError(Err.TIMEOUT, `Some partitions ${problem}`);
      }
      await pause(200);
    }
  };
  await wait(
    () => driver.adopt(tableId, term, masters),
    "do not store row versions yet: retry before the other cluster ships writes",
  );
  if (thrift !== "in") {
    // What is written before a partition holds its log for the other cluster is never shipped there.
    await wait(
      () => servers.isShipping(tableId, dup),
      "do not ship writes yet: retry before clients write here",
    );
  }
  return { dup, isOld };
}
