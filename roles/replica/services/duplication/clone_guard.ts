// Checks every position that a target reports against the master's own log, and gathers the facts from which
// src/duplication/divergence.ts decides whether a clone has written there. docs/internals/duplication.md, "Clones of a master".

import { Err, StoreError } from "../../../../src/base/errors.ts";
import { isClonesWork } from "../../../../src/duplication/divergence.ts";
import type { TargetState } from "../../../../src/duplication/stream.ts";
import type { DupRecord } from "../../../../src/schema/dup_records.ts";
import type { DupPosition, TargetRecord } from "../../../../src/schema/messages/dup_rpc.ts";
import { positionOf } from "../../copies/changes.ts";
import type { Replica } from "../../replica.ts";

/** The reason of a stream that has stopped. */
export const DIVERGED =
  "The other cluster has writes that this one never made, probably from a clone of it. Stop the clone, and run settle_dup";

/** What a guard needs of its stream. */
export interface GuardOptions {
  readonly driver: Replica;
  /** See {@link DupRecord}. */
  readonly divergence: DupRecord["divergence"];
  /** The last applied timestamp when this primary began to ship, and that of the partition's first role, in microseconds. */
  readonly ledUs: number;
  readonly sinceUs: number;
  /** The last position of this history that the target has reported to this primary. It outlasts the stream. */
  readonly agreed: { position?: DupPosition };
  /** The last decree that all targets of the duplication have confirmed. */
  readonly confirmed: () => number;
  /** Stops the duplication. */
  readonly stop: () => void;
}

/** See the file comment. One per stream of a cluster that accepts writes. */
export class CloneGuard {
  readonly #options: GuardOptions;

  constructor(options: GuardOptions) {
    this.#options = options;
  }

  /** Whether the target's rows that claim to come from this cluster are being discarded. */
  get disowns(): boolean {
    return this.#options.divergence === "discarding";
  }

  /**
   * @param sent The position that the request would bring the target to.
   * @returns The operator's decision, if the position is not of this history and there is one
   * @throws {StoreError} If a clone has written there
   */
  async check(
    { isKnown, position, keepsUs }: TargetRecord,
    sent?: DupPosition,
  ): Promise<TargetState["settles"]> {
    const { driver, divergence, ledUs, sinceUs, agreed, stop } = this.#options;
    if (!isKnown) return undefined;
    const isSame = (one?: DupPosition): boolean =>
      one?.decree === position.decree && one.timestampUs === position.timestampUs;
    const isAhead = position.decree > driver.core.committed;
    const own = [sent, agreed.position].find(isSame) ??
      (isAhead ? undefined : await positionOf(driver, position.decree));
    if (isSame(own)) {
      agreed.position = position;
      return undefined;
    }
    const isClone = divergence !== undefined || isClonesWork({
      position,
      isForeign: isAhead || own !== undefined,
      hasAgreed: agreed.position !== undefined,
      ledUs,
      // A recreated partition declares everything before its first role as lost.
      hasLostPosition: keepsUs > sinceUs && await this.#isUnconfirmed(keepsUs),
    });
    if (!isClone) return undefined;
    // A deposed primary cannot commit this, so it does not take its successor for a clone. The write also makes this
    // partition's time later than the clone's rows, so that a comparison deletes them.
    await driver.propose({ kind: "empty" }, 1);
    if (divergence === "discarding" || divergence === "merging") return divergence;
    stop();
    throw new StoreError(Err.INVALID_STATE, DIVERGED);
  }

  /** Whether the log has a mutation with this timestamp, at or after the confirmed one. */
  async #isUnconfirmed(timestampUs: number): Promise<boolean> {
    const { driver, confirmed } = this.#options;
    for (let low = confirmed(), high = driver.core.committed; low <= high;) {
      const middle = Math.floor((low + high) / 2);
      const found = (await positionOf(driver, middle))?.timestampUs ?? 0;
      if (found === timestampUs) return true;
      if (found < timestampUs) low = middle + 1;
      else high = middle - 1;
    }
    return false;
  }
}
