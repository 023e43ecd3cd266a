// The setting `copy-bytes-per-second`, applied to one direction of all replica copies of a server. A copy waits only for
// the bytes of its own priority and of higher ones, so a lower priority gets the part of the rate that those leave unused.

import { BytePace } from "../../../src/base/byte_pace.ts";
import { type Clock, machineWall } from "../../../src/base/clock.ts";
import type { ReplicaSettings } from "../../../src/replication/io.ts";
import { CopyPriority } from "../../../src/schema/copy_priority.ts";

/** Either end handles a chunk in one event-loop iteration. With its header it fits into 256 KiB, which a receiver allocates at once. */
const CHUNK_BYTES_MAX = 252 * 1024;
/** At a low rate chunks are smaller, so that pauses stay short and a new setting applies soon. */
const CHUNKS_PER_SECOND_MIN = 20;

type Settings = Pick<ReplicaSettings, "copyBytesPerSecond">;

/** Chooses the size of chunks and the pauses between them. */
export class CopyRate {
  readonly #clock: Clock;
  readonly #settings: Settings;
  readonly #paces: readonly BytePace[];

  /** @param settings Read at each call, because the rate can change at run time. */
  constructor(clock: Clock, settings: Settings, memory?: readonly SharedArrayBuffer[]) {
    this.#clock = clock;
    this.#settings = settings;
    this.#paces = Object.values(CopyPriority).map((priority) =>
      new BytePace(0, memory?.[priority])
    );
  }

  /** The largest chunk of a file that should be transferred now. */
  get chunkBytes(): number {
    const rate = this.#settings.copyBytesPerSecond || Infinity;
    return Math.min(CHUNK_BYTES_MAX, Math.ceil(rate / CHUNKS_PER_SECOND_MIN));
  }

  /** Accounts for a chunk. @returns The pause before the next one, in whole ms. */
  take(bytes: number, priority: number): number {
    const now = machineWall(this.#clock.now());
    const [pauseMs] = this.#paces.slice(priority).map((pace) => {
      pace.bytesPerSecond = this.#settings.copyBytesPerSecond ?? 0;
      return pace.take(bytes, now);
    });
    return Math.floor(pauseMs!);
  }
}
