// The few numbers the threads of a replica server share: the lease (LeaseGate, first 32 bytes), the cluster time, and one
// sign of life per shard. Invariant: while a shard's event loop stands still, the server sends no beacons, so that meta
// gives the partitions of all its shards to others: a server that is half dead must look dead.

import { paceMemory } from "../../../src/base/byte_pace.ts";
import { CLUSTER_TIME_BYTES } from "../../../src/base/cluster_time.ts";
import { CopyPriority } from "../../../src/schema/copy_priority.ts";

const LEASE_BYTES = 32;
/** Bytes before the signs of life. */
const HEAD_BYTES = LEASE_BYTES + CLUSTER_TIME_BYTES;
/** Looks of the control part without a sign after which a shard counts as stuck: 5 s at 100 ms. */
const LOOKS_STUCK = 50;
/** And after which it is given up: 60 s. What holds a thread for so long does not end. */
const LOOKS_LOST = 600;
/** While a disk hangs, a shard that is silent for 1 s is blocked on it, and cannot hand its partitions over. */
const LOOKS_BLOCKED = 10;

/** Memory for so many shards; without shards of other threads it need not be shared. */
export function makeMemory(shardCount: number): SharedArrayBuffer {
  return new SharedArrayBuffer(HEAD_BYTES + 4 * shardCount);
}

/** The state of the rate limits that all threads of a server share (src/base/byte_pace.ts). */
export interface ServerPaces {
  /** These two are indexed by `CopyPriority`. */
  readonly copiesSent: readonly SharedArrayBuffer[];
  readonly copiesReceived: readonly SharedArrayBuffer[];
  readonly backups: SharedArrayBuffer;
  readonly bulkLoads: SharedArrayBuffer;
  readonly scrubs: SharedArrayBuffer;
  readonly duplication: SharedArrayBuffer;
  readonly sweeps: SharedArrayBuffer;
  readonly rules: SharedArrayBuffer;
  readonly splitCleanups: SharedArrayBuffer;
  /** Not a rate, but the count of a `PartAdmission`. */
  readonly runningParts: SharedArrayBuffer;
}

/** Creates them, once for each server. */
export function makePaces(): ServerPaces {
  return {
    copiesSent: Object.values(CopyPriority).map(paceMemory),
    copiesReceived: Object.values(CopyPriority).map(paceMemory),
    backups: paceMemory(),
    bulkLoads: paceMemory(),
    scrubs: paceMemory(),
    duplication: paceMemory(),
    sweeps: paceMemory(),
    rules: paceMemory(),
    splitCleanups: paceMemory(),
    runningParts: new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT),
  };
}

/** The state of the server's `ClusterTime`, which the control part writes. */
export function timeIn(memory: SharedArrayBuffer): Float64Array {
  return new Float64Array(memory, LEASE_BYTES, CLUSTER_TIME_BYTES / 8);
}

function beatsIn(memory: SharedArrayBuffer): Int32Array {
  return new Int32Array(memory, HEAD_BYTES);
}

/** Shows that the event loop of a shard turns; called from its timer. */
export function beat(memory: SharedArrayBuffer, shard: number): void {
  Atomics.add(beatsIn(memory), shard, 1);
}

/** How a watched server is. */
export type Health =
  | { readonly kind: "well" }
  | { readonly kind: "stuck" | "lost"; readonly shard: number };

const WELL: Health = { kind: "well" };

/** The control part's look at the signs of life. It counts its own looks, so that a suspended process, whose
 * threads all stood still, convicts no shard. */
export class Watch {
  readonly #beats: Int32Array;
  readonly #seen: Int32Array;
  readonly #silent: number[];

  constructor(memory: SharedArrayBuffer) {
    this.#beats = beatsIn(memory);
    this.#seen = new Int32Array(this.#beats.length);
    this.#silent = new Array(this.#beats.length).fill(0);
  }

  /** Called at every tick of the control part. */
  look(isDiskHung: boolean = false): Health {
    let worst = -1;
    for (let shard = 0; shard < this.#seen.length; shard++) {
      const now = Atomics.load(this.#beats, shard);
      this.#silent[shard] = now === this.#seen[shard] ? this.#silent[shard]! + 1 : 0;
      this.#seen[shard] = now;
      if (worst < 0 || this.#silent[shard]! > this.#silent[worst]!) worst = shard;
    }
    const looks = this.#silent[worst] ?? 0;
    if (looks < (isDiskHung ? LOOKS_BLOCKED : LOOKS_STUCK)) return WELL;
    return { kind: looks < LOOKS_LOST ? "stuck" : "lost", shard: worst };
  }
}
