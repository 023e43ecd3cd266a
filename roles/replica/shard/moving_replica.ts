// Paces and reports the copy of a closed replica to another data directory. docs/operate/disks.md, "Disks".

import type { ReplicaReport } from "../../../src/schema/types.ts";
import { CopyProgress } from "../driver/copy_progress.ts";

/** A copy without progress for so long is no longer reported, so that the meta server repairs the partition elsewhere. */
const STALL_MS = 60_000;
/** A shutdown is noticed after at most this much of a pause. */
const PAUSE_MS_MAX = 500;
/** The interval of progress reports to the meta server. */
const REPORT_MS = 2000;

type Report = Omit<ReplicaReport, "disk" | "foreignRows">;

/** What a move needs of its shard. */
export interface MoveHost {
  /** Sends the reports of the replicas to the meta server. */
  readonly onChange: () => void;
  /** Resolves after `ms`. */
  readonly pause: (ms: number) => Promise<void>;
  /** Monotonic ms. */
  readonly now: () => number;
  /** Charges copied bytes to `copy-bytes-per-second`, and returns the pause before the next ones in ms. */
  readonly paceCopy: (bytes: number) => number;
}

/** One copy in progress. */
export class MovingReplica {
  readonly #host: MoveHost;
  readonly #report: Report;
  readonly #progress: CopyProgress;
  #activeAt: number;
  #reportedAt = -Infinity;

  /** @param bytes An estimate of what has to be copied. */
  constructor(host: MoveHost, report: Report, bytes: number) {
    this.#host = host;
    this.#report = report;
    this.#activeAt = host.now();
    this.#progress = new CopyProgress(host.now, () => {});
    this.#progress.begin(bytes, 0);
  }

  /** The replica counts as a learner, because the meta server waits for a learner however long its copy takes. */
  get report(): Report | undefined {
    if (this.#host.now() - this.#activeAt > STALL_MS) return undefined;
    const copy = this.#progress.report!;
    const bytesAll = Math.max(copy.bytesAll, copy.bytesDone);
    return { ...this.#report, status: "learner", copy: { ...copy, bytesAll } };
  }

  /** Records a chunk, and waits until the next one may be copied. @throws {Error} If the server is stopping. */
  async advance(bytes: number, isStopping: () => boolean): Promise<void> {
    const { now, onChange, paceCopy, pause } = this.#host;
    this.#progress.add(bytes);
    if (now() - this.#reportedAt >= REPORT_MS) {
      this.#reportedAt = now();
      onChange();
    }
    for (let leftMs = paceCopy(bytes); !isStopping(); leftMs -= PAUSE_MS_MAX) {
      this.#activeAt = now();
      if (leftMs <= 0) return;
      await pause(Math.min(leftMs, PAUSE_MS_MAX));
    }
    throw new Error("The server is stopping, so the replica stays where it is");
  }
}
