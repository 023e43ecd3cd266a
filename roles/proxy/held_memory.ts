// The memory that one HTTP request holds in a proxy. Small requests are never refused, and neither is one that is alone, so the
// size of the share only limits how many large ones run at a time.

import type { MemoryAccount } from "../../src/base/memory_budget.ts";
import { Refused } from "../api/responses.ts";

/** A body or a result exists as bytes, as text and as values. */
const COPIES = 4;
const SMALL_BYTES = 64 * 1024;

/** A reservation that grows with a body or a result. */
export class HeldMemory implements Disposable {
  #size = 0;
  #reserved = 0;

  constructor(readonly account: MemoryAccount) {}

  /** @throws {Refused} */
  readonly add = (bytes: number): void => {
    if ((this.#size += bytes) <= SMALL_BYTES) return;
    this.account.usedBytes += COPIES * this.#size - this.#reserved;
    this.#reserved = COPIES * this.#size;
    if (!this.account.isExceeded || this.account.usedBytes === this.#reserved) return;
    throw new Refused(503, "BUSY", "Other large requests are using the memory of the proxy");
  };

  [Symbol.dispose](): void {
    this.account.usedBytes -= this.#reserved;
  }
}
