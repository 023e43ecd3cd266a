// Records in a replica's engine that a survey would find nothing, so that a restart need not read all rows. The mark names a decree,
// and counts only while the engine is at that decree. Any write that does not renew it, such as one by an earlier build or a bulk
// load, therefore cancels it. docs/internals/storage.md, "Reclamation".

import { equalBytes } from "../../../../src/base/bytes.ts";
import { slab } from "../../../../src/base/byte_slab.ts";
import type { Decree } from "../../../../src/base/ids.ts";
import { putU64BE } from "../../../../src/base/integers.ts";
import { background } from "../../../../src/observe/background.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { type Engine, EngineError, isClosedOrFull } from "../../../../storage/engine/engine.ts";
import { readApplied, SURVEYED_KEY } from "../../../../storage/rows/apply.ts";

/** The mark of one engine. */
export class SurveyMark {
  readonly #engine: Engine;
  #isSet = false;

  /** @param committed No later decree is being applied. */
  constructor(engine: Engine, committed: Decree) {
    this.#engine = engine;
    try {
      const stored = engine.get(SURVEYED_KEY);
      if (stored === undefined) return;
      const applied = readApplied(engine);
      this.#isSet = applied >= committed && equalBytes(stored, encodeDecree(applied));
    } catch (error) {
      // The survey runs instead, and reports what it cannot read.
      if (!(error instanceof EngineError)) throw error;
    }
  }

  get isSet(): boolean {
    return this.#isSet;
  }

  /** Renews or removes the mark in a batch that is about to be applied. */
  stamp(batch: WriteBatch, decree: Decree, isSet: boolean): void {
    if (isSet) batch.put(SURVEYED_KEY, encodeDecree(decree));
    else if (this.#isSet) batch.delete(SURVEYED_KEY);
    this.#isSet = isSet;
  }

  /** Stores a change that no batch has carried. It flushes, because an idle replica takes no checkpoint. */
  update(applied: Decree, isSet: boolean): void {
    if (isSet === this.#isSet) return;
    const batch = new WriteBatch();
    this.stamp(batch, applied, isSet);
    const store = (): Promise<void> => this.#engine.write(batch).then(() => this.#engine.flush());
    void background("store_survey_mark", store, [isClosedOrFull]);
  }
}

function encodeDecree(decree: Decree): Uint8Array {
  const bytes = slab.take(8);
  putU64BE(bytes, 0, decree);
  return bytes;
}
