// Groups of changes that wait for ZooKeeper share its answer: while one packet is on its way, the rest gathers and leaves
// with the next. Thousands of configurations change in the second after a rack is lost; one by one each costs a packet, a
// fence and a sync. Invariant: the store sees all groups in the order in which they came, and each is applied as a whole or
// fails by itself.

import { CoordinatorError, type StoreOp } from "./coordinator.ts";

/** Changes of one packet: what follows from their answer is one step of the event loop. */
const CHANGES_MAX = 200;
const BYTES_MAX = 256 * 1024;

interface Group {
  readonly ops: readonly StoreOp[];
  readonly done: (versions: number[] | undefined) => void;
  readonly failed: (error: unknown) => void;
}

/** Writes changes as one group. @returns Their versions; `undefined` if the reign is over. @throws {CoordinatorError} */
export type WriteGroup = (ops: readonly StoreOp[]) => Promise<number[] | undefined>;

/** See the file comment. */
export class SharedWrites {
  readonly #write: WriteGroup;
  #waiting: Group[] = [];
  #isWriting = false;

  constructor(write: WriteGroup) {
    this.#write = write;
  }

  /** Writes a group, with others if there are any. */
  write(ops: readonly StoreOp[]): Promise<number[] | undefined> {
    return new Promise((done, failed) => {
      this.#waiting.push({ ops, done, failed });
      if (this.#isWriting) return;
      this.#isWriting = true;
      // What is written in the same turn of the event loop belongs to the first packet.
      queueMicrotask(() => void this.#writeAll());
    });
  }

  async #writeAll(): Promise<void> {
    while (this.#waiting.length > 0) await this.#writeSome(this.#take());
    this.#isWriting = false;
  }

  /** The next groups that fit into a packet; one that does not goes alone. */
  #take(): Group[] {
    let [changes, bytes, count] = [0, 0, 0];
    for (const { ops } of this.#waiting) {
      changes += ops.length;
      for (const op of ops) bytes += op.path.length + ("value" in op ? op.value.length : 0);
      if (count > 0 && (changes > CHANGES_MAX || bytes > BYTES_MAX)) break;
      count++;
    }
    return this.#waiting.splice(0, count);
  }

  async #writeSome(groups: readonly Group[]): Promise<void> {
    try {
      const versions = await this.#write(groups.flatMap(({ ops }) => ops));
      let at = 0;
      for (const { ops, done } of groups) done(versions?.slice(at, at += ops.length));
    } catch (error) {
      if (groups.length === 1 || !(error instanceof CoordinatorError) || error.kind === "unknown") {
        for (const { failed } of groups) failed(error);
        return;
      }
      // Nothing of it was applied. Whose fault it was shows when each is written by itself.
      for (const group of groups) await this.#writeSome([group]);
    }
  }
}
