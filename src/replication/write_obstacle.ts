// What keeps a partition from committing writes, as one replica sees it. It only reads the state.

import type { NodeId } from "../base/ids.ts";
import type { ReplicaObstacle } from "./io.ts";
import { minMembers, type ReplicaState } from "./state.ts";

/**
 * The present obstacle, however brief: a write in flight is waiting for somebody too.
 *
 * @param now Monotonic ms.
 */
export function writeObstacle(s: ReplicaState, now: number): ReplicaObstacle | undefined {
  const { config, outage, primary, self } = s;
  if (config.primary !== self) {
    // Without a meta leader, nobody else reports that the primary is gone.
    const isOrphan = s.status === "secondary" && outage.isActive &&
      now > (outage.promise?.until ?? -Infinity);
    return isOrphan ? { cause: "silent", node: config.primary } : undefined;
  }
  if (s.status !== "primary" || primary === undefined) {
    const isSilent = (node: NodeId) => (outage.grants.get(node)?.mono ?? -Infinity) <= now;
    const node = outage.isActive ? config.secondaries.find(isSilent) : undefined;
    return node === undefined ? { cause: "reconfiguring", node: self } : { cause: "silent", node };
  }
  if (s.readOnly) return { cause: "corrupt", node: self };
  if (config.secondaries.length + 1 < minMembers(s)) return { cause: "fewMembers", node: self };
  const [full] = s.diskFull ? [self] : primary.fullMembers.keys();
  if (full !== undefined) return { cause: "diskFull", node: full };
  if (s.list.committed >= s.list.maxPrepared) return undefined;
  const late = primary.secondaries.values().find(({ acked }) => acked <= s.list.committed);
  return { cause: "silent", node: late?.node ?? self };
}
