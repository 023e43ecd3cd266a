// Why partitions accept no writes: what replica servers report in their heartbeats, and its text for operators.
// docs/operate/troubleshooting.md, "Writes fail".

import { listNames } from "../../base/name_list.ts";
import { list, type Of, str, struct, u53 } from "../codec/field.ts";

/** A shorter interruption is part of normal operation, ms. */
export const OBSTACLE_MS = 2000;

const TEXTS = {
  diskFull: (node: string) =>
    `${node} is out of disk space or file descriptors: run "disk_capacity", then free space or run "add_disk" and "disk_balance"; "log_holders" shows who retains log`,
  ioError: (node: string) =>
    `${node} has disk I/O errors: check its disk and run "disk_capacity"; its replicas return when the disk works`,
  corrupt: (node: string) =>
    `the storage engine of the last replica, on ${node}, has failed: save its rows with "local_export"`,
  silent: (node: string) =>
    `${node} does not acknowledge: check its process, disk and network, and run "nodes"`,
  fewMembers: () => 'too few members are left: run "nodes", and start or add a replica server',
  reconfiguring: (node: string) =>
    `${node} is waiting for the meta leader to confirm a configuration: run "cluster_info"`,
  noLease: (node: string) =>
    `${node} has no lease: check its connection to the meta leader, and run "nodes"`,
} as const;

export type ObstacleCause = keyof typeof TEXTS;

/** Partitions that have the same obstacle. */
export const writeObstacle = struct({
  /** An {@link ObstacleCause}. It is a string, so that a cause of a later version does not invalidate a heartbeat. */
  cause: str,
  /** The server to look at. */
  node: str,
  /** Empty for `noLease`, which affects every partition of the server. */
  partitions: list(u53, 1_000_000),
});
export type WriteObstacle = Of<typeof writeObstacle>;

/** The cause and the next step. */
function obstacleText({ cause, node }: Pick<WriteObstacle, "cause" | "node">): string {
  return Object.hasOwn(TEXTS, cause) ? TEXTS[cause as ObstacleCause](node) : `${node}: ${cause}`;
}

/** One text for each cause. */
export function obstacleTexts(
  obstacles: readonly Pick<WriteObstacle, "cause" | "node">[],
): string[] {
  return [...new Set(obstacles.map(({ cause }) => cause))].map((cause) => {
    const same = obstacles.filter((one) => one.cause === cause);
    const [node, ...others] = [...new Set(same.map((one) => one.node))].sort();
    const also = others.length === 0 ? "" : ` (also ${listNames(others)})`;
    return obstacleText({ cause, node: node + also });
  });
}
