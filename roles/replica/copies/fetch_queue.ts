// Chunks that learners of this shard ask for: one from a source at a time, whatever the number of learners, because
// what arrives together is handled in one turn of the event loop, and beacons wait meanwhile. A source that does not
// answer delays no learner that asks another one. Eight learners of a fresh server under full load: its event loop stood
// still for 9 ms at P99 and 22 ms at P999; with eight chunks of 1 MiB on their way 22 and 67 ms. The price: 300 MB are
// learned in 3 s instead of 2.
// And one image of a source at a time: it has a snapshot open for as long as it is read, and the first partitions have
// all their replicas again while others still wait. Neither makes a copy wait for one of a lower priority.

import { CopyPriority } from "../../../src/schema/copy_priority.ts";

/** A copy, whose priority can change while it runs. */
interface Copy {
  readonly priority: () => number;
}

/** See the file comment. Invariant: the fetches of one source and priority run in the order they were asked for. */
export class FetchQueue {
  /** By source and priority, the end of the last fetch that was asked for. */
  readonly #last = new Map<string, Promise<unknown>>();
  /** By source, the images that are being copied or wait for that, oldest first. */
  readonly #images = new Map<string, Set<Copy>>();

  /** Runs `fetch` when it is its turn with the source at `address`. */
  run<T>(
    address: string,
    fetch: () => Promise<T>,
    priority: number = CopyPriority.REPAIR,
  ): Promise<T> {
    const key = `${address} ${priority}`;
    const before = this.#last.get(key);
    const fetched = before === undefined ? fetch() : before.then(fetch);
    const end = fetched.then(() => {}, () => {}).then(() => {
      if (this.#last.get(key) === end) this.#last.delete(key);
    });
    this.#last.set(key, end);
    return fetched;
  }

  /** Queues an image of the source at `address`. {@link endImage} must follow. */
  beginImage(address: string, copy: Copy): void {
    this.#images.set(address, (this.#images.get(address) ?? new Set<Copy>()).add(copy));
  }

  /** Whether it is the turn of another image: the oldest one of the highest priority. */
  mustWait(address: string, copy: Copy): boolean {
    const copies = this.#images.get(address);
    return copies !== undefined &&
      copy !==
        copies.values().reduce((first, one) => one.priority() < first.priority() ? one : first);
  }

  /** Its image is copied, or given up. */
  endImage(address: string, copy: Copy): void {
    const copies = this.#images.get(address)!;
    copies.delete(copy);
    if (copies.size === 0) this.#images.delete(address);
  }
}
