// Plans the moves of disk_balance. A disk's load is the share that its replicas take of the space available to them, so that
// unequal disks, and disks with other data, fill up at the same time.

import type { CopyReport, DiskInfo } from "../../../src/schema/types.ts";

/** One replica as its server reports it. */
export interface StoredReplica {
  readonly partition: string;
  readonly status: string;
  readonly disk: string;
  readonly bytes: number;
  readonly copy?: CopyReport;
  /** Its role in the group during a disk move, when `status` is "learner". */
  readonly role?: string;
  /** Its table has one replica, so it can move as a primary. */
  readonly isOnly?: boolean;
  /** Its disk refuses writes, or is about to. */
  readonly isScarce?: boolean;
  /** Why its last disk move failed. */
  readonly moveFailure?: string;
}

interface DiskMove {
  readonly partition: string;
  readonly from: string;
  readonly to: string;
}

interface PlannedDisk {
  readonly tag: string;
  readonly isTarget: boolean;
  /** Its free space and the size of its replicas before any move. */
  readonly capacity: number;
  bytes: number;
  movable: readonly StoredReplica[];
}

/** A smaller replica counts as this large, so that those of new tables are spread by their number. */
const REPLICA_BYTES_MIN = 1024 * 1024;
/** A move must lower the higher load of its two disks by this part of the replica, or it is not worth the copy. */
const GAIN_MIN = 0.25;

const sizeOf = ({ bytes }: StoredReplica): number => Math.max(bytes, REPLICA_BYTES_MIN);
const loadOf = ({ bytes, capacity }: PlannedDisk, added = 0): number => (bytes + added) / capacity;

/** The replicas of an excluded server are inactive. An only replica is unavailable during its switch, which needs a reason. */
function isMovable({ status, isOnly }: StoredReplica, state: DiskInfo["state"]): boolean {
  return status === "secondary" || status === "inactive" ||
    (status === "primary" && isOnly === true && state === "low");
}

/** Moves replicas away from the fullest disks, each at most once. */
export function evenOut(
  infos: readonly Pick<DiskInfo, "tag" | "state" | "freeBytes">[],
  replicas: readonly StoredReplica[],
  mayMove: typeof isMovable = isMovable,
): DiskMove[] {
  const disks = infos.filter(({ state }) => state !== "bad").map(
    ({ tag, state, freeBytes }): PlannedDisk => {
      const held = replicas.filter(({ disk }) => disk === tag);
      const bytes = held.reduce((sum, replica) => sum + sizeOf(replica), 0);
      const movable = held.filter((replica) => mayMove(replica, state));
      return {
        tag,
        isTarget: state === "good",
        capacity: Math.max(1, freeBytes + bytes),
        bytes,
        movable,
      };
    },
  );
  const moves: DiskMove[] = [];
  for (let move = nextMove(disks); move !== undefined; move = nextMove(disks)) {
    const { replica, from, to } = move;
    from.movable = from.movable.filter((other) => other !== replica);
    from.bytes -= sizeOf(replica);
    to.bytes += sizeOf(replica);
    moves.push({ partition: replica.partition, from: from.tag, to: to.tag });
  }
  return moves;
}

interface Candidate {
  readonly replica: StoredReplica;
  readonly from: PlannedDisk;
  readonly to: PlannedDisk;
}

/** The best move from the fullest disk that has a useful one. */
function nextMove(disks: readonly PlannedDisk[]): Candidate | undefined {
  const emptiestFirst = disks.toSorted((a, b) => loadOf(a) - loadOf(b));
  for (const from of emptiestFirst.toReversed()) {
    let best: Candidate | undefined;
    let least = Infinity;
    for (const to of emptiestFirst.filter((disk) => disk.isTarget && disk !== from)) {
      for (const replica of from.movable) {
        const size = sizeOf(replica);
        const load = Math.max(loadOf(from, -size), loadOf(to, size));
        if (load < Math.min(least, loadOf(from, -GAIN_MIN * size))) {
          [best, least] = [{ replica, from, to }, load];
        }
      }
    }
    if (best !== undefined) return best;
  }
  return undefined;
}
