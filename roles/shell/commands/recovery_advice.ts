// The next step for a partition without a primary. Invariant: accepting a loss is suggested only when no other copy is known.

import { formatPartition } from "../../../src/base/ids.ts";
import { listNames } from "../../../src/base/name_list.ts";
import type { NodeInfo } from "../../../src/schema/messages/meta_rpc.ts";
import type { LostPartition } from "../../../src/schema/messages/operator_rpc.ts";

type Server = Pick<NodeInfo, "node" | "stats">;

const MANUAL = "docs/operate/disaster-recovery.md";

/** The quarantined directories of the partition, on all servers. */
export function quarantinedCopies(
  { config }: LostPartition,
  servers: readonly Server[],
): { node: string; path: string }[] {
  const prefix = `${formatPartition(config.partition)}.`;
  return servers.flatMap(({ node, stats }) =>
    (stats?.disks ?? []).flatMap(({ quarantined = [] }) => quarantined)
      .filter((path) => path.split("/").at(-1)!.startsWith(prefix))
      .map((path) => ({ node, path }))
  );
}

/** What the operator should do, starting with whatever loses nothing. */
export function nextStep(lost: LostPartition, servers: readonly Server[]): string {
  const { nodes, choice, config } = lost;
  const names = (some: readonly { readonly node: string }[]) =>
    listNames([...new Set(some.map(({ node }) => node))]);
  const dead = nodes.filter(({ alive }) => !alive);
  const failing = servers.filter(({ node, stats }) =>
    nodes.some((one) => one.node === node && one.alive) &&
    stats?.disks.some(({ state }) => state === "bad")
  );
  const quarantined = quarantinedCopies(lost, servers);
  const steps: string[] = [];
  if (dead.length > 0) steps.push(`start ${names(dead)}`);
  if (failing.length > 0) {
    steps.push(`repair or mount the failed disk of ${names(failing)} and restart the server`);
  }
  if (quarantined.length > 0) {
    steps.push(
      `stop ${
        names(quarantined)
      }, run "local_restore" there with all data directories, and start again`,
    );
  }
  if (steps.length > 0) return `${steps.join("; or ")}. If that is impossible, see ${MANUAL}`;
  const silent = nodes.filter(({ collected }) => !collected);
  if (silent.length > 0) return `wait for the report of ${names(silent)}`;
  const corrupt = nodes.filter(({ report }) => report?.status === "error");
  if (corrupt.length > 0) {
    return `save the intact rows on ${names(corrupt)} with "local_export"; see ${MANUAL}`;
  }
  const unmounted = "check that the last members have their disks mounted. If so,";
  return choice === ""
    ? `${unmounted} restore the table from a backup with "restore_app"`
    : `${unmounted} "ddd_diagnose -g ${
      formatPartition(config.partition)
    } -a" accepts the least loss`;
}
